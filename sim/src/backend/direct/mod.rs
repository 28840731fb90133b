//! The direct backend: a discrete-event loop over core's state machines, with a model of the runtime
//! and of TCP in place of the real ones. It is the fast one, and runs most seeds.

mod connection;
mod dial;
mod dialler;
mod events;
mod heartbeats;
mod network;
mod process;
pub mod story;

use super::{Backend, HarnessFault, Ran};
use crate::env::phases::PHASES;
use crate::env::process::MakeMember;
use crate::schedule::model::Schedule;
use crate::trace::observation::Sink;
use doyen_core::identity::ClusterId;
use doyen_core::store::model::StoreModel;
use doyen_core::time::Time;
use process::{EventLoop, Simulation};
use std::sync::Arc;

/// The direct backend.
#[derive(Clone, Copy, Debug, Default)]
pub struct Direct;

impl Backend for Direct {
    fn name(&self) -> &'static str {
        "direct"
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
    let executor = EventLoop::new(schedule);
    let mut world = World(Simulation::new(schedule, service, executor, sink)?);
    world.run();
    Ok(Ran {
        events: world.events(),
        simulated: world.now().since(Time::ZERO),
        store: world.into_parts().0,
    })
}

/// One run of a schedule in the direct backend, and the sink that observes it.
pub struct World<S>(Simulation<S>);

impl<S: Sink> World<S> {
    /// Prepares a run; nothing has happened yet.
    ///
    /// # Errors
    /// A setting is unknown or invalid, or two servers have the same name.
    pub fn new(schedule: &Schedule, sink: S) -> Result<Self, HarnessFault> {
        Simulation::new(schedule, None, EventLoop::new(schedule), sink).map(Self)
    }

    /// Runs the schedule to its end.
    pub fn run(&mut self) {
        for phase in PHASES {
            if let Some(until) = self.0.enter(phase) {
                self.0.advance(until);
            }
        }
    }

    /// The number of events handled so far.
    #[must_use]
    pub const fn events(&self) -> u64 {
        self.0.events
    }

    /// The simulated time.
    #[must_use]
    pub const fn now(&self) -> Time {
        self.0.now
    }

    /// The store's records.
    #[must_use]
    pub const fn store(&self) -> &StoreModel {
        &self.0.store.model
    }

    /// The id of the cluster, once it is bootstrapped.
    #[must_use]
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.0.cluster().map(|cluster| cluster.id)
    }

    /// The sink.
    pub const fn sink(&self) -> &S {
        &self.0.sink
    }

    /// The store's records, and the sink.
    #[must_use]
    pub fn into_parts(self) -> (StoreModel, S) {
        (self.0.store.model, self.0.sink)
    }
}
