//! The singleton, continued: hung holders, holders without store, turns, take-over and the end of a
//! tenure (rules S6 to S9, W1, W2).

use super::world::{StoreResponse, World, layout, ms, s, secs};
use crate::input::{Input, LinkEvent};
use crate::output::{ClusterEvent, TakenBy};
use crate::records::layout::cluster_key;

fn challenges(world: &World) -> usize {
    world.written(&layout().challenge()).len()
}

fn claims(world: &World) -> Vec<Vec<String>> {
    world.written(&layout().singleton())
}

/// The holder is dead for this server: the connection broke, a new dial was refused.
fn dies(world: &mut World, n: u16) {
    world.silence(&s(n));
    world.handle(Input::Link(LinkEvent::Down { peer: s(n) }));
    let address = s(n).address;
    world.handle(Input::Link(LinkEvent::Refused { address }));
}

/// S6: heartbeats arrive, but the store heartbeat stalls.
#[test]
fn s6_stalled_store_heartbeat_is_challenged() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.pass(ms(1_050));
    world.store_heartbeat();
    world.holder_writes_heartbeats = false;
    world.forget();
    world.pass(ms(4_900));
    assert_eq!(challenges(&world), 0);
    // An event only shows that `pulse` advanced; the count starts at the next read, half a second
    // later.
    world.pass(ms(700));
    assert_eq!(challenges(&world), 1);
    world.pass(ms(300));
    assert_eq!(world.singleton().holder, s(2));
}

/// S6: nobody sees `pulse` stall while the store is unavailable, and a holder that could not
/// advance it gets the full timeout when the store is back.
#[test]
fn s6_outage_is_no_stall() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.holder_writes_heartbeats = false;
    world.store_unavailable = true;
    world.pass(secs(20));
    world.store_unavailable = false;
    // The next read is up to half a second away, and five seconds are counted from it.
    world.pass(ms(4_900));
    assert_eq!(challenges(&world), 0);
    world.pass(ms(800));
    assert_eq!(
        challenges(&world),
        1,
        "five seconds since it has the store again"
    );
}

#[test]
fn s6_outages_cannot_protect_hung_holder() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.holder_writes_heartbeats = false;
    for round in 0..8 {
        assert!(round > 5 || challenges(&world) == 0, "{round}");
        world.outage(secs(1));
        world.pass(secs(3));
    }
    assert_eq!(world.singleton().holder, s(2));
}

/// S6: this includes a server that does not get the holder's fast heartbeats.
#[test]
fn s6_any_member_challenges_hung_holder() {
    let members: Vec<u16> = (1..=8).collect();
    let mut world = World::member(8, &members, 1);
    world.holder_writes_heartbeats = false;
    world.pass(secs(8));
    assert_eq!(challenges(&world), 1);
}

/// S6: the plan is renewed before the heartbeat thread's timeout stops it.
#[test]
fn s6_heartbeat_plan_is_renewed() {
    let mut world = World::member(1, &[1, 2], 1);
    for _ in 0..20 {
        world.plan.beat = None;
        world.pass(ms(400));
        assert!(world.plan.beat.is_some());
    }
}

/// S7: the holder reports `vacant` in every heartbeat while another member has the store.
#[test]
fn s7_storeless_holder_reports_vacancy() {
    let mut world = World::member(1, &[1, 2], 1);
    let vacant = |world: &World| world.plan.beat.as_ref().unwrap().vacant;
    world.store_unavailable = true;
    world.pass(ms(600));
    assert!(!vacant(&world));
    world.pass(ms(900));
    assert!(vacant(&world));
    assert!(world.plan.beat.as_ref().unwrap().store_age_ms >= 700);
    world.store_unavailable = false;
    world.pass(ms(800));
    assert!(!vacant(&world));
}

#[test]
fn s7_vacancy_needs_peer_with_store() {
    let mut world = World::member(1, &[1, 2], 1);
    world.peer(&s(2)).store_age_ms = 60_000;
    world.store_unavailable = true;
    world.pass(secs(10));
    assert!(!world.plan.beat.as_ref().unwrap().vacant);
}

