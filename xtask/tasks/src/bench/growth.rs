//! `bench growth`: what gets slower or larger with ten times the contexts, and with ten times the
//! stored jobs.

use super::failover::gap_after_kill;
use super::list::{add_history, pages, quick_job};
use super::machine::Machine;
use super::shared::{Placement, Services, StoreKind, name};
use super::stats::{Times, rounded};
use super::{built_servers, keep_logs, report, stop_cluster};
use crate::say::{self, Step};
use crate::{BenchCommon, DriverAccess, Verdict};
use anyhow::{Result, ensure};
use clap::Args;
use doyen_tests::cluster::Cluster;
use doyen_tests::load::millis;
use doyen_tests::procfs::resident_bytes;
use doyen_tests::wait;
use serde_json::{Map, Value, json};
use std::ops::Range;
use std::time::{Duration, Instant};

const FACTOR: u32 = 10;
const SERVERS: usize = 3;
/// `bench all` reads the rows in this order.
const MEASURES: [&str; 5] = ["submit_ms", "list_ms", "failover_ms", "start_ms", "rss_mib"];
/// Submissions and lists of which the median is taken.
const REQUESTS: u32 = 200;
const HISTORY_HOURS: u32 = 24;
/// During a failover contexts come and go, and the limit of 1,000 counts those too.
const KEPT_FREE: u32 = 2;
/// Idle drivers dial a server that is back with their next heartbeat.
const RECONNECT_MAX: Duration = Duration::from_secs(60);

const HELP: &str = "\
Method:
Three servers are measured, and again with ten times the contexts (of the `process` engine) or \
ten times the stored jobs. All contexts but one are idle, and two of them are those that come \
and go during a failover. Times are medians of 200 requests, or of --rounds failovers and \
starts. On PostgreSQL, max_connections is raised only for direct access.

The failover grows most, because every driver wakes for its broken connection, and here all of \
them share the servers' cores. A build without full optimisation may not keep up with 998 \
contexts after a server's restart, and requests then get 503 `overloaded`.

Fields of --json:
`rows`: each with `grows` (`contexts` or `jobs`), `measure`, `small`, `large` and their `ratio`.
The measures are `submit_ms` (an empty job, until its result), `list_ms` (GET /jobs), \
`failover_ms` (the gap after a kill), `start_ms` (until /readyz) and `rss_mib` of the largest \
server.
`worst_ratio`: the largest ratio.
`driver_access`: the option.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = HELP)]
pub(crate) struct Options {
    #[command(flatten)]
    common: BenchCommon,
    /// Which store the servers share.
    #[arg(long, value_enum, default_value_t = StoreKind::Embedded)]
    store: StoreKind,
    /// How drivers reach the stores.
    #[arg(long, value_enum, default_value_t)]
    driver_access: DriverAccess,
    /// Contexts of the smaller site; the larger one has ten times as many. 0 leaves them out.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(0..=100))]
    contexts: u32,
    /// Stored jobs of the smaller site, over a day. 0 leaves them out.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(0..=1_000_000))]
    jobs: u32,
    /// Failovers and starts at each size.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    rounds: u64,
    /// During a failover, each surviving server gets a context operation this often. That is the
    /// resolution of the gap; a rate beyond what the store carries fails the run.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=1_000))]
    probe_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Axis {
    Contexts,
    Jobs,
}

/// A site that grows along one axis.
struct GrowingCluster<'a> {
    options: &'a Options,
    cluster: Cluster,
    beside: Services,
    contexts: u32,
    failovers: u64,
}

/// # Errors
/// The site does not come up or grow, or a request fails.
pub(crate) async fn run(options: Options) -> Result<Verdict> {
    let axes = [
        (Axis::Contexts, "contexts", options.contexts),
        (Axis::Jobs, "jobs", options.jobs),
    ];
    let machine = Machine::before();
    let mut result = Map::new();
    let mut rows = Vec::new();
    let mut worst = 0.0_f64;
    result.insert("store".to_owned(), name(&options.store).into());
    result.insert(
        "driver_access".to_owned(),
        name(&options.driver_access).into(),
    );
    for (axis, what, size) in axes {
        result.insert(what.to_owned(), size.into());
        if size == 0 {
            continue;
        }
        let mut site = GrowingCluster::start(&options).await?;
        site.grow(axis, 0..size).await?;
        let small = site.measure().await?;
        site.grow(axis, size..size * FACTOR).await?;
        let large = site.measure().await?;
        site.stop().await?;
        for ((measure, small), large) in MEASURES.into_iter().zip(small).zip(large) {
            let ratio = rounded(large / small);
            worst = worst.max(ratio);
            let small = rounded(small);
            let large = rounded(large);
            rows.push(json!({
                "grows": what, "measure": measure, "small": small, "large": large, "ratio": ratio,
            }));
        }
    }
    ensure!(
        !rows.is_empty(),
        "--contexts and --jobs are both 0: nothing grows"
    );
    result.insert("rounds".to_owned(), options.rounds.into());
    result.insert("probe_ms".to_owned(), options.probe_ms.into());
    result.insert("rows".to_owned(), rows.into());
    result.insert("worst_ratio".to_owned(), worst.into());
    machine.after(&options.common, &mut result);
    report(&options.common, result);
    Ok(Verdict::Good)
}

