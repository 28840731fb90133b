//! What was really the case for the servers, whatever they observed: broken links, store outages and
//! stalls, each with its times.

use super::envelope::{CLOCK, Classes, NET, STORE};
use super::facts::Facts;
use crate::schedule::fairness;
use crate::schedule::load::CAPACITY;
use crate::schedule::model::{FaultKind, Schedule};
use crate::schedule::properties::Tag;
use crate::trace::observation::NodeId;
use doyen_core::config::Times;
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The end of what has not ended.
const NEVER: Time = Time::from_nanos(u64::MAX);

/// Something that does not work at all for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Failure {
    /// The first server's packets do not reach the second.
    Link(NodeId, NodeId),
    /// The server cannot use the store.
    Store(NodeId),
    /// The process is paused.
    Stall(NodeId),
}

/// The time of a failure, without its end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Period {
    pub(crate) from: Time,
    /// Later than any time of a run while it lasts.
    pub(crate) until: Time,
}

impl Period {
    pub(crate) const fn length(self) -> Duration {
        self.until.since(self.from)
    }

    /// Its end if that has come by `now`, else its start.
    pub(crate) fn last_change(self, now: Time) -> Time {
        if self.until <= now {
            self.until
        } else {
            self.from
        }
    }
}

/// The failures of a run so far, and how its servers are configured.
#[derive(Clone, Debug)]
pub(crate) struct GroundTruth {
    servers: usize,
    periods: BTreeMap<Failure, Vec<Period>>,
    /// When a failure of a server last began or ended.
    changed: Time,
    /// The servers that have settings of their own, by name.
    pub(crate) with_own_settings: BTreeSet<String>,
    /// Of each time, the longest that any server has.
    pub(crate) slowest: Times,
    /// The times of each server.
    times: Vec<Times>,
    /// The store has a capacity or a distance, so operations may be slow without any fault.
    pub(crate) store_queues: bool,
}

impl GroundTruth {
    pub(crate) fn new(schedule: &Schedule) -> Self {
        let differing = schedule.servers.iter().filter(|server| {
            let mut own = server.settings.iter();
            own.any(|(name, value)| schedule.settings.get(name) != Some(value))
        });
        Self {
            servers: schedule.servers.len(),
            periods: BTreeMap::new(),
            changed: Time::ZERO,
            with_own_settings: differing.map(|server| server.name.clone()).collect(),
            slowest: fairness::slowest(schedule),
            times: fairness::times_of_servers(schedule).collect(),
            store_queues: schedule.rest.contains_key(CAPACITY)
                || !schedule.longest_round_trip().is_zero(),
        }
    }

    /// The shortest value that any server has for a time.
    pub(crate) fn shortest(&self, time: impl Fn(&Times) -> Duration) -> Duration {
        self.times.iter().map(time).min().unwrap_or_default()
    }

    /// Records what `Sink::connectivity` reports. Servers are the first nodes.
    pub(crate) fn connectivity(
        &mut self,
        at: Time,
        reaches: &dyn Fn(NodeId, Option<NodeId>) -> bool,
    ) {
        let servers = (0..).map(NodeId).take(self.servers);
        for from in servers.clone() {
            self.set(at, Failure::Store(from), !reaches(from, None));
            for to in servers.clone().filter(|to| *to != from) {
                self.set(at, Failure::Link(from, to), !reaches(from, Some(to)));
            }
        }
    }

    /// Records whether a failure is present from now on.
    pub(crate) fn set(&mut self, at: Time, failure: Failure, is_present: bool) {
        let last = self
            .periods
            .get_mut(&failure)
            .and_then(|all| all.last_mut());
        match last.filter(|period| period.until == NEVER) {
            Some(period) if !is_present => period.until = at,
            None if is_present => {
                let period = Period {
                    from: at,
                    until: NEVER,
                };
                self.periods.entry(failure).or_default().push(period);
            }
            _ => return,
        }
        let (Failure::Link(node, _) | Failure::Store(node) | Failure::Stall(node)) = failure;
        if usize::from(node.0) < self.servers {
            self.changed = at;
        }
    }

    /// When a failure of a server last began or ended.
    pub(crate) const fn last_change(&self) -> Time {
        self.changed
    }

    /// The periods of a failure that touch the time from `from` to `until`, in order.
    pub(crate) fn periods(
        &self,
        failure: Failure,
        from: Time,
        until: Time,
    ) -> impl Iterator<Item = Period> {
        let all = self.periods.get(&failure).into_iter().flatten().copied();
        all.filter(move |period| period.from <= until && from < period.until)
    }

    /// The same for all links between these servers.
    pub(crate) fn broken_links(
        &self,
        servers: &[NodeId],
        from: Time,
        until: Time,
    ) -> impl Iterator<Item = Period> {
        pairs(servers).flat_map(move |(a, b)| self.periods(Failure::Link(a, b), from, until))
    }

    pub(crate) fn has(&self, failure: Failure, at: Time) -> bool {
        self.periods(failure, at, at).next().is_some()
    }

    /// Whether packets get through both ways. A server is linked with itself.
    pub(crate) fn are_linked(&self, a: NodeId, b: NodeId, at: Time) -> bool {
        !self.has(Failure::Link(a, b), at) && !self.has(Failure::Link(b, a), at)
    }

    /// Whether one of these servers is linked with two that are not linked with each other.
    pub(crate) fn sides_overlap(&self, servers: &[NodeId], at: Time) -> bool {
        let linked = |a, b| self.are_linked(a, b, at);
        pairs(servers).any(|(a, b)| {
            !linked(a, b) && servers.iter().any(|via| linked(a, *via) && linked(*via, b))
        })
    }
}

/// All ordered pairs.
pub(crate) fn pairs(servers: &[NodeId]) -> impl Iterator<Item = (NodeId, NodeId)> {
    servers
        .iter()
        .flat_map(move |a| servers.iter().map(move |b| (*a, *b)))
}

/// Whether `node` has had a slow or lossy link or store, or a wrong clock, since `from`. Under these no
/// bound on time can hold, so they are the limits of the model.
pub(crate) fn is_outside_model(facts: &Facts, node: NodeId, from: Time) -> bool {
    facts.truth.store_queues || is_degraded(facts, node, NET | CLOCK | STORE, from, facts.at)
}

/// Whether a fault of these classes that is no [`Failure`] affected `node` between two times: a slow
/// or lossy link or store, or a wrong clock.
pub(crate) fn is_degraded(
    facts: &Facts,
    node: NodeId,
    classes: Classes,
    from: Time,
    until: Time,
) -> bool {
    facts.envelope.disruptions().iter().any(|disruption| {
        let Some(kind) = disruption.index.and_then(|index| facts.faults.get(index)) else {
            return false;
        };
        let in_flight = match kind {
            _ if kind.is(Tag::Outage) => return false,
            FaultKind::Link {
                latency, jitter, ..
            } => latency.duration() + jitter.duration(),
            FaultKind::StoreSlow { latency, .. } => latency.duration(),
            _ => Duration::ZERO,
        };
        disruption.classes & classes != 0
            && (kind.hits_everybody() || disruption.hits.contains(&node))
            && disruption.from <= until
            && disruption
                .until
                .is_none_or(|end| end.after(in_flight) >= from)
    })
}
