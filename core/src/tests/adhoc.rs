//! Jobs with a context of their own, and the key that protects both steps (rule C5).

use super::fixtures::{
    call_id, context_id, gateway, is_running, job_id, job_key, key, new_job, owner,
};
use super::world::{StoreResponse, World, layout, ms, secs};
use crate::input::{Command, Input, NewAdhoc, NewJob, RequestId};
use crate::output::Answer;
use crate::records::call::CallOutcome;
use crate::records::context::{ContextState, DriverPhase, OwnerRecord};
use crate::records::job::{JobError, JobRecord, JobRefusal, JobState};
use crate::store::key::Key;

/// The n-th request of the same client, with its own ids and context name.
fn asked(n: u64) -> NewJob {
    let mut job = new_job(n, false);
    job.context_name = format!("{n}-words.Count");
    job.key = key("ab1", "body");
    job.adhoc = Some(NewAdhoc {
        call: call_id(n),
        settings: "{}".into(),
        wait: secs(25),
    });
    job
}

impl World {
    /// The first request's context is ready, and the write of its job is held.
    fn about_to_write() -> Self {
        let mut world = Self::holder();
        world.repeats(1);
        world.hold(job_key(1));
        world.serves(1);
        world
    }

    fn repeats(&mut self, n: u64) {
        self.submits_job(n, asked(n));
    }

    /// The driver of context n becomes ready.
    fn serves(&mut self, n: u64) {
        self.driver_takes(n);
        self.driver_is_linked(n);
        self.driver_is_ready(n);
    }

    fn is_over(&mut self, n: u64) {
        let phase = DriverPhase::Ended {
            orderly: true,
            error: None,
        };
        self.driver_says(n, phase);
        assert_eq!(self.ended(n).unwrap().state, ContextState::Finished);
    }

    /// Which idempotency keys are left: the creation's, and the job's.
    fn keys(&self) -> (bool, bool) {
        let left = self.keys_with("/key/");
        let has = |end: &str| left.iter().any(|key| key.ends_with(end));
        (has("/ab1-context"), has("/ab1"))
    }

    fn job_in(&self, context: u64, n: u64) -> Option<JobRecord> {
        self.get(&job_in(context, n)).map(|record| record.value)
    }

    /// The numbers of the contexts that were ever made.
    fn made(&self) -> Vec<u64> {
        let made = |n: &u64| self.context(*n).is_some() || self.ended(*n).is_some();
        (1..=9).filter(made).collect()
    }
}

fn job_in(context: u64, n: u64) -> Key {
    layout().job(&context_id(context), &job_id(n))
}

fn acknowledged(world: &World, request: u64) -> Option<u64> {
    match world.answer_to(request)? {
        Answer::JobAccepted(job) => (1..=9).find(|n| job_id(*n) == job.id),
        other => panic!("{other:?}"),
    }
}

#[test]
fn keyless_job_gets_own_context() {
    let mut world = World::holder();
    for n in 1..=2 {
        let mut job = asked(n);
        job.key = None;
        world.submits_job(n, job);
        world.serves(n);
    }
    assert_eq!(world.made(), [1, 2]);
    let context = world.context(2).unwrap();
    assert_eq!((context.adhoc, context.key), (true, None));
    assert_eq!(world.job_in(2, 2).unwrap().context_name, context.name);
    assert_eq!(world.keys_with("/key/"), [""; 0]);
}

#[test]
fn c5_concurrent_repeats_share_one_job() {
    let mut world = World::holder();
    for n in 1..=3 {
        world.repeats(n);
    }
    assert_eq!(world.keys(), (true, false));
    world.serves(1);
    assert!(is_running(&world, 1));
    assert_eq!((world.made(), world.keys()), (vec![1], (true, true)));
    assert_eq!((world.job_in(1, 2), world.job_in(1, 3)), (None, None));
    world.job_becomes(1, JobState::Running);
    for n in 1..=3 {
        assert_eq!(acknowledged(&world, n), Some(1), "request {n}");
    }
}

/// The other order: the later request writes the job before the first one does.
#[test]
fn c5_later_request_writes_job_first() {
    let mut world = World::about_to_write();
    assert_eq!(world.held().len(), 1, "the first one is about to write");
    world.repeats(2);
    assert!(world.job_in(1, 2).is_some());
    world.let_go(StoreResponse::Commit);
    assert_eq!((world.made(), world.job_in(1, 1)), (vec![1], None));
    world.job_becomes(2, JobState::Running);
    assert_eq!(acknowledged(&world, 1), Some(2));
    assert_eq!(acknowledged(&world, 2), Some(2));
}

