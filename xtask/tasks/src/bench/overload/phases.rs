//! The load of each phase, and its figures.

use super::site::{FloodedCluster, User, Workload};
use super::{Figures, Phase};
use crate::bench::shared::name;
use crate::bench::stats::{Times, rounded};
use crate::say::{self, Step};
use anyhow::{Result, ensure};
use doyen_tests::load::flood::{self, Exchange, count_answers, goodput, offer, served};
use doyen_tests::load::millis;
use doyen_tests::services::throttle::Throttle;
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until};

/// Loads, as multiples of the capacity.
pub(super) const FLOOD: f64 = 10.0;
const STEPS: [f64; 6] = [0.5, 1.0, 2.0, 5.0, FLOOD, 0.5];
const AROUND_PAUSE: f64 = 0.7;
const MODEST: f64 = 0.2;
const PAUSE: Duration = Duration::from_secs(10);
/// The start of a step is not measured.
const SETTLE: Duration = Duration::from_secs(1);
/// A ratio below this fails the run.
const COLLAPSED: f64 = 0.5;
/// Enough for the servers to batch their requests to the store.
const CLOSED_LOOP_CLIENTS: usize = 48;
/// None of them hangs up, and one that is refused pauses.
const CLOSED_LOOP_TIMEOUT: Duration = Duration::from_secs(30);
const CLOSED_LOOP_PAUSE: Duration = Duration::from_millis(200);
const COST_REQUESTS: usize = 20;
/// Limits the number of requests of a run.
const CAPACITY_MAX: f64 = 500.0;

#[derive(Clone, Copy, Serialize)]
pub(super) struct Calibration {
    /// Requests served each second in a closed loop.
    pub(super) capacity: f64,
    /// What one request alone costs, beyond the traffic of an idle cluster.
    pub(super) store_requests: f64,
    idle_store_requests_per_second: f64,
}

/// One step of load.
#[derive(Serialize)]
pub(super) struct Point {
    workload: Workload,
    pub(super) load: f64,
    offered: f64,
    pub(super) goodput: f64,
    p99_ms: Option<f64>,
    store_utilisation: f64,
    answers: BTreeMap<String, usize>,
}

pub(super) async fn calibrate(
    site: &FloodedCluster<'_>,
    workload: Workload,
) -> Result<Calibration> {
    let step = Step::begin(format!("{}: cost", name(&workload)));
    sleep(SETTLE).await;
    let idle = store_rate(site, Throttle::requests, sleep(2 * SETTLE)).await;
    let start = Instant::now();
    let before = site.servers.throttle.requests();
    for number in 0..COST_REQUESTS {
        let answer = site.flooder.request(workload, number).await;
        ensure!(
            answer.is_served(),
            "a request failed without any load: {answer}"
        );
    }
    // Some of a request's work follows its response.
    sleep(SETTLE).await;
    let requests = (site.servers.throttle.requests() - before) as f64;
    let requests = requests - idle * start.elapsed().as_secs_f64();
    let capacity = capacity(site, workload).await;
    ensure!(
        (1.0..=CAPACITY_MAX).contains(&capacity),
        "the capacity is {capacity:.1} requests a second, not 1 to {CAPACITY_MAX}: change --store-rate"
    );
    let calibration = Calibration {
        capacity: rounded(capacity),
        store_requests: rounded(requests / COST_REQUESTS as f64),
        idle_store_requests_per_second: rounded(idle),
    };
    step.done(json!(calibration).to_string());
    Ok(calibration)
}

async fn capacity(site: &FloodedCluster<'_>, workload: Workload) -> f64 {
    let start = Instant::now();
    let end = start + step_time(site);
    let mut clients = JoinSet::new();
    for client in 0..CLOSED_LOOP_CLIENTS {
        let mut user = site.flooder.clone();
        user.timeout = CLOSED_LOOP_TIMEOUT;
        clients.spawn(async move {
            let mut count = 0_u32;
            for number in (client..).take_while(|_| Instant::now() < end) {
                if user.request(workload, number).await.is_served() {
                    count += 1;
                } else {
                    sleep(CLOSED_LOOP_PAUSE).await;
                }
            }
            count
        });
    }
    let used = utilisation(site, end).await;
    if used < 0.9 {
        say::note(format!(
            "warning: the store's utilisation is only {used}, so it may not be the limit: lower --store-rate"
        ));
    }
    f64::from(clients.join_all().await.iter().sum::<u32>()) / start.elapsed().as_secs_f64()
}

/// Runs a phase, and fills in its figures.
pub(super) async fn measure(
    site: &mut FloodedCluster<'_>,
    phase: Phase,
    job_capacity: f64,
    figures: &mut Figures,
) {
    let step = Step::begin(format!("{}: {}", name(&figures.workload), name(&phase)));
    let figure = match phase {
        Phase::Cost => None,
        Phase::Goodput => {
            figures.curve = curve(site, figures).await;
            let peak = figures
                .curve
                .iter()
                .map(|point| point.goodput)
                .fold(f64::EPSILON, f64::max);
            let flooded = figures.curve.iter().find(|point| point.load >= FLOOD);
            figures.goodput_ratio = flooded.map(|point| rounded(point.goodput / peak));
            figures.goodput_ratio
        }
        Phase::Recovery => {
            figures.recovery_seconds = recovery_seconds(site, figures).await;
            figures.recovery_seconds
        }
        Phase::Neighbour => {
            figures.neighbour_ratio = Some(neighbour_ratio(site, figures, job_capacity).await);
            figures.neighbour_ratio
        }
    };
    site.has_collapsed = figure.is_none_or(|ratio| phase != Phase::Recovery && ratio < COLLAPSED);
    step.done(format!(
        "{}, {}",
        json!(figure),
        json!(count_answers(&site.exchanges))
    ));
}

