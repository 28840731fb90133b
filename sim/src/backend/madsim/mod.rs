//! The madsim backend: every process runs on the production runtime, on a simulated machine.
//!
//! It finds what the direct backend cannot: lost timers, races at shutdown, back-pressure, bugs in
//! handshakes. The processes are madsim tasks. The [environment](crate::env) belongs to the main
//! task, and they reach it only by messages.
//!
//! | module | holds |
//! | --- | --- |
//! | `adapters` | the store, launcher and process as the runtime sees them; they post notes |
//! | `main_task` | the loop that gives those notes to the environment and runs its events |
//! | `machines` | what the environment does to machines and processes |
//! | `pending`, `recording` | the conformance check |
//!
//! It uses madsim's tasks and clock, but Doyen's own network and timers, which are tested against
//! Linux's behaviour. madsim's TCP refuses a connection into a partition at once and reveals a
//! peer's death through one, which would make proof of death (S4) unrealistically easy. Its
//! datagrams take at least a millisecond, and its timers cannot be cancelled.

mod adapters;
mod machines;
mod main_task;
mod pending;
mod recording;
#[cfg(test)]
mod tests;

pub use recording::{Conformance, Mismatch, Recording};

use super::{Backend, HarnessFault, Ran};
use crate::env::process::MakeMember;
use crate::schedule::model::Schedule;
use crate::trace::observation::Sink;
use std::sync::Arc;

/// The madsim backend.
#[derive(Clone, Copy, Debug, Default)]
pub struct Madsim;

impl Backend for Madsim {
    fn name(&self) -> &'static str {
        "madsim"
    }

    fn needs_thread(&self) -> bool {
        true
    }

    fn has_real_hosts(&self) -> bool {
        true
    }

    fn run(&self, schedule: &Schedule, sink: &mut dyn Sink) -> Result<Ran, HarnessFault> {
        run(schedule, None, sink)
    }
}

/// Runs a schedule on job servers, or on members with a user's service.
pub(crate) fn run(
    schedule: &Schedule,
    service: Option<Arc<dyn MakeMember>>,
    sink: &mut dyn Sink,
) -> Result<Ran, HarnessFault> {
    main_task::run(schedule, service, sink, false).map(|(ran, _)| ran)
}

impl Madsim {
    /// Runs a schedule, and records every process's inputs and outputs for [`Recording::check`].
    ///
    /// # Errors
    /// [`HarnessFault`] if the schedule cannot be run.
    pub fn record(
        &self,
        schedule: &Schedule,
        sink: &mut dyn Sink,
    ) -> Result<(Ran, Recording), HarnessFault> {
        main_task::run(schedule, None, sink, true)
    }
}