/// S7: the store is unavailable for all, so the store age in the others' heartbeats grows too.
#[test]
fn s7_general_outage_is_no_vacancy() {
    // Other servers send a heartbeat once a second, and the last success of an idle one may be half
    // a second later than the holder's.
    for (last_success, heartbeat_after) in [(0, 0), (0, 900), (500, 300), (500, 990)] {
        let mut world = World::member(1, &[1, 2], 1);
        world.silence(&s(2));
        world.store_unavailable = true;
        for tenth in 0..40 {
            if tenth % 10 == heartbeat_after / 100 {
                let age = (tenth * 100_u64).saturating_sub(last_success);
                world.peer(&s(2)).store_age_ms = age;
                world.heartbeat(&s(2));
            }
            world.pass(ms(100));
            let vacant = world.plan.beat.as_ref().unwrap().vacant;
            assert!(
                !vacant,
                "{last_success}, {heartbeat_after}: after {tenth} tenths"
            );
        }
    }
}

/// S7, the other way round: the others' slow heartbeats show that they have the store.
#[test]
fn s7_vacancy_within_three_seconds() {
    let mut world = World::member(1, &[1, 2], 1);
    world.silence(&s(2));
    world.store_unavailable = true;
    let mut first = None;
    for tenth in 0..30_u64 {
        if tenth % 10 == 9 {
            world.peer(&s(2)).store_age_ms = 500;
            world.heartbeat(&s(2));
        }
        world.pass(ms(100));
        if world.plan.beat.as_ref().unwrap().vacant {
            first.get_or_insert(tenth);
        }
    }
    assert!(first.is_some());
}

#[test]
fn s7_non_holder_is_never_vacant() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.store_unavailable = true;
    world.pass(secs(3));
    assert!(!world.plan.beat.as_ref().unwrap().vacant);
}

fn taken_by(world: &World) -> Vec<TakenBy> {
    let taken = |event: &ClusterEvent| match event {
        ClusterEvent::OfficeTaken { by, .. } => Some(*by),
        _ => None,
    };
    world.events.iter().filter_map(taken).collect()
}

/// W4: the answer comes after the read that shows the claim, or never.
#[test]
fn w4_read_claim_keeps_its_reason() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.hold(layout().singleton());
    dies(&mut world, 1);
    world.carry_out_held();
    world.pass(secs(1));
    assert_eq!(world.singleton().holder, s(2));
    assert_eq!(taken_by(&world), [TakenBy::Proof]);
}

#[test]
fn s7_vacancy_is_challenged_immediately() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.peer(&s(1)).vacant = true;
    world.heartbeat(&s(1));
    assert_eq!((challenges(&world), claims(&world).len()), (1, 0));
    world.pass(ms(300));
    assert_eq!(
        claims(&world),
        [["put singleton@0", "check cluster@0", "put pulse@0"]]
    );
    assert_eq!(taken_by(&world), [TakenBy::Vacancy]);
}

/// S1, S7: its `vacant` heartbeat was delayed, and `pulse` is not due yet. It has the store again,
/// so it answers the challenge.
#[test]
fn s7_answer_refutes_old_vacancy() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.peer(&s(1)).vacant = true;
    world.heartbeat(&s(1));
    world.peer(&s(1)).vacant = false;
    world.store_heartbeat();
    world.pass(secs(1));
    assert_eq!(world.singleton().holder, s(1));
    assert_eq!(challenges(&world), 1);
}

/// S1, S7: its `vacant` heartbeat was delayed; it has the store again, as `pulse` shows.
#[test]
fn s7_store_heartbeat_refutes_old_vacancy() {
    let mut world = World::member(2, &[1, 2], 1);
    world.pass(secs(3));
    world.forget();
    world.store_heartbeat();
    world.peer(&s(1)).vacant = true;
    world.heartbeat(&s(1));
    world.peer(&s(1)).vacant = false;
    world.pass(ms(50));
    assert_eq!(world.commits, []);
    assert_eq!(world.singleton().holder, s(1));
}

