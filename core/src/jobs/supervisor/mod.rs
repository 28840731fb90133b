//! The context supervisor: what the holder of the singleton decides (rules C2, E, S9).
//!
//! | phase | what is done |
//! |---|---|
//! | idle | the singleton is another's |
//! | taking over | all open records are read (the barrier of S9 is the same round) |
//! | serving | endings begun are finished, intents recovered, calls settled, as records change |

mod agenda;
mod calls;
mod cleanup;
mod contexts;
mod ending;
mod placement;
mod progress;
mod restart;
mod spares;
mod view;

use crate::cluster::Pending;
use crate::identity::{CallId, ContextId};
use crate::input::{EffectReport, Verdict};
use crate::jobs::contacts::Contacts;
use crate::jobs::purpose::{NodeHandle, Purpose, SupervisorOp};
use crate::once::Once;
use crate::output::ClusterEvent;
use crate::planted::planted;
use crate::records::context::IntentNumber;
use crate::records::job::JobError;
use crate::records::layout::Layout;
use crate::records::singleton::Epoch;
use crate::records::spare::Pool;
use crate::store::key::Key;
use crate::store::transaction::{
    Change, CommitOutcome, Operation, Query, ReadOutcome, Snapshot, Stored, Transaction, written,
};
use crate::time::Time;
use progress::Progress;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use view::View;

/// A driver that nobody hears is looked at so often; and a launch of another server that no driver
/// took is superseded after so long.
const VERIFY_EVERY: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Idle,
    TakingOver,
    Serving,
}

/// The holder's work.
#[derive(Clone, Debug, Default)]
pub(crate) struct Supervisor {
    phase: Phase,
    epoch: Epoch,
    view: View,
    locals: BTreeMap<ContextId, Progress>,
    agenda: agenda::Agenda,
    /// Calls whose decision is under way; with their context's name if it changes the context.
    busy_calls: BTreeMap<CallId, Option<String>>,
    /// Calls whose decision was not committed: not before then again.
    call_retries: BTreeMap<CallId, Time>,
    /// Calls whose key is gone, so that settling them must not delete it.
    keyless: BTreeSet<CallId>,
    dirty: BTreeSet<Key>,
    read_all: bool,
    reading: bool,
    /// Written by ourselves while a read was under way, so that its answer may be older.
    newer: BTreeMap<Key, Option<Stored>>,
    relist_at: Time,
    /// Something changed since everything was last evaluated.
    has_changes: bool,
    due: Option<Time>,
    cleanup: cleanup::Cleanup,
    placer: placement::Placer,
    /// Of this server's configuration, and so kept from one tenure to the next.
    pools: Arc<[Pool]>,
    spares: spares::Spares,
    /// What cannot be read.
    warned: Once<String, 1_000>,
}

impl Supervisor {
    /// S9: the singleton is ours under this epoch.
    pub(crate) fn take_over(&mut self, node: &mut NodeHandle<'_>) {
        assert_eq!(node.holder(), Some(node.me()), "only the holder supervises");
        self.step_down();
        (self.phase, self.epoch) = (Phase::TakingOver, node.epoch());
        self.spares.since = node.now();
        self.relist_at = node.now().after(node.times().pulse);
        self.read_all = true;
        self.refresh(node);
    }

    /// The singleton is another's, or we stop.
    pub(crate) fn step_down(&mut self) {
        *self = Self {
            pools: Arc::clone(&self.pools),
            ..Self::default()
        };
    }

    /// We have slept: drivers may have slept with us, and get as long again as they had from the beginning.
    pub(crate) fn restart_timers(&mut self, now: Time) {
        self.locals.values_mut().for_each(|local| local.since = now);
    }

    pub(crate) fn changed(&mut self, node: &mut NodeHandle<'_>, change: &Change) {
        if self.phase == Phase::Idle {
            return;
        }
        match change {
            Change::Everything => self.read_all = true,
            Change::Record(key) => {
                if node
                    .layout()
                    .is_some_and(|layout| View::holds(&layout, key))
                {
                    self.dirty.insert(key.clone());
                }
            }
        }
        self.refresh(node);
    }

