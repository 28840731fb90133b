//! `bench context`, `bench job` and `bench statement`: what this server adds to the start of Spark
//! itself, and to a job or a statement that does nothing.

use super::machine::Machine;
use super::stats::{Times, rounded};
use super::{name, report};
use crate::say::{self, Step};
use crate::{BenchCommon, DriverAccess, Verdict, python};
use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum};
use doyen_tests::api::Api;
use doyen_tests::cluster::{Cluster, Options as Servers};
use doyen_tests::fixtures::{self, prepare_process_context, prepare_spark_context};
use doyen_tests::jvm;
use doyen_tests::livy::Session;
use doyen_tests::program::build_doyen;
use serde_json::{Map, json};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

/// A plain Spark session, which prints a line when it has started.
const BARE: &str = "from pyspark.sql import SparkSession\n\
                    SparkSession.builder.master('local[4]').getOrCreate()\n\
                    print('up', flush=True)";
const CONTEXT: &str = "bench";
/// The min cost of a job.
const FLOOR: Job = (fixtures::CONTEXT, "quick", "quick");
/// The first start of Spark on a machine reads a third of a gigabyte.
pub(super) const START_WITHIN: Duration = Duration::from_secs(120);

const CONTEXT_HELP: &str = "\
Method:
It uses Spark 3.5.6 with a local master, and one server. Contexts start with class data sharing. \
Each round starts a context, and Spark alone.

Fields of --json:
`start_ms`: the creation of a context.
`bare_submit_ms`: the start of Spark alone.
With --spare: `first_result_ms` until the rows of the first query, and `bare_first_result_ms` of \
Spark alone.
`ratio`: of the context to Spark alone.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = CONTEXT_HELP)]
pub(crate) struct ContextOptions {
    #[command(flatten)]
    pub(super) common: BenchCommon,
    /// How often; each starts Spark twice.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) rounds: u32,
    /// Take each context from a pool of warm spares, and measure until the rows of its first query.
    #[arg(long)]
    pub(crate) spare: bool,
}

const JOB_HELP: &str = "\
Method:
It uses Spark 3.5.6 with a local master, and one server. Contexts start with class data sharing. \
The time of a job is that of a synchronous POST /jobs, one after another.

Fields of --json:
`p50_ms`, `p99_ms`, `per_second`: of empty jobs.
`floor_p50_ms`: of an empty executable.
`driver_access`: the option.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = JOB_HELP)]
pub(crate) struct JobOptions {
    #[command(flatten)]
    common: BenchCommon,
    /// How long jobs are submitted, one after the other.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// What the job is written in; `process` is an executable.
    #[arg(long, value_enum, default_value_t = Language::Python)]
    language: Language,
    /// The time between one job's answer and the next job, as `250ms`.
    #[arg(long, default_value = "0ms", value_name = "TIME", value_parser = pause)]
    pause: Duration,
    /// How drivers reach the stores.
    #[arg(long, value_enum, default_value_t)]
    driver_access: DriverAccess,
}

const STATEMENT_HELP: &str = "\
Method:
It uses Spark 3.5.6 with a local master, and one server. Contexts start with class data sharing. \
A statement's time runs from its POST until a GET, repeated without a pause, has the output.

Fields of --json:
`p50_ms`, `p99_ms`: of empty Python statements in a Livy session.
`floor_p50_ms`: of an empty executable.
`ratio`: of the two medians.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = STATEMENT_HELP)]
pub(crate) struct StatementOptions {
    #[command(flatten)]
    common: BenchCommon,
    /// How long statements are posted, one after the other.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Language {
    Scala,
    Python,
    Process,
}

