//! `lasting_service`: while faults last but do not change, and a running server has the store, one
//! member serves as the singleton, and each member with the store is connected with all members.
//! Like `rightful_survivors`, this is judged from the true state of links, processes and store
//! access.
//!
//! It is checked each second once nothing has changed for the sum of these (defaults in brackets),
//! by the longest times that any server has:
//!
//! - `stable-after` + 5 × `unreachable-after` + 4 × `downing-delay` (53 s) for a downing; if sides
//!   overlap, once for each running server but one;
//! - `join-retry` + 10 s (20 s);
//! - if no member is left that has the store, `rebootstrap-after` + *i* × `bootstrap-delay`
//!   (10 s + *i* × 20 s), where *i* is the first turn of a server that has it;
//! - 5 s for each brief store outage; for a bootstrap among such outages also 3 ×
//!   `rebootstrap-after`, if that setting exceeds `hung-after` + 5 s.
//!
//! What servers do by themselves, such as exit and restart, is no change. Nor is a brief outage:
//! one of at most 2 s that begins 2 × (`hung-after` + 5 s) (20 s) or more after the last.
//!
//! A sample is excused during a brief outage and for `hung-after` + 5 s after it; if a running
//! server had a slow or lossy link or store, or a wrong clock, within the limit; if the store has a
//! capacity; and if there is no cluster yet and no seed node has the store. Links between members
//! are not checked if sides overlap and not all members are neighbours, since a path over others
//! then counts as a connection (R3).

#[cfg(test)]
mod tests;

use crate::oracle::support::envelope::{CLOCK, NET, SELF, STORE};
use crate::oracle::support::facts::{Facts, Process};
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::{ensure, ensure_unless, excused, list};
use crate::oracle::support::truth::{Failure, is_degraded};
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::delays::{self, BRIEF_OUTAGE, BRIEF_OUTAGE_COST};
use crate::trace::observation::{NodeId, Observation, Phase};
use doyen_core::identity::{Identity, Role};
use doyen_core::output::{ClusterEvent, Output};
use doyen_core::records::singleton::Epoch;
use doyen_core::time::Time;
use std::collections::BTreeSet;
use std::time::Duration;

const NAME: &str = "lasting_service";

/// The oracle `lasting_service`.
#[derive(Debug, Default)]
pub(crate) struct LastingService {
    /// The latest epoch whose holder began to serve.
    ready: Option<Epoch>,
    /// When the cluster was last bootstrapped.
    bootstrapped: Time,
}

