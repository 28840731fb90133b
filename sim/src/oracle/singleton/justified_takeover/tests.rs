//! Tests of `justified_takeover`.

use super::*;
use crate::oracle::support::history::{
    History, cluster, layout, server, singleton_record, store_heartbeat,
};
use crate::schedule::model::Target;
use doyen_core::input::Command;
use doyen_core::records::cluster::Generation;
use doyen_core::records::layout::cluster_key;
use doyen_core::store::transaction::{CommitOutcome, ReadOutcome, Version};
use doyen_core::time::Stamp;
use doyen_core::wire::Beat;

fn history() -> History {
    let target = Target::SingletonHost;
    History::cluster(
        JustifiedTakeover::default(),
        vec![FaultKind::Pause { target }],
    )
}

fn rule(history: &mut History) -> String {
    history
        .fails()
        .trim_start_matches("justified_takeover/")
        .to_owned()
}

fn heartbeat(vacant: bool) -> Input {
    Input::Beat(Beat {
        from: server(1, 1),
        sequence: 1,
        generation: Generation(3),
        epoch: Epoch(1),
        holder: Some(server(1, 1).incarnation),
        hears: Default::default(),
        store_age_ms: 0,
        vacant,
    })
}

/// After a long store outage one more read fails, and the next succeeds.
fn comes_back_to_the_store(history: &mut History) {
    let ticket = Ticket(1);
    let reason = String::new();
    let outcome = ReadOutcome::Failed { reason };
    history.input(2, &Input::Read { ticket, outcome }).reads(2);
}

/// A claim guarded by the current version of `pulse`.
fn claims_guarded(history: &mut History, by: &Identity) {
    let records = &history.facts.records;
    let versions = (
        records.singleton.as_ref().unwrap().version,
        records.pulse.as_ref().unwrap().version,
    );
    let cluster = history.version_of_cluster();
    let claim = history
        .transaction()
        .put(layout().singleton(), singleton_record(2, by), versions.0)
        .check(cluster_key(), cluster)
        .put(layout().pulse(), store_heartbeat(2, 0), versions.1);
    history.writes(by, &claim);
}

fn proof(history: &mut History) {
    let member = server(1, 1);
    let how = "refused";
    history.event(2, ClusterEvent::ProofOfDeath { member, how });
}

#[test]
fn dead_holder_replaced_by_proof() {
    let two = server(2, 1);
    let mut history = history();
    history.wait(10_000).dies(&server(1, 1));
    proof(&mut history);
    history.claims(&two, &two);
    assert_eq!(history.verdict(), Ok(()));
}

#[test]
fn paused_holder_replaced_by_challenge() {
    let two = server(2, 1);
    let mut history = history();
    history.wait(10_000).fault(0, true, &[1]).wait(1_000);
    history.challenges(&two).wait(300);
    claims_guarded(&mut history, &two);
    assert_eq!(history.verdict(), Ok(()));
}

#[test]
fn vacant_holder_is_challenged_immediately() {
    let two = server(2, 1);
    let member = server(1, 1);
    for (vacant, challenges, rule) in [
        (true, true, None),
        (true, false, Some("justified_takeover/no reason")),
        (false, true, Some("justified_takeover/hasty challenge")),
    ] {
        let mut history = history();
        history.wait(10_000).reads(2).fault(0, true, &[1]);
        history.input(2, &heartbeat(vacant));
        if challenges {
            let member = member.clone();
            history.event(2, ClusterEvent::Challenged { member });
            history.challenges(&two);
        }
        history.wait(300);
        claims_guarded(&mut history, &two);
        let found = history
            .verdict()
            .err()
            .map(|violation| violation.fingerprint);
        assert_eq!(found.as_deref(), rule);
    }
}

#[test]
fn claim_needs_reason_guard_and_wait() {
    let two = server(2, 1);
    let paused = |challenge: bool, wait: u64| {
        let mut history = history();
        history.wait(10_000).fault(0, true, &[1]).wait(1_000);
        if challenge {
            history.challenges(&server(2, 1));
        }
        history.wait(wait);
        history
    };
    let mut history = paused(false, 0);
    history.claims(&two, &two);
    assert_eq!(rule(&mut history), "no reason");
    let mut history = paused(true, 300);
    history.claims(&two, &two);
    assert_eq!(rule(&mut history), "answer ignored");
    let mut history = paused(true, 100);
    claims_guarded(&mut history, &two);
    assert_eq!(rule(&mut history), "no wait");
}

