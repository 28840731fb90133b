//! The state of membership that members exchange.
//!
//! States of one generation form a lattice: [`Gossip::merge`] is commutative, associative and
//! idempotent, and a state only grows, as do statuses in their order of priority. So it does not
//! matter in which order gossip arrives, how often, or through which members.
//!
//! Unlike in Akka, the roster decides who is a member. So a member that only one of two states
//! contains is dropped only for a tombstone, not for being `Down` or `Exiting`, which would make
//! merging depend on its order.

mod member;
mod reachability;
mod tombstones;
mod version;

pub use member::{Member, Status};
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
    /// The least upper bound of two states, which must have the same roster.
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
        for member in other.members.values() {
            merged.take_member(member);
        }
        merged.version.merge(&other.version);
        merged.reachability.merge(&other.reachability);
        let removed = &merged.tombstones;
        let stays = |one: &Identity| !removed.contains(one);
        merged.members.retain(|one, _| stays(one));
        merged.version.retain(stays);
        merged.reachability.retain(stays);
        let equal = [self, other].map(|side| side.content_equals(&merged));
        for (side, equal) in [self, other].into_iter().zip(equal) {
            planted!(SeenMergedBlindly => let equal = true);
            if equal {
                merged.seen.extend(side.seen.iter().cloned());
            }
        }
        merged.seen.retain(|one| merged.members.contains_key(one));
        (merged, Relation::of(equal[0], equal[1]))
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
            .filter(|one| !first && !self.roster.lists(one))
            .map(|one| &one.address)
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
        let mut places = listed.iter().enumerate();
        if places.any(|(place, one)| listed.iter().take(place).any(|other| other == one)) {
            return Err(violation("a roster lists an incarnation twice", &"roster"));
        }
        for (identity, member) in &self.members {
            if *identity != member.identity {
                return Err(violation("a member lies under another's name", identity));
            }
            if self.roster.lists(identity) != member.status.is_listed() {
                return Err(violation("status and roster disagree", identity));
            }
            if self.tombstones.contains(identity) {
                return Err(violation("both a member and removed", identity));
            }
        }
        let seen = self.stranger(self.seen.iter());
        let seen = seen.map(|one| ("seen by no member", one));
        let counted = || self.stranger(self.version.entries().keys());
        let counted = || counted().map(|one| ("a change counted for no member", one));
        let mut named = self.reachability.named();
        let mut named = || named.find(|one| !self.members.contains_key(*one));
        let named = || named().map(|one| ("an observation of or by no member", one));
        let is_stranger = |one: &&Identity| !self.members.contains_key(*one);
        let listed = || listed.iter().find(is_stranger);
        let listed = || listed().map(|one| ("a listed server is no member", one));
        match seen.or_else(counted).or_else(named).or_else(listed) {
            Some((what, one)) => Err(violation(what, one)),
            None => Ok(()),
        }
    }

    /// Whether the seen set contains only members. This is all that [`Self::check`] needs for a
    /// state whose content equals a valid one.
    #[must_use]
    pub fn is_seen_by_members(&self) -> bool {
        self.stranger(self.seen.iter()).is_none()
    }

    /// The first non-member in `all`, which must be sorted.
    fn stranger<'a>(&self, mut all: impl Iterator<Item = &'a Identity>) -> Option<&'a Identity> {
        let mut members = self.members.keys();
        all.find(|one| members.find(|member| *member >= *one) != Some(*one))
    }

    /// Adds a member, or raises it to the status of higher priority. The version
    /// text is unknown (empty) when a member is first known from the roster.
    fn take_member(&mut self, member: &Member) {
        let known = self.members.entry(member.identity.clone());
        let known = known.or_insert_with(|| member.clone());
        known.status = known.status.max(member.status);
        if member.version > known.version {
            known.version.clone_from(&member.version);
        }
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
