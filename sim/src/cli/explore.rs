//! `doyen-sim explore`: runs every reachability graph of a small cluster under each variant.

use super::experiment::{self, Experiment};
use super::{Outcome, note};
use crate::availability::measures::Snapshot;
use crate::lab::exploration::{self, Exploration};
use crate::lab::graph::Graph;
use crate::lab::variant::Variant;
use crate::schedule::model::At;
use crate::schedule::settings::config_of;
use anyhow::{Context as _, Result, bail};
use clap::Args;
use clap::builder::RangedU64ValueParser;
use std::path::PathBuf;

/// Five servers would have a million graphs.
const SERVERS_MAX: u64 = 4;
/// With the time to form and to converge, a run must fit into the longest schedule.
const HOLD_MAX: At = At::from_secs(2_400);
/// The default hold lasts this many decisions, so that one can follow from another.
const DECISIONS: u32 = 3;

const EXAMPLES: &str = "Examples:
  doyen-sim explore --servers 3           68 graphs under the three strategies and classic
  doyen-sim explore --config site.conf    4,164 graphs under the settings of a server's file";

#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct Options {
    #[command(flatten)]
    experiment: experiment::Options,
    /// Explore clusters of two up to this many servers: 4 graphs on two, 64 on three, 4,096 on four.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = RangedU64ValueParser::<usize>::new().range(2..=SERVERS_MAX))]
    servers: usize,
    /// How long links stay broken, like `120s`. Default: three times what the slowest variant needs
    /// to down a member.
    #[arg(long, value_name = "TIME")]
    hold: Option<At>,
    /// Write runs.csv, summary.json and the smallest graph of each outcome to this folder.
    #[arg(long, value_name = "DIR", default_value = "doyen-sim-explore")]
    report: PathBuf,
}

pub(super) fn run(options: &Options) -> Outcome {
    let mut experiment = Experiment::new(&options.experiment, &options.report)?;
    let hold = options
        .hold
        .unwrap_or_else(|| default_hold(&experiment.variants));
    if hold == At(0) || hold > HOLD_MAX {
        bail!("links would stay broken for {hold}: set `--hold` above 0s and up to {HOLD_MAX}");
    }
    check_formation(&experiment.variants, options.servers)?;
    let graphs: Vec<Graph> = (2..=options.servers).flat_map(Graph::all).collect();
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

fn default_hold(variants: &[Variant]) -> At {
    let base = Graph::intact(2).schedule(At(1));
    let decisions = variants.iter().filter_map(|variant| {
        let config = config_of(&variant.apply(&base), None).ok()?;
        let times = config.times();
        Some(times.detection + times.stable_after + times.witness_delay)
    });
    let hold = decisions.max().unwrap_or_default() * DECISIONS;
    At(u64::try_from(hold.as_micros()).unwrap_or(u64::MAX)).rounded_up()
}

/// Outcomes mean nothing unless the cluster has formed when the links break.
fn check_formation(variants: &[Variant], servers: usize) -> Result<()> {
    for variant in variants {
        for servers in 2..=servers {
            let schedule = variant.apply(&Graph::intact(servers).schedule(At(1)));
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
