//! Programs of conda-forge, installed once by `micromamba` under `target/services/conda`.
//!
//! They serve where Debian has no package. No other channel is used.

use crate::program::target;
use crate::running::run;
use anyhow::{Context, Result, anyhow, bail};
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

/// The package of Helm.
pub const HELM: &str = "kubernetes-helm=4";
/// The package of `kubectl`.
pub const KUBECTL: &str = "kubernetes-client=1.34";
/// The packages of sparklyr, which bring R. With dbplyr 2.6 it writes SQL that Spark rejects.
pub const SPARKLYR: &str = "r-sparklyr=1.9.3 r-dbplyr=2.5.2";
/// The package of an nginx that keeps its connections to servers by default.
pub const NGINX: &str = "nginx=1.30";
/// The package of Java 21.
pub const JAVA_21: &str = "openjdk=21";
/// Marks an environment whose installation finished.
const INSTALLED: &str = ".installed";

/// The program `name` of a package, such as `etcd` or `kubernetes-server=1.34`. Installs the
/// package if necessary, and reports that through `say`.
///
/// # Errors
/// `micromamba` is not in `PATH`, the installation fails, or the package has no such program.
pub fn program(package: &str, name: &str, say: &mut dyn FnMut(&str)) -> Result<PathBuf> {
    let program = environment(package, say)?.join("bin").join(name);
    if program.is_file() {
        return Ok(program);
    }
    bail!(
        "the package {package} of conda-forge has no {}",
        program.display()
    )
}

/// The `JAVA_HOME` of a package of Java.
///
/// # Errors
/// As [`program`].
pub fn java_home(package: &str) -> Result<PathBuf> {
    let mut home = fs::canonicalize(program(package, "java", &mut |_| ())?)?;
    home.pop();
    home.pop();
    Ok(home)
}

/// Whether packages can be installed.
///
/// # Errors
/// `micromamba` cannot be run.
pub fn has_micromamba() -> Result<()> {
    let version = run(Command::new("micromamba").arg("--version"));
    version
        .map(drop)
        .map_err(|error| anyhow!("{error:#}; remedy: put `micromamba` in PATH"))
}

/// The environment that holds this package and its dependencies.
///
/// # Errors
/// `micromamba` is not in `PATH`, or the installation fails.
pub fn environment(package: &str, say: &mut dyn FnMut(&str)) -> Result<PathBuf> {
    let root = target().join("services/conda");
    let prefix = root.join(package.replace(['=', ' '], "-"));
    let is_installed = || prefix.join(INSTALLED).is_file();
    if is_installed() {
        return Ok(prefix);
    }
    // An environment holds its own path, so it cannot be built elsewhere and renamed. Tests that
    // run at the same time take turns instead.
    fs::create_dir_all(&root)?;
    let lock = File::create(root.join(".lock"))?;
    lock.lock()?;
    if is_installed() {
        return Ok(prefix);
    }
    has_micromamba().with_context(|| format!("{package} comes from conda-forge"))?;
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
    run(create.env("MAMBA_ROOT_PREFIX", root.join(".cache")))?;
    fs::write(prefix.join(INSTALLED), "")?;
    Ok(prefix)
}
