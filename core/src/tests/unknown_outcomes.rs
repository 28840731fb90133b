//! Submissions whose outcome was not known when they were answered (rules W3, W4).

use super::fixtures::{call_id, context_id, creation, gateway, job, job_id, job_key, key, new_job};
use super::jobs::{ends, gateway_with_context};
use super::world::{StoreResponse, World, layout, ms, secs};
use crate::output::Answer;
use crate::records::call::{CallOutcome, CallState, KeyObject, KeyRecord};
use crate::records::context::ContextState;
use crate::records::job::{JobRefusal, JobState, Payload};
use crate::store::encode;
use crate::store::transaction::{CommitOutcome, Transaction};

/// Of two submissions one was committed, and its job refused and withdrawn. The other arrives late,
/// and does not create the job again.
#[test]
fn j3_write_after_withdrawal_is_refused() {
    let mut world = gateway_with_context();
    world.hold(job_key(1));
    world.submits(1, false);
    let (_, late) = world.held.front().unwrap().clone();
    world.let_go(StoreResponse::Unknown);
    world.pass(secs(1));
    assert_eq!(world.live_job(1).unwrap().state, JobState::Submitted);
    let refusal = JobRefusal::NoSlots { max: 8 };
    let answer = Answer::JobRefused(refusal.clone());
    world.job_becomes(1, JobState::Refused { refusal });
    assert_eq!(world.answer_to(1), Some(&answer));
    let outcome = world.comes_late(&late);
    assert!(matches!(outcome, CommitOutcome::Refused { .. }));
    assert_eq!(world.live_job(1), None);
}

/// W4: the commit whose response was lost takes effect after a read missed it. The records watched
/// then do not include the context's name, which must not count as its absence.
#[test]
fn w4_late_job_is_followed() {
    let mut world = gateway_with_context();
    world.hold(job_key(1));
    world.submits(1, true);
    world.let_go(StoreResponse::Unknown);
    let record = encode(&job(1, JobState::Submitted));
    world.other(|late| late.create(job_key(1), record));
    assert_eq!(world.answer_to(1), None);
    world.pass(ms(100));
    world.puts(job_key(1), &job(1, JobState::Running));
    assert_eq!(world.answer_to(1), None);
    assert!(world.live_job(1).is_some());
}

/// W4: after a lost answer the record is read, never written blindly again.
#[test]
fn j1_read_confirms_lost_response() {
    let mut world = gateway_with_context();
    world.hold(job_key(1));
    world.submits(1, true);
    world.let_go(StoreResponse::Lost);
    assert!(world.live_job(1).is_some());
    world.pass(secs(3));
    assert_eq!(world.written(&job_key(1)).len(), 1);
    world.job_is_done(1, JobState::Finished);
    assert!(matches!(world.answer_to(1), Some(Answer::JobDone(_))));
}

#[test]
fn j1_uncommitted_job_is_decided_again() {
    for response in [StoreResponse::Unknown, StoreResponse::NotSent] {
        let mut world = gateway_with_context();
        world.hold(job_key(1));
        world.submits(1, true);
        world.let_go(response);
        assert_eq!(world.live_job(1), None);
        world.pass(ms(100));
        assert_eq!(world.written(&job_key(1)).len(), 2, "{response:?}");
        assert!(world.live_job(1).is_some());
    }
}

/// W4: a repeated write does not bring back a job that ended meanwhile.
#[test]
fn j1_ended_job_is_not_recreated() {
    let mut world = gateway_with_context();
    world.hold(job_key(1));
    world.submits(1, true);
    world.answer_held(StoreResponse::Unknown);
    world.pass(ms(100));
    let mut done = job(1, JobState::Finished);
    done.result = Some(Payload::Inline("42".into()));
    let key = layout().done(&job_id(1));
    world.other(|write| write.create(key, crate::store::encode(&done)));
    world.let_go(StoreResponse::Commit);
    assert_eq!(world.live_job(1), None);
    assert_eq!(world.answer_to(1), Some(&Answer::JobDone(Box::new(done))));
}

/// W4: nor does the first write, when it comes after the second one's job ended.
#[test]
fn j1_late_first_write_is_refused() {
    for killed in [false, true] {
        let mut world = World::with_context();
        world.hold(job_key(1));
        world.submits(1, true);
        let (_, late) = world.held.front().unwrap().clone();
        world.let_go(StoreResponse::Unknown);
        world.pass(ms(100));
        assert!(world.live_job(1).unwrap().rewritten);
        if killed {
            world.job_becomes(1, JobState::Running);
            ends(&mut world, false);
        } else {
            world.job_is_done(1, JobState::Finished);
        }
        assert!(world.done_job(1).is_some());
        let outcome = world.comes_late(&late);
        assert!(matches!(outcome, CommitOutcome::Refused { .. }));
        assert_eq!(world.live_job(1), None);
    }
}

