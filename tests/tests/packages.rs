//! The packages, the compose site and the Helm chart. No test needs a container engine.

mod archives;
mod compose;
mod containers;
mod helm;
mod manuals;

use doyen_tests::built::built;
use std::process::Command;

/// Runs a command that must succeed; returns its standard output.
#[track_caller]
fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let [printed, errors] = [&output.stdout, &output.stderr].map(|b| String::from_utf8_lossy(b));
    assert!(output.status.success(), "{command:?}\n{printed}\n{errors}");
    printed.into_owned()
}

/// Runs a command that must fail; returns its standard error.
#[track_caller]
fn refusal(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(!output.status.success(), "{command:?} succeeded");
    String::from_utf8_lossy(&output.stderr).into_owned()
}
