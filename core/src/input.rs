//! Every input of a process: one closed enum, so that a run can be recorded and replayed.

use crate::identity::{Address, CallId, ContextId, Identity, Incarnation, JobId};
use crate::records::call::{CallOperation, DeletionMode, Origin};
use crate::records::context::IntentNumber;
use crate::records::job::{ClassPathEntry, JobError, JobRefusal, Payload};
use crate::records::quota::Account;
use crate::records::spare::Pool;
use crate::store::transaction::{Change, CommitOutcome, ReadOutcome};
use crate::wire::{Beat, Message};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Identifies one store operation of one process; the outcome carries it back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ticket(pub u64);

/// Identifies one request that the process's host waits for; the host chooses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId(pub u64);

/// One input of a process.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// A message from a peer.
    Message {
        /// The sender, as its handshake proved.
        from: Identity,
        /// The message.
        message: Message,
    },
    /// A peer's heartbeat, from the separate heartbeat connection.
    Beat(Beat),
    /// A connection was made, broke, or could not be made.
    Link(LinkEvent),
    /// The time that `poll_timeout` returned has come.
    Timeout,
    /// A command from the host.
    Command(Command),
    /// The outcome of a commit, which may be unknown.
    Committed {
        /// The commit's ticket.
        ticket: Ticket,
        /// Its outcome.
        outcome: CommitOutcome,
    },
    /// The outcome of a read, which may have failed.
    Read {
        /// The read's ticket.
        ticket: Ticket,
        /// Its outcome.
        outcome: ReadOutcome,
    },
    /// Something changed in the store.
    StoreChanged(Change),
    /// The outcome of an effect, or an event of an engine.
    EffectReport(EffectReport),
}

/// What the transport learned of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkEvent {
    /// An authenticated connection to this incarnation is up.
    Up {
        /// The peer.
        peer: Identity,
    },
    /// The last connection to this incarnation broke.
    Down {
        /// The peer.
        peer: Identity,
    },
    /// A new dial was refused by the peer itself (a reset): nothing listens there (S4).
    Refused {
        /// The dialled address.
        address: Address,
    },
    /// A new dial was not answered: no route, filtered, unreachable or timed out. This is no proof
    /// of death (S4).
    Silent {
        /// The dialled address.
        address: Address,
    },
    /// The peer has another cluster, store or protocol version (F7).
    Rejected {
        /// The dialled address.
        address: Address,
        /// The refusal, naming both sides.
        reason: String,
    },
}

/// A request of the host to its process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Accept a call that changes contexts.
    Call {
        /// Where the answer goes.
        request: RequestId,
        /// The call.
        call: Box<NewCall>,
    },
    /// Submit a job.
    Submit {
        /// Where the answer goes.
        request: RequestId,
        /// The job.
        job: Box<NewJob>,
    },
    /// Kill a job.
    KillJob {
        /// Where the answer goes.
        request: RequestId,
        /// The id of the job to kill.
        job: JobId,
    },
    /// The waiting client is gone; its operation continues.
    Forget {
        /// The client's request.
        request: RequestId,
    },
    /// Leave the cluster gracefully and stop (S3).
    Leave,
    /// A submission or a deletion that may reach only this context, because its client's permission
    /// was checked for it. Another context of the same name is not found (C7).
    Pinned {
        /// The context that had the name at the check.
        context: ContextId,
        /// A [`Self::Submit`] or a [`Self::Call`].
        command: Box<Self>,
    },
    /// A submission or a creation that must fit its user's quotas (Q1). If it is also pinned,
    /// `Pinned` is the outer command.
    Charged {
        /// The user and the quotas.
        account: Box<Account>,
        /// A [`Self::Submit`] or a [`Self::Call`].
        command: Box<Self>,
    },
    /// Keep these pools of warm spares, and no others, while this server holds the singleton (P1).
    KeepPools {
        /// All pools of its configuration.
        pools: Vec<Pool>,
    },
    /// [`Self::KillJob`] by a user, whom the job records unless it was killed before.
    KillJobAs {
        /// Where the answer goes.
        request: RequestId,
        /// The id of the job to kill.
        job: JobId,
        /// The requesting user.
        user: String,
    },
}

