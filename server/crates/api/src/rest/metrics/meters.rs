//! What this server measures, in no particular output format.

use super::histogram::Histogram;
use super::store::{MeteredStore, StoreMeters};
use super::timer::Timer;
use crate::App;
use crate::http::route::{OperationId, Route};
use axum::http::StatusCode;
use doyen_core::config::Times;
use doyen_core::identity::Role;
use doyen_runtime::store::MetaDataDao;
use doyen_service::Overload;
use doyen_service::store_admission::StoreAdmission;
use doyen_support::lock::lock;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant, UNIX_EPOCH};

/// The meters of requests and of the store.
pub struct Meters {
    pub(crate) started: Instant,
    /// The start, as the time since 1970.
    pub(crate) start_time: Duration,
    requests: Mutex<Requests>,
    pub(crate) store: Arc<StoreMeters>,
    pub admission: Arc<StoreAdmission>,
}

#[derive(Clone, Default)]
pub(crate) struct Requests {
    timers: BTreeMap<OperationId, Timer>,
    pub(crate) durations: BTreeMap<OperationId, Histogram>,
    /// Responses by their status code.
    pub(crate) statuses: BTreeMap<(OperationId, u16), u64>,
    /// Refusals at all doors.
    pub(crate) overloads: BTreeMap<Overload, u64>,
}

/// One metric with its current value.
pub(crate) struct Metric {
    pub(crate) group: &'static str,
    pub(crate) name: String,
    pub(crate) value: Reading,
}

pub(crate) enum Reading {
    Counter(u64),
    Gauge(u64),
    Timer(Timer),
}

impl Default for Meters {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            start_time: UNIX_EPOCH.elapsed().unwrap_or_default(),
            requests: Mutex::default(),
            store: Arc::default(),
            admission: Arc::default(),
        }
    }
}

impl Meters {
    pub fn new(times: &Times) -> Self {
        Self {
            admission: Arc::new(StoreAdmission::new(times)),
            ..Self::default()
        }
    }

    /// The same store, with its operations counted here.
    pub fn measure(&self, store: Arc<dyn MetaDataDao>) -> Arc<dyn MetaDataDao> {
        let meters = Arc::clone(&self.store);
        Arc::new(MeteredStore {
            store,
            meters,
            admission: Arc::clone(&self.admission),
        })
    }

    pub(crate) fn record(&self, operation: OperationId, status: StatusCode, took: Duration) {
        let mut requests = self.requests();
        let timer = requests.timers.entry(operation);
        let timer = timer.or_insert_with(|| Timer::new(self.started));
        timer.record(Instant::now(), took);
        requests
            .durations
            .entry(operation)
            .or_default()
            .record(took);
        let count = requests.statuses.entry((operation, status.as_u16()));
        *count.or_default() += 1;
    }

    pub(crate) fn count_overload(&self, cause: Overload) {
        *self.requests().overloads.entry(cause).or_default() += 1;
    }

    pub(crate) fn requests(&self) -> MutexGuard<'_, Requests> {
        lock(&self.requests)
    }
}

/// Every metric. None needs the store, so they can be read while it is unavailable.
pub(crate) fn read(app: &App, routes: &[Route]) -> Vec<Metric> {
    let mut all = Vec::new();
    let mut add = |group, name: &str, value| {
        let name = name.to_owned();
        all.push(Metric { group, name, value });
    };
    let meters = &app.extras.meters;
    let mut requests = meters.requests().clone();
    for route in routes {
        let timer = requests.timers.remove(&route.id);
        let mut timer = timer.unwrap_or_else(|| Timer::new(meters.started));
        timer.advance(Instant::now());
        add("requests", &name_of(route.id), Reading::Timer(timer));
    }
    for digit in 2..=5 {
        let statuses = requests.statuses.iter();
        let of_class = statuses.filter(|((_, status), _)| status / 100 == digit);
        let count = of_class.map(|(_, count)| count).sum();
        add("responses", &format!("{digit}xx"), Reading::Counter(count));
    }

    let view = app.service.own_view();
    let members = |role| {
        view.members
            .iter()
            .filter(move |member| member.role == role)
    };
    let unreachable = members(Role::Server).filter(|member| !member.reachable);
    let is_holder = view.holder.as_ref() == Some(&view.identity);
    for (name, value) in [
        ("ready", u64::from(view.ready)),
        ("singleton-holder", u64::from(is_holder)),
        ("epoch", view.epoch.0),
        ("servers", members(Role::Server).count() as u64),
        ("unreachable-servers", unreachable.count() as u64),
        ("drivers", members(Role::Driver).count() as u64),
    ] {
        add("cluster", name, Reading::Gauge(value));
    }
    if let Some(age) = view.store_age_ms {
        add("cluster", "store-age-ms", Reading::Gauge(age));
    }

    let callbacks = app.service.callback_counts();
    let pending = callbacks.pending.load(Relaxed) as u64;
    add("callbacks", "pending", Reading::Gauge(pending));
    for (name, count) in [
        ("delivered", &callbacks.delivered),
        ("failed-attempts", &callbacks.failed_attempts),
        ("given-up", &callbacks.abandoned),
    ] {
        add("callbacks", name, Reading::Counter(count.load(Relaxed)));
    }

    let uptime = meters.started.elapsed().as_secs();
    add("process", "uptime-seconds", Reading::Gauge(uptime));
    if let Ok(memory) = procfs::process::Process::myself().and_then(|own| own.statm()) {
        let resident = memory.resident * procfs::page_size();
        add("process", "resident-bytes", Reading::Gauge(resident));
    }
    all
}

/// `submit-job` for `SubmitJob`.
pub(crate) fn name_of(operation: OperationId) -> String {
    let mut name = String::new();
    for letter in operation.name.chars() {
        name.extend((letter.is_uppercase() && !name.is_empty()).then_some('-'));
        name.push(letter.to_ascii_lowercase());
    }
    name
}
