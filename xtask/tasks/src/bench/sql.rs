//! `bench sql`: the time of `select 1` and the rate of a large result, beside the same work in a
//! plain Spark driver.

use super::machine::Machine;
use super::spark::{START_WITHIN, delete, end, in_ms, start, time_statement};
use super::stats::{Times, rounded};
use crate::say;
use crate::{BenchCommon, Verdict, python};
use anyhow::{Context, Result, bail};
use clap::Args;
use doyen_tests::api::Api;
use doyen_tests::fixtures::create_spark_context;
use doyen_tests::http::Call;
use doyen_tests::livy::Session;
use doyen_tests::procfs;
use doyen_tests::services::spark::home;
use serde_json::{Map, Value, json};
use std::path::Path;
use std::process::Stdio;
use std::time::Instant;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;

pub(super) const CONTEXT: &str = "bench";
/// The large result is read this often on each side, and the fastest time counts.
const LARGE_ROUNDS: u32 = 3;

/// The loops run in the JVM: `collectAsList` leaves its rows there, and `Iterators.size` reads them.
const BARE: &str = r#"
import json, statistics, sys, time
from pyspark.sql import SparkSession

rounds, large_rounds, large = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3]
spark = SparkSession.builder.master("local[4]").config("spark.ui.enabled", "false").getOrCreate()
session = spark._jsparkSession
size = spark._jvm.com.google.common.collect.Iterators.size

def seconds(work):
    start = time.perf_counter()
    work()
    return time.perf_counter() - start

small = [seconds(lambda: session.sql("select 1").collectAsList()) for _ in range(2 * rounds)]
times = [seconds(lambda: size(session.sql(large).toLocalIterator())) for _ in range(large_rounds)]
print(json.dumps({"p50_ms": 1000 * statistics.median(small[rounds:]), "seconds": min(times)}))
"#;

const HELP: &str = "\
Method:
It uses Spark 3.5.6 with a local master, and one server. Contexts start with class data sharing. \
`select 1` can be faster than `collect`, because Doyen needs no Spark job for it. The large \
result has three columns, and each rate is the best of three.

Fields of --json:
`p50_ms`: `select 1`, from the request until its row is read.
`livy_p50_ms`: the same as a statement of a Livy session on that context, which is polled without \
a pause.
`bare_p50_ms`: `collect` in a plain driver.
`rows_per_second`: a result of `rows` rows, from the request until its last byte of Arrow.
`bare_rows_per_second`: `toLocalIterator` in the plain driver's JVM.
`rss_growth_mib`: of the server.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = HELP)]
pub(crate) struct Options {
    #[command(flatten)]
    common: BenchCommon,
    /// How often `select 1` is measured, after as many rounds to warm up.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// The rows of the large result.
    #[arg(long, default_value_t = 10_000_000, value_parser = clap::value_parser!(u32).range(1..))]
    rows: u32,
}

