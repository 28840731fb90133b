//! Kills whose job does not simply end (rules J3, B2).

use super::fixtures::{job_id, job_key};
use super::jobs::kill;
use super::world::{World, layout, secs};
use crate::input::{Command, Input, RequestId};
use crate::output::Answer;
use crate::records::job::{JobRecord, JobRefusal, JobState};

fn with_job(state: JobState) -> World {
    let mut world = World::with_context();
    world.puts_job(1, state);
    world
}

/// Both clients learn that the kill is in progress.
#[test]
fn j3_two_kills_share_one_write() {
    let mut world = with_job(JobState::Running);
    kill(&mut world, 5, 1);
    kill(&mut world, 6, 1);
    assert_eq!(world.written(&job_key(1)).len(), 1);
    world.pass(secs(3));
    let goes_on = Answer::JobWaiting { job: job_id(1) };
    assert_eq!([5, 6].map(|n| world.answer_to(n)), [Some(&goes_on); 2]);
}

#[test]
fn j3_written_kill_survives_outage() {
    let mut world = with_job(JobState::Running);
    world.watched = false;
    kill(&mut world, 5, 1);
    world.store_unavailable = true;
    world.pass(secs(3));
    let job = job_id(1);
    assert_eq!(world.answer_to(5), Some(&Answer::JobWaiting { job }));
}

#[test]
fn j3_refused_job_is_not_found() {
    let refusal = JobRefusal::ClassNotFound;
    let mut world = with_job(JobState::Refused { refusal });
    kill(&mut world, 5, 1);
    assert_eq!(world.answer_to(5), Some(&Answer::JobNotFound));
    assert!(!world.live_job(1).unwrap().kill);
}

#[test]
fn b2_separate_misses_are_no_absence() {
    let mut world = with_job(JobState::Running);
    world.torn = Some(job_key(1));
    kill(&mut world, 5, 1);
    world.torn = Some(layout().done(&job_id(1)));
    world.job_is_done(1, JobState::Killed);
    assert!(matches!(world.answer_to(5), Some(Answer::JobDone(_))));
}

#[test]
fn only_first_killer_is_recorded() {
    let mut world = with_job(JobState::Running);
    for (request, user) in [(5, "ann"), (6, "bob")] {
        world.handle(Input::Command(Command::KillJobAs {
            request: RequestId(request),
            job: job_id(1),
            user: user.to_owned(),
        }));
    }
    let job: JobRecord = world.store.get(&job_key(1)).unwrap().value.read().unwrap();
    assert_eq!((job.kill, job.killed_by()), (true, Some("ann")));
}
