//! Launches, proofs of death, kills and lost drivers (rules E1 to E3, E5, E6, E8, E9).

use super::fixtures::{context_id, creation, deletion, driver, is_running, key, owner};
use super::world::{StoreResponse, World, layout, ms, s, secs};
use crate::identity::Role;
use crate::input::{EffectReport, Input, Verdict};
use crate::output::{Answer, ClusterEvent, Effect};
use crate::records::call::CallOutcome;
use crate::records::context::{ContextState, DriverPhase, GivenUp, IntentNumber};
use crate::records::job::JobError;
use crate::store::encode;

const CONTEXT: &str = "018e2b1c-5f00-7000-8000-000000000001";

fn ops(list: &[&str]) -> Vec<String> {
    list.iter().map(|op| op.replace("CTX", CONTEXT)).collect()
}

fn owner_writes(world: &World) -> Vec<Vec<String>> {
    world.written(&layout().owner(&context_id(1)))
}

fn verifications(world: &World) -> usize {
    let wanted = Effect::Verify {
        context: context_id(1),
        owner: Some(owner()),
    };
    world
        .effects
        .iter()
        .filter(|effect| **effect == wanted)
        .count()
}

/// Server 2 of three; the holder, 1, accepted context 1 and launches it.
fn launched_by_another() -> World {
    let mut donor = World::holder();
    donor.asks(1, creation("etl"));
    let mut world = World::member(2, &[1, 2, 3], 1);
    let parts = ["context/", "context-name/", "owner/", "life/", "call/"];
    let found = donor.store.records();
    let parts = found.filter(|(key, _)| parts.iter().any(|part| key.as_str().contains(part)));
    world.other(|mut write| {
        for (key, stored) in parts {
            write = write.create(key.clone(), stored.value.clone());
        }
        write
    });
    world.forget();
    world
}

/// The old holder is dead, and its connection is gone too.
fn holder_dies(world: &mut World) {
    world.silence(&s(1));
    world.handle(Input::Link(crate::input::LinkEvent::Down { peer: s(1) }));
    let address = s(1).address;
    world.handle(Input::Link(crate::input::LinkEvent::Refused { address }));
}

#[test]
fn e1_intent_is_launched_once() {
    let mut world = World::holder();
    world.asks(1, creation("etl"));
    world.pass(secs(20));
    assert_eq!(world.launches(), [1]);
}

fn launch_fails(world: &mut World) {
    let context = context_id(1);
    let intent = IntentNumber(1);
    let error = Some(error("no process"));
    world.handle(Input::EffectReport(EffectReport::Launched {
        context,
        intent,
        error,
    }));
}

/// Its call's key is missing, as after a restore from a copy: deleting it would make every step
/// fail.
#[test]
fn e1_context_ends_despite_missing_key() {
    let mut world = World::holder();
    world.asks_with(1, creation("etl"), key("ab1", "body"), secs(30));
    world.other(|write| write.delete_any(layout().idempotency("ab1")));
    launch_fails(&mut world);
    world.pass(secs(1));
    assert!(world.ended(1).is_some());
}

/// The launch failed and the context ended before the outcome of its creation arrived.
#[test]
fn e1_overtaken_response_launches_nothing() {
    let mut world = World::holder();
    world.hold(layout().context(&context_id(1)));
    world.asks(1, creation("etl"));
    world.holding.clear();
    world.pass(ms(10));
    world.carry_out_held();
    assert_eq!(world.launches(), [1]);
    launch_fails(&mut world);
    assert!(world.ended(1).is_some());
    world.let_go(StoreResponse::Commit);
    world.pass(ms(100));
    assert_eq!(world.launches(), [1]);
}

/// E2: an intent that no driver took may be superseded; the launch carries the new number.
#[test]
fn e2_dead_servers_intent_is_superseded() {
    let mut world = launched_by_another();
    holder_dies(&mut world);
    let supersede = ops(&["check singleton@1", "put context/CTX@0", "put owner/CTX@0"]);
    assert_eq!(owner_writes(&world), [supersede]);
    assert_eq!((world.owner(1).intent.0, world.launches()), (2, vec![2]));
}

/// E2: the driver of the old intent took the owner record first.
#[test]
fn e2_early_driver_voids_superseding() {
    let mut world = launched_by_another();
    world.hold(layout().owner(&context_id(1)));
    holder_dies(&mut world);
    world.driver_takes(1);
    world.driver_is_ready(1);
    world.let_go(StoreResponse::Commit);
    world.pass(ms(500));
    assert_eq!(world.launches(), [0; 0]);
    assert!(is_running(&world, 1));
    assert_eq!(world.owner(1).owner, Some(owner()));
}

