//! The supervisor's invariants, checked after each step while it holds the singleton.

use super::Supervisor;
use crate::invariants::SCANNED_MAX;
use crate::jobs::purpose::{NodeHandle, Purpose, SupervisorOp};

impl Supervisor {
    pub(super) fn check_invariants(&self, node: &NodeHandle<'_>) {
        assert!(!self.has_changes, "a step evaluates every change");
        assert!(self.relist_at > node.now());
        self.view.calls.check_invariants();
        if self.progress.len() + self.view.contexts.len() + self.busy_calls.len() > SCANNED_MAX {
            return;
        }
        self.view.check_invariants();
        self.agenda.check_invariants();
        for context in self.view.contexts.keys().chain(self.progress.keys()) {
            assert!(self.agenda.knows(context), "no context is forgotten");
        }
        for retry in self.call_retries.values() {
            assert!(self.due.is_some_and(|due| due <= *retry));
        }
        for call in self.spares.awaited_calls() {
            assert!(self.busy_calls.contains_key(call), "P2: promises end");
        }
        self.check_operations(node);
    }

    /// Whatever is marked as waiting for the store has one operation, and nothing else has any.
    fn check_operations(&self, node: &NodeHandle<'_>) {
        let [
            mut reads,
            mut expiries,
            mut deletions,
            mut calls,
            mut contexts,
        ] = [0; 5];
        let own = node.pending().filter_map(|purpose| match purpose {
            Purpose::Supervisor(operation) if operation.epoch() == self.epoch => Some(operation),
            _ => None,
        });
        for operation in own {
            match operation {
                SupervisorOp::Refresh(_) => reads += 1,
                SupervisorOp::Expire(_) => expiries += 1,
                SupervisorOp::DeleteRefusals(_) => deletions += 1,
                SupervisorOp::Call(_, call) => {
                    assert!(self.busy_calls.contains_key(call));
                    assert!(!self.call_retries.contains_key(call));
                    calls += 1;
                }
                SupervisorOp::Context(_, context) => {
                    assert!(self.progress[context].commit.is_in_flight());
                    contexts += 1;
                }
                SupervisorOp::EndingRead(..)
                | SupervisorOp::ConfirmDrains(_)
                | SupervisorOp::CleanupRead(_)
                | SupervisorOp::CleanupDelete(_) => {}
            }
        }
        self.reads.check_invariants(reads);
        self.expiry.check_invariants(expiries);
        self.refusals.check_invariants(deletions);
        assert_eq!(calls, self.busy_calls.len());
        let busy = self
            .progress
            .values()
            .filter(|progress| progress.commit.is_in_flight());
        assert_eq!(contexts, busy.count());
    }
}
