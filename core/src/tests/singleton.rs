//! The singleton: how it is kept and how it moves (rules S1 to S9, W1, W4).

use super::world::{StoreResponse, World, config, layout, ms, reincarnated, s, secs};
use crate::identity::Identity;
use crate::input::{Input, LinkEvent};
use crate::output::{ClusterEvent, TakenBy};
use crate::records::singleton::{ChallengeRecord, PulseRecord};
use crate::store::transaction::CommitOutcome;

const CHALLENGE: [&str; 3] = ["check singleton@0", "check pulse@0", "put challenge@0"];
const CLAIM: [&str; 3] = ["put singleton@0", "check cluster@0", "put pulse@0"];
const CLAIM_BY_PROOF: [&str; 3] = ["put singleton@0", "check cluster@0", "put pulse"];

/// A candidate whose holder, 1, answers only when the test says so.
fn candidate(n: u16, members: &[u16]) -> World {
    let mut store = crate::store::model::StoreModel::new();
    super::world::cluster(&mut store, 3, members, &s(1));
    let mut world = World::start(&s(n), store, config());
    world.holder_writes_heartbeats = false;
    world.run();
    for other in members.iter().filter(|other| **other != n) {
        world.meets(&s(*other));
    }
    world.pass(ms(1_050));
    world.forget();
    world
}

fn challenges(world: &World) -> Vec<Vec<String>> {
    world.written(&layout().challenge())
}

fn claims(world: &World) -> Vec<Vec<String>> {
    world.written(&layout().singleton())
}

pub(super) fn broke(world: &mut World, peer: &Identity) {
    world.handle(Input::Link(LinkEvent::Down { peer: peer.clone() }));
}

pub(super) fn refused(world: &mut World, n: u16) {
    let address = s(n).address;
    world.handle(Input::Link(LinkEvent::Refused { address }));
}

pub(super) fn taken_by(world: &World) -> Vec<TakenBy> {
    let all = world.events.iter().filter_map(|event| match event {
        ClusterEvent::OfficeTaken { by, .. } => Some(*by),
        _ => None,
    });
    all.collect()
}

#[test]
fn s1_healthy_holder_keeps_it() {
    let mut world = World::member(2, &[1, 2, 3], 2);
    world.writes_roster(&[s(1), s(3), s(2)]);
    world.silence(&s(1));
    world.pass(secs(20));
    assert_eq!((world.singleton().holder, claims(&world)), (s(2), vec![]));
}

/// The holder: `pulse` every 2 s, under the fence.
#[test]
fn s5_store_heartbeat_every_two_seconds() {
    let mut world = World::member(1, &[1, 2], 1);
    world.pass(secs(10));
    let store_heartbeats = world.written(&layout().pulse());
    assert_eq!(store_heartbeats, [["check singleton@0", "put pulse"]; 5]);
}

/// S4: the connection broke and a new dial is refused by the peer itself.
#[test]
fn s4_disconnect_and_refusal_prove_death() {
    let mut world = candidate(2, &[1, 2, 3]);
    broke(&mut world, &s(1));
    assert_eq!(world.commits, []);
    refused(&mut world, 1);
    assert_eq!(claims(&world), [CLAIM_BY_PROOF]);
    assert_eq!(
        (world.singleton().epoch.0, world.singleton().holder),
        (6, s(2))
    );
    assert_eq!(taken_by(&world), [TakenBy::Proof]);
}

#[test]
fn s4_refusal_alone_is_no_proof() {
    let mut world = candidate(2, &[1, 2, 3]);
    refused(&mut world, 1);
    world.pass(ms(500));
    assert_eq!(world.commits, []);
}

#[test]
fn s4_silence_is_no_proof() {
    let mut world = candidate(2, &[1, 2, 3]);
    broke(&mut world, &s(1));
    let address = s(1).address;
    world.handle(Input::Link(LinkEvent::Silent { address }));
    world.pass(ms(500));
    assert_eq!(world.commits, []);
}

