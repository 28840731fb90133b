//! `selfcheck --planted --measure`: how many schedules a search needs to find a planted bug.

use super::planted::{CoreTime, chosen, passes_without_it};
use super::{Options, SearchName};
use crate::backend::direct::Direct;
use crate::cli::arguments::shard_of;
use crate::cli::run::cores;
use crate::cli::{Exit, Outcome, note, say_json};
use crate::guided::{Search, observe};
use crate::judge::Verdict;
use crate::run::runner::run_all;
use crate::run::trial::{Trial, trial};
use crate::schedule::generate::generate;
use crate::schedule::generate::profile::ValidProfile;
use crate::schedule::model::Schedule;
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

impl SearchName {
    const fn name(self) -> &'static str {
        match self {
            Self::Blind => "blind",
            Self::Guided => "guided",
        }
    }
}

pub(super) fn run(options: &Options) -> Outcome {
    let trials = options.trials.get();
    let all = 0..trials.saturating_mul(SEEDS_PER_TRIAL);
    let all = options.seeds.clone().unwrap_or(all);
    if all.end - all.start < trials {
        return Err(format!(
            "--seeds: {trials} trials need at least {trials} seeds"
        ));
    }
    let bugs = chosen(options)?;
    // Trial by trial, so that the output of an interrupted measurement covers every bug.
    let case = |number: u64| {
        let (searches, number) = (&options.measure, usize::try_from(number).ok()?);
        let search = *searches.get(number % searches.len())?;
        let bug = *bugs.get(number / searches.len() % bugs.len())?;
        let trial = (number / searches.len() / bugs.len()) as u64;
        Some((bug, search, shard_of(&all, (trial + 1, trials))))
    };
    let cases = trials.saturating_mul((bugs.len() * options.measure.len()) as u64);
    let jobs = options.jobs.map_or_else(cores, NonZeroUsize::get);
    let mut results: BTreeMap<_, Vec<Measurement>> = BTreeMap::new();
    let work = |number| case(number).map(|(bug, search, seeds)| measure(bug, search, seeds));
    run_all(0..cases, jobs, work, |number, result| {
        if let Some(((bug, search, seeds), result)) = case(number).zip(result) {
            let (name, how) = (bug.name(), search.name());
            note(&format!(
                "{name}, {how}, seeds {seeds:?}: {}",
                cell(&result)
            ));
            if options.json {
                say_json(&json!({
                    "bug": name,
                    "search": how,
                    "first_seed": seeds.start,
                    "schedules": result.schedules,
                    "found": result.found,
                    "core_seconds": result.core_time.as_secs_f64(),
                }));
            }
            results.entry((bug, search)).or_default().push(result);
        }
        true
    });
    note(&table(&results).to_string());
    note(
        "A trial marked > did not find its bug. It counts with its limit, so that mean is a lower bound.",
    );
    Ok(Exit::Passed)
}

fn measure(bug: Bug, search: SearchName, seeds: Range<u64>) -> Measurement {
    let (profile, started) = (ValidProfile::default(), CoreTime::start());
    let mut schedules = 0;
    let mut shows_bug = |schedule: &Schedule, trial: Option<Trial>| {
        schedules += 1;
        trial.is_some_and(|trial| matches!(trial.verdict, Verdict::Violation(_)))
            && passes_without_it(schedule, bug)
    };
    plant(Some(bug));
    let found = match search {
        SearchName::Blind => seeds
            .map(|seed| generate(seed, &profile))
            .any(|schedule| shows_bug(&schedule, trial(&Direct, &schedule).ok())),
        SearchName::Guided => {
            let mut search = Search::new(profile, seeds);
            loop {
                let batch = search.next_batch();
                let found = batch.iter().any(|schedule| {
                    let (result, features) = observe(schedule);
                    search.learn(schedule, features);
                    shows_bug(schedule, result.ok())
                });
                if found || batch.is_empty() {
                    break found;
                }
            }
        }
    };
    plant(None);
    Measurement {
        schedules,
        found,
        core_time: started.elapsed(),
    }
}

fn cell(result: &Measurement) -> String {
    format!(
        "{}{}",
        if result.found { "" } else { ">" },
        result.schedules
    )
}

/// A row for each bug and search, and one for each search over all bugs.
fn table(results: &BTreeMap<(Bug, SearchName), Vec<Measurement>>) -> Table {
    let mut table = Table::new();
    table.load_preset(comfy_table::presets::ASCII_MARKDOWN);
    table.set_header([
        "bug",
        "search",
        "found",
        "mean schedules",
        "ms a schedule",
        "trials",
    ]);
    let mut totals: BTreeMap<SearchName, Vec<Measurement>> = BTreeMap::new();
    for ((bug, search), trials) in results {
        totals.entry(*search).or_default().extend(trials);
        let mut sorted = trials.clone();
        sorted.sort_by_key(|trial| (trial.schedules, !trial.found));
        let cells: Vec<String> = sorted.iter().map(cell).collect();
        table.add_row(row(bug.name(), *search, trials, cells.join(" ")));
    }
    for (search, trials) in &totals {
        table.add_row(row("all", *search, trials, String::new()));
    }
    table
}

fn row(name: &str, search: SearchName, trials: &[Measurement], cells: String) -> [String; 6] {
    let found = trials.iter().filter(|trial| trial.found).count();
    let schedules: u64 = trials.iter().map(|trial| trial.schedules).sum();
    let time: Duration = trials.iter().map(|trial| trial.core_time).sum();
    let censored = if found < trials.len() { ">" } else { "" };
    [
        name.to_owned(),
        search.name().to_owned(),
        format!("{found} of {}", trials.len()),
        format!("{censored}{}", schedules / trials.len() as u64),
        format!("{:.1}", time.as_secs_f64() * 1e3 / schedules as f64),
        cells,
    ]
}
