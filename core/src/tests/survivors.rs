//! Which side survives when several may write: ranks, answers and waits (rule R9).

use super::splits::{DECIDES, announcement, side_announces, split_off};
use super::world::{StoreResponse, World, layout, ms, s, secs};
use crate::input::Input;
use crate::records::layout::cluster_key;
use crate::store::transaction::Change;

pub(super) const ALL: [u16; 5] = [1, 2, 3, 4, 5];

/// Server 5 of five, just after it has announced its side.
pub(super) fn announced_without(gone: &[u16]) -> World {
    let mut world = World::member(5, &ALL, 5);
    split_off(&mut world, gone);
    world.pass(ms(DECIDES + 200));
    assert_eq!(announcement(&world).unwrap().writer, Some(s(5)));
    world
}

/// The roster is replaced within 400 ms of this time from now.
#[track_caller]
pub(super) fn assert_acts_after(world: &mut World, millis: u64, side: &[u16]) {
    world.pass(ms(millis - 400));
    assert_eq!(world.members(), ALL.map(s));
    world.pass(ms(800));
    assert_eq!(world.members(), Vec::from_iter(side.iter().copied().map(s)));
}

/// A side yields to a larger or preferred one.
#[test]
fn r9_lower_side_yields_then_announces() {
    for (gone, rival, side) in [
        (&[1, 2, 3, 4][..], &[2, 3][..], &[5][..]),
        (&[1, 2], &[1, 2], &[3, 4, 5]),
    ] {
        let mut world = announced_without(gone);
        side_announces(&mut world, rival, 3);
        world.pass(ms(6_900));
        assert_eq!(announcement(&world).unwrap().writer, Some(s(rival[0])));
        assert_acts_after(&mut world, 2_100, side);
        assert_eq!(world.written(&layout().split()).len(), 2);
    }
}

/// An answer to a lower side costs no time.
#[test]
fn r9_equal_ignored_lower_answered() {
    for (rival, writes) in [(&[2, 3][..], 1), (&[2], 2)] {
        let mut world = announced_without(&[1, 2, 3]);
        world.pass(secs(1));
        side_announces(&mut world, rival, 3);
        assert_eq!(world.written(&layout().split()).len(), writes);
        assert_acts_after(&mut world, 800, &[4, 5]);
    }
}

#[test]
fn r9_inactive_higher_side_is_overruled() {
    let mut world = announced_without(&[1, 2, 3, 4]);
    // Four grace periods, and 2 s for each of the four other members.
    for _ in 0..12 {
        side_announces(&mut world, &[1, 2], 3);
        world.pass(secs(3));
    }
    side_announces(&mut world, &[1, 2], 3);
    assert_acts_after(&mut world, 1_800, &[5]);
}

#[test]
fn r9_resumed_preferred_side_answers_first() {
    let mut world = World::member(1, &ALL, 1);
    split_off(&mut world, &[3, 4, 5]);
    world.pass(secs(20));
    world.pause(ms(1_500));
    world.hold(layout().split());
    side_announces(&mut world, &[3, 4, 5], 3);
    world.let_go(StoreResponse::Refuse(1));
    world.pass(ms(150));
    assert_eq!(announcement(&world).unwrap().writer, Some(s(1)));
    assert_acts_after(&mut world, 4_850, &[1, 2]);
}

/// An isolated oldest member loses the others one by one, and is preferred until the last.
#[test]
fn r9_changed_side_corrects_its_answer() {
    let mut world = World::member(1, &ALL, 1);
    split_off(&mut world, &[3, 4, 5]);
    world.pass(secs(1));
    split_off(&mut world, &[2]);
    world.pass(ms(4_300));
    side_announces(&mut world, &[5], 3);
    assert_eq!(announcement(&world).unwrap().connected.len(), 2);
    world.pass(ms(2_500));
    assert_eq!(announcement(&world).unwrap().connected.len(), 1);
    assert_acts_after(&mut world, 1_700, &[1]);
}

#[test]
fn r9_outage_delays_all_but_preferred() {
    for (gone, wait, side) in [
        (&[1, 2, 3, 4][..], 7_300, &[5][..]),
        (&[2], 400, &[1, 3, 4, 5]),
    ] {
        for outage in [3, 60] {
            let mut world = World::member(5, &ALL, 5);
            split_off(&mut world, gone);
            world.pass(ms(DECIDES - 1_000));
            world.outage(secs(outage));
            assert_acts_after(&mut world, wait, side);
        }
    }
}

/// It could arrive just when the store is back for this server alone.
#[test]
fn r9_no_roster_sent_during_outage() {
    let mut world = announced_without(&[1, 2, 3, 4]);
    world.store_unavailable = true;
    world.pass(secs(60));
    assert!(world.written(&cluster_key()).is_empty());
    world.store_unavailable = false;
    assert_acts_after(&mut world, 7_300, &[5]);
}

#[test]
fn r9_repeated_outages_still_resolve() {
    let mut world = announced_without(&[1, 2, 3, 4]);
    for _ in 0..7 {
        world.outage(secs(1));
        world.pass(secs(4));
    }
    assert_eq!(world.members(), [s(5)]);
}

#[test]
fn r9_unread_answer_refuses_roster() {
    for (rival, wait) in [(&[2, 3][..], 9_000), (&[2], 500)] {
        let mut world = announced_without(&[1, 2, 3, 4]);
        world.hold(cluster_key());
        world.pass(secs(2));
        side_announces(&mut world, rival, 3);
        world.let_go(StoreResponse::Commit);
        assert_acts_after(&mut world, wait, &[5]);
    }
}

#[test]
fn r9_new_session_counts_as_outage() {
    let mut world = announced_without(&[1, 2, 3, 4]);
    world.handle(Input::StoreChanged(Change::Everything));
    assert_acts_after(&mut world, 7_000, &[5]);
}

/// A lone server of an older release would act 2 s after its announcement.
#[test]
fn r9_wait_ends_without_higher_side() {
    let mut world = announced_without(&[1, 2]);
    world.outage(secs(5));
    world.pass(secs(3));
    assert_eq!(world.members(), ALL.map(s));
    side_announces(&mut world, &[2], 3);
    assert_eq!(world.members(), [3, 4, 5].map(s));
}
