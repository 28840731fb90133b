//! A store that goes back or loses a record of the cluster, and the operator's repair (rule F11).
//!
//! The operator runs core's task, on a host that has no faults. After a loss that is `detected`, the
//! servers do instead (`tasks/recovery.rs`).

use super::{Call, StoreCall};
use crate::env::Env;
use crate::env::events::{Event, Pid};
use crate::env::executor::Executor;
use crate::env::lifecycle::SECRET;
use crate::schedule::model::Family;
use crate::trace::observation::{Sink, TaskObservation};
use doyen_core::cluster::{Founding, Secret};
use doyen_core::identity::ClusterId;
use doyen_core::jobs::recovery::{Guard, Repair, RepairOptions, Request, Response, StoreHistory};
use doyen_core::jobs::task::{Reply, Step, Task};
use doyen_core::records::layout::{Layout, cluster_key};
use doyen_core::records::restore::transaction_id;
use doyen_core::store::key::Key;
use doyen_core::store::model::StoreModel;
use doyen_core::store::transaction::{CommitOutcome, ReadOutcome, Transaction};
use doyen_core::time::Time;
use std::collections::BTreeSet;
use std::time::Duration;

/// A step before or after the fault.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DamageEvent {
    /// The copy is taken that the store will go back to.
    Copy,
    /// The operator's repair takes its next step.
    Repair,
}

/// The state of a run's damage.
#[derive(Debug, Default)]
pub(crate) struct Damage {
    copy: StoreModel,
    /// The damaged cluster.
    cluster: Option<ClusterId>,
    /// When the store went back. Calls that were sent before are lost.
    pub(super) restarted: Time,
    /// What the store says of a loss that is detected.
    pub(in crate::env) history: StoreHistory,
    /// The processes that ran then. Each exits when it reaches the store.
    witnesses: Vec<Pid>,
    /// The operator's task, and the result of its last step.
    repair: Option<(Repair, Reply<Response>)>,
    options: RepairOptions,
    /// How many ids of clusters were drawn.
    drawn: u64,
}

impl<X: Executor, S: Sink> Env<X, S> {
    pub(in crate::env) fn damage_event(&mut self, event: DamageEvent) {
        match event {
            DamageEvent::Copy => self.damage.copy = self.store.model.clone(),
            DamageEvent::Repair => self.advance_repair(),
        }
    }

    /// The store restarts with its copy. Does nothing before the bootstrap.
    pub(in crate::env) fn roll_back(&mut self, is_detected: bool) {
        let Some(cluster) = self.cluster() else {
            return;
        };
        self.store.model = std::mem::take(&mut self.damage.copy);
        self.store.answers.clear();
        self.damage.restarted = self.now;
        self.unsent.clear();
        if is_detected {
            self.damage.history.losses = 1;
            self.damage.history.found_at = Some(self.store.stamp(self.now));
            self.damage.witnesses = Vec::from_iter(self.nodes.ids().map(|id| self.nodes[id].pid));
        }
        self.nodes.ids().for_each(|id| self.lose_session(id));
        self.report_damage(cluster.id);
        if is_detected {
            self.sink
                .task_seen(self.now, &TaskObservation::LossDetected);
        }
    }

    /// Whether a call does not get through after a loss that was detected: its process exits instead,
    /// or is a server that its guard has not admitted.
    pub(super) fn is_held_back(&mut self, call: &StoreCall) -> bool {
        if self.damage.history.losses == 0 {
            return false;
        }
        let id = call.pid.node;
        if self.damage.witnesses.contains(&call.pid) {
            if self.is_living(call.pid) && self.store_is_open(id) && !self.nodes[id].is_paused() {
                self.kill(id);
                self.restart_later(id);
            }
            return true;
        }
        let is_admitted = self.nodes[id].pid != call.pid || self.tasks(call.pid).is_admitted;
        matches!(&call.what, Call::Commit(call, transaction)
            if !is_admitted && !call.owner.is_background() && Guard::holds_back(transaction))
    }

    /// One of the five records is deleted. Does nothing before the bootstrap.
    pub(in crate::env) fn lose_record(&mut self, record: Family) {
        let Some(cluster) = self.cluster() else {
            return;
        };
        let layout = Layout::new(&cluster.id);
        self.delete_record(match record {
            Family::Cluster => cluster_key(),
            Family::Singleton => layout.singleton(),
            Family::Pulse => layout.pulse(),
            Family::Challenge => layout.challenge(),
            Family::Split => layout.split(),
            other => unreachable!("a valid schedule does not lose {other:?}"),
        });
        self.report_damage(cluster.id);
    }

