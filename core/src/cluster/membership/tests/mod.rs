//! Scenarios and properties of one server's membership.

use super::*;
use crate::identity::{Address, Incarnation};
use crate::records::cluster::Generation;

mod histories;
mod rare;
mod receiving;

fn identity_of(port: u16, incarnation: u64) -> Identity {
    Identity::new(Address::new("h", port), Incarnation(incarnation))
}

fn id(port: u16) -> Identity {
    identity_of(port, 1)
}

fn roster(generation: u64, in_roster: &[Identity]) -> Roster {
    Roster {
        generation: Generation(generation),
        listed: in_roster.to_vec(),
    }
}

/// Servers that send each other their states, and reply when asked to.
#[derive(Default)]
struct Cluster {
    servers: BTreeMap<Identity, Membership>,
    messages: usize,
}

impl Cluster {
    /// Servers 1 to `count`, all members, with equal states.
    fn of(count: u16) -> Self {
        let in_roster: Vec<Identity> = (1..=count).map(id).collect();
        let mut cluster = Self::default();
        for member in &in_roster {
            cluster.start(member);
            cluster.at(member).adopt(&roster(5, &in_roster));
        }
        cluster.settle();
        cluster
    }

    fn start(&mut self, identity: &Identity) {
        let server = Membership::new(identity.clone(), "1".to_owned());
        self.servers.insert(identity.clone(), server);
    }

    fn at(&mut self, identity: &Identity) -> &mut Membership {
        self.servers.get_mut(identity).expect("it runs")
    }

    fn send(&mut self, from: &Identity, to: &Identity) {
        let mut next = Some((from.clone(), to.clone()));
        let mut replies = 0;
        while let Some((from, to)) = next.take() {
            let gossip = self.at(&from).gossip().clone();
            let Some(receiver) = self.servers.get_mut(&to) else {
                continue;
            };
            self.messages += 1;
            let received = receiver.receive(&from, &to, &gossip);
            assert_eq!(receiver.gossip().check(), Ok(()));
            if received.reply {
                next = Some((to, from));
            }
            replies += 1;
            assert!(replies <= 4, "endless replies");
        }
    }

    /// `from` sends its state to every member that it knows.
    fn tell(&mut self, from: &Identity) {
        let members: Vec<Identity> = self.at(from).members().keys().cloned().collect();
        for to in members.iter().filter(|to| *to != from) {
            self.send(from, to);
        }
    }

    /// Two rounds in which every server sends its state to every other.
    fn settle(&mut self) {
        let running: Vec<Identity> = self.servers.keys().cloned().collect();
        for from in running.iter().chain(&running) {
            self.tell(from);
        }
    }

    #[track_caller]
    fn expect_agreed(&self) {
        let mut servers = self.servers.values();
        let first = servers.next().expect("one runs");
        assert!(first.is_converged(), "blocked by {:?}", first.blockers());
        for other in servers {
            assert_eq!(other.gossip(), first.gossip());
        }
    }
}

#[test]
fn joiner_is_up_once_admitted() {
    let mut cluster = Cluster::of(1);
    let joiner = id(2);
    cluster.start(&joiner);
    assert!(cluster.at(&id(1)).add_joining(&joiner, "2"));
    cluster.send(&id(1), &joiner);
    cluster.expect_agreed();
    assert_eq!(cluster.at(&joiner).status(&joiner), Some(Status::Joining));
    cluster
        .at(&id(1))
        .adopt(&roster(6, &[id(1), joiner.clone()]));
    cluster.send(&id(1), &joiner);
    assert_eq!(cluster.at(&joiner).status(&joiner), Some(Status::Up));
    cluster.expect_agreed();
    // NodeUp: joining again when Up is no event.
    assert!(!cluster.at(&id(1)).add_joining(&joiner, "2"));
    let known = &cluster.at(&id(1)).members()[&joiner];
    assert_eq!(known.version, "2");
}

#[test]
fn gossip_for_others_is_dropped() {
    let mut cluster = Cluster::of(2);
    let state = cluster.at(&id(1)).gossip().clone();
    let receiver = cluster.at(&id(2));
    let before = receiver.clone();
    // For the former incarnation of this address.
    assert_eq!(
        receiver.receive(&id(1), &identity_of(2, 9), &state),
        Received::default()
    );
    // From a non-member.
    assert_eq!(
        receiver.receive(&id(7), &id(2), &state),
        Received::default()
    );
    // Invalid: seen by a non-member.
    let mut bad = (*state).clone();
    bad.seen.insert(id(7));
    assert_eq!(
        receiver.receive(&id(1), &id(2), &Arc::new(bad)),
        Received::default()
    );
    assert_eq!(*receiver, before);
}

