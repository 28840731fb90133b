//! `bench standby`: jobs a second on PostgreSQL, with a synchronous standby nearby and at a distance.

use super::light_client::{Measurements, Post};
use super::list::quick_job;
use super::machine::Machine;
use super::shared::name;
use super::stats::rounded;
use super::{built_servers, keep_logs, report, stop_cluster};
use crate::{BenchCommon, DriverAccess, Verdict, say};
use anyhow::Result;
use clap::{Args, value_parser};
use doyen_tests::api::path;
use doyen_tests::cluster::Cluster;
use doyen_tests::services::delay::Delay;
use doyen_tests::services::postgres::Postgres;
use futures_util::future::try_join_all;
use serde_json::Map;
use std::time::{Duration, Instant};

const CLIENTS: usize = 24;
const WARM_UP: Duration = Duration::from_secs(2);
/// The two distances alternate, so that a change in the machine's speed affects both.
const ROUNDS: u32 = 2;

const HELP: &str = "\
Method:
24 clients submit empty synchronous jobs. The standby runs on the same machine, and the delay is \
added to the replication only.

Fields of --json:
`near_per_second`, `near_p99_ms`: without the delay.
`far_per_second`, `far_p99_ms`: with `round_trip_ms` added.
`ratio`: of the far rate to the near one.
`clients`, `driver_access`: as they were used.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = HELP)]
pub(crate) struct Options {
    #[command(flatten)]
    common: BenchCommon,
    /// How drivers reach the stores.
    #[arg(long, value_enum, default_value_t)]
    driver_access: DriverAccess,
    /// The round-trip time to the distant standby.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..=500))]
    round_trip_ms: u64,
    /// Servers over which the clients are spread.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..=5))]
    servers: u8,
    /// Contexts over which the clients are spread. Each has a slot for every client.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..=24))]
    contexts: u8,
    /// How long each distance is measured.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..=3_600))]
    seconds: u64,
}

/// # Errors
/// The site does not come up, or a job fails.
pub(crate) async fn run(options: Options) -> Result<Verdict> {
    let mut servers = built_servers(&options.common, options.servers.into())?;
    let primary = say::step("start PostgreSQL", Postgres::start()).await?;
    let replication = Delay::start(primary.port).await?;
    let standby = primary.synchronous_standby(replication.port);
    let _standby = say::step("start its standby", standby).await?;
    servers.use_postgres(&primary.url(primary.port));
    servers.extra += options.driver_access.settings();
    servers.extra += &format!("spark.jobserver.max-jobs-per-context = {CLIENTS}\n");
    let cluster = say::step("start the servers", Cluster::start(servers)).await?;
    let api = cluster.api(0);
    api.upload_executable("quick", quick_job()?).await?;
    let contexts: Vec<_> = (0..options.contexts)
        .map(|number| format!("c{number}"))
        .collect();
    for context in &contexts {
        api.create_process_context(context).await?;
    }

    let machine = Machine::before();
    run_jobs(&cluster, &contexts, WARM_UP).await?;
    let mut near = Measurements::default();
    let mut far = Measurements::default();
    for _ in 0..ROUNDS {
        for (total, millis) in [(&mut near, 0), (&mut far, options.round_trip_ms)] {
            replication.set(Duration::from_millis(millis));
            let jobs = run_jobs(
                &cluster,
                &contexts,
                Duration::from_secs(options.seconds) / ROUNDS,
            );
            total.add(say::step(format!("jobs at {millis} ms"), jobs).await?);
        }
    }
    let fields = [
        ("driver_access", name(&options.driver_access).into()),
        ("round_trip_ms", options.round_trip_ms.into()),
        ("servers", options.servers.into()),
        ("contexts", options.contexts.into()),
        ("seconds", options.seconds.into()),
        ("clients", CLIENTS.into()),
        ("near_per_second", rounded(near.per_second()).into()),
        ("near_p99_ms", near.times.json(99)),
        ("far_per_second", rounded(far.per_second()).into()),
        ("far_p99_ms", far.times.json(99)),
        (
            "ratio",
            rounded(far.per_second() / near.per_second()).into(),
        ),
    ];
    let mut result = Map::from_iter(fields.map(|(name, value)| (name.to_owned(), value)));
    machine.after(&options.common, &mut result);
    for context in &contexts {
        api.delete_context(context).await?.expect(&[200, 202])?;
    }
    stop_cluster(cluster).await?;
    report(&options.common, result);
    Ok(Verdict::Good)
}

/// Each client runs empty jobs one after another, each until its result.
async fn run_jobs(cluster: &Cluster, contexts: &[String], span: Duration) -> Result<Measurements> {
    let began = Instant::now();
    let clients = (0..CLIENTS).map(|client| {
        let query = [
            ("cp", "quick"),
            ("mainClass", "quick"),
            (
                "context",
                contexts[client * contexts.len() / CLIENTS].as_str(),
            ),
            ("sync", "true"),
            ("timeout", "35"),
        ];
        let job = Post {
            secure: None,
            to: cluster.server(client % cluster.len()).http_address(),
            path: path("/jobs", &query),
            expects: (200, "{\"ok\": true}"),
        };
        job.ask(1, move |_| began.elapsed() < span)
    });
    let clients = try_join_all(clients).await;
    let mut all = Measurements {
        took: began.elapsed(),
        ..Measurements::default()
    };
    for client in clients.inspect_err(|_| keep_logs(cluster, "standby"))? {
        all.times.append(client.times);
    }
    Ok(all)
}
