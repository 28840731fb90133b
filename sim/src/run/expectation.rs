//! A schedule's `measures` or `never` that a run did not meet, as a violation.

use crate::coverage::CoveragePoint;
use crate::oracle::Violation;
use crate::oracle::support::report::violation;
use crate::schedule::measures::{MEASURES, Measure};
use crate::schedule::model::Schedule;
use doyen_core::time::Time;

/// An expectation, and how it failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnmetExpectation {
    Never(CoveragePoint),
    TooHigh(Measure),
    TooLow(Measure),
}

impl UnmetExpectation {
    pub(crate) fn violation(self, at: Time, what: String) -> Violation {
        let (key, rule) = match self {
            Self::Never(point) => ("never", point.word().to_owned()),
            Self::TooHigh(measure) => (MEASURES, format!("{} too high", measure.name())),
            Self::TooLow(measure) => (MEASURES, format!("{} too low", measure.name())),
        };
        violation(key, at, &rule, what)
    }

    /// The expectation behind a violation; `None` if an oracle found it.
    pub(crate) fn of(found: &Violation) -> Option<Self> {
        let never = CoveragePoint::ALL.iter().copied().map(Self::Never);
        never
            .chain(Measure::ALL.map(Self::TooHigh))
            .chain(Measure::ALL.map(Self::TooLow))
            .find(|unmet| unmet.violation(found.at, String::new()).fingerprint == found.fingerprint)
    }

    /// Copies this expectation alone. The others need not hold of a smaller schedule.
    pub(crate) fn copy(self, from: &Schedule, to: &mut Schedule) {
        match self {
            Self::Never(point) => to.never = vec![point],
            Self::TooHigh(measure) | Self::TooLow(measure) => {
                let all = from.rest.get(MEASURES).and_then(toml::Value::as_table);
                let mut kept = all.cloned().unwrap_or_default();
                kept.retain(|name, _| name == measure.name());
                to.rest.insert(MEASURES.to_owned(), kept.into());
            }
        }
    }

    /// Whether shrinking may try this candidate. An expectation is no invariant: a correct cluster
    /// exceeds it if a fault lasts longer, and stays below it if a fault or a server is missing.
    pub(crate) fn applies_to(self, candidate: &Schedule, original: &Schedule) -> bool {
        match self {
            Self::TooLow(_) => {
                candidate.faults == original.faults
                    && candidate.servers == original.servers
                    && candidate.settings == original.settings
                    && candidate.phases == original.phases
            }
            Self::Never(_) | Self::TooHigh(_) => candidate.faults.iter().all(|fault| {
                let mut originals = original.faults.iter();
                originals.any(|old| (old.at, old.until) == (fault.at, fault.until))
            }),
        }
    }
}

/// Says that a point under `never` was reached so many times.
pub(super) fn happened(point: CoveragePoint, times: u64) -> String {
    let word = point.word();
    let sentence = point.sentence();
    format!("`{word}` happened (count: {times}), and should not: \"{sentence}\"")
}
