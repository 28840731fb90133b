//! The gateway's side of a job: writes it for the driver that owns the context, watches its record,
//! and answers from it (rules J1 to J3, J7).

use super::adhoc::{Creation, CreationStep};
use super::job_writes::{free_id, notify_driver, submission, terminal_answer, withdraw};
use super::known_contexts::{KnownContext, KnownContexts};
use super::overdue::{self, Settlement};
use super::{Contacts, KeyAnswer, Next, read_key, watch};
use crate::identity::{ContextId, JobId};
use crate::input::NewJob;
use crate::jobs::purpose::NodeHandle;
use crate::output::Answer;
use crate::planted::planted;
use crate::records::call::{KeyObject, KeyRecord};
use crate::records::context::{ContextRecord, ContextState, LifeRecord, NameRecord, OwnerRecord};
use crate::records::job::{JobContextRecord, JobRecord, JobRefusal, JobState};
use crate::records::layout::Layout;
use crate::store::Versioned;
use crate::store::transaction::{CommitOutcome, Operation, Query, Snapshot, Transaction};
use crate::time::Time;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Stage {
    /// Looking up the context by its name, or the job by its idempotency key.
    ResolvingContext,
    /// Creating the job's ad-hoc context.
    Creating,
    /// Reading the context's records.
    ReadingContext(ContextId),
    Writing(ContextId),
    /// The idempotency key belongs to another job: looking up that job's context.
    FollowingKey,
    Waiting(ContextId),
    /// A write of the job may have been committed: looking for it once more before giving this
    /// answer.
    ConfirmingRefusal(Answer),
}

/// How far a request is past its deadline (J7).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Overdue {
    No,
    /// The job is being read, queued or withdrawn.
    Settling,
    /// A withdrawal had an unknown outcome, and may still be committed.
    InDoubt,
}

#[derive(Clone, Debug)]
pub(super) struct JobRequest {
    job: NewJob,
    /// The only context that the job may run in (C7).
    pin: Option<ContextId>,
    watched: JobId,
    stage: Stage,
    refusal: Option<JobRefusal>,
    /// The record being written, if that write queues and so acknowledges the job (J2).
    queued_record: Option<Box<JobRecord>>,
    /// A write of the job had an unknown outcome, and may still arrive.
    in_doubt: bool,
    /// The creation of its ad-hoc context, if it needs one.
    creation: Option<Creation>,
    /// Another request's context that accepts no more jobs. We wait for it to end.
    ending_context: Option<ContextId>,
    /// The answer at the deadline, if the context was not ready at the last read.
    not_ready: Option<Answer>,
    /// False once it is known that the job is acknowledged, or that its context has no restart
    /// policy.
    may_await_restart: bool,
    /// Its record was seen queued or running.
    is_acknowledged: bool,
    overdue: Overdue,
    /// The last read found neither a live nor an ended record of the job.
    missed: bool,
    /// The client's deadline: first for the ad-hoc context, then for the job.
    deadline: Time,
    /// The job's timeout, which starts once, when the ad-hoc context exists.
    job_timeout: Option<Duration>,
    /// When both of these times are over.
    last_deadline: Time,
}

impl JobRequest {
    pub(super) fn new(job: NewJob, pin: Option<ContextId>, node: &NodeHandle<'_>) -> Self {
        let hold = node.times().operation_timeout();
        let adhoc = job.adhoc.as_ref();
        let wait = adhoc.map_or(job.wait, |adhoc| hold.min(adhoc.wait));
        let deadline = node.now().after(wait);
        Self {
            deadline,
            watched: job.id.clone(),
            creation: adhoc.map(|adhoc| Creation::new(&job, adhoc, deadline)),
            job_timeout: adhoc.map(|_| job.wait),
            last_deadline: deadline.after(job.wait),
            may_await_restart: adhoc.is_none(),
            is_acknowledged: false,
            overdue: Overdue::No,
            job,
            pin,
            stage: Stage::ResolvingContext,
            refusal: None,
            queued_record: None,
            in_doubt: false,
            ending_context: None,
            not_ready: None,
            missed: false,
        }
    }

