//! Tests of `rightful_survivors` on hand-made histories.

use super::*;
use crate::oracle::support::history::{History, server};
use crate::oracle::support::truth::Failure;
use crate::schedule::model::{At, FaultKind, Target};
use crate::trace::observation::NodeId;

const WRONG: &str = "rightful_survivors/wrong side";

/// Five members under keep-oldest, of which these have been cut off from the others for 25 s.
fn partitioned(side: &[u16]) -> History {
    let slow = FaultKind::StoreSlow {
        targets: vec![Target::Oldest],
        latency: At::from_secs(1),
    };
    let mut history = History::cluster(RightfulSurvivors::default(), vec![slow]);
    history.begins(4, 1).begins(5, 1);
    history.rosters(
        &server(1, 1),
        4,
        (1..=5).map(|number| server(number, 1)).collect(),
    );
    let others: Vec<_> = (1..=5).filter(|number| !side.contains(number)).collect();
    history.cuts(side, &others).wait(25_000);
    history
}

/// The first of them writes the roster.
fn keep(history: &mut History, survivors: &[u16]) {
    let members = survivors.iter().map(|number| server(*number, 1));
    history.rosters(&server(survivors[0], 1), 5, members.collect());
}

/// The violation's fingerprint, or nothing.
fn verdict(history: &mut History) -> String {
    let found = history.wait(6_000).looks().verdict().err();
    found
        .map(|violation| violation.fingerprint)
        .unwrap_or_default()
}

#[test]
fn smaller_preferred_side_survives_whole() {
    for (survivors, expected) in [
        (&[1, 2][..], ""),
        (&[3, 4, 5], WRONG),
        (&[1], "rightful_survivors/own side"),
    ] {
        let mut history = partitioned(&[1, 2]);
        keep(&mut history, survivors);
        assert_eq!(verdict(&mut history), expected, "{survivors:?}");
    }
}

#[test]
fn largest_side_survives_by_default() {
    for (side, expected) in [(&[5][..], WRONG), (&[4, 5], ""), (&[3, 4, 5], "")] {
        let mut history = partitioned(side);
        keep(history.dies(&server(1, 1)), side);
        assert_eq!(verdict(&mut history), expected, "{side:?}");
    }
}

/// A recent change may be unnoticed, but not noticed in part.
#[test]
fn recent_change_is_never_half_noticed() {
    for (age, survivors, expected) in [
        (6_900, &[1, 2, 3, 4][..], ""),
        (4_500, &[1, 2], WRONG),
        (4_500, &[2, 3, 4], ""),
    ] {
        let mut history = partitioned(&[5]);
        keep(history.cuts(&[1], &[2, 3, 4]).wait(age), survivors);
        assert_eq!(verdict(&mut history), expected, "{survivors:?}");
    }
    for (age, expected) in [(6_900, ""), (7_100, WRONG)] {
        let mut history = partitioned(&[1, 2]);
        keep(history.dies(&server(1, 1)).wait(age), &[2, 1]);
        assert_eq!(verdict(&mut history), expected, "{age}");
    }
}

#[test]
fn only_long_stall_counts_as_death() {
    for (stall, expected) in [(1_500, WRONG), (1_600, "")] {
        let mut history = partitioned(&[1, 2]);
        keep(history.pauses(1, true), &[3, 4, 5]);
        history.wait(stall).pauses(1, false);
        assert_eq!(verdict(&mut history), expected, "{stall}");
    }
}

/// A side has the store if that returns soon after an outage that the writer had too.
#[test]
fn common_outage_is_disregarded() {
    for (without, later, expected) in [
        (&[1, 2, 3][..], 5_000, WRONG),
        (&[1, 2, 3], 5_100, ""),
        (&[1, 2], 1_000, ""),
        (&[1], 9_000, WRONG),
    ] {
        let mut history = partitioned(&[1, 2]);
        history.store_outage(without, true).wait(10_000);
        keep(history.store_outage(&[3], false), &[3, 4, 5]);
        history.wait(later).store_outage(without, false);
        assert_eq!(verdict(&mut history), expected, "{without:?} {later}");
    }
}

/// A slow store excuses a downing only if it was recent and hit a server that matters.
#[test]
fn recent_slow_store_excuses() {
    for (node, ago, expected) in [(1, 1_000, ""), (1, 14_000, WRONG), (4, 1_000, WRONG)] {
        let mut history = partitioned(&[1, 2]);
        history.fault(0, true, &[node]).fault(0, false, &[node]);
        keep(history.wait(ago), &[3, 4, 5]);
        assert_eq!(verdict(&mut history), expected, "{node} {ago}");
    }
}

#[test]
fn no_side_waits_forever() {
    for (waited, expected) in [(20_900, WRONG), (21_000, "")] {
        let mut history = partitioned(&[1, 2]);
        keep(history.announces(&server(3, 1)).wait(waited), &[3, 4, 5]);
        assert_eq!(verdict(&mut history), expected, "{waited}");
    }
}

#[test]
fn overlapping_sides_are_excused() {
    let mut history = partitioned(&[1, 2]);
    let now = history.now();
    for (from, to) in [(2, 4), (4, 2)] {
        history
            .facts
            .truth
            .set(now, Failure::Link(NodeId(from), NodeId(to)), false);
    }
    keep(history.wait(30_000), &[3, 4, 5]);
    assert_eq!(verdict(&mut history), "");
}
