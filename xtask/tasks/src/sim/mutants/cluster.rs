//! `--cluster`: every mutant of the cluster is killed by a unit test or a schedule, or is explained.
//!
//! | stage | cases | of those that reach it, a mutant gets |
//! | --- | --- | --- |
//! | unit tests | those in `core/src/cluster`, `core/src/tests` (without three slow modules of the job server) and `core/tests/datadriven.rs` | all, fastest first; an explained mutant 500 (`--max-tests`) |
//! | simulator, for the survivors | the corpus and 190 seeds of six suites, with all oracles | the 40 with the fewest events (`--max-schedules`) |
//!
//! The case that found a mutant in the last run goes first, so a first run takes much longer than
//! later ones. The part `mutants` of `ci --full` runs this.

use super::harmless::{self, HarmlessList, key};
use super::mutation::Mutation;
use super::schedules::{self, Schedules};
use super::select;
use super::stage::{Kill, Runner, Stage};
use super::unit_tests::UnitTests;
use super::workspace::{Program, Workspace};
use crate::{Verdict, say};
use anyhow::{Context, Result};
use clap::Args;
use doyen_tests::program;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::num::NonZeroUsize;
use std::path::PathBuf;

const MODULE: &str = "core/src/cluster";

#[derive(Args, Debug)]
#[group(skip)]
pub(super) struct Options {
    /// Run all mutants of core/src/cluster against unit tests, and the rest against the simulator.
    /// Each survivor must be explained in core/tests/harmless-mutants.toml.
    #[arg(long, conflicts_with_all = ["sample", "seed", "max_seeds"])]
    pub(super) cluster: bool,
    /// Run only the mutants that survived their last run, or have never run.
    #[arg(long, requires = "cluster")]
    survivors: bool,
    /// Give an explained mutant the N cheapest unit tests that reach it. Any other gets all.
    #[arg(long, value_name = "N", default_value_t = 500, requires = "cluster")]
    max_tests: usize,
    /// Give each mutant the N cheapest schedules that reach it. With 0, no simulator is built.
    #[arg(long, value_name = "N", default_value_t = 40, requires = "cluster")]
    max_schedules: usize,
}

#[derive(Serialize)]
struct Mutant<'a> {
    #[serde(skip)]
    number: usize,
    #[serde(flatten)]
    mutation: &'a Mutation,
    #[serde(flatten)]
    kill: Option<Kill>,
    /// How many tests and schedules reach it, in the stages that it came to.
    reached: usize,
    /// Why it is harmless.
    reason: Option<&'a str>,
}

/// How each mutant was killed in its last run, by [`key`].
struct History {
    file: PathBuf,
    kills: BTreeMap<String, Kill>,
}

impl History {
    /// Without a readable file, a run only takes longer.
    fn read(file: PathBuf) -> Self {
        let json = fs::read(&file).unwrap_or_default();
        let kills = serde_json::from_slice(&json).unwrap_or_default();
        Self { file, kills }
    }

    fn save(&self, mutants: &[Mutant<'_>]) -> Result<()> {
        let mut kills = self.kills.clone();
        for mutant in mutants {
            match &mutant.kill {
                Some(kill) => kills.insert(key(mutant.mutation), kill.clone()),
                None => kills.remove(&key(mutant.mutation)),
            };
        }
        fs::write(&self.file, serde_json::to_vec(&kills)?)?;
        Ok(())
    }
}

struct Run<'a> {
    mutants: Vec<Mutant<'a>>,
    history: History,
    jobs: NonZeroUsize,
    /// The cases that fail without a mutant.
    failing: Vec<String>,
}

impl Run<'_> {
    /// Gives each living mutant up to `max` of these cases. Returns how many were killed.
    async fn stage(
        &mut self,
        runner: impl Runner,
        cases: Vec<String>,
        max: impl Fn(&Mutant<'_>) -> usize,
    ) -> Result<usize> {
        let title = format!("run {} cases without a mutant", cases.len());
        let stage = &say::step(title, Stage::new(runner, cases, self.jobs)).await?;
        for case in &stage.failing {
            say::note(format!("{case} fails without a mutant, and is skipped"));
            self.failing.push(case.clone());
        }
        let alive: Vec<_> = self
            .mutants
            .iter_mut()
            .filter(|it| it.kill.is_none())
            .collect();
        let count = alive.len();
        let kills = &self.history.kills;
        let max = &max;
        let searches = stream::iter(alive.into_iter().zip(1..)).map(|(mutant, place)| async move {
            let last = kills.get(&key(mutant.mutation));
            mutant.reached += stage.reach(mutant.number);
            mutant.kill = stage.search(mutant.number, max(mutant), last).await?;
            let fate = match &mutant.kill {
                Some(Kill { case, by }) => format!("found by {by} in {case}"),
                None => format!("survived, reached in {} cases", mutant.reached),
            };
            say::note(format!("{place}/{count} {}: {fate}", mutant.mutation));
            anyhow::Ok(usize::from(mutant.kill.is_some()))
        });
        let killed: Vec<_> = searches
            .buffer_unordered(self.jobs.get())
            .try_collect()
            .await?;
        self.history.save(&self.mutants)?;
        Ok(killed.into_iter().sum())
    }
}

