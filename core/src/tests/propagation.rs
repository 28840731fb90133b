//! Changes that are passed on at once, without waiting for periodic gossip or the next read.

use super::fixtures::{call_id, creation, gateway};
use super::joining::asks_to_join;
use super::leave::says_that_it_leaves;
use super::world::{World, config, layout, ms, s, secs};
use crate::cluster::membership::Membership;
use crate::identity::Identity;
use crate::input::{Command, Input, LinkEvent};
use crate::output::ClusterEvent;
use crate::records::cluster::Generation;
use crate::records::singleton::Epoch;
use crate::wire::Message;

/// Server 2 of three, between two rounds of gossip.
fn at_rest() -> World {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.pass(ms(250));
    world.forget();
    world
}

/// The members that were sent gossip, each once.
fn gossip_targets(world: &World) -> Vec<Identity> {
    let all = world.sent.iter();
    let gossip = all.filter(|(_, message)| matches!(message, Message::Gossip { .. }));
    let mut gossip_targets: Vec<_> = gossip.map(|(to, _)| to.clone()).collect();
    gossip_targets.sort();
    gossip_targets.dedup();
    gossip_targets
}

#[test]
fn idle_gossip_rotates_each_second() {
    let mut world = at_rest();
    world.pass(secs(2));
    assert_eq!(world.sent.len(), 2);
    assert_eq!(gossip_targets(&world), [s(1), s(3)]);
}

#[test]
fn member_change_reaches_all_immediately() {
    let leaves: fn(&mut World) = |world| says_that_it_leaves(world, 3);
    let joins: fn(&mut World) = |world| asks_to_join(world, &s(4), 3);
    for news in [leaves, joins] {
        let mut world = at_rest();
        news(&mut world);
        assert_eq!(gossip_targets(&world), [s(1), s(3)]);
    }
}

#[test]
fn reconnected_member_gets_gossip() {
    let mut world = at_rest();
    world.handle(Input::Link(LinkEvent::Down { peer: s(3) }));
    world.handle(Input::Link(LinkEvent::Up { peer: s(3) }));
    assert_eq!(gossip_targets(&world), [s(3)]);
}

#[test]
fn roster_and_holder_announced_immediately() {
    let mut world = at_rest();
    let generation = Generation(4);
    let listed = vec![s(1), s(2), s(3), s(4)];
    world.writes_roster(&listed);
    assert_eq!(world.plan.beat.as_ref().unwrap().generation, generation);
    let epoch = Epoch(6);
    let holder = s(3);
    world.takes_singleton(&holder);
    assert_eq!(world.plan.beat.as_ref().unwrap().epoch, epoch);
    let roster = ClusterEvent::RosterChanged { generation, listed };
    let moved = ClusterEvent::SingletonMoved { epoch, holder };
    assert_eq!(world.events, [roster, moved]);
}

#[test]
fn member_in_anothers_place_gets_heartbeats() {
    let mut world = at_rest();
    world.writes_roster(&[s(1), s(2), s(4)]);
    let targets = world.plan.targets.keys().cloned();
    assert!(targets.eq([s(1).address, s(4).address]));
}

#[test]
fn b1_peers_generation_replaces_lost_event() {
    let sends_heartbeats: fn(&mut World) = |world| world.heartbeat(&s(1));
    let joins: fn(&mut World) = |world| asks_to_join(world, &s(4), 4);
    for knows in [sends_heartbeats, joins] {
        let mut world = at_rest();
        world.watched = false;
        world.writes_roster(&[s(1), s(2)]);
        knows(&mut world);
        assert_eq!(world.server.view(world.now).generation, Generation(4));
    }
}

#[test]
fn b1_change_during_read_rereads_once() {
    let mut world = gateway();
    world.asks(1, creation("etl"));
    world.forget();
    world.slow_reads = true;
    let key = layout().call(&call_id(1));
    for _ in 0..5 {
        world.notify([key.clone()].into());
        world.run();
    }
    assert_eq!(world.queries.len(), 1);
    world.release_reads();
    assert_eq!(world.queries.len(), 2);
}

/// A member sends its state after this change.
pub(super) fn gossips(world: &mut World, from: u16, change: impl FnOnce(&mut Membership) -> bool) {
    let mut theirs = Membership::new(s(from), String::new());
    theirs.adopt(&world.roster().unwrap());
    assert!(change(&mut theirs));
    let to = world.me.clone();
    let gossip = theirs.gossip().clone();
    world.says(&s(from), Message::Gossip { to, gossip });
}

#[test]
fn rounds_are_20_ms_apart() {
    let mut world = at_rest();
    asks_to_join(&mut world, &s(4), 3);
    world.forget();
    asks_to_join(&mut world, &s(5), 3);
    world.pass(ms(19));
    assert_eq!(gossip_targets(&world), []);
    world.pass(ms(1));
    assert_eq!(gossip_targets(&world), [s(1), s(3)]);
}

#[test]
fn draining_server_gossips_once() {
    let mut world = at_rest();
    world.handle(Input::Command(Command::Leave));
    world.pass(ms(500));
    assert_eq!(world.sent.len(), 2);
}

/// How many messages server 2 sends at once when server 1 shows an outdated state.
fn replies(world: &mut World) -> usize {
    let gossip = Membership::new(s(1), String::new()).gossip().clone();
    world.forget();
    world.says(&s(1), Message::Gossip { to: s(2), gossip });
    world.sent.len()
}

/// Within 20 ms of a periodic round, the change is still to be sent.
#[test]
fn change_takes_the_place_of_a_reply() {
    for since_round in [10, 250] {
        let mut world = World::member(2, &[1, 2, 3], 1);
        world.pass(secs(1) + ms(since_round));
        asks_to_join(&mut world, &s(4), 3);
        assert_eq!(replies(&mut world), 0, "{since_round}");
    }
}

#[test]
fn further_replies_wait_for_the_round() {
    let mut world = at_rest();
    // A periodic round has come after the last change.
    world.pass(secs(1));
    // The rounds alternate between the other two members.
    for _ in 0..2 {
        let sent = [(); 3].map(|()| replies(&mut world));
        assert_eq!(sent, [1, 0, 0]);
        world.pass(secs(1));
        assert!(gossip_targets(&world).contains(&s(1)));
    }
}

#[test]
fn only_members_get_gossip() {
    let mut world = at_rest();
    for peer in [s(2), s(9)] {
        world.handle(Input::Link(LinkEvent::Up { peer }));
    }
    assert_eq!(gossip_targets(&world), []);
}

#[test]
fn no_gossip_before_first_read() {
    let mut world = World::start(&s(2), at_rest().store, config());
    world.store_unavailable = true;
    gossips(&mut world, 1, |_| true);
    world.handle(Input::Link(LinkEvent::Up { peer: s(1) }));
    assert_eq!(gossip_targets(&world), []);
}
