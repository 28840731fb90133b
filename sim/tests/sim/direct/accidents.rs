//! Crash points: between the decision and the operation, and right after the operation.

use super::trace::{BEGINS, ENDS, Trace, run, target, with_fault};
use doyen_sim::schedule::model::{Accident, Act, Family, FaultKind};

fn at_act(act: Act, what: Accident) -> Trace {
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
    for act in [Act::Commit, Act::Read, Act::Send] {
        let before = at_act(act, Accident::KillBefore);
        assert_eq!(before.during("killed"), 1, "{act:?}");
        assert!(before.after("lost") >= 1, "{act:?}");
        let after = at_act(act, Accident::KillAfter);
        assert_eq!(after.during("killed"), 1, "{act:?}");
        assert_eq!(after.count("began", ENDS, ENDS + 10), 1, "{act:?}");
    }
}

#[test]
fn pause_defers_the_operation() {
    for act in [Act::Commit, Act::Read, Act::Send] {
        for what in [Accident::PauseBefore, Accident::PauseAfter] {
            let trace = at_act(act, what);
            assert_eq!(trace.during("paused"), 1, "{act:?} {what:?}");
            assert_eq!(trace.count("resumed", ENDS, ENDS + 1), 1);
            assert_eq!(trace.after("lost"), 0);
        }
    }
}

#[test]
fn lost_response_still_takes_effect() {
    let trace = at_act(Act::Commit, Accident::LoseAnswer);
    assert_eq!(trace.during("untold"), 1);
    assert_eq!(trace.during("unknown"), 1);
    let trace = at_act(Act::Read, Accident::LoseAnswer);
    assert_eq!(trace.during("read-failed"), 1);
}

#[test]
fn lost_request_never_takes_effect() {
    let trace = at_act(Act::Commit, Accident::Never);
    assert_eq!(trace.during("unknown"), 1);
    assert_eq!(trace.after("untold"), 0);
    let trace = at_act(Act::Read, Accident::Never);
    assert_eq!(trace.during("read-failed"), 1);
}

#[test]
fn commits_fail_while_reads_work() {
    let trace = at_act(Act::Commit, Accident::CommitsFail);
    assert!(trace.during("unknown") >= 1);
    assert_eq!(trace.during("read-failed"), 0);
    assert_eq!(trace.after("untold"), 0);
    assert!(trace.count("committed", ENDS, ENDS + 5_000) >= 1);
}

#[test]
fn delay_ends_with_the_fault() {
    let trace = at_act(Act::Commit, Accident::ActLate);
    assert_eq!(trace.count("unknown", BEGINS, ENDS), 1);
    assert_eq!(trace.count("untold", BEGINS, ENDS), 0);
    assert_eq!(trace.count("untold", ENDS, ENDS + 10), 1);
}

#[test]
fn store_returns_after_the_fault() {
    let trace = at_act(Act::Commit, Accident::StoreLost);
    assert!(trace.during("unknown") + trace.during("not-sent") >= 1);
    assert!(trace.count("committed", ENDS, ENDS + 5_000) >= 1);
}

#[test]
fn waits_for_the_named_record() {
    let at = |family| {
        let (trace, _) = run(&with_fault(FaultKind::AtAct {
            target: target("driver-of(c1)"),
            act: Act::Commit,
            nth: 1,
            what: Accident::KillAfter,
            writes: Some(family),
        }));
        trace.during("killed")
    };
    // Jobs end all the time, and nobody takes the context again.
    assert_eq!((at(Family::Done), at(Family::Owner)), (1, 0));
}
