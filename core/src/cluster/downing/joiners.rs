//! The nodes that wait to become members (rule F2): those that asked this node, and those known only
//! from gossip.

use crate::identity::Identity;
use crate::records::cluster::Generation;
use crate::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

const FORGOTTEN_AFTER: Duration = Duration::from_secs(10);
/// A joiner that is not admitted retries as a new incarnation after ten seconds (`join-retry`), so
/// one that gossip has reported for this long is gone.
const RUMOUR_FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

/// A node that sent `Join` to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Joiner {
    /// The generation that it read.
    pub(super) generation: Generation,
    /// When its first `Join` arrived.
    pub(super) asked: Time,
    /// When its latest `Join` arrived.
    heard: Time,
}

/// The nodes that wait to be admitted.
#[derive(Clone, Debug, Default)]
pub(crate) struct Joiners {
    asked: BTreeMap<Identity, Joiner>,
    /// The generation and time at which gossip first reported each joiner.
    rumoured: BTreeMap<Identity, (Generation, Time)>,
}

impl Joiners {
    /// Records a `Join`. A later incarnation replaces an earlier one of the same address.
    pub(crate) fn asks(&mut self, now: Time, joiner: Identity, generation: Generation) {
        self.asked
            .retain(|other, _| other.address != joiner.address || *other == joiner);
        let known = self.asked.get(&joiner);
        let joins = Joiner {
            generation,
            asked: known.map_or(now, |known| known.asked),
            heard: now,
        };
        self.asked.insert(joiner, joins);
    }

    /// Records the nodes that gossip of this generation reports as joining.
    pub(crate) fn told_of<'a>(
        &mut self,
        now: Time,
        generation: Generation,
        joining: impl Iterator<Item = &'a Identity>,
    ) {
        let told = |one: &Identity| self.rumoured.get(one).copied();
        let told = |one: &Identity| told(one).unwrap_or((generation, now));
        self.rumoured = joining.map(|one| (one.clone(), told(one))).collect();
    }

    /// Whether any node has sent `Join`, and so may be admitted at any time.
    pub(crate) fn are_waiting(&self) -> bool {
        !self.asked.is_empty()
    }

    /// Whether any joiner is known, and so must be forgotten eventually.
    pub(crate) fn are_known(&self) -> bool {
        !(self.asked.is_empty() && self.rumoured.is_empty())
    }

    /// The nodes that sent `Join`.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Identity, &Joiner)> {
        self.asked.iter()
    }

    /// The identities of the nodes that sent `Join`, as targets of heartbeats.
    pub(crate) fn identities(&self) -> impl Iterator<Item = &Identity> {
        self.asked.keys()
    }

    /// Removes and returns joiners that stopped asking, old reports from gossip, and all joiners of
    /// a past generation: a node that the next generation did not admit retries as a new
    /// incarnation (F2).
    pub(crate) fn forget(&mut self, now: Time, generation: Generation) -> Vec<Identity> {
        let is_stale = |joiner: &Joiner| {
            joiner.generation < generation || now.since(joiner.heard) > FORGOTTEN_AFTER
        };
        let asked = self.asked.extract_if(.., |_, joiner| is_stale(joiner));
        let mut gone: Vec<_> = asked.map(|(id, _)| id).collect();
        let is_old = |told: &(Generation, Time)| {
            told.0 < generation || now.since(told.1) > RUMOUR_FORGOTTEN_AFTER
        };
        let old = self.rumoured.extract_if(.., |_, told| is_old(told));
        let unasked = old
            .map(|(id, _)| id)
            .filter(|id| !self.asked.contains_key(id));
        gone.extend(unasked);
        gone
    }
}
