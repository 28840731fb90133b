//! Starting servers: contacts, bootstrap, joining (rules F1 to F3, F6 to F8).

use super::races::warnings;
use super::world::{StoreResponse, World, config, ms, s, secs};
use crate::config::seed_digest;
use crate::input::{Command, Input, LinkEvent, NewCall, RequestId};
use crate::output::{Answer, ClusterEvent, StopReason};
use crate::records::call::CallOperation;
use crate::records::cluster::Generation;
use crate::records::layout::cluster_key;
use crate::store::model::StoreModel;
use crate::wire::{Message, NackReason};
use std::collections::BTreeSet;

pub(super) fn nack(world: &mut World, from: u16, reason: NackReason) {
    let seeds = digest();
    world.says(&s(from), Message::ContactNack { seeds, reason });
}

pub(super) fn ack(world: &mut World, from: u16) {
    let seeds = digest();
    let generation = Generation(3);
    world.says(&s(from), Message::ContactAck { seeds, generation });
}

pub(super) fn digest() -> String {
    seed_digest(&config().seeds)
}

pub(super) fn link(world: &mut World, n: u16) {
    world.handle(Input::Link(LinkEvent::Up { peer: s(n) }));
}

pub(super) fn joins(world: &World) -> Vec<(u16, u64)> {
    let all = world.sent.iter().filter_map(|(to, message)| match message {
        Message::Join { generation, .. } => Some((to.address.port(), generation.0)),
        _ => None,
    });
    all.collect()
}

pub(super) fn contacted(world: &World) -> BTreeSet<u16> {
    let all = world.sent.iter();
    all.filter(|(_, message)| matches!(message, Message::Contact { .. }))
        .map(|(to, _)| to.address.port())
        .collect()
}

const BOOTSTRAP: [&str; 5] = [
    "create cluster",
    "create singleton",
    "create pulse",
    "create challenge",
    "create split",
];

#[test]
fn f1_dials_seeds_and_members() {
    let world = World::newcomer(&s(7), &[4, 5], 4);
    let ports: Vec<_> = world.dials.iter().map(|address| address.port()).collect();
    assert_eq!(ports, [1, 2, 3, 4, 5]);
    assert!(world.queries[0].keys.contains(&cluster_key()));
}

#[test]
fn f1_contacts_repeat_each_second() {
    let mut world = World::newcomer(&s(3), &[1, 2], 1);
    link(&mut world, 1);
    link(&mut world, 2);
    assert_eq!(contacted(&world), BTreeSet::from([1, 2]));
    world.forget();
    world.pass(ms(1_000));
    assert_eq!(contacted(&world), BTreeSet::from([1, 2]));
}

/// Any member will do, whether it is a seed node or not.
#[test]
fn f1_joins_through_answering_member() {
    let mut world = World::newcomer(&s(3), &[1, 2], 1);
    link(&mut world, 1);
    ack(&mut world, 1);
    assert_eq!(joins(&world), [(1, 3)]);
}

/// A Nack never counts as a member's answer.
#[test]
fn f1_nack_is_no_answer() {
    for reason in [
        NackReason::Joining,
        NackReason::Leaving,
        NackReason::Uninitialised,
    ] {
        let mut world = World::newcomer(&s(3), &[1, 2], 1);
        link(&mut world, 1);
        nack(&mut world, 1, reason);
        world.pass(secs(3));
        assert_eq!(joins(&world), []);
        // A Nack withdraws an earlier Ack.
        ack(&mut world, 1);
        nack(&mut world, 1, reason);
        world.forget();
        world.pass(secs(3));
        assert_eq!(joins(&world), []);
    }
}

/// A Join that gets no answer is repeated as it is.
#[test]
fn f1_join_repeats_with_same_generation() {
    let mut world = World::newcomer(&s(3), &[1, 2], 1);
    link(&mut world, 1);
    ack(&mut world, 1);
    world.forget();
    world.pass(ms(3_050));
    assert_eq!(joins(&world), [(1, 3); 3]);
}

