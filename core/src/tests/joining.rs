//! Joining: which member admits a joiner, when, and under which guards (rule F2).

use super::races::warnings;
use super::world::{World, ms, reincarnated, s, secs};
use crate::cluster::membership::Membership;
use crate::gossip::Status;
use crate::identity::{Identity, Incarnation};
use crate::input::{Command, Input, LinkEvent};
use crate::records::cluster::Generation;
use crate::records::layout::cluster_key;
use crate::wire::Message;

pub(super) fn asks_to_join(world: &mut World, joiner: &Identity, generation: u64) {
    let generation = Generation(generation);
    let version = "1".to_owned();
    world.says(
        joiner,
        Message::Join {
            generation,
            version,
        },
    );
}

fn refusals(world: &World) -> Vec<u64> {
    let all = world.sent.iter().filter_map(|(_, message)| match message {
        Message::JoinRefused { generation } => Some(generation.0),
        _ => None,
    });
    all.collect()
}

#[test]
fn f2_leader_admits_joiner_as_youngest() {
    let mut world = World::member(1, &[1, 2], 1);
    asks_to_join(&mut world, &s(3), 3);
    assert_eq!(
        world.members(),
        [s(1), s(2)],
        "it has sent no heartbeat yet"
    );
    world.meets(&s(3));
    world.pass(ms(200));
    let admission = ["put cluster@0", "check singleton@0"];
    assert_eq!(world.written(&cluster_key()), [admission]);
    assert_eq!(world.members(), [s(1), s(2), s(3)]);
    assert_eq!(world.roster().unwrap().generation, Generation(4));
    let status = |view: crate::view::ClusterView| view.members.last().unwrap().status;
    assert_eq!(status(world.server.view(world.now)), Status::Up);
}

/// A joiner that asked once and disappeared is not dialled or sent heartbeats forever.
#[test]
fn f2_silent_joiner_is_forgotten() {
    let mut world = World::member(1, &[1, 2], 1);
    asks_to_join(&mut world, &s(4), 3);
    let knows = |world: &World| {
        let view = world.server.view(world.now);
        view.members.iter().any(|member| member.identity == s(4))
    };
    assert!(knows(&world));
    world.pass(secs(30));
    assert!(!knows(&world));
    assert!(!world.dials.contains(&s(4).address), "{:?}", world.dials);
}

/// It may have been admitted meanwhile, and without our heartbeats one of us would be downed.
#[test]
fn f2_joiner_gets_heartbeats_during_outage() {
    let mut world = World::member(1, &[1, 2], 1);
    asks_to_join(&mut world, &s(4), 3);
    world.store_unavailable = true;
    world.pass(secs(30));
    assert!(world.plan.targets.contains_key(&s(4).address));
    world.store_unavailable = false;
    world.pass(secs(30));
    assert!(!world.plan.targets.contains_key(&s(4).address));
}

/// The same for a joiner that names a generation which this server could not read.
#[test]
fn f2_newer_generation_joiner_gets_heartbeats() {
    let mut world = World::member(2, &[1, 2], 1);
    world.store_unavailable = true;
    asks_to_join(&mut world, &s(4), 4);
    world.pass(secs(1));
    assert!(world.plan.targets.contains_key(&s(4).address));
}

/// Otherwise no member could admit it while we drain.
#[test]
fn f2_leaving_server_heartbeats_joiner() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.handle(Input::Command(Command::Leave));
    asks_to_join(&mut world, &s(4), 3);
    world.pass(ms(10));
    assert!(world.plan.targets.contains_key(&s(4).address));
}

/// A server that died repeatedly before it was admitted is still monitored in the end.
#[test]
fn f2_admitted_after_many_incarnations() {
    let mut world = World::member(1, &[1, 2], 1);
    let incarnation = |n: u64| Identity::new(s(3).address, Incarnation(1_000 + n));
    for n in 0..300 {
        asks_to_join(&mut world, &incarnation(n), 3);
        world.meets(&incarnation(n));
        world.peers.remove(&incarnation(n));
        world.handle(Input::Link(LinkEvent::Down {
            peer: incarnation(n),
        }));
    }
    assert_eq!(world.members(), [s(1), s(2)]);
    asks_to_join(&mut world, &incarnation(300), 3);
    world.meets(&incarnation(300));
    world.pass(secs(2));
    assert_eq!(world.members(), [s(1), s(2), incarnation(300)]);
}

