//! How the holder places, checks and ends the attempts of a context (rules E3, E8, E10, E13, P).

use super::fixtures::{call_id, context_id, creation, deletion, driver, job_key};
use super::world::{World, layout, ms, s, secs};
use crate::identity::Identity;
use crate::input::{Command, Input, NewCall, RequestId, Verdict};
use crate::output::{Answer, Effect};
use crate::records::call::{CallOperation, CallOutcome, Origin};
use crate::records::context::{ContextState, DriverPhase, LifeRecord};
use crate::records::job::JobState;
use crate::records::restart::{Lease, RestartPolicy, RestartWhen};
use crate::records::spare::{FIT_SETTING, Pool, Spare};
use crate::wire::{Message, Placement};
use serde_json::{Value, json};
use std::collections::BTreeSet;

fn creation_with(settings: &Value) -> CallOperation {
    CallOperation::CreateContext {
        name: "etl".into(),
        settings: settings.to_string(),
        adhoc: false,
    }
}

fn change_status(world: &mut World, change: impl FnOnce(&mut LifeRecord)) {
    let key = layout().life(&context_id(1));
    let mut status = world.get(&key).unwrap().value;
    change(&mut status);
    world.puts(key, &status);
}

/// The holder of three members, and a context with a restart policy that this server has launched.
fn launched_by(server: &Identity) -> World {
    let mut world = World::member(1, &[1, 2, 3], 1).runs_context();
    let mut policy = RestartPolicy::new(RestartWhen::OnFailure);
    policy.lease_ms = 20_000;
    let mut context = world.context(1).unwrap();
    context.settings = json!({ RestartPolicy::SETTING: policy }).to_string();
    context.set_server(&server.address.to_string());
    world.puts(layout().context(&context.id), &context);
    change_status(&mut world, |status| {
        status.set_lease(&Lease::new(driver().incarnation, &policy));
    });
    world
}

#[test]
fn m1_cluster_mode_is_not_placed() {
    for (mode, is_placed) in [("client", true), ("cluster", false)] {
        let mut world = World::holder();
        let settings = json!({"doyen.placement": "spread", "spark.submit.deployMode": mode});
        world.asks(1, creation_with(&settings));
        assert_eq!(world.context(1).unwrap().server().is_some(), is_placed);
    }
}

#[test]
fn e3_disconnected_owner_is_checked_immediately() {
    let mut world = World::holder();
    world.asks(1, creation("etl"));
    world.forget();
    world.driver_takes(1);
    assert!(matches!(
        world.effects[..],
        [Effect::Verify { owner: Some(_), .. }]
    ));
}

#[test]
fn e10_check_goes_through_launching_server() {
    for (server, expected) in [(s(2), vec![s(2)]), (s(9), vec![s(2), s(3)])] {
        let mut world = launched_by(&server);
        world.driver_is_gone();
        world.pass(secs(6));
        let checks = world
            .sent
            .into_iter()
            .filter(|(_, message)| matches!(message, Message::Placement(_)));
        let asked: BTreeSet<_> = checks.map(|(to, _)| to).collect();
        assert_eq!(Vec::from_iter(asked), expected);
    }
}

#[test]
fn e8_restart_awaits_reachable_servers_kill() {
    for (server, waits) in [(s(2), true), (s(9), false)] {
        let mut world = launched_by(&server);
        world.pass(secs(20) + Lease::MARGIN + secs(2));
        assert_eq!(world.context(1).unwrap().state, ContextState::Restarting);
        assert_eq!(world.launches().is_empty(), waits);
        let dead = Placement::Dead {
            context: context_id(1),
            driver: driver().incarnation,
            last_output: String::new(),
        };
        world.says(&s(2), Message::Placement(Box::new(dead)));
        world.pass(ms(100));
        assert_eq!(world.launches().len(), 1);
    }
}