    pub(super) fn user(&self) -> &str {
        &self.job.user
    }

    /// The name of its context, unless that is ad hoc.
    pub(super) fn shared_context(&self) -> Option<&str> {
        self.creation.is_none().then_some(&self.job.context_name)
    }

    pub(super) const fn is_acknowledged(&self) -> bool {
        self.is_acknowledged
    }

    /// Whether it follows the job of an earlier request with its idempotency key.
    pub(super) fn is_repeat(&self) -> bool {
        self.watched != self.job.id
    }

    /// The client's deadline.
    pub(super) const fn deadline(&self) -> Time {
        self.deadline
    }

    /// Starts the job's timeout and returns the new deadline, if the ad-hoc context was just found.
    pub(super) fn next_deadline(&mut self, now: Time) -> Option<Time> {
        match self.stage {
            Stage::ResolvingContext | Stage::Creating => None,
            Stage::ReadingContext(_)
            | Stage::Writing(_)
            | Stage::FollowingKey
            | Stage::Waiting(_)
            | Stage::ConfirmingRefusal(_) => {
                let waits = self.job_timeout.take()?;
                planted!(WaitsAnew => self.job_timeout = Some(waits));
                self.deadline = now.after(waits);
                Some(self.deadline)
            }
        }
    }

    pub(super) fn advance(
        &mut self,
        node: &mut NodeHandle<'_>,
        contexts: &mut KnownContexts,
    ) -> Next {
        let Some(layout) = node.layout() else {
            return Next::Retry;
        };
        if let Some(refusal) = self.refusal.clone() {
            return Next::Answer(Answer::JobRefused(refusal));
        }
        if self.stage == Stage::ResolvingContext
            && self.job.key.is_none()
            && self.creation.is_some()
        {
            self.stage = Stage::Creating;
        }
        if self.stage == Stage::ResolvingContext
            && self.creation.is_none()
            && let Some(known) = contexts.get(&self.job.context_name)
            && self.may_reach(&known.context)
        {
            return self.write(node, &layout, known);
        }
        self.advance_creation(node, &layout)
            .unwrap_or_else(|| Next::Read(self.records(&layout)))
    }

    /// Whether the holder has yet to accept the creation of its ad-hoc context.
    pub(super) fn has_undecided_creation(&self) -> bool {
        matches!(self.stage, Stage::ResolvingContext | Stage::Creating)
            && self.creation.as_ref().is_some_and(|it| !it.is_accepted())
    }

    /// The creation of its ad-hoc context, if that is in progress.
    pub(super) fn into_creation(self) -> Option<Creation> {
        self.creation.filter(|_| self.stage == Stage::Creating)
    }

    fn advance_creation(&mut self, node: &mut NodeHandle<'_>, layout: &Layout) -> Option<Next> {
        let step = self.creating()?.advance(node);
        Some(self.on_creation_step(layout, step))
    }

    fn creating(&mut self) -> Option<&mut Creation> {
        let creating = self.stage == Stage::Creating;
        self.creation.as_mut().filter(|_| creating)
    }

    /// Continues after a step of the ad-hoc context's creation.
    fn on_creation_step(&mut self, layout: &Layout, step: CreationStep) -> Next {
        match step {
            CreationStep::Next(next) => next,
            CreationStep::Context(context) => {
                self.stage = Stage::ReadingContext(context);
                Next::Read(self.records(layout))
            }
        }
    }

