//! Tests of `no_lost_request`.

use super::*;
use crate::oracle::support::history::{History, call_record, job_record, layout, server};
use doyen_core::identity::ContextId;
use doyen_core::input::{NewAdhoc, NewJob, RequestKey};
use doyen_core::output::StopReason;
use doyen_core::records::call::CallOperation;
use doyen_core::records::job::Payload;
use doyen_core::store::encode;

fn asks(history: &mut History) {
    asks_with(history, None);
}

fn asks_with(history: &mut History, key: Option<RequestKey>) {
    let call = NewCall {
        id: CallId::new("c"),
        user: String::new(),
        route: "POST /contexts".into(),
        key,
        operation: CallOperation::DeleteContext { name: "c".into() },
        wait: Duration::from_secs(40),
    };
    let request = RequestId(1);
    history.input(
        2,
        &Input::Command(Command::Call {
            request,
            call: call.into(),
        }),
    );
    history.creates_call(&server(2, 1), "c");
}

/// Submits job `j` to context `a`, with a client that waits this long.
fn submits(history: &mut History, adhoc: Option<NewAdhoc>) {
    let job = NewJob {
        id: JobId::new("j"),
        context_name: "a".into(),
        adhoc,
        main_class: "m".into(),
        class_path: Vec::new(),
        config: Payload::Inline("{}".into()),
        sync: false,
        user: String::new(),
        key: None,
        wait: Duration::from_secs(1),
    };
    let request = RequestId(1);
    let job = job.into();
    history.input(2, &Input::Command(Command::Submit { request, job }));
}

fn answers(history: &mut History, answer: Answer) {
    let request = RequestId(1);
    history.output(2, &Output::Answer { request, answer });
}

fn settles(history: &mut History, outcome: CallOutcome) {
    let id = CallId::new("c");
    let record = encode(&call_record("c", CallState::Settled { outcome }));
    let settle = history
        .fenced()
        .delete_any(layout().call(&id))
        .create(layout().settled(&id), record);
    history.writes(&server(1, 1), &settle);
}

fn cluster() -> History {
    History::cluster(NoLostRequest::default(), vec![])
}

#[test]
fn answer_matches_record() {
    for (reported, good) in [
        (CallOutcome::ContextNotFound, true),
        (CallOutcome::ContextExists, false),
    ] {
        let mut history = cluster();
        asks(&mut history);
        assert!(!history.is_settled());
        settles(&mut history, CallOutcome::ContextNotFound);
        answers(&mut history, Answer::Call(reported));
        assert_eq!(history.verdict().is_ok(), good);
        assert!(history.is_settled());
    }
}

#[test]
fn answer_may_be_that_of_the_same_key() {
    for (asked, stored, good) in [
        (Some("k"), Some("k"), true),
        (Some("k"), Some("other"), false),
        (None, None, false),
    ] {
        let mut history = cluster();
        let key = asked.map(|digest| RequestKey {
            digest: digest.into(),
            request: String::new(),
        });
        asks_with(&mut history, key);
        let outcome = CallOutcome::ContextNotFound;
        let answer = Answer::Call(outcome.clone());
        let mut earlier = call_record("earlier", CallState::Settled { outcome });
        earlier.key = stored.map(Into::into);
        let path = layout().settled(&earlier.id);
        let settle = history.fenced().create(path, encode(&earlier));
        history.writes(&server(1, 1), &settle);
        answers(&mut history, answer);
        assert_eq!(history.verdict().is_ok(), good, "{asked:?}, {stored:?}");
    }
}

#[test]
fn second_answer_is_violation() {
    let mut history = cluster();
    asks(&mut history);
    answers(&mut history, Answer::Unknown);
    answers(&mut history, Answer::Unknown);
    assert_eq!(history.fails(), "no_lost_request/twice");
}

#[test]
fn answered_within_timeout() {
    for (millis, good) in [(34_000, true), (36_000, false)] {
        let mut history = cluster();
        asks(&mut history);
        history.wait(millis).input(2, &Input::Timeout).looks();
        assert_eq!(history.verdict().is_ok(), good, "{millis} ms");
    }
}

