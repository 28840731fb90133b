//! Fields of a newer release survive every write of this one (rule W7), for each record that a
//! server rewrites or moves, and each way in which it does. `cluster` to `split` are rewritten in
//! place; a call, a context and a job also move when they end. Idempotency keys, names of live
//! contexts and `job-context` records are only created and removed. The driver's writes (`owner`,
//! `life`, `job`) are tested with the driver. `binary` is not written by core: the HTTP layer
//! changes the record that it read.

use super::fixtures::{call_id, context_id, creation, deletion, job_id, job_key};
use super::world::{World, cluster, config, layout, ms, reincarnated, s, secs};
use crate::identity::Identity;
use crate::input::{Command, Input, LinkEvent, RequestId};
use crate::records::context::DriverPhase;
use crate::records::job::JobState;
use crate::records::layout::cluster_key;
use crate::store::key::Key;
use crate::store::model::StoreModel;
use crate::store::transaction::{Transaction, TransactionId};

impl World {
    /// A newer release adds a field of its own to a record.
    pub(super) fn newer(&mut self, key: Key) {
        let text = self.get_text(&key).unwrap();
        self.other(|write| write.put_any(key, with_newer(&text).into()));
    }

    /// Whether the field of the newer release is there.
    pub(super) fn has_newer(&self, key: &Key) -> bool {
        self.get_text(key).is_some_and(|text| is_newer(&text))
    }
}

