//! A histogram of durations with fixed buckets, as Prometheus aggregates them.

use std::time::Duration;

/// The upper bounds of the buckets, in seconds. The last is the default request timeout.
pub(crate) const BOUNDS: [f64; 14] = [
    0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 40.0,
];

#[derive(Clone, Debug, Default)]
pub(crate) struct Histogram {
    /// For each bound, the durations that are at most that long.
    pub(crate) buckets: [u64; BOUNDS.len()],
    pub(crate) count: u64,
    pub(crate) sum: Duration,
}

impl Histogram {
    pub(crate) fn record(&mut self, took: Duration) {
        for (bucket, bound) in self.buckets.iter_mut().zip(BOUNDS) {
            *bucket += u64::from(took.as_secs_f64() <= bound);
        }
        self.count += 1;
        self.sum = self.sum.saturating_add(took);
    }
}
