//! Calls that change contexts, and idempotency keys (rules C1 to C3, C5, C6; C4 is in
//! `deadlines.rs`).

use super::fixtures::{call_id, context_id, creation, deletion, gateway, key};
use super::world::{StoreResponse, World, config, layout, ms, s, secs};
use crate::input::{Command, Input, RequestId};
use crate::output::Answer;
use crate::records::call::{CallOutcome, CallState, KeyRecord};
use crate::records::context::{ContextState, DriverPhase};
use crate::store::transaction::Change;
use crate::wire::Message;

const ID: &str = "018e2b1c-5f00-7000-8000-000000000001";

fn ops(list: &[&str]) -> Vec<String> {
    list.iter().map(|op| op.replace('#', ID)).collect()
}

fn hour() -> String {
    let hour = crate::identity::hour_of(ID).unwrap();
    format!("{hour:08}")
}

fn settles(list: &[&str]) -> Vec<String> {
    let text = |op: &&str| op.replace('#', ID).replace("HOUR", &hour());
    list.iter().map(text).collect()
}

#[test]
fn c1_gateway_writes_and_hints() {
    let mut world = gateway();
    world.asks(1, creation("etl"));
    let write = settles(&["absent settled/HOUR/#", "create call/#"]);
    assert_eq!(world.written(&layout().call(&call_id(1))), [write]);
    assert_eq!(world.call(1), Some(CallState::Open));
    let hint = Message::CallHint { call: call_id(1) };
    assert!(world.sent.contains(&(s(1), hint)));
    assert_eq!(world.answer_to(1), None, "nobody decided it yet");
}

#[test]
fn c1_hint_replaces_lost_event() {
    let mut world = World::member(1, &[1, 2], 1);
    world.watched = false;
    world.others_call(1, creation("etl"));
    world.says(&s(2), Message::CallHint { call: call_id(1) });
    assert!(matches!(world.call(1), Some(CallState::Accepted { .. })));
}

#[test]
fn c1_holder_rereads_with_store_heartbeat() {
    let mut world = World::member(1, &[1, 2], 1);
    world.watched = false;
    world.others_call(1, creation("etl"));
    world.pass(ms(2_050));
    assert!(matches!(world.call(1), Some(CallState::Accepted { .. })));
}

/// C2: accepted in the transaction that writes its intents and names its object, under the fence.
#[test]
fn c2_acceptance_writes_intent_atomically() {
    let mut world = World::holder();
    world.asks(1, creation("etl"));
    let accept = ops(&[
        "check singleton@0",
        "create context-name/etl",
        "create context/#",
        "create owner/#",
        "create life/#",
        "put call/#@0",
    ]);
    assert_eq!(world.written(&layout().context(&context_id(1))), [accept]);
    assert_eq!(world.launches(), [1]);
    let context = world.context(1).unwrap();
    assert_eq!(context.intent.unwrap().number.0, 1);
    assert_eq!(world.answer_to(1), None);
}

#[test]
fn c2_creation_settles_when_context_runs() {
    let mut world = World::holder();
    world.asks(1, creation("etl"));
    world.driver_takes(1);
    world.forget();
    world.driver_is_ready(1);
    let settle = settles(&[
        "check singleton@0",
        "check owner/#@1",
        "put context/#@0",
        "delete call/#@1",
        "create settled/HOUR/#",
    ]);
    assert_eq!(world.written(&layout().context(&context_id(1))), [settle]);
    let outcome = CallOutcome::ContextCreated {
        context: context_id(1),
    };
    assert_eq!(world.answer_to(1), Some(&Answer::Call(outcome.clone())));
    assert_eq!((world.call(1), world.settled(1)), (None, Some(outcome)));
}

/// C2, W3: a refusal is settled at once, and guarded by everything that it rests on.
#[test]
fn c2_refused_creation_guards_its_causes() {
    let mut world = World::with_context();
    world.others_call(2, creation("etl"));
    let refusal = &world.written(&layout().call(&call_id(2)))[0];
    let guards = ops(&[
        "check singleton@0",
        "check context-name/etl@0",
        "check context/#@1",
    ]);
    assert_eq!(refusal[..3], guards);
    assert_eq!(world.settled(2), Some(CallOutcome::ContextExists));
}

