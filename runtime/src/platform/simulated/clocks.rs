//! The machines' clocks. Each may drift, jump ahead or stall, but like `CLOCK_BOOTTIME` never goes
//! back. Timers use the world's time, just as tokio's use a different clock.

const MILLION: i128 = 1_000_000;

/// Maps the world's time to what a machine reads.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Clock {
    since: u64,
    pub(super) reading: u64,
    pub(super) ppm: i32,
    pub(super) frozen: bool,
}

impl Clock {
    pub(super) fn read(self, now: u64) -> u64 {
        if self.frozen {
            return self.reading;
        }
        let passed = now.saturating_sub(self.since);
        if self.ppm == 0 {
            return self.reading.saturating_add(passed);
        }
        let more = i128::from(passed) * i128::from(self.ppm) / MILLION;
        let total = i128::from(self.reading) + i128::from(passed) + more;
        u64::try_from(total).unwrap_or(u64::MAX)
    }

    pub(super) fn settle(&mut self, now: u64) {
        self.reading = self.read(now);
        self.since = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn monotonic_under_drift_jump_and_stall() {
        let mut clock = Clock::default();
        assert_eq!(clock.read(5_000_000), 5_000_000);
        clock.settle(5_000_000);
        clock.ppm = 100_000;
        assert_eq!(clock.read(6_000_000), 6_100_000);
        clock.settle(6_000_000);
        clock.frozen = true;
        assert_eq!(clock.read(9_000_000), 6_100_000);
        clock.settle(9_000_000);
        (clock.frozen, clock.ppm) = (false, 0);
        assert_eq!(clock.read(9_000_001), 6_100_001);
    }
}