    pub(super) fn on_deadline(&mut self, node: &mut NodeHandle<'_>) -> Next {
        if let Some(layout) = node.layout()
            && let Some(creation) = self.creating()
        {
            let step = creation.on_deadline(node);
            return self.on_creation_step(&layout, step);
        }
        let settles = self.may_await_restart && self.overdue == Overdue::No;
        planted!(TimesOutInRestart => let settles = false);
        if let (Stage::Waiting(_), Some(layout), true) = (&self.stage, node.layout(), settles) {
            self.overdue = Overdue::Settling;
            return Next::Read(self.records(&layout));
        }
        planted!(UnwrittenAcknowledged if matches!(self.stage, Stage::Writing(_)) =>
            return Next::Answer(Answer::JobWaiting { job: self.watched.clone() }));
        Next::Answer(match &self.stage {
            // The job was not written, and the outcome of the context's creation is unknown.
            Stage::ResolvingContext | Stage::Creating if self.creation.is_some() => Answer::Unknown,
            Stage::ReadingContext(context) if self.is_foreign(context) => Answer::Unknown,
            // The context exists, but never became ready for jobs.
            Stage::ReadingContext(_) if !self.in_doubt => {
                self.not_ready.take().unwrap_or(Answer::Unknown)
            }
            // A missing context is answered at once, so here the store did not respond.
            Stage::ResolvingContext
            | Stage::Creating
            | Stage::ReadingContext(_)
            | Stage::Writing(_)
            | Stage::ConfirmingRefusal(_) => Answer::Unknown,
            Stage::FollowingKey | Stage::Waiting(_) => self.timed_out(),
        })
    }

    fn timed_out(&self) -> Answer {
        // Until the other request's job is acknowledged, a refusal can free the key for ours (C5).
        let may_run_instead = self.may_still_write() && !self.is_acknowledged;
        planted!(FollowsInDoubt => let may_run_instead = false);
        match self.overdue {
            Overdue::InDoubt => Answer::Unknown,
            Overdue::Settling if self.may_still_write() => Answer::Unknown,
            Overdue::No if may_run_instead => Answer::Unknown,
            Overdue::No | Overdue::Settling => Answer::JobWaiting {
                job: self.watched.clone(),
            },
        }
    }

    /// Restarts this request as the first one with its idempotency key. The key is free because the
    /// other request's context ended without our job, or the key's job was refused and removed.
    fn start_over(&mut self) -> Next {
        self.watched = self.job.id.clone();
        self.refusal = None;
        self.stage = Stage::ResolvingContext;
        if self.overdue != Overdue::No {
            return Next::Answer(Answer::Unknown);
        }
        let deadline = self.deadline;
        let creation = self.creation.as_mut();
        if creation.is_some_and(|creation| !creation.start_over(deadline)) {
            // The client must repeat the request, to get fresh ids. A write in doubt may still
            // arrive now that the key is free (W4).
            return Next::Answer(if self.in_doubt {
                Answer::Unknown
            } else {
                Answer::JobNotFound
            });
        }
        Next::Retry
    }

    /// Handles a failed read: the context may have become ready meanwhile.
    pub(super) fn read_failed(&mut self) {
        planted!(SilenceIsNotFound => return);
        self.not_ready = None;
    }

    /// Whether the pin allows this context. The write is guarded by this context's record, so the
    /// job cannot land in a later one.
    fn may_reach(&self, context: &ContextId) -> bool {
        planted!(SubmitsUnpinned => return true);
        self.pin.as_ref().is_none_or(|pin| pin == context)
    }

    /// Whether another request with our idempotency key created this ad-hoc context.
    fn is_foreign(&self, context: &ContextId) -> bool {
        let creation = self.creation.as_ref();
        creation.is_some_and(|creation| creation.is_foreign(context))
    }

    /// Whether a refused job is written again. It is if its context ended, and either that context
    /// or the job belongs to another request.
    fn should_resubmit(&self, context: &ContextId) -> bool {
        // J3: that frees the job's id, so a delayed write could recreate it in the old context.
        if self.in_doubt && self.watched == self.job.id {
            return false;
        }
        let ended = [JobRefusal::ContextStopping, JobRefusal::ContextGone];
        let refusal = self.refusal.as_ref();
        let is_others = self.creation.is_some() && self.watched != self.job.id;
        (self.is_foreign(context) || is_others)
            && refusal.is_some_and(|refusal| ended.contains(refusal))
    }

