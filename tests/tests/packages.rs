//! The packages, the compose site and the Helm chart. No test needs a container engine.

mod archives;
mod compose;
mod containers;
mod helm;
mod manuals;

use doyen_tests::program::{find_doyen, root, target};
use doyen_tests::running::run;
use std::path::PathBuf;
use std::process::Command;

/// A program of the workspace whose package has the same name. With `DOYEN_BIN`, the one beside that
/// is used as it is.
fn built(name: &str) -> PathBuf {
    let beside = find_doyen().with_file_name(name);
    if std::env::var_os("DOYEN_BIN").is_some() && beside.is_file() {
        return beside;
    }
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--quiet", "--package", name, "--target-dir"]);
    run(cargo.arg(target()).current_dir(root())).unwrap();
    target().join("debug").join(name)
}

/// Runs a command that must succeed; its standard output.
#[track_caller]
fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let [printed, errors] = [&output.stdout, &output.stderr].map(|b| String::from_utf8_lossy(b));
    assert!(output.status.success(), "{command:?}\n{printed}\n{errors}");
    printed.into_owned()
}

/// Runs a command that must fail; its standard error.
#[track_caller]
fn refusal(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(!output.status.success(), "{command:?} succeeded");
    String::from_utf8_lossy(&output.stderr).into_owned()
}
