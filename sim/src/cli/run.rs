//! `doyen-sim run`: generated schedules, or a suite, on every core.

use super::arguments::{parse_seeds, parse_shard, parse_time, shard_of};
use super::site_config::{require_seed, suite_with};
use super::{
    BackendName, Exit, Outcome, backend_name, backend_of, note, remark, say_json, schedule_of,
};
use crate::coverage::CoveragePoint;
use crate::run::report::{Counts, Report, Tried, summary};
use crate::run::runner::run_all;
use crate::run::suite::{Suite, Work, swept};
use crate::run::trial::tried;
use clap::Args;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use std::io::IsTerminal;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// How many failures are printed. The others are only in the report.
const FAILURES_PRINTED_MAX: u64 = 10;
/// The run stops after this many failures, since each is saved to disk.
const FAILURES_MAX: u64 = 100;
/// Seeds when neither command nor suite names any.
const SEEDS: Range<u64> = 0..1_000;
/// From this many schedules on, every coverage point must be reached.
const FULL_COVERAGE_FROM: u64 = 10_000;

/// Signals within this time of the first count as one.
const AT_ONCE: Duration = Duration::from_secs(1);

#[derive(Args, Clone, Debug)]
pub(super) struct Options {
    /// Seed range A..B (B excluded). Default: the suite's, or 0..1000.
    #[arg(long, value_name = "A..B", value_parser = parse_seeds)]
    seeds: Option<Range<u64>>,
    /// The simulator backend. Default: the suite's, or direct.
    #[arg(long = "backend", alias = "engine", value_name = "BACKEND", value_enum)]
    engine: Option<BackendName>,
    /// The number of threads. Default: one for each core.
    #[arg(long, value_name = "N")]
    jobs: Option<NonZeroUsize>,
    /// Start no new schedule after this time: `90s`, `10m`, `2h`. Without a seed range, run until
    /// then.
    #[arg(long = "for", value_name = "TIME", value_parser = parse_time)]
    for_: Option<Duration>,
    /// Run only part I of N equal parts of the seeds, counting from 1.
    #[arg(long, value_name = "I/N", value_parser = parse_shard)]
    shard: Option<(u64, u64)>,
    /// A suite file: settings, fault weights, seeds and named schedules.
    #[arg(long, value_name = "FILE")]
    suite: Option<PathBuf>,
    /// A server's configuration file. Generated schedules get its settings, its number of servers
    /// and its kind of store. Needs the `doyen` program.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Run this schedule once for each crash point: a kill, a pause or a lost response at each of
    /// its store operations and effects.
    #[arg(long, value_name = "FILE|SEED", conflicts_with_all = ["seeds", "shard"])]
    sweep: Option<String>,
    /// Write junit.xml, summary.json and the failing schedules to this folder. Default: only the
    /// schedules, to ./doyen-sim-failures.
    #[arg(long, value_name = "DIR")]
    report: Option<PathBuf>,
    /// Print the summary as one line of JSON, even if standard output is a terminal.
    #[arg(long)]
    json: bool,
}

pub(super) fn run(options: &Options) -> Outcome {
    if let Some(what) = &options.sweep {
        require_seed(what, options.config.as_deref())?;
    }
    let suite = suite_with(options.suite.as_deref(), options.config.as_deref())?;
    let options = &Options {
        for_: time_limit(options, &suite)?,
        ..options.clone()
    };
    let engine = backend_of(backend_name(options.engine, &suite)?)?;
    let work = work_of(options, &suite)?;
    let jobs = options.jobs.map_or_else(cores, NonZeroUsize::get);
    let stopped = stop_flag()?;
    let mut report = Report::new(engine.name(), options.report.clone())?;
    let started = Instant::now();
    let mut failure = None;
    let bar = progress_bar(&work, options);
    run_all(
        0..work.len(),
        jobs,
        |number| {
            let schedule = work.schedule(number)?;
            let result = tried(&*engine, &schedule);
            Some((schedule, result))
        },
        |_, tried: Option<Tried>| {
            match tried.map_or(Ok(None), |tried| report.add(&tried)) {
                Ok(Some(text)) if failures(report.counts()) <= FAILURES_PRINTED_MAX => {
                    bar.suspend(|| note(&text));
                }
                Ok(_) => {}
                Err(error) => failure = Some(error),
            }
            show(&bar, report.counts(), started, options.for_);
            let in_time = options.for_.is_none_or(|bound| started.elapsed() < bound);
            let goes_on = in_time && !stopped.load(Ordering::Relaxed);
            failure.is_none() && goes_on && failures(report.counts()) < FAILURES_MAX
        },
    );
    bar.finish_and_clear();
    if stopped.load(Ordering::Relaxed) {
        note("stopped by a signal: the summary covers the schedules that have run");
    }
    if failures(report.counts()) >= FAILURES_MAX {
        note(&format!("stopped after {FAILURES_MAX} failures"));
    }
    match failure {
        Some(error) => Err(error),
        None => end(options, &suite, report, started.elapsed(), jobs),
    }
}

