//! Proofs of death that this server has acted on (rule S4). A member that sends a heartbeat after
//! one was alive, perhaps behind a firewall that refuses connections. No proof counts against it
//! again.

use crate::cluster::state::State;
use crate::identity::Identity;
use crate::planted::planted;
use std::collections::BTreeSet;

/// It outlasts epochs, since the heartbeat may arrive long after the take-over.
#[derive(Clone, Debug, Default)]
pub(super) struct Proofs {
    accepted: BTreeSet<Identity>,
    refuted: BTreeSet<Identity>,
}

impl Proofs {
    /// Notes a proof against `member`, and forgets the servers that are not members any more.
    pub(super) fn accept(&mut self, state: &State, member: &Identity) {
        let is_member = |server: &Identity| state.members().contains(server);
        self.accepted.retain(is_member);
        self.refuted.retain(is_member);
        self.accepted.insert(member.clone());
    }

    /// A heartbeat of `member` has arrived.
    pub(super) fn refute(&mut self, member: &Identity) {
        if self.accepted.remove(member) {
            planted!(ProvedAgain => return);
            self.refuted.insert(member.clone());
        }
    }

    pub(super) fn is_refuted(&self, member: &Identity) -> bool {
        self.refuted.contains(member)
    }

    #[cfg(debug_assertions)]
    pub(super) fn check_invariants(&self) {
        assert!(self.accepted.is_disjoint(&self.refuted));
    }
}
