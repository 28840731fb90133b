//! `doyen-sim shrink`: the smallest schedule with the same failure, with its story and a test.

use super::measured::only_replayed;
use super::subject::Subject;
use super::{Exit, Outcome, ended, note, say, say_json};
use crate::backend::Backend;
use crate::judge::Verdict;
use crate::oracle::Violation;
use crate::run::expectation::UnmetExpectation;
use crate::run::failure_file;
use crate::run::origin::Origin;
use crate::run::report::{plain, standing};
use crate::run::reproduction::Reproduction;
use crate::run::trial::tried;
use crate::schedule::fairness;
use crate::schedule::model::{Expect, Schedule};
use crate::shrink::{ShrinkResult, shrink};
use crate::story;
use anyhow::{Context as _, Error, Result};
use clap::Args;
use indicatif::ProgressBar;
use serde_json::json;
use std::path::PathBuf;
use std::time::{Duration, Instant};

#[derive(Args, Clone, Debug)]
#[command(after_long_help = super::help::SHRINK)]
pub(super) struct Options {
    #[command(flatten)]
    subject: Subject,
    /// The file for the result. Default: NAME-shrunk.toml in the current folder.
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    /// The maximum number of runs.
    #[arg(long, value_name = "N", default_value_t = 2_000)]
    runs: u32,
    /// Print the result as one line of JSON on standard output.
    #[arg(long)]
    json: bool,
}

pub(super) fn run(options: &Options) -> Outcome {
    let (suite, schedule, header) = options.subject.read()?;
    let backend = options.subject.backend(&suite)?;
    let Some(violation) = violation(&*backend, &schedule)? else {
        let name = &schedule.name;
        note(&format!(
            "{name} violates no oracle: there is nothing to shrink"
        ));
        if let Some(header) = header {
            note(&Reproduction::new(header, Origin::record(&*backend, &schedule)).to_string());
        }
        return ended(standing(&schedule, &tried(&*backend, &schedule)));
    };
    let started = Instant::now();
    let shrunk = search(&*backend, &schedule, &violation, options.runs);
    let file = options
        .output
        .clone()
        .unwrap_or_else(|| PathBuf::from(format!("{}-shrunk.toml", plain(&schedule.name))));
    let mut smallest = with_time_to_converge(shrunk.schedule, &*backend, &violation);
    smallest.name = file.file_stem().unwrap_or_default().display().to_string();
    // It passes once the bug is fixed, and then serves as a regression test.
    smallest.expect = Expect::Pass;
    let found = self::violation(&*backend, &smallest)?.context("the shrunk schedule passes")?;
    smallest.story = story::tell(&smallest, &found);
    failure_file::write(&file, &smallest, &Origin::record(&*backend, &smallest))?;
    say(&story::test(&smallest));
    note(&format!(
        "{}\n{} runs in {:.1} s: faults {} → {}, requests {} → {}, servers {} → {}{}\nsaved to {}",
        smallest.story,
        shrunk.runs,
        started.elapsed().as_secs_f64(),
        schedule.faults.len(),
        smallest.faults.len(),
        schedule.workload.len(),
        smallest.workload.len(),
        schedule.servers.len(),
        smallest.servers.len(),
        if shrunk.ended_early {
            " (stopped at the limit of --runs)"
        } else {
            ""
        },
        file.display()
    ));
    if options.json {
        say_json(&json!({
            "oracle": violation.oracle,
            "fingerprint": violation.fingerprint,
            "runs": shrunk.runs,
            "faults_before": schedule.faults.len(),
            "faults": smallest.faults.len(),
            "asks": smallest.workload.len(),
            "servers": smallest.servers.len(),
            "file": file.display().to_string(),
        }));
    }
    Ok(Exit::Violation)
}

/// Shrinks a schedule that leads to the violation `first`. An expectation that failed is kept.
fn search(
    backend: &(dyn Backend + Sync),
    schedule: &Schedule,
    first: &Violation,
    runs_max: u32,
) -> ShrinkResult {
    let bar = ProgressBar::new_spinner();
    bar.enable_steady_tick(Duration::from_millis(200));
    let unmet = UnmetExpectation::of(first);
    let mut runs = 0_u64;
    let mut shrunk = shrink(schedule, runs_max, &mut |candidate| {
        let mut candidate = candidate.clone();
        if let Some(unmet) = unmet {
            if !unmet.applies_to(&candidate, schedule) {
                return false;
            }
            unmet.copy(schedule, &mut candidate);
        }
        runs = runs.saturating_add(1);
        bar.set_message(format!(
            "run {runs}: {} faults, {} requests, {} servers",
            candidate.faults.len(),
            candidate.workload.len(),
            candidate.servers.len()
        ));
        let found = violation(backend, &candidate).ok().flatten();
        found.is_some_and(|found| found.fingerprint == first.fingerprint)
    });
    bar.finish_and_clear();
    if let Some(unmet) = unmet {
        unmet.copy(schedule, &mut shrunk.schedule);
        note("the result keeps the failed expectation: check that a correct cluster can meet it");
    }
    shrunk
}

/// Extends the schedule by the time that a correct cluster needs to converge, if it still fails.
/// Shrinking left only enough time for the failure.
fn with_time_to_converge(
    smallest: Schedule,
    backend: &(dyn Backend + Sync),
    first: &Violation,
) -> Schedule {
    let mut longer = smallest.clone();
    longer.phases.end = fairness::end(&longer);
    let found = violation(backend, &longer).ok().flatten();
    match found {
        Some(found) if found.fingerprint == first.fingerprint => longer,
        _ => smallest,
    }
}

/// The violation that a schedule leads to: of an oracle, or of its `measures` or `never`.
pub(super) fn violation(
    backend: &(dyn Backend + Sync),
    schedule: &Schedule,
) -> Result<Option<Violation>> {
    if schedule.is_classic() {
        let why = "it is for the baseline, which no oracle judges";
        return Err(only_replayed(schedule, why));
    }
    match tried(backend, schedule).map_err(Error::msg)?.verdict {
        Verdict::Violation(violation) => Ok(Some(violation)),
        Verdict::Pass | Verdict::Undecided(_) => Ok(None),
    }
}
