//! The clock of a process: nanoseconds since roughly its start, including suspends.

use crate::platform::{Alarm, boot_nanos};
use doyen_core::identity::Incarnation;
use doyen_core::time::Time;

/// Every clock on a machine starts at an even second of the machine's clock, so timers whose
/// interval divides two seconds fire together in all processes. The machine then wakes once for all
/// of them: when idle, a wake-up costs more than the work that it does.
const GRID: u64 = 2_000_000_000;
/// A driver's clock is offset from that grid by a multiple of this. Drivers with the same offset
/// wake together.
const DRIVER_STEP: u64 = 20_000_000;

/// Reads `CLOCK_BOOTTIME`, so that leases and timeouts also count the time of a suspend.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: u64,
}

impl Clock {
    /// A clock whose zero is within the last two seconds.
    #[must_use]
    pub fn start() -> Self {
        let now = boot_nanos();
        Self {
            start: now - now % GRID,
        }
    }

    /// A driver's clock. If hundreds of drivers sent heartbeats at the same moment, they would
    /// starve the servers on their machine for long enough to cause a take-over.
    pub(crate) fn of_driver(driver: Incarnation) -> Self {
        let now = boot_nanos();
        let shift = driver.0 % (GRID / DRIVER_STEP) * DRIVER_STEP;
        Self {
            start: now.saturating_sub((now + shift) % GRID),
        }
    }

    /// The time since the start of this clock; never decreases.
    #[must_use]
    pub fn now(&self) -> Time {
        Time::from_nanos(boot_nanos().saturating_sub(self.start))
    }

    /// What `CLOCK_BOOTTIME` reads when this clock reads `time`.
    #[must_use]
    pub const fn boot_nanos(&self, time: Time) -> u64 {
        self.start.saturating_add(time.as_nanos())
    }
}

/// What `CLOCK_BOOTTIME` reads now. All processes of a machine share it.
#[must_use]
pub fn boot_time_nanos() -> u64 {
    boot_nanos()
}

/// Returns when `CLOCK_BOOTTIME` reaches `at`, or at once after a suspend that passed it.
pub async fn sleep_until_boot_nanos(at: u64) {
    Alarm::new().ring(at).await;
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn driver_heartbeats_are_spread() {
        let phase = |driver| Clock::of_driver(Incarnation(driver)).start % 1_000_000_000;
        let phases: std::collections::BTreeSet<_> = (0..1_000).map(phase).collect();
        assert_eq!(phases.len(), 50);
    }

    #[test]
    fn starts_recently_and_is_monotonic() {
        let clock = Clock::start();
        let mut last = clock.now();
        assert!(last.as_millis() < 10_000, "{last} since start");
        for _ in 0..1_000 {
            let now = clock.now();
            assert!(now >= last);
            last = now;
        }
        assert!(last > Time::ZERO);
    }
}
