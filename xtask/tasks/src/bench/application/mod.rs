//! `bench application`: a script from its command to its exit, under `spark-submit` and in the three
//! ways of `doyen run`.

use super::machine::Machine;
use super::spare::{wait_for_spare, without_pool};
use super::spark::{delete, end, in_ms, start_with};
use super::stats::{Times, rounded};
use crate::say::Step;
use crate::{BenchCommon, Verdict, python};
use anyhow::{Result, bail, ensure};
use clap::Args;
use doyen_tests::program::{build_doyen, root};
use doyen_tests::running::tail;
use doyen_tests::services::spark;
use serde_json::Map;
use std::path::{Path, PathBuf};
use std::time::Instant;
use tokio::process::Command;

const SCRIPT: &str = "xtask/tasks/src/bench/application/script.py";
const PRINTED: &str = "20 2450000\n";
const POOL: &str = "spark.master = \"local[4]\"\ndoyen.spares.bench.applications = 1\n";
const CONTEXT: &str = "bench";

const HELP: &str = "\
Method:
It uses Spark 3.5.6 with a local master, and one server. Contexts start with class data sharing. \
The script writes and aggregates Parquet. Times are medians, from the command to its exit.

Fields of --json:
`bare_ms`: under spark-submit, without the UI.
`cold_ms`: under `doyen run`, in a new JVM.
`warm_ms`: in a spare's JVM.
`shared_ms`: in a context that has run it before.
`cold_ratio`, `warm_ratio`, `shared_ratio`: against `bare_ms`.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = HELP)]
pub(crate) struct Options {
    #[command(flatten)]
    common: BenchCommon,
    /// How often the script runs in each way.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Bare,
    Cold,
    Warm,
    Shared,
}

struct ScriptRunner<'a> {
    doyen: PathBuf,
    url: String,
    python: &'a Path,
    spark_home: PathBuf,
    /// Where the script writes.
    table: PathBuf,
}

/// # Errors
/// PySpark is not there, or a run fails or goes another way than it should.
pub(crate) async fn run(options: Options) -> Result<Verdict> {
    let python = python::spark_python()?;
    let (cluster, _) = start_with(&options.common, Some(&python), POOL).await?;
    let api = cluster.api(0);
    let site = ScriptRunner {
        doyen: build_doyen(options.common.profile.into())?,
        url: api.client().url(""),
        python: &python,
        spark_home: spark::home(&python)?,
        table: cluster.path().join("orders"),
    };
    let step = Step::begin("start a spare and a shared context, and use the context once");
    wait_for_spare(&api).await?;
    api.create_context(CONTEXT, &[]).await?.expect(&[200])?;
    site.time(Way::Shared).await?;
    step.done("");
    let machine = Machine::before();
    let mut ways =
        [Way::Bare, Way::Cold, Way::Shared, Way::Warm].map(|way| (way, Times::default()));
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

impl ScriptRunner<'_> {
    async fn time(&self, way: Way) -> Result<f64> {
        let mut command = self.command(way);
        command.arg(root().join(SCRIPT)).arg(&self.table);
        let begun = Instant::now();
        let output = command.output().await?;
        let took = in_ms(begun);
        let printed = String::from_utf8_lossy(&output.stdout);
        let log = String::from_utf8_lossy(&output.stderr);
        if !output.status.success() || printed != PRINTED {
            let log = tail(&log, 30);
            bail!("{way:?}: the script printed {printed:?}\n{log}");
        }
        let note = log
            .lines()
            .find(|line| line.starts_with("doyen: ") && line.contains("warm"));
        ensure!(
            note.is_some_and(|note| note.contains("started in a warm JVM")) == (way == Way::Warm),
            "{way:?}: the run did not start in this way: {note:?}"
        );
        std::fs::remove_dir_all(&self.table)?;
        Ok(took)
    }

    fn command(&self, way: Way) -> Command {
        let options: &[&str] = match way {
            Way::Bare => return self.spark_submit(),
            // This is Spark's default, but a value that is set does not fit the pool.
            Way::Cold => &["--driver-memory", "1g"],
            Way::Warm => &[],
            Way::Shared => &["--context", CONTEXT],
        };
        let mut command = Command::new(&self.doyen);
        command.args(["run", "--url", &self.url]).args(options);
        command
    }

    /// Without the UI, which Doyen's runs do not start either.
    fn spark_submit(&self) -> Command {
        let mut command = Command::new(self.spark_home.join("bin/spark-submit"));
        command
            .args(["--master", "local[4]", "--conf", "spark.ui.enabled=false"])
            .env("SPARK_HOME", &self.spark_home)
            .env("SPARK_LOCAL_IP", "127.0.0.1")
            .env("PYSPARK_PYTHON", self.python);
        command
    }
}
