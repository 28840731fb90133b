//! How records are written: fences, guards, unknown outcomes, intents, limits, records that cannot
//! be read (rules W2 to W7; B1, B2). Each rule's own guards are tested where the rule is; unknown
//! fields in `unknown_fields`.

use super::fixtures::{call_id, context_id, creation, deletion, job, job_key};
use super::store::text;
use super::world::{StoreResponse, World, layout, ms, s, secs};
use crate::input::{Input, LinkEvent};
use crate::output::Effect;
use crate::records::call::{CallOperation, CallState};
use crate::records::cluster::Generation;
use crate::records::context::{ContextState, DriverPhase};
use crate::records::job::{BinaryType, ClassPathEntry, JobError, JobState, Payload};
use crate::records::layout::cluster_key;
use crate::records::singleton::{ChallengeRecord, SplitRecord};
use crate::store::transaction::{Change, TRANSACTION_BYTES_MAX, Transaction, TransactionId};
use crate::time::Stamp;

/// W2: from a creation to its end, every write of the holder carries the fence on the singleton.
#[test]
fn w2_every_decision_is_fenced() {
    let mut world = World::with_context();
    world.puts_job(1, JobState::Running);
    world.asks(2, deletion("etl"));
    world.others_call(3, deletion("none"));
    world.driver_says(
        1,
        DriverPhase::Ended {
            orderly: true,
            error: None,
        },
    );
    world.pass(secs(3));
    let gateways = [layout().call(&call_id(2))];
    let all = world.commits.iter().map(|(transaction, _)| transaction);
    let created = |key: &crate::store::key::Key| gateways.contains(key);
    let decided: Vec<_> = all
        .filter(|transaction| {
            let first = transaction.operations.last().unwrap();
            !(created(first.key()) && transaction.operations.len() == 2)
        })
        .map(text)
        .collect();
    assert!(decided.len() > 5, "{decided:?}");
    for ops in decided {
        assert_eq!(ops[0], "check singleton@0", "{ops:?}");
    }
}

/// W3: `owner` and `life` are cleared in place, and deleted only with their context.
#[test]
fn w3_context_records_are_deleted_together() {
    let mut world = World::with_context();
    world.puts_job(1, JobState::Running);
    world.driver_says(
        1,
        DriverPhase::Ended {
            orderly: false,
            error: None,
        },
    );
    for (transaction, _) in &world.commits {
        let transaction = text(transaction);
        let deletes = |what: &str| {
            transaction
                .iter()
                .any(|op| op.starts_with(&format!("delete {what}/")))
        };
        assert_eq!(deletes("owner"), deletes("context"), "{transaction:?}");
        assert_eq!(deletes("life"), deletes("context"), "{transaction:?}");
    }
    assert_eq!(world.ended(1).unwrap().state, ContextState::Killed);
}

/// W3: a guard on a deletable record (the name, whose versions start over) goes with one on its
/// context: the same name, made again by another context, is not the one that was seen.
#[test]
fn w3_recreated_name_fails_guard() {
    let mut world = World::with_context();
    world.hold(layout().call(&call_id(2)));
    world.others_call(2, creation("etl"));
    world.watched = false;
    world.other(|write| {
        write
            .delete_any(layout().context_name("etl"))
            .delete_any(layout().context(&context_id(1)))
    });
    let name = crate::records::context::NameRecord {
        context: context_id(8),
        rest: Default::default(),
    };
    let key = layout().context_name("etl");
    world.other(|write| write.create(key, crate::store::encode(&name)));
    world.answer_held(StoreResponse::Commit);
    assert_eq!(
        world.settled(2),
        None,
        "the name is there, in the version seen; its context is not"
    );
}

/// W4: an acceptance whose answer was lost is found by reading, and launched once.
#[test]
fn w4_lost_acceptance_response_launches_once() {
    let mut world = World::holder();
    world.hold(layout().context(&context_id(1)));
    world.asks(1, creation("etl"));
    assert_eq!(world.launches(), [0; 0]);
    world.let_go(StoreResponse::Lost);
    world.pass(secs(5));
    assert_eq!(world.launches(), [1]);
    assert_eq!(world.written(&layout().context(&context_id(1))).len(), 1);
}

#[test]
fn w4_uncommitted_acceptance_is_decided_again() {
    for response in [
        StoreResponse::Unknown,
        StoreResponse::NotSent,
        StoreResponse::Refuse(1),
    ] {
        let mut world = World::holder();
        world.hold(layout().context(&context_id(1)));
        world.asks(1, creation("etl"));
        world.let_go(response);
        world.pass(ms(500));
        assert_eq!(world.launches(), [1], "{response:?}");
        assert_eq!(
            world.written(&layout().context(&context_id(1))).len(),
            2,
            "{response:?}"
        );
    }
}

