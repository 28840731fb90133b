//! What the loads of a run offered, and what was served.

use crate::oracle::support::facts::Facts;
use crate::schedule::distance;
use crate::schedule::load::{Capacity, Load, LoadRequest};
use crate::schedule::model::Schedule;
use crate::trace::observation::{LoadOutcome, TaskObservation};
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
/// The store operations that a request may need, as in [`Capacity::promised_rate`].
const OPERATIONS: u32 = 12;
/// Requests may wait for so long while servers learn a new distance (A9).
const LEARNING: Duration = Duration::from_secs(12);

#[derive(Clone, Debug)]
pub(crate) struct LoadHistory {
    pub(crate) loads: Vec<Load>,
    /// The requests in a second that the store's capacity must be enough for.
    pub(crate) promised_rate: u64,
    /// The max delay that distance adds to a store operation.
    pub(crate) round_trip: Duration,
    pub(crate) has_quotas: bool,
    /// When the distance grows.
    distance_increases: Vec<Duration>,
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
            round_trip: schedule.longest_round_trip(),
            has_quotas: schedule.quotas().is_ok_and(|quotas| !quotas.is_empty()),
            distance_increases: schedule.distance_increases(),
            others: schedule
                .workload
                .iter()
                .map(|ask| ask.at.duration())
                .collect(),
            served: BTreeMap::new(),
        }
    }

    pub(crate) fn observe(&mut self, at: Time, observation: &TaskObservation<'_>) {
        if let TaskObservation::LoadAnswered { outcome, .. } = observation
            && *outcome == LoadOutcome::Served
        {
            *self.served.entry(at.as_millis() / 1_000).or_default() += 1;
        }
    }

    /// Whether the run has no load, and its store has neither a capacity nor a distance.
    pub(crate) const fn is_absent(&self) -> bool {
        self.loads.is_empty() && self.promised_rate == 0 && self.round_trip.is_zero()
    }

    /// The max delay that distance adds to a request.
    fn travel_time(&self) -> Duration {
        self.round_trip * OPERATIONS
    }

    /// For how long the clients of a load wait, beyond what distance and its changes may cost.
    pub(crate) fn patience(&self, load: &Load) -> Duration {
        let is_known = self.distance_increases.iter().all(Duration::is_zero);
        let learning = if is_known { Duration::ZERO } else { LEARNING };
        load.timeout
            .duration()
            .saturating_sub(self.travel_time() + learning)
    }

    /// The requests in a second that both the store's capacity and its distance allow.
    pub(crate) fn carried_rate(&self) -> u64 {
        self.promised_rate
            .min(distance::promised_rate(self.round_trip))
    }

    /// The new requests in a second of all loads together, whenever they run.
    pub(crate) fn total_rate(&self) -> u64 {
        self.loads.iter().map(|load| u64::from(load.rate)).sum()
    }

    /// The jobs in a second whose clients are promised nothing, and that compete at the time
    /// `began` for the slots of a load that `is_judged`. Another user's count for at most as much
    /// as that load (A3, A8).
    fn impatient_jobs(&self, began: Duration, is_judged: impl Fn(&&Load) -> bool) -> u64 {
        let jobs = || self.loads.iter().filter(|it| it.ask == LoadRequest::Submit);
        let is_impatient = |load: &&Load| {
            self.patience(load) < TIMEOUT_MIN
                && (load.at.duration()..load.until.duration()).contains(&began)
        };
        let competing_rate = |load: &Load| {
            let judged = jobs().filter(&is_judged);
            let rivals = judged.filter(|rival| rival.context == load.context);
            let rates = rivals.map(|rival| match rival.user == load.user {
                true => load.rate,
                false => load.rate.min(rival.rate),
            });
            rates.max().map_or(0, u64::from)
        };
        jobs().filter(is_impatient).map(competing_rate).sum()
    }

    /// Describes the goodput of the window that ends `at`, if that is too low. Windows that begin
    /// before `from` are not judged. Each context has so many job `slots`.
    pub(crate) fn shortfall(&self, slots: u32, from: Time, at: Time) -> Option<String> {
        let now = at.since(Time::ZERO);
        let began = now.checked_sub(WINDOW)?;
        // A longer distance postpones all answers, and looks like overload until it is learned.
        let postpones =
            |change: &Duration| *change < now && began < *change + self.travel_time() + LEARNING;
        if self.distance_increases.iter().any(postpones) {
            return None;
        }
        let answered_after = Duration::from_secs(1) + self.travel_time();
        let first = |load: &Load| (load.at.duration() + answered_after).max(from.since(Time::ZERO));
        let runs = |load: &&Load| {
            let timeout = self.patience(load);
            let onset = if timeout < ONSET {
                ONSET
            } else {
                Duration::ZERO
            };
            timeout >= TIMEOUT_MIN && first(load) + onset <= began && now <= load.until.duration()
        };
        let offered: u64 = self
            .loads
            .iter()
            .filter(runs)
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
            arrived.min((self.carried_rate() * WINDOW_SECONDS).saturating_sub(others));
        if self
            .loads
            .iter()
            .any(|load| load.ask == LoadRequest::Submit)
        {
            let jobs = distance::rate_through(slots, self.round_trip);
            // A job keeps its slot when its client has hung up, and its result is served to nobody.
            let unheard = self.impatient_jobs(began, runs);
            let heard = jobs.saturating_mul(WINDOW_SECONDS * offered) / (offered + unheard).max(1);
            promised = promised.min(heard);
        }
        // Servers admit a burst before their limits adapt (A1). With quotas each of its requests first
        // reads their records (Q4), so much of the store's work is for answers after this window.
        if self.has_quotas
            && self
                .loads
                .iter()
                .filter(runs)
                .any(|load| began < first(load) + ONSET)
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
    let mut disruptions = facts.envelope.disruptions().iter();
    disruptions.any(|disruption| disruption.index.is_some())
}

/// Whether the job slots of a load's context are enough at the store's distance.
pub(crate) fn has_slots(load: &Load, facts: &Facts) -> bool {
    let submits = |other: &&Load| other.ask == LoadRequest::Submit && other.context == load.context;
    let jobs = facts.load.loads.iter().filter(submits);
    let rate: u64 = jobs.map(|load| u64::from(load.rate)).sum();
    load.ask != LoadRequest::Submit
        || rate <= distance::rate_through(facts.limits.jobs_per_context, facts.load.round_trip)
}
