//! The stop of one context in a reset: a deletion, and the wait for the context's end.

use crate::identity::ContextId;
use crate::jobs::task::{Reply, Step, Task, found};
use crate::output::Answer;
use crate::planted::planted;
use crate::records::call::CallOutcome;
use crate::records::context::ContextRecord;
use crate::records::layout::Layout;
use crate::store::transaction::{Query, Snapshot};
use crate::time::Time;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The pause after a read that failed.
const READ_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Where a stop reads, and how long it waits.
#[derive(Clone, Debug)]
pub struct StopPolicy {
    layout: Layout,
    timeout: Duration,
    read_timeout: Duration,
}

impl StopPolicy {
    /// No poll begins after `timeout`. One poll waits `read_timeout` for an unavailable store.
    #[must_use]
    pub const fn new(layout: Layout, timeout: Duration, read_timeout: Duration) -> Self {
        Self {
            layout,
            timeout,
            read_timeout,
        }
    }
}

/// Ask the gateway for a graceful deletion, as part of a reset.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deletion {
    /// The context's stored name.
    pub name: String,
    /// The only context that it may reach (C7).
    pub pin: ContextId,
}

/// The response to a [`Deletion`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeletionResponse {
    /// The gateway's answer.
    Answered(Answer),
    /// There is no definite answer, and the store's disk is full.
    DiskFull,
}

/// A context is not known to have ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NotEnded {
    pub(super) name: String,
}

/// The task that stops one context.
#[derive(Debug)]
pub struct ContextStop {
    deletion: Deletion,
    policy: StopPolicy,
    /// Once the deletion is requested.
    deadline: Option<Time>,
    /// Of the current poll.
    read_deadline: Option<Time>,
}

type Next = Step<Deletion, Result<(), NotEnded>>;

impl ContextStop {
    pub(super) fn new(context: &ContextRecord, policy: StopPolicy) -> Self {
        Self {
            deletion: Deletion {
                name: context.name.clone(),
                pin: context.id.clone(),
            },
            policy,
            deadline: None,
            read_deadline: None,
        }
    }

    fn answered(&mut self, now: Time, answer: &Answer) -> Next {
        match answer {
            Answer::Call(CallOutcome::ContextStopped { .. } | CallOutcome::ContextNotFound) => {
                Step::Done(Ok(()))
            }
            Answer::Call(CallOutcome::StopInProgress { .. })
            | Answer::CallInProgress { .. }
            | Answer::Unknown => {
                planted!(ResetDoesNotWait => return Step::Done(Ok(())));
                self.poll(now)
            }
            _ => self.fail(),
        }
    }

    fn poll(&mut self, now: Time) -> Next {
        if self.read_deadline.is_none() {
            let is_late = has_passed(self.deadline, now);
            planted!(ResetWaitsForever => let is_late = false);
            if is_late {
                return self.fail();
            }
            self.read_deadline = Some(now.after(self.policy.read_timeout));
        }
        let key = self.policy.layout.context(&self.deletion.pin);
        Step::Read(Query::keys([key]))
    }

    fn polled(&mut self, now: Time, found: Option<Snapshot>) -> Next {
        let key = self.policy.layout.context(&self.deletion.pin);
        match found {
            // The record moves to the history when the context ends.
            Some(found) if !found.records.contains_key(&key) => Step::Done(Ok(())),
            Some(_) => {
                self.read_deadline = None;
                Step::Wait(POLL_INTERVAL)
            }
            None if has_passed(self.read_deadline, now) => self.fail(),
            None => Step::Wait(READ_RETRY_INTERVAL),
        }
    }

    fn fail(&self) -> Next {
        let name = self.deletion.name.clone();
        Step::Done(Err(NotEnded { name }))
    }
}

fn has_passed(deadline: Option<Time>, now: Time) -> bool {
    deadline.is_some_and(|deadline| now >= deadline)
}

impl Task for ContextStop {
    type Request = Deletion;
    type Response = DeletionResponse;
    type Outcome = Result<(), NotEnded>;

    fn next(&mut self, now: Time, reply: Reply<DeletionResponse>) -> Next {
        if self.deadline.is_none() {
            self.deadline = Some(now.after(self.policy.timeout));
            return Step::Request(self.deletion.clone());
        }
        match reply {
            Reply::Response(DeletionResponse::Answered(answer)) => self.answered(now, &answer),
            // Only an operator can end that.
            Reply::Response(DeletionResponse::DiskFull) => self.fail(),
            Reply::Read(outcome) => self.polled(now, found(outcome)),
            Reply::Resumed | Reply::Committed(_) => self.poll(now),
        }
    }
}
