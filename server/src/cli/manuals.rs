//! Shell completions and man pages.

use std::process::ExitCode;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ManualVerb {}

pub(super) fn run(_: &ManualVerb) -> ExitCode {
    ExitCode::FAILURE
}
