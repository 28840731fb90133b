//! Statistics of the samples of requests.

use super::{Kind, Sample};
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

/// The statistics of a list of samples.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Summary {
    /// How many calls.
    pub calls: usize,
    /// How many failed.
    pub failed: usize,
    /// The longest, in milliseconds.
    pub longest_ms: f64,
    /// The first few failures, in words.
    pub failures: Vec<String>,
}

/// Sums up.
#[must_use]
pub fn sum_up(samples: &[Sample]) -> Summary {
    let failures = samples.iter().filter_map(|sample| {
        let why = sample.failure.as_ref()?;
        Some(format!(
            "{:?} at server {}: {why}",
            sample.kind, sample.server
        ))
    });
    Summary {
        calls: samples.len(),
        failed: samples
            .iter()
            .filter(|sample| sample.failure.is_some())
            .count(),
        longest_ms: samples.iter().map(|s| millis(s.took())).fold(0.0, f64::max),
        failures: failures.take(5).collect(),
    }
}

/// For each server, how long after the fault its first deciding call that was *sent after it* had
/// succeeded; the worst of all servers. `None` while one of them has none.
#[must_use]
pub fn gap_ms(samples: &[Sample], servers: &[usize], fault: Instant) -> Option<f64> {
    let mut worst = 0.0_f64;
    for server in servers {
        let answered = samples
            .iter()
            .filter(|s| s.kind == Kind::Deciding && s.server == *server && s.failure.is_none())
            .filter(|s| s.sent >= fault)
            .map(|s| millis(s.done.duration_since(fault)))
            .min_by(f64::total_cmp)?;
        worst = worst.max(answered);
    }
    Some(worst)
}

/// A duration in milliseconds.
#[must_use]
pub fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}

/// The longest time in which a server answered no deciding call with success, of those times that
/// end after `since`; the worst of all servers.
///
/// This is not a request's duration: where requests queue even without a fault, that would measure
/// the queue.
#[must_use]
pub fn longest_silence_ms(
    samples: &[Sample],
    servers: &[usize],
    within: RangeInclusive<Instant>,
    since: Instant,
) -> f64 {
    let mut worst = Duration::ZERO;
    for server in servers {
        let mut answers: Vec<Instant> = samples
            .iter()
            .filter(|s| s.kind == Kind::Deciding && s.server == *server && s.failure.is_none())
            .map(|s| s.done)
            .filter(|done| within.contains(done))
            .collect();
        answers.sort_unstable();
        let mut last = *within.start();
        for next in answers.into_iter().chain([*within.end()]) {
            if next > since {
                worst = worst.max(next.duration_since(last));
            }
            last = next;
        }
    }
    millis(worst)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(server: usize, base: Instant, sent: u64, done: u64, fails: bool) -> Sample {
        Sample {
            kind: Kind::Deciding,
            server,
            sent: base + Duration::from_millis(sent),
            done: base + Duration::from_millis(done),
            failure: fails.then(|| "503".to_owned()),
            job: None,
        }
    }

    /// Only successes that were sent after the fault count.
    #[test]
    fn gap_at_the_worst_server() {
        let base = Instant::now();
        let fault = base + Duration::from_millis(100);
        let samples = [
            sample(0, base, 95, 105, false), // sent before
            sample(0, base, 101, 103, true), // failed
            sample(0, base, 105, 112, false),
            sample(1, base, 102, 130, false),
            sample(1, base, 110, 125, false),
        ];
        let gap = gap_ms(&samples, &[0, 1], fault).unwrap();
        assert!((gap - 25.0).abs() < 1e-6, "{gap}");
        assert_eq!(gap_ms(&samples, &[0, 1, 2], fault), None);
        let summary = sum_up(&samples);
        assert_eq!((summary.calls, summary.failed), (5, 1));
        assert!((summary.longest_ms - 28.0).abs() < 1e-6);
    }

    #[test]
    fn longest_silence_at_any_server() {
        let base = Instant::now();
        let at = |ms| base + Duration::from_millis(ms);
        let answer = |server, done, failure: Option<&str>| Sample {
            kind: Kind::Deciding,
            server,
            sent: base,
            done: at(done),
            failure: failure.map(str::to_owned),
            job: None,
        };
        let samples = [
            answer(0, 110, None),
            answer(0, 120, Some("503")),
            answer(0, 130, None),
            answer(0, 150, None),
            answer(1, 115, None),
            answer(1, 145, None),
            answer(1, 300, None),
        ];
        let within = at(100)..=at(160);
        let since =
            |servers: &[usize], ms| longest_silence_ms(&samples, servers, within.clone(), at(ms));
        let silence = |servers: &[usize]| since(servers, 100);
        assert!((silence(&[0]) - 20.0).abs() < 1e-6);
        assert!((silence(&[0, 1]) - 30.0).abs() < 1e-6);
        let never = silence(&[2]);
        assert!((never - 60.0).abs() < 1e-6, "{never}");
        // A silence that began earlier counts in full; one that ended earlier does not count.
        assert!((since(&[1], 120) - 30.0).abs() < 1e-6);
        assert!((since(&[1], 145) - 15.0).abs() < 1e-6);
    }
}
