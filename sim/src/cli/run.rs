//! `doyen-sim run`: generated schedules, or a suite, on every core.

use super::arguments::{parse_seeds, parse_shard, parse_time, shard_of};
use super::site_config::{SiteConfig, require_seed};
use super::{
    BackendName, Exit, Outcome, backend_name, backend_of, note, remark, say_json, schedule_of,
};
use crate::backend::Backend;
use crate::fnv::fnv;
use crate::run::build_id::BuildId;
use crate::run::manifest::{Manifest, Stop, Totals, version};
use crate::run::origin::Origin;
use crate::run::report::{Counts, Report, TrialRecord, summary};
use crate::run::runner::run_all;
use crate::run::suite::{Suite, Work, swept};
use crate::run::trial::tried;
use anyhow::{Context as _, Error, Result};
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
pub(super) const FAILURES_PRINTED_MAX: u64 = 10;
/// The run stops after this many failures, since each is saved to disk.
const FAILURES_MAX: u64 = 100;
/// Seeds when neither command nor suite names any.
const SEEDS: Range<u64> = 0..1_000;
/// Seeds of a run that only a time limit ends.
const ENDLESS: Range<u64> = 0..u64::MAX / 2;
/// How often progress is printed where no bar can be drawn, as in a CI log.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);

/// Signals within this time of the first count as one.
const AT_ONCE: Duration = Duration::from_secs(1);

#[derive(Args, Clone, Debug)]
#[command(after_long_help = super::help::RUN)]
pub(super) struct Options {
    /// Seed range A..B (B excluded). Default: the suite's, or 0..1000.
    #[arg(long, value_name = "A..B", value_parser = parse_seeds)]
    seeds: Option<Range<u64>>,
    /// The simulator backend. Default: the suite's, or direct.
    #[arg(long = "backend", alias = "engine", value_name = "BACKEND", value_enum)]
    backend: Option<BackendName>,
    /// The number of threads. Default: one for each core.
    #[arg(long, value_name = "N")]
    jobs: Option<NonZeroUsize>,
    /// Start no new schedule after this time: `90s`, `10m`, `2h`. Without a seed range, run until
    /// then.
    #[arg(long = "for", value_name = "TIME", value_parser = parse_time)]
    for_: Option<Duration>,
    /// Run only part I of N equal parts of the seeds, counting from 1. `merge` joins the reports,
    /// and checks the required coverage of the whole.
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
    /// List all checks with how often they were judged, not only those that were excused.
    #[arg(long)]
    checks: bool,
    /// Print the summary as one line of JSON, even if standard output is a terminal.
    #[arg(long)]
    json: bool,
}

pub(super) fn run(options: &Options) -> Outcome {
    if let Some(what) = &options.sweep {
        require_seed(what, options.config.as_deref())?;
    }
    let read = options.suite.as_deref().map(Suite::read_with_checks);
    let (mut suite, judged) = read.transpose().map_err(Error::msg)?.unwrap_or_default();
    let site = options
        .config
        .as_deref()
        .map(SiteConfig::read)
        .transpose()?;
    if let Some(site) = &site {
        site.apply(&mut suite);
    }
    let options = &Options {
        for_: time_limit(options, &suite)?,
        ..options.clone()
    };
    let backend = backend_of(backend_name(options.backend, &suite)?)?;
    let all_seeds = seeds_of(options, &suite)?;
    let shard = options.shard.unwrap_or((1, 1));
    let seeds = shard_of(&all_seeds, shard);
    let work = work_of(options, &suite, seeds.clone())?;
    let mut manifest = Manifest {
        version: version(),
        build: Some(BuildId::current()),
        suite: suite.name.clone(),
        suite_hash: suite_hash(&suite, &judged, &work),
        judged,
        coverage: suite.sometimes.clone(),
        config: site.as_ref().map(SiteConfig::values),
        all_seeds,
        seeds,
        shard: options.shard,
        jobs: options.jobs.map_or_else(cores, NonZeroUsize::get),
        stopped: None,
        named: Totals::default(),
        generated: Totals::default(),
    };
    let interrupted = stop_flag()?;
    let mut report = Report::new(backend.name(), options.report.clone()).map_err(Error::msg)?;
    let mut progress = Progress::new(&work, options.for_);
    let stop = run_work(
        &*backend,
        &work,
        &mut manifest,
        &mut report,
        &mut |counts, text| {
            progress.show(counts, text);
            if interrupted.load(Ordering::Relaxed) {
                Some(Stop::Signal)
            } else if failures(counts) >= FAILURES_MAX {
                Some(Stop::TooManyFailures)
            } else {
                progress.is_time_up().then_some(Stop::TimeLimit)
            }
        },
    );
    let took = progress.finish();
    let stop = stop?.filter(|_| report.counts().trials < work.len());
    note(&report.sometimes().checks.table(options.checks));
    note_stop(stop);
    // Without a seed range, the time limit is how the run is meant to end.
    let is_timed = manifest.all_seeds == ENDLESS && manifest.named.schedules == named_count(&work);
    manifest.stopped = stop.filter(|stop| !(is_timed && *stop == Stop::TimeLimit));
    conclude(report, &manifest, took, options.json)
}