pub(super) async fn run(options: &super::Options, jobs: NonZeroUsize) -> Result<Verdict> {
    let Options {
        survivors,
        max_tests,
        max_schedules,
        ..
    } = options.cluster;
    let list = program::root().join(harmless::FILE);
    let list = fs::read_to_string(&list).with_context(|| list.display().to_string())?;
    let harmless = HarmlessList::parse(&list)?;
    let workspace = Workspace::read()?;
    let history = History::read(workspace.target.join("kills.json"));
    // All are compiled whatever is selected, so that the build is reused.
    let all = workspace.mutations(MODULE)?;
    let mut selected: BTreeSet<_> = select(all.clone(), &options.only)?
        .iter()
        .map(key)
        .collect();
    selected.retain(|key| !survivors || !history.kills.contains_key(key));
    let mutants = all.iter().enumerate().map(|(number, mutation)| Mutant {
        number,
        mutation,
        kill: None,
        reached: 0,
        reason: harmless.reason(mutation),
    });
    let (mutants, skipped) = mutants.partition(|it| selected.contains(&key(it.mutation)));
    let mut run = Run {
        mutants,
        history,
        jobs,
        failing: Vec::new(),
    };

    let build = workspace.build_all(Program::UnitTests, &all);
    let program = say::step(
        format!("compile {} mutants into the tests", all.len()),
        build,
    )
    .await?;
    let tests = UnitTests { program };
    let names = tests.names().await?;
    let max = |mutant: &Mutant<'_>| mutant.reason.map_or(usize::MAX, |_| max_tests);
    let by_tests = run.stage(tests, names, max).await?;
    if max_schedules > 0 && by_tests < run.mutants.len() {
        let build = workspace.build_all(Program::QuickSimulator, &all);
        let simulator = say::step("compile them into the simulator", build).await?;
        let runner = Schedules {
            simulator,
            root: workspace.copy.clone(),
        };
        run.stage(runner, schedules::names(&workspace), |_| max_schedules)
            .await?;
    }

    let alive = run
        .mutants
        .iter()
        .chain(&skipped)
        .filter(|it| it.kill.is_none());
    let stale = harmless.stale(alive.map(|it| it.mutation));
    let (verdict, mut summary) = report(&run.mutants, by_tests, &stale, &run.failing);
    if options.json {
        summary["possible"] = all.len().into();
        say::json(&summary);
    }
    Ok(verdict)
}

/// Prints what is to be done and the totals. Returns the verdict and the JSON summary.
fn report(
    mutants: &[Mutant<'_>],
    by_tests: usize,
    stale: &[String],
    failing: &[String],
) -> (Verdict, serde_json::Value) {
    let list = harmless::FILE;
    let (finds, survivors): (Vec<_>, Vec<_>) = mutants.iter().partition(|it| it.kill.is_some());
    let unexplained: Vec<_> = survivors.iter().filter(|it| it.reason.is_none()).collect();
    for Mutant { mutation, .. } in &unexplained {
        let line = harmless::template(mutation);
        say::line(format!(
            "{mutation} survived: test it, or explain it in {list}:\n  {line}"
        ));
    }
    for line in stale {
        say::line(format!(
            "{line} is killed or gone: delete its line in {list}"
        ));
    }
    say::line(format!(
        "{} mutants: {by_tests} found by unit tests, {} by the simulator, {} explained, \
         {} unexplained; {} stale lines, {} cases fail without a mutant",
        mutants.len(),
        finds.len() - by_tests,
        survivors.len() - unexplained.len(),
        unexplained.len(),
        stale.len(),
        failing.len(),
    ));
    let summary = json!({
        "sampled": mutants.len(),
        "found": finds.len(),
        "found_by_tests": by_tests,
        "unexplained": unexplained.len(),
        "stale": stale,
        "failing_cases": failing,
        "survivors": survivors,
        "finds": finds,
    });
    let is_good = unexplained.is_empty() && stale.is_empty() && failing.is_empty();
    (Verdict::of(is_good), summary)
}

#[cfg(test)]
mod tests {
    use super::super::mutation::Survey;
    use super::*;

    /// An unexplained survivor, a stale line, and a failing case.
    #[test]
    fn each_problem_fails_the_run() {
        let mutation = &Survey::of("a.rs", "fn f() { g(); }").unwrap().mutations[0];
        let passes = |reason, stale: &[String], failing: &[String]| {
            let survivor = Mutant {
                number: 0,
                mutation,
                kill: None,
                reached: 1,
                reason,
            };
            matches!(report(&[survivor], 0, stale, failing).0, Verdict::Good)
        };
        let some = ["x".to_owned()];
        assert!(passes(Some("a shortcut"), &[], &[]));
        assert!(!passes(None, &[], &[]));
        assert!(!passes(Some("a shortcut"), &some, &[]));
        assert!(!passes(Some("a shortcut"), &[], &some));
    }
}
