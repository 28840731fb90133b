//! Writes a context operation (a call), watches its record, and answers from it (rules C).
//!
//! A *context operation* creates or stops a context. It is a record, so it survives a change of the
//! singleton holder. It is *open*, then *accepted*, then *settled*; an open one can also be refused
//! or expire. The gateway reads the record when another process changes it (B1), and every 2 s. It
//! retries a failed write after 25 ms, doubling up to 500 ms.
//!
//! # Rules
//!
//! **C1** The gateway writes `call/<id>` and notifies the holder, which also watches `call/` and
//! lists it (C8). `call/` holds only open and accepted operations; settling moves the record into
//! the folder of its hour, because no folder may grow with history. The holder refuses operations
//! while it knows more than 10,000 that have not expired. It refuses a creation beyond
//! `doyen.max-contexts`, or one that would bring the settings of live contexts above 1 MiB for each
//! 250 of that limit (4 MiB by default).
//!
//! **C4** An operation's deadline is at most `operation-timeout` after its record's timestamp, and
//! is judged by the store's clock. What happens at the deadline depends on the operation:
//!
//! - The gateway or the holder settles an *open* operation as expired, guarded by its version. Only
//!   then does the client get a definite 503.
//! - An *accepted* operation never expires, and only the holder settles it. The gateway answers 503
//!   `in progress`.
//! - If the store stays unavailable for two more `store-timeout`s, the 503 says `unknown`. Store
//!   operations can queue (A6), so any request gets `unknown` too if its store operation is still
//!   outstanding five `store-timeout`s after its deadline.
//!
//! After `in progress` or `unknown`, the idempotency key gives the outcome later.
//!
//! **C12** A client may be between two requests when its context fails to start. So the creation is
//! settled with the mark `unreported`, and keeps its idempotency key. A gateway frees the key just
//! before it answers a waiting client with the failure, or when a different request uses the key.
//! That transaction clears the mark, so it commits at most once. A gateway of an earlier release
//! answers with the failure and leaves the key. If the holder finds a creation only after its
//! context has ended, it frees the key at once.

use super::{KeyAnswer, Next, POLL_INTERVAL, RETRY_FIRST, create_key, read_key, watch};
use crate::identity::{CallId, ContextId};
use crate::input::{NewCall, RequestKey};
use crate::jobs::purpose::NodeHandle;
use crate::output::Answer;
use crate::planted::planted;
use crate::records::call::{CallOutcome, CallRecord, CallState, KeyObject, KeyRecord};
use crate::records::layout::Layout;
use crate::store::Versioned;
use crate::store::own::encode;
use crate::store::transaction::{CommitOutcome, Query, Snapshot, Transaction, Version};
use crate::time::Time;
use crate::wire::Message;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Stage {
    Writing,
    Waiting,
    /// The local deadline has passed. We expire the call, guarded by its version, once the store's
    /// clock is past its deadline too (C4).
    Expiring,
}

/// Why the idempotency key of a failed creation is being freed (C12).
#[derive(Clone, Debug)]
enum Release {
    /// Our client gets this failure.
    ToAnswer(CallOutcome),
    /// Our request is a different one, and takes the key.
    ToWrite,
}

#[derive(Clone, Debug)]
pub(super) struct CallRequest {
    call: NewCall,
    /// The only context that it may delete (C7).
    pin: Option<ContextId>,
    /// The call is not written while this idempotency key is taken.
    unless: Option<RequestKey>,
    /// Another request's call that holds our idempotency key, and whose outcome we have queried.
    others: Option<CallId>,
    /// The call whose record is watched: ours, or the one that our key belongs to.
    watched: CallId,
    stage: Stage,
    /// The deadline for the decision, by the local clock. The record stores the remaining time.
    deadline: Time,
    /// The state of the record at the last read.
    progress: Option<CallState>,
    /// A write of our call had an unknown outcome, and may still arrive (W4).
    in_doubt: bool,
    release: Option<Release>,
    has_client: bool,
}

impl CallRequest {
    pub(super) fn new(call: NewCall, deadline: Time, pin: Option<ContextId>) -> Self {
        Self {
            pin,
            watched: call.id.clone(),
            unless: None,
            others: None,
            call,
            stage: Stage::Writing,
            deadline,
            progress: None,
            in_doubt: false,
            release: None,
            has_client: true,
        }
    }

