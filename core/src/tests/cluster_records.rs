//! The cluster's records when they are unreadable, or reads and commits overtake each other (rule F9).

use super::joining::asks_to_join;
use super::races::warnings;
use super::world::{StoreResponse, World, cluster, config, layout, ms, s, secs};
use crate::input::Input;
use crate::records::layout::cluster_key;
use crate::records::singleton::ChallengeRecord;
use crate::store::model::StoreModel;
use crate::store::transaction::Change;
use serde_json::json;

#[test]
fn f9_overtaken_read_is_no_damage() {
    let mut world = World::member(1, &[1], 1);
    world.meets(&s(2));
    world.watched = false;
    world.slow_reads = true;
    world.handle(Input::StoreChanged(Change::Record(cluster_key())));
    asks_to_join(&mut world, &s(2), 3);
    assert_eq!(world.members(), [s(1), s(2)]);
    world.forget();
    world.release_reads();
    assert_eq!(world.events, []);
    assert_eq!(world.queries.len(), 1);
}

#[test]
fn f9_late_outcome_keeps_watermark() {
    let mut world = World::member(2, &[1, 2], 1);
    world.hold(layout().challenge());
    world.silence(&s(1));
    world.pass(ms(750));
    world.carry_out_held();
    world.puts(layout().challenge(), &ChallengeRecord::default());
    let before = world.server.watermark().clone();
    world.slow_reads = true;
    world.let_go(StoreResponse::Commit);
    assert_eq!(*world.server.watermark(), before);
}

#[test]
fn f9_watermark_keeps_eight_clusters() {
    let former = ["a", "b", "c", "d", "e", "f", "g", "h"].map(|id| json!({"id": id, "writes": {}}));
    let mut world = starting_member();
    world
        .server
        .remember(serde_json::from_value(json!({"clusters": former})).unwrap());
    world.run();
    let watermark = serde_json::to_value(world.server.watermark()).unwrap();
    assert_eq!(watermark["clusters"].as_array().unwrap()[1..], former[..7]);
}

#[test]
fn f9_damage_is_reported_once() {
    let mut world = World::newcomer(&s(2), &[1], 1);
    world.other(|write| write.delete_any(layout().split()));
    assert_eq!(warnings(&world).len(), 1);
    world.pass(secs(1));
    assert_eq!(warnings(&world).len(), 1);
}

#[test]
fn member_survives_unreadable_cluster() {
    let mut world = World::member(1, &[1], 1);
    world.other(|write| write.put_any(cluster_key(), "{".into()));
    assert_eq!(world.stops, []);
    assert!(!warnings(&world).is_empty());
}

/// `pass` fails if a timer spins.
#[test]
fn unreadable_singleton_causes_no_writes() {
    let mut world = starting_member();
    world.holder_writes_heartbeats = false;
    world.other(|write| write.put_any(layout().singleton(), "{".into()));
    world.pass(secs(22));
    assert_eq!(world.commits, []);
}

/// Server 1 of two, before its first read.
fn starting_member() -> World {
    let mut store = StoreModel::new();
    cluster(&mut store, 3, &[1, 2], &s(2));
    World::start(&s(1), store, config())
}
