//! Which `Join` counts, and several joiners or admitting members at once (rule F2).

use super::joining::asks_to_join;
use super::propagation::gossips;
use super::races::warnings;
use super::world::{World, config, ms, reincarnated, s};
use crate::records::layout::cluster_key;

#[test]
fn f2_misdirected_join_is_ignored() {
    for mut world in [
        World::member(1, &[1, 2], 1),
        World::newcomer(&s(1), &[3], 3),
    ] {
        asks_to_join(&mut world, &s(2), 2);
        assert_eq!(world.sent, []);
    }
}

#[test]
fn f2_early_or_redundant_join_ignored() {
    let mut world = World::member(1, &[1], 1);
    world.meets(&s(2));
    asks_to_join(&mut world, &s(2), 4);
    world.writes_roster(&[s(1), s(2)]);
    assert!(world.written(&cluster_key()).is_empty());
}

#[test]
fn f2_joiners_admitted_together_within_limit() {
    let mut config = config();
    config.limits.members_max = 4;
    let mut world = World::member_with(1, &[1, 2], 1, config);
    for joiner in [3, 4, 5].map(s) {
        world.meets(&joiner);
        asks_to_join(&mut world, &joiner, 3);
    }
    world.heartbeat(&s(2));
    assert_eq!(world.members(), [1, 2, 3, 4].map(s));
    asks_to_join(&mut world, &reincarnated(5), 4);
    asks_to_join(&mut world, &reincarnated(5), 4);
    assert_eq!(warnings(&world).len(), 1);
}

#[test]
fn f2_repeated_join_keeps_its_turn() {
    let mut world = World::member(2, &[1, 2], 1);
    world.meets(&s(3));
    for _ in 0..2 {
        asks_to_join(&mut world, &s(3), 3);
        world.pass(ms(600));
    }
    assert_eq!(world.members(), [1, 2, 3].map(s));
}

#[test]
fn f2_replaced_incarnation_may_be_unreachable() {
    let mut world = World::member(1, &[1, 2], 1);
    world.reaches(&reincarnated(2));
    asks_to_join(&mut world, &reincarnated(2), 3);
    assert_eq!(world.members(), [s(1), reincarnated(2)]);
}

/// Server 2 gets heartbeats from all, but only the joiner gets those of server 2.
#[test]
fn f2_non_leader_requires_connected_joiner() {
    for (leader_reaches, joiner_reaches, is_admitted) in [
        (&[4][..], &[1, 2][..], true),
        (&[4], &[2], false),
        (&[3, 4], &[1, 2], false),
        (&[3, 4], &[1, 2, 3], true),
    ] {
        let mut world = World::member(2, &[1, 2, 3], 1);
        world.meets(&s(4));
        for (peer, reaches) in [(1, leader_reaches), (3, &[4]), (4, joiner_reaches)] {
            world.peer(&s(peer)).reaches = reaches.iter().copied().map(s).collect();
        }
        asks_to_join(&mut world, &s(4), 3);
        world.pass(ms(1_200));
        assert_eq!(
            world.members().contains(&s(4)),
            is_admitted,
            "{leader_reaches:?} {joiner_reaches:?}"
        );
    }
}

#[test]
fn f2_gossiped_joiner_expires_with_generation() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    gossips(&mut world, 1, |theirs| theirs.add_joining(&s(4), "1"));
    assert!(world.dials.contains(&s(4).address));
    world.writes_roster(&[s(1), s(2)]);
    assert!(!world.dials.contains(&s(4).address));
}
