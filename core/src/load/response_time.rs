//! How long the store takes to respond to one process, and whether it responds at all.

use super::limit::Access;
use crate::time::Time;
use std::time::Duration;

/// A response time that rises by so much more than the time between two operations is a step.
const STEP: Duration = Duration::from_millis(60);
/// The queue that a step causes has formed within this time.
const STEP_MEMORY: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default)]
pub(super) struct ResponseTime {
    /// A moving average over successful operations.
    smoothed: Duration,
    outstanding: usize,
    /// Since when a response has been awaited in vain. Only a success resets it.
    silent_since: Option<Time>,
    /// When the last answered read was sent, and what it took.
    last_read: Option<(Time, Duration)>,
    last_commit: Option<(Time, Duration)>,
    stepped: Option<Time>,
}

impl ResponseTime {
    pub(super) fn sent(&mut self, now: Time) {
        self.outstanding += 1;
        self.silent_since.get_or_insert(now);
    }

    pub(super) fn succeeded(&mut self, now: Time, access: Access, sent: Time) {
        self.ended();
        let took = now.since(sent);
        let last = match access {
            Access::Read => self.last_read.replace((sent, took)),
            Access::Commit => self.last_commit.replace((sent, took)),
        };
        if last.is_some_and(|(at, before)| took >= before + sent.since(at) + STEP) {
            self.stepped = Some(now);
        }
        self.smoothed = (self.smoothed * 7 + took) / 8;
        self.silent_since = (self.outstanding > 0).then_some(now);
    }

    pub(super) const fn ended(&mut self) {
        self.outstanding = self.outstanding.saturating_sub(1);
    }

    pub(super) const fn smoothed(&self) -> Duration {
        self.smoothed
    }

    /// Whether responses have just become slower at once, as by distance. The queue of a mild flood
    /// grows gradually.
    pub(super) fn has_stepped(&self, now: Time) -> bool {
        self.stepped.is_some_and(|at| now.since(at) < STEP_MEMORY)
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
