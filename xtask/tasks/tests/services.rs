//! `cargo xtask services`: up once, still up at the second call, gone after `down`.
#![allow(clippy::unwrap_used, reason = "a test reports a failure by panicking")]

use doyen_tests::procfs::is_alive;
use doyen_tests::program::target;
use serde_json::Value;
use std::path::Path;
use std::process::Command;

#[doyen_tests::needs(Java)]
#[test]
fn starts_once_and_stops_by_pid() {
    // A folder of its own, so that a developer's services go on; what was fetched is shared.
    let own = tempfile::tempdir().unwrap();
    let jars = target().join("services/jars");
    let linked = own.path().join("services");
    std::fs::create_dir_all(&jars).unwrap();
    std::fs::create_dir(&linked).unwrap();
    std::os::unix::fs::symlink(jars, linked.join("jars")).unwrap();

    let started = services(own.path(), &["up", "zookeeper"]);
    let pid = started[0]["pid"].as_u64().unwrap();
    let pid = u32::try_from(pid).unwrap();
    assert!(is_alive(pid), "{started:?}");
    assert_eq!(started[0]["state"], "standalone");
    assert_eq!(services(own.path(), &["up", "zookeeper"]), started);
    assert_eq!(services(own.path(), &["status"]), started);
    assert_eq!(services(own.path(), &["down"]), Vec::<Value>::new());
    assert!(!is_alive(pid), "it runs on");
}

fn services(target: &Path, arguments: &[&str]) -> Vec<Value> {
    let output = Command::new(env!("CARGO_BIN_EXE_doyen-tasks"))
        .arg("services")
        .args(arguments)
        .arg("--json")
        .env("CARGO_TARGET_DIR", target)
        .output()
        .unwrap();
    let words = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {words}");
    let line: Value = serde_json::from_slice(&output.stdout).unwrap();
    line["services"].as_array().unwrap().clone()
}