#[test]
fn s4_reconnect_cancels_partial_proof() {
    let mut world = candidate(2, &[1, 2, 3]);
    broke(&mut world, &s(1));
    world.handle(Input::Link(LinkEvent::Up { peer: s(1) }));
    refused(&mut world, 1);
    world.pass(ms(500));
    assert_eq!(world.commits, []);
}

#[test]
fn s4_new_incarnation_proves_death() {
    let mut world = candidate(2, &[1, 2, 3]);
    world.handle(Input::Link(LinkEvent::Up {
        peer: reincarnated(1),
    }));
    assert_eq!(claims(&world), [CLAIM_BY_PROOF]);
    assert_eq!(world.singleton().holder, s(2));
}

/// A slow link delivers the answer of the holder's earlier incarnation after the current one is
/// known.
#[test]
fn s4_removed_incarnation_proves_nothing() {
    let mut world = candidate(2, &[1, 2, 3]);
    world.writes_roster(&[s(2), s(3), reincarnated(1)]);
    world.takes_singleton(&reincarnated(1));
    world.forget();
    world.handle(Input::Link(LinkEvent::Up { peer: s(1) }));
    assert_eq!(world.commits, []);
    assert_eq!(world.singleton().holder, reincarnated(1));
}

#[test]
fn s4_other_servers_death_moves_nothing() {
    let mut world = candidate(2, &[1, 2, 3]);
    broke(&mut world, &s(3));
    refused(&mut world, 3);
    world.handle(Input::Link(LinkEvent::Up {
        peer: reincarnated(3),
    }));
    world.pass(ms(500));
    assert_eq!(world.commits, []);
}

/// S4: if the member turns out to be alive, no proof is accepted against that incarnation again.
#[test]
fn s4_refuted_proof_is_not_repeated() {
    let mut world = candidate(3, &[1, 2, 3]);
    broke(&mut world, &s(1));
    refused(&mut world, 1);
    let how = "refused";
    let proof = ClusterEvent::ProofOfDeath { member: s(1), how };
    assert!(world.events.contains(&proof));
    world.heartbeat(&s(1));
    world.pass(secs(1));
    assert_eq!(
        claims(&world),
        [[""; 0]; 0],
        "it was not yet its turn, and 1 sends heartbeats"
    );
    world.forget();
    broke(&mut world, &s(1));
    refused(&mut world, 1);
    world.pass(secs(1));
    assert!(!world.events.contains(&proof));
    assert_eq!(claims(&world), [[""; 0]; 0]);
}

/// S4: the same if that shows only after the take-over, and the member holds the singleton again.
#[test]
fn s4_refutation_outlasts_take_over() {
    let mut world = candidate(2, &[1, 2, 3]);
    broke(&mut world, &s(1));
    refused(&mut world, 1);
    assert_eq!(world.singleton().holder, s(2));
    world.heartbeat(&s(1));
    world.takes_singleton(&s(1));
    world.forget();
    broke(&mut world, &s(1));
    refused(&mut world, 1);
    world.pass(ms(500));
    assert_eq!(claims(&world), [[""; 0]; 0]);
    assert_eq!(world.singleton().holder, s(1));
}

/// S2: the claim is refused if the roster or the singleton changed.
#[test]
fn s2_claim_guards_singleton_and_roster() {
    let mut world = candidate(2, &[1, 2, 3]);
    world.hold(layout().singleton());
    broke(&mut world, &s(1));
    refused(&mut world, 1);
    world.watched = false;
    world.writes_roster(&[s(1), s(3)]);
    world.let_go(StoreResponse::Commit);
    assert_eq!(
        (world.singleton().epoch.0, world.singleton().holder),
        (5, s(1))
    );
    assert_eq!(world.stops.len(), 1, "it reads that it is downed");

    let mut world = candidate(2, &[1, 2, 3]);
    world.hold(layout().singleton());
    broke(&mut world, &s(1));
    refused(&mut world, 1);
    world.takes_singleton(&s(3));
    world.let_go(StoreResponse::Commit);
    assert_eq!(world.singleton().holder, s(3));
    world.pass(ms(500));
    assert_eq!(
        claims(&world).len(),
        1,
        "the victim is not the holder any more"
    );
}

