//! `bench restart`: how soon a supervised context serves again, and whether a job is lost or doubled.

mod workers;

use super::machine::Machine;
use super::shared::name;
use super::spark::{bare_start, in_ms};
use super::stats::Times;
use crate::say::{self, Step};
use crate::{BenchCommon, Verdict, python};
use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use doyen_tests::api::Api;
use doyen_tests::cluster::{Cluster, Options as Servers};
use doyen_tests::fixtures::{create_spark_context, drivers};
use doyen_tests::program::build_doyen;
use doyen_tests::running::{self, send};
use doyen_tests::wait;
use serde_json::{Map, Value, json};
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use workers::Workers;

const CONTEXT: &str = "bench";
const START_WITHIN: Duration = Duration::from_secs(120);
/// Writes its attempt number to a file, again and again until another file exists.
const JOB: &str = "\
import os, time

class Job:
    def validate(self, context, runtime, config):
        return config

    def run_job(self, context, runtime, data):
        while True:
            with open(data['log'], 'a') as log:
                log.write('%d\\n' % runtime.attempt)
            if os.path.exists(data['until']):
                return runtime.attempt
            time.sleep(0.05)
";

const HELP: &str = "\
Method:
It uses Spark 3.5.6 and three servers. `--fault host` kills the driver and its server on this \
machine, and removes the lock file that would prove the death. `--deploy-mode cluster` runs the \
driver on one of two standalone workers, and `host` then kills that worker.