/// The leader may be able to read the store, but not to write to it.
#[test]
fn f2_non_leader_admits_in_turn() {
    for connected in [true, false] {
        let mut world = World::member(3, &[1, 2, 3], 1);
        world.meets(&s(4));
        if !connected {
            world.peer(&s(4)).reaches.remove(&s(2));
        }
        world.pass(ms(200));
        asks_to_join(&mut world, &s(4), 3);
        world.pass(ms(1_900));
        assert_eq!(world.members(), [s(1), s(2), s(3)], "two are older");
        world.pass(ms(300));
        assert_eq!(world.members().contains(&s(4)), connected);
    }
}

/// Without this rule, one bad link downs two servers in turn, forever.
#[test]
fn f2_joiner_must_reach_leaders_peers() {
    let mut world = World::member(1, &[1, 2], 1);
    world.meets(&s(3));
    world.peer(&s(3)).reaches.remove(&s(2));
    world.pass(ms(200));
    asks_to_join(&mut world, &s(3), 3);
    world.pass(secs(5));
    assert_eq!(
        world.members(),
        [s(1), s(2)],
        "2 is unreachable for the joiner"
    );
    world.peer(&s(3)).reaches.insert(s(2));
    world.peer(&s(2)).reaches.remove(&s(3));
    world.pass(secs(5));
    asks_to_join(&mut world, &s(3), 3);
    assert_eq!(
        world.members(),
        [s(1), s(2)],
        "the joiner is unreachable for 2"
    );
    world.peer(&s(2)).reaches.insert(s(3));
    world.pass(ms(200));
    assert_eq!(world.members(), [s(1), s(2), s(3)]);
}

/// Connected with the leader itself, in both directions.
#[test]
fn f2_joiner_must_reach_leader() {
    let mut world = World::member(1, &[1, 2], 1);
    world.meets(&s(3));
    world.peer(&s(3)).reaches.remove(&s(1));
    world.pass(ms(200));
    asks_to_join(&mut world, &s(3), 3);
    world.pass(secs(4));
    assert_eq!(world.members(), [s(1), s(2)]);
    world.peer(&s(3)).reaches.insert(s(1));
    world.pass(ms(200));
    assert_eq!(world.members(), [s(1), s(2), s(3)]);
}

#[test]
fn f2_unreachable_member_blocks_no_joiner() {
    let mut world = World::member(1, &[1, 2, 4], 1);
    world.silence(&s(2));
    world.pass(secs(6));
    world.meets(&s(3));
    world.peer(&s(3)).reaches.remove(&s(2));
    world.pass(ms(200));
    asks_to_join(&mut world, &s(3), 3);
    assert_eq!(world.members(), [s(1), s(2), s(4), s(3)]);
}

/// An incarnation is admitted only in the successor of the generation that its Join named.
#[test]
fn f2_admitted_only_into_next_generation() {
    let mut world = World::member(1, &[1, 2], 1);
    asks_to_join(&mut world, &s(3), 3);
    world.writes_roster(&[s(2), s(1)]);
    world.meets(&s(3));
    world.pass(secs(3));
    assert_eq!(world.members(), [s(2), s(1)]);
}

/// The same, from the other side: this leader is the oldest in both generations.
#[test]
fn f2_new_generation_voids_waiting_join() {
    let mut world = World::member(1, &[1, 2], 1);
    asks_to_join(&mut world, &s(3), 3);
    world.writes_roster(&[s(1)]);
    world.meets(&s(3));
    world.pass(secs(3));
    assert_eq!(world.members(), [s(1)]);
}

#[test]
fn f2_old_generation_is_refused() {
    let mut world = World::member(1, &[1, 2], 1);
    asks_to_join(&mut world, &s(3), 2);
    assert_eq!(refusals(&world), [3]);
    world.meets(&s(3));
    world.pass(secs(3));
    assert_eq!(world.members(), [s(1), s(2)]);
    let any = World::member(2, &[1, 2], 1);
    let mut any = any;
    asks_to_join(&mut any, &s(3), 2);
    assert_eq!(refusals(&any), [3], "not the leader only");
}