/// The old holder lost the singleton between its commit and its launch, so the new one must launch.
#[test]
fn e2_former_holders_intent_times_out() {
    let mut world = launched_by_another();
    world.takes_singleton(&s(2));
    world.pass(secs(4));
    assert_eq!(world.launches(), [0; 0], "its server may still launch it");
    world.pass(secs(2));
    assert_eq!(world.launches(), [2]);
}

fn error(text: &str) -> JobError {
    JobError::new("java.lang.RuntimeException", text)
}

#[test]
fn e2_untaken_launch_ends_context() {
    let mut world = World::holder();
    world.asks(1, creation("etl"));
    world.pass(ms(29_900));
    assert_eq!(world.ended(1), None);
    world.pass(ms(200));
    assert_eq!(world.ended(1).unwrap().state, ContextState::Error);
    let text = "Context failed to connect back within initialization time";
    let outcome = CallOutcome::ContextFailed {
        context: context_id(1),
        error: error(text),
    };
    assert_eq!(world.settled(1), Some(outcome));
    assert_eq!(world.keys_with("owner/"), [""; 0]);
}

#[test]
fn e2_launch_timeout_names_its_cause() {
    let mut world = World::holder();
    world.asks(1, creation("etl"));
    world.handle(Input::EffectReport(EffectReport::LaunchWaiting {
        context: context_id(1),
        cause: "free cores".to_owned(),
    }));
    world.pass(ms(30_100));
    let text = "Context failed to connect back within initialization time \
                (forked-jvm-init-timeout): it was waiting for free cores";
    assert_eq!(world.ended(1).unwrap().error, Some(error(text)));
}

#[test]
fn e1_failed_launch_ends_context_immediately() {
    for (number, ended) in [(2, false), (1, true)] {
        let mut world = World::holder();
        world.asks(1, creation("etl"));
        world.handle(Input::EffectReport(EffectReport::Launched {
            context: context_id(1),
            intent: crate::records::context::IntentNumber(number),
            error: Some(error("no such program")),
        }));
        assert_eq!(world.ended(1).is_some(), ended, "intent {number}");
    }
}

/// E3, E6: proof ends the attempt, with the last output in the error.
#[test]
fn e6_proof_ends_attempt() {
    let mut world = World::with_context();
    world.pass(secs(5));
    world.driver_is_gone();
    assert_eq!(verifications(&world), 1);
    world.verified(1, Verdict::Dead);
    let ended = world.ended(1).unwrap();
    assert_eq!(ended.state, ContextState::Killed);
    assert_eq!(ended.error.unwrap().stack, "out of memory");
}

/// E3: only proof ends an attempt; E6: closed ports are not proof.
#[test]
fn e6_disconnect_is_no_proof() {
    for verdict in [None, Some(Verdict::Alive), Some(Verdict::Unknown)] {
        let mut world = World::with_context();
        world.driver_is_gone();
        for _ in 0..50 {
            world.pass(secs(5));
            if let Some(verdict) = verdict {
                world.verified(1, verdict);
            }
        }
        assert!(is_running(&world, 1), "{verdict:?}");
        assert!(verifications(&world) > 40, "it is checked periodically");
    }
}

/// E3: a proof applies to one driver; that of an older one says nothing about its successor.
#[test]
fn e3_other_drivers_death_is_ignored() {
    let mut world = World::with_context();
    for other in [None, Some(crate::identity::Incarnation(76))] {
        world.handle(Input::EffectReport(EffectReport::Verified {
            context: context_id(1),
            driver: other,
            verdict: Verdict::Dead,
            last_output: String::new(),
        }));
        world.pass(secs(10));
        assert!(is_running(&world, 1));
    }
}

/// E5: a kill names the intent and exactly this process.
#[test]
fn e5_overdue_stop_kills_driver() {
    let mut world = World::with_context();
    world.asks(2, deletion("etl"));
    world.pass(ms(14_900));
    let kills = |world: &World| {
        let all = world.effects.iter();
        all.filter(|effect| matches!(effect, Effect::Kill { .. }))
            .cloned()
            .collect::<Vec<_>>()
    };
    assert_eq!(kills(&world), []);
    world.pass(ms(200));
    let kill = Effect::Kill {
        context: context_id(1),
        intent: crate::records::context::IntentNumber(2),
        owner: owner(),
    };
    assert_eq!(kills(&world), std::slice::from_ref(&kill));
    world.pass(secs(5));
    assert_eq!(kills(&world), [kill.clone(), kill]);
    assert_eq!(world.ended(1), None, "and it is not taken for dead");
}

