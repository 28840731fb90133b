//! Announcements with late or lost outcomes, and sides that change after them (rules R4, R9).

use super::splits::{DECIDES, side_announces, split_off};
use super::survivors::{ALL, announced_without, assert_acts_after};
use super::world::{StoreResponse, World, layout, ms, s, secs};
use crate::input::Input;
use crate::records::layout::cluster_key;
use crate::store::transaction::Change;

fn announcements(world: &World) -> usize {
    world.written(&layout().split()).len()
}

/// Server 5 has sent the announcement of the side of 4 and 5.
fn announcing() -> World {
    let mut world = World::member(5, &ALL, 5);
    world.hold(layout().split());
    split_off(&mut world, &[1, 2, 3]);
    world.pass(ms(DECIDES));
    world
}

/// This peer reports at once that it gets no heartbeats.
pub(super) fn disconnect(world: &mut World, peer: u16) {
    world.peer(&s(peer)).reaches.clear();
    world.heartbeat(&s(peer));
}

#[test]
fn r4_unknown_roster_outcome_announces_again() {
    let mut world = announced_without(&[1, 2, 3, 4]);
    world.hold(cluster_key());
    world.pass(secs(2));
    world.let_go(StoreResponse::Unknown);
    world.pass(ms(600));
    assert_eq!(announcements(&world), 2);
}

#[test]
fn r9_answers_are_spaced() {
    let mut world = announced_without(&[1, 2, 3]);
    side_announces(&mut world, &[2], 3);
    assert_eq!(announcements(&world), 1);
    world.pass(ms(300));
    assert_eq!(announcements(&world), 2);
}

#[test]
fn r9_visible_answer_is_not_repeated() {
    let mut world = announced_without(&[1, 2, 3]);
    world.hold(layout().split());
    side_announces(&mut world, &[2], 3);
    world.pass(ms(300));
    world.let_go(StoreResponse::Lost);
    world.pass(secs(1));
    assert_eq!(announcements(&world), 2);
}

#[test]
fn r9_shrinking_side_skips_stable_after() {
    let mut world = announcing();
    disconnect(&mut world, 4);
    world.let_go(StoreResponse::Commit);
    assert_acts_after(&mut world, 3_500, &[5]);
}

#[test]
fn r9_answer_before_own_outcome_counts() {
    let mut world = announcing();
    world.carry_out_held();
    side_announces(&mut world, &[1, 2, 3], 3);
    world.let_go(StoreResponse::Commit);
    assert_acts_after(&mut world, 9_200, &[4, 5]);
}

#[test]
fn r9_side_change_allows_higher_rival() {
    let mut world = announced_without(&[1, 2]);
    side_announces(&mut world, &[2], 3);
    disconnect(&mut world, 3);
    world.handle(Input::StoreChanged(Change::Everything));
    assert_acts_after(&mut world, 7_000, &[4, 5]);
}

#[test]
fn r9_newly_preferred_side_skips_wait() {
    let mut world = announced_without(&[1, 2, 3, 4]);
    world.handle(Input::StoreChanged(Change::Everything));
    world.reaches(&s(1));
    assert_acts_after(&mut world, 1_800, &[1, 5]);
}

#[test]
fn r4_announcement_with_new_generation_counts() {
    let mut world = announced_without(&[1, 2, 3]);
    world.watched = false;
    world.writes_roster(&[2, 4, 5].map(s));
    side_announces(&mut world, &[2], 4);
    world.pass(secs(2));
    assert_eq!(world.members(), [s(4), s(5)]);
}

#[test]
fn s5_pause_restarts_stable_after() {
    let mut world = World::member(1, &ALL, 1);
    disconnect(&mut world, 5);
    world.pause(secs(10));
    assert_acts_after(&mut world, 19_800, &[1, 2, 3, 4]);
}

#[test]
fn r5_roster_writer_takes_singleton() {
    let mut world = World::member(3, &[1, 2, 3], 2);
    disconnect(&mut world, 2);
    world.pass(secs(20));
    assert_eq!(world.members(), [s(1), s(3)]);
    assert_eq!(world.singleton().holder, s(3));
}

/// Our committed answer has replaced the lower side's announcement.
#[test]
fn r9_committed_answer_is_not_repeated() {
    let mut world = announced_without(&[1, 2, 3]);
    side_announces(&mut world, &[2], 3);
    world.pass(ms(1_500));
    assert_eq!(announcements(&world), 2);
}

#[test]
fn r9_preferred_side_needs_no_guard() {
    let mut world = World::member(1, &ALL, 1);
    split_off(&mut world, &[4, 5]);
    world.pass(secs(7));
    side_announces(&mut world, &[4, 5], 3);
    let replacement = ["put cluster@0", "check singleton@0"];
    assert_eq!(world.written(&cluster_key()), [replacement]);
}

/// A preferred side that can only announce must not hold up the others for ever.
#[test]
fn r9_guard_ends_with_yielding() {
    let mut world = announced_without(&[1, 2, 3, 4]);
    for _ in 0..37 {
        side_announces(&mut world, &[1, 2], 3);
        world.pass(secs(1));
    }
    assert_eq!(world.members(), ALL.map(s));
    world.pass(secs(2));
    let replacement = ["put cluster@0", "check singleton@0"];
    assert_eq!(world.written(&cluster_key()), [replacement]);
}
