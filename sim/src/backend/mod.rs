//! Backends: what runs the processes of a schedule in the simulated [environment](crate::env).

pub mod direct;
#[cfg(madsim)]
pub mod madsim;

use crate::schedule::model::Schedule;
use crate::trace::observation::Sink;
use doyen_core::store::model::StoreModel;
use std::time::Duration;

pub use crate::env::HarnessFault;

/// A run that came to its end.
#[derive(Clone, Debug)]
pub struct Ran {
    /// The number of events handled.
    pub events: u64,
    /// Simulated time.
    pub simulated: Duration,
    /// The store at the end.
    pub store: StoreModel,
}

/// A simulator backend.
pub trait Backend {
    /// Its name: `direct` or `madsim`.
    fn name(&self) -> &'static str;

    /// Whether each run needs its own thread, so that what the standard library draws once per
    /// thread (the keys of its hash tables) is the same in every run.
    fn needs_thread(&self) -> bool {
        false
    }

    /// Whether processes run on the real runtime, and not on a model of it.
    fn has_real_hosts(&self) -> bool {
        false
    }

    /// Runs a schedule to its end.
    ///
    /// # Errors
    /// [`HarnessFault`] if the schedule cannot be run.
    fn run(&self, schedule: &Schedule, sink: &mut dyn Sink) -> Result<Ran, HarnessFault>;
}
