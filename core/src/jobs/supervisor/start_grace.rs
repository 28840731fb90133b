//! The time that a starting driver gets after a store outage, in which it could not report that it
//! is ready.

use super::RETRY;
use crate::store::health::RESTARTS_MAX;
use crate::time::Time;
use std::time::Duration;

const GRACE: Duration = Duration::from_secs(5);

/// Each outage starts the grace period again, so the sum of its parts has a limit.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StartGrace {
    /// How long the store has been reachable since the start's timeout.
    used: Duration,
    counted_until: Time,
}

impl StartGrace {
    /// When to check the start again; not after `now` if it has timed out. `back` is the end of
    /// the last outage, and `None` during one.
    pub(super) fn next_check(&mut self, now: Time, timeout: Time, back: Option<Time>) -> Time {
        if now < timeout {
            *self = Self::default();
            return timeout;
        }
        let Some(back) = back else {
            return now.after(GRACE);
        };
        let end = back.after(GRACE);
        let from = back.max(timeout).max(self.counted_until);
        self.used = self.used.saturating_add(now.min(end).since(from));
        self.counted_until = now;
        if self.used >= GRACE.saturating_mul(RESTARTS_MAX) {
            return now;
        }
        // Nothing reports the next outage, so the time before it is counted in small steps.
        end.min(now.after(RETRY))
    }
}
