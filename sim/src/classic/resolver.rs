//! The split-brain resolver of spark-jobserver. Every server and driver runs one on its own view.
//!
//! Each unreachable member has a timer of `stable-after`. When the last one has expired:
//!
//! | the oldest is | this member is | decision |
//! | --- | --- | --- |
//! | alone | the oldest | shut down |
//! | alone | the second oldest | down the unreachable |
//! | not alone, and unreachable | any | shut down |
//! | not alone, and reachable | the oldest | down the unreachable |
//! | otherwise | | wait for another member to down them |
//!
//! "The oldest" is the oldest server, or the oldest driver if there is no server. "Alone" counts
//! drivers too.
//!
//! spark-jobserver cannot turn `down-if-alone` off. The model can, and then the oldest is never
//! alone.

use super::gossip::{Member, MemberId, Status};
use super::log::StopReason;
use super::settings::Settings;
use doyen_core::identity::Role;
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Down(BTreeSet<MemberId>),
    ShutDown(StopReason),
}

#[derive(Debug)]
pub(super) struct Resolver {
    me: MemberId,
    stable_after: Duration,
    down_if_alone: bool,
    /// Members as they were when they last became Up, unreachable or reachable. As in the original,
    /// joining and being downed change nothing here.
    members: BTreeMap<MemberId, Member>,
    timers: BTreeMap<MemberId, Time>,
    /// Members whose timer has expired.
    expired: BTreeSet<MemberId>,
    /// Members that another member is expected to down.
    pending: BTreeSet<MemberId>,
}

impl Resolver {
    pub(super) fn new(me: MemberId, settings: &Settings) -> Self {
        Self {
            me,
            stable_after: settings.stable_after,
            down_if_alone: settings.down_if_alone,
            members: BTreeMap::new(),
            timers: BTreeMap::new(),
            expired: BTreeSet::new(),
            pending: BTreeSet::new(),
        }
    }

    pub(super) fn up(&mut self, member: Member) {
        self.members.insert(member.id, member);
    }

    pub(super) fn unreachable(&mut self, now: Time, member: Member) {
        self.members.insert(member.id, member);
        if member.status != Status::Down {
            let deadline = now.after(self.stable_after);
            self.timers.entry(member.id).or_insert(deadline);
        }
    }

    pub(super) fn reachable(&mut self, member: Member) -> Option<Decision> {
        self.members.insert(member.id, member);
        self.forget(member.id);
        self.decide()
    }

    /// A server that has become the oldest downs those that its predecessor should have downed.
    pub(super) fn removed(&mut self, id: MemberId) -> Option<Decision> {
        self.members.remove(&id);
        self.forget(id);
        let oldest = *self.by_seniority().first()?;
        let is_mine = oldest.id == self.me && oldest.role == Role::Server;
        (is_mine && !self.pending.is_empty()).then(|| Decision::Down(take(&mut self.pending)))
    }

    pub(super) fn handle_timeout(&mut self, now: Time) -> Option<Decision> {
        if self.next_timeout()? > now {
            return None;
        }
        let due = self.timers.iter().filter(|(_, deadline)| **deadline <= now);
        self.expired.extend(due.map(|(id, _)| *id));
        self.timers.retain(|_, deadline| *deadline > now);
        self.decide()
    }

    pub(super) fn next_timeout(&self) -> Option<Time> {
        self.timers.values().copied().min()
    }

    fn forget(&mut self, id: MemberId) {
        self.timers.remove(&id);
        self.expired.remove(&id);
        self.pending.remove(&id);
    }

    fn decide(&mut self) -> Option<Decision> {
        if !self.timers.is_empty() || self.expired.is_empty() {
            return None;
        }
        let ranking = self.by_seniority();
        let oldest = ranking.first()?.id;
        let responsible = if self.down_if_alone && self.is_alone(oldest) {
            if oldest == self.me {
                return Some(Decision::ShutDown(StopReason::OldestAlone));
            }
            ranking.get(1).map(|second| second.id)
        } else if self.expired.contains(&oldest) {
            return Some(Decision::ShutDown(StopReason::WithoutOldest));
        } else {
            Some(oldest)
        };
        if responsible == Some(self.me) {
            return Some(Decision::Down(take(&mut self.expired)));
        }
        self.pending.extend(&self.expired);
        None
    }

