//! The state of membership that members exchange.
//!
//! States of one generation form a lattice: [`Gossip::merge`] is commutative, associative and
//! idempotent, and a state only grows, as do statuses in their order of priority. So it does not
//! matter in which order gossip arrives, how often, or through which members.
//!
//! Unlike in Akka, the roster decides who is a member. So a member that only one of two states
//! contains is dropped only for a tombstone, not for being `Down` or `Exiting`, which would make
//! merging depend on its order.
//!
//! Akka's merge can also depend on the order of arrival once clocks are pruned. Here states are
//! compared by content, at most 256 tombstones are kept, and property tests check the laws. Without
//! any gossip there would be no convergence, and no reachability for pairs that exchange no
//! heartbeats.

mod member;
mod positions;
mod reachability;
mod tables;
mod tombstones;
mod version;

pub use member::{Member, Status};
pub(crate) use positions::Positions;
pub use reachability::{ReachabilityTable, Row};
pub use tombstones::{TOMBSTONES_MAX, Tombstones};
pub use version::{Relation, VectorClock};

use crate::identity::{Address, Identity};
use crate::planted::planted;
use crate::records::cluster::{Generation, Roster};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of members in a state. Full-state gossip is meant for up to 16 servers, plus
/// joiners.
pub const MEMBERS_MAX: usize = 64;

/// A member's view of the cluster, as it sends it to others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gossip {
    /// The roster that this state belongs to; a state of a lower generation is never merged (R2).
    pub roster: Roster,
    /// Every member: the servers in the roster, and the joiners.
    pub members: BTreeMap<Identity, Member>,
    /// The members that have seen exactly this version.
    pub seen: BTreeSet<Identity>,
    /// Counts every member's changes of this state.
    pub version: VectorClock,
    /// The members that each observer reports unreachable.
    pub reachability: ReachabilityTable,
    /// The removed incarnations.
    pub tombstones: Tombstones,
}

/// A broken invariant of a state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}: {member}")]
pub struct Violation {
    /// Which invariant.
    pub what: &'static str,
    /// The member that breaks it.
    pub member: String,
}

impl Gossip {
    /// The least upper bound of two valid states, which must have the same roster.
    ///
    /// It keeps each member's status of higher priority and each observer's newer row. A member
    /// that has seen a state equal to the merged one has seen the merged one.
    #[must_use]
    pub fn merge(&self, other: &Self) -> Self {
        self.union(other).0
    }

    /// The merged state, and how this state relates to the other, ignoring their seen sets.
    ///
    /// It compares the states, not their clocks: after removed members' entries are dropped, equal
    /// clocks do not prove equal states.
    #[must_use]
    pub fn union(&self, other: &Self) -> (Self, Relation) {
        assert_eq!(self.roster, other.roster, "R2: only one roster's states");
        let mut merged = self.clone();
        merged.seen.clear();
        merged.tombstones.merge(&other.tombstones);
        tables::merge(&mut merged.members, &other.members, Member::merge);
        merged.version.merge(&other.version);
        merged.reachability.merge(&other.reachability);
        let removed = &merged.tombstones;
        let stays = |member: &Identity| !removed.contains(member);
        // Clocks and observations name only members.
        if !merged.members.keys().all(stays) {
            merged.members.retain(|member, _| stays(member));
            merged.version.retain(stays);
            merged.reachability.retain(stays);
        }
        let equal = [self, other].map(|side| side.content_equals(&merged));
        for (side, equal) in [self, other].into_iter().zip(equal) {
            planted!(SeenMergedBlindly => let equal = true);
            if equal {
                merged.seen.extend(side.seen.iter().cloned());
            }
        }
        merged
            .seen
            .retain(|member| merged.members.contains_key(member));
        (merged, Relation::of(equal[0], equal[1]))
    }

    /// Compares two states entry by entry, without their seen sets and without copying anything.
    ///
    /// For valid states, every result but `Concurrent` is also that of [`Self::union`], which may
    /// find that one side's extra entries are those of removed members.
    pub(crate) fn compare(&self, other: &Self) -> Relation {
        if self.roster != other.roster {
            return Relation::Concurrent;
        }
        let removed = self.tombstones.entries();
        let rows = self.reachability.rows();
        tables::relate(
            self.version.entries(),
            other.version.entries(),
            Relation::by_order,
        )
        .and(|| tables::relate(removed, other.tombstones.entries(), Relation::by_order))
        .and(|| tables::relate(&self.members, &other.members, Member::relation))
        .and(|| tables::relate(rows, other.reachability.rows(), Row::relation))
    }

