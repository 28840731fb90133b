//! W4, J4, B1: the store answers late, twice, or not at all.

use super::world::{Answers, World, context, context_id, job, job_id};
use crate::input::Input;
use crate::output::ClusterEvent;
use crate::records::context::DriverPhase;
use crate::records::job::{JobState, Payload};
use crate::store::encode;
use crate::store::transaction::{Change, CommitOutcome};
use std::time::Duration;

#[test]
fn lost_response_finishes_job_once() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.running(1);
    world.answers = Answers::Lost;
    world.finish(1, "1");
    world.answers = Answers::AtOnce;
    world.pass(Duration::from_secs(2));
    let done = world.layout.done(&job_id(1));
    let ends = |operation: &&crate::store::transaction::Operation| *operation.key() == done;
    let all = world
        .commits
        .iter()
        .flat_map(|(transaction, _)| &transaction.operations);
    assert_eq!(all.filter(ends).count(), 1);
    assert_eq!(world.done(1).unwrap().state, JobState::Finished);
    (2..=9).for_each(|number| world.submit(&job(number)));
    assert_eq!(world.started().len(), 9, "its slot is free");
}

#[test]
fn lost_progress_responses_are_harmless() {
    let mut world = World::launched(&context());
    world.run();
    world.submit(&job(1));
    world.answers = Answers::Lost;
    world.report(crate::input::EffectReport::EngineReady {
        application_id: None,
        url: None,
    });
    world.answers = Answers::AtOnce;
    world.pass(Duration::from_secs(1));
    world.answers = Answers::Lost;
    world.running(1);
    world.answers = Answers::AtOnce;
    world.pass(Duration::from_secs(1));
    assert_eq!(world.open(1).unwrap().state, JobState::Running);
    assert_eq!(
        world.commits.len(),
        3,
        "taken, ready, running: {:?}",
        world.commits
    );
    world.finish(1, "1");
    assert_eq!(world.done(1).unwrap().state, JobState::Finished);
}

#[test]
fn outage_of_a_minute() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.submit(&job(2));
    world.running(1);
    world.running(2);
    world.answers = Answers::Unavailable;
    world.finish(1, "one");
    world.pass(Duration::from_secs(60));
    let tries = world
        .commits
        .iter()
        .filter(|(_, outcome)| matches!(outcome, CommitOutcome::NotSent { .. }))
        .count();
    assert!((50..=150).contains(&tries), "{tries} tries in a minute");
    assert_eq!(world.stop, None);
    // The store is back, but has not confirmed yet that the end is stored.
    world.answers = Answers::Held;
    world.submit(&job(3));
    world.pass(Duration::from_secs(1));
    assert!(
        !world.started().contains(&job_id(3)),
        "no new job before the end is stored"
    );
    world.release();
    world.pass(Duration::from_secs(1));
    assert_eq!(
        world.done(1).unwrap().result,
        Some(Payload::Inline("one".into()))
    );
    assert_eq!(world.started().last(), Some(&job_id(3)));
    let reachable: Vec<bool> = world
        .events
        .iter()
        .filter_map(|event| match event {
            ClusterEvent::StoreReachable { reachable } => Some(*reachable),
            _ => None,
        })
        .collect();
    assert_eq!(reachable, [false, true]);
}

#[test]
fn event_burst_adds_one_read() {
    let mut world = World::ready(&context());
    let before = world.reads;
    let jobs = world.layout.jobs(&super::world::context_id());
    let key = jobs.child("x");
    // The first event starts a read; the others arrive before its response.
    let driver = &mut world.driver;
    for _ in 0..20 {
        let change = Change::Record(key.clone());
        driver.handle(world.now, Input::StoreChanged(change));
    }
    world.run();
    assert_eq!(world.reads - before, 2);
}

#[test]
fn lost_event_is_recovered() {
    let mut world = World::ready(&context());
    world.watched = false;
    world.submit(&job(1));
    assert!(world.started().is_empty());
    world.pass(Duration::from_secs(10));
    assert_eq!(world.started(), [job_id(1)]);
    world.submit(&job(2));
    world.handle(Input::StoreChanged(Change::Everything));
    assert_eq!(world.started().len(), 2);
    world.submit(&job(3));
    world.handle(Input::Message {
        from: super::world::server(1),
        message: crate::wire::Message::JobHint {
            context: super::world::context_id(),
            job: job_id(3),
        },
    });
    assert_eq!(world.started().len(), 3);
}

