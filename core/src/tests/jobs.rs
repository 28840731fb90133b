//! Jobs as servers see them: submission, hints, refusals, kills, and the end of an attempt
//! (rules J1 to J3, J5; C5).

use super::fixtures::{context_id, deletion, driver, gateway, job, job_id, job_key, key, new_job};
use super::world::{StoreResponse, World, layout, ms, secs};
use crate::input::{Command, Input, RequestId};
use crate::output::Answer;
use crate::records::context::{ContextState, DriverPhase, OwnerRecord};
use crate::records::job::{JobError, JobRefusal, JobState};
use crate::wire::Message;

const JOB: &str = "018e2b1c-5f00-7000-9000-000000000001";
const CONTEXT: &str = "018e2b1c-5f00-7000-8000-000000000001";

fn ops(list: &[&str]) -> Vec<String> {
    let hour = format!("{:08}", crate::identity::hour_of(JOB).unwrap());
    let text = |op: &&str| {
        op.replace("JOB", JOB)
            .replace("CTX", CONTEXT)
            .replace("HOUR", &hour)
    };
    list.iter().map(text).collect()
}

pub(super) fn kill(world: &mut World, request: u64, n: u64) {
    let request = RequestId(request);
    let job = job_id(n);
    world.handle(Input::Command(Command::KillJob { request, job }));
}

/// J1: guarded by the version of the owner record that was read, and by the job's absence.
#[test]
fn j1_creation_is_guarded_by_owner() {
    let mut world = World::with_context();
    world.submits(1, true);
    let create = ops(&[
        "check owner/CTX@1",
        "check context/CTX@1",
        "create job/CTX/JOB",
        "create job-context/HOUR/JOB",
    ]);
    assert_eq!(world.written(&job_key(1)), [create]);
    assert_eq!(world.live_job(1).unwrap().state, JobState::Submitted);
}

/// J1: the driver that was seen has lost the context, so the submission is decided again.
#[test]
fn j1_ended_attempt_gets_no_job() {
    let mut world = gateway_with_context();
    world.hold(job_key(1));
    world.submits(1, true);
    world.watched = false;
    let key = layout().owner(&context_id(1));
    let mut record: OwnerRecord = world.get(&key).unwrap().value;
    record.owner = None;
    world.puts(key, &record);
    world.watched = true;
    world.let_go(StoreResponse::Commit);
    assert_eq!((world.live_job(1), world.answer_to(1)), (None, None));
}

/// A gateway, 2, beside the holder, 1, that keeps a running context.
pub(super) fn gateway_with_context() -> World {
    let donor = World::with_context();
    let mut world = gateway();
    let parts = ["context/", "context-name/", "owner/", "life/"];
    let records = donor.store.records();
    let of_context =
        records.filter(|(key, _)| parts.iter().any(|part| key.as_str().contains(part)));
    world.other(|mut write| {
        for (key, stored) in of_context {
            write = write.create(key.clone(), stored.value.clone());
        }
        write
    });
    world.forget();
    world
}

#[test]
fn j1_driver_gets_hint() {
    let mut world = World::with_context();
    world.submits(1, false);
    let message = Message::JobHint {
        context: context_id(1),
        job: job_id(1),
    };
    assert!(world.sent.contains(&(driver(), message)));
}

#[test]
fn j2_async_acknowledged_when_running() {
    let mut world = gateway_with_context();
    world.submits(1, false);
    assert_eq!(world.answer_to(1), None, "it is written, and not validated");
    world.job_becomes(1, JobState::Running);
    let answer = Answer::JobAccepted(Box::new(world.live_job(1).unwrap()));
    assert_eq!(world.answer_to(1), Some(&answer));
}

#[test]
fn j2_async_acknowledged_when_queued() {
    for sync in [false, true] {
        let mut world = gateway_with_context();
        world.submits(1, sync);
        world.change_job(1, |job| job.queued = true);
        let answer = Answer::JobAccepted(Box::new(world.live_job(1).unwrap()));
        assert_eq!(world.answer_to(1), (!sync).then_some(&answer));
    }
}

#[test]
fn j2_sync_answered_with_result() {
    let mut world = gateway_with_context();
    world.submits(1, true);
    world.job_becomes(1, JobState::Running);
    assert_eq!(world.answer_to(1), None);
    world.job_is_done(1, JobState::Finished);
    let answer = Answer::JobDone(Box::new(world.done_job(1).unwrap()));
    assert_eq!(world.answer_to(1), Some(&answer));
}

