//! Leaving gracefully (rules S3, R1).

use super::fixtures::creation;
use super::joining::asks_to_join;
use super::propagation::gossips;
use super::world::{StoreResponse, World, layout, ms, s, secs};
use crate::gossip::Status;
use crate::identity::Identity;
use crate::input::{Command, Input};
use crate::output::{Answer, StopReason};
use crate::records::call::CallState;
use crate::records::cluster::Generation;
use crate::records::layout::cluster_key;
use crate::store::transaction::CommitOutcome;
use crate::wire::{Message, NackReason};

fn leaves(world: &mut World) {
    world.handle(Input::Command(Command::Leave));
}

fn ready(world: &World) -> bool {
    world.server.view(world.now).ready
}

fn hand_overs(world: &World) -> Vec<Vec<String>> {
    world.written(&layout().singleton())
}

/// It is not ready from the first moment, but keeps serving while it drains.
#[test]
fn s3_draining_holder_serves_unready() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    leaves(&mut world);
    assert!(!ready(&world));
    world.pass(ms(1_900));
    assert_eq!(hand_overs(&world), [[""; 0]; 0]);
    world.asks(1, creation("etl"));
    assert!(matches!(world.call(1), Some(CallState::Accepted { .. })));
}

/// S2, S3: one transaction gives epoch + 1 to the next oldest member.
#[test]
fn s3_hand_over_to_next_oldest() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.pass(ms(50));
    world.forget();
    leaves(&mut world);
    world.pass(ms(2_050));
    let hand_over = ["put singleton@0", "check cluster@0", "put pulse"];
    assert_eq!(hand_overs(&world), [hand_over]);
    assert_eq!(
        (world.singleton().epoch.0, world.singleton().holder),
        (6, s(2))
    );
    let change = ["put cluster@0", "check singleton@1"];
    assert_eq!(world.written(&cluster_key()), [change]);
    assert_eq!(
        (world.members(), &world.stops[..]),
        (vec![s(2), s(3)], &[StopReason::Left][..])
    );
}

/// S3: the successor is the next oldest member that is alive.
#[test]
fn s3_unreachable_member_is_no_successor() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.silence(&s(2));
    world.pass(secs(6));
    leaves(&mut world);
    world.pass(ms(2_050));
    assert_eq!(world.singleton().holder, s(3));
    assert_eq!(world.members(), [s(2), s(3)]);
}

/// Another server says in its gossip that it leaves.
pub(super) fn says_that_it_leaves(world: &mut World, n: u16) {
    gossips(world, n, |theirs| theirs.set_leaving(&s(n)));
}

/// S3: otherwise the singleton would move a second time.
#[test]
fn s3_staying_successor_is_preferred() {
    for (leaving, successor) in [(vec![], 2), (vec![2], 3), (vec![3], 2), (vec![2, 3], 2)] {
        let mut world = World::member(1, &[1, 2, 3], 1);
        for n in &leaving {
            says_that_it_leaves(&mut world, *n);
        }
        leaves(&mut world);
        world.pass(ms(2_050));
        assert_eq!(
            world.singleton().holder,
            s(successor),
            "while {leaving:?} leave"
        );
    }
}

/// Both would hand it over to each other, hundreds of times a second, until one is seen to exit.
#[test]
fn s3_leaving_successor_needs_one_transaction() {
    let mut world = World::member(1, &[1, 2], 1);
    let epoch = world.singleton().epoch.0;
    says_that_it_leaves(&mut world, 2);
    leaves(&mut world);
    world.pass(ms(2_050));
    assert_eq!(
        (world.members(), world.singleton().holder),
        (vec![s(2)], s(2))
    );
    assert_eq!(world.singleton().epoch.0, epoch + 1);
    let one_step = world.written(&cluster_key());
    assert_eq!(world.written(&layout().singleton()), one_step);
}

/// S8: a leaving member is not a candidate, and is not waited for.
#[test]
fn s8_leaving_server_is_no_candidate() {
    let mut world = World::member(3, &[1, 2, 3], 1);
    says_that_it_leaves(&mut world, 2);
    world.handle(Input::Link(crate::input::LinkEvent::Up {
        peer: super::world::reincarnated(1),
    }));
    assert_eq!(world.singleton().holder, s(3), "at once");
}

/// S8: it serves while it drains if no other member can; then it exits and leaves the singleton to
/// a remaining member.
#[test]
fn s8_leaver_takes_over_when_alone() {
    let mut world = World::member(2, &[1, 2], 1);
    leaves(&mut world);
    world.silence(&s(1));
    world.handle(Input::Link(crate::input::LinkEvent::Up {
        peer: super::world::reincarnated(1),
    }));
    assert_eq!(world.singleton().holder, s(2));
    world.asks(1, creation("etl"));
    assert!(matches!(world.call(1), Some(CallState::Accepted { .. })));
    world.pass(ms(2_100));
    assert_eq!(
        (world.members(), world.singleton().epoch.0),
        (vec![s(1)], 7)
    );
    assert_eq!(world.singleton().holder, s(1));
    assert_eq!(world.stops, [StopReason::Left]);
}

