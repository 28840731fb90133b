//! Deletes the records of operations that changed nothing, long before other history (rule C9).
//!
//! # Rules
//!
//! **C9** The record of a refused or expired operation has two uses: its gateway answers from it,
//! and it refuses a second write of the operation that arrives late (W4). The holder deletes those
//! that it settled in batches, 15 minutes after the request's timeout. This assumes that no commit
//! takes longer than that to reach the store. The holder remembers up to 250,000 of them, so it
//! needs no read. The hourly cleanup deletes any others after a day, including those that another
//! server settled. The creation of a Livy object stays with the history, since the object may read
//! its outcome at any time.

use super::Supervisor;
use crate::identity::CallId;
use crate::jobs::purpose::{NodeHandle, Purpose, SupervisorOp};
use crate::records::call::CallRecord;
use crate::records::layout::Layout;
use crate::store::transaction::{
    CommitOutcome, Operation, TRANSACTION_OPERATIONS_MAX, Transaction, Version,
};
use crate::time::Time;
use std::collections::VecDeque;
use std::time::Duration;

/// How long a record is kept so that the store refuses a delayed second write of its operation.
const LATE_WRITE_MAX: Duration = Duration::from_secs(15 * 60);
/// The oldest record waits this much longer, so that others are deleted in the same batch.
const BATCH_DELAY: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_secs(1);
/// About 20 MiB.
const REMEMBERED_MAX: usize = 250_000;

#[derive(Clone, Debug, Default)]
pub(super) struct Refusals {
    /// When each record may be deleted, earliest first.
    queue: VecDeque<(Time, CallId)>,
    /// How many entries at the front of the queue are being deleted.
    deleting: usize,
    not_before: Time,
}

impl Refusals {
    /// Remembers the refusals that a committed transaction has settled.
    pub(super) fn note(&mut self, node: &NodeHandle<'_>, layout: &Layout, done: &Transaction) {
        // The operation's gateway may still write and read it until the client's deadline.
        let due = node
            .now()
            .after(node.times().client_deadline)
            .after(LATE_WRITE_MAX);
        for operation in &done.operations {
            if let Operation::Create { key, value } = operation
                && self.queue.len() < REMEMBERED_MAX
                && *key == layout.settled(&CallId::new(key.name()))
                && let Ok(call) = value.read::<CallRecord>()
                && call.is_short_lived()
            {
                self.queue.push_back((due, call.id));
            }
        }
    }

    pub(super) fn answered(&mut self, now: Time, outcome: &CommitOutcome) {
        let count = std::mem::take(&mut self.deleting);
        match outcome {
            // A refusal means that an earlier attempt was committed after all, or that `cleanup`
            // deleted them.
            CommitOutcome::Committed { .. } | CommitOutcome::Refused { .. } => {
                self.queue.drain(..count);
            }
            CommitOutcome::Unknown | CommitOutcome::NotSent { .. } => {
                self.not_before = now.after(RETRY);
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        let (due, _) = self.queue.front().filter(|_| self.deleting == 0)?;
        Some(due.after(BATCH_DELAY).max(self.not_before))
    }
}

impl Supervisor {
    pub(super) fn delete_refusals(&mut self, node: &mut NodeHandle<'_>) {
        let now = node.now();
        let refusals = &mut self.refusals;
        if refusals.deadline().is_none_or(|at| now < at) {
            return;
        }
        let (Some(layout), Some(mut transaction)) = (node.layout(), node.fenced()) else {
            refusals.not_before = now.after(RETRY);
            return;
        };
        let room = TRANSACTION_OPERATIONS_MAX - transaction.operations.len();
        let due = refusals.queue.iter().take_while(|(at, _)| *at <= now);
        for (_, id) in due.take(room) {
            transaction = transaction.delete(layout.settled(id), Version(0));
            refusals.deleting += 1;
        }
        let op = SupervisorOp::DeleteRefusals(self.epoch);
        node.commit(transaction, Purpose::Supervisor(op));
    }
}

#[cfg(debug_assertions)]
impl Refusals {
    pub(super) fn check_invariants(&self, in_flight: usize) {
        assert_eq!(in_flight, usize::from(self.deleting > 0));
        assert!(self.deleting <= self.queue.len());
    }
}
