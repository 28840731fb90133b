//! Deadlines of calls, by the store's clock (rule C4).

use super::fixtures::{call_id, context_id, creation, deletion, gateway, is_running, key};
use super::world::{StoreResponse, World, layout, ms, s, secs};
use crate::input::Input;
use crate::output::Answer;
use crate::records::call::{CallOutcome, CallRecord, CallState, KeyObject, KeyRecord};
use crate::records::context::ContextState;
use crate::store::encode;
use crate::store::transaction::ReadOutcome;

const ID: &str = "018e2b1c-5f00-7000-8000-000000000001";

fn settles(list: &[&str]) -> Vec<String> {
    let hour = format!("{:08}", crate::identity::hour_of(ID).unwrap());
    let text = |op: &&str| op.replace('#', ID).replace("HOUR", &hour);
    list.iter().map(text).collect()
}

/// C4: an open call past its deadline is expired, guarded by its version.
#[test]
fn c4_expiry_is_guarded_by_version() {
    let mut world = gateway();
    world.asks(1, creation("etl"));
    world.pass(ms(29_990));
    assert_eq!(world.answer_to(1), None);
    world.forget();
    world.pass(ms(20));
    let expire = settles(&["delete call/#@0", "create settled/HOUR/#"]);
    assert_eq!(world.written(&layout().call(&call_id(1))), [expire]);
    assert_eq!(
        world.answer_to(1),
        Some(&Answer::Call(CallOutcome::Expired))
    );
}

/// C4: the holder accepted it in the last moment.
#[test]
fn c4_last_moment_acceptance_wins() {
    let mut world = gateway();
    world.hold(layout().settled(&call_id(1)));
    world.asks(1, creation("etl"));
    world.pass(ms(30_010));
    assert_eq!(world.held().len(), 1);
    world.watched = false;
    accepts(&mut world);
    world.let_go(StoreResponse::Commit);
    let context = context_id(1);
    assert_eq!(
        world.answer_to(1),
        Some(&Answer::CallInProgress { context })
    );
    assert!(matches!(world.call(1), Some(CallState::Accepted { .. })));
}

fn accepts(world: &mut World) {
    let key = layout().call(&call_id(1));
    let mut record: CallRecord = world.get(&key).unwrap().value;
    let until = world.stamp();
    record.progress = CallState::Accepted {
        context: context_id(1),
        until,
    };
    world.puts(key, &record);
}

/// C4: an accepted call does not expire; the gateway reports it as in progress, with its context.
#[test]
fn c4_accepted_call_stays_in_progress() {
    let mut world = gateway();
    world.asks(1, creation("etl"));
    accepts(&mut world);
    world.forget();
    world.pass(secs(31));
    let context = context_id(1);
    assert_eq!(
        world.answer_to(1),
        Some(&Answer::CallInProgress { context })
    );
    assert!(matches!(world.call(1), Some(CallState::Accepted { .. })));
    assert_eq!(world.written(&layout().call(&call_id(1))), [[""; 0]; 0]);
}

#[test]
fn c4_store_outage_answers_unknown() {
    let mut world = gateway();
    world.asks(1, creation("etl"));
    world.store_unavailable = true;
    world.pass(secs(32));
    assert_eq!(world.answer_to(1), Some(&Answer::Unknown));
    assert_eq!(world.call(1), Some(CallState::Open));
    let mut never = gateway();
    never.store_unavailable = true;
    never.asks(1, creation("etl"));
    never.pass(secs(32));
    assert_eq!(
        (never.answer_to(1), never.call(1)),
        (Some(&Answer::Unknown), None)
    );
}

/// W4: an expiry whose answer was lost is not claimed to have happened.
#[test]
fn c4_unknown_expiry_answers_unknown() {
    let mut world = gateway();
    world.hold(layout().settled(&call_id(1)));
    world.asks(1, creation("etl"));
    world.pass(ms(30_010));
    world.let_go(StoreResponse::Unknown);
    assert_eq!(world.answer_to(1), Some(&Answer::Unknown));
}

