//! E2: a driver takes its context, unless it is too late.

use super::world::{Answers, DRIVER, World, context, launch, server};
use crate::identity::{Address, Incarnation};
use crate::input::{EffectReport, Input};
use crate::output::{ClusterEvent, Effect, StopReason};
use crate::records::context::{ContextState, DriverPhase, IntentNumber, Owner};
use crate::records::job::JobState;
use crate::store::transaction::{Change, Operation};
use std::collections::BTreeSet;
use std::time::Duration;

#[test]
fn ownership_precedes_engine_start() {
    let mut world = World::launched(&context());
    world.run();
    let owner = world.owner().owner.unwrap();
    assert_eq!(owner.driver, DRIVER);
    assert_eq!(owner.process, launch().process);
    assert_eq!(world.status().phase, DriverPhase::Starting);
    assert_eq!(world.status().driver, Some(DRIVER));
    assert_eq!(
        world.effects,
        [Effect::StartEngine {
            context: Box::new(context())
        }]
    );
    let (taking, _) = &world.commits[0];
    assert!(matches!(&taking.operations[0], Operation::Check { key, .. }
        if *key == world.layout.context(&super::world::context_id())));
    world.report(EffectReport::EngineReady {
        application_id: Some("app-1".into()),
        url: Some("http://10.0.0.1:4040".into()),
    });
    assert_eq!(
        world.status().phase,
        DriverPhase::Ready {
            application_id: Some("app-1".into()),
            url: Some("http://10.0.0.1:4040".into()),
        }
    );
    assert_eq!(world.stop, None);
}

#[test]
fn late_driver_stops() {
    type Change = fn(&mut World);
    let cases: [(&str, Change); 4] = [
        ("ended", |world| {
            world.change_context(|context| context.state = ContextState::Error);
        }),
        ("another intent", |world| {
            world.change_owner(|record| record.intent = IntentNumber(2));
        }),
        ("another driver", |world| {
            let process = launch().process;
            let driver = Incarnation(8);
            world.change_owner(|record| record.owner = Some(Owner { driver, process }));
        }),
        ("gone", |world| {
            let key = world.layout.context(&super::world::context_id());
            world.other(|transaction| transaction.delete_any(key));
        }),
    ];
    for (what, change) in cases {
        let mut world = World::launched(&context());
        change(&mut world);
        world.run();
        assert!(
            matches!(world.stop, Some(StopReason::DriverFenced { .. })),
            "{what}: {:?}",
            world.stop
        );
        assert!(world.effects.is_empty(), "{what}");
        assert!(world.commits.is_empty(), "{what}");
        assert_eq!(world.driver.poll_timeout(), None);
    }
}

#[test]
fn read_confirms_lost_response() {
    let mut world = World::launched(&context());
    world.answers = Answers::Lost;
    world.run();
    world.answers = Answers::AtOnce;
    world.pass(Duration::from_secs(1));
    assert_eq!(world.owner().owner.unwrap().driver, DRIVER);
    assert_eq!(world.effects.len(), 1, "{:?}", world.effects);
    world.report(EffectReport::EngineReady {
        application_id: None,
        url: None,
    });
    assert!(matches!(world.status().phase, DriverPhase::Ready { .. }));
}

#[test]
fn changed_context_is_read_again() {
    let mut world = World::launched(&context());
    world.watched = false;
    world.answers = Answers::Unavailable;
    world.run();
    world.answers = Answers::AtOnce;
    world.change_context(|context| context.user = "somebody".into());
    world.pass(Duration::from_millis(200));
    let Effect::StartEngine { context } = &world.effects[0] else {
        panic!("{:?}", world.effects)
    };
    assert_eq!(context.user, "somebody");
}

#[test]
fn times_out_without_store() {
    let mut world = World::launched(&context());
    world.answers = Answers::Unavailable;
    world.run();
    world.pass(Duration::from_secs(29));
    assert_eq!(world.stop, None);
    assert!((20..50).contains(&world.reads), "{} reads", world.reads);
    world.pass(Duration::from_secs(1));
    assert!(matches!(world.stop, Some(StopReason::DriverFenced { .. })));
    let outage = ClusterEvent::StoreReachable { reachable: false };
    assert_eq!(world.events, [outage]);
}

#[test]
fn stopping_context_starts_no_engine() {
    let mut world = World::launched(&context());
    world.change_context(|context| context.state = ContextState::Stopping);
    world.run();
    assert_eq!(world.effects, []);
    assert_eq!(world.stop, Some(StopReason::DriverDone));
    let ended = DriverPhase::Ended {
        orderly: true,
        error: None,
    };
    assert_eq!(world.status().phase, ended);
}

#[test]
fn dials_launch_servers_then_roster() {
    let mut world = World::launched(&context());
    world.run();
    let launching = BTreeSet::from([Address::new("10.0.0.1", 1)]);
    let roster = BTreeSet::from([server(1).address, server(2).address]);
    assert_eq!(world.dials, [launching, roster]);
}

#[test]
fn stale_read_does_not_fence() {
    let mut world = World::launched(&context());
    world.slow_reads = true;
    world.run();
    // The first read is answered. A second one begins before the response to the transaction that
    // takes the context.
    world.answers = Answers::Held;
    world.handle(Input::StoreChanged(Change::Everything));
    let (reads, commits) = world.split_held();
    let Input::Read {
        outcome: before, ..
    } = reads[0].clone()
    else {
        panic!("{reads:?}")
    };
    world.handle(reads.into_iter().next().unwrap());
    assert!(commits.is_empty());
    let (mut later, mut taken) = world.split_held();
    assert_eq!((later.len(), taken.len()), (1, 1));
    assert_eq!(world.owner().owner.unwrap().driver, DRIVER);
    // The second read was served before the commit was applied.
    let Input::Read { ticket, .. } = later[0] else {
        panic!("{later:?}")
    };
    later[0] = Input::Read {
        ticket,
        outcome: before,
    };
    world.answers = Answers::AtOnce;
    world.slow_reads = false;
    world.handle(taken.remove(0));
    world.handle(later.remove(0));
    assert_eq!(world.stop, None);
    assert_eq!(world.effects.len(), 1, "{:?}", world.effects);
}

/// Rule W7: fields that a newer release added survive the driver's writes.
#[test]
fn unknown_fields_are_kept() {
    let newer = || [("newer".to_owned(), serde_json::json!([1]))].into();
    let mut world = World::launched(&context());
    world.change_owner(|owner| owner.rest = newer());
    world.change_status(|status| status.rest = newer());
    world.run();
    world.report(EffectReport::EngineReady {
        application_id: None,
        url: None,
    });
    assert!(matches!(world.status().phase, DriverPhase::Ready { .. }));
    assert_eq!(
        (world.owner().rest, world.status().rest),
        (newer(), newer())
    );
    let mut job = super::world::job(1);
    job.rest = newer();
    world.submit(&job);
    world.running(1);
    let running = world.open(1).unwrap();
    let [(1, started)] = running.starts()[..] else {
        panic!("{running:?}");
    };
    job.set_start(1, started);
    assert_eq!(
        (running.state, &running.rest),
        (JobState::Running, &job.rest)
    );
    world.finish(1, "1");
    assert_eq!(world.done(1).unwrap().rest, job.rest);
}
