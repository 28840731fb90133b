//! Changes of the roster: the leader, removals and downing (rules R1 to R3, R6 to R8).

use super::joining::asks_to_join;
use super::world::{StoreResponse, World, layout, ms, s, secs};
use crate::cluster::membership::Membership;
use crate::gossip::{Gossip, Member, Status};
use crate::input::{Command, Input, NewCall, RequestId};
use crate::output::{Answer, ClusterEvent, StopReason};
use crate::records::call::CallOperation;
use crate::records::cluster::Generation;
use crate::records::layout::cluster_key;
use crate::wire::Message;
use std::sync::Arc;

/// The oldest server has lost the store, and no other.
#[test]
fn r2_storeless_member_does_not_lead() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.peer(&s(1)).store_age_ms = 60_000;
    world.meets(&s(4));
    asks_to_join(&mut world, &s(4), 3);
    world.pass(secs(3));
    assert_eq!(world.members(), [s(1), s(2), s(3), s(4)]);
}

/// R2: the leader is the oldest reachable member.
#[test]
fn r2_next_oldest_replaces_unreachable_leader() {
    let mut world = World::member(2, &[1, 2], 2);
    world.silence(&s(1));
    world.pass(secs(6));
    asks_to_join(&mut world, &s(3), 3);
    world.meets(&s(3));
    world.pass(ms(200));
    assert_eq!(
        world.members(),
        [s(1), s(2), s(3)],
        "an unreachable member blocks nobody"
    );
}

/// R1: two leaders at once are harmless.
#[test]
fn r1_generation_has_one_successor() {
    let mut world = World::member(1, &[1, 2], 1);
    world.hold(cluster_key());
    asks_to_join(&mut world, &s(3), 3);
    world.meets(&s(3));
    world.pass(ms(200));
    assert_eq!(world.held(), [["put cluster@0", "check singleton@0"]]);
    world.writes_roster(&[s(1), s(2), s(4)]);
    world.let_go(StoreResponse::Commit);
    assert_eq!(world.members(), [s(1), s(2), s(4)]);
    world.pass(secs(3));
    assert_eq!(
        world.members(),
        [s(1), s(2), s(4)],
        "the Join was of generation 3"
    );
}

#[test]
fn r1_lost_response_repeats_no_admission() {
    let mut world = World::member(1, &[1, 2], 1);
    world.hold(cluster_key());
    asks_to_join(&mut world, &s(3), 3);
    world.meets(&s(3));
    world.pass(ms(200));
    world.let_go(StoreResponse::Lost);
    world.pass(secs(3));
    assert_eq!(world.written(&cluster_key()).len(), 1);
    assert_eq!(world.roster().unwrap().generation, Generation(4));
}

/// R1: an `Exiting` member is removed at once, even while others are unreachable.
#[test]
fn r1_unreachable_member_blocks_no_leaver() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.silence(&s(3));
    world.pass(secs(6));
    let gossip = exiting(&world, 2);
    world.says(&s(2), gossip);
    assert_eq!(world.members(), [s(1), s(3)]);
    let change = ["put cluster@0", "check singleton@0"];
    assert_eq!(world.written(&cluster_key()), [change]);
}

#[test]
fn r2_only_leader_removes_leavers() {
    let mut world = World::member(3, &[1, 2, 3], 1);
    let gossip = exiting(&world, 2);
    world.says(&s(2), gossip);
    world.pass(secs(3));
    assert_eq!(world.members(), [s(1), s(2), s(3)]);
}

/// The gossip of a member that has left gracefully and waits to be removed.
fn exiting(world: &World, n: u16) -> Message {
    let mut membership = Membership::new(s(n), "1".into());
    membership.adopt(&world.roster().unwrap());
    membership.set_leaving(&s(n));
    membership.set_exiting(&s(n));
    let gossip = membership.gossip().clone();
    Message::Gossip {
        to: world.me.clone(),
        gossip,
    }
}

/// R2: a lower generation is never merged.
#[test]
fn r2_older_gossip_answered_not_merged() {
    let mut world = World::member(1, &[1, 2], 1);
    let old = exiting(&world, 2);
    world.writes_roster(&[s(1), s(2), s(3)]);
    // The change has gone to all, and a periodic round has followed it.
    world.pass(ms(1_500));
    world.forget();
    world.says(&s(2), old);
    let view = world.server.view(world.now);
    assert!(
        view.members
            .iter()
            .all(|member| member.status == Status::Up),
        "{view:?}"
    );
    assert!(
        world
            .sent
            .iter()
            .any(|(to, message)| *to == s(2) && matches!(message, Message::Gossip { .. }))
    );
}

