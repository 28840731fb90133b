//! How contexts end, and how fences are lost (W1).

use super::world::{Answers, World, context, job, job_id};
use crate::config::Config;
use crate::identity::Incarnation;
use crate::input::{Command, EffectReport, Input};
use crate::output::{Effect, StopReason};
use crate::records::context::{ContextRecord, ContextState, DriverPhase, IntentNumber};
use crate::records::job::{JobError, JobRefusal, JobState};
use crate::store::transaction::CommitOutcome;
use std::time::Duration;

fn ended(orderly: bool, message: Option<&str>, phase: &DriverPhase) -> bool {
    match phase {
        DriverPhase::Ended { orderly: o, error } => {
            *o == orderly && error.as_ref().map(|error| error.message.as_str()) == message
        }
        _ => false,
    }
}

#[test]
fn stop_ends_running_jobs() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.submit(&job(2));
    world.running(1);
    world.change_context(|context| context.state = ContextState::Stopping);
    assert_eq!(world.count(&Effect::StopEngine), 1);
    world.submit(&job(3));
    let refusal = JobRefusal::ContextStopping;
    let refused = JobState::Refused { refusal };
    assert_eq!(world.open(3).unwrap().state, refused);
    // An error that the engine's shutdown causes in a job is not recorded as the job's error.
    let error = JobError::new("py4j.Py4JNetworkError", "Answer from Java side is empty");
    world.report(EffectReport::JobFailed {
        job: job_id(1),
        error,
    });
    world.engine_ended(true);
    let done = world.done(1).unwrap();
    assert_eq!(done.state, JobState::Error);
    let words = JobError::new("", "Context (etl) for this job was terminated");
    assert_eq!(done.error, Some(words));
    assert_eq!(world.open(2).unwrap().state, refused);
    assert!(ended(true, None, &world.status().phase));
    assert_eq!(world.stop, Some(StopReason::DriverDone));
    assert_eq!(world.started().len(), 2);
}

#[test]
fn dead_engine_ends_its_jobs() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.running(1);
    world.engine_ended(false);
    let error = world.done(1).unwrap().error.unwrap();
    assert_eq!(error.message, "Unexpected termination of context ctx");
    assert_eq!(error.error_class, "doyen.EngineDied");
    assert_eq!(error.stack, "out of memory");
    assert!(ended(false, Some("exit code 137"), &world.status().phase));
    assert_eq!(world.stop, Some(StopReason::DriverDone));
}

#[test]
fn failed_start_reports_cause() {
    let mut world = World::launched(&context());
    world.run();
    world.submit(&job(1));
    world.engine_ended(false);
    assert!(ended(false, Some("exit code 137"), &world.status().phase));
    let refusal = JobRefusal::ContextGone;
    assert_eq!(world.open(1).unwrap().state, JobState::Refused { refusal });
    assert_eq!(world.stop, Some(StopReason::DriverDone));
}

#[test]
fn exit_waits_for_store() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.running(1);
    world.answers = Answers::Unavailable;
    world.engine_ended(false);
    world.pass(Duration::from_secs(100));
    assert_eq!(world.stop, None);
    world.answers = Answers::AtOnce;
    world.pass(Duration::from_secs(2));
    assert_eq!(world.done(1).unwrap().state, JobState::Error);
    assert_eq!(world.stop, Some(StopReason::DriverDone));
}

#[test]
fn lost_final_response_is_done() {
    let mut world = World::ready(&context());
    world.change_context(|context| context.state = ContextState::Stopping);
    world.answers = Answers::Lost;
    world.engine_ended(true);
    world.answers = Answers::AtOnce;
    world.pass(Duration::from_secs(1));
    assert_eq!(world.stop, Some(StopReason::DriverDone));
}

#[test]
fn cleared_owner_after_end_is_done() {
    let mut world = World::ready(&context());
    world.change_context(|context| context.state = ContextState::Stopping);
    world.answers = Answers::Held;
    world.engine_ended(true);
    assert_eq!(world.stop, None);
    world.change_owner(|record| record.owner = None);
    assert_eq!(world.stop, Some(StopReason::DriverDone));
}

fn adhoc() -> ContextRecord {
    ContextRecord {
        adhoc: true,
        ..context()
    }
}

#[test]
fn adhoc_stops_after_job() {
    let mut world = World::ready(&adhoc());
    world.submit(&job(1));
    world.running(1);
    assert_eq!(world.count(&Effect::StopEngine), 0);
    world.finish(1, "1");
    assert_eq!(world.count(&Effect::StopEngine), 1);
    world.engine_ended(true);
    assert!(ended(true, None, &world.status().phase));
    assert_eq!(world.stop, Some(StopReason::DriverDone));
}

