//! Where and how the workspace is built.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Makes Clippy the compiler of the workspace's crates, as `cargo clippy` does, and its warnings
/// errors. So they are linted and built at once. `.ci/run` repeats this.
pub const LINTED: [(&str, &str); 2] = [
    ("RUSTC_WORKSPACE_WRAPPER", "clippy-driver"),
    ("CLIPPY_ARGS", "-Dwarnings"),
];

/// The folder of the repository.
#[must_use]
pub fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().unwrap_or(here).to_path_buf()
}

/// The folder that cargo builds in.
#[must_use]
pub fn target() -> PathBuf {
    let chosen = std::env::var_os("CARGO_TARGET_DIR");
    root().join(chosen.unwrap_or_else(|| "target".into()))
}

/// A call of Cargo in the repository, which builds in [`target`] whatever the user's configuration says.
#[must_use]
pub fn cargo() -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(root()).env("CARGO_TARGET_DIR", target());
    cargo
}

/// The call that builds these programs into `target/debug`, from the same artifacts as the tests.
///
/// Cargo compiles a crate once for each set of features. The tests' set is that of the whole workspace
/// with its dev-dependencies, which Cargo selects as soon as one test is built, however small.
#[must_use]
pub fn programs(names: &[&str]) -> Command {
    let mut cargo = cargo();
    cargo.args(["build", "--workspace", "--test", "launcher"]);
    cargo.args(names.iter().flat_map(|name| ["--bin", name]));
    cargo
}
