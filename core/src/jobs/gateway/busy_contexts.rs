//! Limits the jobs that are written for a driver that does not keep up (rule A8).
//!
//! A job that its driver refuses costs the store as much as one that runs. Without a limit, such
//! jobs slow the store down, each slot is held for longer, and ever fewer jobs run.
//!
//! # Rules
//!
//! **A8** A context is *busy* once its driver has refused a job for lack of slots, or falls behind.
//! A driver falls behind if, after 800 ms of steady work, it has twice as many older jobs left as
//! it has acknowledged, and over half as many new ones. That time is four baselines (A9) if those
//! are longer. Seats admit a flood in waves, so each arriving job repeats the test for its user's
//! jobs over the last 1.6 s. This test needs five new jobs, and counts a shorter pause of the
//! driver as work.
//!
//! If a driver that had kept up is silent for longer, the jobs that waited meanwhile are the
//! backlog of a fault, not a flood. If the slots and the queue can hold that backlog, it does not
//! make the context busy for 60 s after the driver's return. That exemption ends if the backlog
//! grows by 32 jobs, or the server abandons one of its requests.
//!
//! In a busy context, a gateway writes no job for a user who already has `max-jobs-per-context` (8
//! to 16) unacknowledged jobs there, or half as many again if the baseline is above 200 ms. A job
//! counts until its driver takes it or its request times out, even if its client has hung up. The
//! limit grows while the driver keeps up, and falls back while jobs wait for more than 800 ms. It
//! is forgotten 2 s after it last kept a job from a working driver. A driver is working if it has
//! acknowledged or refused a job of this gateway within 1 s, or within 15 s if its heartbeats
//! arrive and the gateway has the store.
//!
//! A fault only suspends a limit that was still refusing jobs when the driver stopped working. That
//! limit holds again from the driver's next acknowledgement, if that comes within 5 min. If it
//! still held when the gateway lost the store, it holds again as soon as the store is back. The
//! outage then does not count towards the 15 s.

use crate::jobs::contacts::name_in_heartbeat;
use crate::planted::planted;
use crate::time::Time;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::time::Duration;

/// A limit is lifted when it has refused no job for this long.
const FORGET_AFTER: Duration = Duration::from_secs(2);
/// A live driver may work on the jobs of other gateways for this long, and acknowledge none of ours.
const TURN_WAIT_MAX: Duration = Duration::from_secs(15);
/// A smaller limit would save the store little.
const LIMIT_MIN: usize = 8;
/// Each slot may hold a job that is slow to validate, but slots beyond this count do not make a
/// driver faster.
const SLOTS_COUNTED_MAX: usize = 16;
/// The rounds over which an arriving job's backlog is judged.
const BACKLOG_ROUNDS: u32 = 2;
/// A driver with this many acknowledgements in those rounds is steady enough for single rounds.
const RECENT_MAX: usize = 64;
/// A fault's backlog may grow by this many jobs: a driver that has just returned works unevenly.
const DRAIN_SURPLUS_MAX: usize = 32;
/// A backlog that lasts longer is a standing queue.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(60);
/// By default a driver does not outlive a longer fault (E8).
const SUSPENSION_MAX: Duration = Duration::from_secs(300);