/// The record gets the time that is left when it is written, so a late one ends with its request.
#[test]
fn c4_late_write_gets_remaining_time() {
    let mut world = gateway();
    world.store_unavailable = true;
    world.asks(1, creation("etl"));
    world.pass(secs(20));
    world.store_unavailable = false;
    world.pass(secs(1));
    let record = world
        .get::<CallRecord>(&layout().call(&call_id(1)))
        .unwrap();
    assert!((9_000..=10_000).contains(&record.value.deadline_ms));
    world.pass(ms(9_500));
    assert_eq!(
        world.answer_to(1),
        Some(&Answer::Call(CallOutcome::Expired))
    );
}

#[test]
fn c4_deadline_follows_client_wait() {
    for (wait, deadline) in [(secs(5), 5_000), (secs(60), 30_000), (secs(0), 30_000)] {
        let mut world = gateway();
        world.asks_with(1, creation("etl"), None, wait);
        let record = world
            .get::<CallRecord>(&layout().call(&call_id(1)))
            .unwrap();
        assert_eq!(record.value.deadline_ms, deadline);
        world.pass(ms(deadline - 10));
        assert_eq!((world.answer_to(1), world.settled(1)), (None, None));
        world.pass(ms(20));
        assert_eq!(world.settled(1), Some(CallOutcome::Expired));
    }
}

/// C4: the gateway's own clock does not expire a call. By the store's clock it has time left, so it
/// stays open.
#[test]
fn c4_only_store_clock_expires() {
    for (late, expires) in [(ms(500), true), (secs(10), false)] {
        let mut world = gateway();
        world.asks(1, creation("etl"));
        world.store_clock -= u64::try_from(late.as_millis()).unwrap();
        world.pass(ms(30_010));
        assert_eq!((world.answer_to(1), world.settled(1)), (None, None));
        world.pass(ms(1_700));
        let answer = if expires {
            Answer::Call(CallOutcome::Expired)
        } else {
            Answer::Unknown
        };
        assert_eq!(world.answer_to(1), Some(&answer));
        assert_eq!(world.settled(1).is_some(), expires);
    }
}

/// C5: a key that was cleaned up does not keep its call from expiring.
#[test]
fn c4_expires_despite_missing_key() {
    let mut world = gateway();
    world.asks_with(1, creation("etl"), key("ab1", "body"), secs(30));
    world.other(|write| write.delete_any(layout().idempotency("ab1")));
    world.pass(secs(31));
    assert_eq!(world.settled(1), Some(CallOutcome::Expired));
}

/// A server that does not hold the singleton, in a cluster whose holder decides nothing.
fn undecided(n: u64) -> World {
    let mut world = World::member(2, &[1, 2], 1);
    world.others_call(n, creation("etl"));
    let mut record = world
        .get::<CallRecord>(&layout().call(&call_id(n)))
        .unwrap()
        .value;
    record.key = Some("ab1".into());
    world.other(|write| {
        write
            .delete_any(layout().call(&call_id(n)))
            .create(layout().call(&call_id(n)), encode(&record))
            .create(
                layout().idempotency("ab1"),
                encode(&KeyRecord {
                    request: "body".into(),
                    object: KeyObject::Call(call_id(n)),
                    rest: Default::default(),
                }),
            )
    });
    world.forget();
    world
}

/// C4, C5: its gateway is dead, and nobody decided it: the holder expires it, and frees its key.
#[test]
fn c4_holder_expires_orphaned_calls() {
    let mut world = undecided(1);
    world.pass(secs(31));
    assert_eq!(world.call(1), Some(CallState::Open));
    world.takes_singleton(&s(2));
    let expire = settles(&[
        "check singleton@1",
        "delete call/#@0",
        "create settled/HOUR/#",
        "delete key/ab/ab1@0",
    ]);
    assert_eq!(world.written(&layout().call(&call_id(1))), [expire]);
    assert_eq!(world.settled(1), Some(CallOutcome::Expired));
    assert_eq!(world.keys_with("key/ab"), [""; 0]);
    assert_eq!((world.context(1), world.launches()), (None, vec![]));
}