/// J2: 202 says that validation has passed. A job that ended before that is answered with its
/// outcome, also for a repeat with its idempotency key (C5).
#[test]
fn j2_never_run_job_reports_outcome() {
    for state in [JobState::Error, JobState::Killed] {
        for never_ran in [true, false] {
            let mut world = gateway_with_context();
            let mut asked = new_job(1, false);
            asked.key = key("ab1", "body");
            world.submits_job(1, asked.clone());
            let mut record = world.live_job(1).unwrap();
            record.never_ran = never_ran;
            world.puts(job_key(1), &record);
            world.job_is_done(1, state.clone());
            asked.id = job_id(2);
            world.submits_job(2, asked);
            let record = Box::new(world.done_job(1).unwrap());
            let answer = if never_ran {
                Answer::JobDone(record)
            } else {
                Answer::JobAccepted(record)
            };
            assert_eq!(world.answer_to(1), Some(&answer));
            assert_eq!(world.answer_to(2), Some(&answer));
        }
    }
}

/// J3: a refused job leaves only its `job-context` record; its key is free again (C5).
#[test]
fn j3_refusal_leaves_only_index() {
    let mut world = gateway_with_context();
    let mut asked = new_job(1, false);
    asked.key = key("ab1", "body");
    world.submits_job(1, asked);
    assert_eq!(world.keys_with("/key/").len(), 1);
    let refusal = JobRefusal::NoSlots { max: 8 };
    world.job_becomes(
        1,
        JobState::Refused {
            refusal: refusal.clone(),
        },
    );
    assert_eq!(world.answer_to(1), Some(&Answer::JobRefused(refusal)));
    let place = layout().job_context(&job_id(1));
    assert_eq!(world.keys_with(JOB), [place.as_str()]);
    assert_eq!(world.keys_with("/key/"), [""; 0]);
}

#[test]
fn j3_refusal_answered_despite_failed_removal() {
    let mut world = gateway_with_context();
    world.submits(1, false);
    world.hold(job_key(1));
    let refusal = JobRefusal::ClassNotFound;
    world.puts(
        job_key(1),
        &job(
            1,
            JobState::Refused {
                refusal: refusal.clone(),
            },
        ),
    );
    world.let_go(StoreResponse::Unknown);
    assert_eq!(world.answer_to(1), Some(&Answer::JobRefused(refusal)));
}

#[test]
fn j1_missing_context_is_answered_immediately() {
    let mut world = gateway();
    world.submits(1, true);
    assert_eq!(world.answer_to(1), Some(&Answer::ContextNotFound));
    assert_eq!(world.commits, []);
}

/// C4: without a response from the store the outcome is unknown; "not found" could be false.
#[test]
fn c4_failed_lookup_answers_unknown() {
    let mut world = gateway_with_context();
    world.store_unavailable = true;
    world.submits(1, true);
    world.pass(secs(60));
    assert_eq!(world.answer_to(1), Some(&Answer::Unknown));
}

fn set(world: &mut World, state: ContextState) {
    let mut record = world.context(1).unwrap();
    record.state = state;
    world.puts(layout().context(&context_id(1)), &record);
}

/// It is equally unknown whether the context is still not ready.
#[test]
fn c4_outage_during_start_answers_unknown() {
    for silent in [false, true] {
        let mut world = gateway_with_context();
        set(&mut world, ContextState::Started);
        world.submits(1, true);
        world.store_unavailable = silent;
        world.pass(secs(60));
        let answer = [Answer::ContextNotFound, Answer::Unknown][usize::from(silent)].clone();
        assert_eq!(world.answer_to(1), Some(&answer));
    }
}

#[test]
fn j1_waits_for_starting_context() {
    let mut world = gateway_with_context();
    set(&mut world, ContextState::Started);
    world.submits(1, true);
    assert_eq!((world.answer_to(1), world.live_job(1)), (None, None));
    set(&mut world, ContextState::Running);
    assert!(world.live_job(1).is_some());
    set(&mut world, ContextState::Stopping);
    world.submits(2, true);
    let refused = Answer::JobRefused(JobRefusal::ContextStopping);
    assert_eq!(world.answer_to(2), Some(&refused));
    assert_eq!(world.live_job(2), None);
}

