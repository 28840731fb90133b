//! Network partitions: which member resolves them, when, and under which guards (rules R3 to R5).

use super::world::{StoreResponse, World, config, layout, ms, s, secs};
use crate::records::cluster::Generation;
use crate::records::layout::cluster_key;
use crate::records::singleton::SplitRecord;
use std::collections::BTreeSet;

/// Detection plus `stable-after`: when a side that is preferred decides.
pub(super) const DECIDES: u64 = 25_000;

/// From now on these servers are partitioned from all others.
pub(super) fn split_off(world: &mut World, gone: &[u16]) {
    for n in gone {
        world.silence(&s(*n));
        for peer in world.peers.values_mut() {
            peer.reaches.remove(&s(*n));
        }
    }
}

pub(super) fn announcement(world: &World) -> Option<SplitRecord> {
    let record: SplitRecord = world.get(&layout().split()).unwrap().value;
    record.writer.is_some().then_some(record)
}

/// The side of the oldest does not wait beyond `stable-after`.
#[test]
fn r4_preferred_side_acts_after_stable() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    split_off(&mut world, &[3]);
    world.pass(ms(DECIDES - 200));
    assert_eq!(world.written(&cluster_key()), [[""; 0]; 0]);
    world.pass(ms(400));
    let change = ["put cluster@0", "check singleton@0"];
    assert_eq!(world.written(&cluster_key()), [change]);
    assert_eq!(world.members(), [s(1), s(2)]);
    assert_eq!(announcement(&world), None);
}

/// A lone oldest member is not preferred; the other two are, and they remove the holder.
#[test]
fn r5_downing_holder_takes_singleton_atomically() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.hold(layout().challenge());
    split_off(&mut world, &[1]);
    world.pass(ms(DECIDES + 200));
    let change = ["put cluster@0", "put singleton@0", "put pulse"];
    assert_eq!(world.written(&cluster_key()), [change]);
    assert_eq!(world.members(), [s(2), s(3)]);
    assert_eq!(
        (world.singleton().epoch.0, world.singleton().holder),
        (6, s(2))
    );
}

/// Guarded by `singleton` even when the holder stays.
#[test]
fn r5_downing_is_guarded_by_singleton() {
    let mut world = World::member(1, &[1, 2, 3], 2);
    world.hold(cluster_key());
    split_off(&mut world, &[3]);
    world.pass(ms(DECIDES + 200));
    assert_eq!(
        world.held(),
        [["put cluster@0", "check singleton@0"]],
        "the holder, 2, stays"
    );
    // At this moment the server that is about to be removed takes the singleton.
    world.takes_singleton(&s(3));
    world.let_go(StoreResponse::Commit);
    assert_eq!(world.members(), [s(1), s(2), s(3)]);
    world.pass(secs(1));
    assert_eq!(
        (world.members(), world.singleton().holder),
        (vec![s(1), s(2)], s(1))
    );
}

/// Announce, wait `downing-delay` after that commit, then replace.
#[test]
fn r4_other_side_announces_and_waits() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    split_off(&mut world, &[2, 3]);
    world.pass(ms(DECIDES + 200));
    let announced = announcement(&world).unwrap();
    assert_eq!(announced.generation, Generation(3));
    assert_eq!(
        (announced.writer, announced.connected),
        (Some(s(1)), BTreeSet::from([s(1)]))
    );
    assert_eq!(
        world.written(&layout().split()),
        [["check cluster@0", "put split@0"]]
    );
    assert_eq!(world.members(), [s(1), s(2), s(3)]);
    world.pass(ms(1_700));
    assert_eq!(world.members(), [s(1), s(2), s(3)]);
    world.pass(ms(400));
    assert_eq!(world.members(), [s(1)]);
}

/// Where Akka downs the whole cluster, the survivor waits and stays.
#[test]
fn r4_survivor_of_two_stays() {
    let mut world = World::member(2, &[1, 2], 1);
    world.hold(layout().challenge());
    split_off(&mut world, &[1]);
    world.pass(ms(DECIDES + 1_900));
    assert_eq!(world.members(), [s(1), s(2)]);
    world.pass(ms(400));
    assert_eq!(
        (world.members(), world.singleton().holder),
        (vec![s(2)], s(2))
    );
    assert_eq!(world.stops, []);
}