fn note_stop(stop: Option<Stop>) {
    match stop {
        Some(Stop::Signal) => {
            note("stopped by a signal: the summary covers the schedules that have run");
        }
        Some(Stop::TooManyFailures) => note(&format!("stopped after {FAILURES_MAX} failures")),
        Some(Stop::TimeLimit) | None => {}
    }
}

/// Runs schedules into the report and the manifest. After each, `observe` gets the counts and the
/// text of a failure, and may stop the run.
fn run_work(
    backend: &(dyn Backend + Sync),
    work: &Work,
    manifest: &mut Manifest,
    report: &mut Report,
    observe: &mut dyn FnMut(Counts, Option<&str>) -> Option<Stop>,
) -> Result<Option<Stop>> {
    let mut stop = Ok(None);
    run_all(
        0..work.len(),
        manifest.jobs,
        |number| {
            let schedule = work.schedule(number)?;
            let result = tried(backend, &schedule);
            let tried = (schedule, result);
            Some((Origin::of_failure(backend, &tried), tried))
        },
        |number, tried: Option<(Option<Origin>, TrialRecord)>| {
            let is_named = number < named_count(work);
            let totals = if is_named {
                &mut manifest.named
            } else {
                &mut manifest.generated
            };
            let added = tried.map_or(Ok(None), |(origin, tried)| {
                report.add_to(totals, &tried, origin, is_named)
            });
            let counts = report.counts();
            let is_printed = failures(counts) <= FAILURES_PRINTED_MAX;
            stop = added.map(|text| observe(counts, text.as_deref().filter(|_| is_printed)));
            matches!(stop, Ok(None))
        },
    );
    stop
}

fn named_count(work: &Work) -> u64 {
    work.named().len() as u64
}

/// Equal for two runs of one version if the same seeds mean the same work, wherever the files are.
fn suite_hash(suite: &Suite, judged: &[String], work: &Work) -> String {
    let content = (&suite.profile, &suite.sometimes, work.named());
    format!("{:016x}", fnv(&format!("{content:?}{}", judged.join(","))))
}