/// A Join that was sent may still take effect, so a retry needs a new incarnation (F2).
#[test]
fn f1_join_timeout_reincarnates() {
    let causes: [fn(&mut World); 2] = [World::store_heartbeat, |world| world.outage(secs(3))];
    for cause in causes {
        let mut world = World::newcomer(&s(3), &[1, 2], 1);
        link(&mut world, 1);
        ack(&mut world, 1);
        world.pass(secs(8));
        ack(&mut world, 1);
        world.store_heartbeat();
        world.pass(ms(2_500));
        assert_eq!(world.stops, []);
        ack(&mut world, 1);
        cause(&mut world);
        world.pass(secs(1));
        assert_eq!(world.stops, [StopReason::Reincarnate]);
    }
}

#[test]
fn f1_disconnected_member_gets_no_join() {
    let mut world = World::newcomer(&s(3), &[1, 2], 1);
    link(&mut world, 1);
    ack(&mut world, 1);
    world.handle(Input::Link(LinkEvent::Down { peer: s(1) }));
    world.forget();
    world.pass(secs(3));
    assert_eq!(joins(&world), []);
}

#[test]
fn f2_changed_generation_reincarnates() {
    let mut world = World::newcomer(&s(3), &[1, 2], 1);
    link(&mut world, 1);
    ack(&mut world, 1);
    world.writes_roster(&[s(2)]);
    assert_eq!(world.stops, [StopReason::Reincarnate]);
}

/// Every member that answered gets a Join, for the same generation.
#[test]
fn f1_every_answering_member_gets_join() {
    let mut world = World::newcomer(&s(3), &[1, 2], 1);
    for n in [1, 2] {
        link(&mut world, n);
        ack(&mut world, n);
    }
    assert_eq!(joins(&world), [(1, 3), (2, 3)]);
}

/// It is admitted only once all members send it heartbeats, even those that cannot admit it.
#[test]
fn f2_declining_members_get_join_too() {
    for reason in [NackReason::Storeless, NackReason::Leaving] {
        let mut world = World::newcomer(&s(3), &[1, 2], 1);
        link(&mut world, 1);
        link(&mut world, 2);
        nack(&mut world, 2, reason);
        assert_eq!(joins(&world), []);
        ack(&mut world, 1);
        assert_eq!(joins(&world), [(1, 3), (2, 3)], "{reason:?}");
    }
}

#[test]
fn f2_later_generation_refusal_reincarnates() {
    let mut world = World::newcomer(&s(3), &[1, 2], 1);
    link(&mut world, 1);
    ack(&mut world, 1);
    let same = Generation(3);
    world.says(&s(1), Message::JoinRefused { generation: same });
    assert_eq!(world.stops, []);
    let later = Generation(4);
    world.says(&s(1), Message::JoinRefused { generation: later });
    assert_eq!(world.stops, [StopReason::Reincarnate]);
}

#[test]
fn f2_next_roster_admits_joiner() {
    let mut world = World::newcomer(&s(3), &[1, 2], 1);
    link(&mut world, 1);
    ack(&mut world, 1);
    world.writes_roster(&[s(1), s(2), s(3)]);
    let generation = Generation(4);
    assert!(world.events.contains(&ClusterEvent::Listed { generation }));
    assert!(world.stops.is_empty() && world.server.view(world.now).ready);
}

/// All say that they are in no cluster.
#[test]
fn f3_first_seed_bootstraps_immediately() {
    let mut world = World::without_cluster(&s(1));
    nack(&mut world, 2, NackReason::Uninitialised);
    assert_eq!(world.commits, []);
    nack(&mut world, 3, NackReason::Uninitialised);
    assert_eq!(world.written(&cluster_key()), [BOOTSTRAP]);
    let roster = world.roster().unwrap();
    let singleton = world.singleton();
    assert_eq!((roster.generation.0, roster.listed), (1, vec![s(1)]));
    assert_eq!((singleton.epoch.0, singleton.holder), (1, s(1)));
    assert!(world.credentials.is_some() && world.server.view(world.now).ready);
}

/// Dead seeds cost the timeout once.
#[test]
fn f3_silent_seeds_delay_bootstrap() {
    let mut world = World::without_cluster(&s(1));
    nack(&mut world, 2, NackReason::Uninitialised);
    world.pass(ms(4_990));
    assert_eq!(world.commits, []);
    world.pass(ms(20));
    assert_eq!(world.written(&cluster_key()), [BOOTSTRAP]);
}

