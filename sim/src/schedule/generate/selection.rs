//! Chooses the features of a run. A suite's weight for one is the percentage of runs that have it.

use super::profile::Profile;
use super::stream::Stream;

/// Runs with all features of the product together.
const EVERYTHING: &str = "everything";
pub(super) const MANAGER: &str = "manager";
pub(super) const CONTAINERS: &str = "containers";
pub(super) const STORAGE: &str = "binary-store";
pub(super) const ROWS: &str = "rows";
pub(super) const BUDGET: &str = "budget";
pub(super) const INTERRUPTIONS: &str = "interruptions";
pub(super) const DAYS: &str = "days";
pub(super) const CLEANUP_FAULTS: &str = "cleanup-faults";
pub(super) const CALLBACKS: &str = "callbacks";
pub(super) const LIVY: &str = "livy";
pub(super) const QUOTAS: &str = "quotas";
pub(super) const TEAMS: &str = "teams";
pub(super) const SPARES: &str = "spares";
pub(super) const OVERLOAD: &str = "overload";
pub(super) const RELAY: &str = "relay";
pub(super) const TASK_CRASH_POINTS: &str = "task-crash-points";
pub(super) const STRATEGIES: &str = "strategies";
pub(super) const PAGES: &str = "pages";
pub(super) const RESETS: &str = "resets";
pub(super) const LOST_DRIVERS: &str = "lost-drivers";
pub(super) const BROKEN_HOSTS: &str = "broken-hosts";
pub(super) const LASTING: &str = "lasting";
pub(super) const DAMAGE: &str = "damage";
pub(super) const DRAINS: &str = "drains";
pub(super) const DISTANCE: &str = "distance";
/// The names of the features in a suite's weights.
pub(super) const FEATURES: [&str; 26] = [
    EVERYTHING,
    MANAGER,
    CONTAINERS,
    STORAGE,
    ROWS,
    BUDGET,
    INTERRUPTIONS,
    DAYS,
    CLEANUP_FAULTS,
    CALLBACKS,
    LIVY,
    QUOTAS,
    TEAMS,
    SPARES,
    OVERLOAD,
    RELAY,
    TASK_CRASH_POINTS,
    STRATEGIES,
    PAGES,
    RESETS,
    LOST_DRIVERS,
    BROKEN_HOSTS,
    LASTING,
    DAMAGE,
    DRAINS,
    DISTANCE,
];

/// The features of one run.
#[derive(Clone, Copy)]
pub(super) struct Selection<'a> {
    pub(super) seed: u64,
    pub(super) profile: &'a Profile,
}

impl Selection<'_> {
    /// Whether the run has a feature that this percentage of the default suite has.
    pub(super) fn has(self, feature: &str, percent: u32) -> bool {
        // Suites without swarm have always had callbacks.
        let is_default = self.profile.swarm || feature == CALLBACKS;
        let default = if is_default { percent } else { 0 };
        let percent = self.profile.weights.get(feature).unwrap_or(&default);
        Stream::of(self.seed, feature).percent(u64::from(*percent))
    }

    /// The same for a feature that is part of `everything`.
    pub(super) fn has_part(self, feature: &str, percent: u32) -> bool {
        let is_excluded = self.profile.weights.get(feature) == Some(&0);
        self.has(feature, percent) || (self.has_everything() && !is_excluded)
    }

    pub(super) fn has_everything(self) -> bool {
        self.has(EVERYTHING, 2)
    }
}
