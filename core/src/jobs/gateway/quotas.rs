//! Holds back a request's transaction until it fits its user's quotas (rules Q).
//!
//! The request counts as busy meanwhile, and learns of a failure as if the store had reported it.
//! Admissions that write the same quota's record take turns, oldest first: all but one would
//! conflict.

use super::{Contacts, Gateway, Next};
use crate::input::RequestId;
use crate::jobs::purpose::{GatewayOp, NodeHandle, Purpose};
use crate::jobs::quota::{Admission, Verdict};
use crate::output::Answer;
use crate::records::quota::{Account, Relief};
use crate::store::transaction::{CommitOutcome, ReadOutcome, Transaction, TransactionId};
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet};

/// The requests that have an account.
pub(super) type Charges = BTreeMap<RequestId, Charge>;

#[derive(Clone, Debug)]
pub(super) struct Charge {
    account: Account,
    admission: Option<Admission>,
    /// Whether its admission is reading or committing.
    has_turn: bool,
    /// An admitted transaction had an unknown outcome, and may still arrive (W4).
    is_in_doubt: bool,
    /// The deadline of its wait for contexts that are ending (Q9).
    waits_until: Option<Time>,
}

impl Charge {
    pub(super) const fn new(account: Account) -> Self {
        Self {
            account,
            admission: None,
            has_turn: false,
            is_in_doubt: false,
            waits_until: None,
        }
    }

    /// Whether the request may still wait. It waits for a third of the time that it had left, and
    /// keeps the rest for the start of its context.
    fn may_wait(&mut self, now: Time, deadline: Time) -> bool {
        let wait = deadline.since(now).checked_div(3).unwrap_or_default();
        now < *self.waits_until.get_or_insert(now.after(wait))
    }
}

impl Gateway {
    /// Holds a transaction back if it needs admission, and returns whether it does.
    pub(super) fn holds_back(
        &mut self,
        node: &NodeHandle<'_>,
        request: RequestId,
        transaction: &Transaction,
    ) -> bool {
        let Some(charge) = self.charges.get_mut(&request) else {
            return false;
        };
        let admit =
            |layout| Admission::of(&layout, &charge.account, node.generation(), transaction);
        charge.admission = node.layout().and_then(admit);
        charge.admission.is_some()
    }

    /// Begins the admissions whose turn it is, and ends those that have waited for too long.
    pub(super) fn pass_turns(&mut self, node: &mut NodeHandle<'_>) {
        self.charges.retain(|id, _| self.held.contains_key(id));
        let active = self.charges.values().filter(|charge| charge.has_turn);
        let active = active.filter_map(|charge| charge.admission.as_ref());
        let mut taken: BTreeSet<_> = active.flat_map(Admission::contended).cloned().collect();
        let mut late = Vec::new();
        for (request, charge) in self
            .charges
            .iter_mut()
            .filter(|(_, charge)| !charge.has_turn)
        {
            let Some(admission) = &charge.admission else {
                continue;
            };
            if self
                .held
                .get(request)
                .is_some_and(|held| node.now() >= held.deadline)
            {
                late.push(*request);
                continue;
            }
            charge.has_turn = !admission.contended().any(|key| taken.contains(key));
            taken.extend(admission.contended().cloned());
            if charge.has_turn {
                let purpose = Purpose::Gateway(GatewayOp::Admit(*request));
                node.read(admission.query(), purpose);
            }
        }
        for request in late {
            self.not_admitted(node, request, &not_sent("its time is over"));
        }
    }

    pub(crate) fn admission_was_read(
        &mut self,
        node: &mut NodeHandle<'_>,
        request: RequestId,
        outcome: &ReadOutcome,
    ) {
        let (Some(charge), Some(held)) =
            (self.charges.get_mut(&request), self.held.get_mut(&request))
        else {
            return;
        };
        let Some(admission) = &mut charge.admission else {
            return;
        };
        let verdict = match outcome {
            ReadOutcome::Snapshot(found) if node.now() < held.deadline && !held.abandoned => {
                admission.see(found)
            }
            _ => return self.not_admitted(node, request, &not_sent("a read failed or was late")),
        };
        match verdict {
            None => {
                let purpose = Purpose::Gateway(GatewayOp::Admit(request));
                node.read(admission.query(), purpose);
            }
            Some(Verdict::Admitted) => {
                held.wrote = true;
                let transaction = admission.transaction(node.transaction().id);
                node.commit(transaction, Purpose::Gateway(GatewayOp::Write(request)));
            }
            Some(Verdict::Conflict(operation)) => {
                self.not_admitted(node, request, &CommitOutcome::Refused { operation });
            }
            Some(Verdict::Exceeded(exceeded)) => {
                if exceeded.relief == Some(Relief::ContextsEnd)
                    && charge.may_wait(node.now(), held.deadline)
                {
                    return self.not_admitted(node, request, &not_sent("a context is ending"));
                }
                let answer = match charge.is_in_doubt {
                    true => Answer::Unknown,
                    false => Answer::QuotaExceeded(exceeded),
                };
                if let Some(mut held) = self.held.remove(&request) {
                    held.busy = false;
                    self.carry_out(node, request, held, Next::Answer(answer));
                }
            }
        }
    }

    /// Ends the request's turn. Returns true if another server's admission has overtaken it: the
    /// admission then restarts, and the request sees no failure.
    pub(super) fn is_overtaken(&mut self, request: RequestId, outcome: &CommitOutcome) -> bool {
        let Some(charge) = self.charges.get_mut(&request) else {
            return false;
        };
        let Some(admission) = charge.admission.take() else {
            return false;
        };
        charge.has_turn = false;
        charge.is_in_doubt |= *outcome == CommitOutcome::Unknown;
        let own = admission.operations().len();
        let is_overtaken =
            matches!(outcome, CommitOutcome::Refused { operation } if *operation >= own);
        charge.admission = is_overtaken.then_some(admission);
        is_overtaken
    }

    fn not_admitted(
        &mut self,
        node: &mut NodeHandle<'_>,
        request: RequestId,
        outcome: &CommitOutcome,
    ) {
        let admission = self
            .charges
            .get(&request)
            .and_then(|charge| charge.admission.as_ref());
        let transaction = admission.map(|admission| Transaction {
            id: TransactionId(String::new()),
            operations: admission.operations().to_vec(),
        });
        // The job was not written, so no driver needs a hint.
        let drivers = Contacts::default();
        let write = GatewayOp::Write(request);
        self.committed(node, &drivers, &write, transaction.as_ref(), outcome);
    }
}

fn not_sent(reason: &str) -> CommitOutcome {
    let reason = reason.to_owned();
    CommitOutcome::NotSent { reason }
}

#[cfg(debug_assertions)]
impl Charge {
    pub(super) const fn awaits_turn(&self) -> bool {
        self.admission.is_some() && !self.has_turn
    }

    pub(super) fn check_invariants(&self) {
        assert!(
            !self.has_turn || self.admission.is_some(),
            "a turn ends with its admission"
        );
    }
}
