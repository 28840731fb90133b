//! What is wrong with the site, as far as this process knows.
//!
//! Code that finds a [`Cause`] calls [`report`]. Like the log, the reports belong to the process.
//! `/readyz`, `doyen doctor`, the console and the metric `doyen_problem` all show them.

mod cause;

pub use cause::{Cause, Severity};

use crate::lock::lock;
use doyen_core::time::Stamp;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// Further sources of one cause are dropped.
const SOURCES_MAX: usize = 32;

static REPORTS: Mutex<Reports> = Mutex::new(Reports(BTreeMap::new()));

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub cause: Cause,
    pub evidence: String,
    /// When this process noticed it, if that is known.
    pub since: Option<Stamp>,
}

impl Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.cause.title(), self.evidence)
    }
}

/// Shows a problem for `lasts`, in place of the last report of this cause and source.
///
/// Anybody can read the evidence without a login. It may name servers and stores, but no secret and
/// nothing that a user has named.
pub fn report(cause: Cause, source: &str, evidence: impl Display, lasts: Duration) {
    let problem = Problem {
        cause,
        evidence: evidence.to_string(),
        since: Some(crate::time::now()),
    };
    let is_new = lock(&REPORTS).insert(source, problem.clone(), Instant::now(), lasts);
    if is_new && cause.severity() != Severity::Info {
        tracing::warn!(cause = cause.name(), "{problem}");
    }
}

/// Ends a report before it expires.
pub fn clear(cause: Cause, source: &str) {
    if let Some(sources) = lock(&REPORTS).0.get_mut(&cause) {
        sources.remove(source);
    }
}

/// The reports that have not expired, and the look-ups, which the runtime below this crate tracks.
pub fn reported() -> Vec<Problem> {
    let mut problems = lock(&REPORTS).current(Instant::now());
    let lookups = crate::net::dial::lookup_problems();
    problems.extend(lookups.iter().take(SOURCES_MAX).map(|lookup| Problem {
        cause: Cause::SlowLookup,
        evidence: lookup.to_string(),
        since: None,
    }));
    problems
}

struct Reports(BTreeMap<Cause, BTreeMap<String, Report>>);

struct Report {
    problem: Problem,
    renewed: Instant,
    lasts: Duration,
}

impl Report {
    fn is_current(&self, now: Instant) -> bool {
        now.duration_since(self.renewed) < self.lasts
    }
}

impl Reports {
    /// Returns whether the report is a new one.
    fn insert(
        &mut self,
        source: &str,
        mut problem: Problem,
        now: Instant,
        lasts: Duration,
    ) -> bool {
        let sources = self.0.entry(problem.cause).or_default();
        sources.retain(|_, report| report.is_current(now));
        match sources.get(source) {
            Some(earlier) => problem.since = earlier.problem.since,
            None if sources.len() >= SOURCES_MAX => return false,
            None => {}
        }
        let report = Report {
            problem,
            renewed: now,
            lasts,
        };
        sources.insert(source.to_owned(), report).is_none()
    }

    fn current(&self, now: Instant) -> Vec<Problem> {
        let reports = self.0.values().flat_map(BTreeMap::values);
        let current = reports.filter(|report| report.is_current(now));
        current.map(|report| report.problem.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LASTS: Duration = Duration::from_secs(10);

    fn problem(cause: Cause, since: u64) -> Problem {
        Problem {
            cause,
            evidence: String::new(),
            since: Some(Stamp(since)),
        }
    }

    #[test]
    fn report_keeps_start_until_expiry() {
        let mut reports = Reports(BTreeMap::new());
        let start = Instant::now();
        for (second, since) in [(0, 0), (9, 0), (18, 0), (28, 28)] {
            let now = start + Duration::from_secs(second);
            let is_new = reports.insert("a", problem(Cause::SlowLookup, second), now, LASTS);
            assert_eq!(is_new, second == since);
            assert_eq!(reports.current(now), [problem(Cause::SlowLookup, since)]);
            assert!(reports.current(now + LASTS).is_empty());
        }
    }

    #[test]
    fn many_sources_hide_no_other_cause() {
        let mut reports = Reports(BTreeMap::new());
        let now = Instant::now();
        for source in 0..100 {
            reports.insert(
                &source.to_string(),
                problem(Cause::SlowLookup, 0),
                now,
                LASTS,
            );
        }
        assert!(reports.insert("a", problem(Cause::HostBroken, 0), now, Duration::MAX));
        assert_eq!(reports.current(now).len(), SOURCES_MAX + 1);
    }
}
