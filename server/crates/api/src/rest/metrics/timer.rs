//! A timer as Dropwizard's metrics have it: a count, moving rates and recent durations.

use std::time::{Duration, Instant};

/// The period at which the moving averages are updated.
const TICK_SECONDS: u32 = 5;
const WINDOWS_SECONDS: [f64; 3] = [60.0, 300.0, 900.0];
/// How many of the latest durations the quantiles cover.
const SAMPLES_MAX: usize = 1_024;

/// Events with durations. Recording takes constant time, and no background task is needed.
#[derive(Clone, Debug)]
pub(crate) struct Timer {
    started: Instant,
    count: u64,
    total: Duration,
    /// Whole ticks since `started` that `rates` cover, and the events since.
    ticks: u64,
    uncounted: u32,
    rates: [f64; 3],
    /// Microseconds; a ring once it is full.
    samples: Vec<u32>,
    next_sample: usize,
}

impl Timer {
    pub(crate) const fn new(started: Instant) -> Self {
        Self {
            started,
            count: 0,
            total: Duration::ZERO,
            ticks: 0,
            uncounted: 0,
            rates: [0.0; 3],
            samples: Vec::new(),
            next_sample: 0,
        }
    }

    pub(crate) fn record(&mut self, now: Instant, took: Duration) {
        self.advance(now);
        self.count += 1;
        self.uncounted = self.uncounted.saturating_add(1);
        self.total = self.total.saturating_add(took);
        let micros = u32::try_from(took.as_micros()).unwrap_or(u32::MAX);
        match self.samples.get_mut(self.next_sample) {
            Some(oldest) => *oldest = micros,
            None => self.samples.push(micros),
        }
        self.next_sample = (self.next_sample + 1) % SAMPLES_MAX;
    }

    /// Brings the moving averages up to `now`.
    pub(crate) fn advance(&mut self, now: Instant) {
        let ticks = now.duration_since(self.started).as_secs() / u64::from(TICK_SECONDS);
        let Some(idle_ticks) = ticks.checked_sub(self.ticks + 1) else {
            return;
        };
        let tick = f64::from(TICK_SECONDS);
        let latest = f64::from(std::mem::take(&mut self.uncounted)) / tick;
        for (rate, window) in self.rates.iter_mut().zip(WINDOWS_SECONDS) {
            let kept = (-tick / window).exp();
            *rate = (*rate * kept + latest * (1.0 - kept)) * kept.powf(idle_ticks as f64);
        }
        self.ticks = ticks;
    }

    pub(crate) const fn count(&self) -> u64 {
        self.count
    }

    /// The sum of all durations.
    pub(crate) const fn total(&self) -> Duration {
        self.total
    }

    /// Events per second, averaged over 1, 5 and 15 minutes as load averages are.
    pub(crate) const fn rates(&self) -> [f64; 3] {
        self.rates
    }

    /// These quantiles of the latest durations, each given in thousandths.
    pub(crate) fn quantiles<const N: usize>(&self, thousandths: [usize; N]) -> [Duration; N] {
        let mut sorted = self.samples.clone();
        sorted.sort_unstable();
        thousandths.map(|quantile| {
            let rank = (sorted.len() * quantile).div_ceil(1_000).saturating_sub(1);
            Duration::from_micros(sorted.get(rank).copied().unwrap_or(0).into())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_converge_and_decay() {
        let start = Instant::now();
        let mut timer = Timer::new(start);
        for tenth in 0..6_000 {
            timer.record(start + Duration::from_millis(100 * tenth), Duration::ZERO);
        }
        timer.advance(start + Duration::from_secs(600));
        let [one_minute, five_minutes, _] = timer.rates();
        assert!((one_minute - 10.0).abs() < 0.01, "{one_minute}");
        assert!((five_minutes - 10.0 * (1.0 - (-2.0_f64).exp())).abs() < 0.01);
        timer.advance(start + Duration::from_secs(660));
        assert!((timer.rates()[0] - 10.0 / std::f64::consts::E).abs() < 0.01);
    }

    #[test]
    fn quantiles_cover_latest_durations() {
        let start = Instant::now();
        let mut timer = Timer::new(start);
        assert_eq!(timer.quantiles([500]), [Duration::ZERO]);
        for millis in std::iter::repeat_n(9_999, 100).chain(1..=1_024) {
            timer.record(start, Duration::from_millis(millis));
        }
        let expected = [512, 1_023].map(Duration::from_millis);
        assert_eq!(timer.quantiles([500, 999]), expected);
        assert_eq!(timer.count(), 1_124);
    }
}
