//! The state that members gossip, and what each of them derives from it.

use crate::trace::observation::NodeId;
use doyen_core::identity::Role;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// One incarnation at an address. Its order is the address order, which chooses the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MemberId {
    pub(super) node: NodeId,
    pub(super) incarnation: u32,
}

/// In a merge the later one wins. spark-jobserver never leaves gracefully and turns WeaklyUp off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Status {
    Joining,
    Up,
    Down,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) id: MemberId,
    pub(super) role: Role,
    pub(super) status: Status,
    /// The order of becoming Up; `None` before that.
    pub(super) up_number: Option<u32>,
}

impl Member {
    /// Sorts the oldest first.
    pub(super) fn age(&self) -> (u32, MemberId) {
        (self.up_number.unwrap_or(u32::MAX), self.id)
    }
}

/// What an observer says of a member. Without an observation it is reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Observation {
    Unreachable,
    /// A new incarnation has its address. This is never withdrawn.
    Terminated,
}

/// The observations of one member. Only that member changes them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Observations {
    version: u64,
    subjects: BTreeMap<MemberId, Observation>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Gossip {
    pub(super) members: BTreeMap<MemberId, Member>,
    /// The members that have seen this version.
    pub(super) seen: BTreeSet<MemberId>,
    pub(super) tombstones: BTreeSet<MemberId>,
    reachability: BTreeMap<MemberId, Observations>,
    /// A vector clock.
    version: BTreeMap<MemberId, u64>,
}

impl Gossip {
    /// Makes a new version after a change by this member.
    pub(super) fn changed_by(&mut self, member: MemberId) {
        *self.version.entry(member).or_default() += 1;
        self.seen = BTreeSet::from([member]);
    }

    pub(super) fn add(&mut self, id: MemberId, role: Role) {
        let member = Member {
            id,
            role,
            status: Status::Joining,
            up_number: None,
        };
        self.members.insert(id, member);
    }

    /// Moves a member to Up as the youngest.
    pub(super) fn promote(&mut self, id: MemberId) {
        let numbers = self.members.values().filter_map(|member| member.up_number);
        let next = numbers.max().unwrap_or(0) + 1;
        if let Some(member) = self.members.get_mut(&id) {
            (member.status, member.up_number) = (Status::Up, Some(next));
        }
    }

    pub(super) fn down(&mut self, id: MemberId) {
        if let Some(member) = self.members.get_mut(&id) {
            member.status = Status::Down;
        }
    }

    pub(super) fn remove(&mut self, id: MemberId) {
        self.tombstones.insert(id);
        self.members.remove(&id);
        self.reachability.remove(&id);
        for observations in self.reachability.values_mut() {
            observations.subjects.remove(&id);
        }
    }

    /// Records an observation, or withdraws one.
    pub(super) fn observe(&mut self, by: MemberId, subject: MemberId, what: Option<Observation>) {
        let observations = self.reachability.entry(by).or_default();
        observations.version += 1;
        match what {
            Some(what) => observations.subjects.insert(subject, what),
            None => observations.subjects.remove(&subject),
        };
    }

    /// Which version is newer; `None` if they are concurrent.
    pub(super) fn compare(&self, other: &Self) -> Option<Ordering> {
        if self.version == other.version {
            return Some(Ordering::Equal);
        }
        let includes = |newer: &Self, older: &Self| {
            let mut counts = older.version.iter();
            counts.all(|(id, count)| newer.version.get(id) >= Some(count))
        };
        if includes(self, other) {
            Some(Ordering::Greater)
        } else {
            includes(other, self).then_some(Ordering::Less)
        }
    }

    /// Merges two concurrent versions into one that nobody has seen.
    pub(super) fn merge(&self, other: &Self) -> Self {
        let mut merged = self.clone();
        merged.seen.clear();
        for theirs in other.members.values() {
            let ours = merged.members.entry(theirs.id).or_insert(*theirs);
            ours.status = ours.status.max(theirs.status);
            ours.up_number = ours.up_number.into_iter().chain(theirs.up_number).min();
        }
        for (observer, theirs) in &other.reachability {
            let ours = merged.reachability.entry(*observer).or_default();
            if theirs.version > ours.version {
                ours.clone_from(theirs);
            }
        }
        for (id, theirs) in &other.version {
            let ours = merged.version.entry(*id).or_default();
            *ours = (*ours).max(*theirs);
        }
        for removed in self.tombstones.union(&other.tombstones) {
            merged.remove(*removed);
        }
        merged
    }