    /// A call that is written only while another request's idempotency key is free. The caller must
    /// check that key itself, in the snapshot that it passes to `on_read`.
    pub(super) fn unless(call: NewCall, deadline: Time, taken: Option<RequestKey>) -> Self {
        Self {
            unless: taken,
            ..Self::new(call, deadline, None)
        }
    }

    /// Its client is gone, so a failure is left for that client's next request (C12).
    pub(super) const fn abandon(&mut self) {
        self.has_client = false;
    }

    pub(super) fn user(&self) -> &str {
        &self.call.user
    }

    pub(super) const fn is_accepted(&self) -> bool {
        matches!(self.progress, Some(CallState::Accepted { .. }))
    }

    /// Whether the store has or had this very call, so that its id cannot be reused.
    pub(super) fn is_used(&self) -> bool {
        self.stage != Stage::Writing && self.is_own()
    }

    /// Whether the watched call is ours, and not another one with the same idempotency key.
    pub(super) fn is_own(&self) -> bool {
        self.watched == self.call.id
    }

    pub(super) fn advance(&mut self, node: &mut NodeHandle<'_>) -> Next {
        let Some(layout) = node.layout() else {
            return Next::Retry;
        };
        match self.stage {
            Stage::Writing => Next::WriteWatched {
                transaction: self.write(node, &layout),
                live: layout.call(&self.call.id),
                ended: layout.settled(&self.call.id),
            },
            Stage::Waiting | Stage::Expiring => Next::Read(self.records(&layout)),
        }
    }

    pub(super) fn on_commit(
        &mut self,
        node: &mut NodeHandle<'_>,
        withdrawn: bool,
        outcome: &CommitOutcome,
    ) -> Next {
        // A key that was not freed is found again by the next write.
        match self.release.take() {
            Some(Release::ToAnswer(failure)) => return Next::Answer(Answer::Call(failure)),
            Some(Release::ToWrite) => return Next::Retry,
            None => {}
        }
        let Some(layout) = node.layout() else {
            return Next::Retry;
        };
        if withdrawn {
            planted!(UnknownIsExpired if *outcome == CommitOutcome::Unknown =>
                return Next::Answer(Answer::Call(CallOutcome::Expired)));
            return match outcome {
                CommitOutcome::Committed { .. } => self.answer(CallOutcome::Expired),
                // The record changed meanwhile: read it once more, then answer from its state.
                CommitOutcome::Refused { .. } => Next::Read(self.records(&layout)),
                CommitOutcome::Unknown | CommitOutcome::NotSent { .. } => {
                    Next::Answer(Answer::Unknown)
                }
            };
        }
        self.in_doubt |= *outcome == CommitOutcome::Unknown;
        match outcome {
            CommitOutcome::Committed { .. } => {
                self.stage = Stage::Waiting;
                if let Some(holder) = node.holder().filter(|holder| **holder != *node.me()) {
                    let holder = holder.clone();
                    let call = self.watched.clone();
                    node.send(&holder, Message::CallHint { call });
                }
                Next::AwaitChange
            }
            // An attempt whose response was lost may have committed it, or its key is taken.
            CommitOutcome::Refused { .. } | CommitOutcome::Unknown => {
                Next::Read(self.records_and_keys(&layout))
            }
            CommitOutcome::NotSent { .. } => Next::Retry,
        }
    }

    pub(super) fn on_read(&mut self, node: &mut NodeHandle<'_>, snapshot: &Snapshot) -> Next {
        let Some(layout) = node.layout() else {
            return Next::Retry;
        };
        if self.stage == Stage::Writing
            && let Some(key) = self.call.key.clone()
            && let Some(record) =
                node.decode::<KeyRecord>(snapshot, &layout.idempotency(&key.digest), "a key")
        {
            match read_key(&record.value, &key.request) {
                KeyAnswer::Mismatch => {
                    return self.on_key_taken(node, &layout, snapshot, record.value.object);
                }
                KeyAnswer::Object(KeyObject::Job(job)) => {
                    return Next::Answer(Answer::JobWaiting { job });
                }
                KeyAnswer::Object(KeyObject::Call(call)) if call != self.watched => {
                    self.watched = call;
                    self.stage = Stage::Waiting;
                    return Next::Read(self.records(&layout));
                }
                KeyAnswer::Object(KeyObject::Call(_)) => {}
            }
        }
        let settled = layout.settled(&self.watched);
        if let Some(record) = node.decode::<CallRecord>(snapshot, &settled, "a settled call") {
            return self.settled(node, &layout, record);
        }
        let open = node.decode::<CallRecord>(snapshot, &layout.call(&self.watched), "a call");
        match (open, &self.stage) {
            (Some(record), Stage::Expiring) => self.expire(node, &layout, snapshot, &record),
            (Some(record), Stage::Writing | Stage::Waiting) => {
                self.progress = Some(record.value.progress);
                self.stage = Stage::Waiting;
                Next::Watch(self.records(&layout))
            }
            // Not committed. A retry is safe: the write is guarded by the absence of a settled
            // record.
            (None, Stage::Writing) => Next::Retry,
            // The call was cleaned up, and its idempotency key outlived it.
            (None, Stage::Waiting | Stage::Expiring) => Next::Answer(Answer::Unknown),
        }
    }

