//! `bench backfill`: many runs that start at once, and wait for their turn.

use super::script::{ScriptRunner, Way};
use crate::bench::machine::Machine;
use crate::bench::spark::{end, start_with};
use crate::bench::stats::{Times, rounded};
use crate::say::{self, Step};
use crate::{BenchCommon, Verdict, python};
use anyhow::Result;
use clap::Args;
use doyen_tests::program::build_doyen;
use futures_util::TryStreamExt;
use futures_util::stream::FuturesUnordered;
use serde_json::Map;

const SETTINGS: &str = "spark.master = \"local[4]\"\ndoyen.runs.max-per-server = auto\n";

const HELP: &str = "\
Method:
It runs the script of `bench application`, each time in a new JVM, on one server that starts one \
run for each of its cores. Times are from the command to its exit, and every run's output is \
checked.

Fields of --json:
`alone_ms`: one run on the idle server.
`first_ms`, `last_ms`: the first and the last to end of `runs` runs that start at once.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = HELP)]
pub(crate) struct Options {
    #[command(flatten)]
    common: BenchCommon,
    /// How many runs start at once.
    #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u32).range(1..=500))]
    runs: u32,
}

/// # Errors
/// PySpark is not there, or a run fails.
pub(crate) async fn run(options: Options) -> Result<Verdict> {
    let python = python::spark_python()?;
    let (cluster, _) = start_with(&options.common, Some(&python), SETTINGS).await?;
    let doyen = build_doyen(options.common.profile.into())?;
    let site = ScriptRunner::new(doyen, cluster.api(0).client().url(""), &python)?;
    let machine = Machine::before();
    let alone = say::step("one run alone", site.time(Way::Cold)).await?;
    let step = Step::begin(format!("{} runs at once", options.runs));
    let mut runs: FuturesUnordered<_> = (0..options.runs).map(|_| site.time(Way::Cold)).collect();
    let mut times = Times::default();
    while let Some(took) = runs.try_next().await? {
        times.add(took);
        step.progress(&format!("{} have ended", times.len()));
    }
    step.done("");
    let mut result = Map::new();
    result.insert("runs".to_owned(), options.runs.into());
    result.insert("alone_ms".to_owned(), rounded(alone).into());
    result.insert("first_ms".to_owned(), times.json(0));
    result.insert("last_ms".to_owned(), times.json(100));
    end(cluster, machine, &options.common, result).await
}
