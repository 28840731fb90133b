//! The workspace's programs other than `doyen`.

use crate::program::target;
use crate::running::run;
use anyhow::Result;
use std::path::PathBuf;

/// The program of the package `name`, such as `doyen-sim`. With `DOYEN_BIN`, the one beside that is
/// used as it is; else it is built.
///
/// # Panics
/// It cannot be built.
#[must_use]
pub fn built(name: &str) -> PathBuf {
    build_package(name).unwrap_or_else(|error| panic!("no {name} program: {error:#}"))
}

/// Builds the program of the package `name`, without optimisation, unless it is beside `DOYEN_BIN`.
///
/// # Errors
/// Cargo fails.
pub fn build_package(name: &str) -> Result<PathBuf> {
    let beside =
        std::env::var_os("DOYEN_BIN").map(|doyen| PathBuf::from(doyen).with_file_name(name));
    if let Some(program) = beside.filter(|program| program.is_file()) {
        return Ok(program);
    }
    run(&mut xtask::build::programs(&[name]))?;
    Ok(target().join("debug").join(name))
}
