//! The part of the store's response time that load does not cause (rule A9).
//!
//! # Rules
//!
//! **A9** The *baseline* is the response time without load. In a full store, response time is
//! proportional to concurrency (Little's law), so a time that does not follow concurrency is
//! distance or the time of a flush. A time is *level* while it stays within an eighth, and its
//! jitter, for three rounds or more.
//!
//! | evidence | conclusion |
//! | --- | --- |
//! | the first response, or a round that is faster than the baseline | that is the baseline |
//! | a level time while what is in use changes eightfold | that is the baseline |
//! | a level time for 1.6 s while what is in use changes by half, or is at most 4 | that is the baseline |
//! | the baseline of reads is above that of commits | it is theirs too, unless their round was faster: a commit takes a round trip |
//! | a decrease has shortened no response, and the baseline has risen | the decrease is undone |
//! | a decrease has shortened responses of a store that is not congested, but they are on target only by a risen baseline | the decrease is undone if the store was distant before it |
//! | otherwise, a decrease has shortened responses by an eighth | the store is *congested* for 20 rounds, and a level needs 3.2 s |
//!
//! A store is *distant* for a limit if the baseline is above half of its target. Then:
//!
//! | | seats | window |
//! | --- | --- | --- |
//! | the target is the baseline, plus about this share of the time left until the timeout | 1/5 | 1/2 |
//! | growth in a round; while congested | 1/5; 1/25 | 1/2; 1/4 |
//! | a decrease, which empties the queue and so corrects a baseline that is too long | 3/8 | 3/8, to 32 at least |
//!
//! Waiting requests then fill the seats over up to four baselines, not at once. The waits of A4 are
//! up to twelve baselines longer, so that the limit has time to grow. They are not longer if the
//! store is full (A10), the server has just refused a request, or the queue has been losing clients
//! for twice that time. A request behind more than 256 of its flow may be refused on arrival as before
//! a near store.
//!
//! The baseline needs seconds to follow a *step*: a response that is slower than the last of its kind,
//! by 60 ms more than the time between their operations. So the highest average response time within
//! 5 s of a step counts as the baseline for these waits, until no request waits, and the seats grow as
//! in a stall (A10). So does a level time while it lasts, because a small step may fall between two
//! operations. Each holds while 160 seats would carry the waiting requests at that response time, if
//! they had arrived evenly over the longest wait.

use super::limit::MIN;
use crate::planted::planted;
use crate::time::Time;
use std::time::Duration;

/// The rounds for which a response time must stay level.
const LEVEL_ROUNDS: u32 = 3;
/// A level is the mean of its first responses, so that it does not follow a slowly growing queue.
const LEVEL_RESPONSES: u32 = 64;
const JITTER_RESPONSES: u32 = 24;

/// The response times of one kind of operation.
#[derive(Clone, Debug, Default)]
pub(super) struct Baseline {
    value: Option<Duration>,
    round: Mean,
    /// The operations of this round that have timed out.
    timeouts: u32,
    last_round: Duration,
    /// The last two response times, the newer one first.
    previous: Option<[Duration; 2]>,
    /// The moving average of swings between successive responses. A queue changes smoothly.
    jitter: Duration,
    /// How many responses that average covers.
    responses: u32,
    level: Option<Level>,
}

/// The range in which the mean response time lies, given its jitter.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Estimate {
    pub(super) min: Duration,
    pub(super) max: Duration,
}

/// Successive rounds with about the same response time.
#[derive(Clone, Copy, Debug)]
struct Level {
    time: Mean,
    began: Time,
    rounds: u32,
    in_use_min: usize,
    in_use_max: usize,
}

#[derive(Clone, Copy, Debug, Default)]
struct Mean {
    sum: Duration,
    count: u32,
}

impl Mean {
    const fn add(&mut self, other: Self) {
        self.sum = self.sum.saturating_add(other.sum);
        self.count = self.count.saturating_add(other.count);
    }

    fn get(self) -> Duration {
        self.sum.checked_div(self.count).unwrap_or_default()
    }
}

impl Level {
    /// The more concurrency has changed, the less time a level needs.
    fn is_distance(&self, now: Time, proof: Duration) -> bool {
        let has_changed = self.in_use_min <= MIN || 2 * self.in_use_max >= 3 * self.in_use_min;
        let has_multiplied = self.in_use_max >= 8 * self.in_use_min.max(MIN / 2);
        let has_lasted = has_changed && now.since(self.began) >= proof;
        self.rounds >= LEVEL_ROUNDS && (has_multiplied || has_lasted)
    }
}