impl Oracle for LastingService {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::EVENT | kinds::STORE | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Output {
                output: Output::Event(ClusterEvent::OfficeReady { epoch }),
                ..
            } => {
                self.ready = self.ready.max(Some(*epoch));
            }
            Observation::Store(written) => {
                for change in &facts.changes {
                    if let Change::Cluster(step) = change
                        && step.was().is_none_or(|old| !old.roster.lists(written.by))
                    {
                        self.bootstrapped = at;
                    }
                }
            }
            Observation::Views { .. } => {
                let (phase, began) = facts.phase;
                if phase == Phase::Faults
                    && at.since(began) >= delays::resolution(&facts.truth.slowest, 1)
                {
                    self.sample(at, facts)?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl LastingService {
    fn sample(&self, at: Time, facts: &Facts) -> CheckResult {
        let truth = &facts.truth;
        let running: Vec<_> = facts
            .servers()
            .filter(|server| runs(server, facts))
            .collect();
        let nodes: Vec<_> = running.iter().map(|server| server.node).collect();
        let mut with_store = running.clone();
        with_store.retain(|server| !truth.has(Failure::Store(server.node), at));
        if with_store.is_empty() || running.iter().any(|server| server.leaves) {
            return Ok(());
        }
        let steady = SteadyPeriod::of(&nodes, facts);
        let limit = self.limit(&steady, &nodes, &with_store, facts);
        if at.since(steady.since) < limit {
            return Ok(());
        }
        let degraded =
            |node: &NodeId| is_degraded(facts, *node, NET | CLOCK | STORE, at.before(limit), at);
        let has_seed = with_store.iter().any(|server| turn(server, facts).is_ok());
        if steady.is_recovering
            || truth.store_queues
            || nodes.iter().any(degraded)
            || (facts.roster().is_none() && !has_seed)
        {
            excused!(NAME, "no singleton", "dead member", "broken link");
            return Ok(());
        }
        let singleton = facts.records.singleton.as_ref();
        let is_ready = singleton.is_some_and(|record| Some(record.value.epoch) == self.ready);
        let holds = |server: &&Process| facts.is_holder(server.node) && is_member(server, facts);
        ensure!(
            NAME,
            at,
            is_ready && with_store.iter().any(holds),
            "no singleton",
            "no member serves as the singleton, though the faults have not changed since {} and the store is available to {}",
            steady.since,
            list(with_store.iter().map(|server| &server.name))
        );
        check_members(&with_store, steady.since, facts)
    }

    /// How long the servers that have the store may take.
    fn limit(
        &self,
        steady: &SteadyPeriod,
        running: &[NodeId],
        with_store: &[&Process],
        facts: &Facts,
    ) -> Duration {
        let times = &facts.truth.slowest;
        let downings = if facts.truth.sides_overlap(running, facts.at) {
            running.len() - 1
        } else {
            1
        };
        let mut limit = delays::resolution(times, downings);
        if self.bootstrapped > steady.since
            || !with_store.iter().any(|server| is_member(server, facts))
        {
            let turns = with_store
                .iter()
                .filter_map(|server| match turn(server, facts) {
                    Ok(turn) => Some(turn),
                    Err(last) => facts.roster().map(|_| last),
                });
            limit += delays::bootstrap(times, turns.min().unwrap_or_default());
            if steady.brief_outages > 0
                && times.rebootstrap_after() > delays::outage_recovery(times)
            {
                // The holder's time to reconnect may not fit between two outages (F4).
                limit += times.rebootstrap_after() * 3;
            }
        }
        limit + delays::repeated(BRIEF_OUTAGE_COST, steady.brief_outages)
    }
}

fn check_members(with_store: &[&Process], since: Time, facts: &Facts) -> CheckResult {
    let at = facts.at;
    let truth = &facts.truth;
    let roster = facts.roster().map_or(&[][..], |roster| &roster.listed);
    let process = |member: &Identity| facts.process(member.incarnation);
    let members = || roster.iter().filter_map(process);
    let dead = || members().filter(|member| !runs(member, facts));
    ensure!(
        NAME,
        at,
        dead().next().is_none(),
        "dead member",
        "the roster still has the dead or paused {}, though the faults have not changed since {since}",
        list(dead().map(|member| &member.name))
    );
    let mut broken = Vec::new();
    for server in with_store.iter().filter(|server| is_member(server, facts)) {
        let cut_off = members().filter(|member| !truth.are_linked(server.node, member.node, at));
        broken.extend(cut_off.map(|member| format!("{} with {}", server.name, member.name)));
    }
    let nodes: Vec<_> = members().map(|member| member.node).collect();
    let is_sparse = roster.len() > 2 * facts.limits.monitored_by.div_ceil(2) + 1;
    ensure_unless!(
        is_sparse && truth.sides_overlap(&nodes, at),
        NAME,
        at,
        broken.is_empty(),
        "broken link",
        "members are not connected, though the faults have not changed since {since}: {}",
        list(&broken)
    );
    Ok(())
}

fn runs(server: &Process, facts: &Facts) -> bool {
    server.is_alive() && !facts.truth.has(Failure::Stall(server.node), facts.at)
}

fn is_member(server: &Process, facts: &Facts) -> bool {
    facts
        .roster()
        .is_some_and(|roster| roster.lists(&server.identity))
}

/// A server's index in its seed list, or the length of that list if it is no seed node.
fn turn(server: &Process, facts: &Facts) -> Result<usize, usize> {
    let seeds = facts.seeds.get(&server.name).map_or(&[][..], Vec::as_slice);
    seeds
        .iter()
        .position(|seed| *seed == server.name)
        .ok_or(seeds.len())
}

/// The time since a fault last changed anything for the servers.
struct SteadyPeriod {
    since: Time,
    /// The most brief outages that one server has had in it.
    brief_outages: usize,
    /// One of them is recent.
    is_recovering: bool,
}

impl SteadyPeriod {
    fn of(running: &[NodeId], facts: &Facts) -> Self {
        let now = facts.at;
        let truth = &facts.truth;
        let is_server = |node: &NodeId| {
            facts
                .last_at_node(*node)
                .is_some_and(|process| process.role == Role::Server)
        };
        let processes = facts.envelope.disruptions().iter().filter(|disruption| {
            disruption.index.is_none()
                && disruption.classes & SELF == 0
                && disruption.hits.iter().any(is_server)
        });
        // A downed server counts too, while it waits for its restart.
        let nodes: BTreeSet<_> = facts
            .processes()
            .iter()
            .map(|process| process.node)
            .collect();
        let servers: Vec<_> = nodes.into_iter().filter(is_server).collect();
        let links = truth.broken_links(&servers, Time::ZERO, now);
        let mut since = processes
            .map(|disruption| disruption.until.unwrap_or(disruption.from))
            .chain(links.map(|period| period.last_change(now)))
            .fold(Time::ZERO, Time::max);
        let recovery = delays::outage_recovery(&truth.slowest);
        let outages = |node: &NodeId, from| truth.periods(Failure::Store(*node), from, now);
        let mut is_recovering = false;
        for node in &servers {
            let mut earliest = Time::ZERO;
            for outage in outages(node, Time::ZERO) {
                let end = outage.until.min(now);
                if outage.from >= earliest && end.since(outage.from) <= BRIEF_OUTAGE {
                    is_recovering |= now.since(end) < recovery;
                } else {
                    since = since.max(outage.last_change(now));
                }
                earliest = end.after(recovery * 2);
            }
        }
        let count = |node| {
            outages(node, since)
                .filter(|outage| outage.from > since)
                .count()
        };
        Self {
            since,
            brief_outages: running.iter().map(count).max().unwrap_or_default(),
            is_recovering,
        }
    }
}