    fn report_damage(&mut self, id: ClusterId) {
        let observation = TaskObservation::StoreDamaged {
            cluster: &id,
            store: &self.store.model,
        };
        self.sink.task_seen(self.now, &observation);
        self.damage.cluster = Some(id);
    }

    /// `doyen repair --force --cluster` with the damaged cluster.
    pub(in crate::env) fn begin_repair(&mut self) {
        let Some(old) = self.damage.cluster.take() else {
            return;
        };
        let own = Layout::new(&old).own().map(Key::clone);
        if own.iter().all(|key| self.store.model.get(key).is_none()) {
            // The servers have repaired it. Or the store went back to before the bootstrap, and gets a
            // new cluster by itself (F3).
            return self.report_repair(true);
        }
        if self.damage.history.losses == 0 {
            self.damage.options.is_forced = true;
            self.damage.options.cluster = Some(old);
            let task = Repair::repair(self.damage.options.clone());
            self.damage.repair = Some((task, Reply::Resumed));
            self.advance_repair();
        }
    }

    fn advance_repair(&mut self) {
        let Some((mut task, reply)) = self.damage.repair.take() else {
            return;
        };
        let stamp = self.store.stamp(self.now);
        let mut delay = self.random_fault.micros(500, 20_000);
        let reply = match task.next(self.now, reply) {
            Step::Wait(wait) => {
                delay = wait;
                Reply::Resumed
            }
            Step::Read(query) => {
                Reply::Read(ReadOutcome::Snapshot(self.store.model.read(&query, stamp)))
            }
            Step::Commit(transaction) => {
                let outcome = self.commit_as_operator(&transaction);
                self.report_repair(false);
                Reply::Committed(outcome)
            }
            Step::Request(request) => Reply::Response(self.respond_to_recovery(request)),
            Step::Done(Ok(_)) => return self.report_repair(true),
            // A server has changed a record between two steps. The operator runs it again.
            Step::Done(Err(_)) => {
                task = Repair::repair(self.damage.options.clone());
                delay = Duration::from_secs(1);
                Reply::Resumed
            }
            _ => unreachable!("a step that the simulator does not know"),
        };
        self.damage.repair = Some((task, reply));
        let next = Event::Damage(DamageEvent::Repair);
        self.queue.push(self.now.after(delay), next);
    }

    /// For the requests that the operator's task and a server's have in common.
    pub(in crate::env) fn respond_to_recovery(&mut self, request: Request) -> Response {
        match request {
            Request::Folders(top) => Response::Folders(Ok(self.folders_below(&top))),
            Request::Draw => {
                self.damage.drawn += 1;
                let founding = Founding {
                    cluster: ClusterId::new(format!("repaired-{}", self.damage.drawn)),
                    secret: Secret(SECRET.to_owned()),
                };
                Response::Drawn(founding, self.damage.drawn << 32)
            }
            Request::MissingObjects(_) => Response::MissingObjects(Vec::new()),
            Request::Report(_) => Response::Noted,
            other => unreachable!("a repair does not request {other:?}"),
        }
    }

    fn folders_below(&self, top: &Key) -> Vec<Key> {
        let keys = self.store.model.records().map(|(key, _)| key);
        let below = keys.filter(|key| path_below(key, top).is_some());
        Vec::from_iter(BTreeSet::from_iter(below.filter_map(Key::folder)))
    }

    fn report_repair(&mut self, is_complete: bool) {
        let store = &self.store.model;
        let observation = TaskObservation::StoreRepaired { store, is_complete };
        self.sink.task_seen(self.now, &observation);
    }

    fn delete_record(&mut self, key: Key) {
        let id = transaction_id(self.store.stamp(self.now), self.events);
        self.commit_as_operator(&Transaction::new(id).delete_any(key));
    }

    fn commit_as_operator(&mut self, transaction: &Transaction) -> CommitOutcome {
        let (outcome, changed) = self.store.commit(transaction, self.store.stamp(self.now));
        if !changed.is_empty() {
            self.notify_watchers(changed);
        }
        outcome
    }
}

/// The rest of a key that lies at any depth below `folder`.
pub(crate) fn path_below<'a>(key: &'a Key, folder: &Key) -> Option<&'a str> {
    key.as_str()
        .strip_prefix(folder.as_str())?
        .strip_prefix('/')
}
