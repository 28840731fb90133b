//! What an import did, and what it could not import.

use serde::Serialize;

/// What became of one binary, job or context.
pub(super) enum Outcome {
    Imported,
    /// Imported, but for what this text says.
    Partial(String),
    /// Doyen has it already, or a newer version.
    Present,
    /// It ended before Doyen's retention time.
    Expired,
    /// It has not ended.
    Unfinished,
    /// There is nothing to import or to report.
    Gone,
}

#[derive(Default, Serialize)]
pub(crate) struct Counts {
    pub(crate) imported: usize,
    pub(crate) partial: usize,
    pub(crate) present: usize,
    pub(crate) expired: usize,
    pub(crate) unfinished: usize,
    pub(crate) failed: usize,
}

/// Something that was not imported, in whole or in part.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct Problem {
    /// `binary`, `job` or `context`.
    pub(crate) kind: &'static str,
    pub(crate) name: String,
    pub(crate) reason: String,
}

#[derive(Default, Serialize)]
pub(crate) struct Report {
    pub(crate) dry_run: bool,
    pub(crate) source: String,
    pub(crate) binaries: Counts,
    pub(crate) jobs: Counts,
    pub(crate) problems: Vec<Problem>,
    pub(crate) unfinished_jobs: Vec<String>,
    pub(crate) running_contexts: Vec<String>,
    /// What the source cannot show. These do not change the exit code.
    pub(crate) warnings: Vec<String>,
}
