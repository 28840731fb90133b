//! `doyen-sim compare`: runs several variants over the same schedules.

use super::arguments::parse_seeds;
use super::experiment::{self, Experiment, note_ignored, problem};
use super::{Exit, Outcome, note, remark, say};
use crate::availability::measures::Measures;
use crate::classic;
use crate::lab::comparison::{Cell, Comparison, MEASURES, Row, WORST_OF};
use crate::lab::variant::applied;
use crate::lab::{chart, scenarios};
use crate::run::suite::{Suite, Work};
use crate::schedule::check::SERVERS_MAX;
use crate::schedule::generate::profile::Between;
use crate::schedule::model::Schedule;
use anyhow::{Error, Result, bail};
use clap::Args;
use clap::builder::RangedU64ValueParser;
use std::ops::Range;
use std::path::PathBuf;

/// Seeds when neither command nor suite names any.
const SEEDS: Range<u64> = 0..1_000;
/// Quantiles need the measures of all runs in memory.
const SCHEDULES_MAX: u64 = 1_000_000;

const EXAMPLES: &str = "Examples:
  doyen-sim compare                                               the three strategies and classic
  doyen-sim compare --variant doyen --variant stable-after=5s     what one setting changes
  doyen-sim compare --config today.conf --config planned.conf     two configuration files
  doyen-sim compare --seeds 7..8 --variant classic --timeline     what happens in one schedule

Differences are against the first variant.";

#[derive(Args, Debug)]
#[command(after_help = EXAMPLES, after_long_help = [EXAMPLES, super::help::COMPARE].join("\n\n"))]
pub(super) struct Options {
    /// Schedule files, or folders of them. Default: generated scenarios of one to three crashes,
    /// pauses, partitions and store outages.
    #[arg(value_name = "FILE|DIR", conflicts_with_all = ["seeds", "suite", "servers"])]
    files: Vec<PathBuf>,
    #[command(flatten)]
    experiment: experiment::Options,
    /// Seed range A..B (B excluded). Default: the suite's, or 0..1000.
    #[arg(long, value_name = "A..B", value_parser = parse_seeds)]
    seeds: Option<Range<u64>>,
    /// The number of servers in generated schedules. Default: the seed nodes of `--config`, the
    /// suite's range, or 2 to 5.
    #[arg(long, value_name = "N", value_parser = RangedU64ValueParser::<usize>::new().range(2..=SERVERS_MAX as u64))]
    servers: Option<usize>,
    /// Take the schedules of this suite, as `run` does, instead of the scenarios.
    #[arg(long, value_name = "FILE")]
    suite: Option<PathBuf>,
    /// Write runs.csv, summary.json, chart.svg and the worst schedules to this folder.
    #[arg(long, value_name = "DIR", default_value = "doyen-sim-compare")]
    report: PathBuf,
    /// For a single schedule, print what happens under each variant instead of writing a report.
    #[arg(long, conflicts_with_all = ["json", "report"])]
    timeline: bool,
}

/// The schedules of a comparison.
enum Schedules {
    /// Seeds, and the number of servers if it is fixed.
    Scenarios(Range<u64>, Option<usize>),
    Suite(Box<Work>),
}

impl Schedules {
    fn new(options: &Options, experiment: &Experiment) -> Result<Self> {
        if !options.files.is_empty() {
            let corpus = options.files.clone();
            return Self::of_suite(
                &Suite {
                    corpus,
                    ..Suite::default()
                },
                0..0,
            );
        }
        let servers = match options.servers {
            Some(servers) => Some(servers),
            None => experiment.site_servers()?,
        };
        let Some(file) = &options.suite else {
            if let Some(servers) = servers.filter(|servers| !(2..=SERVERS_MAX).contains(servers)) {
                bail!(
                    "scenarios have 2 to {SERVERS_MAX} servers, but the configuration has {servers}: \
                     choose a size with `--servers`"
                );
            }
            return Ok(Self::Scenarios(
                options.seeds.clone().unwrap_or(SEEDS),
                servers,
            ));
        };
        let mut suite = Suite::read(file).map_err(Error::msg)?;
        if suite.engine.as_ref().is_some_and(|name| name != "direct") || suite.for_.is_some() {
            note(
                "the suite's `backend` and `for` do not apply: `compare` runs every seed on the direct backend",
            );
        }
        if let Some(servers) = servers.and_then(|servers| u32::try_from(servers).ok()) {
            suite.profile.servers = Between::new(servers, servers);
        }
        // The variants choose the strategy, and their limits may leave no room for a load.
        // The baseline has neither resets nor a search for lost drivers.
        for feature in ["strategies", "overload", "resets", "lost-drivers"] {
            suite.profile.weights.entry(feature.to_owned()).or_insert(0);
        }
        let seeds = match (&options.seeds, &suite.seeds) {
            (None, Some(text)) => parse_seeds(text)?,
            (seeds, _) => seeds.clone().unwrap_or(SEEDS),
        };
        Self::of_suite(&suite, seeds)
    }

