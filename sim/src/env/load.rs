//! Clients that keep sending, hang up and retry, and the admission of each server that they meet.

use super::Env;
use super::events::{Event, Pid};
use super::executor::Executor;
use super::random::Random;
use crate::schedule::load::{Load, LoadRequest};
use crate::schedule::model::{At, ScheduledRequest, Target};
use crate::trace::observation::{LoadOutcome, NodeId, Sink, TaskObservation};
use doyen_core::identity::Role;
use doyen_core::input::{Input, RequestId};
use doyen_core::load::{Access, Admission, Class, EntryId};
use doyen_core::output::Answer;
use doyen_core::records::call::CallOutcome;
use doyen_core::records::job::JobRefusal;
use doyen_core::records::singleton::Epoch;
use doyen_core::store::transaction::{CommitOutcome, ReadOutcome};
use doyen_core::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

const RETRY_PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) enum LoadEvent {
    /// The load of this index has a new request.
    Next(usize),
    /// A client of this load repeats its request, and may do so that many more times.
    Retry(usize, u8),
    /// The client of this attempt times out.
    HangUp(u64),
    /// The deadline of a server's admission.
    Step(Pid),
}

pub(crate) struct LoadClients {
    loads: Vec<Load>,
    random: Random,
    /// The attempts whose clients wait, by number.
    attempts: BTreeMap<u64, Attempt>,
    sent: u64,
    /// The admitted attempts. As in a real server, they go on when their clients hang up.
    admitted: BTreeMap<RequestId, (u64, Pid, EntryId)>,
}

struct Attempt {
    load: usize,
    retries: u8,
    sent: Time,
    entry: Option<(Pid, EntryId)>,
}

/// The admission of a running server.
pub(crate) struct AdmissionHost {
    admission: Admission,
    /// The attempt of each waiting request.
    waiting: BTreeMap<EntryId, u64>,
    step_at: Time,
}

impl LoadClients {
    pub(super) const fn new(loads: Vec<Load>, random: Random) -> Self {
        Self {
            loads,
            random,
            attempts: BTreeMap::new(),
            sent: 0,
            admitted: BTreeMap::new(),
        }
    }

    pub(super) fn is_quiet(&self) -> bool {
        self.attempts.is_empty()
    }
}

