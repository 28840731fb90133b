//! The holder under a backlog of context operations, and the records of refusals (rules C8, C9).

use super::fixtures::{call_id, context_id, creation, deletion};
use super::world::{StoreResponse, World, layout, ms, s, secs};
use crate::output::Answer;
use crate::records::Rest;
use crate::records::call::{CallOutcome, CallRecord, CallState};
use crate::store::encode;
use crate::store::key::Key;
use crate::store::transaction::{CommitOutcome, Transaction, TransactionId};
use std::ops::Range;

/// Writes open deletions without an event; they are overdue unless `change` gives them time.
fn leave(world: &mut World, numbers: Range<u64>, change: impl Fn(&mut CallRecord)) {
    for n in numbers {
        let mut record = CallRecord {
            id: call_id(n),
            user: "u".into(),
            route: "DELETE /contexts".into(),
            key: None,
            deadline_ms: 0,
            operation: deletion("none"),
            progress: CallState::Open,
            rest: Rest::new(),
        };
        change(&mut record);
        let write = Transaction::new(TransactionId(format!("left{n}")));
        let write = write.create(layout().call(&record.id), encode(&record));
        world.store.commit(&write, world.stamp());
    }
}

fn left(world: &World) -> usize {
    world.keys_with("/call/").len()
}

#[test]
fn c8_batches_drain_beside_new_operations() {
    let mut world = World::member(2, &[1, 2], 1);
    leave(&mut world, 100..20_101, |_| ());
    world.hold(layout().settled(&call_id(19_000)));
    world.takes_singleton(&s(2));
    let mut world = world.runs_context();
    assert!((18_000..20_000).contains(&left(&world)));
    world.watched = false;
    world.let_go(StoreResponse::Lost);
    world.pass(secs(1));
    assert_eq!(left(&world), 0);
    assert_eq!(world.settled(100), Some(CallOutcome::Expired));
    assert!(world.commits.len() < 20_001 / 50, "{}", world.commits.len());
    let asked = world.queries.iter().map(|query| {
        assert!(!query.folders.contains(&layout().calls()));
        query.keys.len() + query.pages.values().map(|page| page.records).sum::<usize>()
    });
    assert!(asked.sum::<usize>() < 21_000, "each is read about once");
}

#[test]
fn c8_pages_shrink_until_store_responds() {
    let mut world = World::member(2, &[1, 2], 1);
    leave(&mut world, 0..300, |_| ());
    world.page_max = 40;
    world.takes_singleton(&s(2));
    world.pass(secs(3));
    assert_eq!(left(&world), 0);
}

#[test]
fn c8_unexpirable_operation_blocks_no_other() {
    let mut world = World::holder();
    leave(&mut world, 0..100, |_| ());
    leave(&mut world, 100..110, |call| call.key = Some("gone".into()));
    leave(&mut world, 110..120, |call| call.user = "u".repeat(100_000));
    world.other(|other| other.create(layout().settled(&call_id(7)), "{".into()));
    world.pass(secs(3));
    assert_eq!((left(&world), world.call(7)), (1, Some(CallState::Open)));
}

#[test]
fn c8_accepted_creation_behind_backlog_settles() {
    let mut world = World::member(1, &[1, 2], 1);
    world.asks(1, creation("etl"));
    world.driver_takes(1);
    world.takes_singleton(&s(2));
    world.driver_is_ready(1);
    leave(&mut world, 100..2_000, |_| ());
    world.hold(layout().settled(&call_id(1_800)));
    world.takes_singleton(&s(1));
    let context = context_id(1);
    assert_eq!(
        world.settled(1),
        Some(CallOutcome::ContextCreated { context })
    );
    assert!(left(&world) > 1_000);
}

