//! Livy's batches, sessions and statements (rules L). Any server changes them, without a fence.
//!
//! | an object is | until |
//! |---|---|
//! | starting | its context runs; a batch's job is submitted then |
//! | launched | the batch's job ends; the session loses its driver, expires or is stopped |
//! | ended | its own context has ended, or else its last job |
//! | released | it is deleted, or its retention is over |
//!
//! An [`Operation`] carries out one request of a client. The [`Reconciler`] of every server
//! advances all objects.
//!
//! An *object* is a batch or a session. Its contexts and jobs are ordinary ones, but no gateway
//! writes them. A gateway could submit a batch under an idempotency key, but a key expires, a
//! refusal frees it, and it cannot keep a paused server from submitting after the batch was
//! deleted. The price is that the guards of J1 stand in a second place. In return, a statement in
//! an idle session costs one read and one commit.
//!
//! The sweep (O4) does not read these records. It may delete the files of a batch that has been
//! starting for a day, or the code above 16 KiB of a statement that has waited as long. The job
//! then fails.
//!
//! The driver knows a session by its job's user and a random id. The interpreters are in
//! `server/crates/engine/src/spark/statement.rs`.
//!
//! # Rules
//!
//! **L2** Every context operation and job of an object is written in a transaction that changes the
//! object's record, guarded by its version. So any server may write them without a fence. Each is
//! written at most once, even by a delayed commit or a paused server, and none after the object has
//! ended. Such a job is guarded as in J1, and is queued from the start (J2): it waits for a slot
//! even where the context has no queue.

mod actions;
mod creation;
mod lifecycle;
mod operation;
mod reconciler;
mod report;
mod revocation;
#[cfg(test)]
mod tests;
mod view;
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
    /// How long a released object keeps its name reserved.
    pub name_retention: Duration,
    /// The deadline of a context operation (C4).
    pub call_timeout: Duration,
    /// The maximum number of objects of one kind, below the limit of a folder.
    pub objects_max: usize,
    /// The limit on the total settings of starting contexts of one kind: the holder reads them in
    /// one response (C1).
    pub starting_bytes_max: usize,
    /// How many statements of a session are kept after their end.
    pub statements_kept: u32,
    /// The maximum number of statements of a session that may wait.
    pub statements_waiting_max: u32,
    /// How often a server reads the counters.
    pub poll_interval: Duration,
    /// How often a server reads a waiting object, in case a notification was lost.
    pub waiting_interval: Duration,
    /// How often a server reads a running object.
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