    pub(super) fn on_read(
        &mut self,
        node: &mut NodeHandle<'_>,
        contexts: &mut KnownContexts,
        snapshot: &Snapshot,
    ) -> Next {
        let Some(layout) = node.layout() else {
            return Next::Retry;
        };
        match self.stage.clone() {
            Stage::ResolvingContext => {
                if let Some(next) = self.follow_key(node, &layout, snapshot) {
                    return next;
                }
                if self.creation.is_some() {
                    self.stage = Stage::Creating;
                    let next = self.advance_creation(node, &layout);
                    return next.unwrap_or(Next::Retry);
                }
                let name = layout.context_name(&self.job.context_name);
                let record = node.decode::<NameRecord>(snapshot, &name, "a name");
                let Some(record) = record.filter(|record| self.may_reach(&record.value.context))
                else {
                    return self.refuse(&layout, Answer::ContextNotFound);
                };
                self.stage = Stage::ReadingContext(record.value.context);
                Next::Read(self.records(&layout))
            }
            Stage::Creating => {
                if let Some(next) = self.follow_key(node, &layout, snapshot) {
                    return next;
                }
                let step = self
                    .creating()
                    .map(|creation| creation.on_read(node, snapshot));
                step.map_or(Next::Retry, |step| self.on_creation_step(&layout, step))
            }
            Stage::ReadingContext(context) => {
                self.on_context_read(node, contexts, &layout, snapshot, &context)
            }
            Stage::Writing(context) => self.resolve_write(node, &layout, snapshot, &context),
            Stage::FollowingKey => {
                let key = layout.job_context(&self.watched);
                let live = node.decode::<JobContextRecord>(snapshot, &key, "a job's context");
                match (self.answer_if_ended(node, &layout, snapshot), live) {
                    (Some(answer), _) => Next::Answer(answer),
                    (None, Some(live)) => {
                        self.stage = Stage::Waiting(live.value.context);
                        self.missed = false;
                        Next::Read(self.records(&layout))
                    }
                    // The job was refused and removed.
                    (None, None) => self
                        .confirm_missing(&layout)
                        .unwrap_or_else(|| self.start_over()),
                }
            }
            Stage::Waiting(context) => self.on_job_read(node, &layout, snapshot, &context),
            Stage::ConfirmingRefusal(answer) => {
                self.confirm_refusal(node, &layout, snapshot, answer)
            }
        }
    }

    pub(super) fn on_commit(
        &mut self,
        node: &mut NodeHandle<'_>,
        contexts: &mut KnownContexts,
        drivers: &Contacts,
        withdrawn: bool,
        outcome: &CommitOutcome,
        transaction: Option<&Transaction>,
    ) -> Next {
        let Some(layout) = node.layout() else {
            return Next::Retry;
        };
        if let Some(creation) = self.creating() {
            let step = creation.on_commit(node, withdrawn, outcome);
            return self.on_creation_step(&layout, step);
        }
        if self.overdue != Overdue::No && self.refusal.is_none() {
            return self.on_settlement(&layout, withdrawn, outcome);
        }
        if withdrawn {
            if let Stage::Waiting(context) = self.stage.clone()
                // Another request with this idempotency key may have removed it first.
                && matches!(
                    outcome,
                    CommitOutcome::Committed { .. } | CommitOutcome::Refused { .. }
                )
                && self.should_resubmit(&context)
            {
                let is_first =
                    self.ending_context.replace(context.clone()).as_ref() != Some(&context);
                let is_refused = matches!(outcome, CommitOutcome::Refused { .. });
                if is_first && is_refused && self.watched == self.job.id {
                    return Next::Withdraw(free_id(node, &layout, &context, &self.job.id));
                }
                return self.start_over();
            }
            // W4: the refused job was another request's, and its key is free now. Our own write may
            // still arrive and run, so we must not answer with that refusal.
            if self.in_doubt && self.watched != self.job.id {
                return self.start_over();
            }
            // Whether or not the refused record could be removed, the answer is the same.
            let refusal = self.refusal.clone();
            return refusal.map_or(Next::Retry, |r| Next::Answer(Answer::JobRefused(r)));
        }
        let Stage::Writing(context) = self.stage.clone() else {
            return Next::Retry;
        };
        let queued = self.queued_record.take();
        match outcome {
            CommitOutcome::Committed { .. } => {
                if let Some(job) = queued {
                    return Next::Answer(Answer::JobAccepted(job));
                }
                self.stage = Stage::Waiting(context.clone());
                notify_driver(node, drivers, &context, &self.watched);
                Next::AwaitChange
            }
            CommitOutcome::Refused { operation } => {
                let failed =
                    transaction.and_then(|transaction| transaction.operations.get(*operation));
                if matches!(failed, Some(Operation::Check { .. })) {
                    // The context changed since it was read: decide again (W1).
                    contexts.forget(&self.job.context_name);
                    self.stage = self.lookup_stage(context);
                    return Next::Read(self.records(&layout));
                }
                Next::Read(self.records(&layout))
            }
            CommitOutcome::Unknown => {
                self.in_doubt = true;
                Next::Read(self.records(&layout))
            }
            CommitOutcome::NotSent { .. } => {
                // Make the retry read first: a store that rejects writes may still hold the key's
                // job.
                if self.job.key.is_some() {
                    contexts.forget(&self.job.context_name);
                }
                self.stage = self.lookup_stage(context);
                Next::Retry
            }
        }
    }

