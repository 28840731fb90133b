//! When a driver sends its next heartbeat: less often while it is idle (rule E21).
//!
//! Missing confirmations change nothing: a server that is behind would get more heartbeats from
//! all drivers at once, and fall further behind.

use crate::config::Times;
use crate::time::Time;
use std::time::Duration;

/// How long a driver keeps its normal interval after its last work.
const IDLE_AFTER: Duration = Duration::from_secs(10);
/// A holder allows five normal intervals before it lists a driver as silent (E19).
pub(crate) const STRETCH_MAX: u32 = 4;
/// Beyond this, TCP's keep-alive probes would take the heartbeats' place.
const IDLE_INTERVAL_MAX: Duration = Duration::from_secs(4);

#[derive(Clone, Debug, Default)]
pub(super) struct Cadence {
    /// When the last heartbeat went to all servers; `None` if the next one is due at once.
    sent: Option<Time>,
    /// When the driver last had work.
    busy_at: Time,
}

impl Cadence {
    pub(super) const fn note_work(&mut self, now: Time) {
        self.busy_at = now;
    }

    /// Makes the next heartbeat due at once.
    pub(super) const fn restart(&mut self) {
        self.sent = None;
    }

    pub(super) const fn sent(&mut self, now: Time) {
        self.sent = Some(now);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.sent
            .is_some_and(|sent| sent.since(self.busy_at) >= IDLE_AFTER)
    }

    pub(super) fn due(&self, times: &Times) -> Time {
        let Some(sent) = self.sent else {
            return Time::ZERO;
        };
        if self.is_idle() {
            sent.next(idle_interval(times))
        } else {
            sent.next(times.driver_heartbeat_interval())
        }
    }
}

/// A multiple of the normal interval that takes little of the time for which a driver may be
/// isolated (E8).
fn idle_interval(times: &Times) -> Duration {
    let max = IDLE_INTERVAL_MAX.min(times.driver_lost_after / 20);
    let mut multiples =
        (2..=STRETCH_MAX).map(|factor| times.driver_heartbeat_interval().saturating_mul(factor));
    let longest = multiples.rfind(|interval| *interval <= max);
    longest.unwrap_or(times.driver_heartbeat_interval())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_interval_follows_timeouts() {
        for (normal_ms, lost_after_s, idle_ms) in [
            (1_000, 300, 4_000),
            (100, 300, 400),
            (1_500, 300, 3_000),
            (1_000, 40, 2_000),
            (1_000, 12, 1_000),
            (70_000, 300, 70_000),
        ] {
            let times = Times {
                driver_beat: Duration::from_millis(normal_ms),
                driver_lost_after: Duration::from_secs(lost_after_s),
                ..Times::default()
            };
            assert_eq!(idle_interval(&times).as_millis(), idle_ms);
        }
    }
}