#[test]
fn s2_read_confirms_lost_claim_response() {
    let mut world = candidate(2, &[1, 2, 3]);
    world.hold(layout().singleton());
    broke(&mut world, &s(1));
    refused(&mut world, 1);
    world.let_go(StoreResponse::Lost);
    world.pass(secs(1));
    assert_eq!((claims(&world).len(), world.singleton().epoch.0), (1, 6));
    assert_eq!(taken_by(&world).len(), 1);
}

/// W4: it may still be committed, and only its guards decide whether it is.
#[test]
fn s2_unknown_claim_is_decided_again() {
    let mut world = candidate(2, &[1, 2, 3]);
    world.hold(layout().singleton());
    world.silence(&s(1));
    broke(&mut world, &s(1));
    refused(&mut world, 1);
    world.let_go(StoreResponse::Unknown);
    world.pass(ms(200));
    assert_eq!((claims(&world).len(), world.singleton().epoch.0), (2, 6));
}

/// S5: guarded by the versions of `singleton` and `pulse`.
#[test]
fn s5_silent_holder_is_challenged() {
    let mut world = candidate(2, &[1, 2, 3]);
    world.silence(&s(1));
    world.pass(ms(640));
    assert_eq!(world.commits, []);
    world.pass(ms(20));
    assert_eq!(challenges(&world), [CHALLENGE]);
    let record: ChallengeRecord = world.get(&layout().challenge()).unwrap().value;
    assert_eq!((record.epoch.0, record.challenger), (5, Some(s(2))));
    assert_eq!(claims(&world), [[""; 0]; 0]);
}

#[test]
fn s5_changed_records_void_challenge() {
    type Change = fn(&mut World);
    let changes: [Change; 2] = [World::store_heartbeat, |world| world.takes_singleton(&s(3))];
    for change in changes {
        let mut world = candidate(2, &[1, 2, 3]);
        world.hold(layout().challenge());
        world.silence(&s(1));
        world.pass(ms(700));
        world.watched = false;
        change(&mut world);
        let before = world.singleton();
        world.answer_held(StoreResponse::Commit);
        world.pass(ms(400));
        assert_eq!((world.singleton(), claims(&world).len()), (before, 0));
        let record: ChallengeRecord = world.get(&layout().challenge()).unwrap().value;
        assert_eq!(record.challenger, None);
    }
}

#[test]
fn s5_unanswered_challenge_allows_claim() {
    let mut world = candidate(2, &[1, 2, 3]);
    world.silence(&s(1));
    world.pass(ms(890));
    assert_eq!(claims(&world), [[""; 0]; 0]);
    world.pass(ms(20));
    assert_eq!(claims(&world), [CLAIM]);
    assert_eq!(
        (world.singleton().epoch.0, world.singleton().holder),
        (6, s(2))
    );
    assert_eq!(taken_by(&world), [TakenBy::Challenge]);
}

/// S5: the claim is guarded by the version of `pulse` at the challenge's commit.
#[test]
fn s5_answered_challenge_moves_nothing() {
    for watched in [true, false] {
        let mut world = candidate(2, &[1, 2, 3]);
        world.silence(&s(1));
        world.pass(ms(700));
        assert_eq!(challenges(&world), [CHALLENGE]);
        world.watched = watched;
        world.store_heartbeat();
        world.pass(ms(400));
        assert_eq!(
            (world.singleton().epoch.0, world.singleton().holder),
            (5, s(1))
        );
    }
}

/// S5: three times the challenge's own commit time, if that is longer.
#[test]
fn s5_slow_store_lengthens_wait() {
    let mut world = candidate(2, &[1, 2, 3]);
    world.hold(layout().challenge());
    world.silence(&s(1));
    world.pass(ms(660));
    world.pass(ms(300));
    world.let_go(StoreResponse::Commit);
    world.pass(ms(880));
    assert_eq!(claims(&world), [[""; 0]; 0]);
    world.pass(ms(50));
    assert_eq!(claims(&world), [CLAIM]);
}

