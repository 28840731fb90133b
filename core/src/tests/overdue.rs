//! Submissions to a context that restarts, or whose driver is silent (rule J7).

use super::fixtures::{context_id, driver, job_id, job_key, key, new_job};
use super::jobs::gateway_with_context;
use super::world::{StoreResponse, World, layout, ms, secs};
use crate::output::Answer;
use crate::records::context::{ContextState, LifeRecord};
use crate::records::job::{JobRefusal, JobState};
use crate::records::restart::{Lease, RestartPolicy, RestartWhen};

/// A gateway, and a context with a restart policy whose driver writes nothing.
fn silent_driver(has_lease: bool) -> World {
    let mut world = gateway_with_context();
    let policy = RestartPolicy::new(RestartWhen::OnFailure);
    let mut context = world.context(1).unwrap();
    context.settings = serde_json::json!({ RestartPolicy::SETTING: policy }).to_string();
    assert_eq!(context.restart_policy(), Some(policy));
    world.puts(layout().context(&context_id(1)), &context);
    if has_lease {
        let key = layout().life(&context_id(1));
        let mut status: LifeRecord = world.get(&key).unwrap().value;
        status.set_lease(&Lease::new(driver().incarnation, &policy));
        world.puts(key, &status);
    }
    world
}

fn restarting() -> Answer {
    let context = context_id(1);
    Answer::CallInProgress { context }
}

#[test]
fn long_restart_refuses_submission() {
    let mut world = silent_driver(true);
    let mut context = world.context(1).unwrap();
    context.state = ContextState::Restarting;
    world.puts(layout().context(&context_id(1)), &context);
    world.submits(1, false);
    world.pass(secs(19));
    assert_eq!(world.answer_to(1), None);
    world.pass(secs(2));
    assert_eq!(world.answer_to(1), Some(&restarting()));
    assert_eq!(world.live_job(1), None);
}

#[test]
fn unstarted_job_is_withdrawn() {
    for sync in [false, true] {
        let mut world = silent_driver(true);
        for number in [1, 2] {
            let mut job = new_job(number, sync);
            job.key = key("ab1", "body");
            world.submits_job(number, job);
            assert!(world.live_job(number).is_some());
            world.pass(secs(21));
            assert_eq!(world.answer_to(number), Some(&restarting()));
            assert_eq!(world.live_job(number), None);
        }
    }
}

#[test]
fn shared_job_is_acknowledged_to_both() {
    let mut world = silent_driver(true);
    for (number, wait) in [(1, 20), (2, 1)] {
        let mut job = new_job(number, false);
        (job.key, job.wait) = (key("ab1", "body"), secs(wait));
        world.submits_job(number, job);
    }
    world.pass(secs(2));
    let answer = Answer::JobAccepted(Box::new(world.live_job(1).unwrap()));
    assert_eq!([world.answer_to(1), world.answer_to(2)], [Some(&answer); 2]);
}

#[test]
fn numbered_async_job_is_acknowledged() {
    for sync in [false, true] {
        let mut world = silent_driver(true);
        world.submits(1, sync);
        world.change_job(1, |job| job.set_attempt(1));
        world.pass(secs(21));
        let job = world.live_job(1).unwrap();
        assert_eq!(job.queued, !sync);
        let answer = match sync {
            true => Answer::JobWaiting { job: job_id(1) },
            false => Answer::JobAccepted(Box::new(job)),
        };
        assert_eq!(world.answer_to(1), Some(&answer));
    }
}

#[test]
fn job_without_lease_stays() {
    for mut world in [silent_driver(false), gateway_with_context()] {
        world.submits(1, false);
        world.pass(secs(21));
        let answer = Answer::JobWaiting { job: job_id(1) };
        assert_eq!(world.answer_to(1), Some(&answer));
        assert!(world.live_job(1).is_some());
    }
}

#[test]
fn driver_wins_against_withdrawal() {
    for sync in [false, true] {
        let mut world = silent_driver(true);
        world.submits(1, sync);
        world.hold(job_key(1));
        world.pass(secs(20));
        world.job_becomes(1, JobState::Running);
        assert_eq!(world.answer_to(1), None);
        world.let_go(StoreResponse::Commit);
        world.pass(secs(1));
        let answer = match sync {
            true => Answer::JobWaiting { job: job_id(1) },
            false => Answer::JobAccepted(Box::new(world.live_job(1).unwrap())),
        };
        assert_eq!(world.answer_to(1), Some(&answer));
    }
}

#[test]
fn unknown_withdrawal_answers_unknown() {
    let mut world = silent_driver(true);
    world.submits(1, false);
    world.hold(job_key(1));
    world.pass(secs(20));
    for _ in 0..100 {
        if world.has_held() {
            world.answer_held(StoreResponse::Unknown);
        }
        world.pass(ms(100));
    }
    assert_eq!(world.answer_to(1), Some(&Answer::Unknown));
}

#[test]
fn refusal_overtakes_withdrawal() {
    let mut world = silent_driver(true);
    world.submits(1, false);
    world.hold(job_key(1));
    world.pass(secs(20));
    world.job_becomes(
        1,
        JobState::Refused {
            refusal: JobRefusal::WrongType,
        },
    );
    world.let_go(StoreResponse::Commit);
    world.pass(secs(1));
    assert_eq!(
        world.answer_to(1),
        Some(&Answer::JobRefused(JobRefusal::WrongType))
    );
}

#[test]
fn read_confirms_lost_withdrawal_response() {
    for submission in [StoreResponse::Commit, StoreResponse::Lost] {
        let mut world = silent_driver(true);
        world.hold(job_key(1));
        world.submits(1, false);
        world.answer_held(submission);
        world.pass(secs(20));
        world.let_go(StoreResponse::Lost);
        world.pass(secs(1));
        assert_eq!(world.answer_to(1), Some(&restarting()));
    }
}

#[test]
fn repeat_names_waiting_job() {
    let mut world = gateway_with_context();
    for number in [1, 2] {
        let mut job = new_job(number, false);
        job.key = key("ab1", "body");
        world.submits_job(number, job);
    }
    world.pass(secs(21));
    assert_eq!(
        world.answer_to(2),
        Some(&Answer::JobWaiting { job: job_id(1) })
    );
}