#[test]
fn stale_listing_revives_no_job() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.slow_reads = true;
    world.handle(Input::StoreChanged(Change::Everything));
    world.finish(1, "1");
    assert!(world.done(1).is_some());
    world.release();
    assert_eq!(world.started(), [job_id(1)]);
    assert_eq!(world.done(1).unwrap().state, JobState::Finished);
}

#[test]
fn late_transaction_finishes_job_once() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.running(1);
    world.answers = Answers::Late;
    world.finish(1, "1");
    assert_eq!(world.done(1), None);
    world.pass(Duration::from_secs(2));
    world.release();
    world.pass(Duration::from_secs(2));
    let done = world.layout.done(&job_id(1));
    let created = world.commits.iter().filter(|(transaction, outcome)| {
        matches!(outcome, CommitOutcome::Committed { .. })
            && transaction
                .operations
                .iter()
                .any(|operation| *operation.key() == done)
    });
    assert_eq!(created.count(), 1);
    assert_eq!(world.done(1).unwrap().state, JobState::Finished);
    assert_eq!(world.open(1), None);
}

#[test]
fn dropped_transaction_is_resent() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.answers = Answers::Dropped;
    world.running(1);
    world.finish(1, "1");
    world.pass(Duration::from_secs(5));
    assert_eq!(world.open(1).unwrap().state, JobState::Submitted);
    world.answers = Answers::AtOnce;
    world.pass(Duration::from_secs(2));
    assert_eq!(world.done(1).unwrap().state, JobState::Finished);
}

/// B1: all jobs are read at the start, after a lost session and every ten seconds. Otherwise only
/// the jobs that events name are read.
#[test]
fn only_changed_jobs_are_read() {
    let mut world = World::ready(&context());
    let before = world.listings;
    (1..=5).for_each(|number| world.submit(&job(number)));
    world.running(1);
    world.finish(1, "1");
    world.kill(2);
    assert_eq!(world.listings, before);
    assert_eq!(world.started().len(), 5);
    world.handle(Input::StoreChanged(Change::Everything));
    assert_eq!(world.listings, before + 1);
}

#[test]
fn w4_dropped_final_status_is_resent() {
    let mut world = World::ready(&context());
    world.answers = Answers::Dropped;
    world.engine_ended(false);
    world.pass(Duration::from_secs(2));
    assert_eq!(world.stop, None);
    world.answers = Answers::AtOnce;
    world.pass(Duration::from_secs(2));
    assert!(matches!(world.status().phase, DriverPhase::Ended { .. }));
    assert!(world.stop.is_some());
}

/// E8: a driver that reaches no server would exit after four minutes without a confirmed store
/// heartbeat.
#[test]
fn w4_read_confirms_lost_store_heartbeat() {
    let mut world = World::ready(&context());
    let before = world.status().count;
    world.answers = Answers::Lost;
    world.pass(Duration::from_secs(330));
    assert_eq!(world.status().count, before + 5);
    assert_eq!(world.stop, None);
}

#[test]
fn mismatched_job_id_is_skipped() {
    let mut world = World::ready(&context());
    let key = world.layout.job(&context_id(), &job_id(1));
    let warning = format!("record `{key}` says that it is job {}", job_id(2));
    world.other(|transaction| transaction.create(key, encode(&job(2))));
    assert_eq!(world.started(), []);
    assert_eq!(world.warnings(), [warning]);
}

#[test]
fn unreadable_context_keeps_running() {
    let mut world = World::ready(&context());
    let key = world.layout.context(&context_id());
    world.other(|transaction| transaction.put_any(key, "{".into()));
    assert!(world.warnings()[0].contains("cannot be read as a context"));
    world.submit(&job(1));
    assert_eq!(world.started(), [job_id(1)]);
}

#[test]
fn f9_rollback_stops_driver() {
    let mut world = World::ready(&context());
    let mut copy = World::ready(&context());
    copy.submit(&job(1));
    let singleton = copy.layout.singleton();
    copy.other(|write| write.create(singleton.clone(), "{}".into()));
    world.pass(Duration::from_secs(61));
    world.store = copy.store;
    world.handle(Input::StoreChanged(Change::Everything));
    assert_eq!(world.started(), []);
    assert_eq!(world.count(&crate::output::Effect::StopEngine), 1);
    assert!(world.store.get(&singleton).is_none());
    world.engine_ended(true);
    assert_eq!(world.stop, None, "the commit gets its time");
    world.pass(Duration::from_secs(1));
    assert!(world.stop.is_some());
}