#[test]
fn c5_late_repeat_gets_same_job() {
    let mut world = World::holder();
    world.repeats(1);
    world.serves(1);
    world.job_becomes(1, JobState::Running);
    world.repeats(2);
    world.job_is_done(1, JobState::Finished);
    world.repeats(3);
    world.is_over(1);
    assert_eq!(world.keys(), (false, true), "the job's key alone remains");
    world.repeats(4);
    for n in 1..=4 {
        assert_eq!(acknowledged(&world, n), Some(1), "request {n}");
    }
    assert_eq!(world.made(), [1]);
    assert_eq!(world.call(4), None);
}

/// The request read before there was a job, and writes its creation after everything has ended and
/// the creation's key is free again. The job's key prevents that write.
#[test]
fn c5_late_creation_is_not_written() {
    for response in [
        StoreResponse::Commit,
        StoreResponse::Lost,
        StoreResponse::Unknown,
        StoreResponse::NotSent,
    ] {
        let mut world = World::holder();
        world.hold(layout().call(&call_id(2)));
        world.repeats(2);
        assert_eq!(world.held().len(), 1);
        world.repeats(1);
        world.serves(1);
        world.job_becomes(1, JobState::Running);
        world.job_is_done(1, JobState::Finished);
        world.is_over(1);
        world.let_go(response);
        world.pass(secs(1));
        assert_eq!(acknowledged(&world, 2), Some(1), "{response:?}");
        assert_eq!(world.made(), [1], "{response:?}");
    }
}

/// The first request found its context, and another request's job ended before its next read.
#[test]
fn c5_creator_follows_ended_job() {
    let mut world = World::about_to_write();
    world.repeats(2);
    world.job_becomes(2, JobState::Running);
    world.job_is_done(2, JobState::Finished);
    world.is_over(1);
    world.let_go(StoreResponse::Commit);
    world.pass(secs(1));
    assert_eq!(acknowledged(&world, 1), Some(2));
    assert_eq!(world.made(), [1]);
}

/// The server of the first request died between the two steps.
#[test]
fn c5_repeat_uses_existing_context() {
    for ready in [false, true] {
        let mut world = World::holder();
        world.repeats(1);
        if ready {
            world.hold(job_key(1));
            world.serves(1);
            world.answer_held(StoreResponse::NotSent);
        }
        let request = RequestId(1);
        world.handle(Input::Command(Command::Forget { request }));
        world.repeats(2);
        if !ready {
            world.serves(1);
        }
        world.job_becomes(2, JobState::Running);
        assert_eq!(acknowledged(&world, 2), Some(2));
        assert_eq!(world.made(), [1]);
    }
}

/// No job came in time: the key is free, and a repeated request starts afresh.
#[test]
fn c5_jobless_context_frees_key() {
    let mut world = World::about_to_write();
    world.answer_held(StoreResponse::NotSent);
    let request = RequestId(1);
    world.handle(Input::Command(Command::Forget { request }));
    world.is_over(1);
    assert_eq!(world.keys(), (false, false));
    world.repeats(2);
    world.serves(2);
    world.job_in(2, 2).unwrap();
    assert_eq!((world.made(), world.keys()), (vec![1, 2], (true, true)));
}

/// The key is still held by a context that ends without a job.
#[test]
fn c5_repeat_awaits_stopping_context() {
    let mut world = World::about_to_write();
    world.answer_held(StoreResponse::NotSent);
    let request = RequestId(1);
    world.handle(Input::Command(Command::Forget { request }));
    world.asks(7, super::fixtures::deletion("1-words.Count"));
    assert_eq!(world.context(1).unwrap().state, ContextState::Stopping);
    world.repeats(2);
    world.pass(secs(2));
    assert_eq!((world.answer_to(2), world.made()), (None, vec![1]));
    world.is_over(1);
    world.pass(ms(100));
    world.serves(2);
    world.job_in(2, 2).unwrap();
    assert_eq!(world.made(), [1, 2]);
}

