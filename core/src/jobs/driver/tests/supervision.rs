//! A driver with a supervised application (J8).

use super::world::{World, context, job};
use crate::input::EffectReport;
use crate::records::job::{JobError, JobRecord, JobRefusal, JobState, Payload};
use crate::records::restart::{RestartPolicy, RestartWhen};
use std::time::Duration;

fn with_application(max_restarts: u32) -> World {
    let policy = RestartPolicy {
        max_restarts: Some(max_restarts),
        backoff_ms: 4_000,
        reset_after_ms: 20_000,
        ..RestartPolicy::new(RestartWhen::OnFailure)
    };
    let config = serde_json::json!({"sparkSubmit": {"supervise": policy}});
    let mut world = World::ready(&context());
    world.submit(&JobRecord {
        main_class: "main:a.py".to_owned(),
        config: Payload::Inline(config.to_string()),
        ..job(1)
    });
    world
}

fn fail(world: &mut World) {
    world.running(1);
    world.report(EffectReport::JobExited {
        job: job(1).id,
        code: 7,
        error: JobError::of_exit(7, None, String::new()),
    });
}

#[test]
fn restarts_back_off_until_limit() {
    let mut world = with_application(3);
    for (starts, backoff_ms) in [(1, 1_000), (2, 4_000), (3, 8_000)] {
        fail(&mut world);
        world.pass(Duration::from_millis(backoff_ms - 1));
        assert_eq!(world.started().len(), starts);
        world.pass(Duration::from_millis(1));
        assert_eq!(world.started().len(), starts + 1);
    }
    fail(&mut world);
    let ended = world.done(1).unwrap();
    assert_eq!((ended.attempt(), ended.exit_code()), (Some(4), Some(7)));
}

#[test]
fn failed_load_counts_as_attempt() {
    let mut world = with_application(2);
    fail(&mut world);
    world.pass(Duration::from_secs(1));
    let error = JobError::new("doyen.LoadingFailed", "HDFS is unavailable");
    world.report(EffectReport::JobRefused {
        job: job(1).id,
        refusal: JobRefusal::LoadingFailed { error },
    });
    world.pass(Duration::from_secs(4));
    assert_eq!(world.started().len(), 3);
}

#[test]
fn stable_attempt_resets_count() {
    let mut world = with_application(1);
    for _ in 0..3 {
        fail(&mut world);
        world.pass(Duration::from_secs(21));
    }
    world.finish(1, "0");
    assert_eq!(world.done(1).unwrap().state, JobState::Finished);
}
