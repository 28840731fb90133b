//! What one server knows of the membership, and how it changes.
//!
//! | [`Status`] | on | next |
//! |---|---|---|
//! | unknown | its `Join` arrives ([`Membership::add_joining`]), or gossip reports it | `Joining` |
//! | unknown, `Joining` | a roster with it is read ([`Membership::adopt`]), or gossiped | `Up` |
//! | `Joining` | it stops asking, or its generation passes (`downing::joiners`) | removed |
//! | `Joining` | another incarnation of its address, or a full roster, takes its place | removed |
//! | `Up` | it begins to leave ([`Membership::set_leaving`]), or gossip says so | `Leaving` |
//! | `Leaving` | it has drained and handed over ([`Membership::set_exiting`]), or gossip says so | `Exiting` |
//! | `Up`, `Leaving`, `Exiting` | a roster without it is read or gossiped: it has left, was downed, or was replaced | removed |
//!
//! A status never goes back: of two, a merge keeps the later. An unreachable member keeps its status.
//! `WeaklyUp` and `Down` exist on the wire, but nothing sets them. Gossip never removes its receiver: a
//! server learns of its own removal from the store.
//!
//! A removed incarnation has a tombstone, which keeps gossip from adding it again. Tombstones do not
//! bar admission to the roster: the generation that a `Join` names does (F2). So a joiner that was taken
//! for gone can still be admitted, and a removed member cannot.
//!
//! The roster in the store decides which members are `Up`; gossip spreads it (rules R1, R2). No
//! change waits for convergence. Gossip can delay a decision, but never makes one.
//!
//! # Rules
//!
//! **R2** The leader is the oldest member that is reachable and has the store, in a server's own
//! view. Several leaders at once are harmless. Gossip carries the generation, and state of a lower
//! generation is never merged. A member that is missing from the view counts as unreachable.

use crate::gossip::{Gossip, MEMBERS_MAX, Relation};
use crate::gossip::{Member, Status};
use crate::identity::Identity;
use crate::planted::planted;
use crate::records::cluster::Roster;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The membership as one server knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    me: Identity,
    /// Shared with senders and readers; copied on write.
    gossip: Arc<Gossip>,
}

/// The result of receiving a peer's gossip.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Received {
    /// Our state changed. Changes of the seen set do not count, so check
    /// [`Membership::is_converged`] whatever this says.
    pub changed: bool,
    /// The sender lacks something, and should be sent our state.
    pub reply: bool,
    /// The sender's generation is higher than ours was. Set even if its state was dropped for not
    /// containing this server: the roster in the store may show that this server was downed (rule
    /// R6).
    pub newer_roster: bool,
}

/// Why the cluster has not converged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Blocker {
    /// It has not seen the current state.
    HasNotSeen,
    /// A member reports it unreachable.
    Unreachable,
}

impl Membership {
    /// The membership of a starting server, which knows only itself, as `Joining`.
    #[must_use]
    pub fn new(me: Identity, version: String) -> Self {
        let myself = Member {
            identity: me.clone(),
            status: Status::Joining,
            version,
        };
        let mut gossip = Gossip::default();
        gossip.members.insert(me.clone(), myself);
        let gossip = Arc::new(gossip);
        let mut membership = Self { me, gossip };
        membership.mark_change();
        membership
    }

