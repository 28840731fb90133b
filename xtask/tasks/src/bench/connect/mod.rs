//! `bench connect`: what the Spark Connect gateway adds to a query, beside a port of the same JVM.

use super::machine::Machine;
use super::stats::{Times, rounded};
use crate::say::{self, Step};
use crate::{BenchCommon, Verdict, python};
use anyhow::{Result, anyhow, ensure};
use clap::Args;
use doyen_tests::cluster::{Cluster, Options as Servers};
use doyen_tests::fixtures::create_spark_context;
use doyen_tests::program::build_doyen;
use doyen_tests::{jvm, ports};
use serde_json::{Map, json};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

const CONTEXT: &str = "bench";
const START_WITHIN: Duration = Duration::from_secs(120);
/// Of the large result, each of 8 bytes.
const ROWS: u32 = 10_000_000;
/// Small queries for each large one.
const SMALL_PER_ROUND: u32 = 20;

const HELP: &str = "\
Method:
It uses Spark 3.5.6 with a local master, and one server. Contexts start with class data sharing. \
There is no TLS and no login. The same queries go through the gateway, and to a port of the same \
JVM.

Fields of --json:
`p50_ms`, `direct_p50_ms`, `latency_ratio`: a query with one row.
`rows_per_second`, `direct_rows_per_second`, `throughput_ratio`: a result with ten million rows.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = HELP)]
pub(crate) struct Options {
    #[command(flatten)]
    common: BenchCommon,
    /// How often each port serves the large result; it serves the small one 20 times as often.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
}

/// # Errors
/// PySpark is not there, or a query fails.
pub(crate) async fn run(options: Options) -> Result<Verdict> {
    let python = python::connect_python()?;
    let (cluster, gateway) = start(&options.common, &python).await?;
    let api = cluster.api(0);
    let context = create_spark_context(&api, CONTEXT, &[], START_WITHIN);
    say::step("start Spark", context).await?;
    // The first client starts the service, and the job gives it another port.
    measure(&python, "start Spark Connect", 1, 1, [&gateway])?;
    let uploaded = api.upload("floor", "text/x-python", include_str!("floor.py"));
    uploaded.await?.expect(&[201])?;
    let port = api
        .run_job(CONTEXT, "floor", "floor.Job", &json!({}))
        .await?;
    let direct = format!("sc://127.0.0.1:{port}");
    let urls = [&gateway, &direct];
    let rounds = options.rounds;
    measure(&python, "warm up with one row", 1, 40, urls)?;
    measure(&python, "warm up with ten million rows", ROWS, 1, urls)?;

    let machine = Machine::before();
    let small = measure(&python, "one row", 1, rounds * SMALL_PER_ROUND, urls)?;
    let large = measure(&python, "ten million rows", ROWS, rounds, urls)?;
    let per_second = large.map(|ms| (f64::from(ROWS) * 1_000.0 / ms).round());
    let mut result = Map::new();
    for (name, value) in [
        ("p50_ms", small[0]),
        ("direct_p50_ms", small[1]),
        ("latency_ratio", small[0] / small[1]),
        ("rows_per_second", per_second[0]),
        ("direct_rows_per_second", per_second[1]),
        ("throughput_ratio", per_second[0] / per_second[1]),
    ] {
        result.insert(name.to_owned(), rounded(value).into());
    }
    machine.after(&options.common, &mut result);
    api.delete_context(CONTEXT).await?.expect(&[200, 202])?;
    super::stop_cluster(cluster).await?;
    super::report(&options.common, result);
    Ok(Verdict::Good)
}

/// One server, and the URL of the context at its gateway.
async fn start(common: &BenchCommon, python: &Path) -> Result<(Cluster, String)> {
    let step = Step::begin("build doyen, and install its JVM part");
    let program = build_doyen(common.profile.into())?;
    jvm::install_connect(&program, python)?;
    step.done("");
    let mut servers = Servers::new(&program, 1);
    let port = ports::free(1)?[0];
    servers.use_spark(python)?;
    servers.extra += &format!("doyen.connect.port = {port}\n");
    let cluster = say::step("start a server", Cluster::start(servers)).await?;
    Ok((cluster, format!("sc://127.0.0.1:{port}/;context={CONTEXT}")))
}

/// The median time of a query at each URL, in milliseconds.
fn measure<const N: usize>(
    python: &Path,
    title: &str,
    rows: u32,
    rounds: u32,
    urls: [&String; N],
) -> Result<[f64; N]> {
    let step = Step::begin(title);
    let mut command = Command::new(python);
    command.args(["-c", include_str!("client.py")]);
    command.args([rows.to_string(), rounds.to_string()]);
    command.env("no_grpc_proxy", "127.0.0.1");
    command.args(urls).stdin(Stdio::null());
    let mut client = command.stdout(Stdio::piped()).spawn()?;
    let mut all: [Times; N] = std::array::from_fn(|_| Times::default());
    let output = client.stdout.take().map(BufReader::new);
    for (done, line) in (1_u32..).zip(output.into_iter().flat_map(BufRead::lines)) {
        let round: Vec<f64> = serde_json::from_str(&line?)?;
        for (times, ms) in all.iter_mut().zip(round) {
            times.add(ms);
        }
        step.progress(&format!("{done} of {rounds}"));
    }
    let status = client.wait()?;
    ensure!(status.success(), "the client has failed: {status}");
    let medians = all.iter().filter_map(|times| times.percentile(50));
    let medians = medians.collect::<Vec<_>>().try_into();
    step.done("");
    medians.map_err(|_| anyhow!("the client has not measured every port"))
}