/// The contexts to which this gateway has recently submitted jobs, by name.
#[derive(Clone, Debug, Default)]
pub(super) struct BusyContexts {
    contexts: BTreeMap<String, Context>,
    pruned: Time,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Context {
    /// The limit on each user's unacknowledged jobs, and when it was last set or enforced.
    limit: Option<(usize, Time)>,
    /// When the limit last refused a job without being renewed, unless the driver has worked since.
    suspended: Option<Time>,
    /// When the limit last refused a job, unless the driver has answered since.
    unanswered_refusal: Option<Time>,
    /// The start of the current measurement, and the jobs that were acknowledged in it.
    round: (Time, usize),
    last_acknowledged: Time,
    /// The latest acknowledgements without a gap of [`BACKLOG_ROUNDS`], oldest first.
    recent: VecDeque<Time>,
    /// When the driver last acknowledged a job, or refused one for lack of slots.
    last_answered: Time,
    /// Until when its last heartbeat shows that the driver is alive.
    alive_until: Time,
    /// When a job last arrived while the gateway had the store.
    had_store: Time,
    /// Whether the gateway lacked the store when the last job arrived. No driver can work then.
    lacks_store: bool,
    /// Whether the store's distance lengthened the round when the last job arrived.
    is_distant: bool,
    drain: Option<Drain>,
}

/// The driver is processing the jobs that have waited through its silence. That backlog is no sign of
/// too much demand, so it sets no limit while it does not grow and its clients wait.
#[derive(Clone, Copy, Debug)]
struct Drain {
    until: Time,
    /// How many more jobs may arrive than are acknowledged.
    allowance: usize,
}

impl BusyContexts {
    /// A client has gone before its job was acknowledged.
    pub(super) fn client_hung_up(&mut self, name: &str) {
        if let Some(context) = self.contexts.get_mut(name) {
            context.drain = None;
        }
    }

    /// `name` is from a heartbeat, so it stands for all long names that begin with it.
    pub(super) fn driver_is_alive(&mut self, name: &str, until: Time) {
        let from_name = self
            .contexts
            .range_mut::<str, _>((Bound::Included(name), Bound::Unbounded));
        for (_, context) in from_name.take_while(|(stored, _)| name_in_heartbeat(stored) == name) {
            context.alive_until = until;
        }
    }

    pub(super) fn entry(&mut self, now: Time, name: &str) -> &mut Context {
        if now.since(self.pruned) >= FORGET_AFTER {
            self.pruned = now;
            self.contexts.retain(|_, context| {
                let has_worked = context
                    .recent
                    .back()
                    .is_some_and(|at| now.since(*at) < DRAIN_TIME_MAX);
                context.limit(now).is_some() || has_worked || context.is_suspended(now)
            });
        }
        self.contexts.entry(name.to_owned()).or_default()
    }
}

fn is_behind(left: usize, acknowledged: usize, slots: usize) -> bool {
    left > slots.min(SLOTS_COUNTED_MAX).max(2 * acknowledged)
}

impl Context {
    /// Sets the limit: the driver has refused a job for lack of slots, or is falling behind.
    pub(super) fn mark_busy(&mut self, now: Time, slots: usize) {
        self.limit = Some((self.first_limit(slots), now));
        self.note_answer(now);
        self.drain = None;
    }

    /// The driver has acknowledged a job. `waiting_since` counts the unacknowledged jobs that
    /// arrived before a time.
    pub(super) fn acknowledged(
        &mut self,
        now: Time,
        round: Duration,
        slots: usize,
        waiting_since: impl Fn(Time) -> usize,
    ) {
        self.note_answer(now);
        self.resume_limit(now);
        if now.since(self.last_acknowledged) >= round * BACKLOG_ROUNDS {
            self.recent.clear();
            // Pauses of a driver that is behind already earn it no further allowance.
            let older = waiting_since(self.last_acknowledged.before(round));
            if !is_behind(older, 0, slots) {
                let has_backlog = waiting_since(now.before(round * BACKLOG_ROUNDS)) > 0;
                self.drain = (has_backlog && self.limit(now).is_none()).then(|| Drain {
                    until: now.after(DRAIN_TIME_MAX),
                    allowance: DRAIN_SURPLUS_MAX,
                });
            }
        } else if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(now);
        if let Some(drain) = &mut self.drain {
            drain.allowance += 1;
        }
        // A silent driver had a fault or was idle, which says nothing about its rate.
        if now.since(std::mem::replace(&mut self.last_acknowledged, now)) >= round {
            self.round = (now, 0);
        }
        self.round.1 += 1;
        if now.since(self.round.0) < round {
            return;
        }
        let (began, acknowledged) = std::mem::replace(&mut self.round, (now, 0));
        let left = waiting_since(began);
        self.drain.take_if(|_| left == 0);
        if self.drain.is_none() && is_behind(left, acknowledged, slots) {
            // A backlog drains by itself while few jobs arrive. Refusing them would gain little.
            let arrived = waiting_since(now).saturating_sub(left);
            if 2 * arrived > acknowledged || self.limit(now).is_some() {
                self.mark_busy(now, slots);
            }
        } else if let Some((limit, mattered)) = self.limit {
            let limit = match left {
                0 => limit.saturating_add(limit / 4),
                // A limit that only grew would keep a standing queue.
                _ => (limit - limit / 5).max(self.first_limit(slots)),
            };
            self.limit = Some((limit, mattered));
        }
    }