impl Baseline {
    pub(super) fn measure(&mut self, took: Duration) {
        self.round.add(Mean {
            sum: took,
            count: 1,
        });
        self.value.get_or_insert(took);
        let [last, before] = self.previous.unwrap_or([took; 2]);
        self.previous = Some([took, last]);
        // Only a change that is reversed at once counts, so a step or a slope adds nothing.
        let swing = last.abs_diff(last.clamp(took.min(before), took.max(before)));
        self.responses = (self.responses + 1).min(JITTER_RESPONSES);
        self.jitter = (self.jitter * (self.responses - 1) + swing * 2) / self.responses;
    }

    pub(super) const fn timed_out(&mut self) {
        self.timeouts = self.timeouts.saturating_add(1);
    }

    /// Whether more than a few operations of this round have timed out.
    pub(super) const fn is_timing_out(&self) -> bool {
        self.timeouts > self.round.count / 8
    }

    /// Ends a round that began with so much `in_use`. A level becomes the baseline after the time `proof`.
    /// Only a faster round takes the baseline below `floor`.
    pub(super) fn end_round(
        &mut self,
        now: Time,
        in_use: usize,
        proof: Duration,
        floor: Duration,
    ) -> Option<Estimate> {
        let round = std::mem::take(&mut self.round);
        self.timeouts = 0;
        self.last_round = round.get();
        if round.count == 0 {
            return None;
        }
        let error = self.error_of(round);
        let took = Estimate {
            min: round.get().saturating_sub(error),
            max: round.get() + error,
        };
        let level = self.extend_level(now, round, in_use);
        if level.is_distance(now, proof) {
            self.value = Some(level.time.get().max(took.min));
        }
        self.value = self.value.max(Some(floor)).min(Some(took.max));
        Some(took)
    }

    /// Whether a round of this `age` still lacks a response that is to be expected.
    pub(super) fn is_awaited(&self, age: Duration) -> bool {
        self.round.count == 0 && self.timeouts == 0 && age < self.last_round * 2
    }

    pub(super) fn get(&self) -> Duration {
        planted!(LatenessIsLoad => return Duration::ZERO);
        self.value.unwrap_or_default()
    }

    /// The baseline, or a longer response time that was seen without load and is not confirmed yet.
    pub(super) fn presumed(&self) -> Duration {
        planted!(LatenessIsLoad => return Duration::ZERO);
        let level = self.level.filter(|level| level.in_use_min <= MIN);
        self.get()
            .max(self.jitter)
            .max(level.map_or(Duration::ZERO, |level| level.time.get()))
    }

    /// The last response time if it was level, whether by distance or by load; else zero.
    pub(super) fn level_time(&self) -> Duration {
        planted!(LatenessIsLoad => return Duration::ZERO);
        let level = self.level.filter(|level| level.rounds >= LEVEL_ROUNDS);
        level.map_or(Duration::ZERO, |level| level.time.get())
    }

    /// How far jitter may have moved a mean: about three standard errors.
    fn error_of(&self, mean: Mean) -> Duration {
        self.jitter * 5 / 2 / mean.count.isqrt().clamp(1, 4)
    }

    fn extend_level(&mut self, now: Time, round: Mean, in_use: usize) -> Level {
        let is_level = |level: &Level| {
            let error = self.error_of(round).max(self.error_of(level.time));
            level.time.get().abs_diff(round.get()) <= level.time.get() / 8 + error
        };
        // More in use with faster responses is evidence for the new level too.
        let faster = self.level.filter(|level| level.time.get() < round.get());
        let mut level = self.level.filter(is_level).unwrap_or(Level {
            time: Mean::default(),
            began: now,
            rounds: 0,
            in_use_min: in_use,
            in_use_max: faster.map_or(0, |level| level.in_use_max.min(2 * in_use)),
        });
        if level.time.count < LEVEL_RESPONSES {
            level.time.add(round);
        }
        level.rounds = level.rounds.saturating_add(1);
        level.in_use_min = level.in_use_min.min(in_use);
        level.in_use_max = level.in_use_max.max(in_use);
        *self.level.insert(level)
    }
}
