//! The rate at which a server has recently answered one class of requests (rule A10).
//!
//! A queue forms because demand has risen, or because something has stalled. This tells them apart.

use crate::time::Time;
use std::time::Duration;

/// A rate is measured over so many answers.
const ANSWERS: u32 = 12;

#[derive(Clone, Debug, Default)]
pub(super) struct Throughput {
    /// When the current measurement began, and the requests answered since then.
    began: Time,
    answered: u32,
    /// The shortest recent time per answer, and until when it counts.
    best: Option<(Duration, Time)>,
}

impl Throughput {
    /// A request that was `admitted` then has its answer. The rate counts for the time `memory`.
    pub(super) fn answered(&mut self, now: Time, admitted: Time, memory: Duration) {
        if self.answered == 0 || now.since(self.began) > memory {
            self.began = now;
            self.answered = 0;
        }
        self.answered += 1;
        let span = now.since(self.began);
        // Requests that end together would show a rate that the store cannot keep up.
        if self.answered < ANSWERS || span < now.since(admitted) * 2 {
            return;
        }
        let interval = span / self.answered;
        let is_better = |(best, until): (Duration, Time)| best * 3 / 2 < interval && now < until;
        if !self.best.is_some_and(is_better) {
            self.best = Some((interval, now.after(memory)));
        }
        self.answered = 0;
    }

    /// Whether so many `arrivals` in this time are at most twice the recent rate.
    pub(super) fn covers(&self, now: Time, arrivals: usize, time: Duration) -> bool {
        let arrivals = u32::try_from(arrivals).unwrap_or(u32::MAX);
        self.best.is_some_and(|(interval, until)| {
            now < until && interval.saturating_mul(arrivals) <= time * 2
        })
    }
}
