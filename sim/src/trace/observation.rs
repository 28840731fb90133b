//! One observation of a run.

use crate::schedule::model::Request;
use doyen_core::identity::{ClusterId, ContextId, Identity, Incarnation, JobId, Role};
use doyen_core::input::{Input, RequestId, Verdict};
use doyen_core::jobs::budget::Budget;
use doyen_core::jobs::callback::Subject;
use doyen_core::jobs::catalog::{ChangeError, Changed};
use doyen_core::jobs::configured::StartOutcome;
use doyen_core::jobs::livy::{OperationError, Report};
use doyen_core::jobs::relay::{self, AttemptId};
use doyen_core::jobs::reset::ResetMode;
use doyen_core::output::{Answer, Output, StopReason};
use doyen_core::process::ClusterView;
use doyen_core::records::context::{ContextRecord, IntentNumber, Owner};
use doyen_core::records::grants::Grantee;
use doyen_core::records::livy::ObjectId;
use doyen_core::store::key::Key;
use doyen_core::store::model::StoreModel;
use doyen_core::store::transaction::{Change, CommitOutcome, Stored, Transaction};
use doyen_core::time::{Stamp, Time};
use std::collections::BTreeSet;

/// A node: a server's address, or one driver. It runs one process at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u16);

/// The phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// From the start to the first fault.
    WarmUp,
    /// Faults are injected. Only safety properties must hold.
    Faults,
    /// All faults have ended and every server has restarted. Liveness properties must hold too.
    Converge,
    /// The final check: all results are read at every server.
    Final,
}

/// How a process ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// `kill -9`, by a fault or by an effect of another process.
    Killed,
    /// It stopped itself.
    Stopped(StopReason),
}

/// A transaction and its outcome in the store.
#[derive(Clone, Debug)]
pub struct Written<'a> {
    /// The process that sent it.
    pub by: &'a Identity,
    /// Its writes and guards.
    pub transaction: &'a Transaction,
    /// The true outcome, whether or not the sender learns it.
    pub outcome: &'a CommitOutcome,
    /// Whether its sender gets the response. Otherwise it does not know the outcome.
    pub told: bool,
    /// The records that it wrote or deleted.
    pub changed: &'a BTreeSet<Key>,
    /// The store after the transaction.
    pub store: &'a StoreModel,
    /// The store's timestamp.
    pub stamp: Stamp,
}

/// An effect that a launcher, a keeper or an engine really carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PerformedEffect {
    /// A driver process was started for an intent.
    DriverStarted {
        /// The driver's context.
        context: ContextId,
        /// The launch intent.
        intent: IntentNumber,
        /// The driver's incarnation.
        driver: Incarnation,
    },
    /// A driver started its engine process.
    EngineStarted {
        /// The engine's context.
        context: ContextId,
        /// The driver that started it.
        driver: Incarnation,
    },
    /// An engine process and all its children have exited.
    EngineEnded {
        /// The engine's context.
        context: ContextId,
        /// The engine's driver.
        driver: Incarnation,
    },
    /// A job's code began to run.
    JobStarted {
        /// The id of the job.
        job: JobId,
        /// The driver that runs it.
        driver: Incarnation,
    },
    /// A job's code ended, for any reason.
    JobEnded {
        /// The id of the job.
        job: JobId,
        /// The driver that ran it.
        driver: Incarnation,
    },
    /// A kill was carried out for an intent.
    Killed {
        /// The context whose driver was to be killed.
        context: ContextId,
        /// The intent that asked for the kill.
        intent: IntentNumber,
        /// The intended driver.
        owner: Owner,
        /// The driver that was hit, if any.
        hit: Option<Incarnation>,
    },
    /// A server checked whether an attempt's processes are dead.
    Verified {
        /// The attempt's context.
        context: ContextId,
        /// The attempt's driver, if it is known.
        driver: Option<Incarnation>,
        /// The verdict that the check gave.
        verdict: Verdict,
        /// Whether any process of the attempt was really alive.
        lives: bool,
    },
}