/// A joining server cannot know that there is no cluster.
#[test]
fn f3_only_uninitialised_allows_early_bootstrap() {
    for reason in [NackReason::Joining, NackReason::Leaving] {
        let mut world = World::without_cluster(&s(1));
        nack(&mut world, 2, NackReason::Uninitialised);
        nack(&mut world, 3, reason);
        world.pass(ms(4_990));
        assert_eq!(world.commits, []);
        // A later `Uninitialised` from the same seed node counts.
        nack(&mut world, 3, NackReason::Uninitialised);
        assert_eq!(world.written(&cluster_key()), [BOOTSTRAP]);
    }
}

#[test]
fn f3_disconnect_forgets_seeds_answer() {
    let mut world = World::without_cluster(&s(1));
    nack(&mut world, 2, NackReason::Uninitialised);
    world.handle(Input::Link(LinkEvent::Down { peer: s(2) }));
    nack(&mut world, 3, NackReason::Uninitialised);
    assert_eq!(world.commits, []);
}

/// Later seeds take over in turn, where Akka waits forever.
#[test]
fn f3_later_seeds_wait_their_turn() {
    for (me, turn) in [(2, 25_000), (3, 45_000)] {
        let mut world = World::without_cluster(&s(me));
        world.pass(ms(turn - 10));
        assert_eq!(world.commits, []);
        world.pass(ms(20));
        assert_eq!(world.written(&cluster_key()), [BOOTSTRAP]);
    }
    let mut world = World::without_cluster(&s(2));
    nack(&mut world, 1, NackReason::Uninitialised);
    nack(&mut world, 3, NackReason::Uninitialised);
    world.pass(ms(19_990));
    assert_eq!(world.commits, []);
    world.pass(ms(20));
    assert_eq!(world.written(&cluster_key()).len(), 1);
}

#[test]
fn f3_non_seed_never_bootstraps() {
    let mut world = World::without_cluster(&s(9));
    world.pass(secs(300));
    assert_eq!(world.commits, []);
}

/// Two servers bootstrap at the same time; the store decides.
#[test]
fn f3_second_bootstrapper_joins_first() {
    let mut world = World::without_cluster(&s(1));
    world.hold(cluster_key());
    world.pass(secs(6));
    assert_eq!(world.held(), [BOOTSTRAP]);
    super::world::cluster(&mut world.store, 1, &[2], &s(2));
    world.let_go(StoreResponse::Commit);
    assert_eq!(world.members(), [s(2)]);
    assert_eq!(
        (&world.stops[..], world.server.view(world.now).ready),
        (&[][..], false)
    );
    link(&mut world, 2);
    ack(&mut world, 2);
    world.pass(secs(1));
    assert_eq!(joins(&world), [(2, 1)]);
}

#[test]
fn f3_read_confirms_lost_bootstrap_response() {
    let mut world = World::without_cluster(&s(1));
    world.hold(cluster_key());
    world.pass(secs(6));
    world.let_go(StoreResponse::Lost);
    assert!(world.server.view(world.now).ready);
    assert_eq!(world.written(&cluster_key()).len(), 1);
}

#[test]
fn f6_no_bootstrap_without_store() {
    let mut world = World::start(&s(1), Default::default(), config());
    world.store_unavailable = true;
    world.run();
    nack(&mut world, 2, NackReason::Uninitialised);
    nack(&mut world, 3, NackReason::Uninitialised);
    world.pass(secs(120));
    assert_eq!(world.commits, []);
    let said = ClusterEvent::StoreReachable { reachable: false };
    assert_eq!(world.events, [said]);
    world.store_unavailable = false;
    world.pass(secs(1));
    assert_eq!(world.written(&cluster_key()).len(), 1);
}

