//! `doyen-sim search`: guided search, on every core.

use super::arguments::{parse_seeds, parse_time};
use super::run::{cores, stop_flag};
use super::site_config::suite_with;
use super::{BackendName, Exit, Outcome, backend_name, note, plant, remark, say_json};
use crate::backend::Backend;
use crate::backend::direct::Direct;
use crate::guided::{Features, Search, observe};
use crate::run::report::{Report, plain, summary};
use crate::run::runner::run_all;
use crate::run::suite::{Suite, read_schedule, schedule_files, write_schedule};
use crate::run::trial::Trial;
use crate::schedule::check::SEED_MAX;
use crate::schedule::model::Schedule;
use clap::Args;
use indicatif::ProgressBar;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The number of schedules when the command names neither seeds nor a time.
const SCHEDULES: u64 = 10_000;
/// The search stops after this many failures. Later ones mostly have the same causes.
const FAILURES_MAX: u64 = 20;
/// Known schedules run in batches of this size, so that a signal need not wait for all of them.
const KNOWN_BATCH: usize = 256;

#[derive(Args, Clone, Debug)]
pub(super) struct Options {
    /// Seed range A..B (B excluded). Each seed generates or mutates one schedule. Default: 10,000
    /// seeds, starting after the last one in the corpus.
    #[arg(long, value_name = "A..B", value_parser = parse_seeds)]
    seeds: Option<Range<u64>>,
    /// Stop after this time: `90s`, `10m`, `2h`. Without a seed range, search until then.
    #[arg(long = "for", value_name = "TIME", value_parser = parse_time)]
    for_: Option<Duration>,
    /// The number of threads. It does not affect which schedules run. Default: one for each core.
    #[arg(long, value_name = "N")]
    jobs: Option<NonZeroUsize>,
    /// A suite file. The search uses its profile, and starts from its named schedules.
    #[arg(long, value_name = "FILE")]
    suite: Option<PathBuf>,
    /// A server's configuration file. Generated schedules get its settings, its number of servers
    /// and its kind of store. Needs the `doyen` program.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Start from the schedules in this folder, and add each schedule that reaches new behaviour.
    #[arg(long, value_name = "DIR")]
    corpus: Option<PathBuf>,
    /// Write junit.xml, summary.json and the failing schedules to this folder. Default: only the
    /// schedules, to ./doyen-sim-failures.
    #[arg(long, value_name = "DIR")]
    report: Option<PathBuf>,
    /// Search with this planted bug turned on. Needs a build with the feature `planted`.
    #[arg(long, value_name = "NAME")]
    bug: Option<String>,
    /// Print the summary as one line of JSON, even if standard output is a terminal.
    #[arg(long)]
    json: bool,
}

pub(super) fn run(options: &Options) -> Outcome {
    let suite = suite_with(options.suite.as_deref(), options.config.as_deref())?;
    if backend_name(None, &suite)? != BackendName::Direct {
        let name = &suite.name;
        return Err(format!(
            "suite {name}: `search` needs `backend = \"direct\"`"
        ));
    }
    plant(options.bug.as_deref())?;
    let known = known_schedules(&suite, options.corpus.as_deref())?;
    let seeds = seeds_of(options, &known);
    note(&format!(
        "starting at seed {} from {} known schedules",
        seeds.start,
        known.len()
    ));
    let mut search = Search::new(suite.profile()?, seeds);
    let mut report = Report::new(Direct.name(), options.report.clone())?;
    let jobs = options.jobs.map_or_else(cores, NonZeroUsize::get);
    let (stopped, started) = (stop_flag()?, Instant::now());
    let bar = ProgressBar::new_spinner();
    let mut known = known.chunks(KNOWN_BATCH);
    let mut failures = 0;
    while failures < FAILURES_MAX
        && !stopped.load(Ordering::Relaxed)
        && options.for_.is_none_or(|limit| started.elapsed() < limit)
    {
        let (batch, corpus) = match known.next() {
            Some(batch) => (batch.to_vec(), None),
            None => (search.next_batch(), options.corpus.as_deref()),
        };
        if batch.is_empty() {
            break;
        }
        let results = run_batch(&batch, jobs, options.bug.as_deref());
        for (schedule, (result, features)) in batch.into_iter().zip(results) {
            let is_new = search.learn(&schedule, features);
            if let Some(folder) = corpus.filter(|_| is_new) {
                save(folder, &schedule)?;
            }
            if let Some(text) = report.add(&(schedule, result))? {
                bar.suspend(|| note(&text));
                failures += 1;
                if failures == FAILURES_MAX {
                    bar.suspend(|| note(&format!("stopped after {FAILURES_MAX} failures")));
                    break;
                }
            }
        }
        let (schedules, features) = (report.counts().trials, search.features());
        bar.set_message(format!(
            "{schedules} schedules, {features} features, {failures} failed"
        ));
    }
    bar.finish_and_clear();
    let took = started.elapsed();
    let mut line = summary(&report, took, jobs, &[]);
    line["features"] = search.features().into();
    end(options, &suite, report, took, &line)
}