/// One observation.
#[derive(Clone, Debug)]
pub enum Observation<'a> {
    /// A phase begins.
    Phase(Phase),
    /// A process starts.
    Began {
        /// Its node.
        node: NodeId,
        /// The node's name: `s1`, or `driver-of(c1)#2`.
        name: &'a str,
        /// Its address and incarnation.
        identity: &'a Identity,
        /// Server or driver.
        role: Role,
    },
    /// A process ended.
    Ended {
        /// Its node.
        node: NodeId,
        /// Its address and incarnation.
        identity: &'a Identity,
        /// Whether it was killed or stopped itself.
        how: &'a Ended,
    },
    /// A process is paused, by SIGSTOP or a host suspend, or resumes.
    Paused {
        /// Its node.
        node: NodeId,
        /// Whether it is paused from now on.
        paused: bool,
    },
    /// A process gets an input.
    Input {
        /// Its node.
        node: NodeId,
        /// The time by its own clock.
        clock: Time,
        /// The input.
        input: &'a Input,
    },
    /// A process emits an output.
    Output {
        /// Its node.
        node: NodeId,
        /// The output.
        output: &'a Output,
    },
    /// An output was never carried out, because its process died first.
    Lost {
        /// Its node.
        node: NodeId,
        /// The output.
        output: &'a Output,
    },
    /// The store handled a transaction.
    Store(Written<'a>),
    /// A launcher, a keeper or an engine carried out an effect.
    Deed {
        /// The server or driver on whose host it happened.
        node: NodeId,
        /// The effect.
        deed: &'a PerformedEffect,
    },
    /// A client sent a request.
    Asked {
        /// The server's node.
        node: NodeId,
        /// The request's id.
        request: RequestId,
        /// The request itself.
        what: &'a Request,
        /// Its idempotency key.
        key: Option<&'a str>,
        /// The job's id, if the request is a submission.
        job: Option<&'a JobId>,
        /// The client's deadline, in simulated time.
        deadline: Time,
    },
    /// A client's request ended.
    Answered {
        /// The server's node.
        node: NodeId,
        /// The request's id, as in `Asked`.
        request: RequestId,
        /// The response; `None` if the connection was refused or reset.
        answer: Option<&'a Answer>,
    },
    /// A client's read was answered.
    Read {
        /// The server's node.
        node: NodeId,
        /// The id of the read.
        request: RequestId,
        /// The record's key.
        key: &'a Key,
        /// The record, if it exists. The outer `None` means that the read failed or was marked
        /// stale.
        found: Option<Option<&'a Stored>>,
    },
    /// A fault begins or ends.
    Fault {
        /// Its index in the schedule.
        index: usize,
        /// True when it begins, and false when it ends.
        begins: bool,
        /// The nodes that it hits.
        hits: &'a [NodeId],
    },
    /// A sample of every running process's view, taken each simulated second.
    Views {
        /// The view at each node.
        views: &'a [(NodeId, ClusterView)],
    },
    /// A process's timer keeps firing without progress.
    Spins {
        /// Its node.
        node: NodeId,
    },
    /// A process panicked on an input, and has ended.
    Panicked {
        /// Its node.
        node: NodeId,
        /// The panic's message and source location.
        message: &'a str,
    },
}