/// The server is paused for 4 s after it sent its challenge. That must not add 12 s to its wait.
#[test]
fn s5_store_timeout_limits_wait() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.silence(&s(1));
    world.hold(layout().challenge());
    while !world.has_held() {
        world.pass(ms(100));
    }
    world.pause(secs(4));
    world.let_go(StoreResponse::Commit);
    world.pass(ms(3 * 800));
    assert_eq!(world.singleton().holder, s(2));
}

#[test]
fn s5_new_epoch_voids_challenge() {
    let mut world = candidate(2, &[1, 2, 3]);
    world.silence(&s(1));
    world.pass(ms(700));
    world.takes_singleton(&s(3));
    world.pass(secs(2));
    assert_eq!(
        (world.singleton().epoch.0, world.singleton().holder),
        (6, s(3))
    );
    assert_eq!(claims(&world), [[""; 0]; 0]);
}

/// The outcome of the older challenge arrives late, and says nothing about the newer one.
#[test]
fn s5_older_challenge_starts_no_claim() {
    let mut world = candidate(2, &[1, 2, 3]);
    world.hold(layout().challenge());
    world.silence(&s(1));
    world.pass(ms(700));
    world.carry_out_held();
    world.takes_singleton(&s(3));
    world.silence(&s(3));
    world.pass(ms(900));
    assert_eq!(world.held().len(), 2);
    world.answer_held(StoreResponse::Commit);
    world.pass(secs(5));
    assert_eq!((claims(&world), world.singleton().holder), (vec![], s(3)));
}

#[test]
fn s5_one_challenge_per_second() {
    let mut world = candidate(2, &[1, 2, 3]);
    world.silence(&s(1));
    let mut answered = 0;
    for _ in 0..50 {
        world.pass(ms(100));
        let found = world.get::<ChallengeRecord>(&layout().challenge());
        if found.unwrap().version.0 > answered {
            answered += 1;
            world.store_heartbeat();
        }
    }
    let done =
        |outcome: &Option<CommitOutcome>| matches!(outcome, Some(CommitOutcome::Committed { .. }));
    let made = world
        .commits
        .iter()
        .filter(|(_, outcome)| done(outcome))
        .count();
    assert_eq!(made, 5, "challenges in 5 s");
    assert_eq!(world.singleton().holder, s(1));
}

/// S5: only servers that get the holder's fast heartbeats challenge it when they are missing.
#[test]
fn s5_only_neighbours_challenge_silence() {
    let members: Vec<u16> = (1..=20).collect();
    let holder = World::member(1, &members, 1);
    let challengers = (2..=20).filter(|n| {
        let mut world = candidate(*n, &members);
        world.silence(&s(1));
        world.pass(ms(3_000));
        let is_owed = holder.plan.targets.get(&s(*n).address) == Some(&ms(200));
        assert_eq!(!challenges(&world).is_empty(), is_owed, "server {n}");
        is_owed
    });
    assert!((9..19).contains(&challengers.count()));
}

#[test]
fn s5_five_candidates_get_fast_heartbeats() {
    let members: Vec<u16> = (1..=8).collect();
    let mut world = World::member(1, &members, 1);
    world.pass(secs(1));
    for n in 2..=6 {
        assert_eq!(world.plan.targets[&s(n).address], ms(200));
    }
    let mut other = World::member(2, &members, 1);
    other.pass(secs(1));
    assert!(other.plan.targets.values().all(|every| *every == secs(1)));
    assert!(!other.plan.targets.contains_key(&s(2).address));
}

/// S5: a server whose own timers fired late starts its count again.
#[test]
fn s5_own_pause_restarts_silence() {
    let mut world = candidate(2, &[1, 2, 3]);
    world.silence(&s(1));
    world.pause(secs(3));
    assert_eq!(world.commits, []);
    world.pass(ms(690));
    assert_eq!(world.commits, []);
    world.pass(ms(20));
    assert_eq!(challenges(&world).len(), 1);
}

