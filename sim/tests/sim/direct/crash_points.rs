//! Crash points: between the decision and the operation, and right after the operation.

use super::trace::{BEGINS, ENDS, Trace, run, target, with_fault};
use doyen_sim::schedule::model::{CrashAction, Family, FaultKind, OperationKind};

fn crash_point(act: OperationKind, what: CrashAction) -> Trace {
    let (trace, _) = run(&with_fault(FaultKind::AtAct {
        target: target("singleton-host"),
        act,
        nth: 1,
        what,
        writes: None,
    }));
    assert!(trace.serves(), "{act:?} {what:?}");
    trace
}

#[test]
fn kill_before_and_after() {
    for act in [
        OperationKind::Commit,
        OperationKind::Read,
        OperationKind::Send,
    ] {
        let before = crash_point(act, CrashAction::KillBefore);
        assert_eq!(before.during("killed"), 1, "{act:?}");
        assert!(before.after("lost") >= 1, "{act:?}");
        let after = crash_point(act, CrashAction::KillAfter);
        assert_eq!(after.during("killed"), 1, "{act:?}");
        assert_eq!(after.count("began", ENDS, ENDS + 10), 1, "{act:?}");
    }
}

#[test]
fn pause_defers_the_operation() {
    for act in [
        OperationKind::Commit,
        OperationKind::Read,
        OperationKind::Send,
    ] {
        for what in [CrashAction::PauseBefore, CrashAction::PauseAfter] {
            let trace = crash_point(act, what);
            assert_eq!(trace.during("paused"), 1, "{act:?} {what:?}");
            assert_eq!(trace.count("resumed", ENDS, ENDS + 1), 1);
            assert_eq!(trace.after("lost"), 0);
        }
    }
}

#[test]
fn lost_response_still_takes_effect() {
    let trace = crash_point(OperationKind::Commit, CrashAction::LoseAnswer);
    assert_eq!(trace.during("untold"), 1);
    assert_eq!(trace.during("unknown"), 1);
    let trace = crash_point(OperationKind::Read, CrashAction::LoseAnswer);
    assert_eq!(trace.during("read-failed"), 1);
}

#[test]
fn lost_request_never_takes_effect() {
    let trace = crash_point(OperationKind::Commit, CrashAction::Never);
    assert_eq!(trace.during("unknown"), 1);
    assert_eq!(trace.after("untold"), 0);
    let trace = crash_point(OperationKind::Read, CrashAction::Never);
    assert_eq!(trace.during("read-failed"), 1);
}

#[test]
fn commits_fail_while_reads_work() {
    let trace = crash_point(OperationKind::Commit, CrashAction::CommitsFail);
    assert!(trace.during("unknown") >= 1);
    assert_eq!(trace.during("read-failed"), 0);
    assert_eq!(trace.after("untold"), 0);
    assert!(trace.count("committed", ENDS, ENDS + 5_000) >= 1);
}

#[test]
fn delay_ends_with_the_fault() {
    let trace = crash_point(OperationKind::Commit, CrashAction::ActLate);
    assert_eq!(trace.count("unknown", BEGINS, ENDS), 1);
    assert_eq!(trace.count("untold", BEGINS, ENDS), 0);
    assert_eq!(trace.count("untold", ENDS, ENDS + 10), 1);
}

#[test]
fn store_returns_after_the_fault() {
    let trace = crash_point(OperationKind::Commit, CrashAction::StoreLost);
    assert!(trace.during("unknown") + trace.during("not-sent") >= 1);
    assert!(trace.count("committed", ENDS, ENDS + 5_000) >= 1);
}

#[test]
fn waits_for_the_named_record() {
    let at = |family| {
        let (trace, _) = run(&with_fault(FaultKind::AtAct {
            target: target("driver-of(c1)"),
            act: OperationKind::Commit,
            nth: 1,
            what: CrashAction::KillAfter,
            writes: Some(family),
        }));
        trace.during("killed")
    };
    // Jobs end all the time, and nobody takes the context again.
    assert_eq!((at(Family::Done), at(Family::Owner)), (1, 0));
}
