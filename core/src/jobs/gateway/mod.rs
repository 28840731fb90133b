//! The gateway of one server: takes requests, writes them as records, answers from the records
//! (rules C, J1).
//!
//! | a request is | until |
//! |---|---|
//! | resolving (a job's context) | the records are read |
//! | creating (a job's ad-hoc context) | the context runs, see `adhoc` |
//! | being admitted (with an account) | its transaction fits the quotas, see `quotas` |
//! | writing | the store responds to its transaction |
//! | waiting | its record reaches the state that the route waits for, or it times out |
//! | expiring (an open call) | the store's clock is past its deadline, or a local timeout |
//! | withdrawing (an open call past its deadline, a refused job) | its record is gone |
//! | overdue (a job that no driver has acknowledged) | it is withdrawn or queued, see `overdue` |

mod adhoc;
mod busy_contexts;
mod call_backlog;
mod calls;
#[cfg(debug_assertions)]
mod invariants;
mod job_writes;
mod jobs;
mod kills;
mod known_contexts;
mod limits;
mod overdue;
mod quotas;
mod shared_reads;

pub(crate) use calls::settle;

use crate::identity::ContextId;
use crate::input::{Command, RequestId, RequestKey};
use crate::jobs::contacts::Contacts;
use crate::jobs::purpose::{GatewayOp, NodeHandle, Purpose};
use crate::output::{Answer, Output};
use crate::planted::planted;
use crate::records::call::{KeyObject, KeyRecord};
use crate::records::layout::Layout;
use crate::store::key::Key;
use crate::store::own::encode;
use crate::store::transaction::{Change, CommitOutcome, Query, ReadOutcome, Transaction};
use crate::time::Time;
use adhoc::Creation;
use busy_contexts::BusyContexts;
use call_backlog::CallBacklog;
use calls::CallRequest;
use jobs::JobRequest;
use kills::KillRequest;
use known_contexts::KnownContexts;
use quotas::{Charge, Charges};
use shared_reads::SharedReads;
use std::collections::BTreeMap;
use std::time::Duration;

/// The poll interval of every request, so a lost change event delays it by at most this long.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const KILL_HOLD: Duration = Duration::from_secs(3);
const RETRY_FIRST: Duration = Duration::from_millis(25);
const RETRY_MAX: Duration = Duration::from_millis(500);

#[derive(Clone, Debug)]
enum Request {
    Call(Box<CallRequest>),
    Job(Box<JobRequest>),
    Kill(KillRequest),
}

/// A request's next action.
#[derive(Clone, Debug)]
enum Next {
    /// Read these records when they change, and at once if the query is new or one changed
    /// meanwhile.
    Watch(Query),
    /// Read these records at once.
    Read(Query),
    /// Commit this.
    Write(Transaction),
    /// Commit this guarded write of the record `live`, and watch that from now on, with the key to
    /// which it moves at its end. The commit then says as much as a read would.
    WriteWatched {
        transaction: Transaction,
        live: Key,
        ended: Key,
    },
    /// Such a write was committed: read when another process changes the records (B1).
    AwaitChange,
    /// Commit this removal.
    Withdraw(Transaction),
    /// Retry after a back-off.
    Retry,
    /// Retry after this pause.
    RetryAfter(Duration),
    /// Answer the client and finish.
    Answer(Answer),
}

#[derive(Clone, Debug)]
struct HeldRequest {
    kind: Request,
    /// The size of the settings of the context that it creates, if any.
    settings_bytes: usize,
    deadline: Time,
    /// When its client gets `unknown` if a store operation is still outstanding.
    cutoff: Time,
    /// When it arrived, while it is a job that its driver has neither acknowledged nor refused.
    unacknowledged_since: Option<Time>,
    /// When it arrived, while the holder has neither accepted nor settled its context operation.
    undecided_since: Option<Time>,
    /// The records that it reads again when they change.
    watches: Query,
    /// The record whose next event is probably the echo of this request's write. Events may be lost
    /// or merged, so this is set only while a read is certain to follow soon.
    echo: Option<Key>,
    busy: bool,
    /// Whether a write of this request was sent to the store.
    wrote: bool,
    /// Whether its client is gone. Its call is then only tracked until it is settled or expired.
    abandoned: bool,
    dirty: bool,
    poll_at: Time,
    pause: Duration,
}

