//! B1: a server does not read its own writes back, and misses no change for that.

use super::fixtures::{call_id, deletion, job_key};
use super::world::{StoreResponse, World, layout, ms, s};
use crate::input::{Input, NewJob};
use crate::output::Answer;
use crate::records::call::CallOutcome;
use crate::records::job::JobState;
use crate::store::key::Key;
use crate::store::transaction::Change;
use crate::wire::Message;

pub(super) fn reads(world: &World, key: &Key) -> usize {
    let queries = world.queries.iter();
    queries.filter(|query| query.keys.contains(key)).count()
}

fn is_accepted(world: &World) -> bool {
    matches!(world.answer_to(2), Some(Answer::JobAccepted(_)))
}

/// The write of job 2 is in flight.
fn writing() -> World {
    let mut world = World::with_context();
    world.hold(job_key(2));
    world.submits(2, false);
    world
}

#[test]
fn one_read_per_driver_write() {
    let mut world = World::with_context();
    world.submits(2, true);
    world.job_becomes(2, JobState::Running);
    world.job_is_done(2, JobState::Finished);
    assert!(matches!(world.answer_to(2), Some(Answer::JobDone(_))));
    assert_eq!(reads(&world, &job_key(2)), 2);
}

#[test]
fn echo_precedes_response() {
    let mut world = writing();
    world.carry_out_held();
    world.let_go(StoreResponse::Commit);
    assert_eq!(reads(&world, &job_key(2)), 0);
    world.job_becomes(2, JobState::Running);
    assert!(is_accepted(&world));
}

#[test]
fn change_precedes_response() {
    let mut world = writing();
    world.carry_out_held();
    world.job_becomes(2, JobState::Running);
    world.let_go(StoreResponse::Commit);
    assert!(is_accepted(&world));
}

#[test]
fn mistaken_echo_is_read_soon() {
    let mut world = writing();
    world.watched = false;
    world.let_go(StoreResponse::Commit);
    world.watched = true;
    world.job_becomes(2, JobState::Running);
    world.pass(ms(400));
    assert!(is_accepted(&world));
}

#[test]
fn lost_watch_expects_no_echo() {
    let mut world = writing();
    world.watched = false;
    world.let_go(StoreResponse::Commit);
    world.watched = true;
    world.handle(Input::StoreChanged(Change::Everything));
    world.job_becomes(2, JobState::Running);
    assert!(is_accepted(&world));
}

#[test]
fn no_read_postponed_past_deadline() {
    let mut world = World::with_context();
    let job = NewJob {
        wait: ms(300),
        ..super::fixtures::new_job(2, false)
    };
    world.watched = false;
    world.submits_job(2, job);
    world.watched = true;
    world.job_becomes(2, JobState::Running);
    assert!(is_accepted(&world));
}

#[test]
fn refused_call_is_read_once() {
    let mut world = World::holder();
    world.slow_reads = true;
    world.others_call(2, deletion("absent"));
    world.says(&s(2), Message::CallHint { call: call_id(2) });
    world.release_reads();
    assert_eq!(world.settled(2), Some(CallOutcome::ContextNotFound));
    assert_eq!(reads(&world, &layout().call(&call_id(2))), 1);
}

#[test]
fn call_removed_during_settling() {
    let mut world = World::holder();
    let settled = layout().settled(&call_id(2));
    world.hold(settled.clone());
    world.others_call(2, deletion("absent"));
    world.other(|removal| removal.delete_any(layout().call(&call_id(2))));
    world.let_go(StoreResponse::Commit);
    world.pass(ms(500));
    assert_eq!(world.written(&settled).len(), 1);
}