    /// Servers by age, then drivers by age.
    fn by_seniority(&self) -> Vec<Member> {
        let mut members: Vec<Member> = self.members.values().copied().collect();
        members.sort_by_key(|member| (member.role != Role::Server, member.age()));
        members
    }

    /// Whether the oldest is on one side and every other member on the other.
    fn is_alone(&self, oldest: MemberId) -> bool {
        let is_healthy = |member: &Member| {
            member.status != Status::Down
                && !self.expired.contains(&member.id)
                && !self.pending.contains(&member.id)
        };
        let is_on_my_side = |member: &Member| (member.id == oldest) == (self.me == oldest);
        let mut members = self.members.values();
        self.members.len() <= 1 || members.all(|member| is_healthy(member) == is_on_my_side(member))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::classic::gossip::tests::id;
    use doyen_core::config::Config;

    const AFTER: Time = Time::from_millis(20_000);

    /// The resolver of member `me` in a cluster like "ssd": servers and drivers, the oldest first.
    fn resolver(cluster: &str, me: u16) -> Resolver {
        let mut resolver = Resolver::new(id(me), &Settings::of(&Config::new(Vec::new())));
        for (node, letter) in (0..).zip(cluster.chars()) {
            let role = match letter {
                's' => Role::Server,
                _ => Role::Driver,
            };
            resolver.up(Member {
                id: id(node),
                role,
                status: Status::Up,
                up_number: Some(u32::from(node)),
            });
        }
        resolver
    }

    fn lose(resolver: &mut Resolver, now: Time, node: u16) {
        resolver.unreachable(now, resolver.members[&id(node)]);
    }

    fn down(nodes: &[u16]) -> Option<Decision> {
        Some(Decision::Down(nodes.iter().copied().map(id).collect()))
    }

    #[test]
    fn decisions_match_spark_jobserver() {
        let alone = Some(Decision::ShutDown(StopReason::OldestAlone));
        let loses = Some(Decision::ShutDown(StopReason::WithoutOldest));
        let rows: [(&str, u16, &[u16], Option<Decision>); 11] = [
            ("ssddd", 0, &[2, 3], down(&[2, 3])),
            ("ssddd", 1, &[2], None),
            ("ssddd", 1, &[0], down(&[0])),
            ("ssddd", 2, &[0], None),
            ("ssddd", 1, &[0, 2], loses),
            ("ssddd", 0, &[1, 2, 3, 4], alone.clone()),
            ("ss", 0, &[1], alone),
            ("ss", 1, &[0], down(&[0])),
            ("dsd", 1, &[0], down(&[0])),
            ("dsd", 0, &[1], down(&[1])),
            ("ddd", 0, &[2], down(&[2])),
        ];
        for (cluster, me, lost, decision) in rows {
            let mut resolver = resolver(cluster, me);
            for node in lost {
                lose(&mut resolver, Time::ZERO, *node);
            }
            assert_eq!(resolver.handle_timeout(Time::from_millis(19_999)), None);
            let row = format!("{cluster}: {me} loses {lost:?}");
            assert_eq!(resolver.handle_timeout(AFTER), decision, "{row}");
        }
    }

    #[test]
    fn waits_for_last_timer() {
        let mut resolver = resolver("sss", 0);
        lose(&mut resolver, Time::ZERO, 1);
        lose(&mut resolver, Time::from_millis(5_000), 2);
        assert_eq!(resolver.handle_timeout(AFTER), None);
        assert_eq!(resolver.reachable(resolver.members[&id(2)]), down(&[1]));
    }

    #[test]
    fn next_oldest_downs_pending_members() {
        let mut resolver = resolver("ssdd", 1);
        lose(&mut resolver, Time::ZERO, 2);
        assert_eq!(resolver.handle_timeout(AFTER), None);
        assert_eq!(resolver.removed(id(0)), down(&[2]));
    }
}