/// A member without the store could not admit a joiner.
#[test]
fn f1_storeless_member_declines_joiners() {
    let mut world = World::member(1, &[1, 2], 1);
    let answer = |world: &mut World| {
        let seeds = crate::config::seed_digest(&super::world::config().seeds);
        world.says(&s(4), Message::Contact { seeds });
        world.sent.pop().unwrap().1
    };
    assert!(matches!(answer(&mut world), Message::ContactAck { .. }));
    world.store_unavailable = true;
    world.pass(secs(6));
    let reason = NackReason::Storeless;
    assert!(
        matches!(answer(&mut world), Message::ContactNack { reason: said, .. } if said == reason)
    );
}

#[test]
fn f6_contact_reveals_other_seed_list() {
    let mut world = World::without_cluster(&s(1));
    for _ in 0..3 {
        world.says(
            &s(2),
            Message::Contact {
                seeds: "other".into(),
            },
        );
    }
    let warned = warnings(&world);
    assert_eq!(warned.len(), 1);
    assert!(
        warned[0].starts_with("10.0.0.1:2 has another seed list"),
        "{warned:?}"
    );
}

#[test]
fn f7_foreign_peer_is_logged_once() {
    let mut world = World::member(1, &[1, 2], 1);
    for _ in 0..3 {
        world.handle(Input::Link(LinkEvent::Rejected {
            address: s(2).address,
            reason: "its cluster is two, ours is one".into(),
        }));
    }
    let text = "rejected the peer at 10.0.0.1:2: its cluster is two, ours is one";
    let text = text.to_owned();
    assert_eq!(world.events, [ClusterEvent::Warning { text }]);
    assert_eq!(world.stops, []);
}

#[test]
fn f7_vanished_cluster_stops_member() {
    let mut world = World::member(1, &[1, 2], 1);
    world.other(|write| write.delete_any(cluster_key()));
    let what = "the `cluster` record is gone".to_owned();
    assert_eq!(world.stops, [StopReason::ClusterChanged { what }]);
}

/// A record with another id belongs to another cluster, whatever members it contains.
#[test]
fn f7_changed_cluster_id_stops_server() {
    let changed = |world: &mut World| {
        let found: crate::store::Versioned<crate::records::cluster::ClusterRecord> =
            world.get(&cluster_key()).unwrap();
        let mut record = found.value;
        record.id = crate::identity::ClusterId::new("two");
        world.puts(cluster_key(), &record);
    };
    let mut world = World::member(1, &[1, 2], 1);
    changed(&mut world);
    let what = "cluster one is now two".to_owned();
    assert_eq!(world.stops, [StopReason::ClusterChanged { what }]);
    let mut world = World::newcomer(&s(3), &[1, 2], 1);
    changed(&mut world);
    assert_eq!(world.stops, [StopReason::Reincarnate]);
}

/// A proxy that still reaches it would keep sending it calls, which it can only hold.
#[test]
fn isolated_server_is_not_ready() {
    for (is_reachable, ready) in [(true, true), (false, false)] {
        let mut world = World::member(1, &[1, 2, 3], 1);
        world.store_unavailable = true;
        for peer in [s(2), s(3)] {
            // Either no peer has the store, or none is reachable.
            world.peer(&peer).store_age_ms = 60_000;
            world.peer(&peer).sends_heartbeats = is_reachable;
        }
        world.pass(secs(8));
        let view = world.server.view(world.now);
        assert_eq!(view.ready, ready, "{:?}", view.not_ready);
    }
}

#[test]
fn f8_non_member_takes_no_calls() {
    let mut world = World::newcomer(&s(3), &[1, 2], 1);
    let call = NewCall {
        id: crate::identity::CallId::new("c"),
        user: "u".into(),
        route: "POST /contexts".into(),
        key: None,
        operation: CallOperation::DeleteContext { name: "etl".into() },
        wait: secs(30),
    };
    let request = RequestId(1);
    world.handle(Input::Command(Command::Call {
        request,
        call: call.into(),
    }));
    assert!(matches!(world.answer_to(1), Some(Answer::NotReady { .. })));
    assert_eq!(world.commits, []);
    let view = world.server.view(world.now);
    assert!(!view.ready && view.not_ready.unwrap().contains("not joined"));
}