/// S3: two members leave, and one misses the other's gossip and hands the singleton back. It is not
/// handed over to the same member again.
#[test]
fn s3_returned_singleton_skips_same_successor() {
    for (members, successors) in [(&[1, 2][..], 0), (&[1, 2, 3], 1)] {
        let mut world = World::member(1, members, 1);
        world.hold(layout().singleton());
        world.hold(cluster_key());
        leaves(&mut world);
        world.pass(ms(2_050));
        world.answer_held(StoreResponse::Commit);
        assert_eq!(
            (world.singleton().epoch.0, world.singleton().holder),
            (6, s(2))
        );
        world.takes_singleton(&s(1));
        world.pass(ms(500));
        let again = |ops: &Vec<String>| ops.iter().any(|part| part == "put singleton@2");
        let given = world.held().iter().filter(|ops| again(ops)).count();
        assert_eq!(given, successors, "among {members:?}");
    }
}

/// S2: the successor is in the roster that guards the hand-over.
#[test]
fn s3_changed_roster_repeats_hand_over() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.hold(layout().singleton());
    leaves(&mut world);
    world.pass(ms(2_050));
    world.watched = false;
    world.writes_roster(&[s(1), s(3)]);
    world.let_go(StoreResponse::Commit);
    assert_eq!(world.singleton().holder, s(1));
    world.pass(secs(1));
    assert_eq!(
        (world.singleton().holder, world.members()),
        (s(3), vec![s(3)])
    );
    assert_eq!(world.stops, [StopReason::Left]);
}

#[test]
fn s3_lost_response_repeats_nothing() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.hold(layout().singleton());
    leaves(&mut world);
    world.pass(ms(2_050));
    world.let_go(StoreResponse::Lost);
    world.pass(secs(1));
    assert_eq!(
        (hand_overs(&world).len(), world.singleton().epoch.0),
        (1, 6)
    );
    assert_eq!(world.stops, [StopReason::Left]);
}

/// There is no successor; the empty roster is bootstrapped again at once (F5).
#[test]
fn s3_last_server_empties_roster() {
    let mut world = World::holder();
    leaves(&mut world);
    world.pass(ms(250));
    assert_eq!((world.members(), world.singleton().holder), (vec![], s(1)));
    assert_eq!(world.stops, [StopReason::Left]);
}

/// The last server has no peer to drain to, but answers the requests that it holds.
#[test]
fn s3_last_server_drains_requests() {
    let mut world = World::holder();
    world.asks(1, creation("etl"));
    leaves(&mut world);
    world.pass(ms(1_900));
    assert_eq!(world.stops, []);
    world.pass(ms(200));
    assert_eq!(world.answer_to(1), Some(&Answer::Unknown));
    assert_eq!(world.stops, [StopReason::Left]);
}

/// S3: leaving has a timeout, whatever the store and the others do.
#[test]
fn s3_timeout_without_store_or_peers() {
    for n in [1, 2] {
        let mut world = World::member(n, &[1, 2, 3], 1);
        world.store_unavailable = true;
        for other in (1..=3).filter(|other| *other != n) {
            world.silence(&s(other));
        }
        leaves(&mut world);
        world.pass(ms(9_900));
        assert_eq!(world.stops, []);
        world.pass(ms(200));
        assert_eq!(world.stops, [StopReason::Left]);
    }
}

/// A member that the leader does not remove in time removes itself, without waiting for
/// convergence.
#[test]
fn r1_leaver_removes_itself() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.silence(&s(3));
    world.pass(secs(6));
    leaves(&mut world);
    world.pass(ms(2_050));
    assert_eq!(
        (world.members(), world.singleton().holder),
        (vec![s(1), s(3)], s(1))
    );
    assert_eq!(world.stops, [StopReason::Left]);
}

/// W2: without a candidate, the singleton goes to the oldest remaining member, in the transaction
/// that removes its holder. That holder's fenced writes that are still in flight are refused.
#[test]
fn s3_removed_holder_is_fenced() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    for n in [2, 3] {
        world.silence(&s(n));
    }
    world.pass(secs(6));
    world.forget();
    world.hold(layout().pulse());
    leaves(&mut world);
    world.pass(ms(2_050));
    assert_eq!(world.held()[0], ["check singleton@0", "put pulse"]);
    let off = ["put cluster@0", "put singleton@0", "put pulse"];
    assert_eq!(world.held().last().unwrap(), &off);
    let (ticket, transaction) = world.held.pop_back().unwrap();
    world.answer_commit(ticket, &transaction, StoreResponse::Commit);
    world.run();
    assert_eq!(world.members(), [s(2), s(3)]);
    assert_eq!(
        (world.singleton().epoch.0, world.singleton().holder),
        (6, s(2))
    );
    assert_eq!(world.stops, [StopReason::Left]);
    let (_, heartbeat) = world.held.pop_front().unwrap();
    let (outcome, _) = world.store.commit(&heartbeat, world.stamp());
    assert_eq!(outcome, CommitOutcome::Refused { operation: 0 });
}