/// A server that resumes from a pause finds a thousand old states of each peer in its queue.
#[test]
fn r2_gossip_backlog_gets_few_answers() {
    let mut world = World::member(1, &[1, 2], 1);
    let old = exiting(&world, 2);
    world.writes_roster(&[s(1), s(2), s(3)]);
    world.pass(ms(50));
    world.forget();
    for _ in 0..1_000 {
        world.says(&s(2), old.clone());
    }
    let gossips = |(_, message): &&(_, Message)| matches!(message, Message::Gossip { .. });
    assert!(world.sent.iter().filter(gossips).count() < 40);
}

/// R2: gossip of a higher generation triggers one read; only the store is trusted for the roster.
#[test]
fn r2_newer_gossip_only_triggers_read() {
    let mut world = World::member(1, &[1, 2], 1);
    let mut gossip = Gossip::default();
    let member = Member {
        identity: s(2),
        status: Status::Up,
        version: String::new(),
    };
    gossip.members.insert(s(2), member);
    gossip.roster.generation = Generation(9);
    gossip.roster.listed = vec![s(2)];
    let to = s(1);
    let gossip = Arc::new(gossip);
    world.says(&s(2), Message::Gossip { to, gossip });
    assert_eq!(world.queries.len(), 1);
    assert_eq!(world.stops, []);
    assert_eq!(world.server.view(world.now).generation, Generation(3));
}

/// R2: a member that never sent a heartbeat is unreachable after the detection time.
#[test]
fn r2_always_silent_member_is_unreachable() {
    let mut world = World::member(1, &[1, 2], 1);
    world.writes_roster(&[s(1), s(2), s(3)]);
    world.forget();
    world.pass(ms(4_900));
    assert_eq!(world.events, []);
    world.pass(ms(200));
    let member = s(3);
    assert_eq!(world.events, [ClusterEvent::Unreachable { member }]);
}

fn call() -> NewCall {
    NewCall {
        id: crate::identity::CallId::new("018e2b1c-5f00-7000-8000-000000000001"),
        user: "u".into(),
        route: "POST /contexts".into(),
        key: None,
        operation: CallOperation::CreateContext {
            name: "etl".into(),
            settings: "{}".into(),
            adhoc: false,
        },
        wait: secs(30),
    }
}

/// R6, R8: a gateway that is downed answers 503, leaves the records open, and exits.
#[test]
fn r6_downed_member_answers_and_exits() {
    let mut world = World::member(2, &[1, 2], 1);
    let request = RequestId(1);
    let call = call();
    world.handle(Input::Command(Command::Call {
        request,
        call: call.clone().into(),
    }));
    world.writes_roster(&[s(1)]);
    assert_eq!(world.answer_to(1), Some(&Answer::Unknown));
    let generation = Generation(4);
    assert_eq!(world.stops, [StopReason::LeftOut { generation }]);
    let open: Option<crate::store::Versioned<crate::records::call::CallRecord>> =
        world.get(&layout().call(&call.id));
    assert_eq!(
        open.unwrap().value.progress,
        crate::records::call::CallState::Open
    );
}

/// R6: only the roster read from the store stops a member; other members' reports do not.
#[test]
fn r6_downing_needs_roster_read() {
    let mut world = World::member(2, &[1, 2], 1);
    world.slow_reads = true;
    world.writes_roster(&[s(1)]);
    world.pass(secs(3));
    assert_eq!(world.stops, []);
    world.release_reads();
    assert_eq!(world.stops.len(), 1);
}

/// R6: a server is downed only by a roster later than one that contained it.
#[test]
fn r6_joiner_is_not_downed() {
    let mut world = World::newcomer(&s(3), &[1, 2], 1);
    world.writes_roster(&[s(1)]);
    world.pass(secs(3));
    assert_eq!(world.stops, []);
}

/// R7: this holds however unstable the cluster is, and heartbeats, links and the process stay up.
#[test]
fn r7_no_downing_without_store() {
    for n in 1..=3 {
        let mut world = World::member(n, &[1, 2, 3], 1);
        world.store_unavailable = true;
        for other in (1..=3).filter(|other| *other != n) {
            world.silence(&s(other));
        }
        world.pass(secs(300));
        assert_eq!(world.stops, []);
        assert_eq!(world.roster().unwrap().generation, Generation(3));
        world.store_unavailable = false;
        world.pass(ms(600));
        assert_eq!(world.stops, []);
    }
}
