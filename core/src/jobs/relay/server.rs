//! A server's side: the connected attempts, their requests and their watches (rules V2 to V7).

use super::evidence::Evidence;
use super::file_rights::NamedFiles;
use super::merge::{Merger, Part};
use super::messages::{Denial, Request, Response};
use super::operation::{Env, Operation};
use super::queue::{Queue, Turn};
use super::scope::{AttemptId, Scope};
use crate::config::Times;
use crate::identity::{ContextId, Incarnation};
use crate::input::Ticket;
use crate::jobs::task::{Reply, Step};
use crate::load::Access;
use crate::planted::planted;
use crate::records::context::IntentNumber;
use crate::records::kind::RecordKind;
use crate::records::layout::Layout;
use crate::records::ownership::UploadPolicy;
use crate::store::key::Key;
use crate::store::transaction::{Change, CommitOutcome, Query, ReadOutcome, Transaction};
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The open requests of one attempt: a driver's widest window, and its reads and logs.
pub(super) const REQUESTS_MAX: usize = 384;
/// Their size, and that of all attempts' requests. An attempt's first request always fits.
const ATTEMPT_BYTES_MAX: usize = 8 << 20;
const BYTES_MAX: usize = 64 << 20;
/// After a lost watch this many drivers are notified at a time. If all read at once, the store's
/// connection could time out, which loses the watch again.
const NOTIFIED_AT_ONCE: usize = 16;
const NOTIFY_INTERVAL: Duration = Duration::from_millis(500);

/// What the host of a [`Relay`] does.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RelayOutput {
    /// Commit once, and call [`Relay::committed`] within `store-timeout`.
    Commit(Ticket, Transaction),
    /// Read, and call [`Relay::was_read`] within `store-timeout`. The query may serve several
    /// requests, and then has the ticket of the first.
    Read(Ticket, Query),
    /// Find the data files that this object names, and call [`Relay::scanned`].
    Scan(Ticket, String),
    /// The one response to a request.
    Respond(Ticket, Response),
    /// Pass a change on to a driver.
    Notify(AttemptId, Change),
}

/// The store access of the drivers at one server, as a state machine without I/O.
///
/// After each call, drain [`poll_output`](Self::poll_output), and call [`step`](Self::step) at
/// [`deadline`](Self::deadline).
#[derive(Clone, Debug)]
pub struct Relay {
    layout: Layout,
    store_timeout: Duration,
    uploads: UploadPolicy,
    sessions: BTreeMap<AttemptId, Session>,
    requests: BTreeMap<Ticket, OpenRequest>,
    bytes: usize,
    queue: Queue<QueuedOperation>,
    merger: Merger,
    outputs: VecDeque<RelayOutput>,
    last_ticket: u64,
    /// The attempts that have yet to learn of a lost watch, and when the next ones do.
    uninformed: BTreeSet<AttemptId>,
    notify_at: Option<Time>,
}

/// An attempt that has a connection or an open request.
#[derive(Clone, Debug)]
struct Session {
    scope: Scope,
    evidence: Evidence,
    connections: usize,
    requests: usize,
    bytes: usize,
    writes_status: bool,
}

#[derive(Clone, Debug)]
struct OpenRequest {
    attempt: AttemptId,
    operation: Operation,
    bytes: usize,
}

/// A store operation that waits for its turn.
#[derive(Clone, Debug)]
enum QueuedOperation {
    Commit(Transaction),
    Read(Part),
    LoneRead(Part),
}

impl Relay {
    /// The relay of a server without drivers.
    #[must_use]
    pub fn new(layout: Layout, times: &Times, uploads: UploadPolicy) -> Self {
        Self {
            layout,
            store_timeout: times.store_timeout(),
            uploads,
            sessions: BTreeMap::new(),
            requests: BTreeMap::new(),
            bytes: 0,
            queue: Queue::new(),
            merger: Merger::new(times.store_timeout()),
            outputs: VecDeque::new(),
            last_ticket: 0,
            uninformed: BTreeSet::new(),
            notify_at: None,
        }
    }

    /// A connection has proved the credential of this attempt.
    pub fn open(&mut self, attempt: &AttemptId) {
        let new = || Session {
            scope: Scope::new(self.layout.clone(), attempt.clone()),
            evidence: Evidence::default(),
            connections: 0,
            requests: 0,
            bytes: 0,
            writes_status: false,
        };
        let session = self.sessions.entry(attempt.clone()).or_insert_with(new);
        session.connections += 1;
    }

    /// Such a connection has ended. Its requests go on.
    pub fn close(&mut self, attempt: &AttemptId) {
        self.change_session(attempt, |session| session.connections -= 1);
    }

