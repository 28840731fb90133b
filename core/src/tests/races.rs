//! Races of starting servers. The corpus has more of them, as schedules named `seed-join-*`.
//!
//! There is no Welcome message that could be lost or late (F2): the roster in the store admits a
//! joiner, as one incarnation. So that case is tested with a roster that admits a joiner after it
//! timed out.

use super::joining::asks_to_join;
use super::world::{World, cluster, config, ms, reincarnated, s, secs};
use crate::config::seed_digest;
use crate::gossip::Status;
use crate::identity::{Identity, Incarnation};
use crate::input::{Input, LinkEvent};
use crate::output::{ClusterEvent, StopReason};
use crate::records::cluster::Generation;
use crate::records::layout::cluster_key;
use crate::wire::{Message, NackReason};

fn answers(world: &mut World, member: &Identity) {
    let seeds = seed_digest(&config().seeds);
    let generation = world.roster().unwrap().generation;
    world.handle(Input::Link(LinkEvent::Up {
        peer: member.clone(),
    }));
    world.says(member, Message::ContactAck { seeds, generation });
}

/// The receiver and the generation of each Join that was sent.
fn joins(world: &World) -> Vec<(Identity, u64)> {
    let all = world.sent.iter().filter_map(|(to, message)| match message {
        Message::Join { generation, .. } => Some((to.clone(), generation.0)),
        _ => None,
    });
    all.collect()
}

/// F3: all start, the first seed node twenty seconds later. The others wait, and join the cluster
/// that it bootstraps.
#[test]
fn f3_seeds_await_slow_first_seed() {
    for me in [2, 3] {
        let mut world = World::without_cluster(&s(me));
        world.pass(secs(20));
        assert_eq!(world.commits, []);
        cluster(&mut world.store, 1, &[1], &s(1));
        world.pass(secs(1));
        answers(&mut world, &s(1));
        assert_eq!(joins(&world), [(s(1), 1)]);
        world.store_heartbeat();
        world.pass(secs(6));
        assert_eq!(world.written(&cluster_key()), [[""; 0]; 0]);
    }
}

/// F4, for a cluster that was there before: bootstrap again by the first seed, in its turn.
#[test]
fn f4_full_restart_awaits_first_seed() {
    for me in [2, 3] {
        let mut world = World::newcomer(&reincarnated(me), &[1, 2, 3], 1);
        for peer in (1..=3).filter(|n| *n != me).map(reincarnated) {
            world.handle(Input::Link(LinkEvent::Up { peer }));
        }
        world.pass(ms(10_100));
        assert_eq!(world.commits, [], "it is the first seed's turn for so long");
        world.writes_roster(&[reincarnated(1)]);
        world.takes_singleton(&reincarnated(1));
        world.pass(secs(2));
        answers(&mut world, &reincarnated(1));
        assert_eq!(joins(&world), [(reincarnated(1), 4)]);
        world.pass(secs(7));
        assert_eq!(world.written(&cluster_key()), [[""; 0]; 0]);
    }
}

/// F2, F5: it is only joining, so its Nack does not keep another server from bootstrapping again.
/// After that it joins as a new incarnation.
#[test]
fn f5_joiner_retries_after_member_restart() {
    let mut world = World::newcomer(&s(2), &[1], 1);
    answers(&mut world, &s(1));
    assert_eq!(joins(&world), [(s(1), 3)]);
    world.handle(Input::Link(LinkEvent::Down { peer: s(1) }));
    let seeds = seed_digest(&config().seeds);
    world.says(&reincarnated(1), Message::Contact { seeds });
    let reason = NackReason::Joining;
    let says_so = |sent: &(Identity, Message)| {
        let (to, message) = sent;
        *to == reincarnated(1)
            && matches!(message, Message::ContactNack { reason: said, .. } if *said == reason)
    };
    assert!(world.sent.iter().any(says_so));
    world.writes_roster(&[reincarnated(1)]);
    assert_eq!(world.stops, [StopReason::Reincarnate]);
    assert_eq!(world.commits, [], "it did not bootstrap");
    let mut again = World::start(&reincarnated(2), world.store, config());
    again.run();
    answers(&mut again, &reincarnated(1));
    assert_eq!(joins(&again), [(reincarnated(1), 4)]);
}

