//! A server's view of the cluster, and its readiness (rules F8, R2, S7).

use super::world::{World, config, s, secs};
use crate::store::model::StoreModel;
use crate::view::ClusterView;

fn view(world: &World) -> ClusterView {
    world.server.view(world.now)
}

#[test]
fn f8_only_members_take_operations() {
    assert!(view(&World::member(1, &[1], 1)).takes_calls);
    assert!(!view(&World::newcomer(&s(2), &[1], 1)).takes_calls);
}

#[test]
fn f8_starting_server_says_what_it_waits_for() {
    let mut unread = World::start(&s(2), StoreModel::new(), config());
    unread.store_unavailable = true;
    unread.run();
    for (world, expected) in [
        (unread, "the store has not been read"),
        (World::without_cluster(&s(2)), "start the first seed node"),
        (World::newcomer(&s(2), &[1], 1), "has not joined"),
    ] {
        let reason = view(&world).not_ready.unwrap();
        assert!(reason.contains(expected), "{reason}");
    }
}

#[test]
fn members_are_shown_oldest_first() {
    let members = view(&World::member(1, &[3, 1, 2], 1)).members.into_iter();
    assert!(members.map(|member| member.identity).eq([3, 1, 2].map(s)));
}

#[test]
fn single_server_ready_without_store() {
    let mut world = World::member(1, &[1], 1);
    world.outage(secs(2));
    assert!(view(&world).ready);
}

#[test]
fn s7_only_reachable_peers_store_counts() {
    let mut world = World::member(2, &[1, 2], 1);
    world.outage(secs(2));
    assert!(view(&world).others_have_store && !view(&world).ready);
    world.silence(&s(1));
    world.outage(secs(5));
    assert!(!view(&world).others_have_store);
}

#[test]
fn ready_once_all_lack_store() {
    let mut world = World::member(2, &[1, 2], 1);
    world.outage(secs(60));
    assert!(!view(&world).ready);
    world.peer(&s(1)).store_age_ms = 30_000;
    world.heartbeat(&s(1));
    assert!(view(&world).ready && !view(&world).others_have_store);
}

#[test]
fn r2_storeless_member_is_not_leader() {
    let mut world = World::member(3, &[1, 2, 3], 3);
    world.peer(&s(1)).store_age_ms = 5_000;
    world.heartbeat(&s(1));
    assert_eq!(view(&world).leader, Some(s(2)));
}