    /// The stage in which the context is looked up again: by name, or by id if it is ad hoc.
    fn lookup_stage(&self, context: ContextId) -> Stage {
        match self.creation {
            Some(_) => Stage::ReadingContext(context),
            None => Stage::ResolvingContext,
        }
    }

    /// Writes the job for a context that accepts jobs.
    fn write(
        &mut self,
        node: &mut NodeHandle<'_>,
        layout: &Layout,
        known: &mut KnownContext,
    ) -> Next {
        self.stage = Stage::Writing(known.context.clone());
        let (transaction, queued) = submission(&self.job, self.in_doubt, node, layout, known);
        self.queued_record = queued;
        if known.is_waiting && self.job.sync {
            // Its context has yet to start, for which the time of its creation is left.
            self.job_timeout = Some(self.last_deadline.since(node.now()));
        }
        self.may_await_restart = known.has_restart_policy && self.creation.is_none();
        Next::WriteWatched {
            transaction,
            live: layout.job(&known.context, &self.job.id),
            ended: layout.done(&self.job.id),
        }
    }

    fn on_context_read(
        &mut self,
        node: &mut NodeHandle<'_>,
        contexts: &mut KnownContexts,
        layout: &Layout,
        snapshot: &Snapshot,
        context: &ContextId,
    ) -> Next {
        if let Some(next) = self.follow_key(node, layout, snapshot) {
            return next;
        }
        let record = node.decode::<ContextRecord>(snapshot, &layout.context(context), "a context");
        let owner = node.decode::<OwnerRecord>(snapshot, &layout.owner(context), "an owner");
        let (Some(record), Some(owner)) = (record, owner) else {
            // The context ended between the two reads.
            return if self.is_foreign(context) {
                self.start_over()
            } else {
                self.refuse(layout, Answer::ContextNotFound)
            };
        };
        if record.value.state == ContextState::Stopping && self.is_foreign(context) {
            self.ending_context = Some(context.clone());
        }
        match record.value.state {
            // The context is ending, which will free its idempotency key.
            _ if self.ending_context.as_ref() == Some(context) => Next::Watch(self.records(layout)),
            ContextState::Running if owner.value.owner.is_some() => {
                let status =
                    node.decode::<LifeRecord>(snapshot, &layout.life(context), "a driver's status");
                let mut known = KnownContext::new(&record, &owner, status.as_ref());
                let next = self.write(node, layout, &mut known);
                if self.creation.is_none() {
                    contexts.learn(layout, node.limits(), &self.job.context_name, known);
                }
                next
            }
            ContextState::Started | ContextState::Restarting
                if self.creation.is_some()
                    && record.value.has_waited()
                    && record.value.ending.is_none() =>
            {
                self.write(node, layout, &mut KnownContext::new(&record, &owner, None))
            }
            // Not ready yet: read again when it changes.
            ContextState::Started | ContextState::Restarting | ContextState::Running => {
                self.not_ready = Some(match record.value.state {
                    ContextState::Restarting => restarting(context),
                    _ => Answer::ContextNotFound,
                });
                Next::Watch(self.records(layout))
            }
            ContextState::Stopping => {
                self.refuse(layout, Answer::JobRefused(JobRefusal::ContextStopping))
            }
            ContextState::Finished | ContextState::Killed | ContextState::Error => {
                self.refuse(layout, Answer::ContextNotFound)
            }
        }
    }