/// The delay counts from the commit of the announcement, not from its sending.
#[test]
fn r4_downing_delay_counts_from_commit() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.hold(layout().split());
    split_off(&mut world, &[2, 3]);
    world.pass(ms(DECIDES + 5_000));
    assert_eq!(world.members(), [s(1), s(2), s(3)]);
    world.let_go(StoreResponse::Commit);
    world.pass(ms(1_900));
    assert_eq!(world.members(), [s(1), s(2), s(3)]);
    world.pass(ms(200));
    assert_eq!(world.members(), [s(1)]);
}

#[test]
fn r4_failed_announcement_is_repeated() {
    for response in [
        StoreResponse::Refuse(1),
        StoreResponse::Unknown,
        StoreResponse::NotSent,
        StoreResponse::Lost,
    ] {
        let mut world = World::member(1, &[1, 2, 3], 1);
        world.hold(layout().split());
        split_off(&mut world, &[2, 3]);
        world.pass(ms(DECIDES + 200));
        world.let_go(response);
        world.pass(ms(2_000));
        assert_eq!(
            world.members(),
            [s(1), s(2), s(3)],
            "{response:?}: the delay begins again"
        );
        assert_eq!(world.written(&layout().split()).len(), 2, "{response:?}");
        // All but a refusal are an outage, after which the side waits longer (R9).
        let is_outage = !matches!(response, StoreResponse::Refuse(_));
        world.pass(ms(if is_outage { 5_700 } else { 700 }));
        assert_eq!(world.members(), [s(1)], "{response:?}");
    }
}

/// An announcement, sent or committed, is void once all members have been connected again.
#[test]
fn r4_healing_voids_announcement() {
    for committed in [false, true] {
        let mut world = World::member(1, &[1, 2, 3], 1);
        if !committed {
            world.hold(layout().split());
        }
        split_off(&mut world, &[2, 3]);
        world.pass(ms(DECIDES + 200));
        world.meets(&s(2));
        world.meets(&s(3));
        world.pass(ms(200));
        split_off(&mut world, &[2, 3]);
        if !committed {
            world.let_go(StoreResponse::Commit);
        }
        world.pass(ms(20_000));
        assert_eq!(world.members(), [s(1), s(2), s(3)]);
        assert_eq!(world.written(&layout().split()).len(), 1);
        world.pass(ms(10_000));
        assert_eq!(
            world.written(&layout().split()).len(),
            2,
            "a later split is announced again"
        );
        assert_eq!(world.members(), [s(1)]);
    }
}

#[test]
fn r4_new_generation_voids_announcement() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    split_off(&mut world, &[2, 3]);
    world.pass(ms(DECIDES + 200));
    assert!(announcement(&world).is_some());
    world.writes_roster(&[s(1), s(2), s(3), s(4)]);
    world.pass(ms(10_000));
    assert_eq!(world.roster().unwrap().generation, Generation(4));
}

/// The preferred side's roster arrives while the other side waits, which is the purpose of the
/// wait.
#[test]
fn r4_preferred_roster_beats_announcement() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    split_off(&mut world, &[2, 3]);
    world.pass(ms(DECIDES + 1_000));
    world.writes_roster(&[s(2), s(3)]);
    assert_eq!(world.stops.len(), 1);
    assert_eq!(world.members(), [s(2), s(3)]);
}

/// Connectivity is recomputed in the step that sends the roster, so a member that reconnected
/// stays.
#[test]
fn r4_reconnected_member_stays() {
    let mut world = World::member(1, &[1, 2, 3, 4], 1);
    split_off(&mut world, &[2, 3, 4]);
    world.pass(ms(DECIDES + 1_000));
    assert!(announcement(&world).is_some());
    world.meets(&s(2));
    world.pass(ms(1_500));
    assert_eq!(world.members(), [s(1), s(2)]);
}