/// W4: the context stops taking jobs before the gateway decides again. Its first write may have come
/// before that, and is followed then.
#[test]
fn w4_lookup_precedes_refusal() {
    for came in [true, false] {
        let mut world = gateway_with_context();
        world.hold(job_key(1));
        world.submits(1, true);
        let (_, late) = world.held.front().unwrap().clone();
        world.let_go(StoreResponse::Unknown);
        if came {
            world.comes_late(&late);
            world.job_becomes(1, JobState::Running);
        }
        let mut context = world.context(1).unwrap();
        context.state = ContextState::Stopping;
        world.puts(layout().context(&context_id(1)), &context);
        world.pass(ms(200));
        let refused = Answer::JobRefused(JobRefusal::ContextStopping);
        assert_eq!(world.answer_to(1), (!came).then_some(&refused));
        if came {
            world.job_is_done(1, JobState::Finished);
            assert!(matches!(world.answer_to(1), Some(Answer::JobDone(_))));
        }
    }
}

/// W4: the name belongs to another context when the gateway decides again, and the first write went
/// to the previous one.
#[test]
fn w4_followed_into_previous_context() {
    let mut world = gateway_with_context();
    world.hold(job_key(1));
    world.submits(1, true);
    let (_, late) = world.held.front().unwrap().clone();
    world.let_go(StoreResponse::Unknown);
    world.watched = false;
    world.comes_late(&late);
    let refusal = JobRefusal::ContextGone;
    let state = JobState::Refused { refusal };
    world.job_becomes(1, state);
    world.replaces_context(1, 2);
    world.watched = true;
    world.pass(secs(2));
    let refused = Answer::JobRefused(JobRefusal::ContextGone);
    assert_eq!(world.answer_to(1), Some(&refused));
}

/// Another server's request takes the key while our write is held. Returns that write.
fn key_is_taken(
    world: &mut World,
    request: &str,
    object: KeyObject,
    response: StoreResponse,
) -> Transaction {
    let (_, late) = world.held.front().unwrap().clone();
    let record = KeyRecord {
        request: request.into(),
        object,
        rest: Default::default(),
    };
    world.other(|other| other.create(layout().idempotency("ab1"), encode(&record)));
    world.let_go(response);
    late
}

fn arrives_once_the_key_is_free(world: &mut World, late: &Transaction) -> bool {
    world.other(|other| other.delete_any(layout().idempotency("ab1")));
    matches!(world.comes_late(late), CommitOutcome::Committed { .. })
}

#[test]
fn c5_doubtful_job_hides_key_mismatch() {
    for (response, answer) in [
        (StoreResponse::Commit, Answer::KeyMismatch),
        (StoreResponse::Unknown, Answer::Unknown),
    ] {
        let mut world = gateway_with_context();
        world.hold(job_key(1));
        let mut job = new_job(1, true);
        job.key = key("ab1", "body");
        world.submits_job(1, job);
        let late = key_is_taken(&mut world, "other", KeyObject::Job(job_id(2)), response);
        assert_eq!(world.answer_to(1), Some(&answer));
        assert!(answer != Answer::Unknown || arrives_once_the_key_is_free(&mut world, &late));
    }
}

fn gateway_with_held_call() -> World {
    let mut world = gateway();
    world.hold(layout().call(&call_id(1)));
    world.asks_with(1, creation("etl"), key("ab1", "body"), secs(30));
    world
}

#[test]
fn c5_doubtful_call_hides_key_mismatch() {
    for (response, answer) in [
        (StoreResponse::Commit, Answer::KeyMismatch),
        (StoreResponse::Unknown, Answer::Unknown),
    ] {
        let mut world = gateway_with_held_call();
        let late = key_is_taken(&mut world, "other", KeyObject::Call(call_id(2)), response);
        assert_eq!(world.answer_to(1), Some(&answer));
        assert!(answer != Answer::Unknown || arrives_once_the_key_is_free(&mut world, &late));
    }
}

#[test]
fn c5_doubtful_call_shares_only_success() {
    let context = context_id(2);
    let created = CallOutcome::ContextCreated { context };
    for (response, outcome, is_shared) in [
        (StoreResponse::Unknown, created, true),
        (StoreResponse::Unknown, CallOutcome::ContextExists, false),
        (StoreResponse::Commit, CallOutcome::ContextExists, true),
    ] {
        let mut world = gateway_with_held_call();
        let shared = Answer::Call(outcome.clone());
        world.others_call_is(2, creation("etl"), CallState::Settled { outcome });
        let call = world.store.get(&layout().call(&call_id(2))).unwrap();
        let settled = call.value.clone();
        world.other(|holder| holder.create(layout().settled(&call_id(2)), settled));
        key_is_taken(&mut world, "body", KeyObject::Call(call_id(2)), response);
        let answer = if is_shared { shared } else { Answer::Unknown };
        assert_eq!(world.answer_to(1), Some(&answer));
    }
}

#[test]
fn c5_doubtful_call_shares_no_expiry() {
    let mut world = gateway_with_held_call();
    world.others_call(2, creation("etl"));
    key_is_taken(
        &mut world,
        "body",
        KeyObject::Call(call_id(2)),
        StoreResponse::Unknown,
    );
    world.pass(secs(40));
    assert_eq!(world.settled(2), Some(CallOutcome::Expired));
    assert_eq!(world.answer_to(1), Some(&Answer::Unknown));
}
