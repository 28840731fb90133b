//! Where the `doyen` program is, and how it is built.

use crate::running::run;
use anyhow::{Result, anyhow, ensure};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use xtask::build::cargo;

pub use xtask::build::{root, target};

/// A release from which upgrades are tested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// 0.1.0.
    V0_1_0,
    /// 0.2.0.
    V0_2_0,
    /// 0.3.0.
    V0_3_0,
    /// A released state between 0.3.0 and 0.4.0. It has Livy's API, SQL, grants, quotas and spares.
    Commit1b809747,
    /// 0.4.0.
    V0_4_0,
    /// 0.5.0.
    V0_5_0,
}

impl Release {
    /// Its `doyen`. The first call builds it from the repository's history, which takes minutes.
    ///
    /// # Errors
    /// The clone lacks its commit, or the build fails.
    pub fn program(self) -> Result<PathBuf> {
        released_doyen(match self {
            Self::V0_1_0 => "1da1c57b",
            Self::V0_2_0 => "38f32aef",
            Self::V0_3_0 => "ef64599a",
            Self::Commit1b809747 => "1b809747",
            Self::V0_4_0 => "034ed681",
            Self::V0_5_0 => "6aa03c15",
        })
    }
}

/// How the program is built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// Quickly, with assertions: tests and the demo.
    Debug,
    /// For measuring.
    Release,
}

impl Profile {
    /// The name of its folder under `target/`.
    #[must_use]
    pub const fn folder(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Release => "release",
        }
    }
}

/// Builds `doyen` and says where it is. `DOYEN_BIN` names one that is used as it is.
///
/// # Errors
/// Cargo fails and prints why, or `DOYEN_BIN` names no file.
pub fn build_doyen(profile: Profile) -> Result<PathBuf> {
    if let Some(given) = std::env::var_os("DOYEN_BIN").map(PathBuf::from) {
        ensure!(
            given.is_file(),
            "DOYEN_BIN is {}, which is no file; unset it to build one",
            given.display()
        );
        return Ok(given);
    }
    build(profile, ["--bin", "doyen"], "doyen")
}

/// Builds an example of the package `doyen` and says where it is.
///
/// # Errors
/// Cargo fails and prints why.
pub fn build_example(profile: Profile, name: &str) -> Result<PathBuf> {
    build(profile, ["--example", name], &format!("examples/{name}"))
}

fn released_doyen(commit: &str) -> Result<PathBuf> {
    let folder = target().join("released").join(commit);
    fs::create_dir_all(&folder)?;
    let lock = File::create(folder.join("lock"))?;
    lock.lock()?;
    let program = folder.join("doyen");
    if program.is_file() {
        return Ok(program);
    }
    eprintln!(
        "building the release of commit {commit} in {}",
        folder.display()
    );
    let source = tempfile::tempdir_in(&folder)?;
    let archive = source.path().join("source.tar");
    let mut git = Command::new("git");
    git.current_dir(root());
    run(git.args(["archive", commit, "--output"]).arg(&archive))
        .map_err(|error| anyhow!("{error:#}; a shallow clone needs `git fetch --unshallow`"))?;
    run(Command::new("tar")
        .arg("-xf")
        .arg(&archive)
        .current_dir(&source))?;
    let mut build = cargo();
    build
        .current_dir(&source)
        .args(["build", "--locked", "--bin", "doyen"]);
    // Today's lints do not apply to it.
    build
        .args(["--target-dir", "target"])
        .env_remove("RUSTC_WORKSPACE_WRAPPER");
    run(build.env("CARGO_PROFILE_DEV_DEBUG", "0"))?;
    fs::rename(source.path().join("target/debug/doyen"), &program)?;
    Ok(program)
}

fn build(profile: Profile, what: [&str; 2], file: &str) -> Result<PathBuf> {
    let mut cargo = match profile {
        Profile::Debug => xtask::build::programs(&[]),
        Profile::Release => {
            let mut cargo = cargo();
            cargo.args(["build", "--release", "--package", "doyen"]);
            cargo
        }
    };
    cargo.args(what);
    let status = cargo.status()?;
    let program = target().join(profile.folder()).join(file);
    ensure!(status.success(), "the build of {file} ended with {status}");
    ensure!(program.is_file(), "cargo built no {}", program.display());
    Ok(program)
}

/// The debug program, built once per test process.
///
/// # Panics
/// It cannot be built.
#[must_use]
pub fn find_doyen() -> &'static Path {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| match build_doyen(Profile::Debug) {
        Ok(program) => program,
        Err(error) => panic!("no doyen program: {error:#}"),
    })
}

/// The Python that servers of tests are configured with. A test that uses Spark states that need.
#[must_use]
pub(crate) fn spark_python() -> Option<PathBuf> {
    std::env::var_os("DOYEN_TEST_PYTHON").map(PathBuf::from)
}
