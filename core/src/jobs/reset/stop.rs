//! The stop of one context in a reset: a deletion, and the wait for the context's end.

use crate::identity::ContextId;
use crate::jobs::sequence::{Host, Sequence};
use crate::output::Answer;
use crate::planted::planted;
use crate::records::call::CallOutcome;
use crate::records::context::ContextRecord;
use crate::records::layout::Layout;
use crate::store::transaction::Query;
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
pub type ContextStop = Sequence<Deletion, DeletionResponse, Result<(), NotEnded>>;

impl ContextStop {
    pub(super) fn new(context: &ContextRecord, policy: StopPolicy) -> Self {
        let deletion = Deletion {
            name: context.name.clone(),
            pin: context.id.clone(),
        };
        Self::of(|host| stop(host, deletion, policy))
    }
}

async fn stop(
    host: Host<ContextStop>,
    deletion: Deletion,
    policy: StopPolicy,
) -> Result<(), NotEnded> {
    let deadline = host.now().after(policy.timeout);
    planted!(ResetWaitsForever => let deadline = deadline.after(Duration::MAX));
    let key = policy.layout.context(&deletion.pin);
    let name = deletion.name.clone();
    let answer = loop {
        let DeletionResponse::Answered(answer) = host.request(deletion.clone()).await else {
            // Only an operator can free a full disk.
            return Err(NotEnded { name });
        };
        if !matches!(answer, Answer::TooMany { .. }) || host.now() >= deadline {
            break answer;
        }
        host.wait(POLL_INTERVAL).await;
    };
    match answer {
        Answer::Call(CallOutcome::ContextStopped { .. } | CallOutcome::ContextNotFound) => {
            return Ok(());
        }
        Answer::Call(CallOutcome::StopInProgress { .. })
        | Answer::CallInProgress { .. }
        | Answer::Unknown => {}
        _ => return Err(NotEnded { name }),
    }
    planted!(ResetDoesNotWait => return Ok(()));
    while host.now() < deadline {
        let read_deadline = host.now().after(policy.read_timeout);
        loop {
            match host.read(Query::keys([key.clone()])).await {
                Ok(found) if found.records.contains_key(&key) => break,
                // The record moves to the history when the context ends.
                Ok(_) => return Ok(()),
                Err(_) if host.now() >= read_deadline => return Err(NotEnded { name }),
                Err(_) => host.wait(READ_RETRY_INTERVAL).await,
            }
        }
        host.wait(POLL_INTERVAL).await;
    }
    Err(NotEnded { name })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::task::{Reply, Step, Task};
    use crate::tests::world::{layout, secs};
    use crate::time::Time;

    #[test]
    fn refused_deletion_is_repeated_until_the_timeout() {
        let at = Time::from_millis;
        let deletion = Deletion {
            name: "etl".into(),
            pin: ContextId::new("c1"),
        };
        let policy = StopPolicy::new(layout(), secs(10), secs(1));
        let mut task = ContextStop::of(|host| stop(host, deletion.clone(), policy));
        let refusal = || {
            let limit = "1000 requests".into();
            Reply::Response(DeletionResponse::Answered(Answer::TooMany { limit }))
        };
        let request = Step::Request(deletion);
        assert_eq!(task.next(at(0), Reply::Resumed), request);
        assert_eq!(task.next(at(1), refusal()), Step::Wait(POLL_INTERVAL));
        assert_eq!(task.next(at(201), Reply::Resumed), request);
        let failure = Err(NotEnded { name: "etl".into() });
        assert_eq!(task.next(at(10_000), refusal()), Step::Done(failure));
    }
}