#[test]
fn c2_refused_deletion_guards_absent_name() {
    let mut world = World::holder();
    world.others_call(1, deletion("etl"));
    let refusal = settles(&[
        "check singleton@0",
        "absent context-name/etl",
        "delete call/#@0",
        "create settled/HOUR/#",
    ]);
    assert_eq!(world.written(&layout().call(&call_id(1))), [refusal]);
    assert_eq!(world.settled(1), Some(CallOutcome::ContextNotFound));
}

/// W3: the context that the refusal rests on ended meanwhile.
#[test]
fn w3_outdated_refusal_is_void() {
    let mut world = World::with_context();
    world.hold(layout().call(&call_id(2)));
    world.others_call(2, creation("etl"));
    world.watched = false;
    let orderly = true;
    world.driver_says(
        1,
        DriverPhase::Ended {
            orderly,
            error: None,
        },
    );
    world.watched = true;
    let status = layout().life(&context_id(1));
    world.handle(Input::StoreChanged(Change::Record(status)));
    assert_eq!(world.ended(1).unwrap().state, ContextState::Finished);
    world.let_go(StoreResponse::Commit);
    world.pass(ms(500));
    assert!(
        matches!(world.call(2), Some(CallState::Accepted { .. })),
        "decided again"
    );
}

/// W3, the other way round: a name that was absent has been created meanwhile.
#[test]
fn w3_new_name_voids_refused_deletion() {
    let mut world = World::holder();
    world.hold(layout().call(&call_id(1)));
    world.others_call(1, deletion("etl"));
    assert_eq!(world.held().len(), 1);
    let name = crate::records::context::NameRecord {
        context: context_id(9),
        rest: Default::default(),
    };
    let key = layout().context_name("etl");
    world.other(|write| write.create(key, crate::store::encode(&name)));
    world.let_go(StoreResponse::Commit);
    assert_eq!(
        (world.call(1), world.settled(1)),
        (Some(CallState::Open), None)
    );
}

/// Each refusal carries its own guards, so calls for one name do not queue behind a slow store.
#[test]
fn c2_refusals_run_concurrently() {
    let mut world = World::holder();
    for number in 1..=3 {
        world.hold(layout().call(&call_id(number)));
        world.others_call(number, deletion("etl"));
    }
    assert_eq!(world.held().len(), 3);
}

#[test]
fn c2_name_change_delays_later_calls() {
    let mut world = World::holder();
    world.hold(layout().call(&call_id(1)));
    world.others_call(1, creation("etl"));
    world.hold(layout().call(&call_id(2)));
    world.others_call(2, creation("etl"));
    world.others_call(3, creation("other"));
    assert_eq!(world.held().len(), 1);
    assert!(matches!(world.call(3), Some(CallState::Accepted { .. })));
    world.let_go(StoreResponse::Commit);
    assert!(matches!(world.call(1), Some(CallState::Accepted { .. })));
    assert_eq!(world.settled(2), Some(CallOutcome::ContextExists));
}

#[test]
fn c2_new_holder_resumes_accepted() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.asks(1, creation("etl"));
    // The old holder accepted it, and its driver is ready; then the singleton moves here.
    let mut old = World::holder();
    old.asks(1, creation("etl"));
    let accepted: Vec<_> = old
        .store
        .records()
        .filter(|(key, _)| key.as_str().contains(ID) || key.as_str().contains("context-name"))
        .map(|(key, stored)| (key.clone(), stored.value.clone()))
        .collect();
    let call = layout().call(&call_id(1));
    world.other(|mut write| {
        for (key, value) in accepted {
            write = if key == call {
                write.put_any(key, value)
            } else {
                write.create(key, value)
            };
        }
        write
    });
    world.driver_takes(1);
    world.driver_is_ready(1);
    assert_eq!(world.answer_to(1), None);
    world.takes_singleton(&s(2));
    let outcome = CallOutcome::ContextCreated {
        context: context_id(1),
    };
    assert_eq!(world.answer_to(1), Some(&Answer::Call(outcome)));
}