    /// Answers from the settled record. The first answer with a failed start frees its key (C12).
    fn settled(
        &mut self,
        node: &mut NodeHandle<'_>,
        layout: &Layout,
        record: Versioned<CallRecord>,
    ) -> Next {
        let CallState::Settled { outcome } = record.value.progress.clone() else {
            return Next::Answer(Answer::Unknown);
        };
        let frees_key = self.has_client && record.value.is_unreported();
        match self.answer(outcome) {
            Next::Answer(Answer::Call(failure)) if frees_key => {
                self.release = Some(Release::ToAnswer(failure));
                Next::Withdraw(free_key(node.transaction(), layout, record))
            }
            next => next,
        }
    }

    /// Answers with the outcome of the watched call.
    fn answer(&self, outcome: CallOutcome) -> Next {
        if outcome.keeps_key() || self.watched == self.call.id {
            return Next::Answer(Answer::Call(outcome));
        }
        self.refuse_for_key(Answer::Call(outcome))
    }

    /// Refuses because another request has or had our idempotency key, unless a write of ours has
    /// an unknown outcome: once the key is free, it can still arrive and be carried out (C5). An
    /// ad-hoc context that is created so late runs no job, so that job's refusal stays valid.
    fn refuse_for_key(&self, refusal: Answer) -> Next {
        planted!(RefusesInDoubt => return Next::Answer(refusal));
        let may_arrive = self.in_doubt && self.unless.is_none();
        Next::Answer(if may_arrive { Answer::Unknown } else { refusal })
    }

    /// Handles an idempotency key that belongs to another request. An ad-hoc context holds its key
    /// until it ends, even if its job was refused and the job's key, which our caller checks, is
    /// free. In that case we wait for the context to end (C5). A failed creation yields its key (C12).
    fn on_key_taken(
        &mut self,
        node: &mut NodeHandle<'_>,
        layout: &Layout,
        snapshot: &Snapshot,
        object: KeyObject,
    ) -> Next {
        let KeyObject::Call(call) = object else {
            return self.refuse_for_key(Answer::KeyMismatch);
        };
        let settled = layout.settled(&call);
        let was_queried = self.others.replace(call.clone()) == Some(call);
        match node.decode::<CallRecord>(snapshot, &settled, "a settled call") {
            Some(failed) if failed.value.is_unreported() => {
                self.release = Some(Release::ToWrite);
                Next::Withdraw(free_key(node.transaction(), layout, failed))
            }
            Some(_) if self.unless.is_none() => self.refuse_for_key(Answer::KeyMismatch),
            // This is the last read before the deadline, and the context has not ended in time.
            Some(_) if node.now().after(POLL_INTERVAL) >= self.deadline => {
                Next::Answer(Answer::KeyMismatch)
            }
            Some(_) => Next::Watch(self.records_and_keys(layout)),
            None if was_queried => self.refuse_for_key(Answer::KeyMismatch),
            None => Next::Read(self.records_and_keys(layout)),
        }
    }

    /// Handles the local deadline. A call that was seen accepted is answered as in progress. An
    /// open call is read once more; if it cannot be settled then, it stays open for others to
    /// settle (C4).
    pub(super) fn on_deadline(&mut self, node: &NodeHandle<'_>) -> Next {
        if let Some(CallState::Accepted { context, .. }) = &self.progress {
            let context = context.clone();
            return Next::Answer(Answer::CallInProgress { context });
        }
        match (&self.stage, node.layout()) {
            (Stage::Waiting, Some(layout)) => {
                self.stage = Stage::Expiring;
                Next::Read(self.records(&layout))
            }
            // We do not know whether the call is in the store, or what its outcome is.
            _ => Next::Answer(Answer::Unknown),
        }
    }

