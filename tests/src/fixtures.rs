//! What many tests begin with.

mod builder;
mod fixture;
mod tokens;

pub use builder::Builder;
pub use fixture::Fixture;
pub use tokens::TokenFile;

use crate::api::{Api, Query};
use crate::cluster::Cluster;
use crate::program::{root, spark_python};
use crate::services::zookeeper::{self, ZooKeeper};
use crate::{leftovers, wheel};
use anyhow::Result;
use std::fs;
use std::time::Duration;

/// The context that most tests use.
pub const CONTEXT: &str = "work";
/// Long enough for anything that is not broken, on the busiest machine.
pub const SOON: Duration = Duration::from_secs(120);

/// A running cluster of so many servers.
///
/// # Panics
/// It does not come up.
pub async fn cluster(servers: usize) -> Fixture {
    cluster_with(servers, "").await
}

/// The same, with further HOCON text in every server's file.
///
/// # Panics
/// It does not come up.
pub async fn cluster_with(servers: usize, extra: &str) -> Fixture {
    let mut builder = Fixture::servers(servers).settings(extra);
    builder.options.python = spark_python();
    builder.start().await
}

/// A ZooKeeper of one server.
///
/// # Panics
/// It does not come up.
pub async fn start_zookeeper() -> ZooKeeper {
    let options = zookeeper::Options {
        servers: 1,
        ..Default::default()
    };
    let started = ZooKeeper::start(options, &mut |_| ()).await;
    started.expect("a ZooKeeper")
}

/// One of the executables in `demo/jobs`.
///
/// # Errors
/// There is none of this name.
pub fn executable(name: &str) -> Result<Vec<u8>> {
    Ok(fs::read(root().join("demo/jobs").join(name))?)
}

/// Uploads the examples' wheel and creates a Spark session for it with these settings, which runs
/// within `limit`: on a busy machine that takes longer than a request may.
///
/// # Errors
/// Something is refused, or it does not run in time.
pub async fn prepare_spark_context(
    api: &Api,
    name: &str,
    settings: Query<'_>,
    limit: Duration,
) -> Result<()> {
    api.upload_wheel("examples", example_wheel()?).await?;
    create_spark_context(api, name, settings, limit).await
}

/// The same without an upload.
///
/// # Errors
/// It is refused, or does not run in time.
pub async fn create_spark_context(
    api: &Api,
    name: &str,
    settings: Query<'_>,
    limit: Duration,
) -> Result<()> {
    let created = api.create_context(name, settings).await?;
    if !created.brief().contains("in progress") {
        created.expect(&[200])?;
    }
    api.wait_context(name, &["RUNNING"], limit).await.map(drop)
}

/// Uploads `quick`, `long` and `brute`, and creates [`CONTEXT`] with the `process` engine.
///
/// # Errors
/// Something is refused.
pub async fn prepare_process_context(api: &Api) -> Result<()> {
    for (name, file) in [
        ("quick", "quick_job"),
        ("long", "long_job"),
        ("brute", "brute_job"),
    ] {
        api.upload_executable(name, executable(file)?).await?;
    }
    api.create_process_context(CONTEXT).await
}

/// The wheel of the example Spark jobs.
///
/// # Errors
/// Their sources cannot be read.
pub fn example_wheel() -> Result<Vec<u8>> {
    wheel::build(
        &root().join("server/drivers/examples/wordcount"),
        "example_jobs",
        "1.0",
    )
}

/// The pids of the drivers of a cluster.
#[must_use]
pub fn drivers(cluster: &Cluster) -> Vec<u32> {
    leftovers::with_verb(cluster.path(), "driver")
        .iter()
        .map(|driver| driver.pid)
        .collect()
}

/// Deletes these contexts, stops all servers gracefully, and asserts that no process is left.
///
/// # Panics
/// Something is left, or does not stop.
pub async fn stop_clean(cluster: impl Into<Fixture>, contexts: &[&str]) {
    let mut cluster = cluster.into();
    let stop = async {
        let api = cluster.api(0);
        for name in contexts {
            api.delete_context(name).await?.expect(&[200, 202])?;
            api.wait_context(name, &["FINISHED", "KILLED", "ERROR"], SOON)
                .await?;
        }
        cluster.stop_all().await
    };
    match stop.await {
        Ok(left) => assert!(left.is_empty(), "left over: {left:?}"),
        Err(error) => panic!("{error:#}"),
    }
}
