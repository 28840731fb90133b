//! A concurrency limit that follows the store's response time (rule A1).

use crate::time::Time;
use std::time::Duration;

/// The limit of a process that has seen no load.
pub(super) const INITIAL: usize = 32;
pub(super) const MIN: usize = 4;
pub(super) const MAX: usize = 256;

/// A kind of store operation. Each is measured by itself, because fast reads would hide slow commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// A query.
    Read,
    /// A transaction.
    Commit,
}

#[derive(Clone, Debug)]
pub(super) struct Limit {
    value: usize,
    round: Round,
}

/// The measurements since the last adjustment.
#[derive(Clone, Debug, Default)]
struct Round {
    began: Option<Time>,
    reads: Mean,
    commits: Mean,
    /// Something had to wait for the limit.
    was_reached: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Mean {
    sum: Duration,
    count: u32,
}

impl Default for Limit {
    fn default() -> Self {
        Self {
            value: INITIAL,
            round: Round::default(),
        }
    }
}

impl Limit {
    pub(super) const fn get(&self) -> usize {
        self.value
    }

    /// Notes that something waits for the limit. One that is never reached does not grow.
    pub(super) const fn reached(&mut self) {
        self.round.was_reached = true;
    }

    pub(super) const fn measure(&mut self, access: Access, took: Duration) {
        let mean = match access {
            Access::Read => &mut self.round.reads,
            Access::Commit => &mut self.round.commits,
        };
        mean.sum = mean.sum.saturating_add(took);
        mean.count = mean.count.saturating_add(1);
    }

    /// Moves the limit towards the `target` response time, at most once within that time.
    pub(super) fn adjust(&mut self, now: Time, target: Duration, in_use: usize) {
        if now.since(*self.round.began.get_or_insert(now)) < target {
            return;
        }
        let round = std::mem::take(&mut self.round);
        self.round.began = Some(now);
        let mean = |mean: Mean| mean.sum.checked_div(mean.count).unwrap_or_default();
        let took = mean(round.reads).max(mean(round.commits));
        let value = self.value;
        let next = if took > target {
            // With little in use, the delay has another cause. With more than the limit in use, the
            // last decrease has not taken effect yet.
            let is_cause = in_use >= value.min(INITIAL) / 2 && in_use <= value;
            if is_cause { in_use * 3 / 4 } else { value }
        } else if !round.was_reached {
            // The next load may be more costly than the one that set the limit.
            INITIAL.max(in_use).clamp(value - value / 8, value + 1)
        } else if took > target / 2 {
            value + 1
        } else if took > target / 8 {
            value + value / 4
        } else {
            value * 2
        };
        self.value = next.clamp(MIN, MAX);
    }
}