#[test]
fn conflicting_rosters_are_never_merged() {
    // Rule R1.
    let mut cluster = Cluster::of(2);
    let mut stranger = Membership::new(id(1), "1".to_owned());
    stranger.adopt(&roster(5, &[id(2), id(1)]));
    let received = cluster
        .at(&id(2))
        .receive(&id(1), &id(2), &stranger.gossip().clone());
    assert_eq!(received, Received::default());
}

#[test]
fn lower_generation_is_answered_not_merged() {
    // Rule R2.
    let mut cluster = Cluster::of(3);
    cluster.at(&id(1)).adopt(&roster(6, &[id(1), id(2)]));
    let before = cluster.at(&id(1)).clone();
    let old = cluster.at(&id(3)).gossip().clone();
    let received = cluster.at(&id(1)).receive(&id(3), &id(1), &old);
    assert_eq!(
        received,
        Received {
            reply: true,
            ..Received::default()
        }
    );
    assert_eq!(*cluster.at(&id(1)), before);
    // The removed server merges nothing of the reply, but learns that the roster changed (R6).
    let answer = cluster.at(&id(1)).gossip().clone();
    let received = cluster.at(&id(3)).receive(&id(1), &id(3), &answer);
    assert_eq!(
        received,
        Received {
            newer_roster: true,
            ..Received::default()
        }
    );
    assert_eq!(cluster.at(&id(3)).status(&id(3)), Some(Status::Up));
}

#[test]
fn downed_server_is_no_member() {
    let mut cluster = Cluster::of(3);
    let left_out = cluster.at(&id(3));
    assert!(left_out.adopt(&roster(6, &[id(1), id(2)])));
    assert!(!left_out.adopt(&roster(6, &[id(1), id(2)])));
    assert!(!left_out.adopt(&roster(5, &[id(1), id(2), id(3)])));
    assert_eq!(left_out.status(&id(3)), None);
    assert!(!left_out.is_converged() && !left_out.gossip().seen.contains(&id(3)));
    assert!(!left_out.add_joining(&id(3), "1") && !left_out.observe(&id(1), false));
}

#[test]
fn lagging_peer_revives_no_member() {
    // Rule F2. Server 2 lags with 3 as Leaving.
    let mut cluster = Cluster::of(3);
    cluster.at(&id(2)).set_leaving(&id(3));
    cluster.at(&id(1)).adopt(&roster(6, &[id(1), id(2)]));
    cluster.servers.remove(&id(3));
    cluster.settle();
    cluster.expect_agreed();
    assert_eq!(cluster.at(&id(2)).status(&id(3)), None);
    assert!(!cluster.at(&id(2)).add_joining(&id(3), "1"), "a late Join");
    // A removed joiner is not brought back by a member that still knows it.
    cluster.at(&id(1)).add_joining(&id(4), "1");
    cluster.tell(&id(1));
    cluster.at(&id(1)).remove_joining(&id(4));
    cluster.send(&id(2), &id(1));
    cluster.settle();
    cluster.expect_agreed();
    assert_eq!(cluster.at(&id(1)).status(&id(4)), None);
}

#[test]
fn leaving_then_exiting() {
    let mut cluster = Cluster::of(3);
    assert!(
        !cluster.at(&id(1)).set_exiting(&id(3)),
        "not before Leaving"
    );
    assert!(cluster.at(&id(1)).set_leaving(&id(3)));
    assert!(!cluster.at(&id(1)).set_leaving(&id(3)));
    cluster.settle();
    cluster.expect_agreed();
    assert!(cluster.at(&id(3)).set_exiting(&id(3)));
    cluster.servers.remove(&id(2));
    cluster.settle();
    assert_eq!(cluster.at(&id(1)).status(&id(3)), Some(Status::Exiting));
    // An `Exiting` member need not have seen the state; 2 must.
    let blockers = cluster.at(&id(1)).blockers();
    assert_eq!(blockers, BTreeMap::from([(id(2), Blocker::HasNotSeen)]));
    cluster.at(&id(1)).adopt(&roster(6, &[id(1), id(2)]));
    assert_eq!(cluster.at(&id(1)).status(&id(3)), None);
}