#[test]
fn r4_connectivity_change_restarts_stable_after() {
    let mut world = World::member(1, &[1, 2, 3, 4], 1);
    split_off(&mut world, &[4]);
    world.pass(secs(15));
    split_off(&mut world, &[3]);
    world.pass(ms(DECIDES - 200));
    assert_eq!(world.members(), [s(1), s(2), s(3), s(4)]);
    world.pass(ms(400));
    assert_eq!(world.members(), [s(1), s(2)]);
}

/// A member that is reachable again in time is not downed.
#[test]
fn r4_timely_healing_downs_nobody() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    split_off(&mut world, &[3]);
    world.pass(ms(DECIDES - 1_000));
    world.meets(&s(3));
    world.pass(secs(60));
    assert_eq!(world.roster().unwrap().generation, Generation(3));
}

/// R3: a one-way link does not connect.
#[test]
fn r3_connection_needs_both_directions() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.peer(&s(3)).reaches.remove(&s(1));
    world.pass(ms(19_500));
    assert_eq!(world.members(), [s(1), s(2), s(3)]);
    world.pass(ms(1_000));
    assert_eq!(world.members(), [s(1), s(2)], "only one direction works");
}

#[test]
fn r3_heartbeats_name_reachable_members() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    let reaches = |world: &World| (*world.plan.beat.as_ref().unwrap().hears).clone();
    assert_eq!(reaches(&world), BTreeSet::from([s(2), s(3)]));
    world.silence(&s(3));
    world.pass(ms(4_700));
    assert_eq!(reaches(&world), BTreeSet::from([s(2), s(3)]));
    world.pass(ms(600));
    assert_eq!(reaches(&world), BTreeSet::from([s(2)]));
}

fn announces(world: &mut World, writer: u16, generation: u64) {
    side_announces(world, &[writer], generation);
}

/// The side's first member is the writer.
pub(super) fn side_announces(world: &mut World, side: &[u16], generation: u64) {
    let record = SplitRecord {
        generation: Generation(generation),
        writer: Some(s(side[0])),
        connected: side.iter().copied().map(s).collect(),
        rest: Default::default(),
    };
    world.puts(layout().split(), &record);
}

/// A member that reads another side's announcement skips `stable-after` for the disconnected
/// members.
#[test]
fn r4_announcement_hurries_preferred_side() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    split_off(&mut world, &[3]);
    world.pass(secs(7));
    announces(&mut world, 3, 3);
    assert_eq!(world.members(), [s(1), s(2)]);
}

/// The other side acts soon: one write that is lost must not cost the preferred one its turn.
#[test]
fn r4_hurried_side_retries_immediately() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    split_off(&mut world, &[3]);
    world.pass(secs(7));
    world.hold(cluster_key());
    announces(&mut world, 3, 3);
    world.let_go(StoreResponse::Unknown);
    assert_eq!(world.members(), [s(1), s(2), s(3)]);
    world.pass(ms(600));
    assert_eq!(world.members(), [s(1), s(2)]);
}

/// A side that is not preferred still announces and waits.
#[test]
fn r4_hurried_other_side_still_waits() {
    let mut world = World::member(2, &[1, 2, 3], 2);
    split_off(&mut world, &[1, 3]);
    world.pass(secs(7));
    announces(&mut world, 1, 3);
    assert_eq!(announcement(&world).unwrap().writer, Some(s(2)));
    world.pass(ms(1_900));
    assert_eq!(world.members(), [s(1), s(2), s(3)]);
    world.pass(ms(200));
    assert_eq!(world.members(), [s(2)]);
}

