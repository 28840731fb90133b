//! What the loads of a run offered, and what was served.

use crate::oracle::support::facts::Facts;
use crate::schedule::load::{Capacity, Load};
use crate::schedule::model::Schedule;
use crate::trace::seen::{LoadOutcome, TaskSeen};
use doyen_core::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

/// Goodput is judged over so many seconds.
const WINDOW_SECONDS: u64 = 5;
const WINDOW: Duration = Duration::from_secs(WINDOW_SECONDS);
/// A flood's first requests wait for some seconds, as those of a burst do. Clients that hang up sooner
/// than this are promised nothing for so long after their start, or after a fault.
const ONSET: Duration = Duration::from_secs(8);
/// Clients that hang up sooner are promised nothing.
const TIMEOUT_MIN: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub(crate) struct LoadHistory {
    pub(crate) loads: Vec<Load>,
    /// The requests in a second that the store's capacity must be enough for.
    pub(crate) promised_rate: u64,
    pub(crate) has_quotas: bool,
    /// When the requests of the workload are sent.
    pub(crate) others: Vec<Duration>,
    /// The requests that were answered before their clients hung up, by the second of the answer.
    served: BTreeMap<u64, u64>,
}

impl LoadHistory {
    pub(crate) fn new(schedule: &Schedule) -> Self {
        Self {
            loads: schedule.loads(),
            promised_rate: schedule.capacity().map_or(0, Capacity::promised_rate),
            has_quotas: schedule.quotas().is_ok_and(|quotas| !quotas.is_empty()),
            others: schedule
                .workload
                .iter()
                .map(|ask| ask.at.duration())
                .collect(),
            served: BTreeMap::new(),
        }
    }

    pub(crate) fn observe(&mut self, at: Time, seen: &TaskSeen<'_>) {
        if let TaskSeen::LoadAnswered { outcome, .. } = seen
            && *outcome == LoadOutcome::Served
        {
            *self.served.entry(at.as_millis() / 1_000).or_default() += 1;
        }
    }

    /// Whether the run has neither a load nor a store of limited capacity.
    pub(crate) const fn is_absent(&self) -> bool {
        self.loads.is_empty() && self.promised_rate == 0
    }

    /// The new requests in a second of all loads together, whenever they run.
    pub(crate) fn total_rate(&self) -> u64 {
        self.loads.iter().map(|load| u64::from(load.rate)).sum()
    }

    /// Describes the goodput of the window that ends `at`, if that is too low. Windows that begin
    /// before `from` are not judged.
    pub(crate) fn shortfall(&self, from: Time, at: Time) -> Option<String> {
        let now = at.since(Time::ZERO);
        let began = now.checked_sub(WINDOW)?;
        let first =
            |load: &Load| (load.at.duration() + Duration::from_secs(1)).max(from.since(Time::ZERO));
        let runs = |load: &&Load| {
            let timeout = load.timeout.duration();
            let onset = if timeout < ONSET {
                ONSET
            } else {
                Duration::ZERO
            };
            timeout >= TIMEOUT_MIN && first(load) + onset <= began && now <= load.until.duration()
        };
        let offered: u64 = (self.loads.iter().filter(runs))
            .map(|load| u64::from(load.rate))
            .sum();
        let window = now.as_secs() - WINDOW_SECONDS..now.as_secs();
        let served: u64 = self.served.range(window).map(|(_, count)| count).sum();
        // Arrivals are random, so a window may have fewer than their rate says.
        let expected = offered * WINDOW_SECONDS;
        let arrived = expected.saturating_sub(4 * expected.isqrt());
        // The workload's requests pass no admission, so their share of the store comes first. On a
        // full store, those of the previous window are still at work.
        let competes = |sent: &&Duration| began < **sent + WINDOW && **sent < now;
        let others = self.others.iter().filter(competes).count() as u64;
        let mut promised =
            arrived.min((self.promised_rate * WINDOW_SECONDS).saturating_sub(others));
        // Servers admit a burst before their limits adapt (A1). With quotas each of its requests first
        // reads their records (Q4), so much of the store's work is for answers after this window.
        if self.has_quotas
            && (self.loads.iter().filter(runs)).any(|load| began < first(load) + ONSET)
        {
            promised /= 2;
        }
        (served < promised).then(|| {
            format!(
                "{served} requests were served in {WINDOW:?} while {offered} a second were \
                 offered; the store has capacity for at least {promised}"
            )
        })
    }
}

/// Whether a fault of the schedule has begun.
pub(crate) fn has_had_fault(facts: &Facts) -> bool {
    let mut disruptions = facts.envelope.troubles().iter();
    disruptions.any(|disruption| disruption.index.is_some())
}