/// A Join from a server that is already a member changes nothing.
#[test]
fn f2_member_is_not_admitted_again() {
    let mut world = World::member(1, &[1, 2], 1);
    let version = String::new();
    let generation = Generation(3);
    world.says(
        &s(2),
        Message::Join {
            generation,
            version,
        },
    );
    world.pass(secs(2));
    assert_eq!(world.written(&cluster_key()), [[""; 0]; 0]);
}

#[test]
fn f6_answer_reveals_other_seed_list() {
    let generation = Generation(3);
    let reason = NackReason::Joining;
    let seeds = || "other".to_owned();
    for answer in [
        Message::ContactAck {
            seeds: seeds(),
            generation,
        },
        Message::ContactNack {
            seeds: seeds(),
            reason,
        },
    ] {
        let mut world = World::newcomer(&s(3), &[1], 1);
        world.says(&s(1), answer);
        assert!(warnings(&world)[0].starts_with("10.0.0.1:1 has another seed list"));
    }
}

/// F1, F4: a member that can neither take over nor admit anybody must not keep a starting server from
/// bootstrapping the cluster again.
#[test]
fn f1_holderless_read_only_member_declines() {
    let is_refused = |world: &mut World| {
        world.forget();
        let seeds = crate::config::seed_digest(&super::world::config().seeds);
        world.says(&s(3), Message::Contact { seeds });
        let mut sent = world.sent.iter();
        sent.any(|(_, message)| {
            matches!(
                message,
                Message::ContactNack {
                    reason: NackReason::Storeless,
                    ..
                }
            )
        })
    };
    let mut world = World::member(2, &[1, 2], 1);
    world.read_only = true;
    world.holder_writes_heartbeats = false;
    world.pass(secs(15));
    assert!(!is_refused(&mut world), "the holder is alive");
    world.silence(&s(1));
    world.pass(secs(6));
    assert!(is_refused(&mut world));
    world.read_only = false;
    world.pass(secs(2));
    assert_eq!(world.singleton().holder, s(2));
    assert!(!is_refused(&mut world));
}

#[test]
fn f1_holderless_writing_member_accepts() {
    let mut world = World::member(2, &[1, 2], 1);
    world.hold(super::world::layout().singleton());
    world.silence(&s(1));
    world.pass(secs(6));
    assert_eq!(world.singleton().holder, s(1));
    let seeds = seed_digest(&config().seeds);
    world.says(&s(3), Message::Contact { seeds });
    assert!(matches!(
        world.sent.pop(),
        Some((_, Message::ContactAck { .. }))
    ));
}

#[test]
fn readiness_says_what_is_missing() {
    for (world, words) in [
        (World::without_cluster(&s(2)), "no cluster is known"),
        (World::newcomer(&s(3), &[1, 2], 1), "has not joined"),
    ] {
        let reason = world.server.view(world.now).not_ready.unwrap();
        assert!(reason.contains(words), "{reason}");
    }
}

#[test]
fn outage_is_logged_once() {
    let mut world = World::holder();
    for reachable in [false, true, false, true] {
        world.forget();
        world.store_unavailable = !reachable;
        world.pass(secs(6));
        world
            .events
            .retain(|event| matches!(event, ClusterEvent::StoreReachable { .. }));
        assert_eq!(world.events, [ClusterEvent::StoreReachable { reachable }]);
    }
}

/// The turn falls between two rounds of contacts.
#[test]
fn f3_turn_has_its_own_timer() {
    let mut config = config();
    config.times.seed_node_timeout = ms(5_250);
    let mut world = World::start(&s(1), StoreModel::new(), config);
    world.run();
    world.pass(ms(5_240));
    assert_eq!(world.commits, []);
    world.pass(ms(20));
    assert_eq!(world.written(&cluster_key()), [BOOTSTRAP]);
}

/// A new incarnation would have nobody to ask either.
#[test]
fn f1_no_retry_without_a_member() {
    let mut world = World::newcomer(&s(3), &[1, 2], 1);
    link(&mut world, 1);
    ack(&mut world, 1);
    nack(&mut world, 1, NackReason::Storeless);
    world.pass(secs(12));
    world.store_heartbeat();
    assert_eq!(world.stops, []);
    ack(&mut world, 1);
    assert_eq!(world.stops, [StopReason::Reincarnate]);
}
