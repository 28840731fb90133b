//! Identifies a run: what ran it, how it ended, and the hash of its trace.

use super::build_id::BuildId;
use super::measured::measured;
use super::report::{Standing, TrialRecord, fingerprint, standing};
use super::trial::{Trial, alone, recorded};
use crate::backend::Backend;
use crate::env::process::SERVICE;
use crate::fnv::fnv;
use crate::schedule::model::Schedule;
use crate::schedule::names::CHECKS;
use crate::trace::trail::Tracker;
use serde::{Deserialize, Serialize};

/// Characters that are kept of a message. A panic can print a whole state.
const MESSAGE_MAX: usize = 500;

/// What a failure file says about the run that it was saved from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// `classic` for the baseline.
    pub(crate) backend: String,
    /// The planted bug.
    pub(crate) bug: Option<String>,
    /// The name of a user's service, whose code `build` does not cover.
    pub(crate) service: Option<String>,
    pub(crate) result: RunResult,
    /// The violation's fingerprint.
    pub(crate) violation: Option<String>,
    pub(crate) message: Option<String>,
    /// `None` if the run could not be repeated to hash it.
    pub(crate) trace: Option<String>,
    pub(crate) build: BuildId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RunResult {
    Pass,
    Violation,
    Undecided,
    Error,
}

impl Origin {
    /// The origin of a run that has just ended. Call it on the run's thread, which holds the
    /// planted bug.
    pub(crate) fn new(
        backend: &str,
        schedule: &Schedule,
        result: &Result<Trial, String>,
        trace: Option<u64>,
    ) -> Self {
        let trial = result.as_ref().ok();
        let violation = trial.and_then(|trial| fingerprint(schedule, trial));
        let (result, message) = match standing(schedule, result) {
            Standing::AsExpected if violation.is_some() => (RunResult::Violation, None),
            Standing::AsExpected => (RunResult::Pass, None),
            Standing::Failed(why) => (RunResult::Violation, Some(why)),
            Standing::Undecided(why) => (RunResult::Undecided, Some(why)),
            Standing::Fault(why) => (RunResult::Error, Some(why)),
        };
        Self {
            backend: trial.map_or(backend, |trial| trial.engine).to_owned(),
            bug: planted_bug(),
            service: schedule
                .rest
                .get(SERVICE)
                .and_then(toml::Value::as_str)
                .map(str::to_owned),
            result,
            violation,
            message: message.as_deref().map(abridged),
            trace: trace.map(|hash| format!("{hash:016x}")),
            build: BuildId::current(),
        }
    }

    /// Runs a schedule, and hashes its trace.
    pub(crate) fn record(backend: &(dyn Backend + Sync), schedule: &Schedule) -> Self {
        alone(backend, || {
            let mut tracker = Tracker::default();
            let mut baseline_log = None;
            let result = if schedule.is_measured() {
                measured(backend, schedule, Some(&mut tracker)).map(|run| {
                    baseline_log = run.log;
                    run.trial
                })
            } else {
                recorded(backend, schedule, &mut tracker)
            };
            let result = result.map_err(|fault| fault.0);
            let trace = match baseline_log {
                Some(log) => fnv(&log.to_string()),
                None => tracker.trail().hash(),
            };
            Self::new(backend.name(), schedule, &result, Some(trace))
        })
    }

    /// `None` unless the trial failed. The trace is that of a second run, if that ends alike, so that
    /// only failures pay for hashing.
    pub(crate) fn of_failure(backend: &(dyn Backend + Sync), tried: &TrialRecord) -> Option<Self> {
        let (schedule, result) = tried;
        if standing(schedule, result) == Standing::AsExpected {
            return None;
        }
        let first = Self::new(backend.name(), schedule, result, None);
        let mut second = Self::record(backend, schedule);
        let trace = second.trace.take().filter(|_| second == first);
        Some(Self { trace, ..first })
    }

    /// Whether both have the same violation, or none.
    pub(crate) fn violates_like(&self, other: &Self) -> bool {
        self.violation == other.violation
            || (self.panic().is_some() && self.panic() == other.panic())
    }

    /// A panic's file and message, without numbers: any edit above it changes its line.
    fn panic(&self) -> Option<String> {
        let place = self.violation.as_deref()?.strip_prefix("no_panic/panic ")?;
        let (_, message) = self.message.as_deref()?.split_once(" panicked: ")?;
        Some(format!("{place} {message}").replace(|c: char| c.is_ascii_digit(), ""))
    }

    /// How the run ended, in a few words.
    pub(crate) fn summary(&self) -> String {
        let result = match self.result {
            RunResult::Pass => "pass",
            RunResult::Violation => CHECKS.clear(self.violation.as_deref().unwrap_or("violation")),
            RunResult::Undecided => "undecided",
            RunResult::Error => "error",
        };
        let trace = self.trace.as_deref().unwrap_or("unknown");
        format!("{result}, trace {trace}, backend {}", self.backend)
    }
}

fn abridged(message: &str) -> String {
    match message.char_indices().nth(MESSAGE_MAX) {
        Some((end, _)) => format!("{}…", &message[..end]),
        None => message.to_owned(),
    }
}

#[cfg(feature = "planted")]
fn planted_bug() -> Option<String> {
    use doyen_core::planted::{Bug, is_planted};
    let bug = Bug::ALL.iter().find(|bug| is_planted(**bug))?;
    Some(bug.name().to_owned())
}

#[cfg(not(feature = "planted"))]
const fn planted_bug() -> Option<String> {
    None
}