#[test]
fn unreachable_member_blocks_convergence() {
    // After Akka's ConvergenceSpec.
    let mut cluster = Cluster::of(3);
    cluster.servers.remove(&id(3));
    cluster.at(&id(1)).observe(&id(3), false);
    cluster.settle();
    for member in [id(1), id(2)] {
        let server = cluster.at(&member);
        assert_eq!(server.unreachable(), BTreeSet::from([id(3)]));
        assert_eq!(server.observers_of(&id(3)), BTreeSet::from([id(1)]));
        assert_eq!(server.members().len(), 3);
        assert_eq!(server.gossip().seen, BTreeSet::from([id(1), id(2)]));
        assert!(!server.is_converged());
        assert_eq!(
            server.blockers(),
            BTreeMap::from([(id(3), Blocker::Unreachable)])
        );
    }
    // The roster does not wait for it (R1).
    cluster.at(&id(2)).adopt(&roster(6, &[id(1), id(2)]));
    cluster.settle();
    cluster.expect_agreed();
}

#[test]
fn mutually_unreachable_pair_heals() {
    // After Akka's SurviveNetworkInstabilitySpec: only the own row blocks gossip.
    let mut cluster = Cluster::of(3);
    cluster.at(&id(1)).observe(&id(2), false);
    cluster.at(&id(2)).observe(&id(1), false);
    cluster.settle();
    let unreachable = cluster.at(&id(3)).unreachable();
    assert_eq!(unreachable, BTreeSet::from([id(1), id(2)]));
    cluster.at(&id(1)).observe(&id(2), true);
    cluster.at(&id(2)).observe(&id(1), true);
    cluster.settle();
    cluster.expect_agreed();
}

#[test]
fn removed_observer_loses_its_reports() {
    // Only 3 reported 2 unreachable, and then died.
    let mut cluster = Cluster::of(3);
    cluster.at(&id(3)).observe(&id(2), false);
    cluster.settle();
    cluster.servers.remove(&id(3));
    assert!(!cluster.at(&id(1)).is_converged());
    cluster.at(&id(1)).adopt(&roster(6, &[id(1), id(2)]));
    cluster.settle();
    cluster.expect_agreed();
    assert!(cluster.at(&id(1)).unreachable().is_empty());
}

#[test]
fn different_seen_sets_are_exchanged() {
    // 2 and 3 got the same state from 1, which then falls silent.
    let mut cluster = Cluster::of(3);
    cluster.at(&id(1)).set_leaving(&id(1));
    let state = cluster.at(&id(1)).gossip().clone();
    for to in [id(2), id(3)] {
        let received = cluster.at(&to).receive(&id(1), &to, &state);
        assert!(received.changed && received.reply);
    }
    assert!(!cluster.at(&id(2)).is_converged());
    cluster.send(&id(3), &id(2));
    assert!(cluster.at(&id(2)).is_converged() && cluster.at(&id(3)).is_converged());
}

#[test]
fn change_costs_two_messages_per_member() {
    for count in [2, 3, 5, 16] {
        let mut cluster = Cluster::of(count);
        cluster.messages = 0;
        cluster.at(&id(1)).set_leaving(&id(1));
        cluster.tell(&id(1));
        assert!(cluster.at(&id(1)).is_converged());
        assert!(cluster.messages <= 2 * usize::from(count));
        cluster.settle();
        cluster.expect_agreed();
        cluster.messages = 0;
        cluster.tell(&id(2));
        assert_eq!(
            cluster.messages,
            usize::from(count) - 1,
            "nobody answers old news"
        );
    }
}

#[test]
fn gossiped_roster_spreads_unchanged() {
    let mut cluster = Cluster::of(5);
    cluster.servers.remove(&id(5));
    let keeping: Vec<Identity> = (1..=4).map(id).collect();
    cluster.at(&id(1)).adopt(&roster(6, &keeping));
    let version = cluster.at(&id(1)).gossip().version.clone();
    cluster.tell(&id(1));
    cluster.settle();
    cluster.expect_agreed();
    assert_eq!(cluster.at(&id(4)).gossip().version, version);
}

#[test]
fn restart_joins_from_any_old_status() {
    // After Akka's QuickRestartSpec and RestartNodeSpec (rule F2).
    for old in [Status::Up, Status::Leaving, Status::Exiting] {
        let mut cluster = Cluster::of(3);
        let mut in_roster = vec![id(1), id(2), id(3)];
        for round in 2..5 {
            let last = in_roster.last().expect("three").clone();
            if old >= Status::Leaving {
                cluster.at(&id(1)).set_leaving(&last);
            }
            if old == Status::Exiting {
                cluster.at(&id(1)).set_exiting(&last);
            }
            cluster.servers.remove(&last);
            cluster.at(&id(1)).observe(&last, false);
            let fresh = identity_of(3, round);
            cluster.start(&fresh);
            assert!(cluster.at(&id(2)).add_joining(&fresh, "1"));
            cluster.settle();
            let joins = cluster.at(&fresh).members().len();
            assert_eq!(joins, 4, "beside its old incarnation");
            let generation = Generation(round + 3);
            let next = Roster {
                generation,
                listed: in_roster,
            }
            .joined_by(std::slice::from_ref(&fresh));
            cluster.at(&id(2)).adopt(&next);
            cluster.settle();
            cluster.expect_agreed();
            assert_eq!(cluster.at(&id(1)).status(&last), None);
            assert_eq!(cluster.at(&id(1)).status(&fresh), Some(Status::Up));
            assert!(cluster.at(&id(1)).unreachable().is_empty());
            in_roster = next.listed;
        }
    }
}

