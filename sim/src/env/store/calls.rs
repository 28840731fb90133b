//! Store calls in flight: latency, timeouts, and lost or late responses.

use super::watches::SESSION;
use super::{Call, CallId, StoreCall, TIMED_OUT, torn};
use crate::env::Env;
use crate::env::events::Event;
use crate::env::executor::Executor;
use crate::env::outputs::Response;
use crate::env::paths::{Path, Side};
use crate::env::tasks::{TaskOperation, is_of_livy};
use crate::schedule::crash_point::LEAP;
use crate::schedule::model::StoreProfile;
use crate::trace::observation::{NodeId, Observation, Sink, TaskObservation, Written};
use doyen_core::identity::Identity;
use doyen_core::input::Input;
use doyen_core::store::transaction::{CommitOutcome, ReadOutcome};
use doyen_core::time::Time;
use std::rc::Rc;
use std::time::Duration;

/// The timeout of a client's read (rule B3).
pub(crate) const READ_DEADLINE: Duration = Duration::from_secs(1);
/// A request that waited longer in a socket is not retransmitted after a partition.
const RESENT_WITHIN: Duration = Duration::from_secs(5);

/// What happens to a call that has reached the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// It is carried out, and answered.
    Answered,
    /// It is carried out, and its answer is lost.
    Lost,
    /// It is carried out long after its sender timed out.
    Late,
    /// It is lost without a response.
    Never,
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// The paths of a process to the store and back.
    fn store_paths(&self, id: NodeId) -> (Path, Path) {
        match self.store.outage(id) {
            Some(true) => (Path::Refuses, Path::Drops),
            Some(false) => (Path::Drops, Path::Drops),
            None => {
                let side = Side::of(id);
                let to = self.paths.path(side, Side::STORE);
                (to, self.paths.path(Side::STORE, side))
            }
        }
    }

    pub(crate) fn store_is_open(&self, id: NodeId) -> bool {
        self.store_paths(id) == (Path::Open, Path::Open)
    }

    /// A process calls the store. The call of a background task may reach a crash point first.
    pub(crate) fn call_store(&mut self, id: NodeId, what: Call, response: Response) {
        match what {
            Call::Commit(call, _) | Call::Read(call, _) if call.owner.is_background() => {
                self.begin_operation(self.nodes[id].pid, TaskOperation::Store(what));
            }
            _ => self.send_store_call(id, what, response),
        }
    }

    pub(in crate::env) fn send_store_call(&mut self, id: NodeId, what: Call, response: Response) {
        match self.nodes[id].is_relayed() {
            true => self.call_route(id, what, response),
            false => self.call_store_as(id, self.nodes[id].identity.clone(), what, response),
        }
    }

    /// A process calls the store over its own connection, for itself or for a driver.
    pub(crate) fn call_store_as(
        &mut self,
        id: NodeId,
        by: Rc<Identity>,
        what: Call,
        response: Response,
    ) {
        let slow = self.store.slow(id);
        let node = &mut self.nodes[id];
        let mut way = self.store.way(&mut node.random.store);
        way += self
            .store_distance
            .one_way(self.now, &mut node.random.store);
        if matches!(what, Call::Commit(..)) {
            // A commit's latency comes before it takes effect. Notifications and the response
            // follow.
            way = way.saturating_add(self.store.commits(&mut node.random.store));
        }
        let call = StoreCall {
            pid: node.pid,
            by,
            sent: self.now,
            what,
            answer_lost: response == Response::Lost,
            is_ahead: response == Response::ClockAhead,
            is_late: false,
            was_queued: false,
        };
        let at = self.now.after(way).after(slow / 2);
        self.note_store_call(call.pid);
        self.deliver_at(at, call);
    }

    /// Splits a query that is not read atomically. The slower the store, the later the rest is
    /// read.
    fn tears(&mut self, call: &StoreCall) -> bool {
        let Call::Read(id, query) = &call.what else {
            return false;
        };
        // The pause does not exceed the call's timeout.
        let left = call.sent.after(self.timeout_of(call)).since(self.now);
        let slow = self.store.slow(call.pid.node).min(left);
        let random = &mut self.nodes[call.pid.node].random.store;
        let Some((first, rest)) = torn(self.store.profile, query, random) else {
            return false;
        };
        let mut pause = random.micros(20, 1_500);
        if !slow.is_zero() {
            pause = pause.saturating_add(random.up_to(slow));
        }
        let found = self.store.read(&first, self.store.stamp(self.now));
        let rest = StoreCall {
            what: Call::Rest(*id, rest, found),
            ..call.clone()
        };
        let at = self.now.after(pause);
        self.queue.push(at, Event::Store(Box::new(rest)));
        true
    }

    /// Handles a call that arrives at the store, unless a fault stops it.
    pub(crate) fn store_receives(&mut self, call: StoreCall) {
        if call.sent < self.damage.restarted || self.is_held_back(&call) {
            return self.time_out(&call);
        }
        let Some(call) = self.enqueue(call) else {
            return;
        };
        let id = call.pid.node;
        match self.store_paths(id).0 {
            Path::Drops => {
                self.time_out(&call);
                if !call.is_late && matches!(call.what, Call::Commit(..)) {
                    self.unsent.push(call);
                }
            }
            Path::Refuses => self.refused(&call),
            Path::Open => match self.fate(&call) {
                Fate::Answered if self.tears(&call) => {}
                Fate::Answered => self.work(&call),
                Fate::Lost => self.work(&StoreCall {
                    answer_lost: true,
                    ..call
                }),
                Fate::Never => self.time_out(&call),
                Fate::Late => {
                    self.time_out(&call);
                    let after = self.nodes[id].random.store.micros(100, 3_000_000);
                    let at = call.sent.after(self.timeout_of(&call)).after(after);
                    let late = StoreCall {
                        is_late: true,
                        ..call
                    };
                    self.queue
                        .push(at.max(self.now), Event::Store(Box::new(late)));
                }
            },
        }
    }

    /// Of the commits that lose their response, some are carried out late and some never.
    fn fate(&mut self, call: &StoreCall) -> Fate {
        if !matches!(call.what, Call::Commit(..)) {
            return Fate::Answered;
        }
        let id = call.pid.node;
        if self.store.loses_commits(id) {
            return Fate::Never;
        }
        if call.is_late {
            return Fate::Answered;
        }
        let random = &mut self.nodes[id].random.store;
        if !self.store.loses_answer(id, random) {
            Fate::Answered
        } else {
            match random.below(4) {
                0 => Fate::Never,
                1 => Fate::Late,
                _ => Fate::Lost,
            }
        }
    }

    pub(super) fn timeout_of(&self, call: &StoreCall) -> Duration {
        match call.what {
            Call::Client(..) => READ_DEADLINE,
            Call::Commit(..) | Call::Read(..) | Call::Rest(..) => {
                self.nodes[call.pid.node].config.times().store_timeout()
            }
        }
    }

    fn work(&mut self, call: &StoreCall) {
        let id = call.pid.node;
        let lost = call.answer_lost || call.is_late;
        let slow = self.store.slow(id);
        let deadline = call.sent.after(self.timeout_of(call));
        let mut last = self.nodes[id].answers_arrive;
        let random = &mut self.nodes[id].random.store;
        let delay = slow / 2 + self.store_distance.one_way(self.now, random);
        let at = self.store.arrives(self.now.after(delay), &mut last, random);
        let is_answered = !lost && at <= deadline && self.store_paths(id).1 == Path::Open;
        if is_answered {
            // A lost response does not delay later ones.
            self.nodes[id].answers_arrive = last;
        }
        let mut stamp = self.store.stamp(self.now);
        if call.is_ahead {
            stamp = stamp.after(LEAP);
        }
        let answer = match &call.what {
            Call::Commit(id, transaction) => {
                let (outcome, changed) = self.store.commit(transaction, stamp);
                let written = Written {
                    by: &call.by,
                    transaction,
                    outcome: &outcome,
                    told: is_answered,
                    changed: &changed,
                    store: &self.store.model,
                    stamp,
                };
                match id.owner.is_background() && !is_of_livy(transaction) {
                    true => self
                        .sink
                        .task_seen(self.now, &TaskObservation::Store(written)),
                    false => self.sink.seen(self.now, &Observation::Store(written)),
                }
                if !changed.is_empty() {
                    self.notify_watchers(changed);
                }
                call.committed(*id, outcome)
            }
            Call::Read(id, query) => {
                call.was_read(*id, ReadOutcome::Snapshot(self.store.read(query, stamp)))
            }
            Call::Rest(id, query, found) => {
                let mut whole = self.store.read(query, found.stamp);
                whole.join(found);
                whole.more.extend(found.more.iter().cloned());
                call.was_read(*id, ReadOutcome::Snapshot(whole))
            }
            Call::Client(request, query) => {
                let outcome = ReadOutcome::Snapshot(self.store.read(query, stamp));
                Event::ClientRead(call.pid, call.sent, *request, Box::new(outcome))
            }
        };
        if is_answered {
            self.queue.push(at, answer);
        } else if !call.is_late {
            self.time_out(call);
        }
    }

    /// No response arrives before the timeout: the outcome is unknown (rule W4).
    pub(crate) fn time_out(&mut self, call: &StoreCall) {
        if call.is_late {
            return;
        }
        let at = call.sent.after(self.timeout_of(call)).max(self.now);

        self.respond(call, at, CommitOutcome::Unknown, timed_out());
    }

    fn refused(&mut self, call: &StoreCall) {
        if call.is_late {
            return;
        }
        let reason = "the store refuses connections".to_owned();
        let failed = ReadOutcome::Failed {
            reason: reason.clone(),
        };
        self.respond(call, self.now, CommitOutcome::NotSent { reason }, failed);
    }

    fn respond(&mut self, call: &StoreCall, at: Time, commit: CommitOutcome, read: ReadOutcome) {
        let event = match &call.what {
            Call::Commit(id, _) => call.committed(*id, commit),
            Call::Read(id, _) | Call::Rest(id, ..) => call.was_read(*id, read),
            Call::Client(request, _) => {
                Event::ClientRead(call.pid, call.sent, *request, Box::new(read))
            }
        };
        self.queue.push(at, event);
    }

    /// Responses that arrived during a pause race with the timeout of their call. With ZooKeeper a
    /// long pause also ends the session.
    pub(crate) fn expire_store_calls(&mut self, id: NodeId, backlog: &mut Vec<Event<X::Event>>) {
        let now = self.now;
        let node = &mut self.nodes[id];
        let session_over = self.store.profile == StoreProfile::Zookeeper
            && now.since(node.process.paused_at) > SESSION;
        let timeout = node.config.times().store_timeout();
        for event in backlog.iter_mut() {
            if let Event::StoreAnswer(_, sent, _, input) = event
                && now.since(*sent) > timeout
                && (session_over || node.random.host.below(2) == 0)
            {
                match input.as_mut() {
                    Input::Committed { outcome, .. } => *outcome = CommitOutcome::Unknown,
                    Input::Read { outcome, .. } => *outcome = timed_out(),
                    _ => {}
                }
            }
        }
        if session_over {
            backlog.retain(|event| !matches!(event, Event::Changes(..)));
            let delay = node.random.store.micros(1_000, 500_000);
            self.queue.push(now.after(delay), Event::Watch(node.pid));
        }
    }

    /// Records which nodes have just lost the store.
    pub(crate) fn note_store_outages(&mut self) {
        for id in self.nodes.ids() {
            if !self.store_is_open(id) {
                let now = self.now;
                self.nodes[id]
                    .process
                    .watch
                    .unreachable_since
                    .get_or_insert(now);
            }
        }
    }

    /// Handles repaired paths to the store: sessions continue or are lost, and buffered commits are
    /// retransmitted.
    pub(crate) fn resume_store_sessions(&mut self) {
        for id in self.nodes.ids() {
            if self.store_is_open(id) && self.nodes[id].process.watch.unreachable_since.is_some() {
                self.resume_watch(id);
            }
        }
        let now = self.now;
        for call in std::mem::take(&mut self.unsent) {
            let id = call.pid.node;
            if now.since(call.sent) > RESENT_WITHIN {
                continue;
            }
            if self.store_paths(id).0 != Path::Open {
                self.unsent.push(call);
            } else if self.nodes[id].random.store.below(2) == 0 {
                let pause = self.nodes[id].random.store.micros(100, 400_000);
                let late = StoreCall {
                    is_late: now.since(call.sent) > self.timeout_of(&call),
                    ..call
                };
                self.queue
                    .push(now.after(pause), Event::Store(Box::new(late)));
            }
        }
    }
}

impl StoreCall {
    fn committed<E>(&self, CallId { owner, ticket }: CallId, outcome: CommitOutcome) -> Event<E> {
        let input = Input::Committed { ticket, outcome };
        Event::StoreAnswer(self.pid, self.sent, owner, Box::new(input))
    }

    fn was_read<E>(&self, CallId { owner, ticket }: CallId, outcome: ReadOutcome) -> Event<E> {
        let input = Input::Read { ticket, outcome };
        Event::StoreAnswer(self.pid, self.sent, owner, Box::new(input))
    }
}

fn timed_out() -> ReadOutcome {
    let reason = TIMED_OUT.to_owned();
    ReadOutcome::Failed { reason }
}
