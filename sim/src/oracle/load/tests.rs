//! Scripted histories of a site under load.

use super::fair_goodput::FairGoodput;
use super::goodput_recovery::GoodputRecovery;
use super::harmless_distance::HarmlessDistance;
use super::harmless_load::HarmlessLoad;
use super::sustained_goodput::SustainedGoodput;
use crate::env::job_processes::TOLD_TO_FAIL;
use crate::oracle::Oracle;
use crate::oracle::support::history::{History, context_record, layout, server};
use crate::schedule::load::{Load, LoadRequest};
use crate::schedule::model::{At, FaultKind};
use crate::trace::observation::{LoadOutcome, TaskObservation};
use doyen_core::records::context::ContextState;
use doyen_core::records::job::JobError;
use doyen_core::store::encode;
use std::time::Duration;

/// One user submits at this rate to a site that must serve 20 a second. Fault 0 is a store outage.
fn loaded(oracle: impl Oracle + 'static, rate: u32) -> History {
    let outage = FaultKind::StoreAway {
        targets: vec![],
        refuses: false,
    };
    let mut history = History::cluster(oracle, vec![outage]);
    history.facts.load.promised_rate = 20;
    history.facts.load.loads = vec![Load {
        at: At(0),
        until: At::from_secs(100),
        user: "ann".into(),
        ask: LoadRequest::Submit,
        context: "c".into(),
        rate,
        timeout: At::from_secs(10),
        retries: 0,
    }];
    history
}

fn answer(history: &mut History, outcome: LoadOutcome) {
    let sent = history.now();
    history.sees_task(&TaskObservation::LoadAnswered {
        load: 0,
        sent,
        outcome,
    });
}

fn serve(history: &mut History, rate: u32, seconds: u32) {
    for _ in 0..seconds {
        (0..rate).for_each(|_| answer(history, LoadOutcome::Served));
        history.wait(1_000);
    }
    history.looks();
}

#[test]
fn goodput_reaches_promised_rate() {
    let mut history = loaded(SustainedGoodput, 100);
    serve(&mut history, 20, 6);
    assert_eq!(history.verdict(), Ok(()));
    serve(&mut history, 19, 1);
    assert_eq!(history.fails(), "sustained_goodput/collapse");
}

#[test]
fn quotas_halve_promise_at_onset() {
    for (rate, seconds, is_enough) in [(10, 6, true), (9, 6, false), (19, 15, false)] {
        let mut history = loaded(SustainedGoodput, 100);
        history.facts.load.has_quotas = true;
        serve(&mut history, rate, seconds);
        assert_eq!(
            history.verdict().is_ok(),
            is_enough,
            "{rate} for {seconds} s"
        );
    }
}

#[test]
fn workload_counts_against_promise() {
    for (sent, is_enough) in [(1, false), (18, true), (30, false)] {
        let mut history = loaded(SustainedGoodput, 100);
        history.facts.load.others = vec![At::from_secs(sent).duration(); 5];
        serve(&mut history, 20, 14);
        serve(&mut history, 15, 1);
        assert_eq!(history.verdict().is_ok(), is_enough, "sent at {sent} s");
    }
}

#[test]
fn goodput_returns_after_outage() {
    let mut history = loaded(GoodputRecovery, 100);
    history
        .fault(0, true, &[1, 2, 3])
        .wait(2_000)
        .fault(0, false, &[1, 2, 3]);
    serve(&mut history, 0, 3);
    serve(&mut history, 20, 6);
    assert_eq!(history.verdict(), Ok(()));
    serve(&mut history, 0, 20);
    assert_eq!(history.fails(), "goodput_recovery/stays down");
}

#[test]
fn only_flooding_user_is_refused() {
    let mut flood = loaded(FairGoodput, 100);
    answer(&mut flood, LoadOutcome::Refused);
    assert_eq!(flood.verdict(), Ok(()));
    let mut modest = loaded(FairGoodput, 10);
    answer(&mut modest, LoadOutcome::Refused);
    assert_eq!(modest.fails(), "fair_goodput/starved");
    answer(modest.fault(0, true, &[1, 2, 3]), LoadOutcome::Refused);
    assert_eq!(modest.fails(), "fair_goodput/outage");
}