#[test]
fn s3_starting_server_leaves_immediately() {
    let mut world = World::newcomer(&s(3), &[1, 2], 1);
    leaves(&mut world);
    assert_eq!(
        (world.stops.clone(), world.commits.len()),
        (vec![StopReason::Left], 0)
    );
    let mut world = World::without_cluster(&s(1));
    leaves(&mut world);
    world.pass(secs(30));
    assert_eq!(
        (world.stops, world.commits.len()),
        (vec![StopReason::Left], 0)
    );
}

/// A leaving member does not take over, whatever it sees.
#[test]
fn s3_leaver_does_not_take_over() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    leaves(&mut world);
    world.silence(&s(1));
    world.handle(Input::Link(crate::input::LinkEvent::Up {
        peer: super::world::reincarnated(1),
    }));
    world.pass(ms(1_900));
    assert_eq!(world.commits, []);
}

/// A leaving member cannot be joined through, and admits no joiner.
#[test]
fn s3_leaver_admits_no_joiner() {
    let mut world = World::member(1, &[1, 2], 1);
    leaves(&mut world);
    world.says(
        &s(3),
        Message::Contact {
            seeds: String::new(),
        },
    );
    let nack = |sent: &(Identity, Message)| {
        let reason = NackReason::Leaving;
        sent.0 == s(3) && matches!(&sent.1, Message::ContactNack { reason: r, .. } if *r == reason)
    };
    assert!(world.sent.iter().any(nack));
    let generation = Generation(3);
    let version = String::new();
    world.says(
        &s(3),
        Message::Join {
            generation,
            version,
        },
    );
    world.meets(&s(3));
    world.pass(ms(1_500));
    assert_eq!(world.written(&cluster_key()), [[""; 0]; 0]);
}

/// The others see it leave.
#[test]
fn s3_leaver_gossips_its_status() {
    let mut world = World::member(2, &[1, 2], 1);
    leaves(&mut world);
    world.pass(ms(100));
    let leaving = world.sent.iter().filter_map(|(to, message)| match message {
        Message::Gossip { gossip, .. } => Some((to, gossip.members[&s(2)].status)),
        _ => None,
    });
    assert!(
        leaving
            .into_iter()
            .any(|sent| sent == (&s(1), Status::Leaving))
    );
}

#[test]
fn s3_second_request_changes_nothing() {
    let mut world = World::member(1, &[1, 2], 1);
    leaves(&mut world);
    world.pass(secs(1));
    leaves(&mut world);
    world.pass(ms(1_050));
    assert_eq!(world.stops, [StopReason::Left]);
    assert_eq!(world.singleton().epoch.0, 6);
}

/// A split that becomes due while the server leaves is not resolved, and no timer spins.
#[test]
fn s3_leaver_resolves_no_partition() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.silence(&s(2));
    world.silence(&s(3));
    world.pass(secs(23));
    leaves(&mut world);
    world.hold(cluster_key());
    world.pass(ms(9_900));
    assert_eq!(world.written(&layout().split()), [[""; 0]; 0]);
    assert_eq!(
        world.held(),
        [["put cluster@0", "put singleton@0", "put pulse"]],
        "it takes itself off"
    );
}

fn says_that_it_exits(world: &mut World, n: u16) {
    gossips(world, n, |theirs| {
        theirs.set_leaving(&s(n)) && theirs.set_exiting(&s(n))
    });
}

/// A server drains if another is joining, or is still leaving.
#[test]
fn s3_drain_lasts_exactly_its_delay() {
    let mut with_joiner = World::member(1, &[1], 1);
    asks_to_join(&mut with_joiner, &s(2), 3);
    let mut with_leaver = World::member(1, &[1, 2], 1);
    says_that_it_leaves(&mut with_leaver, 2);
    for mut world in [with_joiner, with_leaver] {
        world.pass(ms(30));
        leaves(&mut world);
        world.pass(ms(1_999));
        assert_eq!(world.stops, []);
        world.pass(ms(1));
        assert_eq!(world.stops, [StopReason::Left]);
    }
}

/// The leaver also removes no member but itself.
#[test]
fn s8_exiting_member_is_no_successor() {
    let mut world = World::member(3, &[1, 2, 3, 4], 3);
    says_that_it_exits(&mut world, 1);
    leaves(&mut world);
    world.pass(secs(2));
    assert_eq!(world.singleton().holder, s(2));
    assert_eq!(world.members(), [1, 2, 4].map(s));
}

#[test]
fn r1_refused_removal_is_retried() {
    let mut world = World::member(1, &[1, 2, 3], 2);
    world.hold(cluster_key());
    says_that_it_exits(&mut world, 3);
    world.let_go(StoreResponse::Refuse(0));
    world.pass(ms(500));
    assert_eq!(world.members(), [s(1), s(2)]);
}
