//! Proofs of death that are repeated, refuted or outdated (rule S4).

use super::singleton::{broke, refused, taken_by};
use super::world::{World, ms, reincarnated, s};
use crate::input::{Input, LinkEvent};
use crate::output::ClusterEvent::{ProofOfDeath, Reachable, Unreachable};
use crate::output::TakenBy;

fn dies(world: &mut World, member: u16) {
    world.silence(&s(member));
    broke(world, &s(member));
    refused(world, member);
}

/// How often the server's whole state contains this value.
fn copies(world: &World, value: &impl std::fmt::Debug) -> usize {
    format!("{:?}", world.server.node)
        .matches(&format!("{value:?}"))
        .count()
}

#[test]
fn s4_second_proof_is_not_reported() {
    let mut world = World::member(3, &[1, 2, 3], 1);
    dies(&mut world, 1);
    world.handle(Input::Link(LinkEvent::Up {
        peer: reincarnated(1),
    }));
    let proof = ProofOfDeath {
        member: s(1),
        how: "refused",
    };
    assert_eq!(world.events, [proof, Unreachable { member: s(1) }]);
}

#[test]
fn s4_one_disconnect_gives_one_proof() {
    let mut world = World::member(1, &[1, 2], 1);
    dies(&mut world, 2);
    world.heartbeat(&s(2));
    refused(&mut world, 2);
    assert_eq!(
        world.events,
        [Unreachable { member: s(2) }, Reachable { member: s(2) }]
    );
}

#[test]
fn s4_never_against_itself() {
    let mut world = World::member(1, &[1, 2], 1);
    world.handle(Input::Link(LinkEvent::Up {
        peer: reincarnated(1),
    }));
    assert_eq!(world.events, []);
}

#[test]
fn s4_successor_can_be_proved_dead() {
    let mut world = World::member(3, &[1, 2, 3], 1);
    dies(&mut world, 1);
    world.takes_singleton(&s(2));
    world.heartbeat(&s(2));
    dies(&mut world, 2);
    assert_eq!(taken_by(&world), [TakenBy::Proof]);
}

#[test]
fn s4_removed_members_evidence_is_dropped() {
    let remembered = |evidence: fn(&mut World)| {
        let mut world = World::member(4, &[1, 2, 3, 4], 1);
        evidence(&mut world);
        world.takes_singleton(&s(2));
        world.writes_roster(&[2, 3, 4].map(s));
        broke(&mut world, &s(1));
        dies(&mut world, 2);
        copies(&world, &s(1))
    };
    let refuted = |world: &mut World| {
        dies(world, 1);
        world.heartbeat(&s(1));
    };
    let usual = remembered(|_| {});
    assert_eq!(remembered(|world| broke(world, &s(1))), usual);
    assert_eq!(remembered(|world| dies(world, 1)), usual);
    assert_eq!(remembered(refuted), usual);
}

#[test]
fn w4_only_latest_claims_are_kept() {
    let mut world = World::member(2, &[1, 2], 1);
    world.read_only = true;
    dies(&mut world, 1);
    world.pass(ms(1_050));
    assert_eq!(copies(&world, &world.commits[0].0.id), 0);
    let (late, _) = world.commits[world.commits.len() - 3].clone();
    world.comes_late(&late);
    assert_eq!(taken_by(&world), [TakenBy::Proof]);
}
