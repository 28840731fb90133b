//! The heartbeats that a server sends, and its verdicts on those of others (rules R3, S5, S7).

use super::splits::side_announces;
use super::world::{World, ms, s, secs};
use crate::input::{Input, LinkEvent};
use crate::output::ClusterEvent::{Reachable, Unreachable};

#[test]
fn r3_holder_and_joiners_send_fast() {
    for (world, interval) in [
        (World::member(1, &[1, 2], 1), ms(200)),
        (World::member(1, &[1, 2], 2), secs(1)),
        (World::newcomer(&s(1), &[2], 2), ms(200)),
    ] {
        assert_eq!(*world.plan.targets, [(s(2).address, interval)].into());
    }
}

#[test]
fn r3_storeless_server_ignores_stranger() {
    let mut world = World::member(2, &[1, 2], 1);
    world.reaches(&s(9));
    world.outage(secs(2));
    assert!(world.plan.targets.keys().eq([&s(1).address]));
}

#[test]
fn s7_only_holder_reports_vacancy() {
    let mut world = World::member(2, &[1, 2], 1);
    world.outage(secs(2));
    assert!(!world.plan.beat.unwrap().vacant);
}

#[test]
fn r3_removed_member_is_not_reachable() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.writes_roster(&[s(1), s(2)]);
    assert_eq!(*world.plan.beat.unwrap().hears, [s(2)].into());
}

/// Any input, not only a timeout, finds a member unreachable.
#[test]
fn r3_heartbeat_reverses_unreachability() {
    let mut world = World::member(1, &[1, 2, 3], 3);
    world.silence(&s(2));
    world.pass(ms(4_999));
    world.now = world.now.after(ms(1));
    world.slow_reads = true;
    let address = s(2).address;
    world.handle(Input::Link(LinkEvent::Silent { address }));
    assert_eq!(world.events, [Unreachable { member: s(2) }]);
    world.heartbeat(&s(2));
    assert_eq!(world.events[1..], [Reachable { member: s(2) }]);
}

#[test]
fn s5_own_pause_makes_nobody_unreachable() {
    let mut world = World::member(1, &[1, 2], 1);
    world.pause(secs(8));
    assert_eq!(world.events, []);
}

#[test]
fn r3_new_neighbour_gets_detection_time() {
    let mut world = World::member(1, &[1, 2], 1);
    world.writes_roster(&[1, 2, 3].map(s));
    side_announces(&mut world, &[3], 4);
    world.pass(ms(4_900));
    assert_eq!(world.members().len(), 3);
    world.pass(ms(200));
    assert_eq!(world.members().len(), 2);
}