/// C5: a refusal frees the key of the job, and the end of the context that of its creation.
#[test]
fn c5_refused_job_frees_both_keys() {
    let mut world = World::holder();
    world.repeats(1);
    world.serves(1);
    let refusal = JobRefusal::ClassNotFound;
    let state = JobState::Refused {
        refusal: refusal.clone(),
    };
    world.job_becomes(1, state);
    assert_eq!(world.answer_to(1), Some(&Answer::JobRefused(refusal)));
    assert_eq!(world.keys(), (true, false));
    world.is_over(1);
    assert_eq!(world.keys(), (false, false));
}

/// Another server saw the refusal first and removed the job. Its key is free, so the request that
/// followed it becomes the first. The request that wrote it cannot know why it was refused.
#[test]
fn c5_follower_of_removed_job_resubmits() {
    let mut world = World::holder();
    world.repeats(1);
    world.serves(1);
    world.repeats(2);
    let place = layout().job_context(&job_id(1));
    let key = layout().idempotency("ab1");
    world.other(|write| {
        write
            .delete_any(job_key(1))
            .delete_any(place)
            .delete_any(key)
    });
    world.pass(ms(100));
    assert_eq!(world.answer_to(1), Some(&Answer::JobNotFound));
    assert!(world.job_in(1, 2).is_some());
    assert_eq!((world.answer_to(2), world.made()), (None, vec![1]));
}

/// Its own call is used up: its client repeats the request, as it does after a 503.
#[test]
fn c5_creator_gets_job_not_found() {
    let mut world = World::about_to_write();
    world.repeats(2);
    world.let_go(StoreResponse::Commit);
    let job = job_in(1, 2);
    let place = layout().job_context(&job_id(2));
    let key = layout().idempotency("ab1");
    world.other(|write| write.delete_any(job).delete_any(place).delete_any(key));
    world.pass(secs(1));
    assert_eq!(world.answer_to(1), Some(&Answer::JobNotFound));
}

/// W4: the same, but its own write is in doubt, and can arrive now that the key is free.
#[test]
fn w4_job_in_doubt_stays_unknown() {
    let mut world = World::about_to_write();
    let (_, late) = world.held.front().unwrap().clone();
    world.repeats(2);
    world.let_go(StoreResponse::Unknown);
    world.pass(ms(100));
    let job = job_in(1, 2);
    let place = layout().job_context(&job_id(2));
    let key = layout().idempotency("ab1");
    world.other(|write| write.delete_any(job).delete_any(place).delete_any(key));
    world.pass(secs(1));
    assert_eq!(world.answer_to(1), Some(&Answer::Unknown));
    world.comes_late(&late);
    assert!(world.job_in(1, 1).is_some());
}

/// The driver does not take a second job: it stops after the refused one.
#[test]
fn c5_late_job_gets_own_context() {
    let mut world = World::holder();
    world.repeats(1);
    world.serves(1);
    let refused = |refusal| JobState::Refused { refusal };
    world.job_becomes(1, refused(JobRefusal::WrongType));
    assert_eq!(world.keys(), (true, false));
    world.repeats(2);
    assert!(world.job_in(1, 2).is_some());
    world.job_becomes(2, refused(JobRefusal::ContextStopping));
    world.pass(secs(3));
    assert_eq!((world.job_in(1, 2), world.answer_to(2)), (None, None));
    assert_eq!(world.written(&job_key(2)).len(), 2, "created and removed");
    world.is_over(1);
    world.pass(secs(1));
    world.serves(2);
    world.job_in(2, 2).unwrap();
    assert_eq!(world.made(), [1, 2]);
}

#[test]
fn c5_withdrawn_job_is_written_again() {
    let mut world = World::about_to_write();
    world.repeats(2);
    // Request 1 follows job 2 from now on.
    world.let_go(StoreResponse::Commit);
    let refusal = JobRefusal::ContextStopping;
    world.job_becomes(2, JobState::Refused { refusal });
    world.is_over(1);
    world.pass(secs(1));
    world.serves(2);
    assert!(world.job_in(2, 2).is_some());
}

/// W4: it is unknown whether the refused record is gone, so no new job is started beside it.
#[test]
fn c5_failed_removal_reports_refusal() {
    let mut world = World::holder();
    world.repeats(1);
    world.serves(1);
    let refused = |refusal| JobState::Refused { refusal };
    world.job_becomes(1, refused(JobRefusal::WrongType));
    world.repeats(2);
    world.hold(job_key(2));
    let refusal = JobRefusal::ContextStopping;
    world.job_becomes(2, refused(refusal.clone()));
    world.let_go(StoreResponse::Unknown);
    assert_eq!(world.answer_to(2), Some(&Answer::JobRefused(refusal)));
    world.is_over(1);
    assert_eq!(world.made(), [1]);
}

