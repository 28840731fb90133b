//! The arguments that `replay`, `shrink` and `explain` share: a schedule and a backend.

use super::site_config::{require_seed, suite_with};
use super::{BackendName, backend_name, backend_of, plant, schedule_with_header};
use crate::backend::Backend;
use crate::run::failure_file::Header;
use crate::run::suite::Suite;
use crate::schedule::model::Schedule;
use anyhow::Result;
use clap::Args;
use std::path::{Path, PathBuf};

/// One schedule, and how it is run.
#[derive(Args, Clone, Debug)]
pub(super) struct Subject {
    /// A schedule file, a seed, or the name of a schedule in the suite's corpus.
    #[arg(value_name = "FILE|SEED")]
    what: String,
    /// The simulator backend. Default: the suite's, or direct.
    #[arg(long = "backend", alias = "engine", value_name = "BACKEND", value_enum)]
    backend: Option<BackendName>,
    /// The suite that the seed or name belongs to. Its profile generates the schedule.
    #[arg(long, value_name = "FILE")]
    suite: Option<PathBuf>,
    /// The server's configuration file that the seed was run with.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Turn on this planted bug. Needs a build with `--features planted`.
    #[arg(long, value_name = "NAME")]
    bug: Option<String>,
}

impl Subject {
    /// The suite, the schedule and its header. The suite is read once: its file may be a pipe.
    pub(super) fn read(&self) -> Result<(Suite, Schedule, Option<Header>)> {
        require_seed(&self.what, self.config.as_deref())?;
        let suite = suite_with(self.suite.as_deref(), self.config.as_deref())?;
        let (schedule, header) = schedule_with_header(&self.what, &suite)?;
        Ok((suite, schedule, header))
    }

    /// The subject as a path, which may be that of a flight recording.
    pub(super) fn path(&self) -> &Path {
        Path::new(&self.what)
    }

    /// Whether any option for running a schedule is given.
    pub(super) const fn has_options(&self) -> bool {
        self.backend.is_some()
            || self.suite.is_some()
            || self.config.is_some()
            || self.bug.is_some()
    }

    /// The backend. Also plants the named bug, if any, for this thread.
    pub(super) fn backend(&self, suite: &Suite) -> Result<Box<dyn Backend + Sync>> {
        let backend = backend_of(backend_name(self.backend, suite)?)?;
        plant(self.bug.as_deref())?;
        Ok(backend)
    }
}
