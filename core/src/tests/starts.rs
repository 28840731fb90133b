//! Starts that fail (rule C12), and starts that wait for a compilation (rule E16).

use super::fixtures::{call_id, context_id, creation, deletion, driver, key, new_job};
use super::world::{World, layout, secs};
use crate::input::{Command, EffectReport, Input, NewAdhoc, RequestId, Verdict};
use crate::output::Answer;
use crate::records::call::CallOutcome;
use crate::records::context::{ContextState, DriverPhase, IntentNumber, LifeRecord};
use crate::records::job::JobError;

/// Sends request n with this body, always under the same idempotency key.
type Request = fn(&mut World, u64, &str);
/// Makes the start of context 1 fail.
type Failure = fn(&mut World);

const REQUESTS: [Request; 2] = [
    |world, n, body| world.asks_with(n, creation("etl"), key("ab1", body), secs(5)),
    |world, n, body| {
        let mut job = new_job(n, false);
        job.key = key("ab1", body);
        job.adhoc = Some(NewAdhoc {
            call: call_id(n),
            settings: "{}".into(),
            wait: secs(5),
        });
        world.submits_job(n, job);
    },
];

const FAILURES: [(&str, Failure); 7] = [
    ("no process", |world| {
        world.handle(Input::EffectReport(EffectReport::Launched {
            context: context_id(1),
            intent: IntentNumber(1),
            error: Some(JobError::new("doyen.LaunchFailed", "no process")),
        }));
    }),
    ("failed to connect back", |world| world.pass(secs(30))),
    ("no java", |world| {
        world.driver_takes(1);
        engine_fails(world);
    }),
    ("ended unexpectedly", |world| {
        world.driver_takes(1);
        world.handle(Input::EffectReport(EffectReport::Verified {
            context: context_id(1),
            driver: Some(driver().incarnation),
            verdict: Verdict::Dead,
            last_output: String::new(),
        }));
    }),
    ("context-init-timeout", |world| {
        world.driver_takes(1);
        world.pass(secs(61));
        engine_fails(world);
    }),
    // The driver hangs: the creation is settled long before the context ends.
    ("within context-init-timeout", |world| {
        world.driver_takes(1);
        world.pass(secs(400));
    }),
    ("stopped before", |world| world.asks(9, deletion("etl"))),
];

fn engine_fails(world: &mut World) {
    let orderly = false;
    let error = Some(JobError::new("doyen.EngineFailed", "no java"));
    world.driver_says(1, DriverPhase::Ended { orderly, error });
}

#[track_caller]
fn assert_failed(world: &World, request: u64, text: &str) {
    let answer = world.answer_to(request);
    let Some(Answer::Call(CallOutcome::ContextFailed { context, error })) = answer else {
        panic!("{text}: {answer:?}");
    };
    assert_eq!(*context, context_id(1));
    assert!(error.message.contains(text), "{text}: {error:?}");
}

/// A failure between two requests goes to the second, and only then frees the key.
#[test]
fn c12_unreported_failure_keeps_key() {
    for request in REQUESTS {
        for (text, fail) in FAILURES {
            let mut world = World::holder();
            request(&mut world, 1, "body");
            world.pass(secs(6));
            let context = context_id(1);
            assert_eq!(
                world.answer_to(1),
                Some(&Answer::CallInProgress { context })
            );
            fail(&mut world);
            assert!(world.ended(1).is_some(), "{text}");
            request(&mut world, 2, "body");
            assert_failed(&world, 2, text);
            assert_eq!(world.launches().len(), 1, "{text}");
            request(&mut world, 3, "body");
            assert!(world.context(3).is_some(), "{text}");
        }
    }
}

/// A failure waits for a client that hung up, but not if another body uses the key.
#[test]
fn c12_unreported_failure_yields_to_correction() {
    for request in REQUESTS {
        for body in ["body", "corrected"] {
            let mut world = World::holder();
            request(&mut world, 1, "body");
            let forget = Command::Forget {
                request: RequestId(1),
            };
            world.handle(Input::Command(forget));
            world.driver_takes(1);
            engine_fails(&mut world);
            request(&mut world, 2, body);
            world.pass(secs(1));
            assert_eq!(world.context(2).is_some(), body == "corrected");
            if body == "body" {
                assert_failed(&world, 2, "no java");
            }
        }
    }
}

/// The driver writes its status, and again every ten seconds for this long.
fn driver_starts_for(world: &mut World, seconds: u64, is_compiling: bool) {
    for _ in 0..seconds / 10 {
        world.driver_says(1, DriverPhase::Starting);
        let key = layout().life(&context_id(1));
        let mut status = world.get::<LifeRecord>(&key).unwrap().value;
        status.set_compiling(is_compiling);
        world.puts(key, &status);
        world.pass(secs(10));
    }
}

#[test]
fn e16_start_timeout_excludes_compilation() {
    for (seconds, goes_on, text) in [
        (200, false, "context-init-timeout"),
        (600, true, "doyen jvm install"),
    ] {
        let mut world = World::holder();
        world.asks(1, creation("etl"));
        world.driver_takes(1);
        driver_starts_for(&mut world, seconds, true);
        driver_starts_for(&mut world, 50, goes_on);
        assert_eq!(world.context(1).unwrap().state, ContextState::Started);
        world.pass(secs(11));
        let error = world.context(1).unwrap().error.unwrap();
        assert!(error.message.contains(text), "{error:?}");
        assert_eq!(world.settled(1), None, "the name is still taken");
    }
}

#[test]
fn e16_launch_timeout_excludes_compilation() {
    let mut world = World::holder();
    world.asks(1, creation("etl"));
    for (is_running, seconds) in [(true, 200), (false, 29)] {
        world.handle(Input::EffectReport(EffectReport::Compiling {
            context: context_id(1),
            is_running,
        }));
        world.pass(secs(seconds));
        assert_eq!(world.ended(1), None);
    }
    world.pass(secs(2));
    assert_eq!(world.ended(1).unwrap().state, ContextState::Error);
}

#[test]
fn outages_delay_timeout_finitely() {
    let mut world = World::holder();
    world.asks(1, creation("etl"));
    world.driver_takes(1);
    world.pass(secs(55));
    for (outages, state) in [(4, ContextState::Started), (6, ContextState::Stopping)] {
        for _ in 0..outages {
            world.outage(secs(3));
            world.pass(secs(3));
        }
        assert_eq!(world.context(1).unwrap().state, state);
    }
}