impl<'a> GrowingCluster<'a> {
    /// Three servers and one context, which has run more than a page of jobs.
    async fn start(options: &'a Options) -> Result<Self> {
        let placement = Placement::Loopback(options.store);
        let mut servers = built_servers(&options.common, SERVERS)?;
        servers.extra.push_str(options.driver_access.settings());
        let drivers = match options.driver_access {
            DriverAccess::Direct => options.contexts * FACTOR,
            DriverAccess::Servers => 0,
        };
        let (cluster, beside) = placement.start_for(servers, drivers).await?;
        let api = cluster.api(0);
        api.upload_executable("quick", quick_job()?).await?;
        api.create_process_context(&context(0)).await?;
        let site = Self {
            options,
            cluster,
            beside,
            contexts: 1,
            failovers: 0,
        };
        site.submissions().await?;
        Ok(site)
    }

    async fn grow(&mut self, axis: Axis, sizes: Range<u32>) -> Result<()> {
        if axis == Axis::Jobs {
            let more = sizes.end - sizes.start;
            return add_history(&self.cluster, more, HISTORY_HOURS).await;
        }
        let wanted = sizes.end.saturating_sub(KEPT_FREE);
        let step = Step::begin(format!("grow to {wanted} contexts"));
        let api = self.cluster.api(0);
        while self.contexts < wanted {
            api.create_process_context(&context(self.contexts)).await?;
            self.contexts += 1;
            if self.contexts.is_multiple_of(50) {
                step.progress(&self.contexts.to_string());
            }
        }
        step.done("");
        Ok(())
    }

    /// Each of [`MEASURES`].
    async fn measure(&mut self) -> Result<[f64; 5]> {
        // Before the restarts too: a server that has just started holds nothing of the growth.
        let grown_mib = self.largest_server_mib()?;
        let mut failovers = Times::default();
        let mut starts = Times::default();
        let step = Step::begin("failovers and starts");
        for _ in 0..self.options.rounds {
            self.wait_for_drivers().await?;
            self.failovers += 1;
            let every = Duration::from_millis(self.options.probe_ms);
            let gap =
                gap_after_kill(&mut self.cluster, &mut self.beside, self.failovers, every).await;
            let gap = gap.inspect_err(|_| keep_logs(&self.cluster, "growth"))?;
            let start = self.restart().await?;
            step.progress(&format!("{gap:.1} ms, {start:.1} ms"));
            failovers.add(gap);
            starts.add(start);
        }
        step.done("");
        self.wait_for_drivers().await?;
        let submissions = say::step("submissions", self.submissions()).await?;
        let api = self.cluster.api(0);
        let lists = pages(&api, "/jobs", REQUESTS, REQUESTS as usize);
        let lists = say::step("lists", lists).await?;
        let median = |times: Times| times.percentile(50).unwrap_or_default();
        let [submit, list, failover, start] = [submissions, lists, failovers, starts].map(median);
        let mib = grown_mib.max(self.largest_server_mib()?);
        Ok([submit, list, failover, start, mib])
    }

    /// Jobs that do nothing, one after another, each until its result.
    async fn submissions(&self) -> Result<Times> {
        let api = self.cluster.api(0);
        let context = context(0);
        let mut times = Times::default();
        for _ in 0..REQUESTS {
            let asked = Instant::now();
            api.run_job(&context, "quick", "quick", &Value::Null)
                .await?;
            times.add(millis(asked.elapsed()));
        }
        Ok(times)
    }

    /// Stops a server that does not hold the singleton. Returns the time from its start until it
    /// is ready.
    async fn restart(&mut self) -> Result<f64> {
        let index = (self.cluster.holder().await? + 1) % SERVERS;
        self.cluster.stop(index).await?;
        let begun = Instant::now();
        self.cluster.start_server(index)?;
        let api = self.cluster.api(index);
        wait::until("the server is ready", RECONNECT_MAX, async || {
            api.ready().await
        })
        .await?;
        let took = millis(begun.elapsed());
        let all: Vec<usize> = (0..SERVERS).collect();
        self.cluster.wait_up(&all).await?;
        Ok(took)
    }

    /// Until every driver is connected to every server, as on a site that has run for a while.
    async fn wait_for_drivers(&self) -> Result<()> {
        let wanted = SERVERS + self.contexts as usize;
        for api in (0..SERVERS).map(|index| self.cluster.api(index)) {
            wait::until("all drivers are connected", RECONNECT_MAX, async || {
                let cluster = api.get("/cluster").await?.json();
                let members = cluster["members"].as_array().map_or(0, Vec::len);
                ensure!(members >= wanted, "{members} of {wanted} members");
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    fn largest_server_mib(&self) -> Result<f64> {
        let mut largest = 0;
        for pid in (0..SERVERS).filter_map(|index| self.cluster.server(index).pid()) {
            largest = largest.max(resident_bytes(pid)? / 1024);
        }
        Ok(u32::try_from(largest).map_or(f64::INFINITY, f64::from) / 1024.0)
    }

    async fn stop(self) -> Result<()> {
        let step = Step::begin(format!("delete {} contexts", self.contexts));
        let api = self.cluster.api(0);
        for number in 0..self.contexts {
            let deleted = api.delete_context(&context(number)).await?;
            deleted.expect(&[200, 202])?;
        }
        step.done("");
        stop_cluster(self.cluster).await
    }
}

fn context(number: u32) -> String {
    format!("site-{number}")
}
