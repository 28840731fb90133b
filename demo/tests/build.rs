//! The demo builds only what it runs, and the tests reuse all of that.
#![allow(clippy::unwrap_used, reason = "a test reports a failure by panicking")]

use doyen_tests::running::run;
use serde_json::Value;
use std::collections::BTreeSet;
use std::process::Command;
use xtask::build;

/// What a call of Cargo would compile. The option is unstable, but the toolchain is pinned.
fn units(cargo: &mut Command) -> BTreeSet<String> {
    cargo
        .args(["--unit-graph", "-Zunstable-options"])
        .env("RUSTC_BOOTSTRAP", "1");
    let graph: Value = serde_json::from_str(&run(cargo).unwrap()).unwrap();
    let describe = |unit: &Value| {
        format!(
            "{} {} {}",
            unit["target"]["name"], unit["pkg_id"], unit["features"]
        )
    };
    graph["units"]
        .as_array()
        .unwrap()
        .iter()
        .map(describe)
        .collect()
}

#[test]
fn the_tests_reuse_the_demos_build() {
    let demo = units(&mut build::programs(&["doyen", "doyen-demo"]));
    let has = |name| {
        demo.iter()
            .any(|unit| unit.starts_with(&format!("\"{name}\"")))
    };
    assert!(has("doyen_core") && !has("doyen_sim") && !has("doyen-tasks"));
    for line in ["test", "test --workspace"] {
        let tests = units(build::cargo().args(line.split(' ')));
        let twice: Vec<_> = demo.difference(&tests).collect();
        assert!(
            twice.is_empty(),
            "`cargo {line}` compiles these again: {twice:#?}"
        );
    }
}
