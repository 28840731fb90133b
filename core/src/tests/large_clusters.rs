//! Clusters too large for all members to monitor each other: connectivity, the leader and the
//! singleton's successor (rules R2, R3, F2, S3, S8). Only this server's neighbours send it
//! heartbeats.

use super::world::{World, layout, ms, s, secs};
use crate::cluster::membership::Membership;
use crate::cluster::reachability::neighbours::Neighbours;
use crate::identity::Identity;
use crate::input::{Command, Input, LinkEvent};
use crate::records::cluster::Generation;
use crate::records::layout::cluster_key;
use crate::wire::Message;

const COUNT: u16 = 12;

fn neighbours(holder: u16) -> Neighbours {
    let members: Vec<_> = (1..=COUNT).map(s).collect();
    Neighbours::new(&members[0], &members, Some(&s(holder)), 9)
}

/// The servers that exchange no heartbeats with this one.
fn far_from(n: u16, holder: u16) -> Vec<u16> {
    let neighbours = neighbours(holder);
    let far = (1..=COUNT).filter(|other| *other != n && !neighbours.contains(&s(n), &s(*other)));
    far.collect()
}

/// A server of twelve and one that exchanges no heartbeats with it.
fn pair(holder: u16) -> (u16, u16) {
    let of = |n: u16| far_from(n, holder).first().map(|far| (n, *far));
    (1..=COUNT).rev().find_map(of).unwrap()
}

fn large_cluster(n: u16, holder: u16) -> World {
    let members: Vec<u16> = (1..=COUNT).collect();
    let mut world = World::member(n, &members, holder);
    for far in far_from(n, holder) {
        world.silence(&s(far));
    }
    world.holder_writes_heartbeats = false;
    pass_with_holder(&mut world, 6);
    world.forget();
    world
}

/// Time passes, and the holder advances `pulse`, whether or not it sends this server heartbeats.
fn pass_with_holder(world: &mut World, seconds: u64) {
    for _ in 0..seconds {
        if world.singleton().holder != world.me {
            world.store_heartbeat();
        }
        world.pass(secs(1));
    }
}

/// An observer's gossip reports `lost` unreachable.
fn gossips(world: &mut World, observer: &Identity, lost: &Identity) {
    let mut theirs = Membership::new(observer.clone(), String::new());
    theirs.adopt(&world.roster().unwrap());
    assert!(theirs.observe(lost, false));
    let to = world.me.clone();
    let gossip = theirs.gossip().clone();
    world.says(observer, Message::Gossip { to, gossip });
}

#[test]
fn r3_non_neighbours_are_connected_indirectly() {
    for n in [1, pair(1).0, 12] {
        let mut world = large_cluster(n, 1);
        pass_with_holder(&mut world, 30);
        assert_eq!(world.written(&cluster_key()), [[""; 0]; 0], "server {n}");
        assert_eq!(world.written(&layout().split()), [[""; 0]; 0], "server {n}");
    }
}

#[test]
fn r3_unreachable_for_all_observers_downed() {
    let (me, far) = pair(1);
    let mut world = large_cluster(me, 1);
    for observer in neighbours(1).of(&s(far)).cloned().collect::<Vec<_>>() {
        gossips(&mut world, &observer, &s(far));
    }
    pass_with_holder(&mut world, 19);
    assert!(world.members().contains(&s(far)));
    pass_with_holder(&mut world, 2);
    let rest: Vec<_> = (1..=COUNT).filter(|n| *n != far).map(s).collect();
    assert_eq!(world.members(), rest);
}

/// One broken link disconnects its two ends only from each other.
#[test]
fn r3_one_broken_link_downs_nobody() {
    let (me, far) = pair(1);
    let mut world = large_cluster(me, 1);
    let observer = neighbours(1).of(&s(far)).next().unwrap().clone();
    gossips(&mut world, &observer, &s(far));
    pass_with_holder(&mut world, 30);
    assert_eq!(world.written(&cluster_key()), [[""; 0]; 0]);
}

#[test]
fn r3_broken_ring_heartbeats_all_members() {
    let (me, far) = pair(1);
    let mut world = large_cluster(me, 1);
    let interval = |world: &World| world.plan.targets.get(&s(far).address).copied();
    let near = neighbours(1).of(&s(me)).last().unwrap().clone();
    assert_eq!(interval(&world), None);
    world.silence(&near);
    pass_with_holder(&mut world, 6);
    assert_eq!(interval(&world), Some(secs(1)));
    world.reaches(&near);
    pass_with_holder(&mut world, 4);
    assert_eq!(interval(&world), Some(secs(1)));
    pass_with_holder(&mut world, 2);
    assert_eq!(interval(&world), None);
}

