//! The interface of a server's background tasks: state machines whose host carries out one step at
//! a time.
//!
//! The host calls [`Task::next`] with [`Reply::Resumed`], carries out the [`Step`], and calls it
//! again with the result. A server does so on tokio, the simulator in its event loop.
//!
//! A task whose steps follow each other is written as a [`super::sequence::Sequence`].

use crate::store::transaction::{CommitOutcome, Query, ReadOutcome, Snapshot, Transaction};
use crate::time::Time;
use std::time::Duration;

/// Background work that reads, decides and writes.
pub trait Task {
    /// A request to a system other than the metadata store.
    type Request;
    /// That system's response.
    type Response;
    /// The task's final result.
    type Outcome;

    /// Takes the result of the last step, and decides the next one.
    fn next(
        &mut self,
        now: Time,
        reply: Reply<Self::Response>,
    ) -> Step<Self::Request, Self::Outcome>;
}

/// What the host does next.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step<Request, Outcome> {
    /// Wait, then reply [`Reply::Resumed`].
    Wait(Duration),
    /// Read, then reply [`Reply::Read`].
    Read(Query),
    /// Commit once, then reply [`Reply::Committed`].
    Commit(Transaction),
    /// Make this request once, then reply [`Reply::Response`].
    Request(Request),
    /// The task has ended.
    Done(Outcome),
}

/// The result of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reply<Response> {
    /// The task begins, or its wait is over.
    Resumed,
    /// The result of [`Step::Read`].
    Read(ReadOutcome),
    /// The result of [`Step::Commit`].
    Committed(CommitOutcome),
    /// The result of [`Step::Request`].
    Response(Response),
}

/// The snapshot of a successful read.
pub(super) fn found(outcome: ReadOutcome) -> Option<Snapshot> {
    match outcome {
        ReadOutcome::Snapshot(found) => Some(found),
        ReadOutcome::Failed { .. } => None,
    }
}
