//! The book's tables that `doyen-sim` prints. They take minutes, so only `ci --full` checks them.

use super::Steps;
use anyhow::{Result, bail, ensure};
use doyen_tests::program;
use std::path::Path;
use std::process::{Command, Stdio};

const PAGE: &str = "docs/src/simulation/compare.md";

/// Verbs whose default output is a table in that page.
const VERBS: [&str; 2] = ["compare", "explore"];

pub(super) fn check(steps: &mut Steps, simulator: &Path) -> Result<()> {
    let check = |verb| steps.step(&format!("long: {verb}"), || check_table(simulator, verb));
    super::first_failure(VERBS.map(check))
}

/// Runs a verb, which also checks its runs with the oracles, and compares its table with the book's.
fn check_table(simulator: &Path, verb: &str) -> Result<()> {
    let report = program::target().join(format!("doyen-sim-{verb}"));
    let mut command = Command::new(simulator);
    command.arg(verb).arg("--report").arg(report);
    let output = command.stderr(Stdio::inherit()).output()?;
    ensure!(
        output.status.success(),
        "`doyen-sim {verb}`: {}",
        output.status
    );
    let table = String::from_utf8_lossy(&output.stdout);
    if std::fs::read_to_string(program::root().join(PAGE))?.contains(&*table) {
        return Ok(());
    }
    bail!(
        "{PAGE} is out of date: put in this table, and update the text and chart beside it\n{table}"
    )
}
