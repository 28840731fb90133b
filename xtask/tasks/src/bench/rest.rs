//! `bench rest`: how many requests one server answers, from 16 connections.

use super::light_client::{Measurements, Post};
use super::machine::Machine;
use super::report;
use super::secure::ClientSecurity;
use super::shared::{Placement, StoreKind, name};
use super::stats::rounded;
use crate::say::{self, Step};
use crate::{BenchCommon, Verdict};
use anyhow::{Context, Result, bail};
use clap::Args;
use doyen_tests::api::{Api, path};
use doyen_tests::cluster::{Cluster, Options as Servers};
use doyen_tests::program::{Profile, build_doyen, root};
use doyen_tests::services::debian;
use serde_json::{Map, Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// What is measured, as the names of the results have it.
const KINDS: [&str; 3] = ["read", "submit", "life"];
const CONNECTIONS: usize = 16;
/// Jobs that run at a time in one context, and that wait behind them.
const SLOTS: usize = 8;
const QUEUED: usize = 1_000;
/// This many submissions create the queue.
const QUEUE_BEGINS: usize = 2;

const HELP: &str = "\
Method:
One server gets 16 requests at a time: reads of a running job, and submissions into a queue. \
Whole jobs are empty, and share 8 slots; each is three commits. ZooKeeper is a single server.

Fields of --json:
`reads_per_second`, `read_p99_ms`: reads.
`submits_per_second`, `submit_p99_ms`: accepted jobs.
`life_per_second`, `life_p99_ms`: whole jobs.
With --secure, also the same names after `secure_`, and `secure_read_ratio`, \
`secure_submit_ratio` and `secure_life_ratio`.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = HELP)]
pub(crate) struct Options {
    #[command(flatten)]
    common: BenchCommon,
    /// What the server keeps its records in.
    #[arg(long, value_enum, default_value_t = StoreKind::Embedded)]
    store: StoreKind,
    /// How long reads and whole jobs are measured.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Measure again with tokens, TLS and the audit log, and report the ratios.
    #[arg(long)]
    secure: bool,
}

/// The measurements of one kind of request.
struct Rate {
    per_second: f64,
    p99_ms: Value,
}

/// # Errors
/// The server or `wrk` is not there, or a request is not answered as it should be.
pub(crate) async fn run(options: Options) -> Result<Verdict> {
    let wrk = debian::tool("wrk", "wrk", &mut |text| say::note(text))?;
    let step = Step::begin("build doyen");
    let mut servers = Servers::new(&build_doyen(Profile::from(options.common.profile))?, 1);
    step.done("");
    servers.extra = format!(
        "spark.jobserver.max-jobs-per-context = {SLOTS}\n\
         doyen.max-queued-jobs-per-context = {QUEUED}\n"
    );
    let machine = Machine::before();
    let mut result = Map::new();
    result.insert("store".to_owned(), name(&options.store).into());
    let plain = measure(&options, &wrk, servers.clone(), None).await?;
    add_rates(&mut result, "", &plain);
    if options.secure {
        let secure = Arc::new(ClientSecurity::turn_on(&mut servers)?);
        let rates = measure(&options, &wrk, servers, Some(&secure)).await?;
        add_rates(&mut result, "secure_", &rates);
        for ((what, plain), secure) in KINDS.iter().zip(&plain).zip(&rates) {
            let ratio = (100.0 * secure.per_second / plain.per_second).round() / 100.0;
            result.insert(format!("secure_{what}_ratio"), ratio.into());
        }
    }
    machine.after(&options.common, &mut result);
    report(&options.common, result);
    Ok(Verdict::Good)
}

/// Starts a server, and measures each of [`KINDS`].
async fn measure(
    options: &Options,
    wrk: &debian::Tool,
    servers: Servers,
    secure: Option<&Arc<ClientSecurity>>,
) -> Result<[Rate; 3]> {
    let (cluster, services) = Placement::Loopback(options.store).start(servers).await?;
    let api = cluster.api(0);
    for (job, file) in [("quick", "quick_job"), ("long", "long_job")] {
        let program = std::fs::read(root().join("demo/jobs").join(file))?;
        api.upload_executable(job, program).await?;
    }
    api.create_process_context("free").await?;
    let running = fill_slots(&api, "read").await?;
    let url = api.client().url(&format!("/jobs/{running}"));
    let reads = say::step(
        "reads of a running job",
        reads(wrk, &url, secure, options.seconds),
    )
    .await?;
    let span = Duration::from_secs(options.seconds);
    let submits = say::step("submits into a queue", submits(&cluster, secure, span)).await?;
    let whole_jobs = say::step("whole jobs", whole_jobs(&cluster, secure, span)).await?;
    for context in ["read", "free"] {
        api.delete_context(context).await?.expect(&[200, 202])?;
    }
    super::stop_cluster(cluster).await?;
    drop(services);
    Ok([reads, submits, whole_jobs])
}