    /// Judges the last rounds when a job arrives, by the `arrivals` of its user's unacknowledged jobs.
    ///
    /// On a slow store, seats admit a flood in waves, and the driver serves the gateways in turn.
    /// A single round then often lacks either arrivals or steady acknowledgements.
    pub(super) fn check_backlog(
        &mut self,
        now: Time,
        round: Duration,
        slots: usize,
        arrivals: impl Iterator<Item = Time> + Clone,
    ) {
        self.drain = self.drain.and_then(|drain| {
            let allowance = drain.allowance.checked_sub(1)?;
            (now < drain.until).then_some(Drain { allowance, ..drain })
        });
        let is_old = |at: &Time| now.since(*at) >= round * BACKLOG_ROUNDS;
        let has_worked =
            self.recent.front().is_some_and(is_old) && !is_old(&self.last_acknowledged);
        if !has_worked || self.drain.is_some() || self.limit(now).is_some() {
            return;
        }
        let acknowledged = self.recent.len() - self.recent.partition_point(is_old);
        // Jobs that were merely in flight when a fault silenced the driver are no backlog.
        let is_left = |at: &Time| is_old(at) && self.last_acknowledged.since(*at) >= round;
        let left = arrivals.clone().filter(is_left).count();
        let arrived = arrivals.filter(|at| !is_old(at)).count();
        if is_behind(left, acknowledged, slots) && 2 * arrived > acknowledged.max(LIMIT_MIN) {
            self.limit = Some((self.first_limit(slots), now));
        }
    }

    /// Returns the limit if it refuses another job of a user with `unacknowledged` jobs.
    pub(super) fn refuse(
        &mut self,
        now: Time,
        unacknowledged: impl FnOnce() -> usize,
    ) -> Option<usize> {
        let limit = self.limit(now).filter(|limit| unacknowledged() >= *limit)?;
        self.unanswered_refusal = Some(now);
        // The limit is renewed only while the driver works. If it has a fault, jobs wait instead.
        // Gateways that forgot it behind another's burst would send bursts in turn, forever.
        let silence_max = if now < self.alive_until && !self.lacks_store {
            TURN_WAIT_MAX
        } else {
            FORGET_AFTER / 2
        };
        if now.since(self.last_answered) < silence_max {
            self.limit = Some((limit, now));
        } else {
            self.suspended = Some(now);
        }
        Some(limit)
    }

    /// Before a distant store, a job is unacknowledged for longer than a short one holds its slot.
    fn first_limit(&self, slots: usize) -> usize {
        let limit = slots.clamp(LIMIT_MIN, SLOTS_COUNTED_MAX);
        limit + if self.is_distant { limit / 2 } else { 0 }
    }

    pub(super) const fn note_distance(&mut self, is_distant: bool) {
        self.is_distant = is_distant;
    }

    const fn note_answer(&mut self, now: Time) {
        self.last_answered = now;
        self.unanswered_refusal = None;
    }

    /// Finding a flood again takes seconds, in which it queues more jobs than its clients wait for.
    fn resume_limit(&mut self, now: Time) {
        planted!(FaultLiftsLimit => return);
        if self.is_suspended(now) {
            self.limit = self.limit.map(|(limit, _)| (limit, now));
        }
        self.suspended = None;
    }