/// An observation of a background task, which runs beside its process, or of a system that only such
/// tasks use.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum TaskObservation<'a> {
    /// The store handled a transaction of a task. Those of Livy's tasks appear as [`Observation::Store`]
    /// instead, because they write context operations and jobs.
    Store(Written<'a>),
    /// The request of a callback reached its receiver.
    CallbackPosted {
        /// The sender's node.
        node: NodeId,
        /// The job that it is about.
        job: &'a JobId,
        /// What it reports.
        subject: &'a Subject,
        /// Whether the receiver accepted it.
        is_accepted: bool,
    },
    /// The cluster manager accepted a submission.
    ApplicationAccepted {
        /// The application's context.
        context: &'a ContextId,
        /// The intent of its launch.
        intent: IntentNumber,
        /// The driver that it is to start.
        driver: Incarnation,
    },
    /// The JVM of an application has exited, or will never start.
    ApplicationEnded {
        /// The driver that it was to start.
        driver: Incarnation,
    },
    /// A launch in cluster mode reported that no driver will come.
    LaunchFailed {
        /// The context of the launch.
        context: &'a ContextId,
        /// The intent of the launch.
        intent: IntentNumber,
    },
    /// The reaper asked for the end of an application or of its executors.
    Reaped {
        /// The reaper's node.
        node: NodeId,
        /// The application's driver.
        driver: Incarnation,
    },
    /// The executors of an attempt started.
    ExecutorsStarted {
        /// Their context.
        context: &'a ContextId,
        /// Their driver.
        driver: Incarnation,
        /// The manager's id for them.
        application: &'a str,
        /// Whether the attempt warned that earlier executors may still run.
        is_warned: bool,
    },
    /// A list that an attempt relies on omitted executors that are alive.
    ExecutorsHidden {
        /// Their driver.
        driver: Incarnation,
    },
    /// The executors of an attempt have exited.
    ExecutorsEnded {
        /// Their driver.
        driver: Incarnation,
    },
    /// A server that believes it is the holder begins to measure the store's size.
    AccountingRound {
        /// Its node.
        node: NodeId,
        /// Its budget.
        budget: Budget,
        /// The store.
        store: &'a StoreModel,
    },
    /// An object was written to the binary store.
    ObjectStored {
        /// Its name.
        name: &'a str,
        /// The id of the request or job that is going to record it.
        by: &'a str,
    },
    /// A request put an existing object into a class path.
    ObjectChosen {
        /// Its name.
        name: &'a str,
        /// The id of the job or context that is going to record it.
        by: &'a str,
    },
    /// An object was deleted from the binary store.
    ObjectDeleted {
        /// The node that deleted it.
        node: NodeId,
        /// Its name.
        name: &'a str,
    },
    /// A server identified the sender of the change that it accepts next.
    ChangeAuthenticated {
        /// The request's id.
        id: &'a str,
        /// Its sender.
        user: &'a str,
        /// The request.
        what: &'a Request,
    },
    /// A server accepted a request to change a binary or a data file.
    ChangeRequested {
        /// The server's node.
        node: NodeId,
        /// The request's id, with which the ids of its transactions begin.
        id: &'a str,
        /// The request itself.
        what: &'a Request,
    },
    /// A request to change a binary or a data file was answered.
    ChangeAnswered {
        /// The request's id.
        id: &'a str,
        /// The response.
        outcome: &'a Result<Changed, ChangeError>,
    },
    /// A server accepted a request of Livy's API.
    LivyRequested {
        /// The request's id, which is also its job's id.
        id: &'a str,
        /// The request itself.
        what: &'a Request,
        /// The batch or session that it is about, unless it creates one.
        object: Option<ObjectId>,
    },
    /// A request of Livy's API was answered.
    LivyAnswered {
        /// The request's id.
        id: &'a str,
        /// The request itself.
        what: &'a Request,
        /// The response.
        outcome: &'a Result<Report, OperationError>,
    },
    /// A request of a load has ended for its client.
    LoadAnswered {
        /// The load's index in the schedule.
        load: usize,
        /// When the client sent it.
        sent: Time,
        /// How it ended.
        outcome: LoadOutcome,
    },
    /// A relayed driver starts. It reaches the store through servers.
    RouteStarted {
        /// Its node.
        node: NodeId,
    },
    /// The code of a relayed driver's context floods the servers.
    RelayFlooded {
        /// The driver's node.
        node: NodeId,
    },
    /// A relayed driver has connected to a different server.
    RouteMoved {
        /// Its node.
        node: NodeId,
    },
    /// A server responded to a request that was made with an attempt's credential.
    RelayResponded {
        /// The attempt.
        attempt: &'a AttemptId,
        /// The request.
        request: &'a relay::Request,
        /// When the server received it.
        received: Time,
        /// Whether it came from code that misuses the credential, and not from the driver.
        is_abuse: bool,
        /// The response.
        response: &'a relay::Response,
    },
    /// A server passed a change of the store on to an attempt.
    RelayNotified {
        /// The attempt.
        attempt: &'a AttemptId,
        /// The change.
        change: &'a Change,
    },
    /// A background task has reached a crash point.
    CrashPointReached {
        /// The node of its process.
        node: NodeId,
    },
    /// A server accepted a submission with a callback.
    CallbackRequested {
        /// The id that the server gave its job.
        job: &'a JobId,
    },
    /// A submission with a callback or a stored configuration has ended, with its clean-up.
    SubmissionEnded {
        /// The id that the server gave its job.
        job: &'a JobId,
        /// The gateway's answer.
        answer: &'a Answer,
        /// Whether one of its own store operations has failed or timed out.
        has_store_errors: bool,
    },
    /// A server whose configuration names contexts has started.
    ContextsConfigured {
        /// The server's node.
        node: NodeId,
        /// Their names.
        names: &'a [String],
    },
    /// A server has stopped trying to create a context of its configuration.
    ConfiguredStartEnded {
        /// The server's node.
        node: NodeId,
        /// The context's name.
        name: &'a str,
        /// The outcome that it logs.
        outcome: &'a StartOutcome,
    },
    /// A server accepted a reset.
    ResetRequested {
        /// The server's node.
        node: NodeId,
        /// The request's id.
        id: &'a str,
        /// Its sender.
        user: &'a str,
        /// All contexts that have not ended, with their owners.
        contexts: &'a [(ContextRecord, Grantee)],
    },
    /// A reset has ended.
    ResetEnded {
        /// The server's node.
        node: NodeId,
        /// The request's id.
        id: &'a str,
        /// Whether its client waited for it.
        mode: ResetMode,
        /// The names of the contexts that it reports as not stopped.
        remaining: &'a [String],
    },
    /// A server's search for lost drivers requests a kill.
    DriverSearchKills {
        /// The server's node.
        node: NodeId,
        /// The intended driver.
        driver: Incarnation,
    },
    /// A search for lost drivers has ended.
    DriverSearchEnded {
        /// The server's node.
        node: NodeId,
        /// When it began.
        began: Time,
        /// Whether one of its own store operations has failed or timed out.
        has_store_errors: bool,
        /// The drivers whose attempts still hold a lock on the server's host.
        survivors: &'a [Incarnation],
        /// The verdicts that it logs about its kills.
        verdicts: &'a [(ContextId, Verdict)],
    },
    /// The store went back, or lost a record of the cluster.
    StoreDamaged {
        /// The cluster that it held.
        cluster: &'a ClusterId,
        /// The store after the damage.
        store: &'a StoreModel,
    },
    /// The store's clients detect the damage, so the servers repair it.
    #[doc(hidden)]
    LossDetected,
    /// The operator's repair has changed the store.
    StoreRepaired {
        /// The store after this step of the repair.
        store: &'a StoreModel,
        /// Whether this was the last step.
        is_complete: bool,
    },
    /// A holder lists drivers as silent. This precedes each [`Observation::Views`] while it does.
    #[doc(hidden)]
    DriversSilent {
        /// Its node.
        node: NodeId,
        /// The list that it must store.
        list: &'a doyen_core::records::silent_drivers::SilentDrivers,
    },
}