/// A job that does nothing: its context, binary and class.
type Job = (&'static str, &'static str, &'static str);

fn pause(text: &str) -> Result<Duration> {
    let number = |unit: &str| text.strip_suffix(unit)?.trim().parse().ok();
    let time = number("ms").map(Duration::from_millis);
    let time = time.or_else(|| number("s").map(Duration::from_secs));
    time.context("expected whole milliseconds or seconds, as 250ms or 1s")
}

/// # Errors
/// PySpark is not there, or a context does not start.
pub(crate) async fn context(options: ContextOptions) -> Result<Verdict> {
    let python = python::spark_python()?;
    let (cluster, _) = start(&options.common, Some(&python)).await?;
    let machine = Machine::before();
    let mut own = Times::default();
    let mut bare = Times::default();
    let step = Step::begin(format!("start Spark {} times", 2 * options.rounds));
    for _ in 0..options.rounds {
        let begun = Instant::now();
        let created = cluster.api(0).create_context(CONTEXT, &[]).await?;
        created.expect(&[200])?;
        own.add(in_ms(begun));
        delete(&cluster.api(0), CONTEXT).await?;
        bare.add(bare_start(&python).await?);
    }
    step.done("");
    let ratio = own.percentile(50).zip(bare.percentile(50));
    let mut result = Map::new();
    result.insert("start_ms".to_owned(), own.json(50));
    result.insert("bare_submit_ms".to_owned(), bare.json(50));
    let ratio = ratio.map(|(own, bare)| rounded(own / bare));
    result.insert("ratio".to_owned(), ratio.into());
    end(cluster, machine, &options.common, result).await
}

/// # Errors
/// PySpark is not there, or a job fails.
pub(crate) async fn job(options: JobOptions) -> Result<Verdict> {
    let has_spark = options.language != Language::Process;
    let python = has_spark.then(python::spark_python).transpose()?;
    let settings = options.driver_access.settings();
    let (cluster, jar) = start_with(&options.common, python.as_deref(), settings).await?;
    let api = cluster.api(0);
    prepare_process_context(&api).await?;
    if has_spark {
        api.upload_jar("jar", jar).await?;
        let context = prepare_spark_context(&api, CONTEXT, &[], START_WITHIN);
        say::step("start Spark", context).await?;
    }
    let job = match options.language {
        Language::Scala => (CONTEXT, "jar", "examples.NoOpJob"),
        Language::Python => (CONTEXT, "examples", "example_jobs.trials.NoOpJob"),
        Language::Process => FLOOR,
    };
    let length = Duration::from_secs(options.seconds);
    say::step("warm up", repeat(&api, job, Duration::ZERO, length / 4)).await?;
    let machine = Machine::before();
    let floor = repeat(&api, FLOOR, options.pause, length / 4);
    let (floor, _) = say::step("executables that do nothing", floor).await?;
    let jobs = repeat(&api, job, options.pause, length);
    let (times, per_second) = say::step("jobs that do nothing", jobs).await?;
    let mut result = Map::new();
    result.insert(
        "driver_access".to_owned(),
        name(&options.driver_access).into(),
    );
    result.insert("p50_ms".to_owned(), times.json(50));
    result.insert("p99_ms".to_owned(), times.json(99));
    result.insert("per_second".to_owned(), rounded(per_second).into());
    result.insert("floor_p50_ms".to_owned(), floor.json(50));
    delete(&api, FLOOR.0).await?;
    if has_spark {
        delete(&api, CONTEXT).await?;
    }
    end(cluster, machine, &options.common, result).await
}

/// # Errors
/// PySpark is not there, or a statement fails.
pub(crate) async fn statement(options: StatementOptions) -> Result<Verdict> {
    let python = python::spark_python()?;
    let (cluster, _) = start(&options.common, Some(&python)).await?;
    let api = cluster.api(0);
    prepare_process_context(&api).await?;
    let session = say::step("start Spark", Session::create(&api, &json!({}))).await?;
    let length = Duration::from_secs(options.seconds);
    say::step("warm up", repeat_statement(&session, length / 4)).await?;
    let machine = Machine::before();
    let floor = repeat(&api, FLOOR, Duration::ZERO, length / 4);
    let (floor, _) = say::step("executables that do nothing", floor).await?;
    let statements = repeat_statement(&session, length);
    let times = say::step("statements that do nothing", statements).await?;
    let ratio = times.percentile(50).zip(floor.percentile(50));
    let mut result = Map::new();
    result.insert("p50_ms".to_owned(), times.json(50));
    result.insert("p99_ms".to_owned(), times.json(99));
    result.insert("floor_p50_ms".to_owned(), floor.json(50));
    let ratio = ratio.map(|(own, floor)| rounded(own / floor));
    result.insert("ratio".to_owned(), ratio.into());
    delete(&api, FLOOR.0).await?;
    session.delete().await?;
    end(cluster, machine, &options.common, result).await
}

async fn repeat_statement(session: &Session, length: Duration) -> Result<Times> {
    let mut times = Times::default();
    let begun = Instant::now();
    while begun.elapsed() < length {
        times.add(time_statement(session, "pyspark", "pass").await?);
    }
    Ok(times)
}

/// The time from a statement's POST until a GET has its output.
pub(super) async fn time_statement(session: &Session, kind: &str, code: &str) -> Result<f64> {
    let start = Instant::now();
    let path = format!("/statements/{}", session.post(kind, code).await?);
    let mut statement = session.get(&path).await?;
    while statement["output"].is_null() && start.elapsed() < START_WITHIN {
        statement = session.get(&path).await?;
    }
    ensure!(
        statement["output"]["status"] == "ok",
        "a statement has failed: {statement}"
    );
    Ok(in_ms(start))
}

/// Runs a job repeatedly. Returns the times, and the jobs per second.
async fn repeat(api: &Api, job: Job, pause: Duration, length: Duration) -> Result<(Times, f64)> {
    let (context, binary, class) = job;
    let mut times = Times::default();
    let begun = Instant::now();
    while begun.elapsed() < length {
        let start = Instant::now();
        api.run_job(context, binary, class, &json!({})).await?;
        times.add(in_ms(start));
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }
    let count = f64::from(u32::try_from(times.len()).unwrap_or(u32::MAX));
    Ok((times, count / begun.elapsed().as_secs_f64()))
}

/// One server, with the PySpark of this Python and the job API; and then the Scala examples.
pub(super) async fn start(
    common: &BenchCommon,
    python: Option<&Path>,
) -> Result<(Cluster, Vec<u8>)> {
    start_with(common, python, "").await
}

/// The same, with further lines in the server's file.
pub(super) async fn start_with(
    common: &BenchCommon,
    python: Option<&Path>,
    settings: &str,
) -> Result<(Cluster, Vec<u8>)> {
    let step = Step::begin("build doyen");
    let program = build_doyen(common.profile.into())?;
    step.done("");
    let mut servers = Servers::new(&program, 1);
    let mut jar = Vec::new();
    servers.extra.push_str(settings);
    if let Some(python) = python {
        servers.use_spark(python)?;
        jar = python::scala_examples(&program, python)?;
        archive_classes(&program, python)?;
    }
    let cluster = say::step("start a server", Cluster::start(servers)).await?;
    Ok((cluster, jar))
}

/// Contexts then start as on a host that has served before.
pub(super) fn archive_classes(program: &Path, python: &Path) -> Result<()> {
    let step = Step::begin("archive Spark's classes (`doyen jvm install`)");
    step.done(jvm::install(program, python)?);
    Ok(())
}

pub(super) async fn end(
    cluster: Cluster,
    machine: Machine,
    common: &BenchCommon,
    mut result: Map<String, serde_json::Value>,
) -> Result<Verdict> {
    machine.after(common, &mut result);
    super::stop_cluster(cluster).await?;
    report(common, result);
    Ok(Verdict::Good)
}

pub(super) async fn delete(api: &Api, context: &str) -> Result<()> {
    let deleted = api.delete_context(context).await?;
    deleted.expect(&[200, 202]).map(drop)
}

/// The time from the start of Python until the session has started.
pub(super) async fn bare_start(python: &Path) -> Result<f64> {
    bare_line(python, BARE).await
}

/// The time from the start of Python until this script prints a line.
pub(super) async fn bare_line(python: &Path, script: &str) -> Result<f64> {
    let begun = Instant::now();
    let mut process = Command::new(python)
        .args(["-c", script])
        .env("SPARK_HOME", doyen_tests::services::spark::home(python)?)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()?;
    let output = process.stdout.take();
    let output = output.context("Python has no output")?;
    let printed = BufReader::new(output).lines().next_line().await?;
    let took = in_ms(begun);
    process.wait().await?;
    match printed {
        Some(_) => Ok(took),
        None => bail!("Spark did not start by itself"),
    }
}

pub(super) fn in_ms(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1_000.0
}