/// The schedules to run. Prints the warnings for named schedules.
fn work_of(options: &Options, suite: &Suite) -> Result<Work, String> {
    if let Some(what) = &options.sweep {
        return Ok(Work::of(swept(&schedule_of(what, suite)?)?));
    }
    let work = Work::new(suite, seeds_of(options, suite)?)?;
    for schedule in work.named() {
        remark(&schedule.name, schedule);
    }
    let waiting = work.waiting();
    if waiting > 0 {
        note(&format!(
            "{waiting} named schedules wait for a feature that does not exist yet and are skipped"
        ));
    }
    Ok(work)
}

/// A flag that the first SIGINT or SIGTERM sets, so that a long run still writes its report. A
/// second signal exits, unless it comes at once, as with `timeout`.
pub(super) fn stop_flag() -> Result<Arc<AtomicBool>, String> {
    let stopped = Arc::new(AtomicBool::new(false));
    let told = stopped.clone();
    let mut first: Option<Instant> = None;
    let handled = ctrlc::set_handler(move || {
        told.store(true, Ordering::Relaxed);
        if first.get_or_insert_with(Instant::now).elapsed() >= AT_ONCE {
            std::process::exit(130);
        }
    });
    handled.map_err(|error| format!("signals: {error}"))?;
    Ok(stopped)
}

/// Writes the report and prints the summary.
fn end(options: &Options, suite: &Suite, report: Report, took: Duration, jobs: usize) -> Outcome {
    let counts = report.counts();
    let missing = never(suite, &report);
    let line = summary(&report, took, jobs, &missing);
    report.finish(&suite.name, took, &line, &missing)?;
    note(&format!(
        "{} schedules, {} simulated seconds in {:.1} s ({} a second): {} violations, {} undecided, \
         {} errors",
        counts.trials,
        counts.simulated.as_secs(),
        took.as_secs_f64(),
        line["seeds_per_second"],
        counts.violations,
        counts.undecided,
        counts.faults,
    ));
    for point in &missing {
        note(&format!(
            "required coverage point never reached: {} ({})",
            point.word(),
            point.sentence()
        ));
    }
    if options.json || !std::io::stdout().is_terminal() {
        say_json(&line);
    }
    Ok(match counts {
        counts if counts.faults > 0 => Exit::Fault,
        counts if counts.violations > 0 || !missing.is_empty() => Exit::Violation,
        counts if counts.undecided > 0 => Exit::Undecided,
        _ => Exit::Passed,
    })
}

/// The required coverage points that were never reached.
fn never(suite: &Suite, report: &Report) -> Vec<CoveragePoint> {
    let all = report.counts().trials >= FULL_COVERAGE_FROM;
    let needed = |point: &CoveragePoint| match &suite.sometimes {
        Some(things) => things.contains(point),
        None => all,
    };
    report.sometimes().never().filter(needed).collect()
}

/// The number of schedules that are reported, including undecided ones.
const fn failures(counts: Counts) -> u64 {
    let wrong = counts.violations.saturating_add(counts.faults);
    wrong.saturating_add(counts.undecided)
}

/// The time limit of the command, or else of the suite.
fn time_limit(options: &Options, suite: &Suite) -> Result<Option<Duration>, String> {
    let of_suite = suite.for_.as_deref().map(parse_time).transpose();
    let of_suite = of_suite.map_err(|error| format!("suite {}: for: {error}", suite.name))?;
    Ok(options.for_.or(of_suite))
}

fn seeds_of(options: &Options, suite: &Suite) -> Result<Range<u64>, String> {
    let named = match (&options.seeds, &suite.seeds) {
        (Some(seeds), _) => Some(seeds.clone()),
        (None, Some(text)) => Some(parse_seeds(text)?),
        (None, None) => None,
    };
    let all = match (named, options.for_) {
        (Some(seeds), _) => seeds,
        (None, Some(_)) => 0..u64::MAX / 2,
        (None, None) => SEEDS,
    };
    Ok(options
        .shard
        .map_or(all.clone(), |shard| shard_of(&all, shard)))
}

/// One thread for each core.
pub(super) fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, NonZeroUsize::get)
}

fn progress_bar(work: &Work, options: &Options) -> ProgressBar {
    let length = options
        .for_
        .map_or(work.len(), |bound| bound.as_secs().max(1));
    let bar = ProgressBar::with_draw_target(Some(length), ProgressDrawTarget::stderr_with_hz(5));
    let style = ProgressStyle::with_template("{wide_bar} {percent}% {msg}");
    if let Ok(style) = style {
        bar.set_style(style);
    }
    bar
}

fn show(bar: &ProgressBar, counts: Counts, started: Instant, bound: Option<Duration>) {
    let elapsed = started.elapsed();
    bar.set_position(if bound.is_some() {
        elapsed.as_secs()
    } else {
        counts.trials
    });
    let millis = u64::try_from(elapsed.as_millis())
        .unwrap_or(u64::MAX)
        .max(1);
    let per_second = counts.trials.saturating_mul(1_000).checked_div(millis);
    bar.set_message(format!(
        "{} schedules, {}/s, {} failed",
        counts.trials,
        per_second.unwrap_or_default(),
        failures(counts)
    ));
}
