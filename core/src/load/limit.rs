//! A concurrency limit that follows the store's response time (rules A1, A9).
//!
//! # Rules
//!
//! **A1** A *limit* lies between 4 and 256, and starts at 32. It is adjusted once in a *round*: its
//! target time, or the baseline (A9) if that is longer. Reads and commits are judged separately,
//! each by its mean response time less the part that jitter explains. The worse of the two counts.
//!
//! | the round | the limit |
//! | --- | --- |
//! | is above the target, or has more than one timeout for eight responses | falls by a quarter, unless so little is in use that the delay has another cause |
//! | is below the target, and something waits for the limit | grows, the faster the further below it is |
//! | is below the target, and nothing waits | returns towards 32 |

use super::baseline::{Baseline, Estimate};
use crate::time::Time;
use std::time::Duration;

/// The limit of a process that has seen no load.
pub(super) const INITIAL: usize = 32;
pub(super) const MIN: usize = 4;
pub(super) const MAX: usize = 256;
const CONGESTED_ROUNDS: u32 = 20;

/// A kind of store operation. Each is measured by itself, because fast reads would hide slow commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// A query.
    Read,
    /// A transaction.
    Commit,
}

/// What a limit counts. Seats yield to windows: they fall sooner and further, and grow more slowly.
#[derive(Clone, Copy, Debug)]
pub(super) enum Scope {
    Seats,
    Window,
}

/// The response time that a limit aims at.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target {
    pub(super) scope: Scope,
    pub(super) timeout: Duration,
}

/// What a round's response time says about the store, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Signal {
    #[default]
    Idle,
    Light,
    DistantLight,
    Busy,
    Late,
    DistantLate,
}

impl Target {
    /// The target for a store that is near.
    pub(super) fn near(self) -> Duration {
        self.timeout / self.divisor()
    }

    const fn divisor(self) -> u32 {
        match self.scope {
            Scope::Seats => 5,
            Scope::Window => 2,
        }
    }