    /// A gateway says that it wrote a call (C1).
    pub(crate) fn hinted(&mut self, node: &mut NodeHandle<'_>, call: &CallId) {
        if let Some(layout) = node.layout().filter(|_| self.phase != Phase::Idle) {
            self.changed(node, &Change::Record(layout.call(call)));
        }
    }

    /// Whether something changed that this server evaluates and has not evaluated yet.
    pub(crate) fn needs_step(&self) -> bool {
        self.has_changes && self.phase == Phase::Serving
    }

    /// The driver of this context connected or disconnected.
    pub(crate) fn drivers_changed(&mut self, context: Option<&ContextId>) {
        if let Some(context) = context.filter(|_| self.phase != Phase::Idle) {
            self.agenda.add(context);
        }
        self.has_changes = true;
    }

    pub(crate) fn reported(&mut self, node: &NodeHandle<'_>, report: &EffectReport) {
        if let EffectReport::LaunchWaiting { context, cause } = report {
            self.local(context).waiting = Some(cause.clone());
        }
        match report {
            EffectReport::Launched {
                context,
                intent,
                error: Some(error),
            } => {
                // A second launch may fail after the first one's driver took the context.
                let owner = self.view.owners.get(context);
                let taken = owner.is_some_and(|owner| owner.value.owner.is_some());
                if self.is_current(context, *intent) && !taken {
                    self.local(context).over = Some(error.clone());
                }
            }
            EffectReport::Verified {
                context,
                driver,
                verdict,
                last_output,
            } if proves_death(*verdict) => {
                let owner = self.view.owners.get(context);
                let same = owner.is_some_and(|owner| {
                    owner.value.owner.as_ref().map(|owner| owner.driver) == *driver
                });
                if same {
                    let mut error = JobError::new(
                        "java.lang.RuntimeException",
                        "Context's driver process ended unexpectedly",
                    );
                    error.stack.clone_from(last_output);
                    self.local(context).over = Some(error);
                }
            }
            EffectReport::Launched {
                context,
                error: None,
                ..
            }
            | EffectReport::LaunchWaiting { context, .. }
            | EffectReport::Verified { context, .. } => {
                let next = node.now().after(self.verify_interval(context));
                self.local(context).verify_at = Some(next);
            }
            EffectReport::EngineReady { .. }
            | EffectReport::EngineEnded { .. }
            | EffectReport::JobRunning { .. }
            | EffectReport::JobRefused { .. }
            | EffectReport::JobFinished { .. }
            | EffectReport::JobFailed { .. }
            | EffectReport::JobKilled { .. }
            | EffectReport::ClientsChanged { .. } => return,
        }
        self.has_changes = true;
    }

    pub(crate) fn step(&mut self, node: &mut NodeHandle<'_>, drivers: &Contacts) {
        if self.phase == Phase::Idle || self.epoch != node.epoch() {
            return;
        }
        if node.now() >= self.relist_at {
            self.relist_at = node.now().next(node.times().pulse);
            self.read_all = true;
            self.refresh(node);
        }
        if self.phase == Phase::TakingOver {
            return;
        }
        self.clean_up(node);
        if !self.has_changes && self.due.is_none_or(|due| node.now() < due) {
            return;
        }
        self.has_changes = false;
        self.due = None;
        self.find_ready_spares(node, drivers);
        self.decide_calls(node);
        self.evaluate_agenda(node, drivers);
        self.keep_pools(node);
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        match self.phase {
            Phase::Idle => return None,
            Phase::TakingOver => return Some(self.relist_at),
            Phase::Serving => {}
        }
        let dues = [Some(self.relist_at), self.due, self.cleanup_deadline()];
        dues.into_iter().flatten().min()
    }

