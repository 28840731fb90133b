//! Tests of `lasting_service` on hand-made histories.

use super::*;
use crate::oracle::support::history::{History, server};
use crate::schedule::model::{FaultKind, Target};

fn cluster() -> History {
    let freeze = FaultKind::ClockFreeze {
        target: Target::Oldest,
    };
    let mut history = History::cluster(LastingService::default(), vec![freeze]);
    history.wait(1_000).phase(Phase::Faults);
    history
}

/// The history passes for one second less than this, and then breaks the rule.
#[track_caller]
fn fails_after(history: &mut History, seconds: u64, rule: &str) {
    assert_eq!(
        history.wait((seconds - 1) * 1_000).looks().verdict(),
        Ok(())
    );
    assert_eq!(
        history.wait(1_000).looks().fails(),
        format!("{NAME}/{rule}")
    );
}

#[test]
fn lasting_partition_is_resolved() {
    let mut history = cluster();
    fails_after(history.cuts(&[3], &[1, 2]), 73, "broken link");
    history.rosters(&server(1, 1), 4, vec![server(1, 1), server(2, 1)]);
    assert_eq!(history.looks().verdict(), Ok(()));
}

#[test]
fn overlapping_sides_get_more_time() {
    fails_after(cluster().cuts(&[3], &[1]), 126, "broken link");
}

#[test]
fn each_change_restarts_deadline() {
    let mut history = cluster();
    history.dies(&server(3, 1)).wait(60_000);
    fails_after(history.pauses(2, true), 73, "dead member");
}

#[test]
fn holder_needs_store_and_readiness() {
    let mut history = cluster();
    fails_after(history.store_outage(&[1], true), 73, "no singleton");
    history.claims(&server(2, 1), &server(2, 1));
    assert_eq!(history.looks().fails(), "lasting_service/no singleton");
    history.event(2, ClusterEvent::OfficeReady { epoch: Epoch(2) });
    assert_eq!(history.looks().verdict(), Ok(()));
}

#[test]
fn brief_outage_keeps_bootstrap_deadline() {
    for (outage, left) in [(2_000, 123 + 5 - 42), (3_000, 123)] {
        let mut history = cluster();
        for number in 1..=3 {
            history.dies(&server(number, 1));
        }
        history.begins(3, 2).wait(40_000).store_outage(&[3], true);
        history.wait(outage).store_outage(&[3], false);
        fails_after(&mut history, left, "no singleton");
    }
}

#[test]
fn no_store_or_wrong_clock_excuses() {
    let mut history = cluster();
    history.store_outage(&[1, 2, 3], true);
    assert_eq!(history.wait(500_000).looks().verdict(), Ok(()));
    history.store_outage(&[2], false).fault(0, true, &[2]);
    assert_eq!(history.wait(500_000).looks().verdict(), Ok(()));
    fails_after(history.fault(0, false, &[2]), 74, "no singleton");
}
