//! Tests of `valid_records`.

use super::*;
use crate::oracle::support::history::{
    History, call_record, context_record, driver, driver_status, job_record, key_name, launch,
    layout, owner, server,
};
use doyen_core::identity::CallId;
use doyen_core::store::encode;
use doyen_core::time::Stamp;

fn cluster() -> History {
    let mut history = History::cluster(ValidRecords::default(), vec![]);
    history.launches(1, "a", 1, 1);
    history.creates_context(&server(1, 1), "a");
    history
}

fn rule(history: &mut History) -> String {
    history
        .fails()
        .trim_start_matches("valid_records/")
        .to_owned()
}

#[test]
fn normal_lifecycle_is_valid() {
    let mut history = cluster();
    history.takes_context(1, "a");
    history.creates_job(&server(2, 1), "a", "j");
    history.moves_job(1, "a", "j", JobState::Running);
    assert_eq!(history.verdict(), Ok(()));
}

#[test]
fn unreadable_record_is_violation() {
    let mut history = cluster();
    let damaged = history
        .fenced()
        .put_any(layout().context(&ContextId::new("a")), "{".into());
    history.writes(&server(1, 1), &damaged);
    assert_eq!(rule(&mut history), "damaged");
}

#[test]
fn transaction_commits_once() {
    let mut history = cluster();
    let same = history
        .transaction()
        .check_absent(layout().split().child("x"));
    let create = same.clone().create(
        layout().call(&CallId::new("1")),
        encode(&call_record("1", CallState::Open)),
    );
    let again = same.create(
        layout().call(&CallId::new("2")),
        encode(&call_record("2", CallState::Open)),
    );
    history
        .writes(&server(1, 1), &create)
        .writes(&server(1, 1), &again);
    assert_eq!(rule(&mut history), "twice");
}

#[test]
fn context_state_never_goes_back() {
    let id = ContextId::new("a");
    let mut history = cluster();
    for state in [ContextState::Stopping, ContextState::Running] {
        let record = encode(&context_record("a", state, Some(launch(1))));
        let put = history.fenced().put_any(layout().context(&id), record);
        history.writes(&server(1, 1), &put);
    }
    assert_eq!(rule(&mut history), "context");
}

#[test]
fn ended_context_leaves_nothing() {
    let id = ContextId::new("a");
    let mut history = cluster();
    let mut record = context_record("a", ContextState::Finished, None);
    record.ended = Some(Stamp(1));
    let part = history
        .fenced()
        .delete_any(layout().context(&id))
        .create(layout().ended(&id), encode(&record));
    history.writes(&server(1, 1), &part);
    assert_eq!(rule(&mut history), "context");
    let mut history = cluster();
    let nameless = history.fenced().delete_any(layout().context_name("a"));
    history.writes(&server(1, 1), &nameless);
    assert_eq!(rule(&mut history), "names");
}

#[test]
fn last_name_points_to_latest_end() {
    for (last, good) in [("a", true), ("b", false)] {
        let mut history = cluster();
        let mut record = context_record("a", ContextState::Finished, None);
        record.ended = Some(Stamp(1));
        let ends = history
            .fenced()
            .create(layout().last_context("a"), key_name(last).into())
            .create(layout().ended(&ContextId::new("a")), encode(&record));
        history.writes(&server(1, 1), &ends);
        assert_eq!(history.verdict().is_ok(), good, "{last}");
    }
}

#[test]
fn owner_stays_and_intent_rises() {
    let id = ContextId::new("a");
    for (by, record) in [
        (driver(1), owner(1, Some(2))),
        (server(1, 1), owner(1, None)),
    ] {
        let mut history = cluster();
        history.takes_context(1, "a");
        let put = history.fenced().put_any(layout().owner(&id), record);
        history.writes(&by, &put);
        assert_eq!(rule(&mut history), "owner");
    }
}

#[test]
fn driver_status_never_goes_back() {
    let id = ContextId::new("a");
    let mut history = cluster();
    history.takes_context(1, "a");
    let ready = DriverPhase::Ready {
        application_id: None,
        url: None,
    };
    for (phase, count) in [(ready, 2), (DriverPhase::Starting, 3)] {
        let put = history
            .transaction()
            .put_any(layout().life(&id), driver_status(Some(1), phase, count));
        history.writes(&driver(1), &put);
    }
    assert_eq!(rule(&mut history), "life");
}

#[test]
fn job_ends_once_and_never_vanishes() {
    let mut history = cluster();
    history.takes_context(1, "a");
    history.creates_job(&server(2, 1), "a", "j");
    let gone = history
        .transaction()
        .delete_any(layout().job(&ContextId::new("a"), &JobId::new("j")));
    history.writes(&server(2, 1), &gone);
    assert_eq!(rule(&mut history), "job");
    let mut history = cluster();
    let mut record = job_record("a", "j", JobState::Finished);
    record.ended = Some(Stamp(1));
    let key = layout().done(&JobId::new("j"));
    let first = history.transaction().create(key.clone(), encode(&record));
    let two = history.transaction().put_any(key, encode(&record));
    history.writes(&driver(1), &first).writes(&driver(1), &two);
    assert_eq!(rule(&mut history), "final");
}

#[test]
fn operation_settles_once_and_consistently() {
    let settle = |history: &mut History, outcome| {
        let record = encode(&call_record("c", CallState::Settled { outcome }));
        let id = CallId::new("c");
        let settle = history
            .fenced()
            .delete_any(layout().call(&id))
            .create(layout().settled(&id), record);
        history.writes(&server(1, 1), &settle);
    };
    let mut history = cluster();
    history.creates_call(&server(2, 1), "c");
    settle(&mut history, CallOutcome::Expired);
    assert_eq!(history.verdict(), Ok(()));
    let mut history = cluster();
    history.creates_call(&server(2, 1), "c");
    let context = ContextId::new("c");
    settle(&mut history, CallOutcome::ContextCreated { context });
    assert_eq!(rule(&mut history), "outcome");
}

#[test]
fn old_records_count_against_limits() {
    for (millis, good) in [(1_000, true), (10_000, false)] {
        let mut history = cluster();
        history.facts.limits.contexts_max = 1;
        history.wait(millis).creates_context(&server(1, 1), "b");
        assert_eq!(history.verdict().is_ok(), good, "contexts, {millis} ms");
        let mut history = cluster();
        history.facts.limits.calls_max = 1;
        for id in ["one", "two"] {
            history.creates_call(&server(2, 1), id);
        }
        let accepted = CallState::Accepted {
            context: ContextId::new("a"),
            until: Stamp(9),
        };
        let record = encode(&call_record("one", accepted));
        let key = layout().call(&CallId::new("one"));
        let accept = history.wait(millis).fenced().put_any(key, record);
        history.writes(&server(1, 1), &accept);
        assert_eq!(history.verdict().is_ok(), good, "calls, {millis} ms");
    }
}