    pub(crate) fn was_read(
        &mut self,
        node: &mut NodeHandle<'_>,
        op: &SupervisorOp,
        call: &Pending<Purpose>,
        outcome: &ReadOutcome,
    ) {
        let (SupervisorOp::ReadAll(epoch)
        | SupervisorOp::Refresh(epoch)
        | SupervisorOp::Call(epoch, _)
        | SupervisorOp::Context(epoch, _)
        | SupervisorOp::EndingRead(epoch, _)
        | SupervisorOp::CleanupRead(epoch)
        | SupervisorOp::CleanupDelete(epoch)) = op;
        if *epoch != self.epoch || self.phase == Phase::Idle {
            return;
        }
        if let SupervisorOp::EndingRead(_, context) = op {
            self.ending_was_read(node, context, outcome);
            return;
        }
        if matches!(op, SupervisorOp::CleanupRead(_)) {
            self.cleanup_was_read(node, outcome);
            return;
        }
        self.reading = false;
        match outcome {
            ReadOutcome::Failed { .. } => {
                // Nobody decides without the store; the next look is due soon, and sees what was
                // written meanwhile.
                self.newer.clear();
                self.read_all = true;
                self.relist_at = node.now().after(RETRY);
            }
            ReadOutcome::Snapshot(snapshot) => {
                self.take_snapshot(node, op, call.query.as_ref(), snapshot);
                self.refresh(node);
            }
        }
    }

    pub(crate) fn committed(
        &mut self,
        node: &mut NodeHandle<'_>,
        op: &SupervisorOp,
        call: &Pending<Purpose>,
        outcome: &CommitOutcome,
    ) {
        let (epoch, busy) = match op {
            SupervisorOp::Call(epoch, id) => {
                self.busy_calls.remove(id);
                (*epoch, None)
            }
            SupervisorOp::Context(epoch, id) => (*epoch, Some(id.clone())),
            SupervisorOp::ReadAll(epoch)
            | SupervisorOp::Refresh(epoch)
            | SupervisorOp::EndingRead(epoch, _)
            | SupervisorOp::CleanupRead(epoch)
            | SupervisorOp::CleanupDelete(epoch) => (*epoch, None),
        };
        if epoch != self.epoch || self.phase == Phase::Idle {
            return;
        }
        let done = matches!(outcome, CommitOutcome::Committed { .. });
        if matches!(op, SupervisorOp::CleanupDelete(_)) {
            self.cleanup_committed(node, outcome);
            return;
        }
        let retry = node.now().after(RETRY);
        if let SupervisorOp::Call(_, id) = op {
            let news = self.spares.answered(id);
            if done {
                news.into_iter().for_each(|event| node.event(event));
            } else {
                self.call_retries.insert(id.clone(), retry);
            }
        }
        if let Some(id) = busy {
            let news = self.local(&id).answered(outcome, retry);
            news.into_iter().for_each(|event| node.event(event));
        }
        if let (CommitOutcome::Committed { stamp }, Some(transaction)) =
            (outcome, &call.transaction)
        {
            if let Some(layout) = node.layout() {
                self.absorb(node, &layout, transaction, *stamp);
            }
            self.refresh(node);
        } else {
            self.not_committed(call.transaction.as_ref(), op, outcome);
            self.refresh(node);
        }
        self.has_changes = true;
    }

    fn absorb(
        &mut self,
        node: &mut NodeHandle<'_>,
        layout: &Layout,
        transaction: &Transaction,
        stamp: crate::time::Stamp,
    ) {
        for (key, stored) in written(transaction, stamp) {
            if !View::holds(layout, &key) {
                continue;
            }
            // Events and reads may have overtaken the answer: the record may be gone again by now.
            let was_there =
                key.is_in(&layout.calls()) || self.locals.contains_key(&ContextId::new(key.name()));
            if (self.view).is_past(layout, &key, stored.as_ref(), was_there) {
                self.dirty.insert(key);
                continue;
            }
            if self.reading {
                self.newer.insert(key.clone(), stored.clone());
            }
            self.agenda.add(&ContextId::new(key.name()));
            // What was put keeps the time of its creation.
            if let Err(error) = self.view.absorb(layout, &key, stored.as_ref()) {
                node.warn(&error);
            }
        }
    }

