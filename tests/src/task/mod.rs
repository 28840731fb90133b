//! What the programs behind `cargo xtask` share: progress, Python environments, and how they end.

pub mod python;
pub mod say;

use anyhow::{Result, bail};
use std::process::ExitCode;

/// How a task ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Success.
    Good,
    /// It ran and found a problem, which it has reported.
    Bad,
}

impl Verdict {
    /// `Good` if the condition holds.
    #[must_use]
    pub const fn of(good: bool) -> Self {
        if good { Self::Good } else { Self::Bad }
    }
}

/// Reports an error, which gets the code `on_error`.
pub fn exit_code(outcome: Result<Verdict>, on_error: ExitCode) -> ExitCode {
    match outcome {
        Ok(Verdict::Good) => ExitCode::SUCCESS,
        Ok(Verdict::Bad) => ExitCode::FAILURE,
        Err(error) => {
            say::note(format!("error: {error:#}"));
            on_error
        }
    }
}

/// Runs to the end, or until Ctrl-C or SIGTERM, which end it as a failure: owners of processes and
/// folders are dropped and clean up.
pub fn block_on(work: impl Future<Output = Result<Verdict>>) -> Result<Verdict> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(2).enable_all().build()?;
    runtime.block_on(async {
        let mut terminate =
            tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
        tokio::select! {
            biased;
            _ = tokio::signal::ctrl_c() => bail!("interrupted"),
            _ = terminate.recv() => bail!("terminated"),
            outcome = work => outcome,
        }
    })
}