Fields of --json:
`p50_ms`: from the fault until a Python job runs again.
`bare_start_ms`: the start of Spark alone.
`lease_ms`: the context's lease.
`lost`: jobs that never finished.
`doubled`: overlapping attempts, and finished jobs that ran again.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = HELP)]
pub(crate) struct Options {
    #[command(flatten)]
    common: BenchCommon,
    /// What fails.
    #[arg(long, value_enum, default_value_t = Fault::Driver)]
    fault: Fault,
    /// How often; each round starts Spark twice.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// The context's lease.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(10..=3_600))]
    lease_seconds: u64,
    /// Where the driver runs.
    #[arg(long, value_enum, default_value_t = DeployMode::Client)]
    deploy_mode: DeployMode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum DeployMode {
    /// Beside a server, with a local master.
    Client,
    /// On one of two workers of a standalone master.
    Cluster,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Fault {
    /// `kill -9` of the driver.
    Driver,
    /// `kill -9` of the driver and its server or worker, leaving no proof of their death.
    Host,
}

/// A job, and the file in which it notes its attempts.
struct Job {
    id: String,
    log: PathBuf,
}

/// # Errors
/// PySpark is not there, or the context does not come back.
pub(crate) async fn run(options: Options) -> Result<Verdict> {
    let python = python::spark_python()?;
    let step = Step::begin("build doyen");
    let program = build_doyen(options.common.profile.into())?;
    step.done("");
    super::spark::archive_classes(&program, &python)?;
    let mut servers = Servers::new(&program, 3);
    servers.use_spark(&python)?;
    let mut workers = None;
    if options.deploy_mode == DeployMode::Cluster {
        let start = Workers::start(&python, &mut servers);
        workers = Some(say::step("start a master and 2 workers", start).await?);
    }
    let mut cluster = say::step("start 3 servers", Cluster::start(servers)).await?;
    say::step("start Spark", prepare(&cluster.api(0), &options)).await?;
    let machine = Machine::before();
    let mut restarts = Times::default();
    let mut bare = Times::default();
    let done = cluster.path().join("done");
    let mut finished = Vec::new();
    let endless = Job::start(&cluster, "endless", &done).await?;
    let step = Step::begin(format!(
        "fail the {} {} times",
        name(&options.fault),
        options.rounds
    ));
    for round in 1..=options.rounds {
        let job = Job::start(&cluster, &format!("round-{round}"), cluster.path()).await?;
        cluster
            .api(0)
            .wait_job(&job.id, "FINISHED", START_WITHIN)
            .await?;
        finished.push(job);
        restarts.add(match &mut workers {
            None => fail(&mut cluster, &options, &endless, round + 1).await?,
            Some(workers) => fail_on_worker(workers, &options, &endless, round + 1).await?,
        });
        bare.add(bare_start(&python).await?);
        step.progress(&format!("round {round}"));
    }
    step.done("");
    fs::write(done, "")?;
    let api = cluster.api(0);
    let (lost, doubled) = lost_and_doubled(&api, &endless, &finished).await;
    let mut result = Map::new();
    for (field, value) in [
        ("fault", name(&options.fault).into()),
        ("deploy_mode", name(&options.deploy_mode).into()),
        ("rounds", options.rounds.into()),
        ("p50_ms", restarts.json(50)),
        ("bare_start_ms", bare.json(50)),
        ("lease_ms", (options.lease_seconds * 1_000).into()),
        ("lost", lost.into()),
        ("doubled", Value::from(doubled)),
    ] {
        result.insert(field.to_owned(), value);
    }
    machine.after(&options.common, &mut result);
    api.delete_context(CONTEXT).await?.expect(&[200, 202])?;
    super::stop_cluster(cluster).await?;
    super::report(&options.common, result);
    Ok(Verdict::of(lost == 0 && doubled == 0))
}

async fn lost_and_doubled(api: &Api, endless: &Job, finished: &[Job]) -> (u32, usize) {
    let mut lost = 0;
    for job in finished.iter().chain([endless]) {
        let end = api.wait_job(&job.id, "FINISHED", START_WITHIN).await;
        lost += u32::from(end.is_err());
    }
    let attempts = endless.attempts();
    let overlaps = attempts.windows(2).filter(|pair| pair[0] > pair[1]).count();
    let repeated = finished.iter().filter(|job| job.attempts() != [1]).count();
    (lost, overlaps + repeated)
}

async fn prepare(api: &Api, options: &Options) -> Result<()> {
    api.upload("job", "text/x-python", JOB)
        .await?
        .expect(&[201])?;
    let lease = format!("{}s", options.lease_seconds);
    let settings = [
        ("doyen.restart.policy", "on-failure"),
        ("doyen.restart.lease", &lease),
        // Each round is a first failure, which has no back-off.
        ("doyen.restart.reset-after", "1ms"),
    ];
    create_spark_context(api, CONTEXT, &settings, START_WITHIN).await
}

/// One round: the time from the fault until the endless job runs again, as this attempt.
async fn fail(cluster: &mut Cluster, options: &Options, job: &Job, attempt: u32) -> Result<f64> {
    let path = format!("/contexts/{CONTEXT}");
    let context = cluster.api(0).get(path).await?.expect(&[200])?.json();
    let is_launcher = |index: &usize| context["server"] == cluster.server(*index).address();
    let server = (0..cluster.len()).find(is_launcher);
    let server = server.with_context(|| format!("no server launched {context}"))?;
    let driver = drivers(cluster).pop();
    let driver = driver.context("no driver runs")?;
    let begun = Instant::now();
    if options.fault == Fault::Host {
        // All servers share this machine, and only without the lock file can they prove nothing.
        let folder = cluster.data_dir().join("drivers");
        fs::remove_file(
            folder
                .join(context["id"].as_str().unwrap_or_default())
                .join("lock"),
        )?;
        cluster.kill(server).await?;
    }
    send(driver, running::Fault::Kill)?;
    job.runs_again(options, attempt).await?;
    let took = in_ms(begun);
    if options.fault == Fault::Host {
        cluster.start_server(server)?;
        cluster.wait_up(&[0, 1, 2]).await?;
    }
    Ok(took)
}

/// The same in cluster mode.
async fn fail_on_worker(
    workers: &mut Workers,
    options: &Options,
    job: &Job,
    attempt: u32,
) -> Result<f64> {
    let begun = Instant::now();
    workers.kill_driver(options.fault == Fault::Host)?;
    job.runs_again(options, attempt).await?;
    let took = in_ms(begun);
    workers.refill().await?;
    Ok(took)
}

impl Job {
    async fn start(cluster: &Cluster, name: &str, until: &std::path::Path) -> Result<Self> {
        let log = cluster.path().join(name);
        let config = json!({"log": log, "until": until});
        let id = cluster
            .api(0)
            .start_job(CONTEXT, "job", "job.Job", &config)
            .await?;
        Ok(Self { id, log })
    }

    async fn runs_again(&self, options: &Options, attempt: u32) -> Result<()> {
        let within = START_WITHIN + Duration::from_secs(options.lease_seconds);
        wait::until("the job runs again", within, async || {
            let last = self.attempts().pop();
            (last >= Some(attempt))
                .then_some(())
                .ok_or(format!("attempt {last:?}"))
        })
        .await
    }

    fn attempts(&self) -> Vec<u32> {
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        text.lines().filter_map(|line| line.parse().ok()).collect()
    }
}
