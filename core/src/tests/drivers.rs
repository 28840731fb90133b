//! Rule E8: which servers confirm a driver's heartbeats, and how the holder counts from the last
//! heartbeat that any server reports.

use super::fixtures::{driver, is_running};
use super::world::{World, ms, s, secs};
use crate::identity::{Identity, Incarnation};
use crate::input::{Input, LinkEvent};
use crate::jobs::DRIVERS_MAX;
use crate::output::Effect;
use crate::records::context::ContextState;
use crate::wire::Message;

fn reports(world: &World) -> Vec<Identity> {
    let seen = Message::DriverSeen {
        driver: driver().incarnation,
    };
    let all = world.sent.iter().filter(|(_, message)| *message == seen);
    all.map(|(to, _)| to.clone()).collect()
}

/// The driver sends a heartbeat every second for this long.
fn sends_heartbeats(world: &mut World, seconds: u64) {
    for sequence in 0..seconds {
        world.driver_heartbeat(1, sequence);
        world.pass(secs(1));
    }
}

fn says_seen(world: &mut World, from: &Identity) {
    let driver = driver().incarnation;
    world.says(from, Message::DriverSeen { driver });
}

#[test]
fn e8_reported_every_ten_seconds() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    sends_heartbeats(&mut world, 40);
    assert_eq!(reports(&world), vec![s(1); 4]);
}

/// The new holder counts from its take-over, but depends on our reports.
#[test]
fn e8_new_holder_gets_immediate_report() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    sends_heartbeats(&mut world, 3);
    world.takes_singleton(&s(3));
    sends_heartbeats(&mut world, 3);
    assert_eq!(reports(&world), [s(1), s(3)]);
}

#[test]
fn e8_report_needs_connected_remote_holder() {
    let mut holder = World::member(1, &[1, 2], 1);
    sends_heartbeats(&mut holder, 30);
    assert_eq!(reports(&holder), []);
    let mut apart = World::member(2, &[1, 2], 1);
    apart.handle(Input::Link(LinkEvent::Down { peer: s(1) }));
    sends_heartbeats(&mut apart, 30);
    assert_eq!(reports(&apart), []);
}

#[test]
fn e8_reported_driver_is_not_lost() {
    let mut world = World::member(1, &[1, 2], 1).runs_context();
    world.driver_is_gone();
    for _ in 0..100 {
        says_seen(&mut world, &s(2));
        world.pass(secs(10));
    }
    assert!(is_running(&world, 1));
    let verifies = |effect: &Effect| matches!(effect, Effect::Verify { .. });
    assert!(world.effects.iter().any(verifies));
    world.pass(secs(289));
    assert!(is_running(&world, 1));
    world.pass(secs(2));
    assert_eq!(world.ended(1).unwrap().state, ContextState::Killed);
}

#[test]
fn e8_non_member_report_is_ignored() {
    let mut world = World::member(1, &[1, 2], 1).runs_context();
    world.driver_is_gone();
    for _ in 0..31 {
        says_seen(&mut world, &s(3));
        world.pass(secs(10));
    }
    assert!(world.ended(1).is_some());
}

/// Many drivers come and go. They do not displace one whose recent heartbeats reach only another
/// server.
#[test]
fn e8_reported_driver_survives_eviction() {
    let mut world = World::member(1, &[1, 2], 1).runs_context();
    world.driver_is_gone();
    let others = |world: &mut World, numbers: std::ops::Range<u64>| {
        for number in numbers {
            let driver = Incarnation(1_000_000 + number);
            world.says(&s(2), Message::DriverSeen { driver });
        }
    };
    others(&mut world, 0..4_090);
    for _ in 0..40 {
        says_seen(&mut world, &s(2));
        world.pass(secs(10));
    }
    others(&mut world, 5_000..5_010);
    world.pass(secs(5));
    assert!(is_running(&world, 1));
}

fn confirmed(world: &World) -> Vec<u64> {
    let all = world.sent.iter().filter_map(|(to, message)| match message {
        Message::DriverHeard { sequence, .. } if *to == driver() => Some(*sequence),
        _ => None,
    });
    all.collect()
}

#[test]
fn e8_confirmation_names_members() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.driver_heartbeat(1, 7);
    let servers = vec![s(1), s(2), s(3)];
    let message = Message::DriverHeard {
        sequence: 7,
        servers,
    };
    assert!(world.sent.contains(&(driver(), message)));
}

/// E8.
#[test]
fn e8_storeless_confirmation_needs_holder() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.store_unavailable = true;
    world.pass(secs(2));
    world.driver_heartbeat(1, 1);
    assert_eq!(confirmed(&world), [1]);
    world.peer(&s(1)).reaches.remove(&s(2));
    world.pass(ms(200));
    world.driver_heartbeat(1, 2);
    assert_eq!(confirmed(&world), [1], "it is unreachable for the holder");
    world.peer(&s(1)).reaches.insert(s(2));
    world.silence(&s(1));
    world.pass(secs(6));
    world.driver_heartbeat(1, 3);
    assert_eq!(confirmed(&world), [1], "the holder is unreachable");
}

/// E8: a holder that has no store either may be a former one, on our side of a partition.
#[test]
fn e8_holder_needs_store_or_majority() {
    const OUTAGE_MS: u64 = 60_000;
    for (what, me, holders_age, missing, confirms) in [
        ("the holder has the store", 2, 0, &[3, 4][..], true),
        (
            "the holder has none, half are missing",
            2,
            OUTAGE_MS,
            &[3, 4],
            false,
        ),
        (
            "the holder has none, one is missing",
            2,
            OUTAGE_MS,
            &[4],
            true,
        ),
        ("the holder is missing", 2, OUTAGE_MS, &[1], false),
        (
            "the holder itself, half are missing",
            1,
            OUTAGE_MS,
            &[3, 4],
            false,
        ),
        (
            "the holder itself, one is missing",
            1,
            OUTAGE_MS,
            &[4],
            true,
        ),
    ] {
        let mut world = World::member(me, &[1, 2, 3, 4], 1);
        world.store_unavailable = true;
        for other in (1..=4).filter(|n| *n != me) {
            world.peer(&s(other)).store_age_ms = if other == 1 { holders_age } else { OUTAGE_MS };
        }
        for n in missing {
            world.silence(&s(*n));
        }
        world.pass(secs(7));
        world.driver_heartbeat(1, 1);
        assert_eq!(confirmed(&world).len(), usize::from(confirms), "{what}");
    }
}

#[test]
fn e8_non_member_confirms_nothing() {
    let mut world = World::newcomer(&s(3), &[1, 2], 1);
    world.driver_heartbeat(1, 1);
    assert_eq!(confirmed(&world), [0; 0]);
}

#[test]
fn eviction_keeps_connected_drivers() {
    let mut world = World::member(2, &[1, 2], 1);
    world.driver_is_linked(1);
    for number in 0..2 * DRIVERS_MAX as u64 {
        let driver = Incarnation(1_000_000 + number);
        world.says(&s(1), Message::DriverSeen { driver });
        assert!(world.server.node.service().drivers.len() <= DRIVERS_MAX);
    }
    assert!(
        world
            .server
            .node
            .service()
            .drivers
            .get(driver().incarnation)
            .is_some()
    );
}