#[test]
fn e5_slow_stop_answers_in_progress() {
    let mut world = World::with_context();
    world.asks(2, deletion("etl"));
    world.pass(ms(13_100));
    let outcome = CallOutcome::StopInProgress {
        context: context_id(1),
    };
    assert_eq!(world.answer_to(2), Some(&Answer::Call(outcome)));
    world.driver_says(
        1,
        DriverPhase::Ended {
            orderly: true,
            error: None,
        },
    );
    assert_eq!(world.ended(1).unwrap().state, ContextState::Finished);
}

#[test]
fn e1_start_timeout_stops_engine() {
    let mut world = World::holder();
    world.asks(1, creation("etl"));
    world.driver_takes(1);
    world.driver_is_linked(1);
    world.pass(ms(60_100));
    assert_eq!(world.context(1).unwrap().state, ContextState::Stopping);
    world.driver_says(
        1,
        DriverPhase::Ended {
            orderly: true,
            error: None,
        },
    );
    assert_eq!(world.ended(1).unwrap().state, ContextState::Error);
    assert!(matches!(
        world.settled(1),
        Some(CallOutcome::ContextFailed { .. })
    ));
}

/// E8: counted on the holder's own clock, from the last heartbeat; guarded by the status's version.
#[test]
fn e8_silent_driver_is_declared_lost() {
    let mut world = World::with_context();
    world.pass(secs(100));
    world.driver_heartbeat(1, 2);
    world.driver_is_gone();
    world.pass(ms(299_800));
    assert!(is_running(&world, 1));
    world.forget();
    world.pass(ms(400));
    let end = ops(&[
        "check singleton@0",
        "check life/CTX@2",
        "put owner/CTX@1",
        "put context/CTX@1",
    ]);
    assert_eq!(owner_writes(&world)[0], end);
    assert_eq!(world.ended(1).unwrap().state, ContextState::Killed);
}

#[test]
fn attempt_end_is_logged_once() {
    let mut world = World::with_context();
    let said = |world: &World| {
        let is_end = |event: &&ClusterEvent| matches!(event, ClusterEvent::AttemptEnded { .. });
        world.events.iter().filter(is_end).count()
    };
    world.store_unavailable = true;
    world.driver_is_gone();
    world.verified(1, Verdict::Dead);
    world.pass(secs(10));
    assert_eq!(said(&world), 0);
    world.store_unavailable = false;
    world.pass(secs(1));
    assert_eq!(said(&world), 1);
}

/// The whole host was suspended, including the driver.
#[test]
fn e8_holder_pause_restarts_driver_timeout() {
    let mut world = World::with_context();
    world.driver_is_gone();
    world.now = world.now.after(secs(8 * 3600));
    world.handle(Input::Timeout);
    world.pass(secs(299));
    assert!(is_running(&world, 1));
    world.pass(secs(2));
    assert_eq!(world.ended(1).unwrap().state, ContextState::Killed);
}

/// E8: the driver has just written a store heartbeat.
#[test]
fn e8_store_heartbeat_voids_loss() {
    let mut world = World::with_context();
    world.driver_is_gone();
    world.hold(layout().owner(&context_id(1)));
    world.pass(ms(300_200));
    assert_eq!(world.held().len(), 1);
    world.watched = false;
    world.driver_is_ready(1);
    world.let_go(StoreResponse::Commit);
    world.pass(secs(1));
    assert!(is_running(&world, 1));
    assert_eq!(world.owner(1).owner, Some(owner()));
}

/// E8: the holder counts from when it saw the driver status change, too.
#[test]
fn e8_store_heartbeats_keep_driver_alive() {
    let mut world = World::with_context();
    world.driver_is_gone();
    for _ in 0..20 {
        world.pass(secs(60));
        world.driver_is_ready(1);
    }
    assert!(is_running(&world, 1));
    world.pass(ms(299_800));
    assert!(is_running(&world, 1));
    world.pass(ms(400));
    assert_eq!(world.ended(1).unwrap().state, ContextState::Killed);
}

/// E8: the holder also counts from its own take-over.
#[test]
fn e8_timeout_counts_from_take_over() {
    let mut world = launched_by_another();
    world.driver_takes(1);
    world.driver_is_ready(1);
    world.pass(secs(290));
    world.takes_singleton(&s(2));
    world.pass(secs(299));
    assert!(world.ended(1).is_none());
    world.pass(secs(2));
    assert!(world.ended(1).is_some());
}