async fn curve(site: &mut FloodedCluster<'_>, figures: &Figures) -> Vec<Point> {
    // A step begins while the requests of the one before are still open.
    let mut floods = JoinSet::new();
    let mut steps = Vec::new();
    // Above the capacity, queues fill until clients hang up.
    let timeout = site.flooder.timeout;
    let onset = |load: f64| if load > 1.0 { timeout } else { SETTLE };
    for load in STEPS {
        let time = from_now(onset(load) + step_time(site));
        let offered = load * figures.calibration.capacity;
        floods.spawn(send(
            site.flooder.clone(),
            figures.workload,
            offered,
            time.clone(),
        ));
        sleep(onset(load)).await;
        steps.push((load, offered, utilisation(site, time.end).await, time));
    }
    site.exchanges = floods.join_all().await.concat();
    let points = steps
        .into_iter()
        .map(|(load, offered, store_utilisation, time)| {
            let mut sent = site.exchanges.clone();
            sent.retain(|exchange| time.contains(&exchange.due));
            let mut times = Times::default();
            served(&sent).for_each(|exchange| times.add(millis(exchange.done - exchange.due)));
            Point {
                workload: figures.workload,
                load,
                offered: rounded(offered),
                goodput: rounded(goodput(&sent, &(time.start + onset(load)..time.end))),
                p99_ms: times.percentile(99).map(f64::round),
                store_utilisation,
                answers: count_answers(&sent),
            }
        });
    points.collect()
}

async fn recovery_seconds(site: &mut FloodedCluster<'_>, figures: &Figures) -> Option<f64> {
    let offered = AROUND_PAUSE * figures.calibration.capacity;
    let time = from_now(SETTLE + PAUSE + 3 * step_time(site));
    let pause = async {
        sleep(SETTLE).await;
        site.servers.throttle.pause(PAUSE).await;
        Instant::now()
    };
    let load = send(
        site.flooder.clone(),
        figures.workload,
        offered,
        time.clone(),
    );
    let (exchanges, resumed) = tokio::join!(load, pause);
    site.exchanges = exchanges;
    let seconds = (0..(time.end - resumed).as_secs()).map(|n| resumed + Duration::from_secs(n));
    let counts =
        seconds.map(|from| goodput(&site.exchanges, &(from..from + Duration::from_secs(1))));
    let counts: Vec<f64> = counts.collect();
    say::note(format!(
        "served in each second after the pause, of {offered:.1}: {counts:.0?}"
    ));
    let recovery = flood::recovery(&site.exchanges, offered, &(resumed..time.end));
    recovery.map(|time| rounded(time.as_secs_f64()))
}

async fn neighbour_ratio(
    site: &mut FloodedCluster<'_>,
    figures: &Figures,
    job_capacity: f64,
) -> f64 {
    let time = from_now(3 * step_time(site));
    let offered = FLOOD * figures.calibration.capacity;
    let (flood, modest) = tokio::join!(
        send(
            site.flooder.clone(),
            figures.workload,
            offered,
            time.clone()
        ),
        send(
            site.neighbour.clone(),
            Workload::Jobs,
            MODEST * job_capacity,
            time
        ),
    );
    say::note(format!(
        "the neighbour's answers: {}",
        json!(count_answers(&modest))
    ));
    // Rounded down, so that 1 means all.
    let per_mille = 1_000 * served(&modest).count() / modest.len().max(1);
    site.exchanges = [flood, modest].concat();
    per_mille as f64 / 1_000.0
}

async fn send(
    user: User,
    workload: Workload,
    per_second: f64,
    time: Range<Instant>,
) -> Vec<Exchange> {
    offer(per_second, time, |number| user.request(workload, number)).await
}

/// The share of the store's capacity that is used from now until `end`.
async fn utilisation(site: &FloodedCluster<'_>, end: Instant) -> f64 {
    let rate = store_rate(site, Throttle::units, sleep_until(end.into())).await;
    rounded(rate / f64::from(site.options.store_rate()))
}

async fn store_rate(
    site: &FloodedCluster<'_>,
    count: fn(&Throttle) -> u64,
    during: impl Future<Output = ()>,
) -> f64 {
    let start = Instant::now();
    let before = count(&site.servers.throttle);
    during.await;
    (count(&site.servers.throttle) - before) as f64 / start.elapsed().as_secs_f64()
}

const fn step_time(site: &FloodedCluster<'_>) -> Duration {
    Duration::from_secs(site.options.seconds)
}

fn from_now(time: Duration) -> Range<Instant> {
    let now = Instant::now();
    now..now + time
}