/// The leader has not read the generation yet: it reads the roster instead of refusing the joiner.
#[test]
fn f2_later_generation_triggers_read() {
    let mut world = World::member(1, &[1, 2], 1);
    world.watched = false;
    world.writes_roster(&[s(1)]);
    asks_to_join(&mut world, &s(3), 4);
    assert_eq!((refusals(&world), world.members()), (vec![], vec![s(1)]));
    asks_to_join(&mut world, &s(3), 4);
    world.meets(&s(3));
    world.pass(ms(200));
    assert_eq!(world.members(), [s(1), s(3)]);
}

/// In one write, without waiting for convergence.
#[test]
fn f2_one_write_replaces_incarnation() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.silence(&s(2));
    asks_to_join(&mut world, &reincarnated(2), 3);
    world.meets(&reincarnated(2));
    world.peer(&s(3)).reaches.remove(&s(2));
    world.pass(ms(200));
    assert_eq!(world.members(), [s(1), s(3), reincarnated(2)]);
    let change = ["put cluster@0", "check singleton@0"];
    assert_eq!(world.written(&cluster_key()), [change]);
}

/// The last of several incarnations is admitted.
#[test]
fn f2_last_incarnation_is_admitted() {
    let mut world = World::member(1, &[1, 2], 1);
    asks_to_join(&mut world, &s(3), 3);
    asks_to_join(&mut world, &reincarnated(3), 3);
    for incarnation in [s(3), reincarnated(3)] {
        world.reaches(&incarnation);
    }
    world.pass(ms(200));
    assert_eq!(world.members(), [s(1), s(2), reincarnated(3)]);
}

/// A joiner that asked and disappeared is forgotten, and blocks nothing.
#[test]
fn f2_new_generation_forgets_joiner() {
    let mut world = World::member(1, &[1, 2], 1);
    asks_to_join(&mut world, &s(3), 3);
    assert_eq!(world.server.view(world.now).members.len(), 3);
    world.writes_roster(&[s(1), s(2), s(4)]);
    let members = world.server.view(world.now).members;
    let members: Vec<_> = members.into_iter().map(|member| member.identity).collect();
    assert_eq!(members, [s(1), s(2), s(4)]);
}

/// Nor does it matter how many of its incarnations sent a Join but no heartbeat.
#[test]
fn f2_admitted_after_many_silent_incarnations() {
    let mut world = World::member(1, &[1, 2], 1);
    let incarnation = |n: u64| Identity::new(s(3).address, Incarnation(1_000 + n));
    (0..300).for_each(|n| asks_to_join(&mut world, &incarnation(n), 3));
    world.meets(&incarnation(299));
    world.pass(secs(2));
    assert_eq!(world.members(), [s(1), s(2), incarnation(299)]);
}

/// A server that replaces its earlier incarnation needs no free slot.
#[test]
fn f2_full_cluster_admits_only_replacements() {
    let all: Vec<u16> = (1..=16).collect();
    let mut world = World::member(1, &all, 1);
    world.silence(&s(2));
    for joiner in [s(17), reincarnated(2)] {
        asks_to_join(&mut world, &joiner, 3);
        world.meets(&joiner);
    }
    for other in 3..=16 {
        world.peer(&s(other)).reaches.remove(&s(2));
    }
    world.pass(ms(200));
    let members = world.members();
    assert_eq!(members.len(), 16);
    assert!(members.contains(&reincarnated(2)) && !members.contains(&s(17)));
    let text = warnings(&world);
    assert!(
        text.len() == 1 && text[0].contains(&s(17).address.to_string()),
        "{text:?}"
    );
}

/// The member that it asked may be gone too, and then only gossip reports it.
#[test]
fn gossiped_joiner_is_forgotten() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    let mut theirs = Membership::new(s(2), String::new());
    theirs.adopt(&world.roster().unwrap());
    assert!(theirs.add_joining(&s(4), "1"));
    let to = s(1);
    let gossip = theirs.gossip().clone();
    world.says(&s(2), Message::Gossip { to, gossip });
    let knows = |world: &World| {
        let view = world.server.view(world.now);
        view.members.iter().any(|member| member.identity == s(4))
    };
    world.pass(secs(30));
    assert!(knows(&world));
    world.pass(secs(40));
    assert!(!knows(&world));
}
