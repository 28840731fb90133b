//! `bench application`: a script from its command to its exit, under `spark-submit` and in the
//! ways of `doyen run`.

pub(crate) mod backfill;
mod script;

use super::machine::Machine;
use super::spare::{wait_for_spare, without_pool};
use super::spark::{delete, end, start_with};
use super::stats::{Times, rounded};
use crate::say::Step;
use crate::{BenchCommon, Verdict, python};
use anyhow::Result;
use clap::Args;
use doyen_tests::program::build_doyen;
use script::{CONTEXT, ScriptRunner, Way};
use serde_json::Map;

const POOL: &str = "spark.master = \"local[4]\"\ndoyen.spares.bench.applications = 1\n";

const HELP: &str = "\
Method:
It uses Spark 3.5.6 with a local master, and one server. Contexts start with class data sharing. \
The script writes and aggregates Parquet. Times are medians, from the command to its exit.

Fields of --json:
`bare_ms`: under spark-submit, without the UI.
`cold_ms`: under `doyen run`, in a new JVM.
`warm_ms`: in a spare's JVM.
`shared_ms`: in a context that has run it before.
`project_ms`: there, as a project that requires one local wheel.
`project_first_ms`: the project's first run, which uploads it and installs the wheel.
`cold_ratio`, `warm_ratio`, `shared_ratio`, `project_ratio`: against `bare_ms`.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = HELP)]
pub(crate) struct Options {
    #[command(flatten)]
    common: BenchCommon,
    /// How often the script runs in each way.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
}

/// # Errors
/// PySpark is not there, or a run fails or goes another way than it should.
pub(crate) async fn run(options: Options) -> Result<Verdict> {
    let python = python::spark_python()?;
    let (cluster, _) = start_with(&options.common, Some(&python), POOL).await?;
    let api = cluster.api(0);
    let doyen = build_doyen(options.common.profile.into())?;
    let site = ScriptRunner::new(doyen, api.client().url(""), &python)?;
    let step = Step::begin("start a spare and a shared context, and use the context once");
    wait_for_spare(&api).await?;
    api.create_context(CONTEXT, &[]).await?.expect(&[200])?;
    site.time(Way::Shared).await?;
    let first_of_project = site.time(Way::Project).await?;
    step.done("");
    let machine = Machine::before();
    let mut ways = [Way::Bare, Way::Cold, Way::Shared, Way::Project, Way::Warm]
        .map(|way| (way, Times::default()));
    let step = Step::begin(format!(
        "run the script {} times in each way",
        options.rounds
    ));
    for _ in 0..options.rounds {
        // No spare starts while another way is measured.
        wait_for_spare(&api).await?;
        for (way, times) in &mut ways {
            times.add(site.time(*way).await?);
        }
    }
    step.done("");
    let bare = ways[0].1.percentile(50);
    let mut result = Map::new();
    result.insert(
        "project_first_ms".to_owned(),
        rounded(first_of_project).into(),
    );
    for (way, times) in &ways {
        let name = format!("{way:?}").to_lowercase();
        result.insert(format!("{name}_ms"), times.json(50));
        if *way != Way::Bare {
            let ratio = times.percentile(50).zip(bare);
            let ratio = ratio.map(|(own, bare)| rounded(own / bare));
            result.insert(format!("{name}_ratio"), ratio.into());
        }
    }
    delete(&api, CONTEXT).await?;
    let cluster = without_pool(cluster).await?;
    end(cluster, machine, &options.common, result).await
}
