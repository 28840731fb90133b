//! Decides whether a series levels off.

/// The share of a run in which history and caches fill up.
pub(super) const WARM_UP: f64 = 0.4;
const WINDOW_SAMPLES_MIN: usize = 3;

/// The rise from one window to the next that counts as noise: the larger of the two.
#[derive(Clone, Copy, Debug)]
pub(super) struct Noise {
    pub(super) absolute: f64,
    pub(super) share: f64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Trend {
    Level,
    /// With the level of each window.
    Growing([f64; 3]),
    TooFewSamples,
}

/// Cuts the time from the warm-up to `end` into three windows. A series grows if each window's level
/// exceeds the one before by more than noise. A level is the lower quartile: work in flight and
/// garbage that waits for a cleanup raise some samples, and a leak raises all.
pub(super) fn of(points: &[(f64, f64)], end: f64, noise: Noise) -> Trend {
    let width = end * (1.0 - WARM_UP) / 3.0;
    let level = |windows_after: f64| {
        let to = end - windows_after * width;
        let inside = points
            .iter()
            .filter(|(at, _)| to - width < *at && *at <= to);
        let mut values: Vec<f64> = inside.map(|(_, value)| *value).collect();
        values.sort_by(f64::total_cmp);
        (values.len() >= WINDOW_SAMPLES_MIN).then(|| values[values.len() / 4])
    };
    let [Some(first), Some(second), Some(third)] = [2.0, 1.0, 0.0].map(level) else {
        return Trend::TooFewSamples;
    };
    let step = noise.absolute.max(noise.share * first);
    if second - first > step && third - second > step {
        Trend::Growing([first, second, third])
    } else {
        Trend::Level
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOISE: Noise = Noise {
        absolute: 2.0,
        share: 0.03,
    };

    fn trend(last: u32, value: fn(f64) -> f64) -> Trend {
        let points: Vec<_> = (0..=last)
            .map(f64::from)
            .map(|at| (at, value(at)))
            .collect();
        of(&points, 100.0, NOISE)
    }

    fn grows(value: fn(f64) -> f64) -> bool {
        matches!(trend(100, value), Trend::Growing(_))
    }

    /// Also in steps, and under a larger sawtooth.
    #[test]
    fn leaks_are_growing() {
        assert_eq!(trend(100, |at| at), Trend::Growing([46.0, 66.0, 86.0]));
        assert!(grows(|at| 50.0 + (at / 15.0).floor() * 3.0));
        assert!(grows(|at| at / 2.0 + (at % 5.0) * 100.0));
    }

    /// A warm-up, a sawtooth, one step, and peaks.
    #[test]
    fn harmless_shapes_level_off() {
        assert!(!grows(|at| at.min(60.0)));
        assert!(!grows(|at| 100.0 - 100.0 * (-at / 15.0).exp()));
        assert!(!grows(|at| at % 13.0));
        assert!(!grows(|at| if at < 70.0 { 10.0 } else { 90.0 }));
        assert!(!grows(|at| if at % 2.0 < 1.0 { at } else { 10.0 }));
    }

    #[test]
    fn rise_must_exceed_both_noises() {
        assert!(!grows(|at| at * 0.09) && grows(|at| at * 0.11));
        assert!(!grows(|at| 1_000.0 + at) && grows(|at| 1_000.0 + at * 2.0));
    }

    #[test]
    fn incomplete_series_is_not_level() {
        assert_eq!(trend(82, |_| 1.0), Trend::TooFewSamples);
        assert_eq!(trend(83, |_| 1.0), Trend::Level);
    }
}
