//! Callbacks: each server's task that carries out core's [`Delivery`], and the receivers.
//!
//! The task starts, pauses and ends with its server's process, and shares its access to the store.
//! It runs only in schedules that have a callback.

use super::Env;
use super::events::{Event, Pid};
use super::executor::Executor;
use super::outputs::Response;
use super::store::{Call, CallId, CallOwner};
use super::tasks::TaskOperation;
use crate::schedule::options::CALLBACK_ATTEMPTS;
use crate::trace::observation::{Sink, TaskObservation};
use doyen_core::identity::JobId;
use doyen_core::input::{Input, Ticket};
use doyen_core::jobs::callback::{Attempt, Delivery, RetryPolicy, Step, Subject, turn};
use doyen_core::records::layout::Layout;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{CommitOutcome, Query, ReadOutcome, Snapshot, TransactionId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The pause after a store operation that failed.
const STORE_PAUSE: Duration = Duration::from_millis(500);

/// Short times, so that a run need not be longer for its callbacks.
fn policy() -> RetryPolicy {
    let mut policy = RetryPolicy::default();
    policy.attempts_max = CALLBACK_ATTEMPTS;
    policy.timeout = Duration::from_secs(1);
    policy.interval = Duration::from_millis(500);
    policy
}

/// The state of one server's task.
#[derive(Debug, Default)]
pub(crate) struct Sender {
    pending: BTreeMap<JobId, PendingDelivery>,
    calls: BTreeMap<Ticket, Purpose>,
    /// Numbers its store calls and its waits.
    count: u64,
}

#[derive(Debug)]
struct PendingDelivery {
    delivery: Delivery,
    /// The number of its wait; `None` while it reads, commits or posts.
    wait: Option<u64>,
    /// A record of its job has changed since its last read began.
    is_woken: bool,
}

/// Why the store was called.
#[derive(Debug)]
enum Purpose {
    List,
    Deliver(JobId),
}

/// The next step of a task.
#[derive(Debug)]
pub(crate) enum CallbackEvent {
    /// It lists the pending callbacks.
    List,
    /// The wait with this number is over.
    Waited(JobId, u64),
    /// The response of a receiver arrives.
    Responded(JobId, Attempt),
}

impl<X: Executor, S: Sink> Env<X, S> {
    pub(super) fn callback_event(&mut self, pid: Pid, event: CallbackEvent) {
        match event {
            CallbackEvent::List => self.list_callbacks(pid),
            CallbackEvent::Waited(job, number) => {
                let pending = self.sender(pid).pending.get(&job);
                if pending.is_some_and(|pending| pending.wait == Some(number)) {
                    self.read_callback(pid, job);
                }
            }
            CallbackEvent::Responded(job, attempt) => {
                if let Some(pending) = self.sender(pid).pending.get_mut(&job) {
                    pending.delivery.attempted(attempt);
                }
                self.read_callback(pid, job);
            }
        }
    }

    /// A server's watch is set, so anything may have changed.
    pub(super) fn list_callbacks(&mut self, pid: Pid) {
        if !self.has_callbacks || self.nodes[pid.node].attempt.is_some() {
            return;
        }
        let Some(layout) = self.layout_at(pid) else {
            return self.plan_callback(pid, STORE_PAUSE, CallbackEvent::List);
        };
        let query = Query::default().with_folder(layout.callbacks());
        let id = self.call_id(pid, Purpose::List);
        self.call_store(pid.node, Call::Read(id, query), Response::Delivered);
    }

    /// Every record of a job is named after it.
    pub(super) fn callback_changed(&mut self, pid: Pid, key: &Key) {
        if !self.has_callbacks || self.nodes[pid.node].attempt.is_some() {
            return;
        }
        let job = JobId::new(key.name());
        let is_callback = |layout: Layout| key.is_in(&layout.callbacks());
        if self.layout_at(pid).is_some_and(is_callback)
            || self.sender(pid).pending.contains_key(&job)
        {
            self.wake_callback(pid, job);
        }
    }

    /// Takes the response to a store call of the task.
    pub(super) fn callback_answered(&mut self, pid: Pid, ticket: Ticket, input: Input) {
        let Some(purpose) = self.sender(pid).calls.remove(&ticket) else {
            return;
        };
        let (found, is_committed) = match input {
            Input::Read {
                outcome: ReadOutcome::Snapshot(found),
                ..
            } => (Some(found), false),
            Input::Committed { outcome, .. } => {
                (None, matches!(outcome, CommitOutcome::Committed { .. }))
            }
            _ => (None, false),
        };
        match (purpose, found) {
            (Purpose::List, None) => self.plan_callback(pid, STORE_PAUSE, CallbackEvent::List),
            (Purpose::List, Some(found)) => {
                for key in found.records.keys() {
                    self.wake_callback(pid, JobId::new(key.name()));
                }
            }
            (Purpose::Deliver(job), Some(found)) => self.deliver_callback(pid, job, &found),
            (Purpose::Deliver(job), None) if is_committed => self.read_callback(pid, job),
            (Purpose::Deliver(job), None) => self.wait_for_callback(pid, job, STORE_PAUSE),
        }
    }

    fn wake_callback(&mut self, pid: Pid, job: JobId) {
        let Some(layout) = self.layout_at(pid) else {
            return;
        };
        let identity = self.nodes[pid.node].identity.to_string();
        let pending = self.sender(pid).pending.entry(job.clone());
        let pending = pending.or_insert_with(|| PendingDelivery {
            delivery: Delivery::new(layout, job.clone(), policy(), identity),
            wait: Some(0),
            is_woken: false,
        });
        match pending.wait {
            Some(_) => self.read_callback(pid, job),
            None => pending.is_woken = true,
        }
    }

    fn read_callback(&mut self, pid: Pid, job: JobId) {
        let Some(pending) = self.sender(pid).pending.get_mut(&job) else {
            return;
        };
        (pending.wait, pending.is_woken) = (None, false);
        let query = pending.delivery.query();
        let id = self.call_id(pid, Purpose::Deliver(job));
        self.call_store(pid.node, Call::Read(id, query), Response::Delivered);
    }

    fn deliver_callback(&mut self, pid: Pid, job: JobId, found: &Snapshot) {
        let turn = X::published_view(self, pid.node).map_or(0, |view| turn(&job, &view));
        let id = self.transaction_id(pid);
        let Some(pending) = self.sender(pid).pending.get_mut(&job) else {
            return;
        };
        match pending.delivery.next(found, turn, id) {
            Ok(Step::Claim { transaction, .. } | Step::Commit { transaction, .. }) => {
                let call = Call::Commit(self.call_id(pid, Purpose::Deliver(job)), transaction);
                self.call_store(pid.node, call, Response::Delivered);
            }
            Ok(Step::Send { subject, .. }) => {
                self.begin_operation(pid, TaskOperation::Post(job, subject));
            }
            _ if pending.is_woken => self.read_callback(pid, job),
            Ok(Step::Wait(wait)) => self.wait_for_callback(pid, job, wait),
            _ => _ = self.sender(pid).pending.remove(&job),
        }
    }

    pub(super) fn post_callback(
        &mut self,
        pid: Pid,
        job: JobId,
        subject: &Subject,
        response: Response,
    ) {
        let errors = self.receivers.entry(job.clone()).or_default();
        let is_accepted = *errors == 0;
        *errors = errors.saturating_sub(1);
        let observation = TaskObservation::CallbackPosted {
            node: pid.node,
            job: &job,
            subject,
            is_accepted,
        };
        self.sink.task_seen(self.now, &observation);
        let attempt = match response {
            Response::Lost => Attempt::Failed("no response".to_owned()),
            _ => Attempt::of_status(if is_accepted { 200 } else { 500 }),
        };
        let takes = self.nodes[pid.node].random.client.micros(1_000, 900_000);
        self.plan_callback(pid, takes, CallbackEvent::Responded(job, attempt));
    }

    fn wait_for_callback(&mut self, pid: Pid, job: JobId, wait: Duration) {
        let sender = self.sender(pid);
        sender.count += 1;
        let number = sender.count;
        if let Some(pending) = sender.pending.get_mut(&job) {
            pending.wait = Some(number);
        }
        self.plan_callback(pid, wait, CallbackEvent::Waited(job, number));
    }

    fn plan_callback(&mut self, pid: Pid, after: Duration, event: CallbackEvent) {
        let event = Event::Callback(pid, Box::new(event));
        self.queue.push(self.now.after(after), event);
    }

    fn call_id(&mut self, pid: Pid, purpose: Purpose) -> CallId {
        let sender = self.sender(pid);
        sender.count += 1;
        let ticket = Ticket(sender.count);
        sender.calls.insert(ticket, purpose);
        CallOwner::Callbacks.call(ticket)
    }

    /// Unique, since a commit takes the next number for its ticket.
    fn transaction_id(&mut self, pid: Pid) -> TransactionId {
        let count = self.sender(pid).count;
        TransactionId(format!(
            "{}/callback/{count}",
            self.nodes[pid.node].identity
        ))
    }

    pub(super) fn layout_at(&mut self, pid: Pid) -> Option<Layout> {
        let cluster = self.nodes[pid.node].process.cluster.clone()?;
        Some(self.layout(cluster))
    }

    fn sender(&mut self, pid: Pid) -> &mut Sender {
        &mut self.nodes[pid.node].process.callbacks
    }
}
