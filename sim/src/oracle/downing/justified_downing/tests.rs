//! Tests of `justified_downing`.

use super::*;
use crate::oracle::support::history::{History, server};
use crate::schedule::model::{At, FaultKind, Target, Topology};
use doyen_core::input::Command;
use doyen_core::output::ClusterEvent;
use doyen_core::records::singleton::Epoch;
use doyen_core::wire::Beat;
use std::sync::Arc;

fn named(name: &str) -> Target {
    Target::Named(name.to_owned())
}

/// A cluster with two partitions scheduled, each between the first server and the others.
fn cluster() -> History {
    let sides = vec![vec![named("s1")], vec![named("s2"), named("s3")]];
    let cut = FaultKind::Cut {
        topology: Topology::Sides(sides),
        refuses: false,
    };
    let mut history = History::cluster(JustifiedDowning::default(), vec![cut.clone(), cut]);
    history.wait(60_000);
    history
}

fn both() -> Vec<Identity> {
    vec![server(2, 1), server(3, 1)]
}

#[test]
fn preferred_side_waits_stable_after() {
    let mut history = cluster();
    history.fault(0, true, &[1, 2, 3]).wait(26_000);
    history.rosters(&server(2, 1), 4, both());
    history.wait(60_000).looks();
    assert_eq!(history.verdict(), Ok(()));
}

#[test]
fn early_or_needless_downing() {
    let mut history = cluster();
    history.fault(0, true, &[1, 2, 3]).wait(10_000);
    history.rosters(&server(2, 1), 4, both());
    assert_eq!(history.fails(), "justified_downing/hasty");
    let mut history = cluster();
    history.fault(0, true, &[3]).wait(26_000);
    history.rosters(&server(2, 1), 4, both());
    assert_eq!(history.fails(), "justified_downing/needless");
}

#[test]
fn backlog_needs_slow_link() {
    // The fault hits the third server. The second downs the first, a member for 36 s.
    for (latency, good) in [(0, false), (500, true)] {
        let link = FaultKind::Link {
            from: vec![named("s3")],
            to: Vec::new(),
            latency: At::from_millis(latency),
            jitter: At::default(),
            loss: 0,
            burst: 0,
            duplicate: 100,
            reorder: 0,
        };
        let mut history = History::cluster(JustifiedDowning::default(), vec![link]);
        history.wait(10_000).fault(0, true, &[3]).wait(26_000);
        history.rosters(&server(2, 1), 4, both());
        let expected = (!good).then(|| "justified_downing/needless".to_owned());
        assert_eq!(
            history
                .verdict()
                .err()
                .map(|violation| violation.fingerprint),
            expected
        );
    }
}

#[test]
fn second_pause_excuses_downing() {
    let mut history = cluster();
    history.wait(60_000).pauses(2, true).wait(25_000);
    history
        .pauses(2, false)
        .reads(2)
        .wait(5_100)
        .pauses(2, true);
    history.wait(100).pauses(2, false);
    history.announces(&server(3, 1)).reads(2).wait(200);
    history.rosters(&server(2, 1), 4, both());
    assert_eq!(history.verdict(), Ok(()));
}

#[test]
fn resumed_server_keeps_healthy_members() {
    for (millis, good) in [(200, false), (5_100, true)] {
        let mut history = cluster();
        history.wait(60_000).pauses(2, true).wait(25_000);
        history.pauses(2, false).reads(2);
        history.announces(&server(3, 1)).reads(2).wait(millis);
        history.rosters(&server(2, 1), 4, both());
        assert_eq!(history.verdict().is_ok(), good, "{millis} ms");
    }
}

#[test]
fn other_side_announces_and_waits() {
    let alone = || vec![server(1, 1)];
    let mut history = cluster();
    history.fault(0, true, &[1, 2, 3]).wait(26_000);
    history.rosters(&server(1, 1), 4, alone());
    assert_eq!(history.fails(), "justified_downing/not announced");
    for (millis, good) in [(1_000, false), (2_100, true)] {
        let mut history = cluster();
        history.fault(0, true, &[1, 2, 3]).wait(26_000);
        history.announces(&server(1, 1)).wait(millis);
        history.rosters(&server(1, 1), 4, alone());
        assert_eq!(history.verdict().is_ok(), good, "{millis} ms");
    }
}

