//! Shell completions and man pages.

use super::Outcome;

#[derive(clap::Subcommand, Debug)]
pub(super) enum Verb {}

pub(super) fn run(_: &Verb) -> Outcome {
    Err("not built yet".to_owned())
}
