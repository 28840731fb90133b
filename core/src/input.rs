//! Every input of a process: one closed enum, so that a run can be recorded and replayed.

use crate::identity::{Address, CallId, ContextId, Identity, Incarnation, JobId};
use crate::records::call::{CallOperation, DeletionMode};
use crate::records::context::IntentNumber;
use crate::records::job::{ClassPathEntry, JobError, JobRefusal, Payload};
use crate::records::quota::Account;
use crate::records::spare::Pool;
use crate::store::transaction::{Change, CommitOutcome, ReadOutcome};
use crate::wire::{Beat, Message};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Names one store operation of one process; answers carry it back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ticket(pub u64);

/// Names one request that the process's host waits for; drawn by the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId(pub u64);

/// One thing that a process is told.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// A peer sent this.
    Message {
        /// Which incarnation of which address, as its handshake proved.
        from: Identity,
        /// What it sent.
        message: Message,
    },
    /// A peer's heartbeat, from the lane of its own.
    Beat(Beat),
    /// A connection came, broke, or could not be made.
    Link(LinkEvent),
    /// The time that `poll_timeout` named has come.
    Timeout,
    /// The host asks for something.
    Command(Command),
    /// The store answered a commit, or did not.
    Committed {
        /// Which commit.
        ticket: Ticket,
        /// The answer.
        outcome: CommitOutcome,
    },
    /// The store answered a read, or did not.
    Read {
        /// Which read.
        ticket: Ticket,
        /// The answer.
        outcome: ReadOutcome,
    },
    /// Something changed in the store.
    StoreChanged(Change),
    /// What became of an effect, or what an engine did.
    EffectReport(EffectReport),
}

/// What the transport learned of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkEvent {
    /// A connection to this incarnation is there and proved.
    Up {
        /// Who is at the other end.
        peer: Identity,
    },
    /// The last connection to this incarnation broke.
    Down {
        /// Who was at the other end.
        peer: Identity,
    },
    /// A new dial was refused by the peer itself (a reset): nothing listens there (S4).
    Refused {
        /// Who was dialled.
        address: Address,
    },
    /// A new dial was not answered: no route, filtered, unreachable or timed out. Silence (S4).
    Silent {
        /// Who was dialled.
        address: Address,
    },
    /// The peer is none of ours: another cluster, store or protocol version (F7).
    Rejected {
        /// Who was dialled.
        address: Address,
        /// The refusal, naming both sides.
        reason: String,
    },
}

/// What the host asks of its process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Take a call that changes contexts.
    Call {
        /// Where the answer goes.
        request: RequestId,
        /// The call.
        call: Box<NewCall>,
    },
    /// Take a job.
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
    /// The client that waits is gone; whatever was asked goes on.
    Forget {
        /// Which request.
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
    /// A submission or a creation that must fit its user's quotas (Q1). A pin goes around it.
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
        /// Who asks.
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

/// A key of idempotency that came with a request (C5).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestKey {
    /// The digest of user, route and key: where the record lies.
    pub digest: String,
    /// The digest of the request's content.
    pub request: String,
}

/// A call as the gateway takes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewCall {
    /// A fresh id.
    pub id: CallId,
    /// Who asks.
    pub user: String,
    /// The route, as `POST /contexts`.
    pub route: String,
    /// Its key of idempotency.
    pub key: Option<RequestKey>,
    /// What it asks.
    pub operation: CallOperation,
    /// How long the client waits for the object to get where the route wants it, and within how
    /// long it must be decided, both bounded by `gateway_hold` (C4); zero: as long as that.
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
            route: mode.route().to_owned(),
            key: None,
            operation: CallOperation::DeleteContext { name: name.into() },
            wait,
        }
    }
}

/// The context of its own that a job gets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewAdhoc {
    /// A fresh id: that of the call that creates the context, and so of the context.
    pub call: CallId,
    /// Its settings, merged with the server's defaults: JSON text.
    pub settings: String,
    /// How long the client waits for it to run.
    pub wait: Duration,
}

/// A job as the gateway takes it.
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
    /// Who submits.
    pub user: String,
    /// Its key of idempotency.
    pub key: Option<RequestKey>,
    /// How long the client waits, once the context runs.
    pub wait: Duration,
}

/// What the launcher, the keeper or the engine reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EffectReport {
    /// Server: the driver process of this intent was started, or could not be.
    Launched {
        /// For which context.
        context: ContextId,
        /// By which intent.
        intent: IntentNumber,
        /// Why it could not be started.
        error: Option<JobError>,
    },
    /// Server: whether an attempt's processes are gone (E3).
    Verified {
        /// Of which context.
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
        /// Whether it ended because it was told to.
        orderly: bool,
        /// Why, otherwise.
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
        /// Why, for the answer to its client.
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
        /// What went wrong, as answers show it.
        error: JobError,
    },
    /// Driver: the job's process is gone because it was told to kill it.
    JobKilled {
        /// The job that was killed.
        job: JobId,
        /// What it took: `cancelled`, `terminated` or `killed`.
        rung: String,
    },
    /// Server: the response to a `Verify` without an owner, while the launch is known to wait.
    LaunchWaiting {
        /// For which context.
        context: ContextId,
        /// What it waits for, worded to follow "waiting for".
        cause: String,
    },
    /// Driver: the first Spark Connect client has connected, or the last one has left (E11).
    ClientsChanged {
        /// Whether any is connected now.
        has_clients: bool,
    },
}

/// What is known of an attempt's processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// Proof: its lock is free and no process carries its mark, or the host has booted since.
    Dead,
    /// It lives.
    Alive,
    /// Cannot be told: another host, no permission.
    Unknown,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deletion_has_the_route_that_released_servers_expect() {
        let route =
            |mode| NewCall::delete_context(CallId::new("c"), "u", "n", mode, Duration::ZERO).route;
        assert_eq!(route(DeletionMode::Graceful), "DELETE /contexts");
        assert_eq!(route(DeletionMode::Forced), "DELETE /contexts?force=true");
    }
}