    /// Merges a peer's state (rule R2).
    ///
    /// | the first that holds of the state | result |
    /// |---|---|
    /// | it is for another incarnation, or invalid | dropped |
    /// | it has an older generation | dropped, and answered |
    /// | it lacks the sender or this server, or we ourselves report the sender unreachable | dropped |
    /// | it has a later generation | merged |
    /// | it has another roster of our generation, or we do not know the sender | dropped |
    /// | anything else | merged |
    ///
    /// A merge that would exceed [`MEMBERS_MAX`] is dropped too.
    pub fn receive(&mut self, from: &Identity, to: &Identity, gossip: &Arc<Gossip>) -> Received {
        if Arc::ptr_eq(gossip, &self.gossip) {
            // This is our own state: nodes in one process share it once they agree.
            return Received::default();
        }
        // An idle cluster gossips an equal state every second.
        let relation = self.gossip.compare(gossip);
        let equal = relation == Relation::Same;
        let is_valid = || (equal && gossip.is_seen_by_members()) || gossip.check().is_ok();
        if *to != self.me || !is_valid() {
            return Received::default();
        }
        let mine = self.gossip.roster.generation;
        let theirs = gossip.roster.generation;
        if theirs < mine {
            return Received {
                reply: true,
                ..Received::default()
            };
        }
        let newer_roster = theirs > mine;
        let dropped = Received {
            newer_roster,
            ..Received::default()
        };
        let table = &self.gossip.reachability;
        let is_ignored = !gossip.members.contains_key(from)
            || !gossip.members.contains_key(&self.me)
            || table.says_unreachable(&self.me, from);
        if is_ignored {
            return dropped;
        }
        if newer_roster {
            return self.merge_newer_generation(gossip);
        }
        // Different rosters of one generation come from different stores: drop the state (R1).
        if gossip.roster != self.gossip.roster || !self.gossip.members.contains_key(from) {
            return dropped;
        }
        if equal {
            return self.merge_seen_sets(gossip);
        }
        self.merge_same_generation(gossip, relation)
    }

    /// Adopts a roster if its generation is higher than ours; returns whether it was.
    ///
    /// Its members become `Up` unless they have a later status. Former members, this server
    /// included, are removed permanently. See [`Gossip::take_roster`] for joining members.
    ///
    /// Other joiners are removed as far as the state would exceed [`MEMBERS_MAX`]. A joiner does not
    /// adopt a roster that leaves no room for itself.
    pub fn adopt(&mut self, roster: &Roster) -> bool {
        if roster.generation <= self.gossip.roster.generation {
            return false;
        }
        let joins = self.status(&self.me) == Some(Status::Joining) && !roster.lists(&self.me);
        if joins && roster.listed.len() >= MEMBERS_MAX {
            return false;
        }
        self.state().take_roster(roster, &BTreeSet::new());
        let surplus = self.gossip.members.len().saturating_sub(MEMBERS_MAX);
        let known = self.gossip.members.keys();
        let joiners = known.filter(|member| !roster.lists(member) && **member != self.me);
        for joiner in joiners.take(surplus).cloned().collect::<Vec<_>>() {
            self.state().remove(&joiner, roster.generation);
        }
        self.mark_change();
        true
    }

    /// Adds a joiner; returns whether it is new. One with a tombstone is not added, nor is
    /// a joiner that would exceed [`MEMBERS_MAX`].
    ///
    /// An older incarnation of the same address is removed if it was still joining. If it is in the
    /// roster, it stays until the roster replaces it (rule F2).
    pub fn add_joining(&mut self, identity: &Identity, version: &str) -> bool {
        let known = self.gossip.members.contains_key(identity);
        if known || self.gossip.tombstones.contains(identity) {
            return false;
        }
        let members = self.gossip.members.values();
        let replaced = members.filter(|member| {
            !member.status.is_listed() && member.identity.address == identity.address
        });
        let replaced: Vec<Identity> = replaced.map(|member| member.identity.clone()).collect();
        if self.gossip.members.len() - replaced.len() >= MEMBERS_MAX {
            return false;
        }
        for older in replaced {
            let generation = self.gossip.roster.generation;
            self.state().remove(&older, generation);
        }
        let member = Member {
            identity: identity.clone(),
            status: Status::Joining,
            version: version.to_owned(),
        };
        self.state().members.insert(identity.clone(), member);
        self.mark_change();
        true
    }

    /// Permanently removes a joiner that disappeared before it was admitted; returns whether there
    /// was one. The roster in the store decides whether it was admitted after all.
    pub fn remove_joining(&mut self, identity: &Identity) -> bool {
        if self.status(identity).is_none_or(Status::is_listed) {
            return false;
        }
        let generation = self.gossip.roster.generation;
        self.state().remove(identity, generation);
        self.mark_change();
        true
    }