#[test]
fn adhoc_stops_after_refusal() {
    let mut world = World::ready(&adhoc());
    world.submit(&job(1));
    let job = job_id(1);
    let refusal = JobRefusal::ClassNotFound;
    world.report(EffectReport::JobRefused { job, refusal });
    assert_eq!(world.count(&Effect::StopEngine), 1);
}

#[test]
fn adhoc_refusal_blocks_next_job() {
    let mut world = World::ready(&adhoc());
    world.submit(&job(1));
    world.answers = Answers::Held;
    world.report(EffectReport::JobRefused {
        job: job_id(1),
        refusal: JobRefusal::ClassNotFound,
    });
    world.submit(&job(2));
    world.answers = Answers::AtOnce;
    world.release();
    assert_eq!(world.started(), [job_id(1)]);
    let refusal = JobRefusal::ContextStopping;
    assert_eq!(world.open(2).unwrap().state, JobState::Refused { refusal });
}

#[test]
fn adhoc_stops_when_idle() {
    let mut world = World::ready(&adhoc());
    world.pass(Duration::from_secs(59));
    assert_eq!(world.count(&Effect::StopEngine), 0);
    world.pass(Duration::from_secs(1));
    assert_eq!(world.count(&Effect::StopEngine), 1);

    let mut world = World::ready(&adhoc());
    world.watched = false;
    world.pass(Duration::from_millis(59_900));
    world.submit(&job(1));
    world.pass(Duration::from_secs(1));
    assert_eq!(
        world.started(),
        [job_id(1)],
        "it reads its jobs before it stops"
    );
    assert_eq!(world.count(&Effect::StopEngine), 0);
}

#[test]
fn connected_client_defers_expiry() {
    for (limit, idle_ms) in [("idle-timeout", 10_000), ("max-age", 1_000)] {
        let mut record = context();
        record.settings = format!(r#"{{"doyen.{limit}":"10s"}}"#);
        let mut world = World::ready(&record);
        world.report(EffectReport::ClientsChanged { has_clients: true });
        world.pass(Duration::from_secs(30));
        world.report(EffectReport::ClientsChanged { has_clients: false });
        world.pass(Duration::from_millis(idle_ms - 100));
        assert_eq!(world.count(&Effect::StopEngine), 0, "{limit}");
        world.pass(Duration::from_secs(1));
        assert_eq!(world.count(&Effect::StopEngine), 1, "{limit}");
    }
}

fn stopping_on_error() -> World {
    let mut record = context();
    record.settings = r#"{"stop-context-on-job-error":true}"#.into();
    World::ready(&record)
}

#[test]
fn failed_validation_stops_on_error() {
    let mut world = stopping_on_error();
    world.submit(&job(1));
    let error = JobError::new("E", "no input");
    let job = job_id(1);
    let refusal = JobRefusal::ValidationFailed { error };
    let why = format!("Job {job} failed, and `stop-context-on-job-error` is set: no input");
    world.report(EffectReport::JobRefused { job, refusal });
    assert_eq!(world.count(&Effect::StopEngine), 1);
    world.change_context(|context| context.state = ContextState::Stopping);
    world.engine_ended(true);
    assert!(ended(false, Some(&why), &world.status().phase));
}

#[test]
fn finished_jobs_error_is_ignored() {
    let mut world = stopping_on_error();
    world.submit(&job(1));
    world.finish(1, "1");
    let job = job_id(1);
    let error = JobError::new("E", "late");
    world.report(EffectReport::JobFailed { job, error });
    assert_eq!(world.count(&Effect::StopEngine), 0);
}

#[test]
fn job_error_stops_on_error() {
    let mut world = stopping_on_error();
    world.submit(&job(1));
    world.submit(&job(2));
    world.running(1);
    world.running(2);
    let error = JobError::new("E", "threw");
    world.report(EffectReport::JobFailed {
        job: job_id(1),
        error: error.clone(),
    });
    assert_eq!(world.done(1).unwrap().error, Some(error));
    assert_eq!(world.count(&Effect::StopEngine), 1);
    world.engine_ended(true);
    let words = "Context (etl) for this job was terminated";
    assert_eq!(world.done(2).unwrap().error.unwrap().message, words);
    let why = format!(
        "Job {} failed, and `stop-context-on-job-error` is set: threw",
        job_id(1)
    );
    assert!(ended(false, Some(&why), &world.status().phase));
}

#[test]
fn fenced_driver_stops_engine() {
    type Change = fn(&mut World);
    let cases: [(&str, Change); 4] = [
        ("ended by the holder", |world| {
            world.change_owner(|record| record.owner = None);
        }),
        ("intent raised", |world| {
            world.change_owner(|record| record.intent = IntentNumber(2));
        }),
        ("another owner", |world| {
            world.change_owner(|record| record.owner.as_mut().unwrap().driver = Incarnation(9));
        }),
        ("context ended", |world| {
            world.change_context(|context| context.state = ContextState::Error);
        }),
    ];
    for (what, change) in cases {
        let mut world = World::ready(&context());
        world.submit(&job(1));
        world.running(1);
        let before = world.commits.len();
        change(&mut world);
        assert_eq!(world.count(&Effect::StopEngine), 1, "{what}");
        assert_eq!(world.stop, None, "{what}");
        world.finish(1, "1");
        world.submit(&job(2));
        assert_eq!(world.commits.len(), before, "{what}: nothing is written");
        assert_eq!(world.started().len(), 1, "{what}");
        world.engine_ended(true);
        assert!(
            matches!(world.stop, Some(StopReason::DriverFenced { .. })),
            "{what}"
        );
    }
}

#[test]
fn fenced_driver_waits_five_seconds() {
    let mut world = World::ready(&context());
    world.change_owner(|record| record.owner = None);
    world.pass(Duration::from_millis(4_999));
    assert_eq!(world.stop, None);
    world.pass(Duration::from_millis(1));
    assert!(matches!(world.stop, Some(StopReason::DriverFenced { .. })));
}

#[test]
fn read_confirms_lost_fence() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.watched = false;
    world.change_owner(|record| record.owner = None);
    world.running(1);
    let (_, outcome) = world.commits.last().unwrap();
    assert_eq!(*outcome, CommitOutcome::Refused { operation: 0 });
    assert_eq!(world.count(&Effect::StopEngine), 1);
    // An owner record that was rewritten but still names this driver does not lose the fence.
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.watched = false;
    world.change_owner(|_| {});
    world.running(1);
    assert_eq!(world.open(1).unwrap().state, JobState::Running);
    assert_eq!(world.count(&Effect::StopEngine), 0);
}

