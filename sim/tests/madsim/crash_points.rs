//! Crash points and a server's own settings, on the real runtime.

use crate::watcher::{Watcher, at, play, schedule, with};
use doyen_sim::schedule::crash_point::{CrashAction, OperationKind};
use doyen_sim::schedule::model::{Fault, FaultKind, Request, Schedule, ScheduledRequest, Target};

/// A context is created at second 5; this happens at the launch of its driver, until second 12.
fn at_the_launch(what: CrashAction) -> Watcher {
    let context = "etl".to_owned();
    let create = ScheduledRequest::new(
        at(5_000),
        Target::SingletonHost,
        Request::CreateContext { context },
    );
    let action = FaultKind::AtAct {
        target: Target::SingletonHost,
        act: OperationKind::Effect,
        nth: 1,
        what,
        writes: None,
    };
    let fault = Fault::new(at(4_000), action).until(at(12_000));
    play(&with(schedule(1, 1, 40), vec![fault], vec![create])).0
}

/// The time of the first matching observation, in milliseconds.
fn first(watcher: &Watcher, what: &str) -> Option<u64> {
    let line = watcher.lines.iter().find(|line| line.contains(what))?;
    let nanos: u64 = line.split(' ').next()?.parse().ok()?;
    Some(nanos / 1_000_000)
}

#[test]
fn lost_launch_response() {
    let reported = "EffectReport(Launched";
    // Only a store operation can be lost on its way.
    let unaffected = at_the_launch(CrashAction::Never);
    assert!(first(&unaffected, reported).is_some_and(|at| at < 6_000));
    let lost = at_the_launch(CrashAction::LoseAnswer);
    assert_eq!(first(&lost, reported), None, "{}", lost.story());
    assert!(first(&lost, "DriverStarted").is_some_and(|at| at < 6_000));
}

#[test]
fn delayed_launch() {
    let late = at_the_launch(CrashAction::ActLate);
    let started = first(&late, "DriverStarted");
    assert!(
        started.is_some_and(|at| (12_000..13_000).contains(&at)),
        "{started:?} {}",
        late.story()
    );
}

#[test]
fn server_uses_own_store_timeout() {
    let slow = |settings: &str| {
        let text = format!(
            r#"
            format = 1
            rules = 1
            seed = 1
            phases = {{ heal = "20s", end = "20s" }}
            servers = [{{ name = "s1", start = "2s"{settings} }}]
            faults = [{{ at = "1s", kind = "store-slow", latency = "1500ms" }}]
            "#
        );
        let schedule: Schedule = toml::from_str(&text).unwrap();
        !play(&schedule).0.taken.is_empty()
    };
    assert!(!slow(""));
    assert!(slow(
        r#", settings.store-call = "3s", settings.witness-delay = "7s""#
    ));
}
