//! Which drivers the holder lists as silent (rule E19).

use super::fixtures::{creation, driver};
use super::world::{World, s, secs};
use crate::records::context::ContextState;
use crate::records::restart::Restarts;
use crate::records::singleton::Epoch;
use crate::time::Stamp;
use crate::wire::Message;

fn silent_since(world: &World) -> Option<Stamp> {
    world.server.silent_drivers()?.since(&world.context(1)?)
}

#[test]
fn e19_silence_lasts_between_heartbeats() {
    let mut world = World::with_context();
    world.pass(secs(5));
    world.driver_heartbeat(1, 2);
    let last = world.stamp();
    world.pass(secs(14));
    assert_eq!(world.server.silent_drivers(), None);
    world.pass(secs(4));
    assert_eq!(silent_since(&world), Some(last));
    world.outage(secs(5));
    world.pass(secs(3));
    assert_eq!(silent_since(&world), Some(last));
    world.driver_heartbeat(1, 3);
    world.pass(secs(2));
    assert_eq!(world.server.silent_drivers().unwrap().count, 0);
}

#[test]
fn e19_list_names_tenure_and_attempt() {
    let mut world = World::with_context();
    world.pass(secs(18));
    let list = world.server.silent_drivers().unwrap();
    let view = world.server.view(world.now);
    assert!(list.is_of(view.epoch, &view.identity));
    assert!(!list.is_of(Epoch(view.epoch.0 + 1), &view.identity));
    assert!(!list.is_of(view.epoch, &driver()));
    let mut restarted = world.context(1).unwrap();
    let mut ended = restarted.clone();
    restarted.set_restarts(&Restarts {
        total: 1,
        ..Restarts::default()
    });
    ended.state = ContextState::Killed;
    assert_eq!([list.since(&restarted), list.since(&ended)], [None; 2]);
}

#[test]
fn e19_reported_driver_is_not_silent() {
    let mut world = World::member(1, &[1, 2, 3], 1).runs_context();
    world.driver_is_gone();
    for _ in 0..5 {
        world.pass(secs(11));
        let driver = driver().incarnation;
        world.says(&s(2), Message::DriverSeen { driver });
    }
    assert_eq!(world.server.silent_drivers(), None);
}

#[test]
fn e19_missed_store_heartbeat_is_silence() {
    let mut world = World::holder();
    world.asks(1, creation("etl"));
    world.driver_takes(1);
    world.driver_is_ready(1);
    world.pass(secs(60));
    world.outage(secs(120));
    world.pass(secs(10));
    world.driver_is_ready(1);
    let last = world.stamp();
    world.pass(secs(70));
    assert_eq!(world.server.silent_drivers(), None);
    world.pass(secs(8));
    assert_eq!(silent_since(&world), Some(last));
}

#[test]
fn e19_paused_holder_reads_heartbeats_first() {
    for pause in [8, 60] {
        let mut world = World::with_context();
        world.pass(secs(9));
        world.pause(secs(pause));
        assert_eq!(world.server.silent_drivers(), None, "{pause}");
    }
}