#[test]
fn r3_side_keeps_directly_connected_member() {
    let (me, far) = pair(1);
    let mut world = large_cluster(me, 1);
    for near in neighbours(1).of(&s(me)) {
        world.silence(near);
    }
    pass_with_holder(&mut world, 6);
    world.reaches(&s(far));
    world.peer(&s(far)).reaches = [s(me)].into();
    pass_with_holder(&mut world, 30);
    assert_eq!(world.members(), [me.min(far), me.max(far)].map(s));
}

/// A member's observers report it in gossip only after the detection time, if they are new.
#[test]
fn r3_neighbours_heartbeats_can_cut_paths() {
    let (me, far) = pair(1);
    let mut world = large_cluster(me, 1);
    for observer in neighbours(1).of(&s(far)) {
        world.peer(observer).reaches.remove(&s(far));
    }
    pass_with_holder(&mut world, 22);
    let rest: Vec<_> = (1..=COUNT).filter(|n| *n != far).map(s).collect();
    assert_eq!(world.members(), rest);
}

/// Otherwise a new holder downs a member that cannot read the new epoch, and so sends it no
/// heartbeats.
#[test]
fn r3_later_epoch_gets_heartbeats_immediately() {
    let (me, far) = pair(1);
    let mut world = large_cluster(me, 1);
    let far = s(far);
    world.store_unavailable = true;
    world.takes_singleton(&far);
    assert!(!world.plan.targets.contains_key(&far.address));
    world.heartbeat(&far);
    assert!(world.plan.targets.contains_key(&far.address));
    world.store_unavailable = false;
    pass_with_holder(&mut world, 10);
    let owed = neighbours(far.address.port()).contains(&s(me), &far);
    assert_eq!(world.plan.targets.contains_key(&far.address), owed);
}

/// The new holder starts sending heartbeats to its candidates. A member that announced a split must
/// wait for them before it downs the holder.
#[test]
fn r4_side_awaits_new_neighbour() {
    let holder = 6;
    let pairs = (3..=5).flat_map(|me| (7..=COUNT).map(move |far| (me, far)));
    let apart = |(me, far): &(u16, u16)| !neighbours(holder).contains(&s(*me), &s(*far));
    let (me, far) = pairs.into_iter().find(apart).unwrap();
    let mut world = large_cluster(me, holder);
    // The oldest is not alone on its side, so the rest is not preferred.
    for lost in [s(1), s(2)] {
        world.silence(&lost);
        for observer in neighbours(holder)
            .of(&lost)
            .filter(|observer| **observer != s(me))
        {
            gossips(&mut world, observer, &lost);
        }
    }
    pass_with_holder(&mut world, 26);
    assert_eq!(world.written(&layout().split()).len(), 1);
    world.pass(ms(500));
    world.takes_singleton(&s(far));
    world.meets(&s(far));
    // Our own heartbeats reach it only once a second.
    world.peer(&s(far)).reaches.remove(&s(me));
    world.pass(ms(1_000));
    world.peer(&s(far)).reaches.insert(s(me));
    pass_with_holder(&mut world, 8);
    let rest: Vec<_> = (3..=COUNT).map(s).collect();
    assert_eq!(world.members(), rest);
}

/// R3: between neighbours only their own heartbeats decide, whatever others report.
#[test]
fn r3_neighbours_need_direct_connection() {
    let mut world = large_cluster(12, 1);
    let near = neighbours(1).of(&s(12)).last().unwrap().clone();
    world.peer(&near).reaches.remove(&s(12));
    pass_with_holder(&mut world, 24);
    assert!(!world.members().contains(&near) || !world.written(&layout().split()).is_empty());
}

#[test]
fn r2_leader_may_be_indirectly_reachable() {
    // The holder is not the oldest, so the oldest need not be every server's neighbour.
    let holder = 12;
    let me = far_from(1, holder)[0];
    let mut world = large_cluster(me, holder);
    assert_eq!(world.server.view(world.now).leader, Some(s(1)));
    for observer in neighbours(holder).of(&s(1)).cloned().collect::<Vec<_>>() {
        gossips(&mut world, &observer, &s(1));
    }
    world.pass(ms(100));
    let next = (2..=COUNT).find(|n| *n == me || !far_from(me, holder).contains(n));
    assert_eq!(world.server.view(world.now).leader, next.map(s));
}