fn add_rates(result: &mut Map<String, Value>, prefix: &str, rates: &[Rate; 3]) {
    for (what, rate) in KINDS.into_iter().zip(rates) {
        let per_second = match what {
            "life" => format!("{prefix}life_per_second"),
            _ => format!("{prefix}{what}s_per_second"),
        };
        result.insert(per_second, rounded(rate.per_second).into());
        result.insert(format!("{prefix}{what}_p99_ms"), rate.p99_ms.clone());
    }
}

impl Rate {
    fn of(measurements: &Measurements) -> Self {
        Self {
            per_second: measurements.per_second(),
            p99_ms: measurements.times.json(99),
        }
    }
}

/// Uses `wrk`, since our own client would need more processor time than the server.
async fn reads(
    wrk: &debian::Tool,
    url: &str,
    secure: Option<&Arc<ClientSecurity>>,
    seconds: u64,
) -> Result<Rate> {
    let mut command = tokio::process::Command::from(wrk.command());
    command.args(["-t1", "--latency", "-c", &CONNECTIONS.to_string()]);
    if let Some(secure) = secure {
        command.args(["-H", &format!("Authorization: {}", secure.authorization)]);
    }
    command.args(["-d", &format!("{seconds}s"), url]);
    let printed = command.output().await?;
    let printed = String::from_utf8_lossy(&printed.stdout).into_owned();
    let after = |label: &str| {
        let (_, rest) = printed.split_once(label)?;
        rest.split_whitespace().next()
    };
    if let Some(bad) = after("Non-2xx or 3xx responses:") {
        bail!("{bad} reads were not answered with 200");
    }
    if let Some((_, errors)) = printed.split_once("Socket errors:") {
        let errors = errors.lines().next().unwrap_or_default().trim();
        bail!("reads were not answered: {errors}");
    }
    let rate = after("Requests/sec:").and_then(|rate| rate.parse().ok());
    Ok(Rate {
        per_second: rate.with_context(|| format!("wrk printed: {printed}"))?,
        p99_ms: after("99%").and_then(in_millis).map(rounded).into(),
    })
}

/// A time as `wrk` writes it.
fn in_millis(text: &str) -> Option<f64> {
    let digits = text.trim_end_matches(char::is_alphabetic);
    let factor = match &text[digits.len()..] {
        "us" => 0.001,
        "ms" => 1.0,
        "s" => 1_000.0,
        _ => return None,
    };
    digits.parse::<f64>().ok().map(|number| number * factor)
}

/// Fills queues of contexts whose slots are taken, one after the other. The first one warms up the
/// store: ZooKeeper compiles what it does often.
async fn submits(
    cluster: &Cluster,
    secure: Option<&Arc<ClientSecurity>>,
    span: Duration,
) -> Result<Rate> {
    let mut all = Measurements::default();
    for round in 0.. {
        let context = format!("full-{round}");
        let api = cluster.api(0);
        fill_slots(&api, &context).await?;
        // The first queued job makes the driver offer room, and the second lets the server learn of
        // it (J2). So the measurement begins with an existing queue.
        for _ in 0..QUEUE_BEGINS {
            api.start_job(&context, "quick", "quick", &json!({}))
                .await?;
        }
        let query = [
            ("cp", "quick"),
            ("mainClass", "quick"),
            ("context", &context),
        ];
        let submit = Post {
            secure: secure.cloned(),
            to: cluster.server(0).http_address(),
            path: path("/jobs", &query),
            expects: (202, "jobId"),
        };
        let each = (QUEUED - QUEUE_BEGINS) / CONNECTIONS;
        let measurements = submit.ask(CONNECTIONS, move |done| done < each).await?;
        api.delete_context(&context).await?.expect(&[200, 202])?;
        if round > 0 {
            all.add(measurements);
        }
        if all.took >= span {
            break;
        }
    }
    Ok(Rate::of(&all))
}

/// Creates a context and fills all its slots. Returns one of the jobs.
async fn fill_slots(api: &Api, context: &str) -> Result<String> {
    api.create_process_context(context).await?;
    let config = json!({"seconds": 3_600});
    let mut running = String::new();
    for _ in 0..SLOTS {
        running = api.start_job(context, "long", "long", &config).await?;
    }
    Ok(running)
}

/// Measures empty jobs from the request to the result, on all slots.
async fn whole_jobs(
    cluster: &Cluster,
    secure: Option<&Arc<ClientSecurity>>,
    span: Duration,
) -> Result<Rate> {
    let query = [
        ("cp", "quick"),
        ("mainClass", "quick"),
        ("context", "free"),
        ("sync", "true"),
        ("timeout", "35"),
    ];
    let run = Post {
        secure: secure.cloned(),
        to: cluster.server(0).http_address(),
        path: path("/jobs", &query),
        expects: (200, "{\"ok\": true}"),
    };
    let end = Instant::now() + span;
    let measurements = run.ask(SLOTS, move |_| Instant::now() < end).await?;
    Ok(Rate::of(&measurements))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_wrk_are_read() {
        let all = ["635.00us", "12.17ms", "1.50s", "3m"].map(in_millis);
        assert_eq!(all, [Some(0.635), Some(12.17), Some(1_500.0), None]);
    }
}
