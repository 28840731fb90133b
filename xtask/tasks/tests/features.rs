//! xtask and `doyen` agree on the features of their common dependencies, so each is compiled once.

use doyen_tests::running::run;
use doyen_tests::{Outcome, program};
use std::collections::BTreeSet;
use std::process::Command;

/// The two have no common crate that depends on these, except for procedural macros, whose builds of
/// `syn` and `proc-macro2` are separate.
const MAY_DIFFER: [&str; 4] = ["num-traits ", "proc-macro2 ", "syn ", "zip "];

/// Each crate that this package is built from, with its features.
fn crates_of(package: &str, edges: &str) -> Outcome<BTreeSet<(String, String)>> {
    let mut tree = Command::new(env!("CARGO"));
    tree.current_dir(program::root());
    tree.args(["tree", "--locked", "--edges", edges, "--prefix", "none"]);
    let text = run(tree.args(["--format", "{p}|{f}|", "--package", package]))?;
    let crates = text.lines().filter_map(|line| {
        let mut fields = line.split('|').map(str::to_owned);
        fields.next().zip(fields.next())
    });
    Ok(crates.collect())
}

#[test]
fn the_demo_compiles_no_dependency_twice() -> Outcome<()> {
    // What runs on the host has features of its own, which can hide a difference in the target's.
    compare("normal,no-proc-macro")?;
    compare("no-dev")
}

fn compare(edges: &str) -> Outcome<()> {
    let ours = crates_of("xtask", edges)?;
    let servers = crates_of("doyen", edges)?;
    assert!(ours.intersection(&servers).count() > 50, "{ours:?}");
    for (name, features) in ours.difference(&servers) {
        let wanted: Vec<_> = servers.iter().filter(|(other, _)| other == name).collect();
        assert!(
            wanted.is_empty() || MAY_DIFFER.iter().any(|start| name.starts_with(start)),
            "xtask has {name} with `{features}`, doyen has {wanted:?}: change xtask/tasks/Cargo.toml"
        );
    }
    Ok(())
}