    /// C4: expires an open call, guarded by its version, once the store's clock is past its
    /// deadline. An accepted call is only answered.
    fn expire(
        &mut self,
        node: &mut NodeHandle<'_>,
        layout: &Layout,
        snapshot: &Snapshot,
        known: &Versioned<CallRecord>,
    ) -> Next {
        match &known.value.progress {
            CallState::Accepted { context, .. } => {
                let context = context.clone();
                Next::Answer(Answer::CallInProgress { context })
            }
            CallState::Settled { outcome } => self.answer(outcome.clone()),
            CallState::Open => match known.remaining(node.store_time_reached()) {
                Some(remaining) => Next::RetryAfter(remaining.max(RETRY_FIRST)),
                None => {
                    let mut record = known.value.clone();
                    // A key that is already deleted must not keep its call from being settled.
                    record.key = record.key.filter(|digest| {
                        let key = layout.idempotency(digest);
                        snapshot.records.contains_key(&key)
                    });
                    let transaction = node.transaction();
                    let version = known.version;
                    let outcome = CallOutcome::Expired;
                    Next::Withdraw(settle(transaction, layout, &record, version, outcome))
                }
            },
        }
    }

    /// The records that show the call's state. While it expires, also its idempotency key, which is
    /// deleted with it.
    fn records(&self, layout: &Layout) -> Query {
        let mut query = watch([layout.call(&self.watched), layout.settled(&self.watched)]);
        if self.stage == Stage::Expiring {
            let key = self.call.key.as_ref();
            query.add_keys(key.map(|key| layout.idempotency(&key.digest)));
        }
        query
    }

    /// Like `records`, plus the records that may keep the call from being written.
    fn records_and_keys(&self, layout: &Layout) -> Query {
        let mut query = self.records(layout);
        let keys = [&self.call.key, &self.unless].into_iter().flatten();
        query.add_keys(keys.map(|key| layout.idempotency(&key.digest)));
        query.add_keys(self.others.as_ref().map(|call| layout.settled(call)));
        query
    }

    fn write(&self, node: &mut NodeHandle<'_>, layout: &Layout) -> Transaction {
        let call = &self.call;
        let left = self.deadline.since(node.now()).as_millis();
        let mut record = CallRecord {
            id: call.id.clone(),
            user: call.user.clone(),
            route: call.route.clone(),
            key: call.key.as_ref().map(|key| key.digest.clone()),
            deadline_ms: u64::try_from(left).unwrap_or(u64::MAX),
            operation: call.operation.clone(),
            progress: CallState::Open,
            rest: Default::default(),
        };
        if let Some(context) = &self.pin {
            record.set_pin(context);
        }
        let transaction = node
            .transaction()
            .check_absent(layout.settled(&call.id))
            .create(layout.call(&call.id), encode(&record));
        let transaction = match &self.unless {
            Some(taken) => transaction.check_absent(layout.idempotency(&taken.digest)),
            None => transaction,
        };
        let object = KeyObject::Call(call.id.clone());
        create_key(transaction, layout, call.key.as_ref(), object)
    }
}

/// Frees the idempotency key of a failed creation. Every key has version 0, so the write of the
/// call's record keeps a late transaction from deleting the key of a later request.
fn free_key(transaction: Transaction, layout: &Layout, call: Versioned<CallRecord>) -> Transaction {
    let mut record = call.value;
    record.set_unreported(false);
    let transaction = transaction.put(layout.settled(&record.id), encode(&record), call.version);
    match &record.key {
        Some(digest) => transaction.delete(layout.idempotency(digest), Version(0)),
        None => transaction,
    }
}

/// Adds the settling of a call to a transaction: the record moves to `settled/`, and a refusal or
/// an expiry frees its idempotency key (C1, C5).
pub(crate) fn settle(
    transaction: Transaction,
    layout: &Layout,
    record: &CallRecord,
    version: Version,
    outcome: CallOutcome,
) -> Transaction {
    let keeps = outcome.keeps_key() || record.is_unreported();
    let mut settled = record.clone();
    settled.progress = CallState::Settled { outcome };
    let transaction = transaction
        .delete(layout.call(&record.id), version)
        .create(layout.settled(&record.id), encode(&settled));
    planted!(SettlesBlindly => let transaction = transaction.unguarded(&layout.call(&record.id)));
    planted!(KeyOutlivesRefusal => return transaction);
    match record.key.as_ref().filter(|_| !keeps) {
        Some(digest) => transaction.delete(layout.idempotency(digest), Version(0)),
        None => transaction,
    }
}
