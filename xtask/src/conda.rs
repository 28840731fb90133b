//! Packages of conda-forge, installed once by `micromamba` under `target/services/conda`. No other
//! channel is used.

use crate::build;
use crate::machine::printed_by;
use std::fs::{self, File};
use std::io::{Error, Result};
use std::path::PathBuf;
use std::process::Command;

/// Marks an environment whose installation finished.
const INSTALLED: &str = ".installed";

/// # Errors
/// `micromamba` cannot be run, so no package can be installed.
pub fn require_micromamba() -> Result<()> {
    let version = printed_by(Command::new("micromamba").arg("--version"));
    version
        .map(drop)
        .map_err(|error| Error::other(format!("{error}; remedy: put `micromamba` in PATH")))
}

/// The environment that holds this package and its dependencies. `say` is told of an installation.
///
/// # Errors
/// `micromamba` is not in `PATH`, or the installation fails.
pub fn environment(package: &str, say: &mut dyn FnMut(&str)) -> Result<PathBuf> {
    let root = build::target().join("services/conda");
    let prefix = root.join(package.replace(['=', ' '], "-"));
    let is_installed = || prefix.join(INSTALLED).is_file();
    if is_installed() {
        return Ok(prefix);
    }
    require_micromamba()
        .map_err(|error| Error::other(format!("{package} comes from conda-forge: {error}")))?;
    // An environment holds its own path, so it cannot be built elsewhere and renamed. Tests that
    // run at the same time take turns instead.
    fs::create_dir_all(&root)?;
    let lock = File::create(root.join(".lock"))?;
    lock.lock()?;
    if is_installed() {
        return Ok(prefix);
    }
    say(&format!("installing {package} from conda-forge"));
    if prefix.exists() {
        fs::remove_dir_all(&prefix)?;
    }
    let mut create = Command::new("micromamba");
    create.args(["create", "--yes", "--quiet", "--override-channels"]);
    create.args(["--channel", "conda-forge", "--prefix"]);
    create.arg(&prefix).args(package.split(' '));
    // It would list the environment, and lock its process, in the user's home.
    create.env("MAMBA_REGISTER_ENVS", "false");
    create.env("XDG_CACHE_HOME", root.join(".cache"));
    let output = create
        .env("MAMBA_ROOT_PREFIX", root.join(".cache"))
        .output()?;
    if !output.status.success() {
        let printed = String::from_utf8_lossy(&output.stderr);
        return Err(Error::other(format!(
            "micromamba cannot install {package}: {}",
            printed.trim()
        )));
    }
    fs::write(prefix.join(INSTALLED), "")?;
    Ok(prefix)
}