#[test]
fn singleton_moves_only_after_fault() {
    let mut history = loaded(HarmlessLoad, 100);
    history.claims(&server(2, 1), &server(2, 1));
    assert_eq!(history.fails(), "harmless_load/singleton");
    history
        .fault(0, true, &[1, 2, 3])
        .claims(&server(3, 1), &server(3, 1));
    assert_eq!(history.verdict(), Ok(()));
}

#[test]
fn context_fails_only_by_a_job_that_is_told_to() {
    let ends_with = |message: &str| {
        let mut history = loaded(HarmlessLoad, 100);
        let mut record = context_record("c", ContextState::Error, None);
        record.error = Some(JobError::new("", format!("Job j failed: {message}")));
        let key = layout().context(&record.id);
        let transaction = history.fenced().create(key, encode(&record));
        history.writes(&server(1, 1), &transaction);
        history
    };
    assert_eq!(ends_with(TOLD_TO_FAIL).verdict(), Ok(()));
    assert_eq!(ends_with("timed out").fails(), "harmless_load/context");
}

/// The store carries 100 requests a second, and the context has 128 slots.
fn distant(oracle: impl Oracle + 'static, rate: u32, round_trip_ms: u64) -> History {
    let mut history = loaded(oracle, rate);
    history.facts.load.promised_rate = 100;
    history.facts.load.round_trip = Duration::from_millis(round_trip_ms);
    history.facts.limits.jobs_per_context = 128;
    history
}

#[test]
fn distant_store_causes_no_refusal() {
    for (rate, round_trip_ms) in [(50, 170), (32, 500)] {
        let mut history = distant(HarmlessDistance, rate, round_trip_ms);
        answer(&mut history, LoadOutcome::Served);
        assert_eq!(history.verdict(), Ok(()));
        answer(&mut history, LoadOutcome::Refused);
        assert_eq!(history.fails(), "harmless_distance/refused");
        answer(history.fault(0, true, &[1, 2, 3]), LoadOutcome::Refused);
        assert_eq!(history.verdict(), Ok(()));
        let mut full = distant(HarmlessDistance, rate + 1, round_trip_ms);
        answer(&mut full, LoadOutcome::Refused);
        assert_eq!(full.verdict(), Ok(()));
    }
}

#[test]
fn distant_job_needs_time_and_slot() {
    for (round_trip_ms, slots, may_fail) in [(400, 32, false), (400, 31, true), (420, 128, true)] {
        let mut history = distant(HarmlessDistance, 10, round_trip_ms);
        history.facts.limits.jobs_per_context = slots;
        answer(&mut history, LoadOutcome::Failed);
        assert_eq!(
            history.verdict().is_ok(),
            may_fail,
            "{round_trip_ms} ms, {slots} slots"
        );
    }
}

#[test]
fn goodput_is_promised_at_a_distance() {
    let mut history = distant(SustainedGoodput, 500, 400);
    serve(&mut history, 40, 20);
    assert_eq!(history.verdict(), Ok(()));
    serve(&mut history, 39, 1);
    assert_eq!(history.fails(), "sustained_goodput/collapse");
}

#[test]
fn impatient_jobs_take_their_share_of_slots() {
    for (context, flood, rate, is_enough) in [
        ("c", None, 5, true),
        ("c", None, 4, false),
        ("other", None, 9, false),
        ("c", Some(10_000), 5, true),
        ("c", Some(10_000), 4, false),
    ] {
        // The slots carry ten jobs a second.
        let mut history = distant(SustainedGoodput, 100, 400);
        history.facts.limits.jobs_per_context = 32;
        let mut impatient = Load {
            context: context.into(),
            timeout: At::from_secs(1),
            ..history.facts.load.loads[0].clone()
        };
        if let Some(flood) = flood {
            impatient.user = "another".into();
            impatient.rate = flood;
        }
        history.facts.load.loads.push(impatient);
        serve(&mut history, rate, 20);
        assert_eq!(history.verdict().is_ok(), is_enough, "{rate}, {context}");
    }
}

#[test]
fn hang_up_excuses_no_refusal() {
    let mut history = distant(HarmlessDistance, 10, 170);
    history.facts.load.loads[0].timeout = At(0);
    answer(&mut history, LoadOutcome::Failed);
    answer(&mut history, LoadOutcome::Refused);
    assert_eq!(history.fails(), "harmless_distance/refused");
}