/// As the others see it: two paused members resume, and one's heartbeats arrive first.
#[test]
fn r4_recent_return_delays_hurry() {
    for (comes, left) in [(true, vec![]), (false, vec![s(2)])] {
        let mut world = World::member(4, &[1, 2, 3, 4], 1);
        split_off(&mut world, &[1, 2]);
        world.pass(secs(7));
        world.reaches(&s(1));
        world.pass(ms(300));
        announces(&mut world, 3, 3);
        world.pass(ms(900));
        assert_eq!(world.members().len(), 4);
        if comes {
            world.reaches(&s(2));
        }
        world.pass(ms(600));
        let all = [s(1), s(2), s(3), s(4)];
        let stay: Vec<_> = all
            .into_iter()
            .filter(|member| !left.contains(member))
            .collect();
        assert_eq!(world.members(), stay, "the second comes: {comes}");
    }
}

#[test]
fn r4_irrelevant_announcement_hurries_nobody() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    split_off(&mut world, &[3]);
    world.pass(secs(7));
    announces(&mut world, 3, 2);
    world.pass(secs(5));
    assert_eq!(world.members(), [s(1), s(2), s(3)]);
    let mut world = World::member(1, &[1, 2, 3], 1);
    announces(&mut world, 3, 3);
    world.pass(secs(30));
    assert_eq!(world.roster().unwrap().generation, Generation(3));
}

/// With `down-if-alone` off a lone oldest is preferred.
#[test]
fn r4_down_if_alone_off() {
    let mut config = config();
    config.down_if_alone = false;
    let mut world = World::member_with(1, &[1, 2, 3], 1, config);
    split_off(&mut world, &[2, 3]);
    world.pass(ms(DECIDES + 200));
    assert_eq!((world.members(), announcement(&world)), (vec![s(1)], None));
}

/// S5: its own pause looks like the silence of all others, and must not down them.
#[test]
fn r4_own_pause_downs_nobody() {
    let mut world = World::member(1, &[1, 2], 1);
    world.pause(secs(60));
    world.pass(secs(60));
    assert_eq!(world.members(), [s(1), s(2)]);
    assert_eq!(world.roster().unwrap().generation, Generation(3));
}

/// Server 1 was paused for 25 s, so 3 and 4 found it unreachable and made an announcement. Their
/// heartbeats from before they reach it again arrive first.
fn resumed_after_announcement() -> World {
    let mut world = World::member(1, &[1, 2, 3, 4], 1);
    for n in [3, 4] {
        world.peer(&s(n)).reaches = BTreeSet::from([s(3), s(4)]);
    }
    world.pause(secs(25));
    world.pass(ms(200));
    announces(&mut world, 3, 3);
    world
}

/// It waits for current heartbeats before it acts on an announcement.
#[test]
fn r4_resumed_server_awaits_current_heartbeats() {
    let mut world = resumed_after_announcement();
    world.pass(secs(2));
    for n in [3, 4] {
        world.reaches(&s(n));
    }
    world.pass(secs(60));
    assert_eq!(world.roster().unwrap().generation, Generation(3));
}

#[test]
fn r4_resumed_server_downs_still_unreachable() {
    let mut world = resumed_after_announcement();
    world.pass(ms(4_600));
    assert_eq!(world.members(), [s(1), s(2), s(3), s(4)]);
    world.pass(ms(400));
    assert_eq!(world.members(), [s(1), s(2)]);
}

/// Its own pause does not count towards the wait after its announcement.
#[test]
fn r4_pause_after_announcement_delays_downing() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    split_off(&mut world, &[2, 3]);
    world.pass(ms(DECIDES + 200));
    assert!(announcement(&world).is_some());
    for n in [2, 3] {
        world.peer(&s(n)).reaches = BTreeSet::from([s(2), s(3)]);
        world.heartbeat(&s(n));
    }
    world.pause(secs(10));
    world.pass(secs(2));
    for n in [2, 3] {
        world.reaches(&s(n));
    }
    world.pass(secs(60));
    assert_eq!(world.roster().unwrap().generation, Generation(3));
}

/// A busy host stalls for a moment again and again.
#[test]
fn s5_short_pauses_revive_nobody() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    split_off(&mut world, &[3]);
    for _ in 0..12 {
        world.pass(secs(3));
        world.pause(ms(700));
    }
    assert_eq!(world.members(), [s(1), s(2)]);
}