    fn judge(self, took: Duration, baseline: Duration) -> Signal {
        if baseline <= self.near() / 2 {
            return match took {
                _ if took > self.near() => Signal::Late,
                _ if took > self.near() / 2 => Signal::Busy,
                _ if took > self.near() / 8 => Signal::Light,
                _ => Signal::Idle,
            };
        }
        let left = self.timeout.saturating_sub(baseline);
        let margin = left.clamp(baseline / 3, baseline * 2) / self.divisor();
        let margin = margin.max(self.near().saturating_sub(baseline));
        match took.saturating_sub(baseline) {
            queued if queued > margin => Signal::DistantLate,
            queued if queued > margin / 2 => Signal::Busy,
            _ => Signal::DistantLight,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Limit {
    value: usize,
    reads: Baseline,
    commits: Baseline,
    round: Round,
    decrease: Option<Decrease>,
    /// Until when the store counts as congested, because a decrease has shortened its responses.
    congested_until: Time,
    /// The decreases that have done so since the store became congested.
    effective_decreases: u32,
}

/// The time since the last adjustment.
#[derive(Clone, Debug, Default)]
struct Round {
    began: Option<Time>,
    /// What was in use when it began, which is about when its operations were sent.
    in_use: usize,
    /// Something had to wait for the limit.
    was_reached: bool,
    /// Requests wait in the hope that the store has room.
    is_probing: bool,
}

/// The decreases since the store became late.
#[derive(Clone, Copy, Debug)]
struct Decrease {
    limit_before: usize,
    took_max: Duration,
    /// The baselines of reads and of commits at the first of them.
    baselines: [Duration; 2],
}

/// What a round has shown, for the worse kind of operation.
#[derive(Clone, Copy, Debug, Default)]
struct Verdict {
    signal: Signal,
    took: Estimate,
    has_baseline_risen: bool,
    /// The signal by the baselines of [`Decrease`], or by those from before the round.
    former_signal: Signal,
}

impl Default for Limit {
    fn default() -> Self {
        Self {
            value: INITIAL,
            reads: Baseline::default(),
            commits: Baseline::default(),
            round: Round::default(),
            decrease: None,
            congested_until: Time::ZERO,
            effective_decreases: 0,
        }
    }
}

impl Limit {
    pub(super) const fn get(&self) -> usize {
        self.value
    }

    /// What the slower kind of operation seems to take without load.
    pub(super) fn distance(&self) -> Duration {
        self.reads.presumed().max(self.commits.presumed())
    }

    /// The longer response time that is level, though load may still prove to be its cause.
    pub(super) fn level_time(&self) -> Duration {
        self.reads.level_time().max(self.commits.level_time())
    }

    pub(super) fn is_congested(&self, now: Time) -> bool {
        now < self.congested_until
    }

    /// One decrease may have met the end of a delay by chance; a second one confirms the
    /// congestion.
    pub(super) fn is_store_full(&self, now: Time) -> bool {
        self.is_congested(now) && self.effective_decreases > 1
    }

    /// Notes that something waits for the limit. One that is never reached does not grow.
    pub(super) const fn reached(&mut self) {
        self.round.was_reached = true;
    }

    /// Makes the limit grow faster in this round, which soon shows whether the store is full.
    pub(super) fn probe(&mut self, now: Time) {
        self.round.is_probing = !self.is_store_full(now);
    }

    pub(super) fn measure(&mut self, access: Access, took: Duration, target: Target) {
        match took < target.timeout {
            true => self.baseline(access).measure(took),
            false => self.timed_out(access),
        }
    }

    pub(super) const fn timed_out(&mut self, access: Access) {
        self.baseline(access).timed_out();
    }

    /// Moves the limit towards the target, at most once in a round.
    pub(super) fn adjust(&mut self, now: Time, target: Target, in_use: usize) {
        let age = now.since(*self.round.began.get_or_insert(now));
        let is_awaited = !self.reads.is_timing_out() && self.commits.is_awaited(age);
        if age < self.round_time(target) || is_awaited {
            return;
        }
        let verdict = self.judge_round(now, target);
        self.review_decrease(now, verdict, target);
        let value = self.value;
        let divisor = target.divisor() as usize;
        // With little in use, the delay has another cause. With more than the limit in use, the
        // last decrease has not taken effect yet.
        let is_cause = in_use >= value.min(INITIAL) / 2 && in_use <= value;
        let next = match verdict.signal {
            Signal::Late | Signal::DistantLate if !is_cause => value,
            Signal::Late => in_use * 3 / 4,
            // This empties the queue, which corrects a baseline that includes a part of it.
            Signal::DistantLate => in_use * 5 / 8,
            // The next load may be more costly than the one that set the limit.
            _ if !self.round.was_reached => INITIAL.max(in_use).clamp(value - value / 8, value + 1),
            Signal::Busy | Signal::DistantLight if self.round.is_probing => {
                value + value.div_ceil(divisor)
            }
            Signal::Busy => value + 1,
            Signal::DistantLight if self.is_congested(now) => {
                value + value.div_ceil(divisor.pow(2))
            }
            Signal::DistantLight => value + value.div_ceil(divisor),
            Signal::Light => value + value / 4,
            Signal::Idle => value * 2,
        };
        if verdict.signal >= Signal::Late && is_cause {
            self.decrease.get_or_insert(Decrease {
                limit_before: value,
                took_max: verdict.took.min,
                baselines: [self.reads.get(), self.commits.get()],
            });
        }
        self.value = next.clamp(self.min(target), MAX);
        self.round = Round {
            began: Some(now),
            in_use,
            ..Round::default()
        };
    }

    const fn baseline(&mut self, access: Access) -> &mut Baseline {
        match access {
            Access::Read => &mut self.reads,
            Access::Commit => &mut self.commits,
        }
    }

    fn round_time(&self, target: Target) -> Duration {
        target.near().max(self.distance())
    }

    /// A small window before a distant store would starve the work that the seats have admitted.
    fn min(&self, target: Target) -> usize {
        let is_distant = self.reads.get().max(self.commits.get()) > target.near() / 2;
        match target.scope {
            Scope::Window if is_distant => INITIAL,
            Scope::Window | Scope::Seats => MIN,
        }
    }

    fn judge_round(&mut self, now: Time, target: Target) -> Verdict {
        // The limits of other processes can keep a queue level for a while.
        let proof = target.timeout * if self.is_congested(now) { 4 } else { 2 };
        let mut verdict = Verdict::default();
        if self.reads.is_timing_out() || self.commits.is_timing_out() {
            verdict.signal = Signal::Late;
            verdict.took.min = Duration::MAX;
        }
        // Commits that wait for each other's flush may never be level, so they learn a distance from reads.
        let mut floor = Duration::ZERO;
        for (kind, baseline) in [&mut self.reads, &mut self.commits].into_iter().enumerate() {
            let before = baseline.get();
            let former = self.decrease.map_or(before, |first| first.baselines[kind]);
            if let Some(took) = baseline.end_round(now, self.round.in_use, proof, floor) {
                verdict.signal = verdict.signal.max(target.judge(took.min, baseline.get()));
                verdict.former_signal = verdict.former_signal.max(target.judge(took.min, former));
                verdict.took.min = verdict.took.min.max(took.min);
                verdict.took.max = verdict.took.max.max(took.max);
                verdict.has_baseline_risen |= baseline.get() > before;
            }
            floor = baseline.get();
        }
        verdict
    }

    /// Once the store is no longer late, a decrease has either shown congestion or is undone.
    fn review_decrease(&mut self, now: Time, verdict: Verdict, target: Target) {
        let Some(mut decrease) = self.decrease.take() else {
            return;
        };
        // Responses also become shorter when a distance has grown and then falls part of the way.
        let is_distance = verdict.former_signal >= Signal::Late && !self.is_congested(now);
        let has_shortened = verdict.took.max < decrease.took_max / 8 * 7;
        let was_needless = match has_shortened {
            // A near store is more likely full, and other processes have kept its queue level.
            true => decrease.baselines.iter().any(|it| *it > target.near() / 2),
            false => verdict.has_baseline_risen || is_distance,
        };
        if verdict.signal >= Signal::Late {
            decrease.took_max = decrease.took_max.max(verdict.took.min);
            self.decrease = Some(decrease);
        } else if has_shortened && !is_distance {
            self.effective_decreases = match self.is_congested(now) {
                true => self.effective_decreases.saturating_add(1),
                false => 1,
            };
            self.congested_until = now.after(self.round_time(target) * CONGESTED_ROUNDS);
        } else if was_needless {
            self.value = decrease.limit_before;
            self.congested_until = now;
        }
    }
}