    /// A job arrives, and the gateway has had the store `since` this time, if at all. After an
    /// outage, a flood would fill the store before the driver's first acknowledgement.
    pub(super) fn note_store(&mut self, now: Time, since: Option<Time>) {
        self.lacks_store = since.is_none();
        planted!(FaultLiftsLimit => return);
        let Some(since) = since else {
            return;
        };
        let before = std::mem::replace(&mut self.had_store, now);
        if before >= since || self.limit(before).is_none() {
            return;
        }
        // Admission may have let no job through during the outage, so none has suspended the limit.
        self.suspended = self.suspended.max(self.unanswered_refusal);
        if self.is_suspended(now) {
            self.limit = self.limit.map(|(limit, at)| (limit, at.max(since)));
            // The outage is no silence of the driver, which now begins with the jobs from before it.
            self.last_answered = self.last_answered.max(since);
        }
    }

    fn is_suspended(&self, now: Time) -> bool {
        self.suspended
            .is_some_and(|at| now.since(at) < SUSPENSION_MAX)
    }

    fn limit(&self, now: Time) -> Option<usize> {
        let (limit, mattered) = self.limit?;
        (now.since(mattered) < FORGET_AFTER).then_some(limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Time {
        Time::from_millis(millis)
    }

    fn acknowledge(context: &mut Context, from: u64, until: u64, left: usize) {
        acknowledge_beside(context, from, until, left, 5);
    }

    /// Acknowledges one job every 100 ms in this range, while `left` older jobs wait, and `new` ones of
    /// each round.
    fn acknowledge_beside(context: &mut Context, from: u64, until: u64, left: usize, new: usize) {
        for at in (from..=until).step_by(100) {
            let waiting = |before| if before < ms(at) { left } else { left + new };
            context.acknowledged(ms(at), Duration::from_millis(800), 12, waiting);
        }
    }

    #[test]
    fn limited_until_recovery_or_silence() {
        let mut context = Context::default();
        context.mark_busy(ms(0), 12);
        assert_eq!(context.refuse(ms(1), || 11), None);
        acknowledge(&mut context, 1_000, 1_000, 0);
        assert_eq!(context.refuse(ms(1_500), || 12), Some(12));
        acknowledge(&mut context, 2_000, 3_000, 0);
        assert_eq!(context.refuse(ms(3_000), || 500), Some(15));
        assert_eq!(context.refuse(ms(4_500), || 500), Some(15));
        assert_eq!(context.refuse(ms(5_000), || 500), None);
    }

    #[test]
    fn fault_only_suspends_a_limit_in_use() {
        for (waiting, back, limit) in [
            (12, 12_000, Some(12)),
            (12, 301_000, Some(12)),
            (12, 302_000, None),
            (11, 12_000, None),
        ] {
            let mut busy = BusyContexts::default();
            busy.entry(ms(0), "etl").mark_busy(ms(0), 12);
            busy.entry(ms(1_500), "etl").refuse(ms(1_500), || waiting);
            let context = busy.entry(ms(back), "etl");
            assert_eq!(context.refuse(ms(back), || 500), None);
            acknowledge(context, back, back, 0);
            assert_eq!(context.refuse(ms(back), || 500), limit, "{waiting} {back}");
            // The flood has ended.
            let later = back + 3_000;
            acknowledge(context, later, later, 0);
            assert_eq!(context.refuse(ms(later), || 500), None);
        }
    }

    #[test]
    fn store_return_resumes_a_suspended_limit() {
        for (waiting, lost, since, now, limit) in [
            (12, 1_999, 12_000, 13_999, Some(12)),
            (12, 1_999, 12_000, 14_000, None),
            // The driver's own fault had ended the limit.
            (12, 2_000, 12_000, 12_000, None),
            // There was no outage.
            (12, 1_500, 1_500, 2_500, None),
            (12, 1_999, 302_000, 302_000, None),
            (11, 1_999, 12_000, 12_000, None),
        ] {
            let mut context = Context::default();
            context.mark_busy(ms(0), 12);
            context.refuse(ms(1_500), || waiting);
            context.note_store(ms(lost), Some(ms(0)));
            context.note_store(ms(now), Some(ms(since)));
            let refusal = context.refuse(ms(now), || 500);
            assert_eq!(refusal, limit, "{waiting} {lost} {since} {now}");
        }
    }

    #[test]
    fn outage_suspends_the_limit_of_a_live_driver() {
        let mut context = Context {
            alive_until: ms(60_000),
            ..Context::default()
        };
        context.mark_busy(ms(0), 12);
        for (now, store_since, limit) in [
            (500, Some(0), Some(12)),
            (1_500, None, Some(12)),
            // Jobs wait for the store.
            (2_500, None, None),
            (5_000, Some(4_000), Some(12)),
            // The driver works on older jobs.
            (6_500, Some(4_000), Some(12)),
        ] {
            context.note_store(ms(now), store_since.map(ms));
            assert_eq!(context.refuse(ms(now), || 500), limit, "{now}");
        }
    }

    #[test]
    fn limit_outlasts_an_outage_without_arrivals() {
        for (is_answered, limit) in [(false, Some(12)), (true, None)] {
            let mut context = Context {
                alive_until: ms(60_000),
                ..Context::default()
            };
            context.mark_busy(ms(0), 12);
            context.note_store(ms(500), Some(ms(0)));
            context.refuse(ms(500), || 12);
            if is_answered {
                acknowledge(&mut context, 600, 600, 0);
            }
            // The driver begins with the jobs of other gateways.
            for now in (20_000..30_000).step_by(1_000) {
                context.note_store(ms(now), Some(ms(20_000)));
                assert_eq!(context.refuse(ms(now), || 12), limit, "{now}");
            }
        }
    }

    #[test]
    fn distant_store_raises_the_first_limit() {
        let mut context = Context::default();
        context.note_distance(true);
        context.mark_busy(ms(0), 8);
        assert_eq!(context.refuse(ms(1), || 500), Some(12));
    }

    #[test]
    fn standing_queue_lowers_limit() {
        let mut context = Context::default();
        context.mark_busy(ms(1_000), 12);
        acknowledge(&mut context, 1_000, 2_600, 0);
        assert_eq!(context.refuse(ms(2_600), || 500), Some(18));
        acknowledge(&mut context, 2_700, 3_400, 1);
        assert_eq!(context.refuse(ms(3_400), || 500), Some(15));
        acknowledge(&mut context, 3_500, 5_000, 1);
        assert_eq!(context.refuse(ms(5_000), || 500), Some(12));
    }

    #[test]
    fn driver_serving_others_stays_limited() {
        let mut context = Context {
            alive_until: ms(60_000),
            ..Context::default()
        };
        context.mark_busy(ms(20_000), 12);
        for at in (21_000..=35_000).step_by(1_000) {
            assert_eq!(context.refuse(ms(at), || 500), Some(12), "{at}");
        }
        assert_eq!(context.refuse(ms(36_000), || 500), None);
    }

    #[test]
    fn heartbeat_with_truncated_name() {
        let long = "é".repeat(100);
        let mut busy = BusyContexts::default();
        for name in ["etl", "etl-2", &long] {
            busy.entry(ms(0), name).mark_busy(ms(0), 12);
        }
        for name in ["etl", &long] {
            busy.driver_is_alive(name_in_heartbeat(name), ms(5));
        }
        let alive = ["etl", "etl-2", &long].map(|name| busy.entry(ms(0), name).alive_until);
        assert_eq!(alive, [ms(5), ms(0), ms(5)]);
    }

    #[test]
    fn wave_behind_backlog_sets_limit() {
        let round = Duration::from_millis(800);
        for (acknowledgements, left, new, limit) in [
            ([3_000, 4_000], 13, 5, Some(12)),
            ([3_000, 4_000], 12, 100, None),
            ([3_000, 4_000], 100, 4, None),
            // The driver is silent, or is just back from a fault.
            ([3_000, 3_700], 100, 100, None),
            ([2_400, 3_400], 100, 100, None),
            ([2_400, 4_000], 100, 100, None),
        ] {
            let mut context = Context::default();
            for at in acknowledgements {
                let waiting = |before| if before < ms(3_000) { 0 } else { left };
                context.acknowledged(ms(at), round, 12, waiting);
            }
            let arrivals = [vec![ms(3_000); left], vec![ms(4_900); new]].concat();
            context.check_backlog(ms(5_000), round, 12, arrivals.into_iter());
            let refusal = context.refuse(ms(5_000), || left + new);
            assert_eq!(refusal, limit, "{acknowledgements:?} {left} {new}");
        }
    }

    /// A job arrives every 200 ms while the driver is silent for 20 s. Returns the second of the first
    /// refusal after that, with this time between arrivals.
    fn first_refusal(
        arrival_ms: u64,
        acknowledges: impl Fn(u64) -> bool,
        hang_up_ms: Option<u64>,
    ) -> Option<u64> {
        let round = Duration::from_millis(800);
        let mut busy = BusyContexts::default();
        let mut waiting: VecDeque<_> = (0..20_000).step_by(200).map(ms).collect();
        for at in (0..100_000_u64).step_by(10) {
            let now = ms(20_000 + at);
            if hang_up_ms == Some(at) {
                busy.client_hung_up("etl");
            }
            let context = busy.entry(now, "etl");
            if acknowledges(at) && waiting.pop_front().is_some() {
                let older = |time| waiting.partition_point(|arrived| *arrived < time);
                context.acknowledged(now, round, 2_000, older);
            }
            if at.is_multiple_of(arrival_ms) {
                context.check_backlog(now, round, 2_000, waiting.iter().copied());
                if context.refuse(now, || waiting.len()).is_some() {
                    return Some(at / 1_000);
                }
                waiting.push_back(now);
            }
        }
        None
    }

    fn every(millis: u64) -> impl Fn(u64) -> bool {
        move |at| at.is_multiple_of(millis)
    }

    #[test]
    fn fault_backlog_may_drain_slowly() {
        for driver_ms in [20, 100, 130, 150] {
            assert_eq!(
                first_refusal(200, every(driver_ms), None),
                None,
                "{driver_ms}"
            );
        }
    }

    #[test]
    fn fault_backlog_hides_no_overload() {
        assert_eq!(first_refusal(10, every(100), None), Some(0), "a flood");
        assert_eq!(first_refusal(100, every(200), None), Some(6), "it grows");
        assert_eq!(first_refusal(200, every(200), None), Some(60), "it stands");
        assert_eq!(
            first_refusal(200, every(150), Some(3_000)),
            Some(3),
            "a hang-up"
        );
        let stutters = |at| at % 8_000 < 4_000 && every(200)(at);
        assert_eq!(first_refusal(200, stutters, None), Some(16), "pauses");
    }

    #[test]
    fn draining_backlog_refuses_nothing() {
        let mut context = Context::default();
        acknowledge_beside(&mut context, 1_000, 3_400, 100, 4);
        assert_eq!(context.refuse(ms(3_400), || 104), None);
    }

    #[test]
    fn backlog_limits_only_slow_drivers() {
        let mut context = Context::default();
        acknowledge(&mut context, 1_000, 3_000, 16);
        acknowledge(&mut context, 4_000, 4_700, 100);
        assert_eq!(context.refuse(ms(4_700), || 500), None);
        acknowledge(&mut context, 4_800, 4_800, 100);
        assert_eq!(context.refuse(ms(4_800), || 500), Some(12));
    }
}
