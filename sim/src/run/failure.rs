//! A schedule that did not pass, as a report lists it, and the command that replays it.

use super::report::Standing;
use quick_junit::{NonSuccessKind, TestCase, TestCaseStatus};
use serde::{Deserialize, Serialize};
use std::path::Path;

/// An element of `failures` in `summary.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Failure {
    /// The schedule's name.
    pub(crate) name: String,
    /// Whether it is a named schedule, which every shard runs.
    pub(crate) named: bool,
    pub(crate) kind: FailureKind,
    pub(crate) message: String,
    /// The schedule's file, relative to the report's folder.
    pub(crate) file: String,
    /// The shell command that replays it in that folder, on any machine.
    pub(crate) replay: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum FailureKind {
    Violation,
    Undecided,
    Error,
}

impl FailureKind {
    /// The kind and the message, unless the schedule passed.
    pub(super) fn of(standing: Standing) -> Option<(Self, String)> {
        match standing {
            Standing::AsExpected => None,
            Standing::Failed(why) => Some((Self::Violation, why)),
            Standing::Undecided(why) => Some((Self::Undecided, why)),
            Standing::Fault(why) => Some((Self::Error, why)),
        }
    }
}

impl Failure {
    /// What is printed, with a command that can be pasted into the shell that started this program.
    pub(super) fn describe(&self, backend: &str, file: &Path) -> String {
        let word = match self.kind {
            FailureKind::Violation => "VIOLATION",
            FailureKind::Undecided => "undecided",
            FailureKind::Error => "FAULT",
        };
        // The program that merges may lack the backend of the shards.
        let called = std::env::args().next();
        let called = called.filter(|_| backend != "madsim" || cfg!(madsim));
        let program = called.as_deref().unwrap_or_else(|| program(backend));
        let replay = command(program, backend, &file.display().to_string());
        format!("{word} {}: {}\n  again: {replay}", self.name, self.message)
    }

    pub(super) fn test_case(&self) -> TestCase {
        let mut status = TestCaseStatus::non_success(match self.kind {
            FailureKind::Violation => NonSuccessKind::Failure,
            FailureKind::Undecided | FailureKind::Error => NonSuccessKind::Error,
        });
        status
            .set_message(self.message.clone())
            .set_description(self.replay.clone());
        TestCase::new(self.name.clone(), status)
    }
}

/// The command that replays a file with an installed simulator.
pub(super) fn portable_command(backend: &str, file: &str) -> String {
    command(program(backend), backend, file)
}

fn program(backend: &str) -> &'static str {
    match backend {
        "madsim" => "doyen-sim-madsim",
        _ => "doyen-sim",
    }
}

fn command(program: &str, backend: &str, file: &str) -> String {
    let folder = if file.starts_with('-') { "./" } else { "" };
    let file = quoted(&format!("{folder}{file}"));
    format!("{} replay --backend {backend} {file}", quoted(program))
}

/// A text as one word of a POSIX shell.
pub(super) fn quoted(text: &str) -> String {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "-_./".contains(c);
    if text.chars().all(is_safe) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}
