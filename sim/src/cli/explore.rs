//! `doyen-sim explore`: runs every reachability graph of a small cluster under each variant, or
//! every partition with a second fault.

use super::arguments::parse_shard;
use super::experiment::{self, Experiment};
use super::{Outcome, note};
use crate::availability::measures::Snapshot;
use crate::lab::exploration::{self, Exploration};
use crate::lab::graph::Graph;
use crate::lab::second_faults::{self, Case, Outcomes};
use crate::lab::variant::Variant;
use crate::schedule::fairness;
use crate::schedule::model::{At, Schedule};
use crate::schedule::settings::config_of;
use anyhow::{Context as _, Result, bail};
use clap::Args;
use doyen_core::config::Times;
use std::path::PathBuf;

/// Five servers would have a million graphs.
const SERVERS_MAX: usize = 4;
const SECOND_FAULT_SERVERS_MAX: usize = 5;
/// With the time to form and to converge, a run must fit into the longest schedule.
const HOLD_MAX: At = At::from_secs(2_400);
/// The default hold lasts this many decisions, so that one can follow from another.
const DECISIONS: u32 = 3;

const EXAMPLES: &str = "Examples:
  doyen-sim explore --servers 3           68 graphs under the three strategies and classic
  doyen-sim explore --config site.conf    4,164 graphs under the settings of a server's file
  doyen-sim explore --second-fault --shard 1/7
                                          a seventh of all partitions with a second fault";

#[derive(Args, Debug)]
#[command(after_help = EXAMPLES, after_long_help = [EXAMPLES, super::help::EXPLORE].join("\n\n"))]
pub(super) struct Options {
    #[command(flatten)]
    experiment: experiment::Options,
    /// Explore clusters of two up to this many servers: 4 graphs on two, 64 on three, 4,096 on four.
    /// The default and the limit are 4, or 5 with `--second-fault`.
    #[arg(long, value_name = "N")]
    servers: Option<usize>,
    /// Instead of graphs, run every clean partition with a crash, a stall, an isolation or a store
    /// outage just before and after each timer of the split-brain resolver.
    #[arg(long)]
    second_fault: bool,
    /// Run only every N-th case of `--second-fault`, beginning with the I-th.
    #[arg(long, value_name = "I/N", value_parser = parse_shard, requires = "second_fault")]
    shard: Option<(u64, u64)>,
    /// How long links stay broken, like `120s`. Default: three times what the slowest variant needs
    /// to down a member; after a second fault, until the survivors must serve.
    #[arg(long, value_name = "TIME")]
    hold: Option<At>,
    /// Write runs.csv, summary.json and the smallest graph of each outcome to this folder.
    #[arg(long, value_name = "DIR", default_value = "doyen-sim-explore")]
    report: PathBuf,
}

impl Options {
    fn servers(&self, max: usize) -> Result<usize> {
        let servers = self.servers.unwrap_or(max);
        if !(2..=max).contains(&servers) {
            bail!("`--servers`: {servers} is not in 2..={max}");
        }
        Ok(servers)
    }
}

pub(super) fn run(options: &Options) -> Outcome {
    if options.second_fault {
        run_second_faults(options)
    } else {
        run_graphs(options)
    }
}

fn run_graphs(options: &Options) -> Outcome {
    let servers = options.servers(SERVERS_MAX)?;
    let mut experiment = Experiment::new(&options.experiment, &options.report)?;
    let hold = options
        .hold
        .unwrap_or_else(|| default_hold(&experiment.variants));
    check_hold(hold)?;
    let intact = |servers| Graph::intact(servers).schedule(At(1));
    check_formation(&experiment.variants, servers, intact)?;
    let graphs: Vec<Graph> = (2..=servers).flat_map(Graph::all).collect();
    let graph = |number| graphs[usize::try_from(number).unwrap_or(usize::MAX)];
    let rows = experiment.run(
        graphs.len() as u64,
        |number| graph(number).schedule(hold),
        |number, schedule, results| {
            let outcome = |result| exploration::Outcome::of(schedule, result);
            (graph(number), results.iter().map(outcome).collect())
        },
    )?;
    let variants = experiment.names();
    let exploration = Exploration { variants, rows };
    experiment.write("runs.csv", exploration.csv()?)?;
    for (variant, name) in exploration.variants.iter().enumerate() {
        for (outcome, graph) in exploration.smallest(variant) {
            if outcome != exploration::Outcome::Error {
                let command = experiment.save(&graph.schedule(hold), variant, outcome.name())?;
                note(&format!(
                    "smallest {} for {name}: {graph}\n  {command}",
                    outcome.name()
                ));
            }
        }
    }
    let graphs = exploration.rows.len();
    let runs = graphs * exploration.variants.len();
    let total = format!("{graphs} graphs, each held for {hold}; {runs} runs");
    experiment.finish(&exploration.table(), exploration.summary(), &[total])
}