impl HeldRequest {
    /// Its cutoff, while a client waits for its store operation.
    fn pending_cutoff(&self) -> Option<Time> {
        (self.busy && !self.abandoned).then_some(self.cutoff)
    }

    /// Takes an event, and returns whether it calls for a read now.
    fn is_woken_by(&mut self, change: &Change) -> bool {
        match change {
            Change::Everything => true,
            Change::Record(key) => {
                self.watches.keys.contains(key) && self.echo.take_if(|echo| echo == key).is_none()
            }
        }
    }
}

/// The requests that this server holds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gateway {
    held: BTreeMap<RequestId, HeldRequest>,
    contexts: KnownContexts,
    busy_contexts: BusyContexts,
    call_backlog: CallBacklog,
    charges: Charges,
    reads: SharedReads,
    /// The host has given a request the id of one whose store operation was still in flight.
    #[cfg(debug_assertions)]
    has_reused_id: bool,
}

impl Gateway {
    /// Accepts a request from the host, or refuses it at once (C6).
    pub(crate) fn accept(
        &mut self,
        node: &mut NodeHandle<'_>,
        command: Command,
        pin: Option<ContextId>,
    ) {
        let settings_bytes = settings_bytes(&command);
        let (request, kind, wait) = match command {
            Command::Call { request, call } => {
                let hold = node.times().operation_timeout();
                let wait = match call.wait {
                    Duration::ZERO => hold,
                    wait => hold.min(wait),
                };
                let call = CallRequest::new(*call, node.now().after(wait), pin);
                (request, Request::Call(Box::new(call)), wait)
            }
            Command::Submit { request, job } => {
                let job = JobRequest::new(*job, pin, node);
                let wait = job.deadline().since(node.now());
                (request, Request::Job(Box::new(job)), wait)
            }
            Command::KillJob { request, job } => (
                request,
                Request::Kill(KillRequest::new(job, None)),
                KILL_HOLD,
            ),
            Command::KillJobAs { request, job, user } => {
                let kill = KillRequest::new(job, Some(user));
                (request, Request::Kill(kill), KILL_HOLD)
            }
            Command::Forget { request } => {
                self.abandon(request);
                return;
            }
            Command::Leave | Command::KeepPools { .. } => return,
            Command::Pinned { context, command } => {
                return self.accept(node, *command, Some(context));
            }
            Command::Charged { account, command } => {
                let charge = command.request().map(|id| (id, Charge::new(*account)));
                self.charges.extend(charge);
                return self.accept(node, *command, pin);
            }
        };
        let held = HeldRequest {
            unacknowledged_since: kind.shared_context().map(|_| node.now()),
            undecided_since: kind.is_undecided().then(|| node.now()),
            kind,
            settings_bytes,
            deadline: node.now().after(wait),
            cutoff: cutoff_after(node, node.now().after(wait)),
            watches: Query::default(),
            echo: None,
            busy: false,
            wrote: false,
            abandoned: false,
            dirty: false,
            poll_at: node.now(),
            pause: RETRY_FIRST,
        };
        #[cfg(debug_assertions)]
        self.note_id(node, request);
        if let Some(limit) = self.limit_against(node, &held) {
            return answer(node, request, Answer::TooMany { limit });
        }
        self.held.insert(request, held);
        self.advance(node, request);
    }