#[test]
fn foreign_announcement_waives_wait() {
    for (before, after, good) in [
        (true, true, true),
        (true, false, false),
        (false, true, false),
    ] {
        let mut history = cluster();
        history.fault(0, true, &[1, 2, 3]).wait(10_000);
        if before {
            history.reads(2);
        }
        history.announces(&server(1, 1)).wait(100);
        if after {
            history.reads(2);
        }
        history.rosters(&server(2, 1), 4, both());
        assert_eq!(history.verdict().is_ok(), good, "{before} {after}");
    }
}

#[test]
fn announcement_read_late_waives_wait() {
    // The server was connected with all between the announcement and reading it.
    let mut history = cluster();
    history.reads(2).fault(0, true, &[1, 2, 3]).wait(20_000);
    history.announces(&server(1, 1)).wait(6_000);
    receive_heartbeats(&mut history, &[1, 3]);
    history.wait(6_000).reads(2);
    receive_heartbeats(&mut history, &[3]);
    history.rosters(&server(2, 1), 4, both());
    assert_eq!(history.verdict(), Ok(()));
}

#[test]
fn kept_members_are_connected() {
    // All were connected once. The second server downs the first and keeps the third.
    for (senders, rule) in [
        (&[3][..], None),
        (&[][..], Some("justified_downing/kept apart")),
        (&[1][..], Some("justified_downing/not apart")),
    ] {
        let mut history = cluster();
        receive_heartbeats(&mut history, &[1, 3]);
        history.fault(0, true, &[1, 2, 3]).wait(26_000);
        receive_heartbeats(&mut history, senders);
        history.input(2, &Input::Timeout);
        history.rosters(&server(2, 1), 4, both());
        let found = history.verdict().err().map(|found| found.fingerprint);
        assert_eq!(found.as_deref(), rule, "{senders:?}");
    }
}

/// One of four servers in a ring is downed. Only then do two others, disconnected all along,
/// monitor each other.
#[test]
fn late_unreachable_counts_from_silence() {
    for (silent, good) in [(26_000, true), (6_000, false)] {
        let mut history = cluster();
        history.fault(0, true, &[1, 2, 3]).wait(26_000 - silent);
        receive_heartbeats(&mut history, &[1, 3]);
        history.wait(silent);
        receive_heartbeats(&mut history, &[3]);
        let member = server(1, 1);
        history.event(2, ClusterEvent::Unreachable { member });
        history.rosters(&server(2, 1), 4, both());
        assert_eq!(history.verdict().is_ok(), good, "{silent} ms");
    }
}

#[test]
fn late_commit_judged_as_sent() {
    // The server announced and acted in time, lost the response, and announced again before the
    // store committed its roster.
    for (millis, good) in [(2_100, true), (1_000, false)] {
        let alone = server(1, 1);
        let mut history = cluster();
        history.fault(0, true, &[1, 2, 3]).wait(26_000);
        history.announces(&alone).wait(millis);
        let acts = history.roster_of(&alone, 4, vec![alone.clone()]);
        history.sends(1, &acts).wait(1_000);
        history.announces(&alone).wait(100).commits(&alone, &acts);
        assert_eq!(history.verdict().is_ok(), good, "{millis} ms");
    }
}

#[test]
fn unresolved_partition_and_dead_member() {
    let mut history = cluster();
    history.fault(0, true, &[1, 2, 3]).wait(40_000).looks();
    assert_eq!(history.fails(), "justified_downing/undecided");
    let mut history = cluster();
    history.dies(&server(3, 1)).wait(40_000).looks();
    assert_eq!(history.fails(), "justified_downing/the dead stay");
    let mut history = cluster();
    history
        .dies(&server(3, 1))
        .fault(1, true, &[1, 2])
        .wait(30_000)
        .looks();
    assert_eq!(history.verdict(), Ok(()));
}

