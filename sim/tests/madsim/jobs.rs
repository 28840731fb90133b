//! Contexts and jobs on the real runtime, where each driver is a process.

use crate::watcher::{Watcher, at, named, play, schedule, with};
use doyen_core::output::Answer;
use doyen_core::records::call::CallOutcome;
use doyen_core::records::job::{JobRefusal, JobState};
use doyen_sim::schedule::model::{Fault, FaultKind, Request, ScheduledRequest, Target};

fn create(millis: u64, of: &str) -> ScheduledRequest {
    let context = "etl".to_owned();
    ScheduledRequest::new(at(millis), named(of), Request::CreateContext { context })
}

fn submit(millis: u64, of: &str, job: &str, lasts: u64) -> ScheduledRequest {
    let what = Request::Submit {
        context: "etl".to_owned(),
        job: job.to_owned(),
        lasts: at(lasts),
        sync: true,
        fails: false,
        invalid: false,
        adhoc: false,
    };
    ScheduledRequest::new(at(millis), named(of), what)
}

fn delete(millis: u64, of: &str) -> ScheduledRequest {
    let context = "etl".to_owned();
    ScheduledRequest::new(at(millis), named(of), Request::DeleteContext { context })
}

/// The answers, in the order of their requests.
fn answers(watcher: &Watcher) -> Vec<Option<Answer>> {
    let mut asked: Vec<_> = watcher
        .asked
        .iter()
        .map(|(request, at)| (*at, *request))
        .collect();
    asked.sort_unstable();
    let answer = |request| {
        watcher
            .answers
            .get(request)
            .and_then(|(_, answer)| answer.clone())
    };
    let calls = asked
        .iter()
        .filter(|(_, r)| watcher.answers.contains_key(r));
    calls.map(|(_, request)| answer(request)).collect()
}

#[test]
fn an_invalid_job_is_refused() {
    let mut job = submit(7_000, "s2", "one", 500);
    if let Request::Submit { invalid, .. } = &mut job.what {
        *invalid = true;
    }
    let asks = vec![create(5_000, "s1"), job];
    let (watcher, ..) = play(&with(schedule(3, 4, 30), vec![], asks));
    let Some(Answer::JobRefused(JobRefusal::ValidationFailed { .. })) = answers(&watcher)[1] else {
        panic!("{}", watcher.story())
    };
}

#[test]
fn jobs_and_results_at_every_server() {
    let asks = vec![
        create(5_000, "s1"),
        submit(7_000, "s2", "one", 500),
        submit(7_000, "s3", "two", 1_000),
        delete(12_000, "s2"),
    ];
    let (watcher, _, conformance) = play(&with(schedule(3, 4, 30), vec![], asks));
    let story = watcher.story();
    match &answers(&watcher)[..] {
        [Some(created), Some(first), Some(second), Some(stopped)] => {
            assert!(
                matches!(created, Answer::Call(CallOutcome::ContextCreated { .. })),
                "{created:?} {story}"
            );
            for job in [first, second] {
                let Answer::JobDone(job) = job else {
                    panic!("{job:?} {story}")
                };
                assert_eq!(job.state, JobState::Finished);
            }
            assert!(
                matches!(stopped, Answer::Call(CallOutcome::ContextStopped { .. })),
                "{stopped:?} {story}"
            );
        }
        other => panic!("{other:?} {story}"),
    }
    assert_eq!(
        watcher.reads,
        [Some(true); 9],
        "two jobs and a context at three servers: {story}"
    );
    // Only the outputs in flight when a server restarts as a new incarnation (F2) are lost.
    assert!(
        conformance.answers == 4 && conformance.lost <= 3,
        "{conformance:?}"
    );
}

#[test]
fn job_outlives_launching_holder() {
    let asks = vec![create(5_000, "s2"), submit(7_000, "s3", "long", 8_000)];
    let target = Target::SingletonHost;
    let crash = Fault::new(at(8_000), FaultKind::Crash { target }).until(at(20_000));
    let (watcher, _, _) = play(&with(schedule(3, 5, 40), vec![crash], asks));
    let Some(Some(Answer::JobDone(job))) = answers(&watcher).pop() else {
        panic!("{}", watcher.story())
    };
    assert_eq!(job.state, JobState::Finished);
}

#[test]
fn killed_driver_fails_its_job() {
    let asks = vec![create(5_000, "s1"), submit(7_000, "s2", "long", 20_000)];
    let target = Target::DriverOf("etl".to_owned());
    let crash = Fault::new(at(9_000), FaultKind::Crash { target });
    let (watcher, _, _) = play(&with(schedule(3, 6, 60), vec![crash], asks));
    let Some(Some(Answer::JobDone(job))) = answers(&watcher).pop() else {
        panic!("{}", watcher.story())
    };
    assert_eq!(job.state, JobState::Error, "{}", watcher.story());
    assert_eq!(watcher.reads, [Some(true); 6]);
}
