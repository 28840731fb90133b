//! Spreads the checks of disconnected drivers over time (rule E3). Thousands can fall due at once,
//! and their requests would overflow the queue of a connection to a healthy server.

use crate::time::Time;
use std::time::Duration;

const ROUND: Duration = Duration::from_millis(100);
const CHECKS_PER_ROUND: usize = 64;

/// The latest round that has checks, which may lie ahead.
#[derive(Clone, Debug, Default)]
pub(super) struct Checks {
    start: Time,
    count: usize,
}

impl Checks {
    /// When a check that is due may begin. Turns are given in the order of the calls.
    pub(super) fn turn(&mut self, now: Time) -> Time {
        let next = self.start.after(ROUND);
        if now >= next || self.count == CHECKS_PER_ROUND {
            (self.start, self.count) = (next.max(now), 0);
        }
        self.count += 1;
        self.start.max(now)
    }

    /// Whether a turn can still be used. After a pause, many have passed at once.
    pub(super) fn is_open(turn: Time, now: Time) -> bool {
        now < turn.after(ROUND * 2)
    }
}