impl LoadOutcome {
    /// An error such as "not found" is an answer too, and counts as served.
    pub(super) const fn of(answer: Option<&Answer>) -> Self {
        match answer {
            None
            | Some(
                Answer::Unknown
                | Answer::NotReady { .. }
                | Answer::JobWaiting { .. }
                | Answer::CallInProgress { .. }
                | Answer::JobRefused(JobRefusal::NoSlots { .. })
                | Answer::TooMany { .. }
                | Answer::Call(CallOutcome::Expired | CallOutcome::TooMany { .. }),
            ) => Self::Failed,
            Some(_) => Self::Served,
        }
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    pub(super) fn plan_load(&mut self) {
        for (index, load) in self.load.loads.iter().enumerate() {
            let at = Time::ZERO.after(load.at.duration());
            self.queue.push(at, Event::Load(LoadEvent::Next(index)));
        }
    }

    pub(super) fn load_event(&mut self, event: &LoadEvent) {
        match *event {
            LoadEvent::Next(index) => {
                let load = &self.load.loads[index];
                let gap = self.load.random.up_to(Duration::from_secs(2) / load.rate);
                let next = self.now.after(gap);
                if next < Time::ZERO.after(load.until.duration()) {
                    self.queue.push(next, Event::Load(LoadEvent::Next(index)));
                }
                self.send_attempt(index, load.retries);
            }
            LoadEvent::Retry(index, retries) => self.send_attempt(index, retries),
            LoadEvent::HangUp(number) => {
                let entry = self
                    .load
                    .attempts
                    .get(&number)
                    .and_then(|attempt| attempt.entry);
                if let Some((pid, id)) = entry {
                    self.with_admission(pid, |host, now| {
                        if host.waiting.remove(&id).is_some() {
                            host.admission.leave(now, id);
                        }
                    });
                }
                self.end_attempt(number, LoadOutcome::Failed);
            }
            LoadEvent::Step(pid) => self.with_admission(pid, |host, now| host.admission.step(now)),
        }
    }

    /// A request has ended at its server.
    pub(super) fn load_answered(&mut self, request: RequestId, outcome: LoadOutcome) {
        if let Some((number, pid, id)) = self.load.admitted.remove(&request) {
            self.end_attempt(number, outcome);
            self.with_admission(pid, |host, now| host.admission.leave(now, id));
        }
    }

    pub(super) fn note_epoch(&mut self, id: NodeId, epoch: Epoch) {
        self.with_admission(self.nodes[id].pid, |host, now| {
            host.admission.see_epoch(now, epoch);
        });
    }

    pub(super) fn note_store_call(&mut self, pid: Pid) {
        self.with_admission(pid, |host, now| host.admission.store_called(now));
    }

    /// Reports the outcome of a store operation to a server's admission, if this event is one.
    pub(super) fn note_store_outcome(&mut self, event: &Event<X::Event>) {
        let read = |outcome: &_| (Access::Read, matches!(outcome, ReadOutcome::Snapshot(_)));
        let (pid, sent, (access, has_responded)) = match event {
            Event::ClientRead(pid, sent, _, outcome) => (pid, sent, read(outcome)),
            Event::StoreAnswer(pid, sent, _, input) => match &**input {
                Input::Read { outcome, .. } => (pid, sent, read(outcome)),
                Input::Committed {
                    outcome: CommitOutcome::Committed { .. } | CommitOutcome::Refused { .. },
                    ..
                } => (pid, sent, (Access::Commit, true)),
                _ => (pid, sent, (Access::Commit, false)),
            },
            _ => return,
        };
        self.with_admission(*pid, |host, now| match has_responded {
            true => host.admission.store_responded(now, access, *sent),
            false => host.admission.store_failed(now, access, *sent),
        });
    }

    /// A proxy passes the request to any server that is running and ready.
    fn send_attempt(&mut self, index: usize, retries: u8) {
        let load = self.load.loads[index].clone();
        self.load.sent += 1;
        let number = self.load.sent;
        let attempt = Attempt {
            load: index,
            retries,
            sent: self.now,
            entry: None,
        };
        self.load.attempts.insert(number, attempt);
        let Some(server) = self.ready_server() else {
            return self.end_attempt(number, LoadOutcome::Failed);
        };
        let timeout = self.now.after(load.timeout.duration());
        self.queue
            .push(timeout, Event::Load(LoadEvent::HangUp(number)));
        let class = match load.ask {
            LoadRequest::Submit | LoadRequest::CreateContext => Class::Write,
            LoadRequest::DeleteContext => Class::Stop,
            LoadRequest::ReadContext => Class::Read,
        };
        let pid = self.nodes[server].pid;
        let mut entry = None;
        self.with_admission(pid, |host, now| {
            let id = host.admission.arrive(now, &load.user, class);
            host.waiting.insert(id, number);
            entry = Some((pid, id));
        });
        if let Some(attempt) = self.load.attempts.get_mut(&number) {
            attempt.entry = entry;
        }
    }

    fn ready_server(&mut self) -> Option<NodeId> {
        let running = self
            .nodes
            .servers()
            .filter(|node| node.is_alive() && !node.is_paused());
        let mut servers: Vec<NodeId> = running.map(|node| node.id).collect();
        let first = self.load.random.below(servers.len() as u64);
        servers.rotate_left(usize::try_from(first).ok()?);
        servers.into_iter().find(|id| X::is_ready(self, *id))
    }

    fn end_attempt(&mut self, number: u64, outcome: LoadOutcome) {
        let Some(attempt) = self.load.attempts.remove(&number) else {
            return;
        };
        let observation = TaskObservation::LoadAnswered {
            load: attempt.load,
            sent: attempt.sent,
            outcome,
        };
        self.sink.task_seen(self.now, &observation);
        let until = Time::ZERO.after(self.load.loads[attempt.load].until.duration());
        if outcome != LoadOutcome::Served && attempt.retries > 0 && self.now < until {
            let retry = LoadEvent::Retry(attempt.load, attempt.retries - 1);
            self.queue
                .push(self.now.after(RETRY_PAUSE), Event::Load(retry));
        }
    }

    /// Calls a server's admission and carries out its decisions. Only runs with a load have one.
    fn with_admission(&mut self, pid: Pid, call: impl FnOnce(&mut AdmissionHost, Time)) {
        if self.load.loads.is_empty() || !self.is_living(pid) {
            return;
        }
        let now = self.now;
        let node = &mut self.nodes[pid.node];
        if node.role != Role::Server {
            return;
        }
        let host = node.process.host.get_or_insert_with(|| {
            Box::new(AdmissionHost {
                admission: Admission::new(node.config.times()),
                waiting: BTreeMap::new(),
                step_at: now,
            })
        });
        call(host, now);
        let is_unplanned = |at: &Time| host.step_at <= now || *at < host.step_at;
        if let Some(at) = host.admission.deadline(now).filter(is_unplanned) {
            host.step_at = at;
            self.queue.push(at, Event::Load(LoadEvent::Step(pid)));
        }
        let decisions: Vec<_> = std::iter::from_fn(|| host.admission.poll_decision())
            .filter_map(|(id, decision)| Some((host.waiting.remove(&id)?, id, decision)))
            .collect();
        for (number, id, decision) in decisions {
            match decision {
                Ok(()) => self.serve_attempt(number, pid, id),
                Err(_) => self.end_attempt(number, LoadOutcome::Refused),
            }
        }
    }

    fn serve_attempt(&mut self, number: u64, pid: Pid, id: EntryId) {
        let load = &self.load.loads[self.load.attempts[&number].load];
        let server = Target::Named(self.nodes[pid.node].name.clone());
        let mut ask = ScheduledRequest::new(At::default(), server, load.request(number));
        ask.set_options(|options| options.user = Some(load.user.clone()));
        // A scheduled deletion takes no user, but a gateway limits each user's operations (A11).
        let mut options = ask.options();
        options.user = Some(load.user.clone());
        if let Some(request) = self.ask_of(pid.node, &ask, &options) {
            self.load.admitted.insert(request, (number, pid, id));
        }
    }
}
