//! The clock of one process. It may drift, jump ahead and freeze, but like `CLOCK_BOOTTIME` it never
//! goes back.

use doyen_core::time::Time;
use std::time::Duration;

const MILLION: i128 = 1_000_000;

/// A change that a fault makes to a clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClockChange {
    /// It runs this many parts per million faster.
    Drift(i32),
    /// It jumps ahead.
    Step(Duration),
    /// It stops, or runs again.
    Freeze(bool),
}

/// Maps simulated time to the time that a process reads.
#[derive(Clone, Debug)]
pub struct Clock {
    /// The simulated time of the last change.
    since: Time,
    /// Its reading at that time.
    reading: Time,
    /// Its drift since then, in parts per million.
    ppm: i32,
    frozen: bool,
}

impl Clock {
    /// An accurate clock that reads `reading` at the simulated time `now`.
    #[must_use]
    pub const fn new(now: Time, reading: Time) -> Self {
        Self {
            since: now,
            reading,
            ppm: 0,
            frozen: false,
        }
    }

    /// Its reading at this simulated time.
    #[must_use]
    pub fn read(&self, now: Time) -> Time {
        let passed = now.as_nanos().saturating_sub(self.since.as_nanos());
        if self.frozen {
            return self.reading;
        }
        if self.ppm == 0 {
            return Time::from_nanos(self.reading.as_nanos().saturating_add(passed));
        }
        let more = i128::from(passed) * i128::from(self.ppm) / MILLION;
        let total = i128::from(self.reading.as_nanos()) + i128::from(passed) + more;
        Time::from_nanos(u64::try_from(total).unwrap_or(u64::MAX))
    }

    /// The first simulated time at which it reads `wanted` or later; `None` if it is frozen before
    /// that.
    #[must_use]
    pub fn when(&self, wanted: Time) -> Option<Time> {
        let ahead = wanted.as_nanos().saturating_sub(self.reading.as_nanos());
        if ahead == 0 {
            return Some(self.since);
        }
        if self.frozen {
            return None;
        }
        let rate = MILLION + i128::from(self.ppm);
        let passed = if self.ppm == 0 {
            ahead
        } else {
            let exact = (i128::from(ahead) * MILLION).checked_div(rate.max(1))?;
            u64::try_from(exact).unwrap_or(u64::MAX).saturating_add(1)
        };
        Some(Time::from_nanos(
            self.since.as_nanos().saturating_add(passed),
        ))
    }

    fn settle(&mut self, now: Time) {
        self.reading = self.read(now);
        self.since = now;
    }

    /// Sets its drift in parts per million. A negative drift makes it slower.
    pub fn drift(&mut self, now: Time, ppm: i32) {
        self.settle(now);
        self.ppm = ppm.clamp(-999_999, 10_000_000);
    }

    /// Advances it at once.
    pub fn step(&mut self, now: Time, by: Duration) {
        self.settle(now);
        self.reading = self.reading.after(by);
    }

    /// Freezes it, or lets it continue from its frozen reading.
    pub fn freeze(&mut self, now: Time, frozen: bool) {
        self.settle(now);
        self.frozen = frozen;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(millis: u64) -> Time {
        Time::from_millis(millis)
    }

    #[test]
    fn faults_never_turn_it_back() {
        let mut clock = Clock::new(ms(1_000), ms(3));
        assert_eq!(clock.read(ms(2_000)), ms(1_003));
        clock.drift(ms(2_000), 100_000);
        assert_eq!(clock.read(ms(3_000)), ms(2_103));
        clock.drift(ms(3_000), -500_000);
        assert_eq!(clock.read(ms(4_000)), ms(2_603));
        clock.drift(ms(4_000), 0);
        clock.step(ms(4_000), Duration::from_secs(5));
        assert_eq!(clock.read(ms(4_000)), ms(7_603));
        clock.freeze(ms(4_000), true);
        assert_eq!(clock.read(ms(9_000)), ms(7_603));
        clock.freeze(ms(9_000), false);
        assert_eq!(clock.read(ms(9_001)), ms(7_604));
    }

    #[test]
    fn when_inverts_read() {
        for ppm in [0, 1, -1, 333, -333, 500_000, -500_000] {
            let mut clock = Clock::new(ms(1_000), ms(0));
            clock.drift(ms(1_500), ppm);
            for wanted in [501, 777, 5_000, 123_456] {
                let at = clock.when(ms(wanted)).unwrap();
                assert!(clock.read(at) >= ms(wanted), "{ppm} {wanted}");
                let before = Time::from_nanos(at.as_nanos().saturating_sub(10));
                assert!(clock.read(before) < ms(wanted), "{ppm} {wanted}");
            }
        }
        let mut clock = Clock::new(ms(0), ms(0));
        clock.freeze(ms(10), true);
        assert_eq!(clock.when(ms(11)), None);
        assert_eq!(clock.when(ms(5)), Some(ms(10)));
    }
}