/// A decision that has failed reads only its own records again.
#[test]
fn c8_decisions_in_flight_are_limited() {
    let mut world = World::member(2, &[1, 2], 1);
    leave(&mut world, 0..200, |call| call.deadline_ms = 30_000);
    (0..200).for_each(|n| world.hold(layout().settled(&call_id(n))));
    world.takes_singleton(&s(2));
    assert_eq!(world.held.len(), 32, "the window is the tighter limit");
    world.forget();
    world.store_unavailable = true;
    world.let_go(StoreResponse::Unknown);
    world.store_unavailable = false;
    let failed = layout().call(&call_id(0));
    let reads = |world: &World| super::echoes::reads(world, &failed);
    assert_eq!(reads(&world), 0, "the read has failed before the window");
    world.pass(ms(100));
    assert_eq!(reads(&world), 1, "the failed read is repeated");
    assert!(
        world
            .queries
            .iter()
            .all(|read| read.folders.is_empty() && read.pages.is_empty())
    );
    assert_eq!(left(&world), 31, "the others pass through the free place");
}

/// The record keeps out a late write, and is then deleted in a batch.
#[test]
fn c9_refusal_kept_fifteen_minutes() {
    let mut world = World::with_context();
    world.asks(2, deletion("none"));
    let refusal = Answer::Call(CallOutcome::ContextNotFound);
    assert_eq!(world.answer_to(2), Some(&refusal));
    let (write, _) = world.commits[0].clone();
    leave(&mut world, 3..4, |call| {
        call.route = "POST /batches".into();
    });
    leave(&mut world, 10..510, |call| call.deadline_ms = 30_000);
    world.pass(secs(15 * 60));
    assert_eq!(
        world.comes_late(&write),
        CommitOutcome::Refused { operation: 0 }
    );
    world.hold(layout().settled(&call_id(2)));
    world.pass(secs(60));
    world.forget();
    world.let_go(StoreResponse::Unknown);
    world.pass(secs(1));
    let kept = [1, 3].map(|n| layout().settled(&call_id(n)).to_string());
    assert_eq!(world.keys_with("/settled/"), kept);
    assert!(world.commits.len() < 10, "{}", world.commits.len());
}

#[test]
fn c8_pages_grow_back() {
    let mut world = World::holder();
    for (page_max, expected) in [(40, 31), (usize::MAX, 250)] {
        world.page_max = page_max;
        world.pass(secs(12));
        let mut pages = world
            .queries
            .iter()
            .filter_map(|query| query.pages.get(&layout().contexts()));
        assert_eq!(
            pages
                .rfind(|page| page.records <= page_max)
                .unwrap()
                .records,
            expected
        );
    }
}

fn has_read(world: &World, key: &Key) -> bool {
    world.queries.iter().any(|query| query.keys.contains(key))
}

fn leave_stuck_backlog(world: &mut World) {
    leave(world, 100..1_000, |_| ());
    (100..1_000).for_each(|n| world.hold(layout().settled(&call_id(n))));
}

/// An unknown creation of a starting context is read by name only behind a backlog.
#[test]
fn c8_backlog_makes_creation_read_directly() {
    let mut world = World::holder();
    world.others_call(1, creation("etl"));
    let call = layout().call(&call_id(1));
    world.other(|other| other.delete_any(call.clone()));
    world.forget();
    world.pass(secs(2));
    assert!(!has_read(&world, &call));
    leave_stuck_backlog(&mut world);
    world.pass(secs(2));
    assert!(has_read(&world, &call));
}

#[test]
fn c8_running_contexts_creation_is_unread() {
    let mut world = World::member(1, &[1, 2], 1).runs_context();
    world.takes_singleton(&s(2));
    leave_stuck_backlog(&mut world);
    world.takes_singleton(&s(1));
    assert!(world.has_held());
    assert!(!has_read(&world, &layout().call(&call_id(1))));
}

#[test]
fn s10_single_page_needs_no_lookup() {
    let mut world = World::holder();
    world.others_call(1, creation("etl"));
    world.forget();
    world.pass(secs(4));
    assert!(!has_read(&world, &layout().context(&context_id(1))));
}
