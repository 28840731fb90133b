//! Core's own time: monotonic nanoseconds since the process started, and the store's stamps.
//!
//! The driver of a [`Process`](crate::process::Process) supplies `Time` from a clock that counts
//! suspend. Wall-clock time never enters: what records show to people comes from store stamps.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// A timer that fires this late shows that the process was suspended, perhaps with its whole host.
/// Missing heartbeats in either direction then prove nothing.
pub(crate) const SLEPT: Duration = Duration::from_secs(10);

/// Monotonic nanoseconds since the host of a process started.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Time(u64);

impl Time {
    /// The start of the process.
    pub const ZERO: Self = Self(0);

    /// The time this many nanoseconds after the start.
    #[must_use]
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// The time this many milliseconds after the start.
    #[must_use]
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis.saturating_mul(1_000_000))
    }

    /// Nanoseconds since start.
    #[must_use]
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Whole milliseconds since start.
    #[must_use]
    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000_000
    }

    /// This time plus a duration, saturating.
    #[must_use]
    pub fn after(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(nanos(duration)))
    }

    /// This time minus a duration, saturating at the start.
    #[must_use]
    pub fn before(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(nanos(duration)))
    }

    /// The next time after this one that is a multiple of `period`, which is not zero. Processes
    /// whose clocks agree thus do their periodic work at the same moments.
    #[must_use]
    pub fn next(self, period: Duration) -> Self {
        let period = nanos(period).max(1);
        Self((self.0 / period + 1).saturating_mul(period))
    }

    /// How long it is from `earlier` to this time; zero when `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// A duration in nanoseconds, saturating at nearly six hundred years.
fn nanos(duration: Duration) -> u64 {
    let seconds = duration.as_secs().saturating_mul(1_000_000_000);
    seconds.saturating_add(u64::from(duration.subsec_nanos()))
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}.{:03}s",
            self.0 / 1_000_000_000,
            self.0 / 1_000_000 % 1_000
        )
    }
}

/// The time that the store gave a commit: milliseconds since the Unix epoch, by the store's clock.
///
/// Records show stamps to people; deadlines of calls and keys are counted by them. No decision that ends a process or an attempt rests on a stamp (E8).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Stamp(pub u64);

impl Stamp {
    /// This stamp plus a duration.
    #[must_use]
    pub fn after(self, duration: Duration) -> Self {
        Self(
            self.0
                .saturating_add(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)),
        )
    }

    /// The hour of this stamp since the Unix epoch; history is kept in folders by hour (C1).
    #[must_use]
    pub const fn hour(self) -> u64 {
        self.0 / 3_600_000
    }
}

/// Tracks the store's clock from the stamps in its responses.
///
/// A step back delays deadlines that count from earlier stamps, and does not affect those that
/// count from later ones. A leap forward that our own clock cannot explain is accepted only after a
/// second response confirms it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StampClock {
    latest: Stamp,
    at: Time,
    leap: Option<Stamp>,
}

/// Well above the store timeout, well below the deadline of a call.
const LEAP_MS: u64 = 5_000;

impl StampClock {
    /// Records the stamp of a response from the store.
    pub fn observe(&mut self, now: Time, stamp: Stamp) {
        let expected = self.now(now);
        let leaps = self.latest != Stamp(0) && stamp.0 > expected.0.saturating_add(LEAP_MS);
        if leaps && self.leap.is_none_or(|leap| stamp < leap) {
            self.leap = Some(stamp);
        } else {
            self.leap = None;
            self.latest = stamp;
            self.at = now;
        }
    }

    /// The last accepted stamp, which the store's clock has certainly reached. Deadlines are judged
    /// by it (C4). `Stamp(0)` before the first response.
    #[must_use]
    pub const fn reached(&self) -> Stamp {
        self.latest
    }

    /// The store's time, extrapolated with our own clock from the last response; `Stamp(0)` before
    /// the first one.
    #[must_use]
    pub fn now(&self, now: Time) -> Stamp {
        if self.latest == Stamp(0) {
            self.latest
        } else {
            self.latest.after(now.since(self.at))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Time {
        Time::from_millis(millis)
    }

    #[test]
    fn next_multiple_is_within_a_period() {
        let second = Duration::from_secs(1);
        for (now, next) in [(0, 1_000), (1, 1_000), (999, 1_000), (1_000, 2_000)] {
            assert_eq!(at(now).next(second), at(next));
        }
    }

    #[test]
    fn leap_needs_confirmation() {
        let mut clock = StampClock::default();
        clock.observe(at(0), Stamp(1_000_000));
        clock.observe(at(10), Stamp(9_000_000));
        assert_eq!(clock.now(at(10)), Stamp(1_000_010));
        assert_eq!(clock.reached(), Stamp(1_000_000));
        clock.observe(at(20), Stamp(9_000_010));
        assert_eq!(clock.now(at(20)), Stamp(9_000_010));
        assert_eq!(clock.reached(), Stamp(9_000_010));
    }

    #[test]
    fn unconfirmed_leap_is_forgotten() {
        let mut clock = StampClock::default();
        clock.observe(at(0), Stamp(1_000_000));
        clock.observe(at(10), Stamp(9_000_000));
        clock.observe(at(20), Stamp(1_000_020));
        clock.observe(at(30), Stamp(9_000_020));
        assert_eq!(clock.reached(), Stamp(1_000_020));
    }

    #[test]
    fn long_silence_is_no_leap() {
        let mut clock = StampClock::default();
        clock.observe(at(0), Stamp(1_000_000));
        clock.observe(at(3_600_000), Stamp(4_600_900));
        assert_eq!(clock.reached(), Stamp(4_600_900));
    }

    #[test]
    fn step_back_delays() {
        let mut clock = StampClock::default();
        clock.observe(at(0), Stamp(1_000_000));
        clock.observe(at(50), Stamp(900_000));
        assert_eq!(clock.reached(), Stamp(900_000));
        let before = Stamp(1_000_000).after(Duration::from_secs(1));
        assert!(clock.now(at(100_000)) < before, "a hundred seconds later");
        assert!(clock.now(at(101_050)) >= before);
        let since = Stamp(900_000).after(Duration::from_secs(1));
        assert!(
            clock.now(at(1_050)) >= since,
            "what began since does not notice"
        );
    }
}
