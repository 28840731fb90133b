//! How long the store takes to respond to one process, and whether it responds at all.

use crate::time::Time;
use std::time::Duration;

#[derive(Clone, Debug, Default)]
pub(super) struct ResponseTime {
    /// A moving average over successful operations.
    smoothed: Duration,
    outstanding: usize,
    /// Since when a response has been awaited in vain. Only a success resets it.
    silent_since: Option<Time>,
}

impl ResponseTime {
    pub(super) fn sent(&mut self, now: Time) {
        self.outstanding += 1;
        self.silent_since.get_or_insert(now);
    }

    pub(super) fn succeeded(&mut self, now: Time, took: Duration) {
        self.ended();
        self.smoothed = (self.smoothed * 7 + took) / 8;
        self.silent_since = (self.outstanding > 0).then_some(now);
    }

    pub(super) const fn ended(&mut self) {
        self.outstanding = self.outstanding.saturating_sub(1);
    }

    pub(super) const fn smoothed(&self) -> Duration {
        self.smoothed
    }

    pub(super) const fn silent_since(&self) -> Option<Time> {
        self.silent_since
    }

    pub(super) fn silence(&self, now: Time) -> Duration {
        self.silent_since
            .map_or(Duration::ZERO, |since| now.since(since))
    }

    /// What an operation is expected to take now.
    pub(super) fn expected(&self, now: Time) -> Duration {
        self.smoothed.max(self.silence(now))
    }
}
