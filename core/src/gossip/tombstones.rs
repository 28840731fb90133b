//! Removed incarnations, which a lagging peer's gossip must not bring back.

use super::tables;
use crate::identity::Identity;
use crate::records::cluster::Generation;
use std::collections::BTreeMap;

/// The maximum number of tombstones. A state of an older generation is never merged (rule R2), so a
/// tombstone only has to outlive the gossip of its own generation.
pub const TOMBSTONES_MAX: usize = 256;

/// Removed incarnations, each with the generation of the roster at its removal: an age that needs
/// no clock. The oldest are forgotten beyond [`TOMBSTONES_MAX`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tombstones {
    removed: BTreeMap<Identity, Generation>,
}

impl Tombstones {
    /// A set of these tombstones, without the oldest beyond the limit.
    #[must_use]
    pub fn new(removed: BTreeMap<Identity, Generation>) -> Self {
        let mut tombstones = Self { removed };
        tombstones.forget_oldest();
        tombstones
    }

    /// Adds a tombstone. In a full set it counts as later than all others: a joiner that waits for
    /// long leaves any number of incarnations in one generation, and the latest must not be
    /// forgotten first.
    pub fn add(&mut self, identity: Identity, generation: Generation) {
        let latest = self
            .removed
            .values()
            .max()
            .filter(|_| self.removed.len() >= TOMBSTONES_MAX);
        let removal = latest.map_or(generation, |latest| generation.max(latest.next()));
        self.raise(identity, removal);
        self.forget_oldest();
    }

    /// Merges the tombstones of another state.
    pub fn merge(&mut self, other: &Self) {
        tables::merge(&mut self.removed, &other.removed, |mine, theirs| {
            *mine = (*mine).max(*theirs);
        });
        self.forget_oldest();
    }

    /// Undoes the removal of a joiner that a roster contains after all: the record in the store
    /// decides who is a member.
    pub fn take_back(&mut self, identity: &Identity) {
        self.removed.remove(identity);
    }

    /// Whether this incarnation was removed.
    #[must_use]
    pub fn contains(&self, identity: &Identity) -> bool {
        self.removed.contains_key(identity)
    }

    /// All of them, with the generation of their removal.
    #[must_use]
    pub const fn entries(&self) -> &BTreeMap<Identity, Generation> {
        &self.removed
    }

    fn raise(&mut self, identity: Identity, generation: Generation) {
        let known = self.removed.entry(identity).or_insert(generation);
        *known = (*known).max(generation);
    }

    /// The order of forgetting is that of removal, ties by identity, so that every member forgets
    /// the same ones.
    fn forget_oldest(&mut self) {
        while self.removed.len() > TOMBSTONES_MAX {
            let ages = self.removed.iter().map(|(member, at)| (*at, member));
            let Some(oldest) = ages.min().map(|(_, member)| member.clone()) else {
                return;
            };
            self.removed.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{Address, Incarnation};

    fn id(incarnation: u64) -> Identity {
        Identity::new(Address::new("h", 1), Incarnation(incarnation))
    }

    #[test]
    fn limit_forgets_the_oldest_removal() {
        let mut tombstones = Tombstones::default();
        let max = TOMBSTONES_MAX as u64;
        for incarnation in 0..max {
            tombstones.add(id(incarnation), Generation(max - incarnation));
        }
        tombstones.add(id(max), Generation(max));
        assert_eq!(tombstones.entries().len(), TOMBSTONES_MAX);
        assert!(
            !tombstones.contains(&id(max - 1)),
            "removed in generation 1"
        );
        assert!(tombstones.contains(&id(0)) && tombstones.contains(&id(max)));
    }

    #[test]
    fn merging_full_sets_is_commutative() {
        let of = |incarnations: std::ops::Range<u64>| {
            Tombstones::new(
                incarnations
                    .map(|incarnation| (id(incarnation), Generation(incarnation % 50)))
                    .collect(),
            )
        };
        let left = of(0..200);
        let right = of(150..400);
        let mut member = left.clone();
        let mut other = right.clone();
        member.merge(&right);
        other.merge(&left);
        assert_eq!(member, other);
        assert_eq!(member.entries().len(), TOMBSTONES_MAX);
    }
}