/// The schedules to run. Prints the warnings for named schedules.
fn work_of(options: &Options, suite: &Suite, seeds: Range<u64>) -> Result<Work> {
    if let Some(what) = &options.sweep {
        let schedules = swept(&schedule_of(what, suite)?).map_err(Error::msg)?;
        return Ok(Work::of(schedules));
    }
    let work = Work::new(suite, seeds).map_err(Error::msg)?;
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
pub(super) fn stop_flag() -> Result<Arc<AtomicBool>> {
    let stopped = Arc::new(AtomicBool::new(false));
    let flag = stopped.clone();
    let mut first: Option<Instant> = None;
    let handled = ctrlc::set_handler(move || {
        flag.store(true, Ordering::Relaxed);
        if first.get_or_insert_with(Instant::now).elapsed() >= AT_ONCE {
            std::process::exit(130);
        }
    });
    handled.context("signals")?;
    Ok(stopped)
}

/// Writes the report and prints the summary.
pub(super) fn conclude(
    mut report: Report,
    manifest: &Manifest,
    took: Duration,
    json: bool,
) -> Outcome {
    let counts = report.counts();
    let never = report.sometimes().never();
    let missing: Vec<_> = never.filter(|point| manifest.requires(*point)).collect();
    let not_judged = if manifest.is_partial() {
        Vec::new()
    } else {
        report.require_judged(&manifest.judged)
    };
    let mut line = summary(&report, took, manifest.jobs, &missing);
    line["run"] = serde_json::json!(manifest);
    report
        .finish(&manifest.suite, took, &line, &missing)
        .map_err(Error::msg)?;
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
    for sentence in &not_judged {
        note(sentence);
    }
    let is_covered = missing.is_empty() && not_judged.is_empty();
    if manifest.is_partial() {
        note("this is one shard: `doyen-sim merge` joins the reports and checks their coverage");
    }
    if json || !std::io::stdout().is_terminal() {
        say_json(&line);
    }
    Ok(match counts {
        counts if counts.faults > 0 => Exit::Fault,
        counts if counts.violations > 0 || !is_covered => Exit::Violation,
        counts if counts.undecided > 0 => Exit::Undecided,
        _ => Exit::Passed,
    })
}

/// The number of schedules that are reported, including undecided ones.
const fn failures(counts: Counts) -> u64 {
    let wrong = counts.violations.saturating_add(counts.faults);
    wrong.saturating_add(counts.undecided)
}

/// The time limit of the command, or else of the suite.
fn time_limit(options: &Options, suite: &Suite) -> Result<Option<Duration>> {
    let of_suite = suite.for_.as_deref().map(parse_time).transpose();
    let of_suite = of_suite.with_context(|| format!("suite {}: for", suite.name))?;
    Ok(options.for_.or(of_suite))
}

/// The seeds of all shards together.
fn seeds_of(options: &Options, suite: &Suite) -> Result<Range<u64>> {
    if options.sweep.is_some() {
        return Ok(0..0);
    }
    let named = match (&options.seeds, &suite.seeds) {
        (Some(seeds), _) => Some(seeds.clone()),
        (None, Some(text)) => Some(parse_seeds(text)?),
        (None, None) => None,
    };
    Ok(match (named, options.for_) {
        (Some(seeds), _) => seeds,
        (None, Some(_)) => ENDLESS,
        (None, None) => SEEDS,
    })
}

/// One thread for each core.
pub(super) fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, NonZeroUsize::get)
}

/// A progress bar on a terminal, and elsewhere a line now and then.
struct Progress {
    bar: ProgressBar,
    started: Instant,
    time_limit: Option<Duration>,
    printed: Instant,
}

impl Progress {
    fn new(work: &Work, time_limit: Option<Duration>) -> Self {
        let length = time_limit.map_or(work.len(), |limit| limit.as_secs().max(1));
        let target = ProgressDrawTarget::stderr_with_hz(5);
        let bar = ProgressBar::with_draw_target(Some(length), target);
        if let Ok(style) = ProgressStyle::with_template("{wide_bar} {percent}% {msg}") {
            bar.set_style(style);
        }
        Self {
            bar,
            started: Instant::now(),
            time_limit,
            printed: Instant::now(),
        }
    }

    fn show(&mut self, counts: Counts, failure: Option<&str>) {
        if let Some(text) = failure {
            self.bar.suspend(|| note(text));
        }
        let elapsed = self.started.elapsed();
        let position = self.time_limit.map_or(counts.trials, |_| elapsed.as_secs());
        let per_second = u128::from(counts.trials) * 1_000 / elapsed.as_millis().max(1);
        let schedules = counts.trials;
        let failed = failures(counts);
        let message = format!("{schedules} schedules, {per_second}/s, {failed} failed");
        if self.bar.is_hidden() && self.printed.elapsed() >= PROGRESS_INTERVAL {
            self.printed = Instant::now();
            note(&message);
        }
        self.bar.set_position(position);
        self.bar.set_message(message);
    }

    fn is_time_up(&self) -> bool {
        let elapsed = self.started.elapsed();
        self.time_limit.is_some_and(|limit| elapsed >= limit)
    }

    /// Removes the bar, and returns how long the run took.
    fn finish(self) -> Duration {
        self.bar.finish_and_clear();
        self.started.elapsed()
    }
}
