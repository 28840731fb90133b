//! When a driver sends its next heartbeat: less often while it is idle (rule E21).
//!
//! # Rules
//!
//! **E21** A driver is *idle* after 10 s with a ready engine and without a job or a pending move. A
//! spare is never idle. An idle driver stretches `driver-heartbeat-interval` up to fourfold, but
//! not beyond 4 s or 1/20 of `driver-lost-after`. While it has another connection, it dials a lost
//! server only with a heartbeat or a read of the roster. A job ends both savings at once.
//!
//! Missing confirmations do not shorten the interval: a server that is behind would get more
//! heartbeats from all drivers at once, and fall further behind. Such a server keeps only the
//! newest heartbeat of each driver, and handles its other inputs first, except in every fourth
//! turn.
//!
//! Servers need not know that a driver is idle:
//!
//! | what uses heartbeats | with an idle driver |
//! | --- | --- |
//! | isolation and loss (E8) | both count from a heartbeat that was received, so the driver still gives up first |
//! | silent drivers (E19) | the holder allows five intervals |
//! | the hand-out of a spare, the limit on unacknowledged jobs (A8), the deadline of a move (E20) | the driver is not idle |
//! | hints of new jobs, the member list | they need only a connection's first heartbeat, which is sent at once |
//! | dialling a new member (E9), leaving a dead relay (V5) | up to 3 s later |
//! | leaving a stalled relay (V5) | with the heartbeat after one that only others have confirmed, or after its heartbeat connection to that server broke |
//!
//! By default, an idle context causes this periodic work. Its keeper has no timer but the lease.
//!
//! | work | interval | store operations |
//! | --- | --- | --- |
//! | a heartbeat to each server, and its confirmation | 4 s | |
//! | each other server's report to the holder | 12 s | |
//! | the poll of the context's log, progress, named objects and summaries | 4 s; 1 s until 10 s after a job, a Spark Connect client or output | only after a change |
//! | the read of its records and jobs, in case an event was lost (B1) | 10 s | one read |
//! | the store heartbeat | 60 s, or as its lease requires (E7) | one commit, and the holder's read |
//! | with named objects: the check for a request to drop one, in case its event was lost | 8 s | one read |
//! | with copies of data files: the check for deleted ones | 60 s | one read |
//! | TCP's keep-alive probe on the connection to the relay | after 5 s of silence | |
//! | with Spark: the JVM's check that Spark still runs, and Spark's own threads | 1 s | |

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