#[test]
fn adhoc_wait_counts_from_write() {
    for (millis, written, good) in [
        (7_000, true, false),
        (5_000, true, true),
        (7_000, false, true),
    ] {
        let mut history = cluster();
        let adhoc = NewAdhoc {
            call: CallId::new("a"),
            settings: "{}".into(),
            wait: Duration::from_secs(60),
        };
        submits(&mut history, Some(adhoc));
        if written {
            history.creates_context(&server(1, 1), "a");
            history.creates_job(&server(2, 1), "a", "j");
        }
        history.wait(millis).looks();
        assert_eq!(history.verdict().is_ok(), good, "{millis} ms, {written}");
    }
}

#[test]
fn only_graceful_stop_answers_first() {
    for (how, good) in [
        (Ended::Killed, true),
        (Ended::Stopped(StopReason::Left), false),
    ] {
        let mut history = cluster();
        asks(&mut history);
        history.ends(&server(2, 1), &how);
        assert_eq!(history.verdict().is_ok(), good);
    }
}

#[test]
fn false_not_found() {
    let mut history = cluster();
    history.creates_context(&server(1, 1), "a");
    history.launches(1, "a", 1, 1);
    history.takes_context(1, "a");
    let context = ContextId::new("a");
    let record = crate::oracle::support::history::context_record("a", ContextState::Running, None);
    let put = history
        .fenced()
        .put_any(layout().context(&context), encode(&record));
    history.writes(&server(1, 1), &put);
    history.wait(100);
    submits(&mut history, None);
    answers(&mut history, Answer::ContextNotFound);
    assert_eq!(history.fails(), "no_lost_request/false 404");
}

#[test]
fn no_unknown_in_quiet_period() {
    let mut history = cluster();
    history.wait(60_000);
    asks(&mut history);
    answers(&mut history, Answer::Unknown);
    assert_eq!(history.fails(), "no_lost_request/vague in calm");
}

/// Only on a slow store may such a request time out in a quiet period.
#[test]
fn short_timeout_under_quotas_is_excused() {
    for (has_quotas, rate, timeout, is_allowed) in [
        (true, 20, 3, true),
        (false, 20, 3, false),
        (true, 0, 3, false),
        (true, 20, 30, false),
    ] {
        let mut history = cluster();
        history.facts.load.has_quotas = has_quotas;
        history.facts.load.promised_rate = rate;
        history.facts.times.gateway_hold = Duration::from_secs(timeout);
        history.wait(60_000);
        asks(&mut history);
        answers(&mut history, Answer::Unknown);
        assert_eq!(history.verdict().is_ok(), is_allowed);
    }
}

#[test]
fn operation_in_progress_has_context() {
    for (there, good) in [(true, true), (false, false)] {
        let mut history = cluster();
        if there {
            history.creates_context(&server(1, 1), "c");
        }
        asks(&mut history);
        let context = ContextId::new("c");
        answers(&mut history, Answer::CallInProgress { context });
        assert_eq!(history.verdict().is_ok(), good, "context there: {there}");
    }
}

#[test]
fn open_requests_are_limited() {
    let mut history = cluster();
    history.facts.limits.held_max = 0;
    asks(&mut history);
    // The limit is checked when the next request arrives.
    history.input(2, &Input::Command(Command::Leave));
    assert_eq!(history.fails(), "no_lost_request/holds too many");
}

#[test]
fn reserve_extends_the_limit() {
    for (limit, held, good) in [(20, 25, true), (20, 26, false), (19, 20, false)] {
        let mut history = cluster();
        history.facts.limits.held_max = limit;
        for number in 0..=held {
            let kill = Command::KillJob {
                request: RequestId(number),
                job: JobId::new("j"),
            };
            history.input(2, &Input::Command(kill));
        }
        assert_eq!(history.verdict().is_ok(), good, "{limit} {held}");
    }
}

#[test]
fn ended_unrun_job_is_not_accepted() {
    for never_ran in [true, false] {
        let mut history = cluster();
        submits(&mut history, None);
        let job = JobRecord {
            never_ran,
            ..job_record("a", "j", JobState::Error)
        };
        answers(&mut history, Answer::JobAccepted(Box::new(job)));
        assert_eq!(history.verdict().is_ok(), !never_ran);
    }
}
