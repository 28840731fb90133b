//! `doyen-sim merge`.

use super::Outcome;

#[derive(clap::Args, Debug)]
pub(super) struct Options {}

pub(super) fn run(_: &Options) -> Outcome {
    Err("not built yet".to_owned())
}
