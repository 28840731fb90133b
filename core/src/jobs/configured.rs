//! The start of a context that the configuration names (rule C11).
//!
//! # Rules
//!
//! **C11** Every server that has joined asks for each context of `spark.contexts`. The holder
//! admits one context of a name (C3), so it is started once for the cluster. A server asks again
//! every second until the context is created, exists, has failed, or is refused for its settings or
//! for a limit of the cluster. While all servers are drained, it asks every 5 s.

use crate::jobs::task::{Reply, Step, Task};
use crate::output::Answer;
use crate::planted::planted;
use crate::records::call::CallOutcome;
use crate::records::drain::ALL_DRAINED;
use crate::time::Time;
use std::time::Duration;

/// The retries have a rate but no end: after an outage of any length, nobody else would start the context.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// While every server is drained, which may last for hours (E20).
const DRAINED_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Wait until this server is a member, resolve the context's settings, and ask the gateway for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Create;

/// The response to [`Create`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CreateResponse {
    /// The gateway's answer.
    Answered(Answer),
    /// The settings cannot be resolved now.
    Unavailable,
    /// The settings are invalid, for this reason.
    Invalid(String),
}

/// How the start has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartOutcome {
    /// This server's request has started the context.
    Started,
    /// A context of that name exists, and may still be starting.
    Exists,
    /// It cannot be started, for this reason.
    Failed(String),
}

/// The task that asks for one context until the request is decided.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct ConfiguredStart;

impl Task for ConfiguredStart {
    type Request = Create;
    type Response = CreateResponse;
    type Outcome = StartOutcome;

    fn next(&mut self, _: Time, reply: Reply<CreateResponse>) -> Step<Create, StartOutcome> {
        let outcome = match reply {
            Reply::Response(CreateResponse::Answered(Answer::Call(CallOutcome::TooMany {
                limit,
            }))) if limit == ALL_DRAINED => return Step::Wait(DRAINED_RETRY_INTERVAL),
            Reply::Response(CreateResponse::Answered(answer)) => decided(answer),
            Reply::Response(CreateResponse::Invalid(reason)) => Some(StartOutcome::Failed(reason)),
            Reply::Response(CreateResponse::Unavailable) => None,
            Reply::Resumed | Reply::Read(_) | Reply::Committed(_) => return Step::Request(Create),
        };
        outcome.map_or(Step::Wait(RETRY_INTERVAL), Step::Done)
    }
}

/// `None` if nothing was decided, because the store or the singleton is unavailable.
fn decided(answer: Answer) -> Option<StartOutcome> {
    Some(match answer {
        Answer::Call(CallOutcome::ContextCreated { .. }) => StartOutcome::Started,
        Answer::Call(CallOutcome::ContextExists) | Answer::CallInProgress { .. } => {
            StartOutcome::Exists
        }
        Answer::Call(CallOutcome::ContextFailed { error, .. }) => {
            StartOutcome::Failed(error.message)
        }
        Answer::Call(CallOutcome::TooMany { limit }) => {
            StartOutcome::Failed(format!("the limit is {limit}"))
        }
        _ => {
            planted!(ConfiguredAskedOnce => return Some(StartOutcome::Exists));
            return None;
        }
    })
}
