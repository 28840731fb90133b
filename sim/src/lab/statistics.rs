//! Distributions, and differences between paired samples.

use serde::Serialize;

/// The 97.5th percentile of the standard normal distribution.
const Z: f64 = 1.959_964;

/// A summary of a sample. Quantiles are nearest ranks, so each is a value that occurred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(super) struct Distribution {
    pub(super) mean: f64,
    pub(super) p50: f64,
    pub(super) p90: f64,
    pub(super) p99: f64,
    pub(super) max: f64,
    pub(super) total: f64,
    /// How many values are above zero.
    pub(super) nonzero: usize,
}

impl Distribution {
    /// All zero for an empty sample.
    pub(super) fn of(values: &[f64]) -> Self {
        if values.is_empty() {
            return Self::default();
        }
        let mut sorted = values.to_vec();
        sorted.sort_by(f64::total_cmp);
        let percentile = |percent: usize| sorted[(sorted.len() * percent).div_ceil(100) - 1];
        let total: f64 = values.iter().sum();
        Self {
            mean: total / values.len() as f64,
            p50: percentile(50),
            p90: percentile(90),
            p99: percentile(99),
            max: percentile(100),
            total,
            nonzero: values.iter().filter(|value| **value > 0.0).count(),
        }
    }
}

/// A sample minus its baseline, pair by pair.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct Difference {
    pub(super) mean: f64,
    /// The 95% confidence interval of the mean, by Student's t. It needs two pairs.
    pub(super) interval: Option<(f64, f64)>,
    /// In how many pairs the sample is lower than the baseline.
    pub(super) lower: usize,
    pub(super) higher: usize,
}

impl Difference {
    pub(super) fn of(values: &[f64], baseline: &[f64]) -> Self {
        let pairs = values.iter().zip(baseline);
        let differences: Vec<f64> = pairs.map(|(value, base)| value - base).collect();
        let count = differences.len();
        let mean = Distribution::of(&differences).mean;
        let interval = (count > 1).then(|| {
            let squares: f64 = differences
                .iter()
                .map(|value| (value - mean) * (value - mean))
                .sum();
            let error = (squares / (count - 1) as f64 / count as f64).sqrt();
            let margin = student_t(count - 1) * error;
            (mean - margin, mean + margin)
        });
        Self {
            mean,
            interval,
            lower: differences.iter().filter(|value| **value < 0.0).count(),
            higher: differences.iter().filter(|value| **value > 0.0).count(),
        }
    }
}

/// The 97.5th percentile of Student's t distribution. From four degrees of freedom on, its
/// expansion around the normal distribution is within 0.1%.
fn student_t(freedom: usize) -> f64 {
    if let Some(exact) = [12.706, 4.303, 3.182].get(freedom - 1) {
        return *exact;
    }
    let square = Z * Z;
    let freedom = freedom as f64;
    let first = (square + 1.0) / 4.0;
    let second = ((5.0 * square + 16.0) * square + 3.0) / 96.0;
    let third = (((3.0 * square + 19.0) * square + 17.0) * square - 15.0) / 384.0;
    let fourth = ((((79.0 * square + 776.0) * square + 1482.0) * square - 1920.0) * square - 945.0)
        / 92160.0;
    Z * (1.0 + (first + (second + (third + fourth / freedom) / freedom) / freedom) / freedom)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_nearest_ranks() {
        let values: Vec<f64> = (0..200).rev().map(f64::from).collect();
        let found = Distribution::of(&values);
        assert_eq!(
            [found.p50, found.p90, found.p99, found.max],
            [99.0, 179.0, 197.0, 199.0]
        );
        assert_eq!((found.mean, found.nonzero), (99.5, 199));
        assert_eq!(Distribution::of(&[7.0]).p50, 7.0);
    }

    #[test]
    fn critical_values_match_the_tables() {
        for (freedom, expected) in [
            (1, 12.706),
            (4, 2.776),
            (10, 2.228),
            (30, 2.042),
            (999, 1.962),
        ] {
            assert!((student_t(freedom) - expected).abs() < 0.002, "{freedom}");
        }
    }

    /// Student's own data on sleep, for which the paired interval is 0.700 to 2.460.
    #[test]
    fn interval_matches_paired_t_test() {
        let first = [0.7, -1.6, -0.2, -1.2, -0.1, 3.4, 3.7, 0.8, 0.0, 2.0];
        let second = [1.9, 0.8, 1.1, 0.1, -0.1, 4.4, 5.5, 1.6, 4.6, 3.4];
        let found = Difference::of(&second, &first);
        let (low, high) = found.interval.unwrap();
        assert!((low - 0.700).abs() < 0.001 && (high - 2.460).abs() < 0.001);
        assert_eq!((found.lower, found.higher), (0, 9));
        assert_eq!(Difference::of(&[1.0], &[3.0]).interval, None);
    }
}