fn asks(world: &mut World, challenger: u16, epoch: u64) {
    let record = ChallengeRecord {
        epoch: crate::records::singleton::Epoch(epoch),
        challenger: Some(s(challenger)),
        rest: Default::default(),
    };
    world.puts(layout().challenge(), &record);
}

/// S5: one write of `pulse` for every change of `challenge`, after it was read.
#[test]
fn s5_one_answer_per_challenge() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.pass(ms(2_100));
    world.forget();
    for n in [2, 3, 2] {
        asks(&mut world, n, 5);
        assert_eq!(
            world.written(&layout().pulse()),
            [["check singleton@0", "put pulse"]]
        );
        world.pass(ms(600));
        assert_eq!(world.written(&layout().pulse()).len(), 1);
        world.forget();
    }
}

#[test]
fn s5_unconfirmed_answer_is_repeated() {
    for response in [
        StoreResponse::Unknown,
        StoreResponse::NotSent,
        StoreResponse::Lost,
    ] {
        let mut world = World::member(1, &[1, 2, 3], 1);
        world.pass(ms(100));
        world.forget();
        world.hold(layout().pulse());
        asks(&mut world, 2, 5);
        world.let_go(response);
        world.pass(ms(600));
        assert!(world.written(&layout().pulse()).len() >= 2, "{response:?}");
    }
}

/// An unavailable store is retried after a pause, however urgent the answer is.
#[test]
fn s5_failed_answer_retries_after_pause() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.pass(ms(100));
    world.forget();
    world.slow_reads = true;
    asks(&mut world, 2, 5);
    world.store_unavailable = true;
    world.release_reads();
    world.pass(ms(1_000));
    let tries = world.written(&layout().pulse()).len();
    assert!((2..=12).contains(&tries), "{tries} tries in a second");
    world.store_unavailable = false;
    world.pass(ms(150));
    assert_eq!(world.written(&layout().pulse()).len(), tries + 1);
}

#[test]
fn s5_older_epochs_challenge_is_ignored() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.pass(ms(100));
    world.forget();
    asks(&mut world, 2, 4);
    assert_eq!(world.commits, []);
}

/// S5: it answers after it has read the challenge, not on the change event.
#[test]
fn s5_answer_follows_read() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.pass(ms(100));
    world.forget();
    world.slow_reads = true;
    asks(&mut world, 2, 5);
    assert_eq!(world.commits, []);
    world.release_reads();
    assert_eq!(world.written(&layout().pulse()).len(), 1);
}

#[test]
fn s5_answer_follows_running_store_heartbeat() {
    let mut world = World::member(1, &[1, 2], 1);
    let count = |world: &World| {
        world
            .get::<PulseRecord>(&layout().pulse())
            .unwrap()
            .value
            .count
    };
    let before = count(&world);
    world.hold(layout().pulse());
    world.pass(secs(2));
    let challenge = ChallengeRecord {
        epoch: world.singleton().epoch,
        challenger: Some(s(2)),
        rest: Default::default(),
    };
    world.puts(layout().challenge(), &challenge);
    assert_eq!(world.held.len(), 1);
    world.let_go(StoreResponse::Commit);
    assert_eq!(count(&world), before + 2);
}

#[test]
fn s6_store_heartbeats_count_without_events() {
    let mut world = World::member(2, &[1, 2], 1);
    world.watched = false;
    world.pass(secs(6));
    assert!(challenges(&world).is_empty());
}

#[test]
fn s7_answer_voids_challenge_and_vacancy() {
    let mut world = candidate(2, &[1, 2]);
    world.peer(&s(1)).vacant = true;
    world.heartbeat(&s(1));
    assert_eq!(challenges(&world).len(), 1);
    world.silence(&s(1));
    world.store_heartbeat();
    world.pass(secs(2));
    assert_eq!(taken_by(&world), [TakenBy::Challenge]);
    assert_eq!(claims(&world).len(), 2);
}
