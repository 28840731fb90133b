//! The simulated flavour: runtime and sim built with `--cfg madsim`.
//!
//! It has its own target folder, so that switching flavours causes no rebuild.

use crate::Verdict;
use crate::sim::Flavour;
use anyhow::{Context, Result};

/// Runs cargo on the simulated flavour: a command, then its arguments.
///
/// # Errors
/// Cargo cannot be run.
pub(crate) fn run(arguments: &[String]) -> Result<Verdict> {
    let mut command = xtask::build::cargo();
    command.envs(Flavour::Madsim.environment()).args(arguments);
    let status = command
        .status()
        .with_context(|| format!("cannot run cargo {}", arguments.join(" ")))?;
    Ok(Verdict::of(status.success()))
}