/// The second server receives a heartbeat from each of these.
fn receive_heartbeats(history: &mut History, from: &[u16]) {
    let sequence = history.now().as_millis();
    for number in from {
        let heartbeat = Beat {
            from: server(*number, 1),
            sequence,
            generation: Generation(3),
            epoch: Epoch(1),
            holder: None,
            hears: Arc::new((1..=3).map(|number| server(number, 1)).collect()),
            store_age_ms: 0,
            vacant: false,
        };
        history.input(2, &Input::Beat(heartbeat));
    }
}

#[test]
fn wait_counts_from_full_connectivity() {
    // The downed member has been silent since before the last heartbeat of all.
    for (last, good) in [(&[1, 3][..], false), (&[3][..], true)] {
        let mut history = cluster();
        history.fault(0, true, &[1, 2, 3]).wait(20_000);
        receive_heartbeats(&mut history, last);
        history.wait(6_000);
        history.rosters(&server(2, 1), 4, both());
        let expected = (!good).then(|| "justified_downing/hasty".to_owned());
        assert_eq!(
            history
                .verdict()
                .err()
                .map(|violation| violation.fingerprint),
            expected
        );
    }
}

#[test]
fn reconnection_voids_announcement() {
    for (last, good) in [(&[1, 3][..], false), (&[3][..], true)] {
        let mut history = cluster();
        history.fault(0, true, &[1, 2, 3]).wait(26_000);
        history.announces(&server(2, 1)).wait(1_000);
        receive_heartbeats(&mut history, last);
        history.wait(2_000);
        history.rosters(&server(2, 1), 4, vec![server(2, 1)]);
        let expected = (!good).then(|| "justified_downing/void".to_owned());
        assert_eq!(
            history
                .verdict()
                .err()
                .map(|violation| violation.fingerprint),
            expected
        );
    }
}

#[test]
fn leaving_member_removed_any_time() {
    let mut history = cluster();
    history
        .input(3, &Input::Command(Command::Leave))
        .wait(2_000);
    history.rosters(&server(1, 1), 4, vec![server(1, 1), server(2, 1)]);
    assert_eq!(history.verdict(), Ok(()));
}

#[test]
fn preferred_side_announces_nothing() {
    let mut history = cluster();
    history.fault(0, true, &[1, 2, 3]).wait(26_000);
    let version = history.facts.records.split.as_ref().unwrap().version;
    let record = SplitRecord {
        generation: Generation(3),
        writer: Some(server(2, 1)),
        connected: [server(2, 1), server(3, 1)].into(),
        rest: Default::default(),
    };
    let layout = crate::oracle::support::history::layout();
    let guard = history.version_of_cluster();
    let announce = history
        .transaction()
        .check(doyen_core::records::layout::cluster_key(), guard)
        .put(layout.split(), doyen_core::store::encode(&record), version);
    history.writes(&server(2, 1), &announce);
    assert_eq!(history.fails(), "justified_downing/announced needlessly");
}

#[test]
fn heartbeats_before_admission_are_ignored() {
    // The first server's last heartbeat reaches the second 21 s before it is downed. That is less
    // than `unreachable-after` and `stable-after` together, unless the second was still joining
    // then.
    for (was_joining, expected) in [(true, None), (false, Some("justified_downing/hasty"))] {
        let mut history = cluster();
        history.fault(0, true, &[1, 2, 3]);
        receive_heartbeats(&mut history, &[1, 3]);
        if was_joining {
            let generation = Generation(3);
            history.event(2, ClusterEvent::Listed { generation });
        }
        receive_heartbeats(history.wait(3_000), &[3]);
        receive_heartbeats(history.wait(18_000), &[3]);
        history.rosters(&server(2, 1), 4, both());
        let found = history.verdict().err().map(|found| found.fingerprint);
        assert_eq!(found.as_deref(), expected, "{was_joining}");
    }
}
