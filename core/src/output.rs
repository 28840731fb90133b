//! Every output of a process: one closed enum, compared as values in tests.

use crate::identity::{Address, ClusterId, ContextId, Identity, Incarnation, JobId};
use crate::input::{RequestId, Ticket};
use crate::records::call::CallOutcome;
use crate::records::cluster::{Generation, Secret};
use crate::records::context::{ContextRecord, IntentNumber, Owner};
use crate::records::host_fault::HostFault;
use crate::records::job::{JobRecord, JobRefusal};
use crate::records::quota::Exceeded;
use crate::records::singleton::Epoch;
use crate::store::transaction::{Query, Transaction};
use crate::time::Time;
use crate::wire::{Beat, Message};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// One action that a process requests of its host.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Send this over a connection to that incarnation; dropped when there is none.
    Send {
        /// The incarnation that it is for; a later one at that address does not get it.
        to: Identity,
        /// The message itself.
        message: Message,
    },
    /// From now on keep connections dialled to these addresses and no others. A broken connection
    /// is dialled again at once, then with growing pauses of at most a second.
    Dial {
        /// The complete set of addresses to dial.
        addresses: BTreeSet<Address>,
    },
    /// The credentials for handshakes from now on; `None` before a cluster is known.
    Credentials(Option<Credentials>),
    /// Repeat this heartbeat to these addresses, each at its interval, until another plan replaces
    /// it. The heartbeat thread stops when the plan has not been renewed for 500 ms (S6).
    Beat(Box<BeatPlan>),
    /// Commit this transaction; answer with `Input::Committed`.
    Commit {
        /// Identifies the outcome.
        ticket: Ticket,
        /// What to commit.
        transaction: Transaction,
    },
    /// Read this in a round of the store that begins now; answer with `Input::Read`.
    Read {
        /// Identifies the outcome.
        ticket: Ticket,
        /// What to read.
        query: Query,
    },
    /// Do this outside the cluster; answer with `Input::EffectReport`.
    Effect(Effect),
    /// Answer a request of the host.
    Answer {
        /// The request, as the host numbered it.
        request: RequestId,
        /// The response for the client.
        answer: Answer,
    },
    /// An event for logs and metrics.
    Event(ClusterEvent),
    /// Stop this process; the last output of an incarnation.
    Stop(StopReason),
}

/// Proof of membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The cluster's secret.
    pub secret: Secret,
}

/// The content and targets of outgoing heartbeats.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BeatPlan {
    /// The content; the heartbeat thread adds the sequence number.
    pub beat: Option<Beat>,
    /// The targets, each with its interval. Shared, because most plans have the same.
    pub targets: Arc<BTreeMap<Address, Duration>>,
}

/// Something to be done outside the cluster. Each carries the intent that it belongs to (W5).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Server: start `doyen driver` for this context, detached (E1).
    Launch {
        /// The context's record.
        context: Box<ContextRecord>,
        /// The intent that the driver must find when it takes its record.
        intent: IntentNumber,
    },
    /// Server: find out whether an attempt's processes are gone (E3).
    Verify {
        /// The context.
        context: ContextId,
        /// The owner, `None` when no driver had taken it.
        owner: Option<Owner>,
    },
    /// Server: kill an attempt's processes, then report as for `Verify` (E5).
    Kill {
        /// The context.
        context: ContextId,
        /// The intent of the attempt.
        intent: IntentNumber,
        /// Exactly this process.
        owner: Owner,
    },
    /// Server: remove these objects of the binary store, whose records are gone. Nothing is reported.
    DeleteObjects {
        /// Their names.
        names: Vec<String>,
    },
    /// Driver: start the engine of this context.
    StartEngine {
        /// The context's record.
        context: Box<ContextRecord>,
    },
    /// Driver: end the engine and everything that it started.
    StopEngine,
    /// Driver: load, validate and run this job.
    StartJob {
        /// The job's record.
        job: Box<JobRecord>,
    },
    /// Driver: kill this job: cancel its job group, then end its process.
    KillJob {
        /// The id of the job to kill.
        job: JobId,
    },
    /// Driver: have the keeper kill the engine at this time, unless the lease is renewed first. The
    /// first lease precedes `StartEngine`. Nothing is reported (E7).
    Lease {
        /// By the driver's clock.
        until: Time,
    },
    /// Driver: the spare has an owner; its jobs get this name and these settings. Nothing is
    /// reported (P3).
    Adopt {
        /// The context's record.
        context: Box<ContextRecord>,
    },
}

