//! Settles open operations that are past their deadline, one batch at a time (rules C4, C8).

use super::{RETRY, Supervisor};
use crate::identity::CallId;
use crate::jobs::purpose::{NodeHandle, Purpose, SupervisorOp};
use crate::records::call::CallOutcome;
use crate::store::model::over_bounds;
use crate::store::transaction::{CommitOutcome, Operation, Transaction};
use crate::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

/// The retry delay of an operation that cannot be settled: it is too large, or already has a
/// settled record.
const DAMAGED_RETRY: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default)]
pub(super) struct Expiry {
    /// The batch in flight, keyed by the index at which each operation's writes begin in the
    /// transaction.
    batch: BTreeMap<usize, CallId>,
    /// Operations excluded from batches until the given time, so that they do not block the others.
    postponed: BTreeMap<CallId, Time>,
    not_before: Time,
}

impl Expiry {
    pub(super) fn postponed(&self) -> usize {
        self.postponed.len()
    }

    /// Handles the batch's outcome. Returns the operation that made the store refuse it, if any.
    pub(super) fn answered(
        &mut self,
        now: Time,
        transaction: &Transaction,
        outcome: &CommitOutcome,
    ) -> Option<CallId> {
        let batch = std::mem::take(&mut self.batch);
        if let CommitOutcome::Refused { operation } = *outcome
            && let Some((_, id)) = batch.range(..=operation).next_back()
        {
            let refused = transaction.operations.get(operation);
            let is_damaged = matches!(refused, Some(Operation::Create { .. }));
            let wait = if is_damaged { DAMAGED_RETRY } else { RETRY };
            self.postponed.insert(id.clone(), now.after(wait));
            return Some(id.clone());
        }
        if !matches!(outcome, CommitOutcome::Committed { .. }) {
            self.not_before = now.after(RETRY);
        }
        None
    }
}

impl Supervisor {
    pub(super) fn expire_calls(&mut self, node: &mut NodeHandle<'_>) {
        let now = node.now();
        self.expiry.postponed.retain(|_, at| *at > now);
        if self.view.calls.overdue_count() == 0 || !self.expiry.batch.is_empty() {
            return;
        }
        if now < self.expiry.not_before {
            return self.wake(self.expiry.not_before);
        }
        let (Some(layout), Some(mut transaction)) = (node.layout(), node.fenced()) else {
            return;
        };
        for call in self.view.calls.overdue() {
            let id = &call.value.id;
            if self.busy_calls.contains_key(id) || self.expiry.postponed.contains_key(id) {
                continue;
            }
            let start = transaction.operations.len();
            transaction = self.settle_call(transaction, &layout, call, CallOutcome::Expired);
            if over_bounds(&transaction).is_none() {
                self.expiry.batch.insert(start, id.clone());
                continue;
            }
            transaction.operations.truncate(start);
            if !self.expiry.batch.is_empty() {
                break;
            }
            self.expiry
                .postponed
                .insert(id.clone(), now.after(DAMAGED_RETRY));
        }
        if !self.expiry.batch.is_empty() {
            let op = SupervisorOp::Expire(self.epoch);
            node.commit(transaction, Purpose::Supervisor(op));
        } else if let Some(at) = self.expiry.postponed.values().min() {
            self.wake(*at);
        }
    }
}

#[cfg(debug_assertions)]
impl Expiry {
    pub(super) fn check_invariants(&self, in_flight: usize) {
        assert_eq!(in_flight, usize::from(!self.batch.is_empty()), "C8");
    }
}
