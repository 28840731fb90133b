//! Paths of released versions. They keep working, and are hidden from the documentation.

use crate::env::hosts::DriverAttempt;
use crate::env::paths::{Paths, Side};
use crate::oracle::support::envelope::{Disruption, Envelope};
use crate::oracle::support::facts::{Facts, Process};
use crate::trace::observation::Observation;
use crate::trace::trail::Gossips;
use doyen_core::identity::Incarnation;
use doyen_core::time::Time;
use std::time::Duration;

pub use crate::coverage as sometimes;
pub use crate::run::{report, runner, suite, sweep, trial};

/// Now [`crate::backend`].
pub mod engine {
    #[cfg(madsim)]
    pub use crate::backend::madsim;
    pub use crate::backend::{Backend as Engine, HarnessFault, Ran, direct};
}

/// Now [`crate::env`] and [`crate::backend::direct`].
pub mod world {
    pub use crate::backend::direct::{World, story};
    pub use crate::env::{HarnessFault, clock, hosts, paths, random};
    pub use crate::env::{job_processes as engines, store as storage};
}

/// Re-exported by [`crate::schedule`].
pub(crate) mod in_schedule {
    pub use crate::schedule::crash_point as acts;
    pub use crate::schedule::generate::{profile, swarm, topology};
}

/// Re-exported by [`crate::oracle`].
pub(crate) mod in_oracle {
    pub use crate::oracle::support::{kinds, liveness as legitimacy, report};

    /// Now [`crate::oracle::support::envelope`].
    pub mod envelope {
        pub use crate::oracle::support::envelope::{Disruption as Trouble, *};
    }

    /// Now [`crate::oracle::support::facts`].
    pub mod facts {
        pub use crate::oracle::support::facts::{Process as Life, *};
    }

    /// Now [`crate::oracle::support::records`].
    pub mod records {
        pub use crate::oracle::support::records::{
            ClusterRecords as Own, StoredRecord as Held, Transition as Step, *,
        };
    }
}

/// Re-exported by [`crate::coverage`].
pub(crate) mod in_coverage {
    pub use crate::coverage::{CoveragePoint as Thing, Tracker as Watch};
}

/// Re-exported by [`crate::trace`].
pub(crate) mod in_trace {
    /// Now [`crate::trace::observation`].
    pub mod seen {
        pub use crate::trace::observation::{
            Observation as Seen, PerformedEffect as Deed, TaskObservation as TaskSeen, *,
        };
    }
}

impl Facts {
    #[doc(hidden)]
    #[must_use]
    pub fn life(&self, incarnation: Incarnation) -> Option<&Process> {
        self.process(incarnation)
    }

    #[doc(hidden)]
    #[must_use]
    pub fn lives(&self) -> &[Process] {
        self.processes()
    }
}

impl Process {
    #[doc(hidden)]
    #[must_use]
    pub const fn lives(&self) -> bool {
        self.is_alive()
    }
}

impl DriverAttempt {
    #[doc(hidden)]
    #[must_use]
    pub fn lives(&self) -> bool {
        self.is_alive()
    }
}

impl Envelope {
    #[doc(hidden)]
    #[must_use]
    pub fn troubles(&self) -> &[Disruption] {
        self.disruptions()
    }

    #[doc(hidden)]
    #[must_use]
    pub fn troubled_since(&self, at: Time, gap: Duration) -> Option<Time> {
        self.disrupted_since(at, gap)
    }
}

impl Paths {
    #[doc(hidden)]
    pub fn mend(&mut self, from: Side, to: Side, refuses: bool) {
        self.repair(from, to, refuses);
    }
}

impl Gossips {
    #[doc(hidden)]
    pub fn told(&mut self, observation: &Observation<'_>) -> Option<u64> {
        self.digest_of(observation)
    }
}