/// A death during a store outage is attributed to the lease only at its expiry.
#[test]
fn e7_death_blames_only_expired_lease() {
    for (dies_after, cause) in [
        (10, "ended unexpectedly"),
        (15, "did not renew its lease of 20 s"),
        (20, "did not renew its lease of 20 s"),
    ] {
        let mut world = launched_by(&s(1));
        world.store_unavailable = true;
        world.pass(secs(dies_after));
        world.driver_is_gone();
        world.verified(1, Verdict::Dead);
        world.outage(secs(25 - dies_after));
        world.pass(secs(3));
        let found = world.context(1).unwrap().restarts().cause;
        assert!(found.contains(cause), "{dies_after}: {found}");
    }
}

#[test]
fn e13_only_forced_deletion_skips_driver() {
    for (origin, ends) in [(Origin::Deletion, false), (Origin::ForcedDeletion, true)] {
        let mut world = World::with_context();
        let call = NewCall {
            id: call_id(2),
            user: "u".into(),
            route: origin.route().into(),
            key: None,
            operation: deletion("etl"),
            wait: secs(30),
        };
        world.handle(Input::Command(Command::Call {
            request: RequestId(2),
            call: call.into(),
        }));
        assert_eq!(world.ended(1).is_some(), ends);
    }
}

#[test]
fn w6_jobs_end_in_batches() {
    let mut world = World::with_context();
    (0..20).for_each(|n| world.puts_job(n, JobState::Running));
    world.hold(job_key(19));
    world.driver_is_gone();
    world.verified(1, Verdict::Dead);
    assert_eq!((0..20).filter_map(|n| world.done_job(n)).count(), 16);
}

fn with_starting_spare() -> World {
    let mut world = World::holder();
    world.asks(1, creation("~spare-p-1"));
    let mut spare = world.context(1).unwrap();
    spare.set_spare(&Spare {
        pool: "p".into(),
        fit: "f".into(),
    });
    world.puts(layout().context(&spare.id), &spare);
    world.driver_takes(1);
    change_status(&mut world, |status| status.set_unclaimed(true));
    world.driver_is_linked(1);
    world
}

#[test]
fn p1_spare_start_timeout() {
    let mut world = with_starting_spare();
    let pools = vec![Pool {
        name: "p".into(),
        size: 1,
        max_age: secs(3_600),
        fit: "f".into(),
        settings: "{}".into(),
    }];
    world.handle(Input::Command(Command::KeepPools { pools }));
    for _ in 0..59 {
        world.driver_says(1, DriverPhase::Starting);
        world.pass(secs(10));
    }
    assert_eq!(world.context(1).unwrap().state, ContextState::Started);
    world.pass(secs(11));
    let error = world.context(1).unwrap().error.unwrap();
    assert!(error.message.ends_with("600 s of a spare"), "{error:?}");
}

#[test]
fn p6_lost_spare_is_replaced_once() {
    let dies: fn(&mut World) = |world| world.verified(1, Verdict::Dead);
    let reports_end: fn(&mut World) = |world| {
        let ended = DriverPhase::Ended {
            orderly: false,
            error: None,
        };
        world.driver_says(1, ended);
    };
    for ends in [dies, reports_end] {
        let mut world = with_starting_spare();
        world.driver_is_ready(1);
        world.asks(2, creation_with(&json!({FIT_SETTING: "f"})));
        ends(&mut world);
        assert_eq!(world.launches(), [1, 2]);
        assert_eq!(world.answer_to(2), None);

        world.driver_takes(1);
        ends(&mut world);
        assert_eq!(world.launches(), [1, 2]);
        assert!(matches!(
            world.answer_to(2),
            Some(Answer::Call(CallOutcome::ContextFailed { .. }))
        ));
    }
}

#[test]
fn p2_ending_spare_is_withheld() {
    for is_dead in [false, true] {
        let mut world = with_starting_spare();
        world.driver_is_ready(1);
        if is_dead {
            world.hold(layout().owner(&context_id(1)));
            world.verified(1, Verdict::Dead);
        }
        world.asks(2, creation_with(&json!({FIT_SETTING: "f"})));
        assert_eq!(world.context(1).unwrap().is_spare(), is_dead);
        assert_eq!(world.context(2).is_some(), is_dead);
    }
}