#[test]
fn termination_signal_is_a_failure() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.running(1);
    world.handle(Input::Command(Command::Leave));
    assert_eq!(world.count(&Effect::StopEngine), 1);
    world.engine_ended(true);
    let message = world.done(1).unwrap().error.unwrap().message;
    assert_eq!(message, "Unexpected termination of context ctx");
    assert!(ended(
        false,
        Some("The driver was told to end"),
        &world.status().phase
    ));
}

#[test]
fn hung_engine_times_out() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.running(1);
    world.change_context(|context| context.state = ContextState::Stopping);
    world.pass(Duration::from_secs(61));
    assert_eq!(world.done(1).unwrap().state, JobState::Error);
    assert_eq!(world.stop, Some(StopReason::DriverDone));
}

#[test]
fn job_in_hung_engine_fails() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.change_context(|context| context.state = ContextState::Stopping);
    world.pass(Duration::from_secs(61));
    assert_eq!(world.done(1).unwrap().state, JobState::Error);
}

#[test]
fn slot_limit_is_configured() {
    let mut config = Config::new(Vec::new());
    config.limits.jobs_per_context = 1;
    let mut world = World::with(&context(), config);
    world.run();
    world.report(EffectReport::EngineReady {
        application_id: None,
        url: None,
    });
    world.submit(&job(1));
    world.submit(&job(2));
    let refusal = JobRefusal::NoSlots { max: 1 };
    assert_eq!(world.open(2).unwrap().state, JobState::Refused { refusal });
}

/// J4, J5: the holder clears the owner once the driver status is `Ended`, and the store then
/// accepts no end of a job.
#[test]
fn unannounced_job_ends_before_status() {
    let mut world = World::ready(&context());
    world.watched = false;
    world.submit(&job(1));
    world.answers = Answers::Held;
    world.engine_ended(false);
    assert!(world.open(1).unwrap().state.is_final());
    assert!(matches!(world.status().phase, DriverPhase::Ready { .. }));
    world.release();
    assert!(matches!(world.status().phase, DriverPhase::Ended { .. }));
}

#[test]
fn second_exit_report_delays_nothing() {
    let [once, twice] = [1, 2].map(|reports| {
        let mut world = World::ready(&context());
        world.slow_reads = true;
        (0..reports).for_each(|_| world.engine_ended(false));
        world.release();
        assert!(world.stop.is_some());
        (world.listings, world.status())
    });
    assert_eq!(once, twice);
}

#[test]
fn engine_death_fails_validating_job() {
    let mut world = World::ready(&context());
    world.submit(&job(1));
    world.engine_ended(false);
    assert_eq!(world.done(1).unwrap().state, JobState::Error);
}

#[test]
fn unreadable_settings_are_logged() {
    let world = World::ready(&ContextRecord {
        settings: "{".into(),
        ..context()
    });
    assert!(world.warnings().concat().contains("are not a JSON object"));
}