/// The answer to a request of the host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The call is settled.
    Call(CallOutcome),
    /// The call is accepted, but its context has not reached the requested state yet: 503
    /// `in progress` (C4). For a submission: its context is starting or restarting, and no job is
    /// stored (J7).
    CallInProgress {
        /// The context.
        context: ContextId,
    },
    /// It is unknown whether the request was accepted: 503 `unknown`. A repeat with the same
    /// idempotency key finds out (C4).
    Unknown,
    /// A limit is reached: 503, nothing was written (C6).
    TooMany {
        /// Which limit, with its number.
        limit: String,
    },
    /// This server accepts no calls, because it has not joined yet, has left or was downed: 503.
    NotReady {
        /// Why, for users.
        reason: String,
    },
    /// The key was used with another request: 422 (C5).
    KeyMismatch,
    /// A context of this name that takes jobs does not exist: 404.
    ContextNotFound,
    /// A job with this id does not exist: 404.
    JobNotFound,
    /// The job runs, or has ended after it ran: for a request that does not wait for the result.
    JobAccepted(Box<JobRecord>),
    /// The job has ended: for a request that waits for the result, or a kill; and for every request
    /// if it never ran (J2).
    JobDone(Box<JobRecord>),
    /// The job was refused before it ran; it appears in no list.
    JobRefused(JobRefusal),
    /// The job did not reach the requested state before the request's timeout; it continues.
    JobWaiting {
        /// The id by which the client can ask again.
        job: JobId,
    },
    /// A quota has no room for it; nothing was written (Q1).
    QuotaExceeded(Exceeded),
}

/// An event for logs and metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterEvent {
    /// This process bootstrapped the cluster (F3).
    Founded {
        /// Its id.
        cluster: ClusterId,
    },
    /// This process bootstrapped the cluster again from its record (F4, F5).
    Refounded {
        /// The new generation.
        generation: Generation,
    },
    /// This server has become a member.
    Listed {
        /// The generation that admitted it.
        generation: Generation,
    },
    /// The roster changed.
    RosterChanged {
        /// Its generation.
        generation: Generation,
        /// The members, oldest first.
        listed: Vec<Identity>,
    },
    /// The singleton moved.
    SingletonMoved {
        /// The new epoch.
        epoch: Epoch,
        /// The new holder.
        holder: Identity,
    },
    /// This server acquired the singleton.
    OfficeTaken {
        /// The new epoch.
        epoch: Epoch,
        /// How it was acquired.
        by: TakenBy,
    },
    /// This server finished taking over: calls are served (S9).
    OfficeReady {
        /// The epoch.
        epoch: Epoch,
    },
    /// This server lost the singleton to another one, and remains a member (W1).
    SteppedDown {
        /// The epoch of the new holder.
        epoch: Epoch,
    },
    /// A member has become unreachable.
    Unreachable {
        /// The unreachable member.
        member: Identity,
    },
    /// A member is reachable again.
    Reachable {
        /// The member.
        member: Identity,
    },
    /// The holder is silent or hangs, and was challenged through the store (S5, S6).
    Challenged {
        /// The holder.
        member: Identity,
    },
    /// A holder is known to be dead (S4).
    ProofOfDeath {
        /// The holder that is dead.
        member: Identity,
        /// How: `refused` or `replaced`.
        how: &'static str,
    },
    /// A warning, such as a peer with another seed list (F6) or of another cluster (F7).
    Warning {
        /// The problem and its remedy.
        text: String,
    },
    /// The store has become unavailable, or available again.
    StoreReachable {
        /// Whether it is available.
        reachable: bool,
    },
    /// A driver's attempt was ended.
    AttemptEnded {
        /// The context.
        context: ContextId,
        /// The driver, if one had taken it.
        driver: Option<Incarnation>,
        /// Whether it ended gracefully.
        orderly: bool,
        /// Why, for users.
        why: String,
    },
    /// A creation got a warm spare (P2).
    SpareTaken {
        /// The spare, and now the creation's context.
        context: ContextId,
        /// The name of its pool.
        pool: String,
    },
    /// A creation got no warm spare, on a site that has pools.
    SpareMissed {
        /// The context that is started for it.
        context: ContextId,
        /// The pool that had none ready; `None` if its settings fit no pool.
        pool: Option<String>,
    },
    /// The holder avoids a server, because work has failed because of its host (E10).
    HostBroken {
        /// Its cluster address.
        server: String,
        /// The cause.
        fault: HostFault,
    },
    /// A context has worked on such a server again.
    HostRecovered {
        /// Its cluster address.
        server: String,
    },
}