/// E8: its heartbeats keep it alive indefinitely; the open connections of a stopped process do not.
#[test]
fn e8_connection_alone_keeps_no_driver() {
    let mut world = World::with_context();
    for sequence in 2..50 {
        world.pass(secs(60));
        world.driver_heartbeat(1, sequence);
    }
    assert!(is_running(&world, 1));
    assert_eq!(world.effects, []);
    world.pass(secs(301));
    let ended = world.ended(1).unwrap();
    assert_eq!(ended.state, ContextState::Killed);
    let given_up = GivenUp {
        intent: IntentNumber(1),
        owner: owner(),
    };
    assert_eq!(ended.given_up, Some(given_up), "for the server of its host");
    let kill = Effect::Kill {
        context: context_id(1),
        intent: IntentNumber(1),
        owner: owner(),
    };
    assert_eq!(
        world.effects,
        [kill],
        "its engine runs on as long as it is stopped"
    );
}

/// W5: the old holder had declared the driver lost, and died before it requested the kill.
#[test]
fn e8_new_holder_kills_lost_driver() {
    let mut world = launched_by_another();
    world.driver_takes(1);
    let mut record = world.owner(1);
    let mut context = world.context(1).unwrap();
    let intent = record.intent;
    record.given_up = record.owner.take().map(|owner| GivenUp { intent, owner });
    record.intent = IntentNumber(2);
    (context.ending, context.intent) = (Some(ContextState::Killed), None);
    world.other(|write| {
        write
            .put_any(layout().owner(&context_id(1)), encode(&record))
            .put_any(layout().context(&context_id(1)), encode(&context))
    });
    assert_eq!(world.effects, []);
    world.takes_singleton(&s(2));
    world.pass(secs(5));
    let kill = Effect::Kill {
        context: context_id(1),
        intent,
        owner: owner(),
    };
    assert_eq!(world.effects, [kill]);
    assert_eq!(world.ended(1).unwrap().state, ContextState::Killed);
}

/// E6: the same intent was launched twice, and the first driver has taken the context.
#[test]
fn e6_failed_launch_spares_other_driver() {
    let mut world = World::holder();
    world.asks(1, creation("etl"));
    world.driver_takes(1);
    world.handle(Input::EffectReport(EffectReport::Launched {
        context: context_id(1),
        intent: IntentNumber(1),
        error: Some(JobError::new(
            "doyen.LaunchFailed",
            "no space left on device",
        )),
    }));
    world.driver_is_ready(1);
    world.pass(secs(1));
    assert!(is_running(&world, 1));
}

/// E9: drivers are shown with their status, without an age, and are not on the ring.
#[test]
fn e9_drivers_are_non_voting_members() {
    let mut world = World::with_context();
    let view = world.server.view(world.now);
    let shown: Vec<_> = view
        .members
        .iter()
        .filter(|member| member.role == Role::Driver)
        .collect();
    assert_eq!(shown.len(), 1);
    assert_eq!((&shown[0].identity, shown[0].age), (&driver(), None));
    assert_eq!((view.leader, view.holder), (Some(s(1)), Some(s(1))));
    assert!(world.plan.targets.is_empty());
    world.driver_is_gone();
    let view = world.server.view(world.now);
    assert!(
        view.members
            .iter()
            .all(|member| member.role == Role::Server)
    );
    assert_eq!(world.members(), [s(1)]);
}

/// A listing that is older than our own commit does not make us forget the context, nor its
/// launch.
#[test]
fn e4_stale_listing_launches_nothing() {
    let mut world = World::holder();
    world.hold(layout().context(&context_id(1)));
    world.asks(1, creation("etl"));
    world.slow_reads = true;
    world.pass(secs(2));
    world.let_go(StoreResponse::Commit);
    world.release_reads();
    world.pass(ms(100));
    assert_eq!(world.launches(), [1]);
}

/// C2: the driver neither gets ready nor stops, and no kill reaches it.
#[test]
fn c2_creation_fails_despite_hung_driver() {
    let mut world = World::holder();
    world.others_call(1, creation("etl"));
    world.driver_takes(1);
    world.driver_is_linked(1);
    // `forked-jvm-init-timeout` and `context-init-timeout` together.
    world.pass(secs(89));
    assert_eq!(world.settled(1), None);
    world.pass(secs(2));
    let Some(CallOutcome::ContextFailed { error, .. }) = world.settled(1) else {
        panic!("{:?}", world.call(1));
    };
    assert!(error.message.contains("context-init-timeout"), "{error:?}");
    assert_eq!(world.context(1).unwrap().state, ContextState::Stopping);

    world.pass(secs(300));
    assert!(
        world.ended(1).is_some(),
        "the driver is declared lost later"
    );
}