fn with_newer(record: &str) -> String {
    record.replacen('{', r#"{"newer":[1],"#, 1)
}

/// Whether the text of a record has the field.
pub(super) fn is_newer(record: &str) -> bool {
    let fields: Result<serde_json::Map<_, _>, _> = serde_json::from_str(record);
    fields.is_ok_and(|fields| fields.get("newer") == Some(&serde_json::json!([1])))
}

/// A server that starts on a cluster of which all records have the field.
fn started(me: &Identity, members: &[u16], holder: u16) -> World {
    let mut store = StoreModel::new();
    cluster(&mut store, 3, members, &s(holder));
    let mut all = Transaction::new(TransactionId("newer".into()));
    for (key, stored) in store.records() {
        all = all.put_any(key.clone(), with_newer(&stored.value).into());
    }
    store.commit(&all, crate::time::Stamp(1_001));
    let mut world = World::start(me, store, config());
    world.holder_writes_heartbeats = false;
    world.run();
    world
}

fn member(n: u16, members: &[u16]) -> World {
    let mut world = started(&s(n), members, 1);
    for other in members.iter().filter(|other| **other != n) {
        world.meets(&s(*other));
    }
    world.pass(secs(1));
    world
}

#[test]
fn w7_kept_in_cluster_records() {
    type Story = fn() -> World;
    let l = layout();
    let cluster = cluster_key();
    let singleton = l.singleton();
    let heartbeat = l.pulse();
    let stories: [(&str, Story, &[&Key]); 7] = [
        ("a store heartbeat", || member(1, &[1, 2]), &[&heartbeat]),
        ("an admission", admits, &[&cluster]),
        ("a hand-over", leaves, &[&cluster, &singleton, &heartbeat]),
        ("a claim by proof", claims, &[&singleton, &heartbeat]),
        (
            "a challenge",
            challenges,
            &[&l.challenge(), &singleton, &heartbeat],
        ),
        (
            "a split",
            splits,
            &[&cluster, &singleton, &heartbeat, &l.split()],
        ),
        (
            "a rebootstrap",
            rebootstraps,
            &[&cluster, &singleton, &heartbeat],
        ),
    ];
    for (what, story, rewritten) in stories {
        let world = story();
        for key in rewritten {
            let texts = world
                .commits
                .iter()
                .flat_map(|(transaction, _)| &transaction.operations);
            let written = texts.filter(|operation| {
                operation.key() == *key
                    && !matches!(
                        operation,
                        crate::store::transaction::Operation::Check { .. }
                    )
            });
            assert!(written.count() > 0, "{what} does not write {key}");
            assert!(world.has_newer(key), "{what} writes {key}");
        }
    }
}

fn admits() -> World {
    let mut world = member(1, &[1, 2]);
    world.meets(&s(3));
    let generation = world.roster().unwrap().generation;
    let version = String::new();
    world.says(
        &s(3),
        crate::wire::Message::Join {
            generation,
            version,
        },
    );
    world.pass(secs(1));
    assert_eq!(world.members(), [s(1), s(2), s(3)]);
    world
}

fn leaves() -> World {
    let mut world = member(1, &[1, 2]);
    world.handle(Input::Command(Command::Leave));
    world.pass(secs(3));
    assert_eq!(world.singleton().holder, s(2));
    world
}

fn claims() -> World {
    let mut world = member(2, &[1, 2, 3]);
    world.handle(Input::Link(LinkEvent::Up {
        peer: reincarnated(1),
    }));
    assert_eq!(world.singleton().holder, s(2));
    world
}

fn challenges() -> World {
    let mut world = member(2, &[1, 2, 3]);
    world.silence(&s(1));
    world.pass(secs(2));
    assert_eq!(world.singleton().holder, s(2));
    world
}

/// The holder is oldest and alone: its side announces, and takes the singleton with the roster.
fn splits() -> World {
    let mut world = member(2, &[1, 2]);
    world.hold(layout().challenge());
    world.silence(&s(1));
    world.pass(secs(30));
    assert_eq!(
        (world.members(), world.singleton().holder),
        (vec![s(2)], s(2))
    );
    world
}

fn rebootstraps() -> World {
    let mut world = started(&reincarnated(1), &[2, 3], 2);
    world.pass(secs(28));
    assert_eq!(world.singleton().holder, reincarnated(1));
    world
}

#[test]
fn w7_kept_through_context_lifecycle() {
    let l = layout();
    let mut world = World::holder();
    world.hold(l.context(&context_id(1)));
    world.others_call(1, creation("etl"));
    // It came between the decision and its commit, so the call is decided again.
    world.newer(l.call(&call_id(1)));
    world.let_go(super::world::StoreResponse::Commit);
    world.pass(secs(3));
    assert!(world.has_newer(&l.call(&call_id(1))), "accepted");
    for key in [
        l.context(&context_id(1)),
        l.owner(&context_id(1)),
        l.life(&context_id(1)),
    ] {
        world.newer(key);
    }
    world.driver_takes(1);
    world.driver_is_linked(1);
    world.driver_is_ready(1);
    assert!(world.has_newer(&l.context(&context_id(1))), "running");
    assert!(world.has_newer(&l.settled(&call_id(1))), "settled");
    world.others_call(2, deletion("etl"));
    assert!(world.has_newer(&l.context(&context_id(1))), "stopping");
    world.newer(l.context(&context_id(1)));
    world.hold(l.ended(&context_id(1)));
    let orderly = true;
    world.driver_says(
        1,
        DriverPhase::Ended {
            orderly,
            error: None,
        },
    );
    assert!(
        world.has_newer(&l.owner(&context_id(1))),
        "the owner is cleared"
    );
    assert!(
        world.has_newer(&l.context(&context_id(1))),
        "the attempt has ended"
    );
    world.let_go(super::world::StoreResponse::Commit);
    assert!(world.has_newer(&l.ended(&context_id(1))), "ended");
}

#[test]
fn w7_kept_in_last_name() {
    let last = layout().last_context("etl");
    let mut world = World::with_context();
    let ended = |world: &mut World, n: u64| {
        let orderly = false;
        world.driver_says(
            n,
            DriverPhase::Ended {
                orderly,
                error: None,
            },
        );
        assert!(world.ended(n).is_some());
    };
    ended(&mut world, 1);
    world.newer(last.clone());
    world.asks(2, creation("etl"));
    world.driver_takes(2);
    world.driver_is_ready(2);
    ended(&mut world, 2);
    assert!(world.has_newer(&last));
    assert!(
        world
            .get_text(&last)
            .unwrap()
            .contains(context_id(2).as_str())
    );
}

#[test]
fn w7_kept_in_expired_call() {
    let mut world = super::fixtures::gateway();
    world.asks(1, creation("etl"));
    world.newer(layout().call(&call_id(1)));
    world.pass(secs(32));
    assert!(world.has_newer(&layout().settled(&call_id(1))));
}

#[test]
fn w7_kept_in_rewritten_jobs() {
    let mut world = World::with_context();
    for (n, state) in [
        (1, JobState::Running),
        (2, JobState::Submitted),
        (3, JobState::Running),
    ] {
        world.puts_job(n, state);
        world.newer(job_key(n));
    }
    let request = RequestId(9);
    let job = job_id(3);
    world.handle(Input::Command(Command::KillJob { request, job }));
    assert!(world.live_job(3).unwrap().kill && world.has_newer(&job_key(3)));
    let orderly = false;
    world.driver_says(
        1,
        DriverPhase::Ended {
            orderly,
            error: None,
        },
    );
    world.pass(ms(500));
    assert!(
        world.has_newer(&layout().done(&job_id(1))),
        "its attempt ended"
    );
    assert!(world.has_newer(&job_key(2)), "refused in place");
    assert!(world.has_newer(&layout().done(&job_id(3))));
}