impl ClusterEvent {
    /// Its name in logs, for programs that read them.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Founded { .. } => "founded",
            Self::Refounded { .. } => "refounded",
            Self::Listed { .. } => "listed",
            Self::RosterChanged { .. } => "roster-changed",
            Self::SingletonMoved { .. } => "singleton-moved",
            Self::OfficeTaken { .. } => "office-taken",
            Self::OfficeReady { .. } => "office-ready",
            Self::SteppedDown { .. } => "stepped-down",
            Self::Unreachable { .. } => "unreachable",
            Self::Reachable { .. } => "reachable",
            Self::Challenged { .. } => "challenged",
            Self::ProofOfDeath { .. } => "proof-of-death",
            Self::Warning { .. } => "warning",
            Self::StoreReachable { .. } => "store-reachable",
            Self::AttemptEnded { .. } => "attempt-ended",
            Self::SpareTaken { .. } => "spare-taken",
            Self::SpareMissed { .. } => "spare-missed",
            Self::HostBroken { .. } => "host-broken",
            Self::HostRecovered { .. } => "host-recovered",
        }
    }
}

/// How the singleton was acquired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TakenBy {
    /// By bootstrapping the cluster.
    Founding,
    /// By a hand-over from the holder (S3).
    Grant,
    /// The holder is dead (S4).
    Proof,
    /// The holder did not answer a challenge (S5, S6).
    Challenge,
    /// The holder reported that it cannot reach the store (S7).
    Vacancy,
    /// The holder was removed from the roster (R5).
    Split,
}

impl TakenBy {
    /// The word in logs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Founding => "founding",
            Self::Grant => "grant",
            Self::Proof => "proof",
            Self::Challenge => "challenge",
            Self::Vacancy => "vacancy",
            Self::Split => "split",
        }
    }
}

/// Why a process stops.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// It left gracefully: exit 0.
    Left,
    /// It was downed and removed from the roster: exit 75 (R6).
    LeftOut {
        /// The generation that removed it.
        generation: Generation,
    },
    /// The `cluster` record vanished or changed its id, or the store is damaged: exit 75 (F7, F10).
    ClusterChanged {
        /// A description of the change.
        what: String,
    },
    /// Its attempt to join is outdated: the host builds a new process with a new incarnation,
    /// without exiting (F2).
    Reincarnate,
    /// Driver: its context has ended and its engine is gone: exit 0.
    DriverDone,
    /// Driver: its launch was outdated or it lost its owner record; its engine is gone: exit 0 (W1,
    /// E2).
    DriverFenced {
        /// A description of the cause.
        what: String,
    },
}
