//! `bench list`: what a long history costs: a page of `GET /jobs` or of the console, and the start of
//! a server.

use super::machine::Machine;
use super::shared::{Placement, StoreKind, name};
use super::stats::{Times, rounded};
use super::{report, start_cluster_on, stop_cluster};
use crate::say;
use crate::{BenchCommon, Verdict};
use anyhow::{Context, Result, ensure};
use clap::Args;
use doyen_tests::api::Api;
use doyen_tests::cluster::Cluster;
use doyen_tests::load::millis;
use doyen_tests::program::{Profile, build_example, root};
use serde_json::{Map, Value};
use std::path::PathBuf;
use std::time::Instant;
use tokio::process::Command;

/// How often a page is requested.
const PAGES: usize = 100;

const HELP: &str = "\
Method:
One server starts on a store with a history of ended jobs, of which 1 % have failed. ZooKeeper \
is a single server.

Fields of --json:
`list_p50_ms`, `list_p99_ms`: a page of GET /jobs.
`filter_p50_ms`, `filter_p99_ms`: with status=ERROR.
`cursor_p50_ms`, `cursor_p99_ms`: a filtered page in the middle.
`no_match_p99_ms`: a filter that matches nothing.
`filter_first_ms`, `no_match_first_ms`: the first such request, which scans.
`console_p50_ms`, `console_p99_ms`: the console's list of jobs.
`overview_p50_ms`, `overview_p99_ms`: the console's first page.
`startup_seconds`: the server's start.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = HELP)]
pub(crate) struct Options {
    #[command(flatten)]
    common: BenchCommon,
    /// What the server keeps its records in.
    #[arg(long, value_enum, default_value_t = StoreKind::Zookeeper)]
    store: StoreKind,
    /// How many ended jobs there are.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..))]
    jobs: u32,
    /// Over how many hours they were submitted, up to now.
    #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u32).range(1..=72))]
    hours: u32,
}

/// # Errors
/// The server does not come up, its store cannot be filled, or a page is not what it should be.
pub(crate) async fn run(options: Options) -> Result<Verdict> {
    let common = &options.common;
    let placement = Placement::Loopback(options.store);
    let (mut cluster, services) = start_cluster_on(placement, common, 1).await?;
    let api = cluster.api(0);
    api.upload_executable("quick", quick_job()?).await?;
    api.create_process_context("past").await?;
    api.run_job("past", "quick", "quick", &Value::Null).await?;
    api.delete_context("past").await?.expect(&[200, 202])?;
    add_history(&cluster, options.jobs, options.hours).await?;

    let machine = Machine::before();
    cluster.stop(0).await?;
    let begun = Instant::now();
    cluster.start_server(0)?;
    say::step("start the server again", cluster.wait_up(&[0])).await?;
    let startup = begun.elapsed().as_secs_f64();
    let newest = pages(&api, "/jobs", options.jobs, PAGES).await?;
    // One job in a hundred failed.
    let errors = options.jobs.div_ceil(100);
    // The first request of a filter scans, and leaves an index in the server.
    let first = pages(&api, "/jobs?status=ERROR", errors, 1).await?;
    let failed = pages(&api, "/jobs?status=ERROR", errors, PAGES).await?;
    let scan = pages(&api, "/jobs?context=absent", 0, 1).await?;
    let none = pages(&api, "/jobs?user=absent", 0, PAGES).await?;
    let (deep, left) = deep_page(&api, errors).await?;
    let deep = pages(&api, &deep, left, PAGES).await?;
    let console = console_pages(&api, "/console/jobs").await?;
    let overview = console_pages(&api, "/").await?;
    let mut result = Map::new();
    let values: [(&str, Value); 17] = [
        ("store", name(&options.store).into()),
        ("jobs", options.jobs.into()),
        ("hours", options.hours.into()),
        ("list_p50_ms", newest.json(50)),
        ("list_p99_ms", newest.json(99)),
        ("filter_p50_ms", failed.json(50)),
        ("filter_p99_ms", failed.json(99)),
        ("cursor_p50_ms", deep.json(50)),
        ("cursor_p99_ms", deep.json(99)),
        ("filter_first_ms", first.json(50)),
        ("no_match_first_ms", scan.json(50)),
        ("no_match_p99_ms", none.json(99)),
        ("console_p50_ms", console.json(50)),
        ("console_p99_ms", console.json(99)),
        ("overview_p50_ms", overview.json(50)),
        ("overview_p99_ms", overview.json(99)),
        ("startup_seconds", rounded(startup).into()),
    ];
    result.extend(values.map(|(name, value)| (name.to_owned(), value)));
    machine.after(common, &mut result);
    stop_cluster(cluster).await?;
    drop(services);
    report(common, result);
    Ok(Verdict::Good)
}

/// An executable that does nothing.
pub(super) fn quick_job() -> Result<Vec<u8>> {
    Ok(std::fs::read(root().join("demo/jobs/quick_job"))?)
}

/// Builds the program that fills a store. It is not measured, and in the release profile an example's
/// features would compile the server a second time.
pub(super) fn history_program() -> Result<PathBuf> {
    build_example(Profile::Debug, "history")
}

/// Stores this many copies of the last job that ended, over the last hours.
pub(super) async fn add_history(cluster: &Cluster, jobs: u32, hours: u32) -> Result<()> {
    let mut command = Command::new(history_program()?);
    command.arg(&cluster.server(0).config);
    command.args([jobs.to_string(), hours.to_string()]);
    let fill = async {
        let ended = command.status().await?;
        let good = ended.success().then_some(());
        good.with_context(|| format!("the store is not filled: {ended}"))
    };
    say::step(format!("make {jobs} ended jobs"), fill).await
}

/// A filtered page in the middle of the history, and how many jobs are on it and behind it.
async fn deep_page(api: &Api, errors: u32) -> Result<(String, u32)> {
    const FILTER: &str = "/jobs?status=ERROR&context=past&user=anonymous";
    let skipped = (errors / 2).clamp(1, 10_000);
    let first = api.get(format!("{FILTER}&limit={skipped}")).await?;
    let cursor = first.headers.get("doyen-next-cursor");
    let cursor = cursor.and_then(|cursor| cursor.to_str().ok());
    let cursor = cursor.with_context(|| format!("no cursor in {}", first.brief()))?;
    Ok((format!("{FILTER}&cursor={cursor}"), errors - skipped))
}

/// Requests a page repeatedly. It must have 50 of `all` jobs.
pub(super) async fn pages(api: &Api, path: &str, all: u32, rounds: usize) -> Result<Times> {
    let mut times = Times::default();
    for _ in 0..rounds {
        let asked = Instant::now();
        let page = api.get(path).await?.expect(&[200])?.json();
        times.add(millis(asked.elapsed()));
        let listed = page.as_array().map_or(0, Vec::len);
        ensure!(
            listed == 50.min(all as usize),
            "a page of {path} has {listed} jobs"
        );
    }
    Ok(times)
}

/// Requests a page of the console repeatedly. It must link to a job.
async fn console_pages(api: &Api, path: &str) -> Result<Times> {
    let mut times = Times::default();
    for _ in 0..PAGES {
        let asked = Instant::now();
        let page = api.get(path).await?.expect(&[200])?;
        times.add(millis(asked.elapsed()));
        ensure!(
            page.text().contains("href=\"/console/jobs/"),
            "{path} shows no job"
        );
    }
    Ok(times)
}
