//! F9, F10: the store went back, or lost a record of the cluster.

use super::joining::asks_to_join;
use super::world::{StoreResponse, World, config, layout, reincarnated, s, secs};
use crate::identity::{ClusterId, ContextId};
use crate::input::Input;
use crate::output::{ClusterEvent, StopReason};
use crate::records::cluster::ClusterRecord;
use crate::records::layout::cluster_key;
use crate::store::key::Key;
use crate::store::model::StoreModel;
use crate::store::transaction::{Change, Query};

const WENT_BACK: &str = "the store went back to an earlier state: ";

fn five_records() -> Vec<Key> {
    let own = layout().own().map(Key::clone);
    own.into_iter().chain([cluster_key()]).collect()
}

impl World {
    fn goes_back_to(&mut self, copy: StoreModel) {
        self.peers.clear();
        self.store = copy;
        self.handle(Input::StoreChanged(Change::Everything));
    }

    /// Another process writes this record, with the same content.
    fn rewrites(&mut self, key: &Key) {
        let found = self.store.read(&Query::keys([key.clone()]), self.stamp());
        self.other(|write| write.put_any(key.clone(), found.records[key].value.clone()));
    }

    fn fences(&self) -> usize {
        let query = Query::keys([layout().singleton()]).with_folder(layout().owners());
        self.store.read(&query, self.stamp()).records.len()
    }

    /// The next incarnation of the first server, a minute after its start on this store.
    fn restarted_on(&self, store: StoreModel) -> Self {
        let mut next = Self::start(&reincarnated(1), store, config());
        next.holder_writes_heartbeats = false;
        next.server.remember(self.server.watermark().clone());
        next.run();
        next.pass(secs(60));
        next
    }

    #[track_caller]
    fn assert_exits_with(&self, cause: &str) {
        let [StopReason::ClusterChanged { what }] = &self.stops[..] else {
            panic!("{:?}", self.stops);
        };
        assert!(what.contains(cause), "{what}");
    }

    #[track_caller]
    fn assert_waits_with(&self, cause: &str) {
        let view = self.server.view(self.now);
        assert!(!view.ready && !view.takes_calls && view.cluster.is_none());
        let why = view.not_ready.unwrap();
        assert!(why.contains(cause) && why.contains("doyen repair"), "{why}");
        assert_eq!(self.stops, []);
    }
}

/// A member that does not hold the singleton, and a copy of its store that lacks one write of `key`.
fn ahead_of_copy(key: &Key) -> (World, StoreModel) {
    let mut world = World::member(1, &[1, 2], 2);
    world.holder_writes_heartbeats = false;
    for number in 0..250 {
        let owner = layout().owner(&ContextId::new(number.to_string()));
        world.other(|write| write.create(owner, "{}".into()));
    }
    let copy = world.store.clone();
    world.rewrites(key);
    world.pass(secs(1));
    (world, copy)
}

#[test]
fn f10_lost_write_seals_and_exits() {
    for key in five_records() {
        let (mut world, copy) = ahead_of_copy(&key);
        world.goes_back_to(copy);
        world.assert_exits_with(&format!("{WENT_BACK}`{key}`"));
        assert_eq!(world.fences(), 0);
    }
}

#[test]
fn f9_same_version_hides_no_loss() {
    let (mut world, copy) = ahead_of_copy(&layout().singleton());
    world.store = copy;
    world.rewrites(&layout().singleton());
    world.assert_exits_with(WENT_BACK);
}

#[test]
fn f10_stale_read_seals_nothing() {
    let (mut world, copy) = ahead_of_copy(&layout().pulse());
    let current = world.store.clone();
    world.holding.insert(layout().singleton());
    world.goes_back_to(copy);
    world.pass(secs(1));
    assert_eq!(world.held.len(), 1, "one seal at a time");
    world.store = current;
    let (ticket, seal) = world.held.pop_front().unwrap();
    world.answer_commit(ticket, &seal, StoreResponse::Commit);
    world.run();
    world.pass(secs(1));
    assert_eq!(world.fences(), 251);
    assert!(world.server.view(world.now).ready);
    assert_eq!(world.stops, []);
}

#[test]
fn f10_next_incarnation_completes_failed_seal() {
    let (mut world, copy) = ahead_of_copy(&layout().pulse());
    world.read_only = true;
    world.goes_back_to(copy);
    world.pass(secs(4));
    world.assert_waits_with(WENT_BACK);
    world.pass(secs(2));
    world.assert_exits_with(WENT_BACK);
    assert_eq!(world.fences(), 251);
    let next = world.restarted_on(world.store.clone());
    next.assert_waits_with(WENT_BACK);
    assert_eq!(next.fences(), 0);
}

#[test]
fn f10_interrupted_seal_is_completed() {
    let (world, copy) = ahead_of_copy(&layout().pulse());
    let mut half_sealed = World::start(&s(3), copy, config());
    half_sealed.other(|write| write.delete_any(layout().singleton()));
    assert_eq!(half_sealed.fences(), 250, "a missing record ends no driver");
    assert_eq!(world.restarted_on(half_sealed.store).fences(), 0);
}

