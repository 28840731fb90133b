//! `doyen backup` and `doyen restore`.

use std::process::ExitCode;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum BackupVerb {}

pub(super) fn run(_: &BackupVerb) -> ExitCode {
    ExitCode::FAILURE
}