    /// Whether two states differ at most in their seen sets.
    #[must_use]
    pub fn content_equals(&self, other: &Self) -> bool {
        self.roster == other.roster
            && self.members == other.members
            && self.version == other.version
            && self.reachability == other.reachability
            && self.tombstones == other.tombstones
    }

    /// Adopts a later roster: its members become at least `Up`, and former members are removed.
    ///
    /// A joiner stays, unless another incarnation of its address was admitted meanwhile and
    /// `asked_since` does not contain the joiner. It then asked before that admission, so it is the
    /// older incarnation (rule F2).
    pub fn take_roster(&mut self, roster: &Roster, asked_since: &BTreeSet<Identity>) {
        assert!(roster.generation > self.roster.generation, "R1: forward");
        let first = self.roster.generation == Generation::default();
        let newly_listed: BTreeSet<&Address> = roster
            .listed
            .iter()
            .filter(|member| !first && !self.roster.lists(member))
            .map(|member| &member.address)
            .collect();
        let is_gone = |member: &&Member| {
            let identity = &member.identity;
            let superseded =
                newly_listed.contains(&identity.address) && !asked_since.contains(identity);
            !roster.lists(identity) && (member.status.is_listed() || superseded)
        };
        let gone = self.members.values().filter(is_gone);
        let gone: Vec<Identity> = gone.map(|member| member.identity.clone()).collect();
        for identity in gone {
            self.remove(&identity, roster.generation);
        }
        for identity in &roster.listed {
            // It may have been removed as a stale joiner just before it was admitted.
            self.tombstones.take_back(identity);
            self.take_member(&Member {
                identity: identity.clone(),
                status: Status::Up,
                version: String::new(),
            });
        }
        self.roster = roster.clone();
    }

    /// Removes a member permanently, leaving only its tombstone.
    pub fn remove(&mut self, identity: &Identity, generation: Generation) {
        self.drop_traces_of(identity);
        planted!(NoTombstones => return);
        self.tombstones.add(identity.clone(), generation);
    }

    /// Checks the state's invariants.
    ///
    /// # Errors
    /// The first invariant that does not hold, and the member that breaks it.
    pub fn check(&self) -> Result<(), Violation> {
        let listed = &self.roster.listed;
        if self.members.len().max(listed.len()) > MEMBERS_MAX {
            return Err(violation(
                "more members than a state may have",
                &MEMBERS_MAX,
            ));
        }
        let members = Positions::new(self.members.keys());
        let mut in_roster = [false; MEMBERS_MAX];
        for identity in listed {
            let Some(position) = members.of(identity) else {
                return Err(violation("a server in the roster is no member", identity));
            };
            if std::mem::replace(&mut in_roster[position], true) {
                return Err(violation("a roster lists an incarnation twice", &"roster"));
            }
        }
        for ((identity, member), is_listed) in self.members.iter().zip(in_roster) {
            if *identity != member.identity {
                return Err(violation("a member lies under another's name", identity));
            }
            if is_listed != member.status.is_listed() {
                return Err(violation("status and roster disagree", identity));
            }
            if self.tombstones.contains(identity) {
                return Err(violation("both a member and removed", identity));
            }
        }
        let is_stranger = |identity: &&Identity| members.of(identity).is_none();
        if let Some(stranger) = self.seen.iter().find(is_stranger) {
            return Err(violation("seen by no member", stranger));
        }
        if let Some(stranger) = self.version.entries().keys().find(is_stranger) {
            return Err(violation("a change counted for no member", stranger));
        }
        match self.reachability.named().find(is_stranger) {
            Some(stranger) => Err(violation("an observation of or by no member", stranger)),
            None => Ok(()),
        }
    }

    /// Whether the seen set contains only members. This is all that [`Self::check`] needs for a
    /// state whose content equals a valid one.
    #[must_use]
    pub fn is_seen_by_members(&self) -> bool {
        // Both are sorted.
        let mut members = self.members.keys();
        self.seen
            .iter()
            .all(|seen| members.any(|member| member == seen))
    }

    /// Adds a member, or merges it with the known one.
    fn take_member(&mut self, member: &Member) {
        let known = self.members.entry(member.identity.clone());
        known.or_insert_with(|| member.clone()).merge(member);
    }

    fn drop_traces_of(&mut self, identity: &Identity) {
        self.members.remove(identity);
        self.seen.remove(identity);
        self.version.prune(identity);
        self.reachability.remove(identity);
    }
}

fn violation(what: &'static str, member: &impl ToString) -> Violation {
    Violation {
        what,
        member: member.to_string(),
    }
}

#[cfg(test)]
mod tests;
