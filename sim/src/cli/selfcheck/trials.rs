//! `selfcheck --planted --trials`: how many schedules it takes to find a planted bug.

use super::Options;
use super::planted::chosen;
use super::search::{CoreTime, passes_without_it};
use crate::backend::direct::Direct;
use crate::cli::arguments::shard_of;
use crate::cli::run::cores;
use crate::cli::{Exit, Outcome, note, say_json};
use crate::judge::Verdict;
use crate::run::runner::run_all;
use crate::run::trial::trial;
use crate::schedule::generate::generate;
use crate::schedule::generate::profile::ValidProfile;
use anyhow::bail;
use comfy_table::Table;
use doyen_core::planted::{Bug, plant};
use serde_json::json;
use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::time::Duration;

/// The seeds of each trial when the command names none.
const SEEDS_PER_TRIAL: u64 = 2_500;

/// One search for one bug.
#[derive(Clone, Copy, Debug)]
struct Measurement {
    /// The schedules that were run, including the one that found the bug.
    schedules: u64,
    /// False if the seeds were used up first: the trial is censored.
    found: bool,
    core_time: Duration,
}

pub(super) fn run(options: &Options, trials: u64) -> Outcome {
    let all = 0..trials.saturating_mul(SEEDS_PER_TRIAL);
    let all = options.seeds.clone().unwrap_or(all);
    if all.end - all.start < trials {
        bail!("--seeds: {trials} trials need at least {trials} seeds");
    }
    let bugs = chosen(options)?;
    let count = bugs.len() as u64;
    // Trial by trial, so that the output of an interrupted measurement covers every bug.
    let work = |number: u64| {
        let bug = *bugs.get(usize::try_from(number % count).ok()?)?;
        let seeds = shard_of(&all, (number / count + 1, trials));
        Some((bug, seeds.clone(), measure(bug, seeds)))
    };
    let jobs = options.jobs.map_or_else(cores, NonZeroUsize::get);
    let mut results: BTreeMap<Bug, Vec<Measurement>> = BTreeMap::new();
    run_all(0..trials.saturating_mul(count), jobs, work, |_, result| {
        if let Some((bug, seeds, result)) = result {
            note(&format!(
                "{}, seeds {seeds:?}: {}",
                bug.name(),
                cell(&result)
            ));
            if options.json {
                say_json(&json!({
                    "bug": bug.name(),
                    "first_seed": seeds.start,
                    "schedules": result.schedules,
                    "found": result.found,
                    "core_seconds": result.core_time.as_secs_f64(),
                }));
            }
            results.entry(bug).or_default().push(result);
        }
        true
    });
    note(&table(results).to_string());
    note(
        "A trial marked > did not find its bug. A mean marked > includes one, and is a lower bound.",
    );
    Ok(Exit::Passed)
}

fn measure(bug: Bug, seeds: Range<u64>) -> Measurement {
    let profile = ValidProfile::default();
    let started = CoreTime::start();
    let shows_bug = |seed: &u64| {
        let schedule = generate(*seed, &profile);
        trial(&Direct, &schedule).is_ok_and(|trial| matches!(trial.verdict, Verdict::Violation(_)))
            && passes_without_it(&schedule, bug)
    };
    plant(Some(bug));
    let found = seeds.clone().find(shows_bug);
    plant(None);
    Measurement {
        schedules: found.map_or(seeds.end, |seed| seed + 1) - seeds.start,
        found: found.is_some(),
        core_time: started.elapsed(),
    }
}

fn cell(result: &Measurement) -> String {
    let censored = if result.found { "" } else { ">" };
    format!("{censored}{}", result.schedules)
}

fn table(results: BTreeMap<Bug, Vec<Measurement>>) -> Table {
    let mut table = Table::new();
    table.load_style(comfy_table::presets::ASCII_MARKDOWN);
    table.set_header(["bug", "found", "mean schedules", "ms a schedule", "trials"]);
    for (bug, mut trials) in results {
        trials.sort_by_key(|trial| (trial.schedules, !trial.found));
        let found = trials.iter().filter(|trial| trial.found).count();
        let schedules: u64 = trials.iter().map(|trial| trial.schedules).sum();
        let time: Duration = trials.iter().map(|trial| trial.core_time).sum();
        let censored = if found < trials.len() { ">" } else { "" };
        table.add_row([
            bug.name().to_owned(),
            format!("{found} of {}", trials.len()),
            format!("{censored}{}", schedules / trials.len() as u64),
            format!("{:.1}", time.as_secs_f64() * 1e3 / schedules as f64),
            trials.iter().map(cell).collect::<Vec<_>>().join(" "),
        ]);
    }
    table
}