/// F2: the joiner sends heartbeats to all members, and reports which it reaches.
#[test]
fn f2_joiner_must_reach_leaders_peers() {
    let holder = 12;
    let far = far_from(1, holder)[0];
    let mut world = large_cluster(1, holder);
    world.meets(&s(20));
    world.silence(&s(far));
    world.peer(&s(20)).reaches.remove(&s(far));
    world.pass(ms(200));
    let join = || Message::Join {
        generation: Generation(3),
        version: String::new(),
    };
    world.says(&s(20), join());
    world.pass(secs(5));
    assert_eq!(world.written(&cluster_key()), [[""; 0]; 0]);
    world.says(&s(20), join());
    world.peer(&s(20)).reaches.insert(s(far));
    world.pass(ms(200));
    assert_eq!(world.members().last(), Some(&s(20)));
}

/// The holder and its candidates exchange heartbeats wherever they are on the ring.
#[test]
fn s5_candidates_heartbeat_holder() {
    let members: Vec<_> = (1..=COUNT).map(s).collect();
    let ring = Neighbours::new(&s(1), &members, None, 9);
    let apart = |holder: u16| (1..=5).find(|n| *n != holder && !ring.contains(&s(*n), &s(holder)));
    let found = (6..=COUNT).find_map(|holder| apart(holder).map(|candidate| (holder, candidate)));
    let (holder, candidate) = found.unwrap();
    let mut world = large_cluster(candidate, holder);
    world.pass(secs(1));
    assert_eq!(world.plan.targets[&s(holder).address], secs(1));
    let mut world = large_cluster(holder, holder);
    world.pass(secs(1));
    assert_eq!(world.plan.targets[&s(candidate).address], ms(200));
    world.silence(&s(candidate));
    world.pass(secs(28));
    assert!(
        !world.members().contains(&s(candidate)),
        "its silence is noticed"
    );
}

/// S4, R3: a firewall may refuse a dial to a live server, and a non-neighbour sends no heartbeat
/// that would correct the verdict.
#[test]
fn s4_refused_non_neighbour_stays_reachable() {
    let (me, far) = pair(1);
    let mut world = large_cluster(me, 1);
    let peer = s(far);
    let address = peer.address.clone();
    world.handle(Input::Link(LinkEvent::Down { peer: peer.clone() }));
    world.handle(Input::Link(LinkEvent::Refused { address }));
    world.pass(ms(100));
    let members = world.server.view(world.now).members;
    let there = members
        .iter()
        .find(|member| member.identity == peer)
        .unwrap();
    assert!(there.reachable);
}

/// S3: the next oldest of twelve is known to be alive.
#[test]
fn s3_hand_over_to_next_oldest() {
    for holder in [1, 7, 12] {
        let mut world = large_cluster(holder, holder);
        world.handle(Input::Command(Command::Leave));
        world.pass(ms(2_100));
        let next = if holder == 1 { 2 } else { 1 };
        assert_eq!(world.singleton().holder, s(next));
    }
}

/// S8: older candidates count even if they are not neighbours, unless they are known to be
/// unreachable.
#[test]
fn s8_older_candidates_go_first() {
    let holder = 1;
    let far = |me: u16| far_from(me, holder).into_iter().find(|far| *far < me);
    let (me, far) = (2..=COUNT)
        .find_map(|me| far(me).map(|far| (me, far)))
        .unwrap();
    for lost in [false, true] {
        let mut world = large_cluster(me, holder);
        if lost {
            for observer in neighbours(holder).of(&s(far)).cloned().collect::<Vec<_>>() {
                gossips(&mut world, &observer, &s(far));
            }
        }
        let holder = s(holder);
        world.silence(&holder);
        world.handle(Input::Link(LinkEvent::Down {
            peer: holder.clone(),
        }));
        let address = holder.address;
        world.handle(Input::Link(LinkEvent::Refused { address }));
        let turn = u64::from(me) - 2 - u64::from(lost);
        if turn > 0 {
            world.pass(ms(turn * 150 - 10));
            assert_eq!(world.written(&layout().singleton()), [[""; 0]; 0]);
        }
        world.pass(ms(20));
        assert_eq!(world.singleton().holder, s(me));
    }
}