/// F5, from the other side: the Nack of a joining server is ignored.
#[test]
fn f5_restarted_member_bootstraps_despite_joiner() {
    let mut world = World::newcomer(&reincarnated(1), &[1], 1);
    assert_eq!(world.members(), [reincarnated(1)]);
    asks_to_join(&mut world, &s(2), 3);
    world.meets(&s(2));
    world.pass(secs(1));
    assert_eq!(
        world.members(),
        [reincarnated(1)],
        "it asked for the old roster"
    );
    asks_to_join(&mut world, &reincarnated(2), 4);
    world.meets(&reincarnated(2));
    world.pass(ms(300));
    assert_eq!(world.members(), [reincarnated(1), reincarnated(2)]);
}

/// F2: a roster admits a joiner after it timed out. That does not admit its next incarnation, which
/// joins in the successor of that roster.
#[test]
fn f2_late_admission_skips_next_incarnation() {
    let mut world = World::newcomer(&reincarnated(3), &[1, 2], 1);
    world.writes_roster(&[s(1), s(2), s(3)]);
    let is_admission = |event: &ClusterEvent| matches!(event, ClusterEvent::Listed { .. });
    assert!(!world.events.iter().any(is_admission) && !world.server.view(world.now).ready);
    answers(&mut world, &s(1));
    assert_eq!(joins(&world), [(s(1), 4)]);
    world.writes_roster(&[s(1), s(2), reincarnated(3)]);
    assert!(world.events.iter().any(is_admission) && world.server.view(world.now).ready);
}

/// F2, when the next incarnation has already sent its Join: that Join is void, and another
/// incarnation retries.
#[test]
fn f2_late_admission_voids_next_join() {
    let mut world = World::newcomer(&reincarnated(3), &[1, 2], 1);
    answers(&mut world, &s(1));
    world.writes_roster(&[s(1), s(2), s(3)]);
    assert_eq!(world.stops, [StopReason::Reincarnate]);
    let mut leader = World::member(1, &[1, 2, 3], 1);
    leader.meets(&reincarnated(3));
    asks_to_join(&mut leader, &reincarnated(3), 3);
    leader.pass(ms(300));
    assert_eq!(
        leader.members(),
        [s(1), s(2), reincarnated(3)],
        "in one write"
    );
}

pub(super) fn warnings(world: &World) -> Vec<&str> {
    let all = world.events.iter().filter_map(|event| match event {
        ClusterEvent::Warning { text } => Some(text.as_str()),
        _ => None,
    });
    all.collect()
}

/// F2: of two servers at one address (misconfigured), at most one is a member, and a warning is
/// logged.
#[test]
fn f2_duplicate_address_admits_one() {
    let mut world = World::member(1, &[1, 2], 1);
    for joiner in [s(3), reincarnated(3)] {
        world.meets(&joiner);
        asks_to_join(&mut world, &joiner, 3);
    }
    for round in 0..6 {
        let generation = world.roster().unwrap().generation.0;
        let joiner = if round % 2 == 0 {
            s(3)
        } else {
            reincarnated(3)
        };
        asks_to_join(&mut world, &joiner, generation);
        world.pass(ms(500));
        let at = |member: &&Identity| member.address == s(3).address;
        assert!(world.members().iter().filter(at).count() <= 1);
        let up = |member: &&crate::view::MemberView| {
            member.identity.address == s(3).address && member.status == Status::Up
        };
        let view = world.server.view(world.now);
        assert!(view.members.iter().filter(up).count() <= 1);
    }
    assert_eq!(
        warnings(&world),
        ["two servers use the address 10.0.0.1:3 at the same time: give each of them its own"]
    );
}

