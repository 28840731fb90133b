//! How full the stores are, for metrics, `/readyz` and the refusal of new work.

use super::{Error, Service};
use doyen_core::jobs::budget::{Budget, Level, Usage};
use doyen_runtime::store::BinaryError;
use doyen_stores::binaries::is_transient;
use doyen_support::lock::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const RETRY_AFTER_SECONDS: u32 = 10;
const BUDGET_REMEDY: &str = "check that the binary store takes writes, since results move there; \
                             then raise doyen.store-budget (with ZooKeeper also its heap), or \
                             lower spark.jobserver.dao-cleanup-after";
/// A server may not write again for long, and so not learn that the cause is gone.
const REFUSED_WRITE_SHOWN: Duration = Duration::from_secs(600);

/// A store with a capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Store {
    Budget,
    Metadata,
    Binaries,
}

impl Store {
    /// The label `store` in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Budget => "budget",
            Self::Metadata => "metadata",
            Self::Binaries => "binaries",
        }
    }
}

/// What a store reports about its space.
#[derive(Clone, Debug, Default)]
pub struct Space {
    pub used_bytes: Option<u64>,
    pub free_bytes: Option<u64>,
    pub warning: Option<Warning>,
}

#[derive(Clone, Debug, thiserror::Error)]
#[error("{problem}; {remedy}")]
pub struct Warning {
    pub problem: String,
    pub remedy: &'static str,
}

impl Space {
    pub fn of_budget(budget: Budget, usage: Usage) -> Self {
        let level = budget.level(usage.bytes);
        let used = mib(usage.bytes);
        let all = mib(budget.0);
        let state = match level {
            Level::Full => "is full, and takes no new work",
            _ => "is nearly full",
        };
        Self {
            used_bytes: Some(usage.bytes),
            free_bytes: Some(budget.0.saturating_sub(usage.bytes)),
            warning: (level >= Level::High).then(|| Warning {
                problem: format!("the metadata store {state}: it uses {used} of a budget of {all}"),
                remedy: BUDGET_REMEDY,
            }),
        }
    }
}

pub fn mib(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}

/// The last measurements. Clones share them.
#[derive(Clone, Default)]
pub struct Headroom(Arc<Mutex<Measurements>>);

#[derive(Default)]
struct Measurements {
    spaces: BTreeMap<Store, Space>,
    refusal: Option<Warning>,
    write_refused_at: Option<Instant>,
}

impl Headroom {
    pub fn set(&self, store: Store, space: Space) {
        let warning = space.warning.clone();
        let earlier = lock(&self.0).spaces.insert(store, space);
        if let (Some(warning), None) = (warning, earlier.and_then(|space| space.warning)) {
            tracing::warn!("{warning}");
        }
    }

    pub(crate) fn set_usage(&self, budget: Budget, usage: Option<Usage>) {
        let space = usage.map_or_else(Space::default, |usage| Space::of_budget(budget, usage));
        let is_full = usage.is_some_and(|usage| budget.level(usage.bytes) == Level::Full);
        let refusal = space.warning.clone().filter(|_| is_full);
        let mut measured = lock(&self.0);
        if is_full && measured.refusal.is_none() {
            // So that the new warning is logged too.
            measured.spaces.entry(Store::Budget).or_default().warning = None;
        }
        measured.refusal = refusal;
        drop(measured);
        self.set(Store::Budget, space);
    }

    /// Takes note of a write to the binary store. An outage is reported by the store itself.
    pub(crate) fn observe_write<T>(&self, outcome: &Result<T, BinaryError>) {
        lock(&self.0).write_refused_at = match outcome {
            Ok(_) => None,
            Err(BinaryError::Backend(error)) if !is_transient(error.kind()) => Some(Instant::now()),
            Err(_) => return,
        };
    }

    pub fn spaces(&self) -> BTreeMap<Store, Space> {
        lock(&self.0).spaces.clone()
    }

    pub fn warnings(&self) -> Vec<Warning> {
        let spaces = self.spaces().into_values();
        let refused_at = lock(&self.0).write_refused_at;
        let is_refused = refused_at.is_some_and(|at| at.elapsed() < REFUSED_WRITE_SHOWN);
        let refused = is_refused.then(|| Warning {
            problem: "the binary store refused this server's last write".to_owned(),
            remedy: "see the server's log for the cause",
        });
        spaces
            .filter_map(|space| space.warning)
            .chain(refused)
            .collect()
    }
}

impl Service {
    pub const fn headroom(&self) -> &Headroom {
        &self.extras.headroom
    }

    /// Refuses new work while the budget is used up (O6).
    pub(super) fn check_budget(&self) -> Result<(), Error> {
        match &lock(&self.extras.headroom.0).refusal {
            None => Ok(()),
            Some(refusal) => Err(Error::Unavailable {
                reason: refusal.to_string(),
                retry_after: RETRY_AFTER_SECONDS,
            }),
        }
    }
}