#[test]
fn healthy_holder_keeps_singleton() {
    let two = server(2, 1);
    let mut history = history();
    history.wait(10_000).challenges(&two).wait(300);
    claims_guarded(&mut history, &two);
    assert_eq!(rule(&mut history), "taken from the living");
}

#[test]
fn early_challenge_and_false_proof() {
    let member = server(1, 1);
    // How long before the challenge it saw the store heartbeat advance, and had a heartbeat.
    for (stalled, silent, good) in [
        (300, 300, false),
        (800, 800, true),
        (5_100, 300, true),
        // The challenger saw the store heartbeat advance long ago, whatever happened since.
        (9_000, 0, true),
    ] {
        let mut history = history();
        history.wait(10_000).reads(2).wait(stalled - silent);
        let version = history.facts.records.singleton.as_ref().unwrap().version;
        let raise = history
            .transaction()
            .check(layout().singleton(), version)
            .put_any(layout().pulse(), store_heartbeat(1, 1));
        history.writes(&member, &raise);
        history
            .input(2, &heartbeat(false))
            .wait(silent)
            .input(2, &Input::Timeout);
        let member = member.clone();
        history.event(2, ClusterEvent::Challenged { member });
        assert_eq!(history.verdict().is_ok(), good, "{stalled} {silent} ms");
    }
    let mut history = history();
    proof(&mut history);
    assert_eq!(rule(&mut history), "false proof");
}

#[test]
fn store_outage_is_no_stall() {
    let member = server(1, 1);
    for (since, good) in [(100, false), (5_100, true)] {
        let mut history = history();
        history.wait(10_000).reads(2).wait(8_000);
        comes_back_to_the_store(&mut history);
        history.wait(since).input(2, &heartbeat(false));
        let member = member.clone();
        history.event(2, ClusterEvent::Challenged { member });
        assert_eq!(history.verdict().is_ok(), good, "{since} ms");
    }
}

#[test]
fn only_leaving_holder_hands_over() {
    let first = server(1, 1);
    let two = server(2, 1);
    for leaves in [false, true] {
        let mut history = history();
        if leaves {
            history.input(1, &Input::Command(Command::Leave));
        }
        history.claims(&first, &two);
        assert_eq!(history.verdict().is_ok(), leaves);
    }
}

#[test]
fn rebootstrap_needs_stalled_store_heartbeat() {
    for (millis, is_cut_off, good) in [
        (8_000, false, false),
        (60_000, false, true),
        (60_000, true, false),
    ] {
        let mut history = history();
        let fresh = server(2, 2);
        for number in 1..=3 {
            history.dies(&server(number, 1));
        }
        history.begins(2, 2).wait(millis);
        if is_cut_off {
            comes_back_to_the_store(&mut history);
        }
        let records = &history.facts.records;
        let versions = (
            records.singleton.as_ref().unwrap().version,
            records.pulse.as_ref().unwrap().version,
        );
        let roster = Roster {
            generation: Generation(4),
            listed: vec![fresh.clone()],
        };
        let version = history.version_of_cluster();
        let rebootstrap = history
            .transaction()
            .put(cluster_key(), cluster(roster), version)
            .put(
                layout().singleton(),
                singleton_record(2, &fresh),
                versions.0,
            )
            .put(layout().pulse(), store_heartbeat(2, 0), versions.1);
        history.writes(&fresh, &rebootstrap);
        assert_eq!(history.verdict().is_ok(), good, "{millis} ms, {is_cut_off}");
    }
}

#[test]
fn claim_waits_three_challenge_latencies() {
    for (took, waits, good) in [
        (1, 250, true),
        (1, 100, false),
        (300, 900, true),
        (300, 400, false),
    ] {
        let mut history = history();
        history.input(2, &Input::Timeout);
        let challenge = history
            .transaction()
            .put_any(layout().challenge(), "{}".into());
        history.sends(2, &challenge).wait(took);
        let ticket = Ticket(1);
        let stamp = Stamp(1);
        let outcome = CommitOutcome::Committed { stamp };
        history.input(2, &Input::Committed { ticket, outcome });
        // The input that wakes it to claim.
        history.wait(waits).input(2, &Input::Timeout);
        let claim = history.transaction();
        let claim = claim.put_any(layout().singleton(), singleton_record(2, &server(2, 1)));
        let claim = claim.put(layout().pulse(), store_heartbeat(2, 0), Version(0));
        history.sends(2, &claim);
        let found = history.verdict();
        assert_eq!(found.is_ok(), good, "{took} {waits}: {found:?}");
    }
}