/// A restart is not a second server: the old incarnation sends no heartbeat after the new one.
#[test]
fn f2_restart_is_no_duplicate() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.silence(&s(3));
    world.meets(&reincarnated(3));
    asks_to_join(&mut world, &reincarnated(3), 3);
    world.pass(secs(3));
    let third = Identity::new(s(3).address, Incarnation(999));
    world.silence(&reincarnated(3));
    world.meets(&third);
    asks_to_join(&mut world, &third, 4);
    world.pass(secs(3));
    assert_eq!(world.members(), [s(1), s(2), third]);
    assert_eq!(warnings(&world), [""; 0]);
}

/// Until it has read the roster, a downed server goes on sending heartbeats.
#[test]
fn f2_downed_member_is_no_duplicate() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.writes_roster(&[s(1), s(2)]);
    world.heartbeat(&s(3));
    assert_eq!(warnings(&world), [""; 0]);
}

/// The members reach only the first server at that address, so the second is never admitted.
#[test]
fn f2_duplicate_that_stays_outside_is_reported() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    for second in 0..8 {
        assert!(second > 5 || warnings(&world).is_empty());
        let version = String::new();
        let generation = world.roster().unwrap().generation;
        world.says(
            &reincarnated(3),
            Message::Join {
                generation,
                version,
            },
        );
        world.pass(secs(1));
    }
    assert_eq!(world.members(), [s(1), s(2), s(3)]);
    assert_eq!(warnings(&world).len(), 1);
}

/// A restarted server asks to join, another one is admitted first, and its heartbeat is still on the way.
#[test]
fn f2_refused_joiner_is_no_duplicate() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.silence(&s(3));
    let refused = reincarnated(3);
    let version = String::new();
    let generation = world.roster().unwrap().generation;
    world.says(
        &refused,
        Message::Join {
            generation,
            version,
        },
    );
    world.meets(&s(4));
    asks_to_join(&mut world, &s(4), generation.0);
    world.pass(secs(12));
    world.meets(&refused);
    world.pass(secs(2));
    assert_eq!(warnings(&world), [""; 0]);
}

/// F2: the leader leaves while a server joins. The next leader admits it, in the successor of the
/// roster without the old leader.
#[test]
fn f2_next_leader_admits_joiner() {
    let mut world = World::member(2, &[1, 2], 2);
    world.meets(&s(3));
    asks_to_join(&mut world, &s(3), 3);
    world.pass(ms(500));
    assert_eq!(world.members(), [s(1), s(2)], "1 leads, and leaves");
    world.writes_roster(&[s(2)]);
    world.pass(ms(200));
    assert_eq!(world.members(), [s(2)], "it asked for the old roster");
    asks_to_join(&mut world, &s(3), 3);
    let refused = Message::JoinRefused {
        generation: Generation(4),
    };
    assert!(world.sent.contains(&(s(3), refused)));
    world.silence(&s(3));
    world.meets(&reincarnated(3));
    asks_to_join(&mut world, &reincarnated(3), 4);
    world.pass(ms(300));
    assert_eq!(world.members(), [s(2), reincarnated(3)]);
}

/// F2, as the joiner sees it.
#[test]
fn f2_joiner_follows_next_leader() {
    let mut world = World::newcomer(&s(3), &[1, 2], 2);
    answers(&mut world, &s(1));
    answers(&mut world, &s(2));
    world.writes_roster(&[s(2)]);
    assert_eq!(world.stops, [StopReason::Reincarnate]);
    let mut again = World::start(&reincarnated(3), world.store, config());
    again.run();
    answers(&mut again, &s(2));
    assert_eq!(joins(&again), [(s(2), 4)]);
    again.writes_roster(&[s(2), reincarnated(3)]);
    assert!(again.server.view(again.now).ready);
}
