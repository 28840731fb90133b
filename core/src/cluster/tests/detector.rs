//! The failure detector's version for caches, and the restarts of its counts (rule R3).

use super::host::heartbeat;
use crate::cluster::reachability::detector::{Detector, FOLLOWED_MAX};
use crate::tests::world::{s, secs};
use crate::time::Time;

fn at(seconds: u64) -> Time {
    Time::ZERO.after(secs(seconds))
}

/// Server 2 sent one heartbeat, and was found silent after 6 s.
fn with_silent_peer() -> Detector {
    let mut detector = Detector::default();
    detector.record(at(0), heartbeat(2, 1, &[]));
    detector.check(at(6), secs(5));
    detector
}

fn changes<T>(detector: &mut Detector, action: impl FnOnce(&mut Detector) -> T) -> bool {
    let before = detector.version();
    action(detector);
    detector.version() != before
}

#[test]
fn version_changes_only_with_news() {
    let detector = &mut with_silent_peer();
    assert!(changes(detector, |it| it.record(at(6), heartbeat(2, 2, &[]))));
    assert!(!changes(detector, |it| it.record(at(6), heartbeat(2, 3, &[]))));
    assert!(changes(detector, |it| it.record(at(6), heartbeat(2, 4, &[1]))));
    assert!(changes(detector, |it| it.record(at(6), heartbeat(3, 1, &[]))));
    assert!(changes(detector, |it| it.expect(at(6), &s(4))));
    assert!(changes(detector, |it| it.bury(at(6), &s(3))));
    assert!(!changes(detector, |it| it.keep(|_| true)));
    assert!(changes(detector, |it| it.keep(|peer| *peer != s(2))));
}

#[test]
fn restart_and_proof_reset_the_timer() {
    for restart in [Detector::expect_anew, Detector::bury] {
        let mut detector = with_silent_peer();
        restart(&mut detector, at(7), &s(2));
        assert_eq!(detector.silence(at(8), &s(2)), Some(secs(1)));
        assert!(!changes(&mut detector, |it| it.look(at(8), secs(5))));
    }
}

#[test]
fn expectations_are_bounded_too() {
    let mut detector = Detector::default();
    for peer in (1..).take(FOLLOWED_MAX).chain([999]) {
        detector.expect(at(0), &s(peer));
    }
    assert_eq!(detector.silence(at(0), &s(999)), None);
}

#[test]
fn node_is_connected_with_itself() {
    assert!(with_silent_peer().connected(at(6), secs(5), &s(2), &s(2)));
}
