//! The lines that `cargo xtask demo --keep` prints.
#![allow(clippy::unwrap_used, reason = "a test reports a failure by panicking")]

use doyen_tests::fixtures::SOON;
use doyen_tests::leftovers;
use doyen_tests::program::find_doyen;
use doyen_tests::services::debian;
use serde_json::{Map, Value};
use std::path::Path;
use std::process::{Command, Output};

#[doyen_tests::needs(Curl)]
#[test]
fn commands_printed_by_keep_work() {
    let output = Command::new(env!("CARGO_BIN_EXE_doyen-demo"))
        .args(["--engine", "process", "--keep", "--json"])
        .env("DOYEN_BIN", find_doyen())
        .output()
        .unwrap();
    let printed = stdout_of(&output);
    assert!(
        !printed.contains("not logged"),
        "the timeline has holes: {printed}"
    );
    let summary: Map<String, Value> =
        serde_json::from_str(printed.lines().last().unwrap()).unwrap();
    // Their names stay.
    let names =
        "calls driver_survived failed_calls failover_ms leftovers longest_call_ms ok seconds";
    assert!(summary.keys().eq(names.split(' ')), "{summary:?}");
    let (_, left) = printed.split_once("Left up. Folder: ").unwrap();
    let folder = Path::new(left.split_once(';').unwrap().0);
    let _swept = Sweeper(folder);
    let lines: Vec<&str> = left.lines().filter(|line| line.starts_with("  ")).collect();
    let answers = [
        "\"holder\"",
        "[\"quick\",\"demo\"]",
        "\"status\":\"FINISHED\"",
        "Context initialized",
        "\"result\"",
        "Context stopped",
        "",
    ];
    assert_eq!(lines.len(), answers.len(), "{lines:#?}");
    let curl = debian::tool("curl", "curl", &mut |_| ()).unwrap();
    for (line, answer) in lines.iter().zip(answers) {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("curl() {{ \"$0\" \"$@\"; }}; {line}")]);
        let output = shell
            .arg(curl.program())
            .envs(curl.environment())
            .output()
            .unwrap();
        let said = stdout_of(&output);
        assert!(said.contains(answer), "`{line}` says {said}");
    }
    let left = leftovers::of_folder(folder);
    assert!(left.is_empty(), "{left:?}");
    assert!(!folder.exists(), "{} is left", folder.display());
}

/// Kills the processes that use this folder, also when the test fails.
struct Sweeper<'a>(&'a Path);

impl Drop for Sweeper<'_> {
    fn drop(&mut self) {
        leftovers::sweep(self.0, SOON);
    }
}

/// The output of a command that must succeed.
fn stdout_of(output: &Output) -> String {
    let words = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{words}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}