    pub(super) fn status(&self, id: MemberId) -> Option<Status> {
        self.members.get(&id).map(|member| member.status)
    }

    pub(super) fn with_status(&self, status: Status) -> impl Iterator<Item = MemberId> {
        let members = self.members.values();
        members.filter_map(move |member| (member.status == status).then_some(member.id))
    }

    pub(super) fn observation(&self, by: MemberId, subject: MemberId) -> Option<Observation> {
        self.reachability.get(&by)?.subjects.get(&subject).copied()
    }

    /// The members that at least one observer cannot reach. No member is unreachable to itself.
    pub(super) fn unreachable(&self, viewer: MemberId) -> BTreeSet<MemberId> {
        let all = self.reachability.values();
        let subjects = all.flat_map(|observations| observations.subjects.keys().copied());
        subjects.filter(|subject| *subject != viewer).collect()
    }

    /// Whether every Up member has seen this version, and every unreachable one is Down. What a Down
    /// member has observed does not count.
    pub(super) fn is_converged(&self, viewer: MemberId) -> bool {
        let is_down = |id: MemberId| self.status(id) == Some(Status::Down);
        let observers = self.reachability.iter().filter(|(by, _)| !is_down(**by));
        let mut subjects = observers.flat_map(|(_, observations)| observations.subjects.keys());
        let mut up = self.with_status(Status::Up);
        subjects.all(|id| *id == viewer || is_down(*id)) && up.all(|id| self.seen.contains(&id))
    }

    /// The reachable Up member with the lowest address, or else such a Joining one.
    pub(super) fn leader(&self, viewer: MemberId) -> Option<MemberId> {
        let unreachable = self.unreachable(viewer);
        let joining = self.with_status(Status::Joining);
        let mut candidates = self.with_status(Status::Up).chain(joining);
        candidates.find(|id| !unreachable.contains(id))
    }

    /// The servers that have been Up, whatever their status is now.
    pub(super) fn servers(&self) -> impl Iterator<Item = &Member> {
        let members = self.members.values();
        members.filter(|member| member.role == Role::Server && member.up_number.is_some())
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::classic) const fn id(node: u16) -> MemberId {
        MemberId {
            node: NodeId(node),
            incarnation: 1,
        }
    }

    /// Up servers, the oldest first, that have all seen this version.
    fn cluster(size: u16) -> Gossip {
        let mut gossip = Gossip::default();
        for member in (0..size).map(id) {
            gossip.add(member, Role::Server);
            gossip.promote(member);
            gossip.seen.insert(member);
        }
        gossip
    }

    /// It does so until it or its observer is Down.
    #[test]
    fn unreachable_member_blocks_convergence() {
        let mut gossip = cluster(3);
        assert!(gossip.is_converged(id(1)));
        gossip.observe(id(2), id(0), Some(Observation::Unreachable));
        assert!(!gossip.is_converged(id(1)));
        assert_eq!(gossip.leader(id(1)), Some(id(1)));
        assert_eq!(gossip.leader(id(0)), Some(id(0)));
        for downed in [id(0), id(2)] {
            let mut gossip = gossip.clone();
            gossip.down(downed);
            assert!(gossip.is_converged(id(1)));
        }
    }

    #[test]
    fn merge_commutes_and_keeps_removals() {
        let mut left = cluster(4);
        let mut right = cluster(4);
        left.remove(id(3));
        left.down(id(2));
        left.changed_by(id(0));
        right.observe(id(1), id(3), Some(Observation::Unreachable));
        right.observe(id(1), id(2), Some(Observation::Unreachable));
        right.changed_by(id(1));
        assert_eq!(left.compare(&right), None);
        let merged = left.merge(&right);
        assert_eq!(merged, right.merge(&left));
        assert_eq!(merged.compare(&left), Some(Ordering::Greater));
        assert_eq!(right.compare(&merged), Some(Ordering::Less));
        assert_eq!(merged.status(id(3)), None);
        assert_eq!(merged.status(id(2)), Some(Status::Down));
        assert_eq!(merged.unreachable(id(0)), BTreeSet::from([id(2)]));
    }
}