/// W4: the first attempt comes late, after the second: one context, one launch.
#[test]
fn w4_late_transaction_repeats_nothing() {
    let mut world = World::holder();
    world.hold(layout().context(&context_id(1)));
    world.asks(1, creation("etl"));
    let late = world.commits.last().unwrap().0.clone();
    world.let_go(StoreResponse::Unknown);
    world.pass(ms(500));
    let before = world.context(1);
    let (outcome, changed) = world.store.commit(&late, world.stamp());
    assert!(changed.is_empty(), "{outcome:?}");
    assert_eq!((world.context(1), world.launches()), (before, vec![1]));
}

/// W4: the gateway's own record, written by an attempt whose answer was lost.
#[test]
fn w4_lost_call_response_writes_once() {
    let mut world = super::fixtures::gateway();
    world.hold(layout().call(&call_id(1)));
    world.asks(1, creation("etl"));
    world.let_go(StoreResponse::Lost);
    world.pass(secs(3));
    assert_eq!(world.call(1), Some(CallState::Open));
    assert_eq!(world.written(&layout().call(&call_id(1))).len(), 1);
    let mut world = super::fixtures::gateway();
    world.hold(layout().call(&call_id(1)));
    world.asks(1, creation("etl"));
    world.let_go(StoreResponse::Unknown);
    world.pass(secs(3));
    assert_eq!(world.call(1), Some(CallState::Open));
    assert_eq!(world.written(&layout().call(&call_id(1))).len(), 2);
}

/// W5: intent before effect; the number travels in the effect.
#[test]
fn w5_intent_precedes_launch() {
    let mut world = World::holder();
    world.hold(layout().context(&context_id(1)));
    world.asks(1, creation("etl"));
    world.pass(secs(1));
    assert_eq!(world.effects, []);
    world.let_go(StoreResponse::Commit);
    let launched = world.effects.iter().any(|effect| {
        matches!(effect, Effect::Launch { context, intent }
            if intent.0 == 1 && context.intent.as_ref().unwrap().number == *intent)
    });
    assert!(launched);
}

/// W5: every intent has a higher number than all before it, ended attempts included.
#[test]
fn w5_intent_numbers_only_rise() {
    let mut world = World::with_context();
    world.asks(2, deletion("etl"));
    assert_eq!(world.context(1).unwrap().intent.unwrap().number.0, 2);
    world.hold(layout().ended(&context_id(1)));
    world.driver_says(
        1,
        DriverPhase::Ended {
            orderly: true,
            error: None,
        },
    );
    assert_eq!(world.owner(1).intent.0, 3);
}

/// W6: no transaction exceeds the size limit, however many jobs of the largest size end.
#[test]
fn w6_large_jobs_fit_transactions() {
    let mut world = World::with_context();
    for n in 1..=20 {
        world.puts_job(n, JobState::Running);
        let mut large = job(n, JobState::Running);
        large.config = Payload::Inline("\"".repeat(crate::records::job::INLINE_BYTES_MAX));
        world.puts(job_key(n), &large);
    }
    world.driver_says(
        1,
        DriverPhase::Ended {
            orderly: false,
            error: None,
        },
    );
    assert_eq!(world.ended(1).unwrap().state, ContextState::Killed);
    for n in 1..=20 {
        assert_eq!(world.done_job(n).unwrap().state, JobState::Error);
    }
    let largest = world
        .commits
        .iter()
        .map(|(transaction, _)| transaction.encoded_bytes())
        .max();
    assert!(largest.unwrap() <= TRANSACTION_BYTES_MAX);
}

/// W7: a record that cannot be read is reported by its key, and left as it is.
#[test]
fn w7_damaged_record_is_only_reported() {
    let mut world = World::with_context();
    let damaged = layout().call(&call_id(5));
    world.other(|write| write.create(damaged.clone(), "{".into()));
    let named = |event: &crate::output::ClusterEvent| matches!(event, crate::output::ClusterEvent::Warning { text } if text.contains(damaged.as_str()));
    world.pass(secs(20));
    assert_eq!(world.events.iter().filter(|event| named(event)).count(), 1);
    world.asks(6, creation("other"));
    assert!(matches!(world.call(6), Some(CallState::Accepted { .. })));
}

/// W7: an unreadable record causes no busy loop, and nothing is decided without it.
#[test]
fn w7_damaged_cluster_records_block_decisions() {
    let mut store = crate::store::model::StoreModel::new();
    super::world::cluster(&mut store, 3, &[1, 2], &s(1));
    let mut world = World::start(&s(2), store, super::world::config());
    let split = layout().split();
    let challenge = layout().challenge();
    world.other(|write| {
        write
            .put_any(split.clone(), "{".into())
            .put_any(challenge.clone(), "{".into())
    });
    world.run();
    world.meets(&s(1));
    world.pass(secs(1));
    world.silence(&s(1));
    world.forget();
    world.pass(secs(40));
    assert_eq!(world.commits, []);
    world.puts(split, &SplitRecord::default());
    world.puts(challenge, &ChallengeRecord::default());
    world.pass(secs(5));
    assert_eq!(
        (world.members(), world.singleton().holder),
        (vec![s(2)], s(2))
    );
}