#[test]
fn c5_known_key_follows_its_job() {
    let mut world = gateway_with_context();
    let mut first = new_job(1, true);
    first.key = key("ab1", "body");
    world.submits_job(1, first.clone());
    let mut second = first.clone();
    second.id = job_id(2);
    world.submits_job(2, second);
    assert_eq!(world.live_job(2), None);
    world.job_is_done(1, JobState::Finished);
    let answer = Answer::JobDone(Box::new(world.done_job(1).unwrap()));
    assert_eq!(world.answer_to(1), Some(&answer));
    assert_eq!(world.answer_to(2), Some(&answer));
    let mut third = first;
    third.id = job_id(3);
    third.key = key("ab1", "other");
    world.submits_job(3, third);
    assert_eq!(world.answer_to(3), Some(&Answer::KeyMismatch));
}

#[test]
fn j2_job_outlasts_client_wait() {
    let mut world = gateway_with_context();
    world.submits(1, true);
    world.job_becomes(1, JobState::Running);
    world.pass(secs(21));
    assert_eq!(
        world.answer_to(1),
        Some(&Answer::JobWaiting { job: job_id(1) })
    );
    assert_eq!(world.live_job(1).unwrap().state, JobState::Running);
}

#[test]
fn j3_kill_answered_at_job_end() {
    let mut world = World::with_context();
    world.puts_job(1, JobState::Running);
    world.forget();
    kill(&mut world, 5, 1);
    assert!(world.live_job(1).unwrap().kill);
    let message = Message::JobHint {
        context: context_id(1),
        job: job_id(1),
    };
    assert!(world.sent.contains(&(driver(), message)));
    assert_eq!(world.answer_to(5), None);
    world.job_is_done(1, JobState::Killed);
    assert!(matches!(world.answer_to(5), Some(Answer::JobDone(_))));
    kill(&mut world, 2, 9);
    assert_eq!(world.answer_to(2), Some(&Answer::JobNotFound));
    kill(&mut world, 3, 1);
    assert!(matches!(world.answer_to(3), Some(Answer::JobDone(_))));
}

/// ZooKeeper reads one record at a time: a job that ends meanwhile may be missed under both of its
/// keys.
#[test]
fn b2_torn_read_is_repeated() {
    let mut world = World::with_context();
    world.submits(2, true);
    world.torn = Some(layout().done(&job_id(2)));
    world.job_is_done(2, JobState::Finished);
    assert_eq!(world.torn, None);
    assert!(matches!(world.answer_to(2), Some(Answer::JobDone(_))));
    world.puts_job(3, JobState::Running);
    kill(&mut world, 5, 3);
    world.torn = Some(layout().done(&job_id(3)));
    world.job_is_done(3, JobState::Killed);
    assert_eq!(world.torn, None);
    assert!(matches!(world.answer_to(5), Some(Answer::JobDone(_))));
}

/// A read-only store fails every commit at once, however often it is tried.
#[test]
fn j3_unwritable_kill_retries_until_timeout() {
    for response in [StoreResponse::NotSent, StoreResponse::Unknown] {
        let mut world = World::with_context();
        world.puts_job(1, JobState::Running);
        world.hold(job_key(1));
        world.forget();
        kill(&mut world, 5, 1);
        while world.has_held() {
            world.answer_held(response);
        }
        assert_eq!(world.written(&job_key(1)).len(), 1, "{response:?}");
        for _ in 0..32 {
            world.pass(ms(100));
            while world.has_held() {
                world.answer_held(response);
            }
        }
        assert_eq!(world.answer_to(5), Some(&Answer::Unknown), "{response:?}");
    }
}

pub(super) fn ends(world: &mut World, orderly: bool) {
    let error = (!orderly).then(|| JobError::new("doyen.EngineDied", "exit code 137"));
    world.driver_says(1, DriverPhase::Ended { orderly, error });
}

/// J5: first the owner is cleared and the intent number raised; nothing of the attempt is accepted
/// any more. Then its running jobs end, then the context.
#[test]
fn j5_owner_cleared_before_jobs_end() {
    let mut world = World::with_context();
    world.puts_job(1, JobState::Running);
    world.puts_job(2, JobState::Submitted);
    world.hold(layout().ended(&context_id(1)));
    world.forget();
    ends(&mut world, false);
    let owner_clears = ops(&[
        "check singleton@0",
        "check life/CTX@3",
        "put owner/CTX@1",
        "put context/CTX@1",
    ]);
    let cleared = world.owner(1);
    assert_eq!((cleared.owner, cleared.intent.0), (None, 2));
    let touching: Vec<_> = world
        .commits
        .iter()
        .map(|(transaction, _)| super::store::text(transaction))
        .collect();
    assert_eq!(touching[0], owner_clears);
    let ended = &touching[1];
    assert!(ended.contains(&ops(&["check owner/CTX@2"])[0]), "{ended:?}");
    let error = world.done_job(1).unwrap().error.unwrap();
    assert_eq!(
        error.message,
        format!("Unexpected termination of context {CONTEXT}")
    );
    let refusal = JobRefusal::ContextGone;
    assert_eq!(
        world.live_job(2).unwrap().state,
        JobState::Refused { refusal }
    );
    assert_eq!(world.ended(1), None, "its jobs ended first");
    world.let_go(StoreResponse::Commit);
    assert_eq!(world.ended(1).unwrap().state, ContextState::Killed);
}

