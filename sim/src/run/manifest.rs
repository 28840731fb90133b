//! What a report says about the run that wrote it: enough to join shards, and to check which belong
//! together. It is `run` in `summary.json`.

use super::build_id::BuildId;
use super::report::{Standing, TrialRecord};
use crate::coverage::CoveragePoint;
use crate::coverage::checks::Checks;
use crate::schedule::model::RULES;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// From this many schedules on, every coverage point must be reached.
const FULL_COVERAGE_FROM: u64 = 10_000;

/// What was run, and how far it got. It has no path of the machine.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// See [`version`].
    pub(crate) version: String,
    /// `None` in the report of a build that did not identify itself.
    pub(crate) build: Option<BuildId>,
    /// The suite's name.
    pub(crate) suite: String,
    /// A hash of the suite's profile, named schedules and required coverage.
    pub(crate) suite_hash: String,
    /// The coverage points that the suite requires, if it lists them.
    pub(crate) coverage: Option<Vec<CoveragePoint>>,
    /// The oracles and checks that the suite requires to be judged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) judged: Vec<String>,
    /// What was taken from `--config`.
    pub(crate) config: Option<Map<String, Value>>,
    /// The seeds of all shards together.
    pub(crate) all_seeds: Range<u64>,
    /// The seeds that were assigned to this run.
    pub(crate) seeds: Range<u64>,
    /// `--shard I/N`.
    pub(crate) shard: Option<(u64, u64)>,
    /// The number of threads.
    pub(crate) jobs: usize,
    /// Why the run ended before its work was done.
    pub(crate) stopped: Option<Stop>,
    /// The named schedules, which run in every shard.
    pub(crate) named: Totals,
    /// The generated schedules.
    pub(crate) generated: Totals,
}

/// Why a run ended early.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Stop {
    Signal,
    TimeLimit,
    TooManyFailures,
}

/// The version of this program, and of the rules by which it runs schedules.
pub(crate) fn version() -> String {
    format!("{} (rules {RULES})", env!("CARGO_PKG_VERSION"))
}

impl Manifest {
    /// Whether other shards have some of the seeds.
    pub(crate) fn is_partial(&self) -> bool {
        self.seeds != self.all_seeds
    }

    /// Whether this run must reach a coverage point. A shard need not: another may reach it.
    pub(crate) fn requires(&self, point: CoveragePoint) -> bool {
        let schedules = self
            .named
            .schedules
            .saturating_add(self.generated.schedules);
        match &self.coverage {
            _ if self.is_partial() => false,
            Some(points) => points.contains(&point),
            None => schedules >= FULL_COVERAGE_FROM,
        }
    }
}

/// Sums over schedules that have run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Totals {
    pub(crate) schedules: u64,
    pub(crate) violations: u64,
    pub(crate) undecided: u64,
    pub(crate) errors: u64,
    pub(crate) events: u64,
    pub(crate) simulated: Duration,
    /// The coverage points that were reached.
    pub(crate) counters: BTreeMap<CoveragePoint, u64>,
    /// Empty in the report of a build that did not count them.
    #[serde(default)]
    pub(crate) checks: Checks,
}

impl Totals {
    /// The totals of one schedule.
    pub(crate) fn of(tried: &TrialRecord, standing: &Standing) -> Self {
        let mut totals = Self {
            schedules: 1,
            ..Self::default()
        };
        match standing {
            Standing::AsExpected => {}
            Standing::Failed(_) => totals.violations = 1,
            Standing::Undecided(_) => totals.undecided = 1,
            Standing::Fault(_) => totals.errors = 1,
        }
        if let (_, Ok(trial)) = tried {
            totals.events = trial.events;
            totals.checks.clone_from(&trial.sometimes.checks);
            totals.simulated = trial.simulated;
            let counts = CoveragePoint::ALL.iter();
            let counts = counts.map(|point| (*point, trial.sometimes.of(*point)));
            totals.counters = counts.filter(|(_, count)| *count > 0).collect();
        }
        totals
    }

    /// Whether the schedules ran in the same way, whether or not their checks were counted.
    pub(crate) fn ran_like(&self, other: &Self) -> bool {
        let checks = self.checks.clone();
        *self
            == Self {
                checks,
                ..other.clone()
            }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.checks.merge(&other.checks);
        self.schedules = self.schedules.saturating_add(other.schedules);
        self.violations = self.violations.saturating_add(other.violations);
        self.undecided = self.undecided.saturating_add(other.undecided);
        self.errors = self.errors.saturating_add(other.errors);
        self.events = self.events.saturating_add(other.events);
        self.simulated = self.simulated.saturating_add(other.simulated);
        for (point, more) in &other.counters {
            let count = self.counters.entry(*point).or_default();
            *count = count.saturating_add(*more);
        }
    }
}