#[test]
fn s7_storeless_candidate_claims_nothing() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.store_unavailable = true;
    world.pass(secs(1));
    world.forget();
    world.peer(&s(1)).vacant = true;
    world.pass(secs(3));
    assert_eq!(world.commits, []);
}

/// S7: an idle server reads from the store every 500 ms, or up to a quarter earlier, so that its
/// store age stays below 700 ms.
#[test]
fn s7_idle_server_probes_store() {
    let mut world = World::member(3, &[1, 2, 3], 1);
    world.watched = false;
    world.forget();
    world.pass(secs(10));
    assert_eq!(world.queries.len(), 25);
}

/// S8: 150 ms for each older candidate that is a member, is alive and has the store.
#[test]
fn s8_candidates_wait_150_ms_each() {
    for (me, wait) in [(2, 0), (3, 150), (4, 300)] {
        let mut world = World::member(me, &[1, 2, 3, 4], 1);
        dies(&mut world, 1);
        if wait > 0 {
            world.pass(ms(wait - 10));
            assert_eq!(claims(&world), [[""; 0]; 0], "server {me}");
            world.pass(ms(20));
        }
        assert_eq!(claims(&world).len(), 1, "server {me}");
    }
}

#[test]
fn s8_unfit_candidates_are_skipped() {
    let mut world = World::member(4, &[1, 2, 3, 4], 1);
    world.peer(&s(3)).store_age_ms = 10_000;
    world.silence(&s(2));
    world.pass(secs(6));
    world.forget();
    dies(&mut world, 1);
    assert_eq!(claims(&world).len(), 1);
}

#[test]
fn s8_challenges_take_turns_too() {
    let mut world = World::member(3, &[1, 2, 3], 1);
    world.pass(ms(50));
    world.silence(&s(1));
    world.pass(ms(790));
    assert_eq!(challenges(&world), 0);
    world.pass(ms(20));
    assert_eq!(challenges(&world), 1);
}

/// S9, in order: claim; then everything is read in a round after it; only then decisions.
#[test]
fn s9_first_pages_precede_readiness() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.pass(ms(50));
    world.slow_reads = true;
    world.forget();
    dies(&mut world, 1);
    let folders: Vec<_> = world
        .queries
        .iter()
        .filter(|query| !query.pages.is_empty())
        .collect();
    assert_eq!(folders.len(), 1);
    let l = layout();
    assert!(folders[0].pages.contains_key(&l.calls()));
    for folder in [l.contexts(), l.owners(), l.lives()] {
        assert!(folders[0].pages.contains_key(&folder));
    }
    let ready = |world: &World| {
        let is = |event: &ClusterEvent| matches!(event, ClusterEvent::OfficeReady { .. });
        world.events.iter().any(is)
    };
    assert!(!ready(&world));
    world.release_reads();
    assert!(ready(&world));
}

#[test]
fn s9_failed_first_read_is_repeated() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.hold(layout().singleton());
    dies(&mut world, 1);
    world.store_unavailable = true;
    world.let_go(StoreResponse::Commit);
    world.pass(secs(1));
    let ready = |event: &ClusterEvent| matches!(event, ClusterEvent::OfficeReady { .. });
    assert!(!world.events.iter().any(ready));
    world.store_unavailable = false;
    world.pass(secs(1));
    assert!(world.events.iter().any(ready));
}

/// S9: every transaction that takes the singleton advances `pulse`, so that F4's wait restarts.
#[test]
fn s9_claim_writes_store_heartbeat() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    dies(&mut world, 1);
    let claim = &claims(&world)[0];
    assert!(claim.contains(&"put pulse".to_owned()), "{claim:?}");
}

/// Its own write of `singleton` gives it everything but the record's creation time.
#[test]
fn own_record_is_decoded_once() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    dies(&mut world, 1);
    world.pass(secs(1));
    let decoded = world.server.node.records_decoded();
    world.pass(secs(3));
    assert_eq!(world.server.node.records_decoded(), decoded);
}

