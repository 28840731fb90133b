//! What holds for the gateway after each step.

use super::{Gateway, HeldRequest, RETRY_FIRST, RETRY_MAX, Request};
use crate::input::RequestId;
use crate::invariants::SCANNED_MAX;
use crate::jobs::purpose::{NodeHandle, Purpose};

impl Gateway {
    pub(super) fn check_invariants(&self, node: &NodeHandle<'_>) {
        if self.held.len() > SCANNED_MAX || self.has_reused_id {
            return;
        }
        self.reads.check_invariants(node);
        self.contexts.check_invariants();
        for (request, charge) in &self.charges {
            assert!(self.held.contains_key(request), "a charge has a request");
            charge.check_invariants();
        }
        for (request, held) in &self.held {
            // Only an outcome moves a busy request on.
            assert_eq!(self.operations_of(node, *request), usize::from(held.busy));
            held.check_invariants();
        }
    }

    /// No server reuses an id, but the API allows it. Operations cannot be told apart then.
    pub(super) fn note_id(&mut self, node: &NodeHandle<'_>, request: RequestId) {
        self.has_reused_id |=
            self.held.len() <= SCANNED_MAX && self.operations_of(node, request) > 0;
    }

    /// The store operations that a request waits for, sent or not.
    fn operations_of(&self, node: &NodeHandle<'_>, request: RequestId) -> usize {
        let sent = node.pending().filter(|purpose| match purpose {
            Purpose::Gateway(operation) => *operation.request() == request,
            Purpose::Kill(kill) => *kill == request,
            Purpose::SharedRead(readers) => readers.contains(&request),
            Purpose::Supervisor(_) => false,
        });
        let awaits_turn = self
            .charges
            .get(&request)
            .is_some_and(|charge| charge.awaits_turn());
        sent.count() + usize::from(awaits_turn) + self.reads.places_of(request)
    }
}

impl HeldRequest {
    fn check_invariants(&self) {
        assert!((RETRY_FIRST..=RETRY_MAX).contains(&self.pause));
        if !self.busy && !self.watches.keys.is_empty() {
            assert!(!self.dirty, "B1: a change of a watched record is read");
        }
        if self.abandoned {
            assert!(matches!(self.kind, Request::Call(_)));
            assert!(self.wrote, "C6: only a stored creation outlives its client");
            assert!(self.settings_bytes > 0);
        }
        if let Request::Job(job) = &self.kind {
            job.check_invariants(self.wrote);
            let is_counted = job.shared_context().is_some() && !job.is_acknowledged();
            assert_eq!(self.unacknowledged_since.is_some(), is_counted, "A8");
        }
    }
}
