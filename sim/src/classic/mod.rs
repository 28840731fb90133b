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
