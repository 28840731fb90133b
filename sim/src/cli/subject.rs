//! What `replay`, `shrink` and `explain` are about: a schedule, and what carries it out.

use super::{EngineName, engine_name, engine_of, plant, schedule_of, suite_of};
use crate::engine::Engine;
use crate::schedule::model::Schedule;
use crate::suite::Suite;
use clap::Args;
use std::path::PathBuf;

/// One schedule, and how it is run.
#[derive(Args, Clone, Debug)]
pub(super) struct Subject {
    /// A schedule's file, the seed of a generated one, or a name in the suite's corpus.
    #[arg(value_name = "FILE|SEED")]
    what: String,
    /// Which engine. Default: the suite's, or direct.
    #[arg(long, value_enum)]
    engine: Option<EngineName>,
    /// The suite that a seed or a name belongs to: its profile generates the schedule.
    #[arg(long, value_name = "FILE")]
    suite: Option<PathBuf>,
    /// Plant this bug of `selfcheck --planted` first; needs a build with `--features planted`.
    #[arg(long, value_name = "NAME")]
    bug: Option<String>,
}

impl Subject {
    /// The suite, and the schedule. The suite is read once: its file may be a pipe.
    pub(super) fn read(&self) -> Result<(Suite, Schedule), String> {
        let suite = suite_of(self.suite.as_deref())?;
        let schedule = schedule_of(&self.what, &suite)?;
        Ok((suite, schedule))
    }

    /// The engine, with the bug planted for this thread, if one is named.
    pub(super) fn engine(&self, suite: &Suite) -> Result<Box<dyn Engine + Sync>, String> {
        let engine = engine_of(engine_name(self.engine, suite)?)?;
        plant(self.bug.as_deref())?;
        Ok(engine)
    }
}