    /// C5: follows the idempotency key if it already belongs to a job, regardless of the context's
    /// current state.
    fn follow_key(
        &mut self,
        node: &mut NodeHandle<'_>,
        layout: &Layout,
        snapshot: &Snapshot,
    ) -> Option<Next> {
        let key = self.job.key.clone()?;
        let record =
            node.decode::<KeyRecord>(snapshot, &layout.idempotency(&key.digest), "a key")?;
        match read_key(&record.value, &key.request) {
            KeyAnswer::Mismatch => Some(Next::Answer(self.key_mismatch())),
            KeyAnswer::Object(KeyObject::Job(job)) if job != self.watched => {
                self.watched = job;
                self.stage = Stage::FollowingKey;
                Some(Next::Read(self.records(layout)))
            }
            KeyAnswer::Object(KeyObject::Call(_)) => Some(Next::Answer(Answer::Unknown)),
            KeyAnswer::Object(KeyObject::Job(_)) => None,
        }
    }

    fn on_job_read(
        &mut self,
        node: &mut NodeHandle<'_>,
        layout: &Layout,
        snapshot: &Snapshot,
        context: &ContextId,
    ) -> Next {
        if let Some(answer) = self.answer_if_ended(node, layout, snapshot) {
            return Next::Answer(answer);
        }
        let key = layout.job(context, &self.watched);
        let Some(live) = node.decode::<JobRecord>(snapshot, &key, "a job") else {
            if let Some(again) = self.confirm_missing(layout) {
                return again;
            }
            // Neither live nor done: it was refused or overdue, and the first request to see that
            // withdrew it.
            return if self.overdue != Overdue::No && !self.may_still_write() {
                Next::Answer(restarting(context))
            } else if self.overdue != Overdue::No {
                Next::Answer(Answer::Unknown)
            } else if self.watched == self.job.id || self.is_too_late_to_write(node) {
                Next::Answer(Answer::JobNotFound)
            } else {
                self.start_over()
            };
        };
        self.missed = false;
        self.is_acknowledged |= live.value.is_listed();
        self.may_await_restart &= !live.value.is_listed();
        match live.value.state.clone() {
            JobState::Submitted | JobState::Running if !self.job.sync && live.value.is_listed() => {
                Next::Answer(Answer::JobAccepted(Box::new(live.value)))
            }
            JobState::Submitted | JobState::Running if self.overdue != Overdue::No => {
                self.settle(node, layout, snapshot, &live)
            }
            JobState::Submitted | JobState::Running => Next::Watch(self.records(layout)),
            JobState::Refused { refusal } => {
                self.refusal = Some(refusal);
                // Only a job's own request knows whether a write of it is in doubt.
                let again = self.should_resubmit(context) && self.watched == self.job.id;
                let job = &live.value;
                let version = live.version;
                Next::Withdraw(withdraw(node, layout, job, version, again))
            }
            JobState::Finished | JobState::Error | JobState::Killed => {
                Next::Answer(terminal_answer(&self.job, live.value))
            }
        }
    }