    /// Marks an `Up` member as `Leaving`; returns whether its status changed.
    pub fn set_leaving(&mut self, identity: &Identity) -> bool {
        self.advance(identity, Status::Up, Status::Leaving)
    }

    /// Marks a `Leaving` member as ready for removal; returns whether its status changed.
    pub fn set_exiting(&mut self, identity: &Identity) -> bool {
        self.advance(identity, Status::Leaving, Status::Exiting)
    }

    /// Records whether this server can reach `subject`; returns whether that changed the state.
    /// Observations of this server itself, and of or by non-members, are ignored.
    pub fn observe(&mut self, subject: &Identity, reachable: bool) -> bool {
        let table = &self.gossip.reachability;
        if table.says_unreachable(&self.me, subject) != reachable {
            return false;
        }
        let members = &self.gossip.members;
        if *subject == self.me
            || [subject, &self.me]
                .iter()
                .any(|member| !members.contains_key(*member))
        {
            return false;
        }
        let me = self.me.clone();
        self.state().reachability.observe(&me, subject, reachable);
        self.mark_change();
        true
    }

    /// The state to send. A caller that keeps the `Arc` can detect any change by comparing
    /// pointers.
    #[must_use]
    pub const fn gossip(&self) -> &Arc<Gossip> {
        &self.gossip
    }

    /// The members, in the order of their identities.
    #[must_use]
    pub fn members(&self) -> &BTreeMap<Identity, Member> {
        &self.gossip.members
    }

    /// The status of a member; `None` for a non-member.
    #[must_use]
    pub fn status(&self, identity: &Identity) -> Option<Status> {
        let member = self.gossip.members.get(identity);
        member.map(|member| member.status)
    }

    /// The other members that at least one member reports unreachable. For reports about this
    /// server, see [`Self::observers_of`].
    #[must_use]
    pub fn unreachable(&self) -> BTreeSet<Identity> {
        let mut unreachable = self.gossip.reachability.unreachable();
        unreachable.remove(&self.me);
        unreachable
    }

    /// Whether [`Self::unreachable`] would return any member.
    pub(super) fn has_unreachable(&self) -> bool {
        let rows = self.gossip.reachability.rows().values();
        rows.flat_map(|row| &row.unreachable)
            .any(|subject| *subject != self.me)
    }

    /// Whether at least one member reports `subject` unreachable; always false for this server.
    #[must_use]
    pub fn is_unreachable(&self, subject: &Identity) -> bool {
        let mut rows = self.gossip.reachability.rows().values();
        *subject != self.me && rows.any(|row| row.unreachable.contains(subject))
    }

    /// The members that report `subject` unreachable.
    #[must_use]
    pub fn observers_of(&self, subject: &Identity) -> BTreeSet<Identity> {
        self.gossip.reachability.observers_of(subject)
    }

    /// Whether all required members have seen this state, as far as this server knows. Nothing
    /// waits for convergence; a removed server never converges.
    #[must_use]
    pub fn is_converged(&self) -> bool {
        self.gossip.members.contains_key(&self.me) && self.blocking().next().is_none()
    }

    /// The members that keep the cluster from converging, and why.
    #[must_use]
    pub fn blockers(&self) -> BTreeMap<Identity, Blocker> {
        let blocking = self.blocking();
        blocking
            .map(|(member, why)| (member.clone(), why))
            .collect()
    }

    fn blocking(&self) -> impl Iterator<Item = (&Identity, Blocker)> {
        let members = &self.gossip.members;
        let has_member = members
            .values()
            .any(|member| matches!(member.status, Status::Up | Status::Leaving));
        members.iter().filter_map(move |(identity, member)| {
            let (must_see, may_be_silent) = match member.status {
                Status::Up | Status::Leaving => (true, false),
                // Until there is a first member, the joiners have to agree.
                Status::Joining | Status::WeaklyUp => (!has_member, false),
                Status::Exiting | Status::Down => (false, true),
            };
            if !may_be_silent && *identity != self.me && self.is_reported_unreachable(identity) {
                Some((identity, Blocker::Unreachable))
            } else if must_see && !self.gossip.seen.contains(identity) {
                Some((identity, Blocker::HasNotSeen))
            } else {
                None
            }
        })
    }

