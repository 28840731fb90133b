//! `bench overload`: more requests than a small store can carry.

mod phases;
mod plot;
mod site;

use super::machine::Machine;
use super::report;
use super::shared::{StoreKind, name};
use crate::{BenchCommon, Verdict, say};
use anyhow::Result;
use clap::{Args, ValueEnum, value_parser};
use doyen_tests::load::flood::count_answers;
use doyen_tests::program::build_doyen;
use phases::{Calibration, Point};
use serde::Serialize;
use serde_json::{Map, Value, json};
use site::{FloodedCluster, Totals, Workload};
use std::path::PathBuf;

const HELP: &str = "\
Method:
A real store stands behind a proxy with one queue for all servers and drivers, which passes \
--store-rate requests a second. A store request is a read or commit of the embedded store, a \
packet to ZooKeeper or a statement of PostgreSQL. Each full 512 bytes of a request take the time \
of another; responses are free. For the embedded store the proxy takes over the path of the \
socket, and lets pings overtake the queue as the store itself does.

Logged-in users call the servers in turn. They send on schedule whatever the answers are, never \
retry, and hang up after --client-timeout. Goodput is the number of expected responses each \
second. The workload `jobs` submits synchronous jobs that do nothing to a `process` context. \
`contexts` repeats the creation of a context that exists, which needs the singleton.

Each phase gets new servers and a new store:
`cost`: 20 requests in sequence; then 48 clients that each wait for their response, for one \
step. Their goodput is the capacity.
`goodput`: steps of 0.5, 1, 2, 5, 10 and again 0.5 times the capacity. Each follows an onset at \
its rate: 1 s, or above the capacity the clients' timeout. Requests of earlier steps do not \
count.
`recovery`: 0.7 times the capacity, through a pause of the store of 10 s and for three steps \
after it. That load leaves little room to catch up.
`neighbour`: ten times the capacity for three steps, while another user submits jobs at a fifth \
of the capacity for jobs.

The command fails if a ratio is below 0.5, goodput does not recover, the singleton moves, or a \
server or driver ends. It then keeps the servers' logs under target/bench.

Fields of --json:
The first three are of the worse workload, and null if the phase did not run or goodput did not \
recover.
`goodput_ratio`: goodput at ten times the capacity, against the best step.
`recovery_seconds`: from the pause's end to the first success from which goodput is 90 % of the \
load over the next second, the next two, and so on to the end, at least three.
`neighbour_ratio`: the share of the other user's jobs that are served.
`store_requests_per_job`: without the idle traffic.
`client_timeout`: in seconds.
`singleton_moves`; `context_restarts`: drivers that ended; `downed`: servers that exited.
`answers`: counts by status and Doyen-Error (`served` for the expected response), or \
`timed-out`, `disconnected` and `not-sent` (over 5,000 of a step in flight).
`workloads`: each `workload` with the first three figures, `capacity`, `store_requests` and \
`idle_store_requests_per_second`.
`rows`: each step with `workload`, `load` (a multiple of the capacity), `offered` and `goodput` \
each second, `p99_ms` of served requests, `answers`, and `store_utilisation`, which is near 1 if \
the store is the limit.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = HELP)]
pub(crate) struct Options {
    #[command(flatten)]
    common: BenchCommon,
    /// Which store the servers share. ZooKeeper is one server here.
    #[arg(long, value_enum, default_value_t = StoreKind::Embedded)]
    store: StoreKind,
    /// Small requests that the store serves each second [default: 150 embedded, 200 ZooKeeper, 300
    /// PostgreSQL].
    #[arg(long, value_parser = value_parser!(u32).range(50..=2_000))]
    store_rate: Option<u32>,
    /// How many servers.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u8).range(2..=5))]
    servers: u8,
    /// Run only this phase.
    #[arg(long, value_enum)]
    phase: Option<Phase>,
    /// Run only this workload.
    #[arg(long, value_enum)]
    workload: Option<Workload>,
    /// How long a step of load is measured. The other phases measure for three steps.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u64).range(2..=60))]
    seconds: u64,
    /// A client hangs up after this many seconds.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..=45))]
    client_timeout: u64,
    /// Draw goodput against offered load into this SVG file.
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
    /// Keep the servers' logs also if nothing fails.
    #[arg(long)]
    keep_logs: bool,
}