#[test]
fn c5_failed_context_answers_all_requests() {
    let mut world = World::holder();
    world.repeats(1);
    world.repeats(2);
    world.driver_takes(1);
    let error = JobError::new("java.io.IOException", "no java");
    let phase = DriverPhase::Ended {
        orderly: false,
        error: Some(error),
    };
    world.driver_says(1, phase);
    for n in 1..=2 {
        let Some(Answer::Call(CallOutcome::ContextFailed { error, .. })) = world.answer_to(n)
        else {
            panic!("{:?}", world.answer_to(n));
        };
        assert_eq!(error.message, "no java");
    }
    assert_eq!(world.keys(), (false, false));
}

#[test]
fn c5_undecided_creation_expires() {
    let mut world = gateway();
    world.repeats(1);
    assert_eq!(world.keys(), (true, false));
    world.pass(secs(26));
    let expired = Answer::Call(CallOutcome::Expired);
    assert_eq!(world.answer_to(1), Some(&expired));
    assert_eq!(world.keys(), (false, false));
}

#[test]
fn c5_other_body_is_refused() {
    let mut world = World::holder();
    world.repeats(1);
    let other = |world: &mut World, n: u64| {
        let mut job = asked(n);
        job.key = key("ab1", "other");
        world.submits_job(n, job);
        assert_eq!(world.answer_to(n), Some(&Answer::KeyMismatch));
    };
    other(&mut world, 2);
    world.serves(1);
    other(&mut world, 3);
    world.job_becomes(1, JobState::Running);
    world.job_is_done(1, JobState::Finished);
    world.is_over(1);
    other(&mut world, 4);
    assert_eq!(world.made(), [1]);
}

/// C5: a refusal frees the key, also for another body. The context of the refused job has it until it ends.
#[test]
fn c5_corrected_request_awaits_context_end() {
    let mut world = World::holder();
    world.repeats(1);
    world.serves(1);
    let refusal = JobRefusal::ClassNotFound;
    world.job_becomes(1, JobState::Refused { refusal });
    let mut corrected = asked(2);
    corrected.key = key("ab1", "corrected");
    world.submits_job(2, corrected);
    world.pass(secs(3));
    assert_eq!((world.answer_to(2), world.made()), (None, vec![1]));
    world.is_over(1);
    world.pass(secs(1));
    world.serves(2);
    world.job_in(2, 2).unwrap();
    assert_eq!((world.answer_to(2), world.made()), (None, vec![1, 2]));
}

/// C5: the first request's server died before it wrote the job, so its context idles on.
#[test]
fn c5_idle_context_refuses_other_body() {
    let mut world = World::holder();
    world.repeats(1);
    world.handle(Input::Command(Command::Forget {
        request: RequestId(1),
    }));
    world.serves(1);
    let mut other = asked(2);
    other.key = key("ab1", "other");
    world.submits_job(2, other);
    world.pass(secs(20));
    assert_eq!(world.answer_to(2), None);
    world.pass(secs(5));
    assert_eq!(world.answer_to(2), Some(&Answer::KeyMismatch));
    assert_eq!(world.made(), [1]);
}

/// The context and the job have separate timeouts.
#[test]
fn context_and_job_timeouts_add_up() {
    // The context's client waits 25 s, the job's 20 s.
    for ready in [1, 20] {
        let mut world = World::holder();
        world.repeats(1);
        world.pass(secs(ready));
        world.serves(1);
        world.pass(secs(19));
        assert_eq!(world.answer_to(1), None);
        world.pass(secs(2));
        let waiting = Answer::JobWaiting { job: job_id(1) };
        assert_eq!(world.answer_to(1), Some(&waiting));
    }
}

/// W1: its driver was lost before the job was written; no other context is looked for.
#[test]
fn context_ends_before_job_write() {
    let mut world = World::about_to_write();
    let at = layout().owner(&context_id(1));
    let record: OwnerRecord = world.get(&at).unwrap().value;
    assert_eq!(record.owner, Some(owner()));
    world.is_over(1);
    world.let_go(StoreResponse::Commit);
    assert_eq!(world.answer_to(1), Some(&Answer::ContextNotFound));
    assert_eq!(world.keys(), (false, false));
}