/// J3: a refusal would invite a retry, which would run the job a second time.
#[test]
fn j3_possibly_started_job_fails() {
    let mut world = World::with_context();
    world.puts_job(1, JobState::Submitted);
    world.driver_is_gone();
    world.verified(1, crate::input::Verdict::Dead);
    assert_eq!(world.live_job(1), None);
    assert_eq!(world.done_job(1).unwrap().state, JobState::Error);
}

/// J5: what the old attempt still commits under its fence is refused.
#[test]
fn j5_late_result_is_refused() {
    let mut world = World::with_context();
    world.puts_job(1, JobState::Running);
    let version = world
        .get::<OwnerRecord>(&layout().owner(&context_id(1)))
        .unwrap()
        .version;
    ends(&mut world, false);
    let late = crate::store::transaction::Transaction::new(
        crate::store::transaction::TransactionId("late".into()),
    )
    .check(layout().owner(&context_id(1)), version)
    .put_any(job_key(1), "{}".into());
    let (outcome, _) = world.store.commit(&late, world.stamp());
    let refused = crate::store::transaction::CommitOutcome::Refused { operation: 0 };
    assert_eq!(outcome, refused);
    assert_eq!(world.done_job(1).unwrap().state, JobState::Error);
}

#[test]
fn j5_graceful_stop_names_itself() {
    let mut world = World::with_context();
    world.puts_job(1, JobState::Running);
    world.asks(2, deletion("etl"));
    ends(&mut world, true);
    let error = world.done_job(1).unwrap().error.unwrap();
    assert_eq!(error.message, "Context (etl) for this job was terminated");
    assert_eq!(world.ended(1).unwrap().state, ContextState::Finished);
}

/// A job's index was deleted by hand, or lost in a restore from a copy: deleting it would make
/// every step fail.
#[test]
fn j5_context_ends_despite_missing_index() {
    let mut world = World::with_context();
    world.puts_job(1, JobState::Running);
    world.other(|write| write.delete_any(layout().job_context(&job_id(1))));
    ends(&mut world, false);
    world.pass(secs(1));
    assert_eq!(world.done_job(1).unwrap().state, JobState::Error);
    assert_eq!(world.ended(1).unwrap().state, ContextState::Killed);
}

/// Refused jobs keep their live records for their gateways.
#[test]
fn j5_refused_jobs_are_not_reread() {
    let mut world = World::with_context();
    (1..=200).for_each(|n| world.puts_job(n, JobState::Submitted));
    ends(&mut world, false);
    world.pass(secs(1));
    assert!(world.ended(1).is_some());
    assert!(world.pages <= 2 * 200 / 16, "{} pages", world.pages);
}

/// S9, J5: a new holder finishes an ending that another holder began, from any step.
#[test]
fn s9_new_holder_finishes_ending() {
    for steps in 0..3 {
        let mut world = World::member(1, &[1, 2], 1).runs_context();
        for n in 1..=6 {
            world.puts_job(n, JobState::Running);
        }
        for key in [layout().owner(&context_id(1)), layout().done(&job_id(1))] {
            world.hold(key);
        }
        world.hold(layout().done(&job_id(5)));
        ends(&mut world, false);
        for _ in 0..steps {
            world.answer_held(StoreResponse::Commit);
        }
        world.takes_singleton(&super::world::s(2));
        while !world.held().is_empty() {
            world.let_go(StoreResponse::Commit);
        }
        world.pass(secs(1));
        assert_eq!(world.ended(1), None, "{steps} steps: the fence holds it");
        world.takes_singleton(&super::world::s(1));
        world.pass(secs(1));
        assert_eq!(
            world.ended(1).unwrap().state,
            ContextState::Killed,
            "{steps} steps"
        );
        for n in 1..=6 {
            assert_eq!(
                world.done_job(n).unwrap().state,
                JobState::Error,
                "{steps} steps"
            );
        }
        assert_eq!(world.keys_with("job-context/"), [""; 0]);
    }
}