#[test]
fn c4_holder_accepts_call_in_time() {
    let mut world = undecided(1);
    world.pass(secs(29));
    world.takes_singleton(&s(2));
    assert!(matches!(world.call(1), Some(CallState::Accepted { .. })));
}

/// C4: a call that the holder cannot decide in time, since its context is busy.
#[test]
fn c4_holder_expires_undecided_call() {
    let mut world = World::with_context();
    world.hold(layout().context(&context_id(1)));
    world.others_call(2, deletion("etl"));
    assert_eq!(world.held().len(), 1, "this stop is under way");
    world.others_call(3, deletion("etl"));
    world.pass(ms(29_900));
    assert_eq!(
        (world.call(3), world.settled(3)),
        (Some(CallState::Open), None)
    );
    world.pass(ms(200));
    world.let_go(StoreResponse::NotSent);
    world.pass(secs(3));
    for n in [2, 3] {
        assert_eq!(world.settled(n), Some(CallOutcome::Expired), "call {n}");
    }
    assert_eq!(world.context(1).unwrap().intent, None, "nothing was begun");
}

/// C4: the expiry is guarded by the call's version, and another server changed the call first.
#[test]
fn c4_changed_call_voids_expiry() {
    let mut world = undecided(1);
    world.pass(secs(31));
    world.hold(layout().settled(&call_id(1)));
    world.takes_singleton(&s(2));
    world.watched = false;
    accepts(&mut world);
    // Its context is missing, so the holder goes on to settle it as failed: that stays held.
    world.answer_held(StoreResponse::Commit);
    assert!(matches!(world.call(1), Some(CallState::Accepted { .. })));
    assert_eq!(world.settled(1), None);
}

/// A step back of the store's clock delays deadlines, also of earlier records, but expires
/// nothing.
#[test]
fn c4_store_clock_steps_back() {
    let mut world = World::member(1, &[1, 2], 1);
    world.pass(secs(5));
    world.store_clock -= 3_600_000;
    world.pass(secs(5));
    world.others_call(1, creation("etl"));
    assert!(matches!(world.call(1), Some(CallState::Accepted { .. })));
    let mut world = undecided(2);
    world.store_clock -= 20_000;
    world.pass(secs(40));
    world.takes_singleton(&s(2));
    assert!(matches!(world.call(2), Some(CallState::Accepted { .. })));
}

/// A leap of the store's clock is accepted only after a second response confirms it.
#[test]
fn c4_single_clock_leap_expires_nothing() {
    let mut world = undecided(1);
    world.slow_reads = true;
    world.takes_singleton(&s(2));
    // The read that shows the singleton has a time that is an hour ahead; later ones do not.
    let leaps = world.slow.len() - 1;
    let Input::Read {
        outcome: ReadOutcome::Snapshot(found),
        ..
    } = &mut world.slow[leaps]
    else {
        panic!("no read is under way");
    };
    found.stamp.0 += 3_600_000;
    world.release_reads();
    assert!(matches!(world.call(1), Some(CallState::Accepted { .. })));
}

fn starts() -> World {
    let mut world = World::holder();
    world.asks(1, creation("etl"));
    world.driver_takes(1);
    world.driver_is_linked(1);
    world
}

/// E1: its driver could not report that it was ready.
#[test]
fn e1_start_survives_store_outage() {
    let mut world = starts();
    world.pass(secs(10));
    world.store_unavailable = true;
    world.pass(secs(60));
    world.store_unavailable = false;
    world.pass(secs(1));
    world.driver_is_ready(1);
    assert!(is_running(&world, 1));
}

#[test]
fn e1_brief_outages_cannot_prevent_timeout() {
    let mut world = starts();
    for _ in 0..4 {
        world.pass(secs(30));
        world.store_unavailable = true;
        world.pass(ms(900));
        world.store_unavailable = false;
    }
    assert_eq!(world.context(1).unwrap().state, ContextState::Stopping);
}