#[test]
fn f9_missing_record_is_named() {
    for key in five_records() {
        let mut world = World::member(1, &[1], 1);
        world.holder_writes_heartbeats = false;
        world.other(|write| write.delete_any(key.clone()));
        world.pass(secs(1));
        world.assert_exits_with(&format!("`{key}`"));
        let next = world.restarted_on(world.store.clone());
        next.assert_waits_with(&format!("`{key}` is missing"));
        assert_eq!(next.commits, []);
        assert!(!format!("{:?}", next.events).contains("store is empty"));
    }
}

#[test]
fn f9_outdated_watermark_detects_missing_cluster() {
    let world = World::member(1, &[1, 2], 2);
    let mut others = World::start(&s(3), world.store.clone(), config());
    others.store_heartbeat();
    others.other(|write| write.delete_any(cluster_key()));
    let first = world.restarted_on(others.store.clone());
    let second = first.restarted_on(others.store);
    second.assert_waits_with("`cluster` is missing");
    assert_eq!(second.commits, []);
}

#[test]
fn f9_intact_or_empty_store_passes() {
    let world = World::member(1, &[1], 1);
    let mut empty = World::start(&reincarnated(1), StoreModel::new(), config());
    // Every cluster of these tests has one id, which a real bootstrap never repeats.
    let seen = serde_json::to_string(world.server.watermark()).unwrap();
    let seen = serde_json::from_str(&seen.replace("one", "former")).unwrap();
    empty.server.remember(seen);
    empty.run();
    empty.pass(secs(60));
    let warnings = empty.events.iter().filter(
        |event| matches!(event, ClusterEvent::Warning { text } if text.contains("store is empty")),
    );
    assert_eq!(warnings.count(), 1);
    for next in [empty, world.restarted_on(world.store.clone())] {
        assert!(next.server.view(next.now).ready);
    }
}

#[test]
fn f11_late_admission_is_refused() {
    let mut world = World::member(1, &[1], 1);
    let old = world.get::<ClusterRecord>(&cluster_key()).unwrap();
    world.hold(cluster_key());
    world.meets(&s(2));
    asks_to_join(&mut world, &s(2), old.value.roster.generation.0);
    world.pass(secs(1));
    let (_, admission) = world.held.pop_front().unwrap();
    let commits = |world: &World| {
        !world
            .store
            .clone()
            .commit(&admission, world.stamp())
            .1
            .is_empty()
    };
    assert!(commits(&world));
    // The new cluster's record can have any version, so the seal alone must refuse it.
    world.other(|seal| seal.delete_any(layout().singleton()));
    assert!(!commits(&world));
}

#[test]
fn f11_repair_restarts_waiting_server() {
    let (world, copy) = ahead_of_copy(&layout().pulse());
    let mut waiting = world.restarted_on(copy.clone());
    let mut repaired: ClusterRecord = waiting.get(&cluster_key()).unwrap().value;
    repaired.id = ClusterId::new("two");
    waiting.puts(cluster_key(), &repaired);
    assert_eq!(waiting.stops, [StopReason::Reincarnate]);
    let later = waiting.restarted_on(waiting.store.clone());
    later.restarted_on(copy).assert_waits_with(WENT_BACK);
}

#[test]
fn f11_starting_server_awaits_repair() {
    let mut world = World::member(1, &[1], 1);
    let whole: ClusterRecord = world.get(&cluster_key()).unwrap().value;
    world.other(|write| write.put_any(cluster_key(), r#"{"restoring":"two"}"#.into()));
    let mut next = world.restarted_on(world.store.clone());
    next.assert_waits_with("`cluster` cannot be read");
    assert_eq!(next.commits, []);
    next.puts(cluster_key(), &whole);
    assert!(next.server.view(next.now).ready);
}

#[test]
fn w7_damaged_former_list_is_reported() {
    let mut world = World::member(1, &[1], 1);
    let whole: ClusterRecord = world.get(&cluster_key()).unwrap().value;
    let mut damaged = serde_json::json!(whole);
    damaged["former"] = 1.into();
    let text = damaged.to_string();
    world.other(|other| other.put_any(cluster_key(), text.as_str().into()));
    let next = world.restarted_on(world.store.clone());
    next.assert_waits_with("`cluster` cannot be read");
    assert_eq!(ClusterRecord::salvage(&text), Some(whole));
}

#[test]
fn f9_late_server_spares_advanced_cluster() {
    let (world, copy) = ahead_of_copy(&layout().split());
    world
        .restarted_on(copy.clone())
        .assert_waits_with(WENT_BACK);
    let mut others = World::start(&s(3), copy, config());
    others.store_heartbeat();
    let late = world.restarted_on(others.store);
    assert!(late.server.view(late.now).ready);
}

#[test]
fn f9_replaced_cluster_never_returns() {
    let original = World::member(1, &[1], 1);
    let copy_as = |id: &str, former: &[&str]| {
        let mut copy = World::start(&s(3), original.store.clone(), config());
        let mut record: ClusterRecord = copy.get(&cluster_key()).unwrap().value;
        record.id = ClusterId::new(id);
        for id in former {
            record.replaces(ClusterId::new(*id));
        }
        copy.puts(cluster_key(), &record);
        copy.store
    };
    let repaired = original.restarted_on(copy_as("two", &["zero", "one"]));
    let elsewhere = repaired.restarted_on(copy_as("other", &[]));
    let back = elsewhere.restarted_on(copy_as("one", &["zero"]));
    back.assert_waits_with(WENT_BACK);
    assert_eq!(back.fences(), 0);
}