    fn of_suite(suite: &Suite, seeds: Range<u64>) -> Result<Self> {
        let work = Work::new(suite, seeds).map_err(Error::msg)?;
        for schedule in work.named() {
            remark(&schedule.name, schedule);
        }
        if work.waiting() > 0 {
            note(&format!(
                "{} schedules are marked as waiting and are skipped",
                work.waiting()
            ));
        }
        Ok(Self::Suite(Box::new(work)))
    }

    fn len(&self) -> u64 {
        match self {
            Self::Scenarios(seeds, _) => seeds.end - seeds.start,
            Self::Suite(work) => work.len(),
        }
    }

    fn get(&self, number: u64) -> Schedule {
        match self {
            Self::Scenarios(seeds, servers) => scenarios::generate(seeds.start + number, *servers),
            Self::Suite(work) => work.schedule(number).expect("the number is below `len`"),
        }
    }
}

pub(super) fn run(options: &Options) -> Outcome {
    let mut experiment = Experiment::new(&options.experiment, &options.report)?;
    let schedules = Schedules::new(options, &experiment)?;
    match schedules.len() {
        0 => {
            bail!("there is no schedule to run: expected files that end in `.toml`");
        }
        1 if options.timeline => return Ok(print_timelines(&experiment, &schedules.get(0))),
        count if options.timeline => {
            bail!(
                "`--timeline` shows one schedule, not {count}: name one file, or one seed like `--seeds 7..8`"
            );
        }
        count if count > SCHEDULES_MAX => {
            bail!("{count} schedules: the limit is {SCHEDULES_MAX}; use fewer seeds");
        }
        _ => {}
    }
    let rows = experiment.run(
        schedules.len(),
        |number| schedules.get(number),
        |_, schedule, results| Row {
            schedule: schedule.name.clone(),
            servers: schedule.servers.len(),
            cells: results.iter().map(Cell::of).collect(),
        },
    )?;
    let variants = experiment.names();
    report(&experiment, &schedules, &Comparison { variants, rows })
}

fn report(experiment: &Experiment, schedules: &Schedules, comparison: &Comparison) -> Outcome {
    experiment.write("runs.csv", comparison.csv()?)?;
    experiment.write("chart.svg", chart::svg(comparison)?)?;
    for (variant, name) in comparison.variants.iter().enumerate() {
        for measure in &WORST_OF {
            if let Some((number, value)) = comparison.worst(variant, measure) {
                let schedule = schedules.get(number);
                let command = experiment.save(&schedule, variant, &schedule.name)?;
                note(&format!(
                    "worst for {name}, {} = {value}:\n  {command}",
                    measure.title
                ));
            }
        }
    }
    let mut lines = Vec::new();
    for (name, runs) in comparison.not_recovered() {
        lines.push(format!(
            "{name} had not recovered at the end of {runs} schedules; their times count up to that end"
        ));
    }
    let ran = comparison.rows.len();
    let compared = comparison.compared();
    let unformed = comparison.unformed();
    if unformed > 0 {
        lines.push(format!(
            "in {unformed} schedules the first fault came before the cluster had formed, so their times include its start"
        ));
    }
    if compared < ran {
        lines.push(format!(
            "{} schedules are excluded for all variants, after a violation or an error",
            ran - compared
        ));
    }
    lines.push(format!("{compared} schedules compared"));
    let table = if compared > 0 {
        comparison.table()
    } else {
        String::new()
    };
    experiment.finish(&table, comparison.summary(), &lines)
}

/// Prints the changes and the measures of one schedule under each variant.
fn print_timelines(experiment: &Experiment, base: &Schedule) -> Exit {
    let mut exit = Exit::Passed;
    let variants = &experiment.variants;
    for (variant, schedule) in variants.iter().zip(applied(variants, base)) {
        say(&format!("{} under {}", base.name, variant.name));
        if variant.is_classic() {
            note_ignored(classic::ignored(&schedule));
        }
        let result = variant.run(&schedule);
        if let Ok(run) = &result {
            for (at, change) in &run.timeline.changes {
                say(&format!(
                    "{:>10}  {}",
                    at.to_string(),
                    change.describe(&schedule)
                ));
            }
            let measures = Measures::of(&run.timeline);
            let values =
                MEASURES.map(|measure| format!("{} = {}", measure.title, measure.of(&measures)));
            say(&format!("{}\n", values.join("\n")));
        }
        if let Some((status, why)) = problem(&result) {
            note(&why);
            exit = exit.max(status);
        }
    }
    exit
}
