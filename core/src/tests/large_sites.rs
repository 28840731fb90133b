//! The holder of many contexts: what it reads before it decides, and at rest (rules S9, S10).

use super::fixtures::{context_id, creation, deletion, driver, is_running};
use super::world::{World, config, layout, ms, s, secs};
use crate::identity::{Address, Identity, Incarnation};
use crate::input::{Input, LinkEvent};
use crate::output::Effect;
use crate::records::Rest;
use crate::records::call::{CallOperation, CallOutcome, CallState};
use crate::records::context::{ContextState, DriverPhase, IntentNumber, LifeRecord, NameRecord};
use crate::store::encode;
use crate::store::transaction::{Change, Query, Transaction, TransactionId};
use crate::wire::Message;
use std::collections::BTreeSet;

/// The number of an operation that no context of a site has.
const CALL: u64 = 100_000;

/// Server 2, which is not the holder yet, and the running contexts `c1` to `c<count>`.
fn site(count: u64, contexts_max: usize, settings: &str) -> World {
    let model = World::with_context();
    let mut context = model.context(1).unwrap();
    let owner = encode(&model.owner(1));
    let status = model.get::<LifeRecord>(&layout().life(&context.id));
    let status = encode(&status.unwrap().value);
    let mut config = config();
    config.limits.contexts_max = contexts_max;
    let mut world = World::member_with(2, &[1, 2], 1, config);
    let layout = layout();
    context.settings = settings.into();
    for n in 1..=count {
        (context.id, context.name) = (context_id(n), format!("c{n}"));
        let name = NameRecord {
            context: context_id(n),
            rest: Rest::new(),
        };
        let write = Transaction::new(TransactionId(format!("site{n}")))
            .create(layout.context_name(&context.name), encode(&name))
            .create(layout.context(&context.id), encode(&context))
            .create(layout.owner(&context.id), owner.clone())
            .create(layout.life(&context.id), status.clone());
        world.store.commit(&write, world.stamp());
    }
    // All name the same driver, so that all are connected.
    world.driver_is_linked(1);
    world
}

fn records_read(world: &World) -> usize {
    let found = |query: &Query| world.store.read(query, world.stamp()).records.len();
    world.queries.iter().map(found).sum()
}

/// Takes the singleton with this operation waiting. Returns the store operations that have ended
/// when it is decided, its own commit included, and the records that they read.
fn cost_of_first_decision(world: &mut World, n: u64, operation: CallOperation) -> (usize, usize) {
    world.others_call(n, operation);
    world.forget();
    world.slow_reads = true;
    world.takes_singleton(&s(2));
    let mut reads = 0;
    while world.call(n) == Some(CallState::Open) {
        let response = world.slow.pop_front().unwrap();
        world.handle(response);
        reads += 1;
    }
    world.queries.truncate(reads);
    let cost = (reads + world.commits.len(), records_read(world));
    world.takes_singleton(&s(1));
    world.slow_reads = false;
    world.release_reads();
    cost
}

#[test]
fn s9_first_decision_has_constant_cost() {
    let [small, large] = [100, 10_000].map(|count| {
        let mut world = site(count, 16_000, "{}");
        let costs = [
            (0, deletion("none")),
            (1, creation("c1")),
            (2, deletion("c1")),
        ]
        .map(|(n, operation)| cost_of_first_decision(&mut world, CALL + n, operation));
        assert_eq!(world.settled(CALL), Some(CallOutcome::ContextNotFound));
        assert_eq!(world.settled(CALL + 1), Some(CallOutcome::ContextExists));
        assert_eq!(world.context(1).unwrap().state, ContextState::Stopping);
        costs
    });
    assert_eq!(small, large);
    assert_eq!(large, [(5, 98), (6, 102), (6, 103)]);
}

#[test]
fn s9_creation_awaits_full_count() {
    let mut world = site(9_999, 10_000, "{}");
    world.others_call(CALL + 1, creation("one-too-many"));
    let cost = cost_of_first_decision(&mut world, CALL, creation("last"));
    assert!(world.context(CALL).is_some());
    let limit = "10000 live contexts".to_owned();
    assert_eq!(
        world.settled(CALL + 1),
        Some(CallOutcome::TooMany { limit })
    );
    assert!(
        cost.0 < 50 && cost.1 < 30_100,
        "each is read once: {cost:?}"
    );
}

