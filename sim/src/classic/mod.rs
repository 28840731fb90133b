//! The baseline `classic`: the cluster of spark-jobserver, which is Akka Cluster 2.5 with a
//! keep-oldest resolver of its own. It decides from gossip alone, its drivers are members, the losing
//! side shuts itself down, and nothing fences the singleton.
//!
//! It runs the same schedules as Doyen and shares no decision with `doyen-core`. No oracle judges it:
//! it writes a [`Timeline`], which is measured like Doyen's.
//!
//! | module | holds |
//! | --- | --- |
//! | `process` | one server or driver: a state machine without I/O, made of the next five |
//! | `gossip` | members, reachability, convergence and the leader |
//! | `detector` | heartbeats and the phi accrual failure detector |
//! | `resolver` | keep-oldest |
//! | `singleton` | when a server runs the singleton |
//! | `join` | joining through seed nodes |
//! | `settings` | which parts of a schedule have a counterpart, and which have none |
//! | `world` | the event loop, the network, faults and contexts |
//! | `log` | what happened, as sentences |
//!
//! | part | behaviour | default | from the schedule's |
//! | --- | --- | --- | --- |
//! | members | servers and drivers; Joining, Up and Down | | `servers`; each context of `workload` has a driver |
//! | gossip | vector clocks, seen sets and tombstones; to one peer a second, three times as often while a member is Down or fewer than half have seen a change | | |
//! | failure detector | phi accrual with threshold 12; one observer makes a member unreachable for all | heartbeats every 1 s | `member-heartbeat-interval` |
//! | | acceptable heartbeat pause | 3 s | `unreachable-after` minus two intervals |
//! | | observers of each member | 9 | `monitored-by` |
//! | leader | on convergence, moves Joining members to Up and removes unreachable Down ones | every 1 s | |
//! | resolver | see `resolver` | 20 s | `stable-after`, `down-if-alone` |
//! | singleton | runs on the oldest server once every older one is removed and the removal margin has passed | margin 1 s | |
//! | joining | only the first seed forms a cluster; a restarted server also asks the drivers of running contexts | after 5 s, retry after 10 s | `seed-list`, `seed-node-timeout`, `join-retry` |
//! | restart | a server restarts 1 to 1.5 s after it has shut down; its join downs the earlier incarnation at once | | |
//! | network | TCP: a message needs both directions, and is retransmitted for 12.6 s; a removed member gets no responses | | |
//!
//! No constant is fitted to a measurement. After the oldest server's death, the outage is the sum
//! of detection (4 to 5 s), `stable-after` (20 s), the gossip before the removal (1 to 2 s) and the
//! removal margin (1 s).
//!
//! Some outcomes last until `phases.end`, because on a real site they last until an operator steps
//! in:
//!
//! - A first seed that restarts while it reaches no member forms a second cluster, and the two
//!   never merge.
//! - If the oldest is Down while another member is unreachable, nobody downs that member. Nothing
//!   converges, and no server becomes Up.
//! - If no server is the first of its own `seed-list`, no cluster forms.
//!
//! These simplifications favour the baseline:
//!
//! - The servers that start before the first fault start 20 s earlier (`before` in the output), so
//!   that the fault meets a formed cluster, as it does with Doyen.
//! - Processes and contexts start and stop in no time. A singleton serves as soon as it starts,
//!   even if other servers cannot reach it.
//! - A context operation is retried for 40 s at any singleton, so that the baseline has the same
//!   drivers as Doyen. Jobs and reads are not simulated.
//! - Defects of the implementation are omitted: stale timers and member entries in the resolver,
//!   Akka's 5 s pause after a failed connection, and contexts that a starting server marks as
//!   failed.

mod detector;
mod gossip;
mod join;
mod log;
mod process;
mod resolver;
mod settings;
mod singleton;
mod world;

use crate::availability::timeline::Timeline;
use crate::env::HarnessFault;
use crate::schedule::model::Schedule;
use std::time::Duration;

pub(crate) use log::Log;
pub(crate) use settings::{COUNTERPARTS, ignored};

/// A finished run of the baseline.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) timeline: Timeline,
    /// Says more than the timeline: it has drivers, and the reasons.
    pub(crate) log: Log,
    pub(crate) events: u64,
    pub(crate) simulated: Duration,
}

/// Runs a schedule on the baseline. The caller reports what [`ignored`] lists.
///
/// # Errors
/// The schedule has an invalid setting, a crash point, or too many contexts.
pub(crate) fn run(schedule: &Schedule) -> Result<Timeline, HarnessFault> {
    simulate(schedule).map(|run| run.timeline)
}

/// The same as [`run`], with the log.
pub(crate) fn simulate(schedule: &Schedule) -> Result<Run, HarnessFault> {
    settings::check(schedule)?;
    Ok(world::World::new(schedule)?.run())
}