    fn answer_if_ended(
        &self,
        node: &mut NodeHandle<'_>,
        layout: &Layout,
        snapshot: &Snapshot,
    ) -> Option<Answer> {
        let key = layout.done(&self.watched);
        let record = node.decode::<JobRecord>(snapshot, &key, "a final job")?;
        Some(terminal_answer(&self.job, record.value))
    }

    fn records(&self, layout: &Layout) -> Query {
        let job = &self.watched;
        let key = self.job.key.as_ref();
        let key = key.map(|key| layout.idempotency(&key.digest));
        match &self.stage {
            Stage::ResolvingContext | Stage::Creating => {
                let name = layout.context_name(&self.job.context_name);
                let name = self.creation.is_none().then_some(name);
                watch(name.into_iter().chain(key))
            }
            Stage::ReadingContext(context) => {
                let place = overdue::context_records(layout, context);
                watch(place.into_iter().chain(key))
            }
            Stage::Writing(context) => {
                let live = [layout.job(context, job), layout.job_context(job)];
                let job = live.into_iter().chain([layout.done(job)]);
                watch(job.chain(key))
            }
            Stage::FollowingKey | Stage::ConfirmingRefusal(_) => {
                watch([layout.job_context(job), layout.done(job)])
            }
            Stage::Waiting(context) => {
                let job = [layout.job(context, job), layout.done(job)];
                let is_overdue = self.overdue != Overdue::No;
                let context = is_overdue.then(|| overdue::context_records(layout, context));
                watch(job.into_iter().chain(context.into_iter().flatten()))
            }
        }
    }
}

/// The answer that no job is stored, because the context has no driver to accept it.
fn restarting(context: &ContextId) -> Answer {
    let context = context.clone();
    Answer::CallInProgress { context }
}

/// Handles a job that no driver has acknowledged by the deadline (J7).
impl JobRequest {
    /// Whether a write of our own job may arrive once the other request's job has freed the key
    /// (W4).
    fn may_still_write(&self) -> bool {
        self.in_doubt && self.watched != self.job.id
    }

    /// Whether a repeat whose key has become free would reach its deadline while it writes its own
    /// job. Without that write, we can answer that nothing is stored.
    fn is_too_late_to_write(&self, node: &NodeHandle<'_>) -> bool {
        let left = self.deadline.since(node.now());
        self.may_await_restart && !self.in_doubt && left < node.times().store_timeout()
    }

    fn settle(
        &self,
        node: &mut NodeHandle<'_>,
        layout: &Layout,
        snapshot: &Snapshot,
        job: &Versioned<JobRecord>,
    ) -> Next {
        match overdue::settle(node, layout, snapshot, job, self.watched == self.job.id) {
            Some(Settlement::Queue(transaction)) => Next::Write(transaction),
            Some(Settlement::Withdraw(transaction)) => Next::Withdraw(transaction),
            None => Next::Answer(self.timed_out()),
        }
    }

    fn on_settlement(&mut self, layout: &Layout, withdrawn: bool, outcome: &CommitOutcome) -> Next {
        match (outcome, &self.stage) {
            (CommitOutcome::Committed { .. }, Stage::Waiting(context)) if withdrawn => {
                Next::Answer(restarting(context))
            }
            (CommitOutcome::Committed { .. }, _) => Next::Read(self.records(layout)),
            // Retry after a pause, in which the request can reach its last deadline.
            _ => {
                if withdrawn && *outcome == CommitOutcome::Unknown {
                    self.overdue = Overdue::InDoubt;
                }
                Next::Retry
            }
        }
    }
}

/// Handles an unknown outcome of the job's write (W4).
impl JobRequest {
    /// Refuses the job because its context accepts none. If an earlier write had an unknown
    /// outcome, first checks whether that write created the job.
    fn refuse(&mut self, layout: &Layout, answer: Answer) -> Next {
        planted!(RefusesInDoubt => return Next::Answer(answer));
        if !self.in_doubt {
            return Next::Answer(answer);
        }
        self.missed = false;
        self.stage = Stage::ConfirmingRefusal(answer);
        Next::Read(self.records(layout))
    }