impl Command {
    /// The same, pinned to a context if one is given.
    #[must_use]
    pub fn pinned(self, context: Option<ContextId>) -> Self {
        match context {
            None => self,
            Some(context) => {
                let command = Box::new(self);
                Self::Pinned { context, command }
            }
        }
    }

    /// The same, charged to an account if one is given.
    #[must_use]
    pub fn charged(self, account: Option<Account>) -> Self {
        match account.map(Box::new) {
            None => self,
            Some(account) => {
                let command = Box::new(self);
                Self::Charged { account, command }
            }
        }
    }

    /// The command without its pin and its account.
    #[must_use]
    pub fn unpinned(&self) -> &Self {
        match self {
            Self::Pinned { command, .. } | Self::Charged { command, .. } => command.unpinned(),
            command => command,
        }
    }

    /// The request that it makes or forgets.
    #[must_use]
    pub fn request(&self) -> Option<RequestId> {
        match self {
            Self::Call { request, .. }
            | Self::Submit { request, .. }
            | Self::KillJob { request, .. }
            | Self::KillJobAs { request, .. }
            | Self::Forget { request } => Some(*request),
            Self::Pinned { command, .. } | Self::Charged { command, .. } => command.request(),
            Self::Leave | Self::KeepPools { .. } => None,
        }
    }
}

/// An idempotency key that came with a request (C5).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestKey {
    /// The digest of user, route and key, under which the record is stored.
    pub digest: String,
    /// The digest of the request's content.
    pub request: String,
}

/// A call as the gateway receives it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewCall {
    /// A fresh id.
    pub id: CallId,
    /// The requesting user.
    pub user: String,
    /// The route, as `POST /contexts`.
    pub route: String,
    /// Its idempotency key.
    pub key: Option<RequestKey>,
    /// The requested operation.
    pub operation: CallOperation,
    /// How long the client waits for the context to reach the requested state, and the time within
    /// which the call must be decided. Both are limited by `operation-timeout` (C4); zero means that
    /// limit.
    pub wait: Duration,
}

impl NewCall {
    /// A call that deletes the context `name`. It has no idempotency key.
    #[must_use]
    pub fn delete_context(
        id: CallId,
        user: impl Into<String>,
        name: impl Into<String>,
        mode: DeletionMode,
        wait: Duration,
    ) -> Self {
        Self {
            id,
            user: user.into(),
            route: Origin::from(mode).route().to_owned(),
            key: None,
            operation: CallOperation::DeleteContext { name: name.into() },
            wait,
        }
    }

    /// Makes a graceful deletion part of a reset, which the context's history then shows.
    #[doc(hidden)]
    #[must_use]
    pub fn for_reset(self) -> Self {
        let route = Origin::Reset.route().to_owned();
        Self { route, ..self }
    }
}

/// The ad-hoc context that is created for a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewAdhoc {
    /// A fresh id: that of the call that creates the context, and so of the context.
    pub call: CallId,
    /// Its settings, merged with the server's defaults: JSON text.
    pub settings: String,
    /// How long the client waits for it to run.
    pub wait: Duration,
}

/// A job as the gateway receives it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewJob {
    /// A fresh id.
    pub id: JobId,
    /// The name of the context to run in: one that exists, or that is made for it.
    pub context_name: String,
    /// The context that is made for it; a repeated request of the same key gets the context that
    /// the first one made (C5).
    pub adhoc: Option<NewAdhoc>,
    /// The class to run, or the first argument of an executable.
    pub main_class: String,
    /// The class path, resolved.
    pub class_path: Vec<ClassPathEntry>,
    /// The posted configuration: JSON text.
    pub config: Payload,
    /// Wait for the result.
    pub sync: bool,
    /// The submitting user.
    pub user: String,
    /// Its idempotency key.
    pub key: Option<RequestKey>,
    /// How long the client waits, once the context runs.
    pub wait: Duration,
}

