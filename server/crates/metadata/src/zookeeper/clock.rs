//! An estimate of the store's time. ZooKeeper reports its time only in the timestamps of writes.

use doyen_core::time::Stamp;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The timestamp of this process's last write, plus the local time since its response. It is never
/// ahead of the store, except by the clocks' drift since that write.
#[derive(Debug, Default)]
pub(super) struct StoreClock(Mutex<Option<(Stamp, Instant)>>);

impl StoreClock {
    /// Records the timestamp of a write by this process. It may be lower than before, if a new
    /// leader's clock is behind.
    pub(super) fn stamped(&self, stamp: Stamp) {
        self.set(stamp, Instant::now());
    }

    /// The store's current time; `Stamp(0)` before this process's first write.
    pub(super) fn now(&self) -> Stamp {
        self.at(Instant::now())
    }

    fn set(&self, stamp: Stamp, now: Instant) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some((stamp, now));
    }

    fn at(&self, now: Instant) -> Stamp {
        let known = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.map_or(Stamp(0), |(stamp, at)| {
            Stamp(
                stamp
                    .0
                    .saturating_add(millis(now.saturating_duration_since(at))),
            )
        })
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// A time of ZooKeeper: milliseconds since the Unix epoch.
pub(super) fn stamp(millis: i64) -> Stamp {
    Stamp(u64::try_from(millis).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follows_the_last_timestamp() {
        let clock = StoreClock::default();
        let start = Instant::now();
        assert_eq!(clock.at(start), Stamp(0));
        clock.set(Stamp(1_000), start);
        assert_eq!(clock.at(start + Duration::from_millis(30)), Stamp(1_030));
        clock.set(Stamp(500), start + Duration::from_millis(40));
        assert_eq!(clock.at(start + Duration::from_millis(41)), Stamp(501));
        assert_eq!(clock.at(start), Stamp(500));
    }
}