    /// The key belongs to a different request. A refusal of that one frees the key, and then a
    /// write in doubt can still arrive and run (C5).
    fn key_mismatch(&self) -> Answer {
        planted!(RefusesInDoubt => return Answer::KeyMismatch);
        if self.in_doubt {
            Answer::Unknown
        } else {
            Answer::KeyMismatch
        }
    }

    /// Decides from the last read before a refusal. The context changed, so no write of the job can
    /// still commit: the job exists already, or never will.
    fn confirm_refusal(
        &mut self,
        node: &mut NodeHandle<'_>,
        layout: &Layout,
        snapshot: &Snapshot,
        answer: Answer,
    ) -> Next {
        if let Some(done) = self.answer_if_ended(node, layout, snapshot) {
            return Next::Answer(done);
        }
        let key = layout.job_context(&self.watched);
        let live = node.decode::<JobContextRecord>(snapshot, &key, "a job's context");
        match live {
            Some(live) => {
                self.stage = Stage::Waiting(live.value.context);
                self.missed = false;
                Next::Read(self.records(layout))
            }
            None => self.confirm_missing(layout).unwrap_or(Next::Answer(answer)),
        }
    }

    /// Decides from the read after a write that an existing record refused, or whose outcome is
    /// unknown.
    fn resolve_write(
        &mut self,
        node: &mut NodeHandle<'_>,
        layout: &Layout,
        snapshot: &Snapshot,
        context: &ContextId,
    ) -> Next {
        if let Some(next) = self.follow_key(node, layout, snapshot) {
            return next;
        }
        let key = layout.job_context(&self.watched);
        let place = node.decode::<JobContextRecord>(snapshot, &key, "a job's context");
        let is_there = |key| snapshot.records.contains_key(&key);
        let is_known =
            is_there(layout.job(context, &self.watched)) || is_there(layout.done(&self.watched));
        // The job may be in an earlier context of the same name.
        let written = place.map(|place| place.value.context);
        if let Some(written) = written.or_else(|| is_known.then(|| context.clone())) {
            self.stage = Stage::Waiting(written);
            return Next::Read(self.records(layout));
        }
        // Not committed so far: decide again.
        self.stage = self.lookup_stage(context.clone());
        Next::Retry
    }

    /// Reads once more if neither a live nor an ended record of the job was found. A read of
    /// several records is not a snapshot on every backend, and may miss both if the job ends
    /// meanwhile.
    fn confirm_missing(&mut self, layout: &Layout) -> Option<Next> {
        planted!(MissedOnceIsGone => return None);
        self.missed = !self.missed;
        self.missed.then(|| Next::Read(self.records(layout)))
    }
}

#[cfg(debug_assertions)]
impl JobRequest {
    pub(super) fn check_invariants(&self, wrote: bool) {
        assert!(wrote || !self.in_doubt, "W4: only a write can be in doubt");
        assert!(self.job.key.is_some() || !self.is_repeat(), "C5");
        match self.stage {
            Stage::Creating => assert!(self.creation.is_some()),
            Stage::FollowingKey => assert!(self.job.key.is_some()),
            Stage::ConfirmingRefusal(_) => assert!(self.in_doubt),
            Stage::ResolvingContext | Stage::ReadingContext(_) | Stage::Writing(_) => {
                assert!(!self.is_repeat());
            }
            Stage::Waiting(_) => {}
        }
        if self.queued_record.is_some() {
            assert!(matches!(self.stage, Stage::Writing(_)));
            assert!(!self.job.sync, "J2");
        }
        if self.refusal.is_some() || self.overdue != Overdue::No {
            assert!(matches!(self.stage, Stage::Waiting(_)));
        }
        if self.creation.is_some() {
            assert!(
                !self.may_await_restart,
                "J7: an ad-hoc job awaits no restart"
            );
        }
    }
}
