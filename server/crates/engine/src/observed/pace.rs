//! When a driver polls its context's output, progress and summaries (rule E21).
//!
//! It polls at multiples of an interval by core's clock, so these polls and the heartbeat share one
//! wake-up. inotify would need no polls, but Linux allows a user only 128 instances by default.

use doyen_core::time::Time;
use doyen_runtime::clock::{Clock, sleep_until_boot_nanos};
use std::sync::OnceLock;
use std::time::Duration;
use tokio::sync::watch;

const BUSY_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_INTERVAL: Duration = Duration::from_secs(4);
const IDLE_AFTER: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Pace {
    pub(super) clock: OnceLock<Clock>,
    activity: watch::Sender<Activity>,
}

#[derive(Clone, Copy, Default)]
struct Activity {
    /// The number of [`Work`] guards.
    open: usize,
    last: Time,
}

/// Keeps the short interval while a job runs or a client is connected.
pub(super) struct Work<'a>(&'a Pace);

impl Pace {
    pub(super) fn begin_work(&self) -> Work<'_> {
        self.activity.send_modify(|activity| activity.open += 1);
        Work(self)
    }

    /// Keeps the short interval for a while.
    pub(super) fn note_activity(&self) {
        let now = self.clock().now();
        self.activity.send_modify(|activity| activity.last = now);
    }

    /// Waits for the next poll.
    pub(super) async fn tick(&self) {
        let clock = self.clock();
        let next = |interval| sleep_until_boot_nanos(clock.boot_nanos(clock.now().next(interval)));
        let mut activity = self.activity.subscribe();
        let busy = async {
            let is_busy = |activity: &Activity| activity.is_busy(clock.now());
            drop(activity.wait_for(is_busy).await);
        };
        tokio::select! {
            biased;
            () = busy => next(BUSY_INTERVAL).await,
            () = next(IDLE_INTERVAL) => {}
        }
    }

    fn clock(&self) -> Clock {
        *self.clock.get_or_init(Clock::start)
    }
}

impl Activity {
    fn is_busy(self, now: Time) -> bool {
        self.open > 0 || now.since(self.last) < IDLE_AFTER
    }
}

impl Drop for Work<'_> {
    fn drop(&mut self) {
        self.0.note_activity();
        self.0.activity.send_modify(|activity| activity.open -= 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idleness_begins_after_the_last_work() {
        let pace = Pace::default();
        let is_busy = |now: Time| pace.activity.borrow().is_busy(now);
        let client = pace.begin_work();
        drop(pace.begin_work());
        let before = pace.clock().now();
        assert!(is_busy(before.after(IDLE_AFTER * 100)));
        drop(client);
        assert!(is_busy(before.after(IDLE_AFTER - Duration::from_millis(1))));
        assert!(!is_busy(pace.clock().now().after(IDLE_AFTER)));
    }
}
