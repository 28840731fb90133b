//! The holder's view when answers of the store overtake each other, fail, or are of an earlier tenure
//! (rules B1, S9, W1, W4).

use super::fixtures::{call_id, context_id, creation, deletion};
use super::world::{StoreResponse, World, layout, ms, s, secs};
use crate::input::Input;
use crate::output::ClusterEvent;
use crate::records::call::{CallOutcome, CallState};
use crate::records::singleton::Epoch;
use crate::store::transaction::Change;

fn listings(world: &World) -> usize {
    let all = world.queries.iter();
    all.filter(|query| query.pages.contains_key(&layout().contexts()))
        .count()
}

#[test]
fn b1_events_share_next_read() {
    let mut world = World::holder();
    world.forget();
    world.slow_reads = true;
    for _ in 0..5 {
        world.handle(Input::StoreChanged(Change::Everything));
    }
    assert_eq!(listings(&world), 1);
    world.release_reads();
    assert_eq!(listings(&world), 2);
}

#[test]
fn b1_failed_read_is_retried_promptly() {
    let mut world = World::holder();
    world.store_unavailable = true;
    world.others_call(1, deletion("none"));
    world.handle(Input::StoreChanged(Change::Everything));
    world.store_unavailable = false;
    world.pass(ms(100));
    assert_eq!(world.settled(1), Some(CallOutcome::ContextNotFound));
}

#[test]
fn stale_read_keeps_own_write() {
    let mut world = World::holder();
    let call = layout().call(&call_id(1));
    world.hold(call.clone());
    world.others_call(1, creation("etl"));
    world.slow_reads = true;
    world.handle(Input::StoreChanged(Change::Everything));
    world.let_go(StoreResponse::Commit);
    world.release_reads();
    assert_eq!(world.written(&call).len(), 1, "it was decided once");
    assert_eq!(world.launches(), [1]);
}

#[test]
fn late_response_keeps_later_changes() {
    let mut world = World::holder();
    let context = layout().context(&context_id(1));
    world.hold(context.clone());
    world.others_call(1, creation("etl"));
    world.carry_out_held();
    world.holding.clear();
    world.driver_takes(1);
    world.driver_is_ready(1);
    world.let_go(StoreResponse::Commit);
    world.forget();
    world.others_call(2, deletion("etl"));
    assert!(world.call(2).is_some_and(|call| call != CallState::Open));
    assert_eq!(world.written(&context).len(), 1);
}

#[test]
fn w4_unknown_decision_is_read_immediately() {
    let mut world = World::holder();
    world.hold(layout().context(&context_id(1)));
    world.others_call(1, creation("etl"));
    world.watched = false;
    world.let_go(StoreResponse::Lost);
    assert_eq!(world.launches(), [1]);
}

#[test]
fn w1_refused_fence_ends_tenure() {
    let mut world = World::member(1, &[1, 2], 1);
    world.hold(layout().context(&context_id(1)));
    world.others_call(1, creation("etl"));
    world.watched = false;
    world.takes_singleton(&s(2));
    world.let_go(StoreResponse::Commit);
    let epoch = Epoch(6);
    assert!(world.events.contains(&ClusterEvent::SteppedDown { epoch }));
}

#[test]
fn s9_earlier_tenures_read_is_ignored() {
    let mut world = World::member(1, &[1, 2], 1);
    world.slow_reads = true;
    world.others_call(1, deletion("none"));
    let old = world.slow.pop_back().unwrap();
    world.release_reads();
    world.takes_singleton(&s(2));
    world.takes_singleton(&s(1));
    assert_eq!(world.settled(1), Some(CallOutcome::ContextNotFound));
    world.forget();
    world.handle(old);
    assert_eq!(world.commits, []);
}

#[test]
fn s5_no_second_write_in_flight() {
    for (me, other, key) in [(1, 2, layout().pulse()), (2, 1, layout().challenge())] {
        let mut world = World::member(me, &[1, 2], 1);
        world.hold(key);
        world.silence(&s(other));
        world.pass(secs(7));
        assert_eq!(world.held().len(), 1, "{:?}", world.held());
    }
}

#[test]
fn s5_unsent_challenge_is_retried_promptly() {
    let mut world = World::member(2, &[1, 2], 1);
    world.hold(layout().challenge());
    world.silence(&s(1));
    world.pass(ms(700));
    world.let_go(StoreResponse::NotSent);
    world.pass(ms(100));
    let challenged = ClusterEvent::Challenged { member: s(1) };
    let made = world.events.iter().filter(|event| **event == challenged);
    assert_eq!(made.count(), 2);
}
