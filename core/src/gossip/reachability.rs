//! The members' observations of each other's reachability, as gossip carries them.
//!
//! Unlike in Akka, only unreachable subjects are stored, since reachable is the default and the
//! version of the whole row says which of two rows is newer. Two rows of one version are united, so
//! that merging is commutative and associative even when the two states have pruned different
//! removed members. *Terminated* is not needed: a dead incarnation is removed from the roster.

use super::{Relation, tables};
use crate::identity::Identity;
use std::collections::{BTreeMap, BTreeSet};

/// The observations of one observer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Row {
    /// Counts the observer's changes; only the observer raises it.
    pub version: u64,
    /// The members that the observer cannot reach.
    pub unreachable: BTreeSet<Identity>,
}

impl Row {
    fn merge(&mut self, other: &Self) {
        if other.version > self.version {
            *self = other.clone();
        } else if other.version == self.version && other.unreachable != self.unreachable {
            self.unreachable.extend(other.unreachable.iter().cloned());
        }
    }

    pub(super) fn relation(&self, other: &Self) -> Relation {
        if self.version != other.version || self.unreachable == other.unreachable {
            return Relation::by_order(&self.version, &other.version);
        }
        Relation::of(
            self.unreachable.is_superset(&other.unreachable),
            self.unreachable.is_subset(&other.unreachable),
        )
    }
}

/// For each observer, the members that it cannot reach.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReachabilityTable {
    rows: BTreeMap<Identity, Row>,
}

impl ReachabilityTable {
    /// A table of these rows.
    #[must_use]
    pub const fn new(rows: BTreeMap<Identity, Row>) -> Self {
        Self { rows }
    }

    /// Records in `observer`'s row whether it reaches `subject`; returns whether the row changed.
    pub fn observe(&mut self, observer: &Identity, subject: &Identity, reachable: bool) -> bool {
        if self.says_unreachable(observer, subject) != reachable {
            return false;
        }
        let row = self.rows.entry(observer.clone()).or_default();
        row.version = row.version.saturating_add(1);
        if reachable {
            row.unreachable.remove(subject);
        } else {
            row.unreachable.insert(subject.clone());
        }
        true
    }

    /// Merges another table, keeping each observer's row of the higher version.
    pub fn merge(&mut self, other: &Self) {
        tables::merge(&mut self.rows, &other.rows, Row::merge);
    }

    /// Deletes a removed member, both as an observer and as a subject.
    pub fn remove(&mut self, member: &Identity) {
        self.rows.remove(member);
        for row in self.rows.values_mut() {
            row.unreachable.remove(member);
        }
    }

    /// Deletes the members that `stays` rejects, as [`Self::remove`] does.
    pub fn retain(&mut self, stays: impl Fn(&Identity) -> bool) {
        self.rows.retain(|observer, _| stays(observer));
        for row in self.rows.values_mut() {
            row.unreachable.retain(&stays);
        }
    }

    /// The rows.
    #[must_use]
    pub const fn rows(&self) -> &BTreeMap<Identity, Row> {
        &self.rows
    }

    /// Whether this observer reports this subject unreachable.
    #[must_use]
    pub fn says_unreachable(&self, observer: &Identity, subject: &Identity) -> bool {
        let row = self.rows.get(observer);
        row.is_some_and(|row| row.unreachable.contains(subject))
    }

    /// The observers that report this subject unreachable.
    #[must_use]
    pub fn observers_of(&self, subject: &Identity) -> BTreeSet<Identity> {
        let complaining = self.rows.keys();
        complaining
            .filter(|observer| self.says_unreachable(observer, subject))
            .cloned()
            .collect()
    }

    /// The members that at least one observer reports unreachable; one report is enough.
    #[must_use]
    pub fn unreachable(&self) -> BTreeSet<Identity> {
        let subjects = self.rows.values().flat_map(|row| &row.unreachable);
        subjects.cloned().collect()
    }

    /// All observers and subjects in the table.
    pub fn named(&self) -> impl Iterator<Item = &Identity> {
        let subjects = self.rows.values().flat_map(|row| &row.unreachable);
        self.rows.keys().chain(subjects)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{Address, Incarnation};

    fn id(port: u16) -> Identity {
        Identity::new(Address::new("h", port), Incarnation(1))
    }

    #[test]
    fn repeated_observation_is_no_news() {
        let mut table = ReachabilityTable::default();
        assert!(!table.observe(&id(1), &id(2), true));
        assert!(table.rows().is_empty());
        assert!(table.observe(&id(1), &id(2), false));
        assert!(!table.observe(&id(1), &id(2), false));
        assert_eq!(table.rows()[&id(1)].version, 1);
    }

    #[test]
    fn unreachable_until_all_observers_withdraw() {
        let mut table = ReachabilityTable::default();
        table.observe(&id(1), &id(3), false);
        table.observe(&id(2), &id(3), false);
        assert_eq!(table.observers_of(&id(3)), BTreeSet::from([id(1), id(2)]));
        table.observe(&id(1), &id(3), true);
        assert_eq!(table.unreachable(), BTreeSet::from([id(3)]));
        table.observe(&id(2), &id(3), true);
        assert!(table.unreachable().is_empty());
    }

    #[test]
    fn newer_row_wins_even_if_empty() {
        let mut old = ReachabilityTable::default();
        old.observe(&id(1), &id(2), false);
        let mut new = old.clone();
        new.observe(&id(1), &id(2), true);
        let mut one = old.clone();
        one.merge(&new);
        let mut other = new.clone();
        other.merge(&old);
        assert_eq!(one, other);
        assert_eq!(one.rows()[&id(1)].version, 2);
        assert!(one.unreachable().is_empty());
    }

    #[test]
    fn removed_observer_loses_its_row() {
        let mut table = ReachabilityTable::default();
        table.observe(&id(1), &id(2), false);
        table.observe(&id(3), &id(1), false);
        table.remove(&id(1));
        assert!(table.unreachable().is_empty());
        assert!(!table.named().any(|one| *one == id(1)));
    }
}