    /// Takes a request of an open connection. The ticket names its response.
    pub fn request(&mut self, now: Time, attempt: &AttemptId, request: Request) -> Ticket {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        match self.admit(attempt, request) {
            Ok(open) => {
                self.requests.insert(ticket, open);
                self.advance(now, ticket, Reply::Resumed);
                self.step(now);
            }
            Err(refusal) => self
                .outputs
                .push_back(RelayOutput::Respond(ticket, refusal)),
        }
        ticket
    }

    /// The outcome of [`RelayOutput::Commit`].
    pub fn committed(&mut self, now: Time, ticket: Ticket, outcome: CommitOutcome) {
        self.queue
            .ended(now, ticket, outcome.is_response(), self.store_timeout);
        self.advance(now, ticket, Reply::Committed(outcome));
        self.step(now);
    }

    /// The outcome of [`RelayOutput::Read`].
    pub fn was_read(&mut self, now: Time, ticket: Ticket, outcome: ReadOutcome) {
        for (ticket, outcome) in self.merger.split(now, ticket, outcome) {
            let has_responded = matches!(outcome, ReadOutcome::Snapshot(_));
            self.queue
                .ended(now, ticket, has_responded, self.store_timeout);
            self.advance(now, ticket, Reply::Read(outcome));
        }
        self.step(now);
    }

    /// The outcome of [`RelayOutput::Scan`].
    pub fn scanned(&mut self, now: Time, ticket: Ticket, named: NamedFiles) {
        self.advance(now, ticket, Reply::Response(named));
        self.step(now);
    }

    /// An event of the server's watch. It costs nothing for the drivers of other contexts.
    pub fn changed(&mut self, now: Time, change: &Change) {
        let notify = |attempt: &AttemptId, change| RelayOutput::Notify(attempt.clone(), change);
        let Change::Record(key) = change else {
            self.uninformed = self.sessions.keys().cloned().collect();
            return self.notify_some(now);
        };
        let Some(context) = self.context_of(key) else {
            return;
        };
        let first = AttemptId::new(context.clone(), IntentNumber(0), Incarnation(0));
        let sessions = self.sessions.range(first..);
        for (attempt, session) in sessions {
            if attempt.context != context {
                planted!(RelayNotifiesNeighbours => self.outputs.push_back(notify(attempt, change.clone())));
                break;
            }
            let is_owner = session.evidence.is_current(now) && !session.evidence.has_ended();
            if is_owner || *key == session.scope.owner {
                self.outputs.push_back(notify(attempt, change.clone()));
            } else if !session.evidence.has_ended() {
                // This names no job, and the driver's reads will show whether it is current.
                self.outputs.push_back(notify(attempt, Change::Everything));
            }
        }
    }

    /// Fails the operations that have waited for `store-timeout`, and sends those whose turn it is.
    pub fn step(&mut self, now: Time) {
        self.notify_some(now);
        while let Some(ticket) = self.queue.pop_expired(now) {
            self.respond(ticket, busy());
        }
        while let Some((ticket, queued)) = self.queue.pop(now) {
            match queued {
                QueuedOperation::Commit(made) => {
                    self.outputs.push_back(RelayOutput::Commit(ticket, made));
                }
                QueuedOperation::Read(part) => self.merger.push(now, part),
                QueuedOperation::LoneRead(part) => self.merger.push_alone(part),
            }
        }
        while let Some((ticket, query)) = self.merger.pop(now) {
            self.outputs.push_back(RelayOutput::Read(ticket, query));
        }
        #[cfg(debug_assertions)]
        self.check_invariants();
    }

    /// The next thing to do.
    pub fn poll_output(&mut self) -> Option<RelayOutput> {
        self.outputs.pop_front()
    }