/// Writes the report and prints the summary.
fn end(options: &Options, suite: &Suite, report: Report, took: Duration, line: &Value) -> Outcome {
    let counts = report.counts();
    report.finish(&suite.name, took, line, &[])?;
    note(&format!(
        "{} schedules reached {} features in {took:.1?}: {} violations, {} undecided, {} errors",
        counts.trials, line["features"], counts.violations, counts.undecided, counts.faults,
    ));
    if options.json || !std::io::stdout().is_terminal() {
        say_json(line);
    }
    Ok(match counts {
        counts if counts.faults > 0 => Exit::Fault,
        counts if counts.violations > 0 => Exit::Violation,
        counts if counts.undecided > 0 => Exit::Undecided,
        _ => Exit::Passed,
    })
}

/// Runs the schedules in parallel, and returns their results in order.
fn run_batch(
    batch: &[Schedule],
    jobs: usize,
    bug: Option<&str>,
) -> impl Iterator<Item = (Result<Trial, String>, Features)> + use<> {
    let mut results = BTreeMap::new();
    let work = |number: u64| {
        let schedule = batch.get(usize::try_from(number).ok()?)?;
        // A bug is planted for one thread.
        plant(bug).ok().map(|()| observe(schedule))
    };
    let jobs = jobs.min(batch.len());
    run_all(0..batch.len() as u64, jobs, work, |number, result| {
        results.insert(number, result);
        true
    });
    results.into_values().flatten()
}

/// The suite's named schedules and those of the corpus. Creates the corpus if it does not exist.
fn known_schedules(suite: &Suite, corpus: Option<&Path>) -> Result<Vec<Schedule>, String> {
    let mut known = suite.named()?;
    if let Some(folder) = corpus {
        std::fs::create_dir_all(folder).map_err(|error| {
            format!("--corpus {}: {error}; expected a folder", folder.display())
        })?;
        for file in schedule_files(folder)? {
            known.push(read_schedule(&file)?);
        }
    }
    known.retain(|schedule| !schedule.waits());
    for schedule in &known {
        remark(&schedule.name, schedule);
    }
    Ok(known)
}

/// The seeds of the command, or else those after the last one that made a known schedule.
fn seeds_of(options: &Options, known: &[Schedule]) -> Range<u64> {
    let seed = |schedule: &Schedule| {
        let (origin, seed) = schedule.name.split_once('-')?;
        let seed = seed.parse::<u64>().ok().filter(|seed| *seed < SEED_MAX);
        seed.filter(|_| matches!(origin, "seed" | "mutant"))
    };
    let first = known
        .iter()
        .filter_map(seed)
        .max()
        .map_or(0, |last| last + 1);
    let count = options.for_.map_or(SCHEDULES, |_| SEED_MAX);
    let default = first..first.saturating_add(count).min(SEED_MAX);
    options.seeds.clone().unwrap_or(default)
}

/// Adds a schedule to the corpus. The rename keeps a killed search from leaving half a file.
fn save(folder: &Path, schedule: &Schedule) -> Result<(), String> {
    let file = folder.join(format!("{}.toml", plain(&schedule.name)));
    let partial = file.with_extension("partial");
    write_schedule(&partial, schedule)?;
    std::fs::rename(&partial, &file).map_err(|error| format!("{}: {error}", file.display()))
}