/// How a request of a load ended for its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LoadOutcome {
    /// It got its response in time.
    Served,
    /// A server's admission refused it.
    Refused,
    /// It timed out, or failed in another way.
    Failed,
}

/// Consumes the observations of a run.
pub trait Sink {
    /// Receives one observation, in order of time. `at` is the simulated time.
    fn seen(&mut self, at: Time, observation: &Observation<'_>);

    /// Whether everything has converged after the faults, so that the run may end early. Called
    /// after each `Observation::Views` of the last phases.
    fn is_settled(&self) -> bool;

    /// Receives one observation of a background task. These are not part of the trace hash.
    fn task_seen(&mut self, _at: Time, _observation: &TaskObservation<'_>) {}

    /// A fault changed what can be reached. `reaches` says whether a node's packets get to another
    /// node or, for `None`, whether it can use the store. This is not part of the trace.
    fn connectivity(&mut self, _at: Time, _reaches: &dyn Fn(NodeId, Option<NodeId>) -> bool) {}
}

/// Passes each observation to two sinks.
pub(crate) struct Both<A, B>(pub(crate) A, pub(crate) B);

impl<A: Sink, B: Sink> Sink for Both<A, B> {
    fn seen(&mut self, at: Time, observation: &Observation<'_>) {
        self.0.seen(at, observation);
        self.1.seen(at, observation);
    }

    fn is_settled(&self) -> bool {
        self.0.is_settled() && self.1.is_settled()
    }

    fn task_seen(&mut self, at: Time, observation: &TaskObservation<'_>) {
        self.0.task_seen(at, observation);
        self.1.task_seen(at, observation);
    }

    fn connectivity(&mut self, at: Time, reaches: &dyn Fn(NodeId, Option<NodeId>) -> bool) {
        self.0.connectivity(at, reaches);
        self.1.connectivity(at, reaches);
    }
}

impl<T: Sink + ?Sized> Sink for &mut T {
    fn seen(&mut self, at: Time, observation: &Observation<'_>) {
        (**self).seen(at, observation);
    }

    fn is_settled(&self) -> bool {
        (**self).is_settled()
    }

    fn task_seen(&mut self, at: Time, observation: &TaskObservation<'_>) {
        (**self).task_seen(at, observation);
    }

    fn connectivity(&mut self, at: Time, reaches: &dyn Fn(NodeId, Option<NodeId>) -> bool) {
        (**self).connectivity(at, reaches);
    }
}
