//! A driver under a restart policy (E7, E12, J6).

use super::world::{Answers, World, context, job};
use crate::input::EffectReport;
use crate::jobs::driver::restart::ENGINE_ENDED;
use crate::output::{Effect, StopReason};
use crate::records::context::{ContextRecord, ContextState, DriverPhase};
use crate::records::job::{JobError, JobRecord, JobState};
use crate::records::restart::{RestartPolicy, RestartWhen};
use crate::time::Time;
use std::time::Duration;

fn supervised(state: ContextState) -> ContextRecord {
    let policy = RestartPolicy::new(RestartWhen::OnFailure);
    ContextRecord {
        settings: serde_json::json!({ RestartPolicy::SETTING: policy }).to_string(),
        state,
        ..context()
    }
}

fn leases(world: &World) -> Vec<Time> {
    let until = |effect: &Effect| match effect {
        Effect::Lease { until } => Some(*until),
        _ => None,
    };
    world.effects.iter().filter_map(until).collect()
}

#[test]
fn keeper_learns_every_lease() {
    let mut world = World::ready(&supervised(ContextState::Started));
    assert!(matches!(
        world.effects[..2],
        [Effect::Lease { .. }, Effect::StartEngine { .. }]
    ));
    let first = leases(&world)[0];
    world.pass(Duration::from_secs(31));
    let last = *leases(&world).last().unwrap();
    assert_eq!(last.since(first), Duration::from_secs(30));

    let mut plain = World::ready(&context());
    plain.pass(Duration::from_secs(120));
    assert!(leases(&plain).is_empty() && plain.status().rest.is_empty());
}

#[test]
fn hung_start_times_out() {
    let mut world = World::launched(&supervised(ContextState::Restarting));
    world.submit(&JobRecord {
        state: JobState::Running,
        ..job(1)
    });
    world.run();
    world.pass(Duration::from_secs(59));
    assert_eq!(world.count(&Effect::StopEngine), 0);
    world.pass(Duration::from_secs(1));
    assert_eq!(world.count(&Effect::StopEngine), 1);
    world.engine_ended(true);
    let DriverPhase::Ended { orderly, error } = world.status().phase else {
        panic!("{:?}", world.status());
    };
    assert!(!orderly && error.unwrap().message.contains("context-init-timeout"));
    assert!(!world.status().lease().unwrap().declines_restart);
    assert_eq!(world.open(1).unwrap().state, JobState::Running);
}

#[test]
fn hung_engine_reports_no_end() {
    let mut world = World::launched(&supervised(ContextState::Restarting));
    world.run();
    world.pass(Duration::from_secs(130));
    assert!(matches!(world.stop, Some(StopReason::DriverFenced { .. })));
    assert_eq!(world.status().phase, DriverPhase::Starting);
}

#[test]
fn inherited_job_gets_second_attempt() {
    let mut world = World::ready(&supervised(ContextState::Running));
    for (number, sync) in [(1, false), (2, true)] {
        world.submit(&JobRecord {
            state: JobState::Running,
            sync,
            ..job(number)
        });
    }
    assert_eq!(world.open(1).unwrap().attempt(), Some(2));
    assert_eq!(world.started(), [job(1).id]);
    assert_eq!(world.done(2).unwrap().state, JobState::Error);
}

#[test]
fn only_async_jobs_resume() {
    for sync in [false, true] {
        let mut world = World::ready(&supervised(ContextState::Running));
        world.submit(&JobRecord { sync, ..job(1) });
        world.running(1);
        world.report(EffectReport::JobFailed {
            job: job(1).id,
            error: JobError::new(ENGINE_ENDED, "died"),
        });
        assert_eq!(world.done(1).is_some(), sync);
        world.engine_ended(false);
        assert!(matches!(world.status().phase, DriverPhase::Ended { .. }));
        assert_eq!(
            world.done(1).map(|job| job.state),
            sync.then_some(JobState::Error)
        );
    }
}

#[test]
fn end_awaits_stored_results() {
    let mut world = World::ready(&supervised(ContextState::Running));
    world.submit(&job(1));
    world.answers = Answers::Held;
    world.finish(1, "42");
    world.engine_ended(false);
    assert!(matches!(world.status().phase, DriverPhase::Ready { .. }));
    world.release();
    assert!(matches!(world.status().phase, DriverPhase::Ended { .. }));
}

#[test]
fn timeout_excludes_compilation() {
    let mut world = World::launched(&supervised(ContextState::Restarting));
    world.run();
    for (is_running, seconds) in [(true, 200), (false, 59)] {
        world.report(EffectReport::Compiling {
            context: context().id,
            is_running,
        });
        world.run();
        assert_eq!(world.status().is_compiling(), is_running);
        world.pass(Duration::from_secs(seconds));
        assert_eq!(world.count(&Effect::StopEngine), 0);
    }
    world.pass(Duration::from_secs(2));
    assert_eq!(world.count(&Effect::StopEngine), 1);
}