/// What the launcher, the keeper or the engine reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EffectReport {
    /// Server: the driver process of this intent was started, or could not be.
    Launched {
        /// The context.
        context: ContextId,
        /// The intent of the launch.
        intent: IntentNumber,
        /// Why it could not be started.
        error: Option<JobError>,
    },
    /// Server: whether an attempt's processes are gone (E3).
    Verified {
        /// The context.
        context: ContextId,
        /// The driver of the attempt; `None` when no driver had taken it.
        driver: Option<Incarnation>,
        /// What was found.
        verdict: Verdict,
        /// The last output of the driver or its engine, for the error.
        last_output: String,
    },
    /// Driver: the engine is ready for jobs.
    EngineReady {
        /// Spark's application id, if it has one.
        application_id: Option<String>,
        /// Address of the Spark UI, if it is on.
        url: Option<String>,
    },
    /// Driver: the engine could not be started, or it died. Its last output is in the stack.
    EngineEnded {
        /// Whether it ended on request.
        orderly: bool,
        /// The cause, if it did not.
        error: Option<JobError>,
    },
    /// Driver: the job is loaded and its validation has passed; it runs.
    JobRunning {
        /// The job that runs.
        job: JobId,
    },
    /// Driver: the job was refused before it ran.
    JobRefused {
        /// The job that was refused.
        job: JobId,
        /// The reason, for the response to its client.
        refusal: JobRefusal,
    },
    /// Driver: the job returned, and its result is kept (J4).
    JobFinished {
        /// The job that returned.
        job: JobId,
        /// Its result.
        result: Payload,
    },
    /// Driver: the job failed.
    JobFailed {
        /// The job that failed.
        job: JobId,
        /// The error, as responses show it.
        error: JobError,
    },
    /// Driver: the job's process was killed on request.
    JobKilled {
        /// The job that was killed.
        job: JobId,
        /// The step that ended it: `cancelled`, `terminated` or `killed`.
        rung: String,
    },
    /// Server: the response to a `Verify` without an owner, while the launch is known to wait.
    LaunchWaiting {
        /// The context.
        context: ContextId,
        /// What it waits for, worded to follow "waiting for".
        cause: String,
    },
    /// Driver: the first Spark Connect client has connected, or the last one has left (E11).
    ClientsChanged {
        /// Whether any is connected now.
        has_clients: bool,
    },
    /// Driver: as [`Self::JobFailed`], of an application that has ended by itself.
    JobExited {
        /// The job that failed.
        job: JobId,
        /// Its exit code.
        code: i32,
        /// The error, as responses show it.
        error: JobError,
    },
    /// Driver, or server in cluster mode: a start begins or ceases to wait for the compilation of
    /// the JVM part (E16).
    Compiling {
        /// The context.
        context: ContextId,
        /// Whether it waits now.
        is_running: bool,
    },
}

/// What is known of an attempt's processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// Proof: its lock is free and no process carries its mark, or the host has booted since.
    Dead,
    /// It is alive.
    Alive,
    /// It cannot be determined: it is on another host, or permission is missing.
    Unknown,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletion_keeps_released_route() {
        let route =
            |mode| NewCall::delete_context(CallId::new("c"), "u", "n", mode, Duration::ZERO).route;
        assert_eq!(route(DeletionMode::Graceful), "DELETE /contexts");
        assert_eq!(route(DeletionMode::Forced), "DELETE /contexts?force=true");
        let mode = DeletionMode::Graceful;
        let call = NewCall::delete_context(CallId::new("c"), "u", "n", mode, Duration::ZERO);
        assert_eq!(call.for_reset().route, "PUT /contexts");
    }
}
