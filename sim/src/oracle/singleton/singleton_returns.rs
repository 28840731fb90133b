//! `singleton_returns`: at most 30 s after the last change in the faults, a singleton serves, if any
//! running server can write to the store. After that, a move of the singleton may take 2 s.
//!
//! It reads only the true state of processes, links and store access. Every start, exit and pause of
//! a server is a change, but a new incarnation of a joiner is none. Times that are longer than their
//! defaults add their excess to both limits.
//!
//! Assumes that the cluster has been created, and the model's limits: no slow or lossy link or store,
//! and no wrong clock, within those 30 s. Rules F4, S4 to S8.

use crate::oracle::support::facts::{Facts, Process};
use crate::oracle::support::kinds;
use crate::oracle::support::report::{ensure_unless, judged};
use crate::oracle::support::truth::{Failure, is_outside_model};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{Ended, NodeId, Observation};
use doyen_core::config::Times;
use doyen_core::identity::Role;
use doyen_core::output::{ClusterEvent, Output, StopReason};
use doyen_core::records::singleton::Epoch;
use doyen_core::time::Time;
use std::collections::BTreeSet;
use std::time::Duration;

const NAME: &str = "singleton_returns";
const LIMIT: Duration = Duration::from_secs(30);
const MOVE_LIMIT: Duration = Duration::from_secs(2);

/// The oracle `singleton_returns`.
#[derive(Debug, Default)]
pub(crate) struct SingletonReturns {
    /// The latest epoch whose holder began to serve.
    ready: Option<Epoch>,
    /// The first sample without a singleton, unless one has served since.
    missing_since: Option<Time>,
    /// When a server last started or exited.
    servers_changed: Time,
    reincarnating: BTreeSet<NodeId>,
}

impl Oracle for SingletonReturns {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::LIFECYCLE | kinds::EVENT | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Began {
                node,
                role: Role::Server,
                ..
            } if !self.reincarnating.remove(node) => self.servers_changed = at,
            Observation::Ended { node, how, .. } if is_server(*node, facts) => match how {
                Ended::Stopped(StopReason::Reincarnate) => {
                    self.reincarnating.insert(*node);
                }
                Ended::Stopped(_) | Ended::Killed => self.servers_changed = at,
            },
            Observation::Output {
                output: Output::Event(ClusterEvent::OfficeReady { epoch }),
                ..
            } => {
                self.ready = self.ready.max(Some(*epoch));
                judged!(NAME, "no singleton");
                if let Some(since) = self.missing_since.take() {
                    return self.check_gap(since, facts);
                }
            }
            Observation::Views { .. } if self.is_served(facts) => self.missing_since = None,
            Observation::Views { .. } if facts.roster().is_some() => {
                let since = *self.missing_since.get_or_insert(at);
                return self.check_gap(since, facts);
            }
            _ => {}
        }
        Ok(())
    }
}

impl SingletonReturns {
    fn is_served(&self, facts: &Facts) -> bool {
        facts.records.singleton.as_ref().is_some_and(|record| {
            let holder = facts.process(record.value.holder.incarnation);
            Some(record.value.epoch) == self.ready && holder.is_some_and(|it| can_write(it, facts))
        })
    }

    /// Judges a time without a singleton that has lasted from `since` until now.
    fn check_gap(&self, since: Time, facts: &Facts) -> CheckResult {
        let at = facts.at;
        let excess = excess(&facts.truth.slowest);
        let changed = self.servers_changed.max(facts.truth.last_change());
        let is_late = at.since(changed) > LIMIT + excess && at.since(since) > MOVE_LIMIT + excess;
        let writer = facts.servers().find(|server| can_write(server, facts));
        let Some(writer) = writer.filter(|_| is_late) else {
            return Ok(());
        };
        let from = at.before(LIMIT + excess);
        ensure_unless!(
            facts
                .servers()
                .any(|server| is_outside_model(facts, server.node, from)),
            NAME,
            at,
            false,
            "no singleton",
            "no singleton has served since {since}, though the faults have not changed since \
             {changed} and {} can write to the store",
            writer.name
        );
        Ok(())
    }
}

fn is_server(node: NodeId, facts: &Facts) -> bool {
    let process = facts.last_at_node(node);
    process.is_some_and(|process| process.role == Role::Server)
}

fn can_write(server: &Process, facts: &Facts) -> bool {
    let failures = [Failure::Stall(server.node), Failure::Store(server.node)];
    server.is_alive() && !failures.iter().any(|it| facts.truth.has(*it, facts.at))
}

/// By how much the times of the cluster exceed their defaults, in all.
fn excess(times: &Times) -> Duration {
    let of_cluster = |times: &Times| {
        [
            times.unreachable_after(),
            times.stable_after,
            times.downing_delay(),
            times.rebootstrap_after(),
            times.hung_after,
            times.challenge_after(),
            times.challenge_timeout(),
            times.candidate_delay(),
            times.store_timeout(),
        ]
    };
    let pairs = of_cluster(times)
        .into_iter()
        .zip(of_cluster(&Times::default()));
    pairs
        .map(|(own, default)| own.saturating_sub(default))
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, server};
    use crate::schedule::model::{At, FaultKind};

    /// The holder has just died.
    fn without_holder() -> History {
        let slow = FaultKind::StoreSlow {
            targets: Vec::new(),
            latency: At::from_secs(1),
        };
        let mut history = History::cluster(SingletonReturns::default(), vec![slow]);
        history.wait(60_000).looks().dies(&server(1, 1)).looks();
        history
    }

    #[test]
    fn limit_is_thirty_seconds() {
        let mut history = without_holder();
        assert_eq!(history.wait(30_000).looks().verdict(), Ok(()));
        let found = history.wait(1).looks().fails();
        assert_eq!(found, "singleton_returns/no singleton");
    }

    #[test]
    fn late_return_between_samples_fails() {
        for (millis, good) in [(29_900, true), (30_100, false)] {
            let mut history = without_holder();
            history.wait(millis).claims(&server(2, 1), &server(2, 1));
            history.event(2, ClusterEvent::OfficeReady { epoch: Epoch(2) });
            assert_eq!(history.wait(60_000).looks().verdict().is_ok(), good);
        }
    }

    #[test]
    fn only_changes_restart_the_limit() {
        type Event = fn(&mut History);
        let events: [(Event, bool); 4] = [
            (|history| _ = history.cuts(&[0], &[2]), true),
            (|history| _ = history.begins(1, 2), true),
            (|history| _ = history.dies(&server(3, 1)), true),
            (
                |history| {
                    history.ends(&server(3, 1), &Ended::Stopped(StopReason::Reincarnate));
                    history.begins(3, 2);
                },
                false,
            ),
        ];
        for (index, (event, good)) in events.into_iter().enumerate() {
            let mut history = without_holder();
            event(history.wait(20_000));
            let verdict = history.wait(20_000).looks().verdict();
            assert_eq!(verdict.is_ok(), good, "event {index}");
        }
    }

    #[test]
    fn some_server_must_have_the_store() {
        for (without, good) in [(&[2, 3][..], true), (&[2], false)] {
            let mut history = without_holder();
            history.store_outage(without, true).wait(60_000).looks();
            assert_eq!(history.verdict().is_ok(), good);
        }
    }

    #[test]
    fn slow_store_is_outside_the_model() {
        let mut history = without_holder();
        history.fault(0, true, &[]).wait(60_000).looks();
        assert_eq!(history.verdict(), Ok(()));
    }
}
