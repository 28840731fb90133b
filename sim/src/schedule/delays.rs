//! The delays within which the cluster keeps its promises under faults. Oracles judge by them, and
//! generated schedules hold their faults long enough for that.

use doyen_core::config::Times;
use std::time::Duration;

/// Allows for delays that no setting limits: reconnections, restarts and store operations.
const SLACK: Duration = Duration::from_secs(10);
/// The longest store outage that counts as brief.
pub(crate) const BRIEF_OUTAGE: Duration = Duration::from_secs(2);
/// The maximum delay that a brief outage causes, including the new session after it.
pub(crate) const BRIEF_OUTAGE_COST: Duration = Duration::from_secs(5);

/// How long a side of a partition waits for another that should survive in its place.
pub(crate) fn extension(times: &Times) -> Duration {
    times.unreachable_after() + times.downing_delay()
}

/// The longest stall after which a server still counts as alive. A longer one misses an announcement,
/// or makes the server unreachable.
pub(crate) fn tolerated_stall(times: &Times) -> Duration {
    let unnoticed = times
        .unreachable_after()
        .saturating_sub(times.member_heartbeat_interval());
    times.downing_delay().min(unnoticed) * 3 / 4
}

/// How long the singleton may be moving after a brief outage. Outages count as brief only if they are
/// twice as far apart.
pub(crate) fn outage_recovery(times: &Times) -> Duration {
    times.hung_after + BRIEF_OUTAGE_COST
}

/// How long it may take to resolve a partition with this many successive downings.
pub(crate) fn resolution(times: &Times, downings: usize) -> Duration {
    let downing = times.unreachable_after() + times.stable_after + extension(times) * 4;
    let takeover = times.hung_after + times.challenge_after() + times.challenge_timeout();
    repeated(downing.max(takeover), downings) + times.join_retry + SLACK
}

/// How much longer it may take if the seed node with this index must bootstrap the cluster.
pub(crate) fn bootstrap(times: &Times, turn: usize) -> Duration {
    times.rebootstrap_after().max(times.seed_node_timeout) + repeated(times.bootstrap_delay(), turn)
}

pub(crate) fn repeated(time: Duration, count: usize) -> Duration {
    time.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX))
}
