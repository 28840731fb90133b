//! Proofs of death that this server has acted on.
//!
//! # Rules
//!
//! **S4** *Proof of death.* A candidate takes over at once if its connection to the holder broke
//! *and* the holder's host refuses a new one, or another incarnation answers there. Only a TCP
//! reset is a refusal; no route, a filter and a timeout are silence. A refusal is dropped if the
//! peer has connected since the dial began. A member that sends a heartbeat after a proof was
//! alive, perhaps behind a firewall that refuses connections, so no proof counts against that
//! incarnation again.
//!
//! Linux closes a dead process's highest descriptors first, so a server keeps its listener and its
//! links to servers above those to its drivers. Linux does not promise that order. It was checked
//! on 7.3, and only the speed of the proof depends on it.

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
