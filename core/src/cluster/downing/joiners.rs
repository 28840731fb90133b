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
const REPORT_FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

/// A node that sent `Join` to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Joiner {
    /// The generation that it read.
    pub(super) generation: Generation,
    /// When its first `Join` arrived.
    pub(super) first_join: Time,
    /// When its latest `Join` arrived.
    last_join: Time,
}

/// The nodes that wait to be admitted.
#[derive(Clone, Debug, Default)]
pub(crate) struct Joiners {
    direct: BTreeMap<Identity, Joiner>,
    /// The generation and time at which gossip first reported each joiner.
    gossiped: BTreeMap<Identity, (Generation, Time)>,
}

impl Joiners {
    /// Records a `Join`. A later incarnation replaces an earlier one of the same address.
    pub(crate) fn on_join(&mut self, now: Time, joiner: Identity, generation: Generation) {
        self.direct
            .retain(|other, _| other.address != joiner.address || *other == joiner);
        let known = self.direct.get(&joiner);
        let joins = Joiner {
            generation,
            first_join: known.map_or(now, |known| known.first_join),
            last_join: now,
        };
        self.direct.insert(joiner, joins);
    }

    /// Records the nodes that gossip of this generation reports as joining.
    pub(crate) fn on_gossip<'a>(
        &mut self,
        now: Time,
        generation: Generation,
        joining: impl Iterator<Item = &'a Identity>,
    ) {
        let first_report = |joiner: &Identity| {
            let known = self.gossiped.get(joiner).copied();
            (joiner.clone(), known.unwrap_or((generation, now)))
        };
        self.gossiped = joining.map(first_report).collect();
    }

    /// Whether any node has sent `Join`, and so may be admitted at any time.
    pub(crate) fn are_waiting(&self) -> bool {
        !self.direct.is_empty()
    }

    /// Whether any joiner is known, and so must be forgotten eventually.
    pub(crate) fn are_known(&self) -> bool {
        !(self.direct.is_empty() && self.gossiped.is_empty())
    }

    /// The nodes that sent `Join`.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Identity, &Joiner)> {
        self.direct.iter()
    }

    /// The identities of the nodes that sent `Join`, as targets of heartbeats.
    pub(crate) fn identities(&self) -> impl Iterator<Item = &Identity> {
        self.direct.keys()
    }

    /// Removes and returns joiners that stopped asking, old reports from gossip, and all joiners of
    /// a past generation: a node that the next generation did not admit retries as a new
    /// incarnation (F2).
    pub(crate) fn forget(&mut self, now: Time, generation: Generation) -> Vec<Identity> {
        let is_stale = |joiner: &Joiner| {
            joiner.generation < generation || now.since(joiner.last_join) > FORGOTTEN_AFTER
        };
        let direct = self.direct.extract_if(.., |_, joiner| is_stale(joiner));
        let mut gone: Vec<_> = direct.map(|(id, _)| id).collect();
        let is_old = |report: &(Generation, Time)| {
            report.0 < generation || now.since(report.1) > REPORT_FORGOTTEN_AFTER
        };
        let old = self.gossiped.extract_if(.., |_, report| is_old(report));
        let only_gossiped = old
            .map(|(id, _)| id)
            .filter(|id| !self.direct.contains_key(id));
        gone.extend(only_gossiped);
        gone
    }
}