impl Options {
    fn store_rate(&self) -> u32 {
        self.store_rate.unwrap_or(match self.store {
            StoreKind::Embedded => 150,
            StoreKind::Zookeeper => 200,
            StoreKind::Postgres => 300,
        })
    }

    fn runs(&self, phase: Phase) -> bool {
        let is_plotted = phase == Phase::Goodput && self.plot.is_some();
        is_plotted || self.phase.is_none_or(|only| only == phase)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Phase {
    /// The capacity, and the store requests for one request. It always runs.
    Cost,
    /// Steps from half the capacity to ten times, and back.
    Goodput,
    /// A pause of the store of 10 s, at 70 % of capacity.
    Recovery,
    /// A modest user's jobs beside another user's flood.
    Neighbour,
}

/// The figures of one workload.
#[derive(Serialize)]
struct Figures {
    workload: Workload,
    #[serde(flatten)]
    calibration: Calibration,
    #[serde(skip)]
    curve: Vec<Point>,
    goodput_ratio: Option<f64>,
    recovery_seconds: Option<f64>,
    neighbour_ratio: Option<f64>,
}

/// # Errors
/// The servers do not come up, or fail requests before they are overloaded.
pub(crate) async fn run(options: Options) -> Result<Verdict> {
    let build = async { build_doyen(options.common.profile.into()) };
    let program = say::step("build doyen", build).await?;
    let machine = Machine::before();
    let mut totals = Totals::default();
    let mut all = Vec::new();
    let mut site = FloodedCluster::start(&options, &program).await?;
    let jobs = phases::calibrate(&site, Workload::Jobs).await?;
    for &workload in Workload::value_variants() {
        if options.workload.is_some_and(|only| only != workload) {
            continue;
        }
        let calibration = match workload {
            Workload::Jobs => jobs,
            Workload::Contexts => phases::calibrate(&site, workload).await?,
        };
        all.push(Figures {
            workload,
            calibration,
            curve: Vec::new(),
            goodput_ratio: None,
            recovery_seconds: None,
            neighbour_ratio: None,
        });
    }
    for figures in &mut all {
        for &phase in Phase::value_variants() {
            if phase == Phase::Cost || !options.runs(phase) {
                continue;
            }
            // No phase inherits another's backlog.
            site.finish(&mut totals)?;
            site = FloodedCluster::start(&options, &program).await?;
            phases::measure(&mut site, phase, jobs.capacity, figures).await;
        }
    }
    site.finish(&mut totals)?;
    let mut result = lines(&options, jobs, &all, &totals);
    machine.after(&options.common, &mut result);
    report(&options.common, result);
    if let Some(file) = &options.plot {
        plot::save(file, &options, &all)?;
    }
    Ok(Verdict::of(!totals.has_failed))
}

fn lines(
    options: &Options,
    jobs: Calibration,
    all: &[Figures],
    totals: &Totals,
) -> Map<String, Value> {
    let worst = |figure: fn(&Figures) -> Option<f64>, worse: fn(f64, f64) -> f64| {
        let values: Option<Vec<f64>> = all.iter().map(figure).collect();
        json!(values.and_then(|values| values.into_iter().reduce(worse)))
    };
    let rows: Vec<&Point> = all.iter().flat_map(|figures| &figures.curve).collect();
    let values = [
        ("store", json!(name(&options.store))),
        ("store_rate", json!(options.store_rate())),
        ("servers", json!(options.servers)),
        ("seconds", json!(options.seconds)),
        ("client_timeout", json!(options.client_timeout)),
        ("goodput_ratio", worst(|f| f.goodput_ratio, f64::min)),
        ("recovery_seconds", worst(|f| f.recovery_seconds, f64::max)),
        ("neighbour_ratio", worst(|f| f.neighbour_ratio, f64::min)),
        ("store_requests_per_job", json!(jobs.store_requests)),
        ("singleton_moves", json!(totals.singleton_moves)),
        ("context_restarts", json!(totals.context_restarts)),
        ("downed", json!(totals.downed)),
        ("answers", json!(count_answers(&totals.exchanges))),
        ("workloads", json!(all)),
        ("rows", json!(rows)),
    ];
    Map::from_iter(values.map(|(name, value)| (name.to_owned(), value)))
}
