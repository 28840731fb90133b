//! The simulated flavour: runtime and sim built with `--cfg madsim`.
//!
//! It has a target folder of its own, so that neither flavour builds the other one anew.

use crate::Verdict;
use crate::sim::Flavour;
use doyen_tests::{Outcome, trouble};

/// Runs cargo on the simulated flavour: a command, then its arguments.
///
/// # Errors
/// Cargo cannot be run.
pub(crate) fn run(arguments: &[String]) -> Outcome<Verdict> {
    let mut command = xtask::build::cargo();
    command.envs(Flavour::Madsim.environment()).args(arguments);
    let status = command
        .status()
        .map_err(|error| trouble(format!("cannot run cargo {}: {error}", arguments.join(" "))))?;
    Ok(Verdict::of(status.success()))
}