/// # Errors
/// PySpark is not there, or a query fails.
pub(crate) async fn run(options: Options) -> Result<Verdict> {
    let python = python::spark_python()?;
    let (cluster, _) = start(&options.common, Some(&python)).await?;
    let api = cluster.api(0);
    let server = cluster.server(0);
    let pid = server.pid().context("the server is gone")?;
    let context = create_spark_context(&api, CONTEXT, &[], START_WITHIN);
    say::step("start Spark", context).await?;
    say::step("warm up", small(&api, options.rounds)).await?;
    let attached = json!({"kind": "sql", "conf": {"doyen.context": CONTEXT}});
    let session = Session::create(&api, &attached).await?;
    say::step("warm up Livy", small_in(&session, options.rounds)).await?;
    let machine = Machine::before();
    let times = say::step("select 1", small(&api, options.rounds)).await?;
    let livy = say::step("select 1 through Livy", small_in(&session, options.rounds)).await?;
    session.delete().await?;

    let rows = options.rows;
    let large = format!("select id, id * 0.5D, string(id) from range(0, {rows}, 1, 8)");
    let before = procfs::resident_bytes(pid)?;
    let mut large_ms = f64::MAX;
    for _ in 0..LARGE_ROUNDS {
        let begun = Instant::now();
        let path = say::step("a large result", submit(&api, &large)).await?;
        let connection = TcpStream::connect(server.http_address()).await?;
        discard(connection, &format!("{path}?format=arrow")).await?;
        large_ms = large_ms.min(in_ms(begun));
    }
    let growth = procfs::peak_bytes(pid)?.saturating_sub(before);
    delete(&api, CONTEXT).await?;
    let (bare_ms, bare_seconds) = say::step(
        "the same in Spark alone",
        bare(&python, options.rounds, &large),
    )
    .await?;

    let rate = |seconds: f64| Value::from((f64::from(rows) / seconds).round());
    let mut result = Map::new();
    result.insert("rounds".to_owned(), options.rounds.into());
    result.insert("rows".to_owned(), rows.into());
    result.insert("p50_ms".to_owned(), times.json(50));
    result.insert("livy_p50_ms".to_owned(), livy.json(50));
    result.insert("bare_p50_ms".to_owned(), rounded(bare_ms).into());
    result.insert("rows_per_second".to_owned(), rate(large_ms / 1_000.0));
    result.insert("bare_rows_per_second".to_owned(), rate(bare_seconds));
    let growth = rounded(growth as f64 / f64::from(1 << 20));
    result.insert("rss_growth_mib".to_owned(), growth.into());
    end(cluster, machine, &options.common, result).await
}

/// From the request until the row is read.
async fn small(api: &Api, rounds: u32) -> Result<Times> {
    let mut times = Times::default();
    for _ in 0..rounds {
        let begun = Instant::now();
        let path = submit(api, "select 1").await?;
        api.get(path).await?.expect(&[200])?;
        times.add(in_ms(begun));
    }
    Ok(times)
}

async fn small_in(session: &Session, rounds: u32) -> Result<Times> {
    let mut times = Times::default();
    for _ in 0..rounds {
        times.add(time_statement(session, "sql", "select 1").await?);
    }
    Ok(times)
}

/// Runs a query, and returns the path of its rows.
pub(super) async fn submit(api: &Api, sql: &str) -> Result<String> {
    let path = format!("/contexts/{CONTEXT}/sql?sync=true&timeout=39");
    let reply = api.call(Call::post(path, sql.to_owned())).await?;
    let job = reply.expect(&[200])?.json();
    match (job["jobId"].as_str(), job.get("status")) {
        (Some(id), None) => Ok(format!("/jobs/{id}/rows")),
        _ => bail!("the query failed: {job}"),
    }
}

/// Reads a response to its end without keeping it.
async fn discard(mut connection: TcpStream, path: &str) -> Result<()> {
    const LAST_CHUNK: &[u8] = b"\r\n0\r\n\r\n";
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    connection.write_all(request.as_bytes()).await?;
    let mut buffer = vec![0; 1 << 20];
    let mut tail = Vec::new();
    while let count @ 1.. = connection.read(&mut buffer).await? {
        tail.drain(..tail.len().saturating_sub(LAST_CHUNK.len()));
        tail.extend(&buffer[count.saturating_sub(LAST_CHUNK.len())..count]);
    }
    // An error has a length, and no chunks.
    match tail.ends_with(LAST_CHUNK) {
        true => Ok(()),
        false => bail!("the rows were refused, or broke off"),
    }
}

/// The median milliseconds of `select 1`, and the seconds of the large result.
async fn bare(python: &Path, rounds: u32, large: &str) -> Result<(f64, f64)> {
    let output = Command::new(python)
        .args([
            "-c",
            BARE,
            &rounds.to_string(),
            &LARGE_ROUNDS.to_string(),
            large,
        ])
        .env("SPARK_HOME", home(python)?)
        .stdin(Stdio::null())
        .output()
        .await?;
    let figures: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let figures = figures["p50_ms"].as_f64().zip(figures["seconds"].as_f64());
    let errors = String::from_utf8_lossy(&output.stderr);
    figures.with_context(|| format!("Spark alone failed: {errors}"))
}
