//! Connections to peers: the addresses to dial, the connected peers, and broken connections.

use super::state::State;
use crate::identity::{Address, Identity};
use crate::output::{Credentials, Output};
use crate::records::cluster::Roster;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub(super) struct Links {
    connected: BTreeSet<Identity>,
    /// Members whose connection broke: half of a proof of death (S4).
    broken: BTreeSet<Identity>,
    dialled: BTreeSet<Address>,
    /// Why each address was last rejected, so that this is not reported at every dial.
    rejected: BTreeMap<Address, String>,
    has_credentials: bool,
}

impl Links {
    pub(super) const fn connected(&self) -> &BTreeSet<Identity> {
        &self.connected
    }

    pub(super) const fn dialled(&self) -> &BTreeSet<Address> {
        &self.dialled
    }

    pub(super) fn up(&mut self, peer: &Identity) {
        self.connected.insert(peer.clone());
        self.broken.remove(peer);
    }

    pub(super) fn down(&mut self, state: &State, peer: &Identity) {
        self.connected.remove(peer);
        if state.members().contains(peer) {
            self.broken.insert(peer.clone());
        }
    }

    /// The members at this address whose connection broke.
    pub(super) fn broken_at(&self, address: &Address) -> Vec<Identity> {
        let broken = self.broken.iter();
        broken
            .filter(|peer| peer.address == *address)
            .cloned()
            .collect()
    }

    pub(super) fn forget(&mut self, dead: &Identity) {
        self.broken.remove(dead);
    }

    pub(super) fn roster_changed(&mut self, roster: &Roster) {
        self.broken.retain(|peer| roster.lists(peer));
    }

    pub(super) fn rejected(&mut self, state: &mut State, address: Address, reason: String) {
        if self.rejected.get(&address) != Some(&reason) {
            state.warn(&format!("rejected the peer at {address}: {reason}"));
            self.rejected.insert(address, reason);
        }
    }

    /// Keeps these addresses dialled, except our own.
    pub(super) fn dial(&mut self, state: &mut State, mut addresses: BTreeSet<Address>) {
        addresses.remove(&state.me.address);
        if addresses != self.dialled {
            self.rejected
                .retain(|address, _| addresses.contains(address));
            self.dialled.clone_from(&addresses);
            state.outbox.push(Output::Dial { addresses });
        }
    }

    /// Gives the transport the cluster's id and secret, as soon as they are known.
    pub(super) fn send_credentials(&mut self, state: &mut State) {
        if !self.has_credentials
            && let Some(cluster) = &state.records.cluster
        {
            self.has_credentials = true;
            let secret = cluster.value.secret.clone();
            let cluster = cluster.value.id.clone();
            state
                .outbox
                .push(Output::Credentials(Some(Credentials { cluster, secret })));
        }
    }
}

#[cfg(debug_assertions)]
impl Links {
    pub(super) fn check_invariants(&self, state: &State) {
        assert!(self.broken.is_disjoint(&self.connected), "S4");
        assert!(!self.dialled.contains(&state.me.address));
        assert_eq!(self.has_credentials, state.records.cluster.is_some());
    }
}