/// C3: the name goes with the context's own transactions.
#[test]
fn c3_live_context_holds_its_name() {
    let mut world = World::with_context();
    assert_eq!(world.keys_with("context-name/"), ["c/one/context-name/etl"]);
    world.asks(2, deletion("etl"));
    assert_eq!(
        world.keys_with("context-name/").len(),
        1,
        "it stops, and holds its name"
    );
    world.driver_says(
        1,
        DriverPhase::Ended {
            orderly: true,
            error: None,
        },
    );
    assert_eq!(world.keys_with("context-name/"), [""; 0]);
    let outcome = CallOutcome::ContextStopped {
        context: context_id(1),
    };
    assert_eq!(world.answer_to(2), Some(&Answer::Call(outcome)));
    world.asks(3, creation("etl"));
    assert_eq!(world.keys_with("context-name/").len(), 1);
}

/// C2, W3: the stop is guarded by the owner record of its driver, the answer by the stopping
/// context.
#[test]
fn c2_second_deletion_reports_progress() {
    let mut world = World::with_context();
    world.others_call(2, deletion("etl"));
    let stop = [
        "check singleton@0",
        "check owner/#@1",
        "put context/#@1",
        "put call/018e2b1c-5f00-7000-8000-000000000002@0",
    ];
    assert_eq!(
        world.written(&layout().context(&context_id(1))),
        [ops(&stop)]
    );
    world.others_call(3, deletion("etl"));
    let answer = &world.written(&layout().call(&call_id(3)))[0];
    assert_eq!(
        answer[..2],
        ops(&["check singleton@0", "check context/#@2"])
    );
    let outcome = CallOutcome::StopInProgress {
        context: context_id(1),
    };
    assert_eq!(world.settled(3), Some(outcome));
}

fn key_of(world: &World) -> Option<KeyRecord> {
    world
        .get(&layout().idempotency("ab1"))
        .map(|record| record.value)
}

#[test]
fn c5_success_keeps_key() {
    let mut world = World::holder();
    world.asks_with(1, creation("etl"), key("ab1", "body"), secs(30));
    assert_eq!(key_of(&world).unwrap().request, "body");
    world.driver_takes(1);
    world.driver_is_ready(1);
    assert!(key_of(&world).is_some());
    world.asks_with(2, creation("etl"), key("ab1", "body"), secs(30));
    assert_eq!(
        world.answer_to(2),
        world.answer_to(1),
        "the same call, asked again"
    );
    assert_eq!((world.call(2), world.settled(2)), (None, None));
}

#[test]
fn c5_other_body_is_refused() {
    let mut world = World::holder();
    world.asks_with(1, creation("etl"), key("ab1", "body"), secs(30));
    world.asks_with(2, creation("etl"), key("ab1", "other"), secs(30));
    assert_eq!(world.answer_to(2), Some(&Answer::KeyMismatch));
    assert_eq!(world.call(2), None);
}

#[test]
fn c5_refusal_and_expiry_delete_key() {
    let mut world = World::holder();
    world.asks_with(1, deletion("etl"), key("ab1", "body"), secs(30));
    assert_eq!(
        world.answer_to(1),
        Some(&Answer::Call(CallOutcome::ContextNotFound))
    );
    assert_eq!(key_of(&world), None);
    let mut world = gateway();
    world.asks_with(1, deletion("etl"), key("ab1", "body"), secs(30));
    assert!(key_of(&world).is_some());
    world.pass(secs(31));
    assert_eq!(key_of(&world), None);
}