    /// Refused or unknown: whatever it was decided from is read again (W1, W4).
    fn not_committed(
        &mut self,
        transaction: Option<&Transaction>,
        op: &SupervisorOp,
        outcome: &CommitOutcome,
    ) {
        self.read_all = true;
        let refused = match outcome {
            CommitOutcome::Refused { operation } => {
                transaction.and_then(|one| one.operations.get(*operation))
            }
            CommitOutcome::Committed { .. }
            | CommitOutcome::Unknown
            | CommitOutcome::NotSent { .. } => None,
        };
        let Some(Operation::Delete { key, .. }) = refused else {
            return;
        };
        match op {
            // A key of idempotency that was cleaned up does not keep its call from being settled.
            SupervisorOp::Call(_, id) if key.as_str().contains("/key/") => {
                self.keyless.insert(id.clone());
            }
            // Nor does a lost index, or such a key, keep a context from ending.
            SupervisorOp::Context(_, id)
                if ["/job-context/", "/key/"]
                    .iter()
                    .any(|part| key.as_str().contains(part)) =>
            {
                self.local(id).gone.insert(key.clone());
            }
            _ => {}
        }
    }

    fn take_snapshot(
        &mut self,
        node: &mut NodeHandle<'_>,
        op: &SupervisorOp,
        query: Option<&Query>,
        snapshot: &Snapshot,
    ) {
        let Some(layout) = node.layout() else {
            return;
        };
        let newer = std::mem::take(&mut self.newer);
        let mut errors = Vec::new();
        if matches!(op, SupervisorOp::ReadAll(_)) {
            self.agenda.add_all();
            let old = std::mem::take(&mut self.view);
            (self.view, errors) = View::of(old, &layout, snapshot);
            for (key, stored) in &newer {
                errors.extend(self.view.absorb(&layout, key, stored.as_ref()).err());
            }
        } else {
            let keys = query.into_iter().flat_map(|query| query.keys.iter());
            for key in keys.filter(|key| !newer.contains_key(*key)) {
                self.agenda.add(&ContextId::new(key.name()));
                let found = snapshot.records.get(key).map(|stored| &**stored);
                errors.extend(self.view.absorb(&layout, key, found).err());
            }
        }
        self.dirty.extend(newer.into_keys());
        for error in errors {
            if self.warned.is_new(error.to_string()) {
                node.warn(&error);
            }
        }
        self.has_changes = true;
        if self.phase == Phase::TakingOver {
            self.phase = Phase::Serving;
            self.relist_at = node.now().after(node.times().pulse);
            node.event(ClusterEvent::OfficeReady { epoch: self.epoch });
        }
    }

    fn refresh(&mut self, node: &mut NodeHandle<'_>) {
        let Some(layout) = node.layout() else {
            return;
        };
        if self.reading || (!self.read_all && self.dirty.is_empty()) {
            return;
        }
        self.reading = true;
        if std::mem::take(&mut self.read_all) {
            self.dirty.clear();
            let op = SupervisorOp::ReadAll(self.epoch);
            node.read(View::query(&layout), Purpose::Supervisor(op));
        } else {
            let query = Query::keys(std::mem::take(&mut self.dirty));
            node.read(
                query,
                Purpose::Supervisor(SupervisorOp::Refresh(self.epoch)),
            );
        }
    }

    fn local(&mut self, context: &ContextId) -> &mut Progress {
        self.agenda.add(context);
        self.locals.entry(context.clone()).or_default()
    }

    fn is_current(&self, context: &ContextId, intent: IntentNumber) -> bool {
        let record = self.view.contexts.get(context);
        record
            .and_then(|record| record.value.intent.as_ref())
            .is_some_and(|i| i.number == intent)
    }

    /// Evaluates again at this time at the latest.
    fn wake(&mut self, at: Time) {
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }
}

/// E6: an unknown verdict is no proof.
fn proves_death(verdict: Verdict) -> bool {
    planted!(UnknownIsDead => return verdict != Verdict::Alive);
    verdict == Verdict::Dead
}