    /// Handles a client that is gone. A call with settings that may be in the store stays held and
    /// counts against the limits: while there is no holder, nothing else limits or expires it (C6).
    fn abandon(&mut self, request: RequestId) {
        let Some(held) = self.held.remove(&request) else {
            return;
        };
        if let Some(name) = held.unacknowledged_since.and(held.kind.shared_context()) {
            self.busy_contexts.client_hung_up(name);
        }
        let call = match held.kind {
            Request::Call(call) => Some(call),
            Request::Job(job) => job.into_creation().map(Creation::into_call),
            Request::Kill(_) => None,
        };
        if let Some(mut call) = call.filter(|_| held.wrote && held.settings_bytes > 0) {
            call.abandon();
            let kind = Request::Call(call);
            let abandoned = true;
            self.held.insert(
                request,
                HeldRequest {
                    kind,
                    abandoned,
                    ..held
                },
            );
        }
    }

    /// How many clients wait.
    pub(crate) fn len(&self) -> usize {
        self.held.values().filter(|held| !held.abandoned).count()
    }

    /// Answers every request with 503 before this server stops, or after it was downed (R6).
    /// Requests that were written may still be carried out by other servers.
    pub(crate) fn refuse_all(&mut self, node: &mut NodeHandle<'_>, reason: &str) {
        let all = std::mem::take(&mut self.held).into_iter();
        for (request, held) in all.filter(|(_, held)| !held.abandoned) {
            let wrote = held.wrote;
            planted!(WrittenIsNotReady => let wrote = false);
            let given = if wrote {
                Answer::Unknown
            } else {
                let reason = reason.to_owned();
                Answer::NotReady { reason }
            };
            answer(node, request, given);
        }
    }

    pub(crate) fn changed(&mut self, node: &mut NodeHandle<'_>, change: &Change) {
        self.contexts.changed(change);
        let touched: Vec<_> = self
            .held
            .iter_mut()
            .filter_map(|(request, held)| held.is_woken_by(change).then_some(*request))
            .collect();
        for request in touched {
            self.read_watched(node, request);
        }
    }

    pub(crate) fn step(&mut self, node: &mut NodeHandle<'_>) {
        let now = node.now();
        let due: Vec<_> = self
            .held
            .iter()
            .filter(|(_, held)| !held.busy && (now >= held.poll_at || now >= held.deadline))
            .map(|(request, _)| *request)
            .collect();
        for request in due {
            let is_overdue = self
                .held
                .get(&request)
                .is_some_and(|held| now >= held.deadline);
            if is_overdue {
                self.expire(node, request);
            } else {
                self.advance(node, request);
            }
        }
        self.cut_off(node);
        self.pass_turns(node);
        #[cfg(debug_assertions)]
        self.check_invariants(node);
    }