/// A starting server reads it again, with pauses.
#[test]
fn w7_damaged_cluster_is_read_again() {
    let mut store = crate::store::model::StoreModel::new();
    super::world::cluster(&mut store, 3, &[1, 2], &s(1));
    let whole = store.get(&cluster_key()).unwrap().value.clone();
    let damages = Transaction::new(TransactionId("x".into())).put_any(cluster_key(), "{".into());
    store.commit(&damages, Stamp(1));
    let mut world = World::start(&s(3), store, super::world::config());
    world.run();
    world.other(|write| write.put_any(cluster_key(), whole));
    world.pass(secs(1));
    assert_eq!(world.server.view(world.now).generation, Generation(3));
}

/// B1: watches may be lost; after every reconnect everything is read again.
#[test]
fn b1_reconnect_rereads_everything() {
    let mut world = World::member(1, &[1, 2], 1);
    world.watched = false;
    world.others_call(1, creation("etl"));
    world.writes_roster(&[s(1), s(2), s(3)]);
    world.handle(Input::StoreChanged(Change::Everything));
    assert_eq!(world.server.view(world.now).generation.0, 4);
    assert!(matches!(world.call(1), Some(CallState::Accepted { .. })));
}

/// B1: an event that arrives during a read triggers one more read.
#[test]
fn b1_change_during_read_is_read() {
    let mut world = World::member(1, &[1, 2], 1);
    world.slow_reads = true;
    world.handle(Input::StoreChanged(Change::Record(cluster_key())));
    world.writes_roster(&[s(1), s(2), s(3)]);
    world.release_reads();
    assert_eq!(world.server.view(world.now).generation.0, 4);
}

/// An unavailable store is not flooded, however much work is pending.
#[test]
fn w4_unavailable_store_gets_back_off() {
    let mut world = World::member(1, &[1, 2, 3], 1).runs_context();
    world.asks(2, creation("other"));
    world.others_call(3, creation("third"));
    world.puts_job(1, JobState::Running);
    world.hold(layout().call(&call_id(4)));
    world.others_call(4, deletion("none"));
    world.store_unavailable = true;
    world.let_go(StoreResponse::NotSent);
    world.driver_is_gone();
    world.verified(1, crate::input::Verdict::Dead);
    world.asks(5, deletion("etl"));
    world.handle(Input::Link(LinkEvent::Down { peer: s(2) }));
    world.forget();
    world.pass(secs(10));
    let calls = world.commits.len() + world.queries.len();
    assert!(calls < 1_000, "{calls} store calls in 10 s");
    world.store_unavailable = false;
    world.pass(secs(2));
    assert_eq!(world.ended(1).unwrap().state, ContextState::Killed);
}

/// W6: one job's input may fill a transaction, so that its end would not fit with anything added.
#[test]
fn w6_oversized_job_end_drops_fields() {
    let mut world = World::with_context();
    for (n, entries) in [(1, 60), (2, 60), (3, 60), (4, 242)] {
        let mut large = job(n, JobState::Running);
        let entry = |index: u32| ClassPathEntry {
            name: format!("{index:01000}"),
            binary_type: BinaryType::Uri,
            hash: None,
        };
        large.class_path = (0..entries).map(entry).collect();
        world.puts_job(n, JobState::Running);
        world.puts(job_key(n), &large);
    }
    let error = JobError {
        stack: "x".repeat(16_000),
        ..JobError::new("E", "the engine died")
    };
    let ended = DriverPhase::Ended {
        orderly: false,
        error: Some(error),
    };
    world.driver_says(1, ended);
    assert_eq!(world.ended(1).unwrap().state, ContextState::Killed);
    for n in 1..=4 {
        assert_eq!(world.done_job(n).unwrap().state, JobState::Error);
    }
    assert_eq!(world.done_job(1).unwrap().class_path.len(), 60);
}

/// W6: a context's settings are in its record and in that of its creation, and its error is too.
#[test]
fn w6_large_settings_and_long_error() {
    let mut world = World::holder();
    let settings = format!("\"{}\"", "s".repeat(120_000));
    let operation = CallOperation::CreateContext {
        name: "etl".into(),
        settings,
        adhoc: false,
    };
    world.asks(1, operation);
    world.driver_takes(1);
    let error = JobError {
        stack: "x".repeat(16_000),
        ..JobError::new("E", "the engine does not start")
    };
    let ended = DriverPhase::Ended {
        orderly: false,
        error: Some(error),
    };
    world.driver_says(1, ended);
    let context = world.ended(1).unwrap();
    assert_eq!(context.error.unwrap().message, "the engine does not start");
}
