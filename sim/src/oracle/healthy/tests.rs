//! Each history fails on a healthy site, and passes after a fault.

use super::low_latency::LowLatency;
use super::no_spurious_errors::NoSpuriousErrors;
use super::prompt_formation::PromptFormation;
use crate::oracle::Oracle;
use crate::oracle::support::history::{
    History, context_record, driver, driver_status, layout, server, view,
};
use crate::schedule::model::FaultKind;
use crate::trace::observation::{NodeId, Observation, PerformedEffect, TaskObservation};
use doyen_core::identity::{ContextId, JobId};
use doyen_core::input::{Command, Input, RequestId};
use doyen_core::jobs::catalog::ChangeError;
use doyen_core::output::{Answer, ClusterEvent};
use doyen_core::records::context::{ContextState, DriverPhase};
use doyen_core::records::job::JobState;
use doyen_core::store::encode;
use doyen_core::store::transaction::Version;

/// Runs the script on three servers that have just formed a cluster.
#[track_caller]
fn check<O: Oracle + Default + 'static>(rule: &str, script: impl Fn(&mut History)) {
    let new = || History::cluster(O::default(), vec![FaultKind::StampStep { millis: 1 }]);
    let mut healthy = new();
    script(&mut healthy);
    assert_eq!(healthy.fails(), format!("{}/{rule}", O::default().name()));
    let mut faulty = new();
    script(faulty.fault(0, true, &[]));
    assert_eq!(faulty.verdict(), Ok(()));
}

/// A second is fine, and two are a poll.
fn stall(history: &mut History) {
    assert_eq!(history.wait(1_000).looks().verdict(), Ok(()));
    history.wait(1_000).looks();
}

fn submit_job(history: &mut History) {
    history
        .creates_context(&server(1, 1), "a")
        .launches(1, "a", 1, 1);
    let running = encode(&context_record("a", ContextState::Running, None));
    let ready = history
        .takes_context(1, "a")
        .fenced()
        .put_any(layout().context(&ContextId::new("a")), running);
    history
        .writes(&server(1, 1), &ready)
        .creates_job(&server(1, 1), "a", "j");
}

#[test]
fn no_step_waits_for_poll() {
    check::<LowLatency>("operation", |history| {
        stall(history.creates_call(&server(2, 1), "a"));
    });
    check::<LowLatency>("context", |history| {
        stall(history.creates_context(&server(1, 1), "a"));
    });
    check::<LowLatency>("job", |history| {
        submit_job(history);
        stall(history);
    });
    check::<LowLatency>("job", |history| {
        submit_job(history);
        history.moves_job(1, "a", "j", JobState::Running);
        let returns = PerformedEffect::JobEnded {
            job: JobId::new("j"),
            driver: driver(1).incarnation,
        };
        stall(history.wait(9_000).looks().performed_effect(101, &returns));
    });
}

#[test]
fn answer_follows_outcome_promptly() {
    check::<LowLatency>("answer", |history| {
        submit_job(history);
        let request = RequestId(1);
        let job = JobId::new("j");
        history.input(
            1,
            &Input::Command(Command::KillJob {
                request,
                job: job.clone(),
            }),
        );
        history.moves_job(1, "a", "j", JobState::Killed);
        let answer = Answer::JobDone(Box::new(history.facts.records.done[&job].value.clone()));
        history.wait(2_000).sees(&Observation::Answered {
            node: NodeId(1),
            request,
            answer: Some(&answer),
        });
    });
}

#[test]
fn servers_join_and_converge_promptly() {
    check::<PromptFormation>("join", |history| stall(history.begins(4, 1).wait(2_000)));
    check::<PromptFormation>("driver", |history| {
        history.launches(1, "a", 1, 1);
        stall(history.wait(2_000));
    });
    check::<PromptFormation>("convergence", |history| {
        let mut view = view(2, 3, Vec::new());
        view.converged = false;
        history.wait(4_000).sees(&Observation::Views {
            views: &[(NodeId(2), view)],
        });
    });
}

#[test]
fn first_seed_bootstraps_promptly() {
    let mut history = History::new(PromptFormation::default(), Vec::new());
    history.begins(1, 1).begins(2, 1).wait(4_000).looks();
    stall(history.begins(3, 1).wait(1_000));
    assert_eq!(history.fails(), "prompt_formation/bootstrap");
}

#[test]
fn no_failure_without_cause() {
    check::<NoSpuriousErrors>("alarm", |history| {
        let text = "damaged".to_owned();
        history.event(1, ClusterEvent::Warning { text });
    });
    check::<NoSpuriousErrors>("request", |history| {
        let outcome = &Err(ChangeError::Uncommitted(String::new()));
        history.sees_task(&TaskObservation::ChangeAnswered { id: "u", outcome });
    });
    check::<NoSpuriousErrors>("conflict", |history| {
        submit_job(history);
        let status = driver_status(Some(1), DriverPhase::Starting, 2);
        let stale =
            history
                .transaction()
                .put(layout().life(&ContextId::new("a")), status, Version(0));
        history.commits(&driver(1), &stale);
    });
}
