//! `bench context --spare`: from the request for a context to the rows of its first query, with a
//! warm spare and in plain Spark.

use super::machine::Machine;
use super::spark::{ContextOptions, bare_line, delete, end, in_ms, start_with};
use super::sql::{CONTEXT, submit};
use super::stats::{Times, rounded};
use crate::say::Step;
use crate::{Verdict, python};
use anyhow::{Result, ensure};
use doyen_core::records::spare::START_TIMEOUT;
use doyen_tests::api::Api;
use doyen_tests::cluster::Cluster;
use doyen_tests::wait;
use serde_json::{Map, Value, json};
use std::fs;
use std::time::Instant;

/// It has a shuffle, and is none of the queries that warm a spare up.
const QUERY: &str = "SELECT id % 10 AS digit, sum(id * 2) AS total FROM range(100000) GROUP BY 1";

/// # Errors
/// PySpark is not there, or a context gets no spare.
pub(crate) async fn run(options: ContextOptions) -> Result<Verdict> {
    let python = python::spark_python()?;
    let pool = "doyen.spares.bench.size = 1\n";
    let (cluster, _) = start_with(&options.common, Some(&python), pool).await?;
    let script = format!(
        "from pyspark.sql import SparkSession\n\
         builder = SparkSession.builder.master('local[4]').config('spark.ui.enabled', 'false')\n\
         print(builder.getOrCreate().sql('{QUERY}').collect(), flush=True)"
    );
    let api = cluster.api(0);
    let machine = Machine::before();
    let [mut created, mut own, mut bare] = [(); 3].map(|()| Times::default());
    let step = Step::begin(format!("start Spark {} times", 2 * options.rounds));
    for _ in 0..options.rounds {
        // No spare starts while plain Spark is measured.
        wait_for_spare(&api).await?;
        bare.add(bare_line(&python, &script).await?);
        let begun = Instant::now();
        let reply = api.create_context(CONTEXT, &[]).await?.expect(&[200])?;
        created.add(in_ms(begun));
        let rows = submit(&api, QUERY).await?;
        api.get(rows).await?.expect(&[200])?;
        own.add(in_ms(begun));
        ensure!(
            reply.json().get("warnings").is_none(),
            "no spare was taken: {}",
            reply.brief()
        );
        delete(&api, CONTEXT).await?;
    }
    step.done("");
    let ratio = own.percentile(50).zip(bare.percentile(50));
    let mut result = Map::new();
    result.insert("start_ms".to_owned(), created.json(50));
    result.insert("first_result_ms".to_owned(), own.json(50));
    result.insert("bare_first_result_ms".to_owned(), bare.json(50));
    let ratio = ratio.map(|(own, bare)| rounded(own / bare));
    result.insert("ratio".to_owned(), ratio.into());
    // A spare outlives its server, so the server comes back without its pool.
    let cluster = without_pool(cluster).await?;
    end(cluster, machine, &options.common, result).await
}

pub(super) async fn wait_for_spare(api: &Api) -> Result<()> {
    wait_for(api, "a spare is ready", |pools| pools[0]["ready"] == 1).await
}

async fn wait_for(api: &Api, what: &str, holds: impl Fn(&Value) -> bool) -> Result<()> {
    let reached = wait::until(what, START_TIMEOUT, async || {
        let pools = api.get("/spares").await?.json();
        ensure!(holds(&pools), "{pools}");
        Ok(())
    });
    reached.await
}

pub(super) async fn without_pool(mut cluster: Cluster) -> Result<Cluster> {
    cluster.stop(0).await?;
    let file = cluster.server(0).config.clone();
    fs::write(
        &file,
        fs::read_to_string(&file)? + "\ndoyen.spares.bench = null\n",
    )?;
    cluster.start_server(0)?;
    cluster.wait_up(&[0]).await?;
    wait_for(&cluster.api(0), "no spare is left", |pools| {
        *pools == json!([])
    })
    .await?;
    Ok(cluster)
}
