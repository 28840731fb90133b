//! Livy's batches, sessions and statements (rules L). Any server changes them, without a fence.
//!
//! An object's context operations and jobs are written in the transactions that change its record.
//! So a step of its launch and the note of that step commit together or not at all, under the
//! record's version, and neither a delayed commit nor a paused server can repeat one.
//!
//! | an object is | until |
//! |---|---|
//! | starting | its context runs; a batch's job is submitted then |
//! | launched | the batch's job ends; the session loses its driver, expires or is stopped |
//! | ended | its own context has ended, or else its last job |
//! | released | it is deleted, or its retention is over |
//!
//! An [`Operation`] carries out one request of a client. The [`Reconciler`] of every server moves
//! all objects on.

mod actions;
mod creation;
mod lifecycle;
mod operation;
mod reconciler;
mod report;
mod revocation;
mod scene;
#[cfg(test)]
mod tests;
mod writer;

pub use actions::Action;
pub use creation::{NewContext, NewObject};
pub use operation::{Operation, OperationError};
pub use reconciler::{Notifications, Reconciler, ReconcilerRequest};
pub use report::{Report, State, Statement, StatementState};
pub use revocation::SessionLogin;
pub use writer::Writer;

use std::time::Duration;

/// The times and limits of batches and sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Policy {
    /// How long a released object is kept.
    pub retention: Duration,
    /// How long it keeps its name from new objects.
    pub name_retention: Duration,
    /// The deadline of a context operation (C4).
    pub call_timeout: Duration,
    /// Objects of one kind, below the limit of a folder.
    pub objects_max: usize,
    /// The settings of all starting contexts of one kind: the holder reads them in one response (C1).
    pub starting_bytes_max: usize,
    /// Statements of a session that are kept after their end.
    pub statements_kept: u32,
    /// Statements of a session that may wait.
    pub statements_waiting_max: u32,
    /// How often a server reads the counters.
    pub poll_interval: Duration,
    /// How often it reads an object that waits for something, in case a notification was lost.
    pub waiting_interval: Duration,
    /// How often it reads one that just runs.
    pub running_interval: Duration,
    /// How long the other servers leave a step to the singleton holder.
    pub standby_delay: Duration,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            retention: Duration::from_secs(6 * 3_600),
            name_retention: Duration::from_secs(600),
            call_timeout: Duration::from_secs(30),
            objects_max: 10_000,
            starting_bytes_max: 4 << 20,
            statements_kept: 100,
            statements_waiting_max: 1_000,
            poll_interval: Duration::from_secs(10),
            waiting_interval: Duration::from_secs(5),
            running_interval: Duration::from_secs(30),
            standby_delay: Duration::from_secs(1),
        }
    }
}
