//! The benchmarks. Each ends with one line whose field names stay the same in later releases.

pub(crate) mod all;
pub(crate) mod application;
pub(crate) mod bare;
pub(crate) mod connect;
mod disk;
pub(crate) mod failover;
pub(crate) mod flap;
pub(crate) mod follow;
pub(crate) mod growth;
pub(crate) mod idle;
mod light_client;
pub(crate) mod list;
mod machine;
pub(crate) mod overload;
pub(crate) mod rest;
pub(crate) mod restart;
pub(crate) mod scale;
mod secure;
mod shared;
pub(crate) mod spare;
pub(crate) mod spark;
pub(crate) mod sql;
pub(crate) mod standby;
mod stats;
pub(crate) mod store;
pub(crate) mod upload;

use crate::BenchCommon;
use crate::say::{self, Step};
use anyhow::Result;
use doyen_tests::cluster::{Cluster, Options};
use doyen_tests::program::{Profile, build_doyen, target};
use serde_json::{Map, Value};
pub(crate) use shared::name;
use shared::{Placement, Services, StoreKind};

/// What holds for every bench. Each has its own method and fields in its `--help`.
pub(crate) const HELP: &str = "\
The --help of each benchmark has its method and its fields. DOYEN_BIN names a program to use \
instead of building one. On shared virtual cores, rates vary by up to a factor of two between \
runs.

With --json, the last line of standard output is one object whose field names are stable. It \
repeats the options, and has:
`commit`, `profile`: what was measured.
`load`, `steal_percent`: the load average, and the processor time that the hypervisor took.
`calibration_ms`: the time of a fixed loop.
`noisy`: that time changed by over a fifth during the run, so the figures are rough.";

/// Builds the program and starts `servers` servers with the embedded store.
async fn start_cluster(common: &BenchCommon, servers: usize) -> Result<Cluster> {
    let placement = Placement::Loopback(StoreKind::Embedded);
    let (cluster, _) = start_cluster_on(placement, common, servers).await?;
    Ok(cluster)
}

/// The same with another placement. The services stop when they are dropped.
async fn start_cluster_on(
    placement: Placement,
    common: &BenchCommon,
    servers: usize,
) -> Result<(Cluster, Services)> {
    placement.start(built_servers(common, servers)?).await
}

/// Builds the program, and returns the options for this many servers of it.
fn built_servers(common: &BenchCommon, servers: usize) -> Result<Options> {
    let profile = Profile::from(common.profile);
    let step = Step::begin(format!("build doyen ({})", profile.folder()));
    let program = build_doyen(profile)?;
    step.done("");
    Ok(Options::new(&program, servers))
}

/// Ends a benchmark: stops everything gracefully, and reports leftover processes.
async fn stop_cluster(mut cluster: Cluster) -> Result<()> {
    let step = Step::begin("stop all");
    let left = cluster.stop_all().await?;
    for leftover in &left {
        say::note(format!("left over (killed now): {leftover}"));
    }
    cluster.remove()?;
    step.done("");
    Ok(())
}

/// Copies the servers' logs to a folder of their own under `target/bench`, and prints its path.
fn keep_logs(cluster: &Cluster, bench: &str) {
    let run = cluster.path().file_name().unwrap_or_default();
    let folder = target().join("bench").join(bench).join(run);
    say::note(match cluster.save_logs(&folder) {
        Ok(()) => format!("the servers' logs: {}", folder.display()),
        Err(error) => format!("cannot keep the logs in {}: {error:#}", folder.display()),
    });
}

/// Prints the table and, with `--json`, the line of JSON.
pub(crate) fn report(common: &BenchCommon, result: Map<String, Value>) {
    if common.json {
        say::json(&Value::Object(result));
        return;
    }
    for (name, value) in &result {
        match value.as_array() {
            Some(rows) => rows
                .iter()
                .for_each(|row| say::line(format!("{name:>16}  {row}"))),
            None => say::line(format!("{name:>16}  {value}")),
        }
    }
}