fn run_second_faults(options: &Options) -> Outcome {
    let servers = options.servers(SECOND_FAULT_SERVERS_MAX)?;
    if options.experiment.names_classic() {
        bail!("`--second-fault` aims at timers that `classic` does not have: remove that variant");
    }
    let mut experiment = Experiment::new(&options.experiment, &options.report)?;
    experiment.variants.retain(|variant| !variant.is_classic());
    check_formation(&experiment.variants, servers, second_faults::intact)?;
    let times = common_times(&experiment.variants)?;
    let all: Vec<Case> = (2..=servers)
        .flat_map(|servers| Case::all(servers, &times))
        .collect();
    let (shard, shards) = options.shard.unwrap_or((1, 1));
    let chosen = (0..)
        .zip(&all)
        .filter(|(number, _)| number % shards == shard - 1);
    let cases: Vec<&Case> = chosen.map(|(_, case)| case).collect();
    let hold = |case: &Case| options.hold.map_or_else(|| case.hold(&times), At::duration);
    let Some(longest) = cases.iter().copied().map(hold).max() else {
        bail!(
            "shard {shard}/{shards} is empty: there are only {} cases",
            all.len()
        );
    };
    check_hold(At(0).after(longest))?;
    let case = |number| cases[usize::try_from(number).unwrap_or(usize::MAX)];
    let rows = experiment.run(
        cases.len() as u64,
        |number| case(number).schedule(&times, hold(case(number))),
        |number, schedule, results| {
            let outcome = |result| exploration::Outcome::of(schedule, result);
            (case(number), results.iter().map(outcome).collect())
        },
    )?;
    let outcomes = Outcomes {
        variants: experiment.names(),
        rows: rows.into_values().collect(),
    };
    experiment.write("runs.csv", outcomes.csv()?)?;
    let runs = outcomes.rows.len() * outcomes.variants.len();
    let total = format!(
        "{} of {} cases; {runs} runs",
        outcomes.rows.len(),
        all.len()
    );
    experiment.finish(&outcomes.table(), outcomes.summary(), &[total])
}

/// All variants run the same schedules, which are aimed at their timers.
fn common_times(variants: &[Variant]) -> Result<Times> {
    let base = second_faults::intact(2);
    let times = |variant: &Variant| fairness::slowest(&variant.apply(&base));
    let first = variants.first().map(times).unwrap_or_default();
    if let Some(other) = variants.iter().find(|variant| times(variant) != first) {
        bail!(
            "variant `{}` has other times than the first: run `--second-fault` once for each",
            other.name
        );
    }
    Ok(first)
}

fn check_hold(hold: At) -> Result<()> {
    if hold == At(0) || hold > HOLD_MAX {
        bail!("links would stay broken for {hold}: set `--hold` above 0s and up to {HOLD_MAX}");
    }
    Ok(())
}

fn default_hold(variants: &[Variant]) -> At {
    let base = Graph::intact(2).schedule(At(1));
    let decisions = variants.iter().filter_map(|variant| {
        let config = config_of(&variant.apply(&base), None).ok()?;
        let times = config.times();
        Some(times.unreachable_after() + times.stable_after + times.downing_delay())
    });
    let hold = decisions.max().unwrap_or_default() * DECISIONS;
    At(0).after(hold).rounded_up()
}

/// Outcomes mean nothing unless the cluster has formed when the links break.
fn check_formation(
    variants: &[Variant],
    servers: usize,
    intact: fn(usize) -> Schedule,
) -> Result<()> {
    for variant in variants {
        for servers in 2..=servers {
            let schedule = variant.apply(&intact(servers));
            let context = || format!("variant `{}`", variant.name);
            let timeline = variant.run(&schedule).with_context(context)?.timeline;
            if !Snapshot::before(&timeline, timeline.from).whole {
                bail!(
                    "{}: {servers} servers have not formed a cluster at {}, when the links break: \
                     remove the setting that delays or limits joining",
                    context(),
                    timeline.from
                );
            }
        }
    }
    Ok(())
}
