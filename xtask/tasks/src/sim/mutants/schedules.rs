//! Runs the corpus, and seeds of the suites that aim at the cluster, in the mutated simulator.

use super::child;
use super::stage::{BASELINE_LIMIT, Coverage, Kill, Runner};
use super::workspace::{CORPUS, Workspace};
use anyhow::{Result, bail};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

/// Suites in `sim/suites`, each with the number of its first seeds that run.
const SUITES: [(&str, u64); 6] = [
    ("crowds", 10),
    ("damage", 20),
    ("default", 50),
    ("lasting", 30),
    ("strategies", 50),
    ("unknown-outcomes", 30),
];

/// The result of one schedule, as `doyen-sim mutant` prints it.
#[derive(Default, Deserialize)]
struct Run {
    failure: Option<String>,
    events: usize,
    reached: BTreeSet<usize>,
}

pub(super) struct Schedules {
    pub(super) simulator: PathBuf,
    /// The folder that the names are relative to.
    pub(super) root: PathBuf,
}

/// Each is `FILE` or `SUITE:SEED`.
pub(super) fn names(workspace: &Workspace) -> Vec<String> {
    let corpus = workspace
        .paths_in(CORPUS)
        .filter(|path| path.ends_with(".toml"));
    let seeds = SUITES.iter().flat_map(|(suite, count)| {
        (0..*count).map(move |seed| format!("sim/suites/{suite}.toml:{seed}"))
    });
    corpus.cloned().chain(seeds).collect()
}

impl Schedules {
    async fn simulate(
        &self,
        mutant: Option<usize>,
        cases: &[&str],
        limit: Duration,
    ) -> Result<Vec<Run>> {
        let mut command = child::limited(&self.simulator, limit);
        command.current_dir(&self.root).arg("mutant");
        command.args(mutant.map(|number| format!("--on={number}")));
        let output = command.args(cases).output().await?;
        let lines = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
        let mut runs: Vec<Run> = lines.collect::<Result<_, _>>()?;
        if child::has_crashed(output.status) {
            runs.push(Run {
                failure: Some("crash".to_owned()),
                ..Run::default()
            });
        } else if !output.status.success() {
            let printed = String::from_utf8_lossy(&output.stderr);
            bail!("the simulator failed, {}: {printed}", output.status);
        }
        Ok(runs)
    }
}

impl Runner for Schedules {
    async fn cover(&self, case: &str) -> Result<Option<Coverage>> {
        let mut runs = self.simulate(None, &[case], BASELINE_LIMIT).await?;
        let passed = runs.pop().filter(|run| run.failure.is_none());
        Ok(passed.map(|run| Coverage {
            reached: run.reached,
            cost: Some(run.events),
        }))
    }

    async fn run(&self, mutant: usize, cases: &[&str], limit: Duration) -> Result<Option<Kill>> {
        let runs = self.simulate(Some(mutant), cases, limit).await?;
        Ok(runs.into_iter().zip(cases).find_map(|(run, &case)| {
            Some(Kill {
                case: case.to_owned(),
                by: run.failure?,
            })
        }))
    }
}