#[test]
fn c1_higher_limit_admits_more_settings() {
    let settings = "x".repeat(64 * 1024);
    let mut world = site(127, 2_000, &settings);
    let name = "last".to_owned();
    let adhoc = false;
    world.others_call(
        CALL,
        CallOperation::CreateContext {
            name,
            settings,
            adhoc,
        },
    );
    world.others_call(CALL + 1, creation("small"));
    world.takes_singleton(&s(2));
    assert!(world.context(CALL).is_some());
    let limit = "8 MiB of settings in all live contexts".to_owned();
    assert_eq!(
        world.settled(CALL + 1),
        Some(CallOutcome::TooMany { limit })
    );
}

/// The holder of 999 contexts, which gets no events.
fn unwatched_holder() -> World {
    let mut world = site(999, 1_000, "{}");
    world.takes_singleton(&s(2));
    world.pass(ms(100));
    world.watched = false;
    world
}

const ENDED: DriverPhase = DriverPhase::Ended {
    orderly: true,
    error: None,
};

#[test]
fn s10_periodic_pages_repair_lost_events() {
    let mut world = unwatched_holder();
    let ending = [1, 500, 999];
    for n in ending {
        world.driver_says(n, ENDED);
    }
    world.pass(secs(8));
    assert!(ending.iter().all(|n| world.ended(*n).is_some()));
    world.forget();
    world.pass(secs(2));
    assert!(records_read(&world) < 800, "{}", records_read(&world));
}

#[test]
fn s10_starting_context_skips_page_order() {
    let mut world = unwatched_holder();
    world.watched = true;
    world.others_call(0, creation("oldest"));
    world.watched = false;
    world.driver_takes(0);
    world.driver_is_ready(0);
    assert!(!is_running(&world, 0));
    world.pass(secs(2));
    assert!(is_running(&world, 0));
}

#[test]
fn s10_lost_watch_rereads_without_pause() {
    let mut world = unwatched_holder();
    world.pass(secs(2));
    // The pass that is under way has left one of them behind.
    world.driver_says(999, ENDED);
    world.driver_says(1, ENDED);
    world.handle(Input::StoreChanged(Change::Everything));
    assert!(world.ended(999).is_some() && world.ended(1).is_some());
}

#[test]
fn c8_event_flood_read_in_parts() {
    let mut world = unwatched_holder();
    world.driver_says(999, ENDED);
    let keys = (1..=999)
        .map(context_id)
        .flat_map(|id| [layout().context(&id), layout().life(&id)]);
    world.watched = true;
    world.notify(keys.collect());
    world.run();
    assert!(world.ended(999).is_some());
    assert_eq!(
        world.queries.iter().map(|query| query.keys.len()).max(),
        Some(1_024)
    );
}

#[test]
fn e3_driver_checks_are_spread() {
    let mut world = site(999, 1_000, "{}");
    world.handle(Input::Link(LinkEvent::Down { peer: driver() }));
    world.forget();
    world.takes_singleton(&s(2));
    let mut checked = BTreeSet::new();
    for _ in 0..40 {
        assert!(world.effects.len() <= 64, "{}", world.effects.len());
        for effect in world.effects.drain(..) {
            if let Effect::Verify { context, .. } = effect {
                assert!(checked.insert(context));
            }
        }
        world.pass(ms(50));
    }
    assert_eq!(checked.len(), 999);
}

#[test]
fn e8_higher_limit_keeps_reported_drivers() {
    let mut world = site(0, 10_000, "{}");
    for driver in (1_000..11_000).map(Incarnation) {
        world.says(&s(1), Message::DriverSeen { driver });
    }
    assert_eq!(world.server.node.service().drivers.len(), 10_001);
}

#[test]
fn disconnect_removes_only_own_hints() {
    let mut world = World::holder();
    let [old, new] = [7, 8].map(|n| Identity::new(Address::new("host", 0), Incarnation(n)));
    for (peer, n) in [(&old, 1), (&old, 2), (&new, 2)] {
        world.handle(Input::Link(LinkEvent::Up { peer: peer.clone() }));
        let heartbeat = Message::DriverBeat {
            sequence: n,
            context: context_id(n),
            context_name: "etl".into(),
            intent: IntentNumber(1),
            owns: true,
        };
        world.says(peer, heartbeat);
    }
    world.handle(Input::Link(LinkEvent::Down { peer: old }));
    let drivers = &world.server.node.service().drivers;
    assert_eq!(
        [1, 2].map(|n| drivers.driver_of(&context_id(n))),
        [None, Some(&new)]
    );
}
