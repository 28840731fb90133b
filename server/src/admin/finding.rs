//! The result of a check of `doyen doctor`: a verdict, its evidence and a remedy.

use serde::Serialize;
use std::fmt::{self, Display};
use std::time::{Duration, SystemTime};

/// HTTP dates have whole seconds, and a response takes time.
const CLOCK_DIFFERENCE_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Verdict {
    Ok,
    /// A server runs, but something may not work.
    Warn,
    /// A server would not start, or could not serve.
    Fail,
    /// It could not be checked.
    Skip,
}

#[derive(Debug, Serialize)]
pub(crate) struct Finding {
    pub(super) check: &'static str,
    pub(super) verdict: Verdict,
    evidence: String,
    remedy: Option<String>,
}

impl Finding {
    pub(super) fn new(
        verdict: Verdict,
        check: &'static str,
        evidence: impl Display,
        remedy: impl Display,
    ) -> Self {
        Self {
            check,
            verdict,
            evidence: evidence.to_string(),
            remedy: (verdict != Verdict::Ok).then(|| remedy.to_string()),
        }
    }

    pub(crate) fn ok(check: &'static str, evidence: impl Display) -> Self {
        Self::new(Verdict::Ok, check, evidence, "")
    }

    pub(crate) fn warning(check: &'static str, evidence: impl Display, remedy: &str) -> Self {
        Self::new(Verdict::Warn, check, evidence, remedy)
    }

    pub(crate) fn failed(check: &'static str, evidence: impl Display, remedy: &str) -> Self {
        Self::new(Verdict::Fail, check, evidence, remedy)
    }

    pub(super) fn skipped(check: &'static str, evidence: impl Display, remedy: &str) -> Self {
        Self::new(Verdict::Skip, check, evidence, remedy)
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.verdict == Verdict::Fail
    }

    /// The evidence and the remedy, on one line.
    pub(crate) fn text(&self) -> String {
        let evidence = self.evidence.trim_end_matches('.');
        let remedy = self.remedy.as_ref().map(|it| format!(". Remedy: {it}"));
        format!("{evidence}{}", remedy.unwrap_or_default()).replace('\n', " ")
    }

    /// Compares this host's clock with another, which showed `theirs` at some moment since
    /// `sent_at`.
    pub(crate) fn clock(of: &str, theirs: SystemTime, sent_at: SystemTime) -> Self {
        let (difference, side) = match theirs.duration_since(SystemTime::now()) {
            Ok(ahead) => (ahead, "ahead of"),
            Err(_) => (sent_at.duration_since(theirs).unwrap_or_default(), "behind"),
        };
        if difference <= CLOCK_DIFFERENCE_MAX {
            let evidence = format!("{of} is within {CLOCK_DIFFERENCE_MAX:?} of this host");
            return Self::ok("clock", evidence);
        }
        let evidence = format!("{of} is {} s {side} this host", difference.as_secs());
        let remedy = "synchronise both hosts with NTP: the order of jobs and the expiry of tokens \
                      depend on their clocks";
        Self::warning("clock", evidence, remedy)
    }
}

/// One line, so that `grep` keeps a verdict with its remedy.
impl Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = match self.verdict {
            Verdict::Ok => "ok",
            Verdict::Warn => "WARN",
            Verdict::Fail => "FAIL",
            Verdict::Skip => "skip",
        };
        write!(f, "{verdict:<5} {:<12}  {}", self.check, self.text())
    }
}
