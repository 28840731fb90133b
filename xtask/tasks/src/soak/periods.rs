//! The compressed calendar of a run.

use std::time::Duration;

/// With a shorter day, results would expire while a fault keeps their client waiting.
const DAY_MIN: Duration = Duration::from_secs(40);
const DAY_MAX: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug)]
pub(super) struct Periods {
    pub(super) run: Duration,
    /// Stands for 24 hours.
    pub(super) day: Duration,
}

impl Periods {
    pub(super) fn of(minutes: u32) -> Self {
        let run = Duration::from_secs(60) * minutes;
        let day = (run / 30).clamp(DAY_MIN, DAY_MAX);
        Self { run, day }
    }

    pub(super) fn retention(self) -> Duration {
        self.day * 2
    }

    /// Of tokens and certificates.
    pub(super) fn lifetime(self) -> Duration {
        self.day * 4
    }

    /// No multiple of the cleanup's interval, so that samples meet all of its phases.
    pub(super) fn sample_interval(self) -> Duration {
        self.day * 37 / 100
    }

    pub(super) fn fault_interval(self) -> Duration {
        self.day * 2
    }

    pub(super) fn settings(self) -> String {
        let retention = self.retention().as_secs();
        let interval = self.day.as_secs() / 2;
        let grace = self.day.as_secs().max(60);
        format!(
            "spark.jobserver.dao-cleanup-after = {retention}s\n\
             doyen.livy.retention = {retention}s\n\
             doyen.times {{ cleanup-interval = {interval}s, cleanup-grace = {grace}s }}\n"
        )
    }
}