/// W1: a read confirms the failed fence; the holder steps down and remains a member.
#[test]
fn w1_fenced_holder_steps_down() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.watched = false;
    world.takes_singleton(&s(2));
    world.pass(ms(2_500));
    let epoch = crate::records::singleton::Epoch(6);
    assert!(world.events.contains(&ClusterEvent::SteppedDown { epoch }));
    assert_eq!(world.stops, []);
    assert!(world.server.view(world.now).ready);
    world.forget();
    world.pass(secs(5));
    assert_eq!(world.written(&layout().pulse()), [[""; 0]; 0]);
}

/// W1: a refusal alone ends nothing: the read says that the singleton is still its own.
#[test]
fn w1_refusal_alone_ends_no_tenure() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.hold(layout().pulse());
    world.pass(secs(3));
    world.let_go(StoreResponse::Refuse(0));
    world.pass(secs(3));
    let down = |event: &ClusterEvent| matches!(event, ClusterEvent::SteppedDown { .. });
    assert!(!world.events.iter().any(down));
    assert!(world.written(&layout().pulse()).len() > 1);
}

/// What a paused holder had decided is refused by the fence.
#[test]
fn w2_paused_holders_commit_is_fenced() {
    let mut world = World::member(1, &[1, 2, 3], 1);
    world.hold(layout().pulse());
    world.pass(secs(3));
    world.watched = false;
    world.takes_singleton(&s(2));
    world.let_go(StoreResponse::Commit);
    let refused = crate::store::transaction::CommitOutcome::Refused { operation: 0 };
    assert!(
        world
            .commits
            .iter()
            .any(|(_, outcome)| *outcome == Some(refused.clone()))
    );
    assert_eq!(world.singleton().holder, s(2));
}

/// An older read does not bring back the former holder.
#[test]
fn s2_stale_read_keeps_own_claim() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.pass(ms(50));
    world.slow_reads = true;
    world.handle(Input::StoreChanged(
        crate::store::transaction::Change::Record(cluster_key()),
    ));
    dies(&mut world, 1);
    assert_eq!(world.server.view(world.now).holder, Some(s(2)));
    world.release_reads();
    assert_eq!(world.server.view(world.now).holder, Some(s(2)));
    let down = |event: &ClusterEvent| matches!(event, ClusterEvent::SteppedDown { .. });
    assert!(!world.events.iter().any(down));
}

/// S5: during the outage the holder could not write its answer, nor could the challenger see that
/// it was missing.
#[test]
fn s5_outage_voids_challenge() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.holder_writes_heartbeats = false;
    world.hold(layout().challenge());
    world.silence(&s(1));
    while world.held().is_empty() {
        world.pass(ms(100));
    }
    world.pass(ms(500));
    world.let_go(StoreResponse::Commit);
    world.reaches(&s(1));
    world.store_unavailable = true;
    world.pass(secs(60));
    world.store_unavailable = false;
    world.pass(ms(450));
    assert_eq!(world.written(&layout().singleton()), [[""; 0]; 0]);
}

/// S4, S8: the second candidate has challenged a silent holder, and then gets a proof.
#[test]
fn s4_proof_interrupts_wait_in_turn() {
    let mut world = World::member(3, &[1, 2, 3], 1);
    world.silence(&s(1));
    world.pass(ms(860));
    assert_eq!(challenges(&world), 1);
    dies(&mut world, 1);
    world.pass(ms(140));
    assert!(claims(&world).is_empty());
    world.pass(ms(20));
    let is_by_proof = |event: &ClusterEvent| matches!(event, ClusterEvent::OfficeTaken { by, .. } if *by == TakenBy::Proof);
    assert!(world.events.iter().any(is_by_proof));
}

#[test]
fn s5_new_roster_restarts_no_timer() {
    let mut world = World::member(2, &[1, 2, 3], 1);
    world.silence(&s(1));
    world.pass(ms(500));
    world.writes_roster(&[s(1), s(2)]);
    world.pass(ms(250));
    assert_eq!(challenges(&world), 1);
}
