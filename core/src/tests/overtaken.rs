//! The holder's view when answers of the store overtake each other, fail, or are of an earlier tenure
//! (rules B1, S9, W1, W4).

use super::fixtures::{call_id, context_id, creation, deletion};
use super::world::{Say, World, layout, ms, s, secs};
use crate::input::Input;
use crate::output::ClusterEvent;
use crate::records::call::{CallOutcome, CallState};
use crate::records::singleton::Epoch;
use crate::store::transaction::Change;

fn listings(world: &World) -> usize {
    let all = world.queries.iter();
    all.filter(|one| one.pages.contains_key(&layout().contexts()))
        .count()
}

#[test]
fn b1_events_during_a_read_share_the_next_one() {
    let mut world = World::holder();
    world.forget();
    world.slow_reads = true;
    for _ in 0..5 {
        world.tell(Input::StoreChanged(Change::Everything));
    }
    assert_eq!(listings(&world), 1);
    world.release_reads();
    assert_eq!(listings(&world), 2);
}

#[test]
fn b1_a_read_that_failed_is_made_again_long_before_the_next_pulse() {
    let mut world = World::holder();
    world.store_away = true;
    world.others_call(1, deletion("none"));
    world.tell(Input::StoreChanged(Change::Everything));
    world.store_away = false;
    world.pass(ms(100));
    assert_eq!(world.settled(1), Some(CallOutcome::ContextNotFound));
}

#[test]
fn a_read_from_before_an_own_write_does_not_take_it_back() {
    let mut world = World::holder();
    let call = layout().call(&call_id(1));
    world.hold(call.clone());
    world.others_call(1, creation("etl"));
    world.slow_reads = true;
    world.tell(Input::StoreChanged(Change::Everything));
    world.let_go(Say::Commit);
    world.release_reads();
    assert_eq!(world.written(&call).len(), 1, "it was decided once");
    assert_eq!(world.launches(), [1]);
}

#[test]
fn a_late_answer_to_an_own_write_does_not_take_back_what_followed_it() {
    let mut world = World::holder();
    let context = layout().context(&context_id(1));
    world.hold(context.clone());
    world.others_call(1, creation("etl"));
    world.carry_out_held();
    world.holding.clear();
    world.driver_takes(1);
    world.driver_is_ready(1);
    world.let_go(Say::Commit);
    world.forget();
    world.others_call(2, deletion("etl"));
    assert!(world.call(2).is_some_and(|call| call != CallState::Open));
    assert_eq!(world.written(&context).len(), 1);
}

#[test]
fn w4_what_became_of_a_decision_without_an_answer_is_read_at_once() {
    let mut world = World::holder();
    world.hold(layout().context(&context_id(1)));
    world.others_call(1, creation("etl"));
    world.watched = false;
    world.let_go(Say::Lost);
    assert_eq!(world.launches(), [1]);
}

#[test]
fn w1_a_decision_that_its_fence_refuses_ends_the_tenure_at_once() {
    let mut world = World::member(1, &[1, 2], 1);
    world.hold(layout().context(&context_id(1)));
    world.others_call(1, creation("etl"));
    world.watched = false;
    world.takes_office(&s(2));
    world.let_go(Say::Commit);
    let epoch = Epoch(6);
    assert!(world.events.contains(&ClusterEvent::SteppedDown { epoch }));
}

#[test]
fn s9_what_was_read_in_an_earlier_tenure_is_not_decided_from() {
    let mut world = World::member(1, &[1, 2], 1);
    world.slow_reads = true;
    world.others_call(1, deletion("none"));
    let old = world.slow.pop_back().unwrap();
    world.release_reads();
    world.takes_office(&s(2));
    world.takes_office(&s(1));
    assert_eq!(world.settled(1), Some(CallOutcome::ContextNotFound));
    world.forget();
    world.tell(old);
    assert_eq!(world.commits, []);
}

#[test]
fn s5_a_pulse_or_a_challenge_that_is_under_way_is_not_sent_again() {
    for (me, other, key) in [(1, 2, layout().pulse()), (2, 1, layout().challenge())] {
        let mut world = World::member(me, &[1, 2], 1);
        world.hold(key);
        world.silence(&s(other));
        world.pass(secs(7));
        assert_eq!(world.held().len(), 1, "{:?}", world.held());
    }
}

#[test]
fn s5_a_challenge_that_was_not_sent_is_made_again_without_the_pause_of_a_second() {
    let mut world = World::member(2, &[1, 2], 1);
    world.hold(layout().challenge());
    world.silence(&s(1));
    world.pass(ms(700));
    world.let_go(Say::NotSent);
    world.pass(ms(100));
    let challenged = ClusterEvent::Challenged { member: s(1) };
    let made = world.events.iter().filter(|one| **one == challenged);
    assert_eq!(made.count(), 2);
}