    /// C4: answers the requests whose store operations have outlasted their cutoff.
    fn cut_off(&mut self, node: &mut NodeHandle<'_>) {
        let now = node.now();
        let late: Vec<_> = self
            .held
            .iter()
            .filter(|(_, held)| held.pending_cutoff().is_some_and(|cutoff| now >= cutoff))
            .map(|(request, _)| *request)
            .collect();
        for request in late {
            answer(node, request, Answer::Unknown);
            self.held.remove(&request);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        let timer = |held: &HeldRequest| match held.busy {
            true => held.pending_cutoff(),
            false => Some(held.poll_at.min(held.deadline)),
        };
        self.held.values().filter_map(timer).min()
    }

    pub(crate) fn committed(
        &mut self,
        node: &mut NodeHandle<'_>,
        drivers: &Contacts,
        op: &GatewayOp,
        transaction: Option<&Transaction>,
        outcome: &CommitOutcome,
    ) {
        let request = op.request();
        if self.is_overtaken(*request, outcome) {
            return;
        }
        let withdrawn = matches!(op, GatewayOp::Withdraw(_));
        let Some(mut held) = self.held.remove(request) else {
            return;
        };
        held.busy = false;
        let next = match &mut held.kind {
            Request::Call(call) => call.on_commit(node, withdrawn, outcome),
            Request::Job(job) => job.on_commit(
                node,
                &mut self.contexts,
                drivers,
                withdrawn,
                outcome,
                transaction,
            ),
            Request::Kill(kill) => kill.on_commit(node, drivers, outcome),
        };
        self.carry_out(node, *request, held, next);
    }

    pub(crate) fn was_read(
        &mut self,
        node: &mut NodeHandle<'_>,
        request: RequestId,
        outcome: &ReadOutcome,
    ) {
        let Some(mut held) = self.held.remove(&request) else {
            return;
        };
        held.busy = false;
        let next = match outcome {
            ReadOutcome::Failed { .. } => {
                if let Request::Job(job) = &mut held.kind {
                    job.read_failed();
                }
                Next::Retry
            }
            ReadOutcome::Snapshot(snapshot) => match &mut held.kind {
                Request::Call(call) => call.on_read(node, snapshot),
                Request::Job(job) => job.on_read(node, &mut self.contexts, snapshot),
                Request::Kill(kill) => kill.on_read(node, snapshot),
            },
        };
        self.carry_out(node, request, held, next);
    }

    fn read_watched(&mut self, node: &mut NodeHandle<'_>, request: RequestId) {
        let Some(held) = self.held.get_mut(&request) else {
            return;
        };
        if held.busy {
            held.dirty = true;
        } else if !held.watches.keys.is_empty() {
            self.read_for(node, request);
        }
    }

    /// Starts a request, or retries its failed step.
    fn advance(&mut self, node: &mut NodeHandle<'_>, request: RequestId) {
        let Some(mut held) = self.held.remove(&request) else {
            return;
        };
        let next = match &mut held.kind {
            Request::Call(call) => call.advance(node),
            Request::Job(job) => job.advance(node, &mut self.contexts),
            Request::Kill(kill) => kill.advance(node),
        };
        self.carry_out(node, request, held, next);
    }

    fn expire(&mut self, node: &mut NodeHandle<'_>, request: RequestId) {
        let Some(mut held) = self.held.remove(&request) else {
            return;
        };
        let next = match &mut held.kind {
            Request::Call(call) => call.on_deadline(node),
            Request::Job(job) => job.on_deadline(node),
            Request::Kill(kill) => Next::Answer(kill.on_deadline()),
        };
        // The remaining work has a short timeout: enough for one read and one commit.
        let timeout = node.times().store_timeout().saturating_mul(2);
        held.deadline = node.now().after(timeout);
        if node.now() >= held.cutoff {
            // This process was paused, and the store may well give a definite answer.
            held.cutoff = cutoff_after(node, node.now());
        }
        self.carry_out(node, request, held, next);
    }

    fn carry_out(
        &mut self,
        node: &mut NodeHandle<'_>,
        request: RequestId,
        mut held: HeldRequest,
        next: Next,
    ) {
        assert!(!held.busy, "a request has one store operation at a time");
        held.poll_at = node.now().after(POLL_INTERVAL);
        if let Request::Job(job) = &mut held.kind
            && let Some(deadline) = job.next_deadline(node.now())
        {
            held.deadline = deadline;
            held.cutoff = cutoff_after(node, deadline);
        }
        self.note_pickup(node, &mut held, &next);
        self.note_decision(node, &mut held, &next);
        let mut reads = false;
        match next {
            Next::Answer(_) | Next::Write(_) | Next::WriteWatched { .. } if held.abandoned => {
                return;
            }
            Next::Answer(given) => {
                answer(node, request, given);
                return;
            }
            Next::Watch(query) => {
                reads = held.dirty || held.watches != query;
                held.dirty = false;
                held.watches = query;
            }
            Next::Read(query) => {
                reads = true;
                held.dirty = false;
                held.watches = query;
            }
            Next::Write(transaction) => self.write(node, request, &mut held, transaction),
            Next::WriteWatched {
                transaction,
                live,
                ended,
            } => {
                held.dirty = false;
                held.echo = Some(live.clone());
                held.watches = watch([live, ended]);
                self.write(node, request, &mut held, transaction);
            }
            Next::AwaitChange => {
                held.poll_at = node.now().after(echo_delay(node));
                reads = std::mem::take(&mut held.dirty) || held.poll_at >= held.deadline;
            }
            Next::Withdraw(transaction) => {
                held.busy = true;
                node.commit(transaction, Purpose::Gateway(GatewayOp::Withdraw(request)));
            }
            Next::RetryAfter(pause) => {
                held.watches = Query::default();
                held.poll_at = node.now().after(pause);
            }
            Next::Retry => {
                // The watches belong to the failed step; the retry sets its own.
                held.watches = Query::default();
                held.poll_at = node.now().after(held.pause);
                held.pause = held.pause.saturating_mul(2).min(RETRY_MAX);
            }
        }
        self.held.insert(request, held);
        if reads {
            self.read_for(node, request);
        }
    }

    fn write(
        &mut self,
        node: &mut NodeHandle<'_>,
        request: RequestId,
        held: &mut HeldRequest,
        transaction: Transaction,
    ) {
        held.busy = true;
        if self.holds_back(node, request, &transaction) {
            return;
        }
        held.wrote = true;
        let purpose = match held.kind {
            Request::Kill(_) => Purpose::Kill(request),
            Request::Call(_) | Request::Job(_) => Purpose::Gateway(GatewayOp::Write(request)),
        };
        node.commit(transaction, purpose);
    }
}

/// How long the read after an own write waits for an event other than its echo. Most drivers and
/// holders have read the record and written their response by then.
fn echo_delay(node: &NodeHandle<'_>) -> Duration {
    POLL_INTERVAL.min(node.times().store_timeout() / 2)
}

/// Settling an overdue request takes four store timeouts at most, unless its operations queue (A6).
fn cutoff_after(node: &NodeHandle<'_>, deadline: Time) -> Time {
    deadline.after(node.times().store_timeout().saturating_mul(5))
}

fn answer(node: &mut NodeHandle<'_>, request: RequestId, answer: Answer) {
    node.emit(Output::Answer { request, answer });
}

/// Adds a request's idempotency key to the transaction that creates its call or job (C5).
fn create_key(
    transaction: Transaction,
    layout: &Layout,
    key: Option<&RequestKey>,
    object: KeyObject,
) -> Transaction {
    let Some(key) = key else { return transaction };
    let value = KeyRecord {
        request: key.request.clone(),
        object,
        rest: Default::default(),
    };
    transaction.create(layout.idempotency(&key.digest), encode(&value))
}

/// The meaning of an existing idempotency key for a request that carries the same key (C5).
enum KeyAnswer {
    Mismatch,
    Object(KeyObject),
}

fn read_key(record: &KeyRecord, request_digest: &str) -> KeyAnswer {
    if record.request == request_digest {
        KeyAnswer::Object(record.object.clone())
    } else {
        KeyAnswer::Mismatch
    }
}

fn watch(keys: impl IntoIterator<Item = Key>) -> Query {
    Query::keys(keys)
}

/// The size in bytes of the settings of the context that a request creates.
fn settings_bytes(command: &Command) -> usize {
    match command {
        Command::Call { call, .. } => call.operation.settings_bytes(),
        Command::Submit { job, .. } => job.adhoc.as_ref().map_or(0, |own| own.settings.len()),
        Command::Pinned { command, .. } | Command::Charged { command, .. } => {
            settings_bytes(command)
        }
        Command::KillJob { .. }
        | Command::KillJobAs { .. }
        | Command::Forget { .. }
        | Command::Leave
        | Command::KeepPools { .. } => 0,
    }
}