#[test]
fn churn_does_not_grow_gossip() {
    // After Akka's NodeChurnSpec.
    let mut cluster = Cluster::of(3);
    let stable = [id(1), id(2), id(3)];
    for round in 0..200 {
        let generation = 6 + 2 * round;
        let guests = [identity_of(8, round + 1), identity_of(9, round + 1)];
        let mut in_roster = stable.to_vec();
        for guest in &guests {
            cluster.start(guest);
            cluster.at(&id(1)).add_joining(guest, "1");
            in_roster.push(guest.clone());
        }
        cluster.at(&id(1)).adopt(&roster(generation, &in_roster));
        cluster.settle();
        cluster.at(&guests[0]).set_leaving(&guests[0]);
        cluster.at(&guests[1]).observe(&id(2), false);
        cluster.settle();
        cluster.servers.retain(|member, _| stable.contains(member));
        cluster.at(&id(2)).adopt(&roster(generation + 1, &stable));
        cluster.settle();
        cluster.expect_agreed();
    }
    let gossip = cluster.at(&id(1)).gossip();
    assert_eq!(gossip.members.len(), 3);
    assert!(gossip.version.entries().len() <= 3);
    assert!(gossip.reachability.rows().len() <= 3);
    assert_eq!(
        gossip.tombstones.entries().len(),
        crate::gossip::TOMBSTONES_MAX
    );
}

#[test]
fn members_and_joiners_are_limited() {
    let mut server = Membership::new(id(1), "1".to_owned());
    server.adopt(&roster(1, &[id(1)]));
    for port in 2..=64 {
        assert!(server.add_joining(&id(port), "1"));
    }
    assert!(!server.add_joining(&id(65), "1"));
    assert!(
        server.add_joining(&identity_of(2, 2), "1"),
        "in the place of the older incarnation"
    );
    assert_eq!(server.status(&id(2)), None);
    assert_eq!(server.members().len(), MEMBERS_MAX);
}

#[test]
fn a_full_roster_fits() {
    let full = roster(2, &(1..=64).map(id).collect::<Vec<_>>());
    let mut member = Membership::new(id(1), "1".to_owned());
    member.adopt(&roster(1, &[id(1)]));
    member.add_joining(&id(65), "1");
    assert!(member.adopt(&full));
    assert_eq!(member.gossip().check(), Ok(()));
    let mut restarted = Membership::new(identity_of(2, 2), "1".to_owned());
    assert!(!restarted.adopt(&full));
    assert!(restarted.adopt(&full.joined_by(&[identity_of(2, 2)])));
    assert_eq!(restarted.status(&identity_of(2, 2)), Some(Status::Up));
}

#[test]
fn roster_displaces_other_joiners() {
    let mut joiner = Membership::new(id(70), "1".to_owned());
    joiner.add_joining(&id(71), "1");
    joiner.add_joining(&id(72), "1");
    assert!(joiner.adopt(&roster(1, &(1..=63).map(id).collect::<Vec<_>>())));
    assert_eq!(joiner.members().len(), MEMBERS_MAX);
    assert_eq!(joiner.status(&id(70)), Some(Status::Joining));
}

#[test]
fn full_roster_can_remove_us() {
    let mut member = Membership::new(id(70), "1".to_owned());
    member.adopt(&roster(1, &[id(70)]));
    assert!(member.adopt(&roster(2, &(1..=64).map(id).collect::<Vec<_>>())));
    assert!(!member.members().contains_key(&id(70)));
}

#[test]
fn joiners_converge_before_first_member() {
    let mut server = Membership::new(id(1), "1".to_owned());
    assert!(server.is_converged());
    server.add_joining(&id(2), "1");
    assert_eq!(
        server.blockers(),
        BTreeMap::from([(id(2), Blocker::HasNotSeen)])
    );
    server.adopt(&roster(1, &[id(1)]));
    assert!(server.is_converged(), "once somebody is, not any more");
}