/// C5: a key that was cleaned up does not keep its call from being settled.
#[test]
fn c5_settles_despite_missing_key() {
    let mut world = World::holder();
    world.hold(layout().context_name("etl"));
    world.hold(layout().settled(&call_id(1)));
    world.asks_with(1, deletion("etl"), key("ab1", "body"), secs(30));
    world.other(|write| write.delete_any(layout().idempotency("ab1")));
    world.let_go(StoreResponse::Commit);
    world.pass(ms(500));
    assert_eq!(world.settled(1), Some(CallOutcome::ContextNotFound));
}

/// When its context ended, the call was still known as open, so nothing else would ever settle it.
#[test]
fn c2_settles_despite_missing_context() {
    let mut world = World::holder();
    let context = context_id(7);
    let until = world.stamp();
    let accepted = CallState::Accepted {
        context: context.clone(),
        until,
    };
    world.others_call_is(1, deletion("etl"), accepted);
    world.pass(ms(500));
    assert_eq!(
        world.settled(1),
        Some(CallOutcome::ContextStopped { context })
    );
}

#[test]
fn c6_full_gateway_refuses_without_writing() {
    let mut config = config();
    config.limits.held_max = 2;
    let mut world = World::member_with(2, &[1, 2], 1, config);
    world.asks(1, creation("a"));
    world.asks(2, creation("b"));
    world.forget();
    world.asks(3, creation("c"));
    let limit = "2 requests held by this server".to_owned();
    assert_eq!(world.answer_to(3), Some(&Answer::TooMany { limit }));
    assert_eq!(world.commits, []);
    let request = RequestId(1);
    world.handle(Input::Command(Command::Forget { request }));
    // The abandoned call is still open, which keeps out creations only.
    world.asks(5, creation("e"));
    assert!(matches!(world.answer_to(5), Some(Answer::TooMany { .. })));
    world.asks(4, deletion("d"));
    assert_eq!(
        (world.answer_to(4), world.call(4)),
        (None, Some(CallState::Open))
    );
}

/// C1: `call/` is limited; calls beyond the limit are settled at once.
#[test]
fn c1_cluster_limit_refuses_calls() {
    let mut config = config();
    config.limits.calls_max = 2;
    let mut world = World::member_with(1, &[1], 1, config);
    for n in 1..=3 {
        world.asks(n, creation(&format!("etl-{n}")));
    }
    let limit = "2 open calls".to_owned();
    assert_eq!(
        world.answer_to(3),
        Some(&Answer::Call(CallOutcome::TooMany { limit }))
    );
    assert_eq!((world.answer_to(1), world.answer_to(2)), (None, None));
}

/// Another release had a higher limit.
#[test]
fn c1_new_holder_refuses_only_excess() {
    let mut config = config();
    config.limits.calls_max = 2;
    let mut world = World::member_with(2, &[1, 2], 1, config);
    for n in 1..=3 {
        world.others_call(n, creation(&format!("etl-{n}")));
    }
    world.takes_singleton(&s(2));
    world.pass(ms(100));
    let refused =
        (1..=3).filter(|n| matches!(world.settled(*n), Some(CallOutcome::TooMany { .. })));
    assert_eq!(refused.count(), 1);
}

#[test]
fn c2_context_limit_refuses_creation() {
    let mut config = config();
    config.limits.contexts_max = 1;
    let mut world = World::member_with(1, &[1], 1, config).runs_context();
    world.asks(2, creation("other"));
    let limit = "1 live contexts".to_owned();
    assert_eq!(
        world.answer_to(2),
        Some(&Answer::Call(CallOutcome::TooMany { limit }))
    );
}

/// Two concurrent creations do not exceed the limit either.
#[test]
fn c2_creation_in_flight_counts() {
    let mut config = config();
    config.limits.contexts_max = 1;
    let mut world = World::member_with(1, &[1], 1, config);
    world.hold(layout().context(&context_id(1)));
    world.asks(1, creation("one"));
    world.asks(2, creation("other"));
    let limit = "1 live contexts".to_owned();
    assert_eq!(
        world.answer_to(2),
        Some(&Answer::Call(CallOutcome::TooMany { limit }))
    );
}