    /// Whether an observer that is not `Down` reports `subject` unreachable. `Down` observers do
    /// not count for convergence.
    fn is_reported_unreachable(&self, subject: &Identity) -> bool {
        self.gossip
            .reachability
            .rows()
            .iter()
            .any(|(observer, row)| {
                row.unreachable.contains(subject) && self.status(observer) != Some(Status::Down)
            })
    }

    /// Merges a state with a later roster.
    fn merge_newer_generation(&mut self, theirs: &Gossip) -> Received {
        let mut mine = (*self.gossip).clone();
        let asked_since = theirs.members.keys().cloned().collect();
        mine.take_roster(&theirs.roster, &asked_since);
        let merged = mine.merge(theirs);
        let sender_has_all = merged.content_equals(theirs);
        if merged.members.len() > MEMBERS_MAX {
            return Received {
                newer_roster: true,
                ..Received::default()
            };
        }
        let reply = !sender_has_all || !theirs.seen.contains(&self.me);
        self.gossip = Arc::new(merged);
        if sender_has_all {
            self.mark_seen();
        } else {
            // The merged state differs from the sender's, so it counts as a local change.
            self.mark_change();
        }
        Received {
            changed: true,
            reply,
            newer_roster: true,
        }
    }

    /// Merges an equal state, in which only the seen set can differ.
    fn merge_seen_sets(&mut self, theirs: &Arc<Gossip>) -> Received {
        let knows_me = theirs.seen.contains(&self.me);
        if knows_me && theirs.seen.is_superset(&self.gossip.seen) {
            // Nodes in the same process share one allocation.
            self.gossip = theirs.clone();
        } else {
            if !theirs.seen.is_subset(&self.gossip.seen) {
                self.state().seen.extend(theirs.seen.iter().cloned());
            }
            self.mark_seen();
        }
        Received {
            reply: !knows_me,
            ..Received::default()
        }
    }

    /// Merges a different state with the same roster. Mostly one of the two includes the other.
    fn merge_same_generation(&mut self, theirs: &Arc<Gossip>, compared: Relation) -> Received {
        planted!(SeenMergedBlindly => let compared = Relation::Concurrent);
        let mut relation = compared;
        if compared == Relation::Before {
            self.gossip = theirs.clone();
        } else if compared == Relation::Concurrent {
            let (merged, actual) = self.gossip.union(theirs);
            relation = actual;
            if merged.members.len() > MEMBERS_MAX {
                return Received::default();
            }
            self.gossip = Arc::new(merged);
        }
        self.mark_seen();
        let (changed, reply) = match relation {
            Relation::Same => (false, !theirs.seen.contains(&self.me)),
            Relation::Before => (true, !theirs.seen.contains(&self.me)),
            Relation::After => (false, true),
            Relation::Concurrent => (true, true),
        };
        Received {
            changed,
            reply,
            newer_roster: false,
        }
    }

    fn advance(&mut self, identity: &Identity, from: Status, to: Status) -> bool {
        if self.status(identity) != Some(from) {
            return false;
        }
        if let Some(member) = self.state().members.get_mut(identity) {
            member.status = to;
        }
        self.mark_change();
        true
    }

    /// Records a local change, which no other member has seen yet.
    fn mark_change(&mut self) {
        let me = self.me.clone();
        let state = self.state();
        let seen = BTreeSet::new();
        planted!(SeenNotCleared => let seen = state.seen.clone());
        state.seen = seen;
        if state.members.contains_key(&me) {
            state.version.increment(&me);
        }
        self.mark_seen();
        debug_assert_eq!(self.gossip.check(), Ok(()));
    }

    fn mark_seen(&mut self) {
        let known = self.gossip.seen.contains(&self.me);
        if !known && self.gossip.members.contains_key(&self.me) {
            let me = self.me.clone();
            self.state().seen.insert(me);
        }
    }

    /// The state for writing; it is copied first if it is shared.
    fn state(&mut self) -> &mut Gossip {
        Arc::make_mut(&mut self.gossip)
    }
}

#[cfg(test)]
mod tests;