    /// When [`Self::step`] is due; `None` while nothing waits.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        self.queue
            .deadline()
            .into_iter()
            .chain(self.merger.deadline())
            .chain(self.notify_at)
            .min()
    }

    fn notify_some(&mut self, now: Time) {
        if self.notify_at.is_some_and(|at| now < at) {
            return;
        }
        for attempt in std::iter::from_fn(|| self.uninformed.pop_first()).take(NOTIFIED_AT_ONCE) {
            self.outputs
                .push_back(RelayOutput::Notify(attempt, Change::Everything));
        }
        self.notify_at = (!self.uninformed.is_empty()).then(|| now.after(NOTIFY_INTERVAL));
    }

    fn admit(&mut self, attempt: &AttemptId, request: Request) -> Result<OpenRequest, Response> {
        let session = self.sessions.get_mut(attempt);
        let session = session.expect("a request comes over an open connection");
        let bytes = request.bytes();
        let operation = Operation::new(&session.scope, request).map_err(|why| denied(&why))?;
        let fits = match operation.is_urgent() {
            // A driver writes its status once at a time, so no driver gains by its priority.
            true => !std::mem::replace(&mut session.writes_status, true),
            false if session.requests == 0 => true,
            false => {
                session.requests < REQUESTS_MAX
                    && session.bytes + bytes <= ATTEMPT_BYTES_MAX
                    && self.bytes + bytes <= BYTES_MAX
            }
        };
        if !fits {
            return Err(busy());
        }
        session.requests += 1;
        session.bytes += bytes;
        self.bytes += bytes;
        Ok(OpenRequest {
            attempt: attempt.clone(),
            operation,
            bytes,
        })
    }

    fn advance(&mut self, now: Time, ticket: Ticket, reply: Reply<NamedFiles>) {
        let open = self.requests.get_mut(&ticket);
        let open = open.expect("each step has one outcome");
        let session = self.sessions.get_mut(&open.attempt);
        let session = session.expect("an open request keeps its session");
        let mut env = Env {
            now,
            scope: &session.scope,
            evidence: &mut session.evidence,
            uploads: self.uploads,
        };
        let turn = match open.operation.is_urgent() {
            true => Turn::Urgent,
            false => Turn::Of(open.attempt.driver),
        };
        planted!(RelayInArrivalOrder => let turn = Turn::Of(Incarnation(0)));
        let until = now.after(self.store_timeout);
        match open.operation.next(&mut env, reply) {
            Ok(Step::Read(query)) => {
                // Pages with records are slow: ZooKeeper reads one after the other.
                let is_slow = !query.pages.is_empty() && session.evidence.jobs().next().is_some();
                let part = Part {
                    ticket,
                    query,
                    until,
                };
                let read = if is_slow || open.operation.is_urgent() {
                    QueuedOperation::LoneRead(part)
                } else {
                    QueuedOperation::Read(part)
                };
                self.queue.push(ticket, turn, Access::Read, until, read);
            }
            Ok(Step::Commit(transaction)) => {
                let commit = QueuedOperation::Commit(transaction);
                self.queue.push(ticket, turn, Access::Commit, until, commit);
            }
            Ok(Step::Request(object)) => self.outputs.push_back(RelayOutput::Scan(ticket, object)),
            Ok(Step::Done(response)) => self.respond(ticket, response),
            Ok(Step::Wait(_)) => unreachable!("no operation waits"),
            Err(denial) => self.respond(ticket, denied(&denial)),
        }
    }

    fn respond(&mut self, ticket: Ticket, response: Response) {
        let open = self.requests.remove(&ticket);
        let open = open.expect("a request has one response");
        self.bytes -= open.bytes;
        self.change_session(&open.attempt, |session| {
            session.requests -= 1;
            session.bytes -= open.bytes;
            session.writes_status &= !open.operation.is_urgent();
        });
        self.outputs
            .push_back(RelayOutput::Respond(ticket, response));
    }

    /// Changes a session, and forgets it once it has nothing left.
    fn change_session(&mut self, attempt: &AttemptId, change: impl FnOnce(&mut Session)) {
        let session = self.sessions.get_mut(attempt);
        let session = session.expect("a connection or a request keeps its session");
        change(session);
        if session.connections + session.requests == 0 {
            self.sessions.remove(attempt);
            self.uninformed.remove(attempt);
        }
    }

    /// The context whose driver watches this record.
    fn context_of(&self, key: &Key) -> Option<ContextId> {
        if let Some(context) = key.name().strip_suffix("-objects")
            && self.layout.kind_of(key) == Some(RecordKind::Observe)
        {
            return Some(ContextId::new(context));
        }
        let watched = [RecordKind::Context, RecordKind::Owner, RecordKind::Job];
        self.layout
            .kind_of(key)
            .filter(|kind| watched.contains(kind))?;
        Some(ContextId::new(self.layout.path_of(key)?.split('/').nth(1)?))
    }
}

fn denied(denial: &Denial) -> Response {
    Response::Denied(denial.to_string())
}

fn busy() -> Response {
    Response::Unavailable("too many operations of drivers are waiting for the store".to_owned())
}

#[cfg(debug_assertions)]
impl Relay {
    fn check_invariants(&self) {
        self.queue.check_invariants();
        assert!(self.queue.operations() <= self.requests.len());
        assert!(self.uninformed.is_empty() || self.notify_at.is_some());
        if self.sessions.len() + self.requests.len() > crate::invariants::SCANNED_MAX {
            return;
        }
        for (attempt, session) in &self.sessions {
            assert!(session.connections + session.requests > 0);
            let own = || {
                self.requests
                    .values()
                    .filter(|open| open.attempt == *attempt)
            };
            assert_eq!(session.requests, own().count());
            assert_eq!(session.bytes, own().map(|open| open.bytes).sum::<usize>());
            let urgent = own().filter(|open| open.operation.is_urgent());
            assert_eq!(usize::from(session.writes_status), urgent.count(), "V6");
        }
        let bytes: usize = self.sessions.values().map(|session| session.bytes).sum();
        assert_eq!(self.bytes, bytes);
    }
}
