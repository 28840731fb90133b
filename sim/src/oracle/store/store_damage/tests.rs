//! A failing history for each check of `store_damage`.

use super::*;
use crate::oracle::support::history::{
    History, job_record, layout, member, server, store_heartbeat, view,
};
use crate::schedule::model::At;
use crate::schedule::model::FaultKind;
use crate::trace::observation::PerformedEffect;
use doyen_core::identity::{ClusterId, ContextId, Incarnation};
use doyen_core::output::Effect;
use doyen_core::process::ClusterView;
use doyen_core::records::cluster::ClusterRecord;
use doyen_core::records::job::JobState;
use doyen_core::records::layout::{Layout, cluster_key};
use doyen_core::store::encode;
use doyen_core::store::transaction::Transaction;
use doyen_core::time::Stamp;

const NAMED: &str = "the store went back; run `doyen repair`";

/// The store has lost a take-over that only the second server has read.
fn rolled_back() -> History {
    let fault = FaultKind::StoreRollback { by: At(1) };
    let mut history = History::cluster(StoreDamage::default(), vec![fault]);
    let store = &history.store.clone();
    history.claims(&server(2, 1), &server(2, 1)).reads(2);
    history.store = store.clone();
    let cluster = &site::cluster_of(store).unwrap();
    history.sees_task(&TaskObservation::StoreDamaged { cluster, store });
    history
}

/// The same after a repair that starts the context `c` again.
fn repaired() -> History {
    let mut history = rolled_back();
    let mut cluster: ClusterRecord = history
        .store
        .get(&cluster_key())
        .unwrap()
        .value
        .read()
        .unwrap();
    cluster.id = ClusterId::new("new");
    let owner = Layout::new(&cluster.id).owner(&ContextId::new("c"));
    let repair = history
        .transaction()
        .put_any(cluster_key(), encode(&cluster));
    history
        .store
        .commit(&repair.create(owner, "{}".into()), Stamp(1));
    let store = &history.store.clone();
    history.sees_task(&TaskObservation::StoreRepaired {
        store,
        is_complete: true,
    });
    history
}

fn write(history: &mut History, change: impl FnOnce(Transaction) -> Transaction) {
    let transaction = change(history.transaction());
    history.writes(&server(1, 1), &transaction);
}

/// The failed check after a server has shown this for ten seconds.
fn showing(
    mut history: History,
    node: u16,
    age: Option<usize>,
    why: Option<&str>,
) -> Option<String> {
    let shown = ClusterView {
        ready: why.is_none(),
        not_ready: why.map(str::to_owned),
        ..view(node, 3, vec![member(node, age)])
    };
    let views = &[(NodeId(node), shown)];
    history.sees(&Observation::Views { views }).wait(10_000);
    history.sees(&Observation::Views { views });
    assert!(!history.is_settled());
    history.verdict().err().map(|found| found.fingerprint)
}

#[test]
fn only_informed_running_server_must_react() {
    for (age, why, check) in [
        (Some(1), None, "ready"),
        (Some(1), Some(NAMED), "member"),
        (None, Some("joining"), "unnamed"),
        (None, Some(NAMED), "unsealed"),
    ] {
        let expected = format!("{NAME}/{check}");
        assert_eq!(showing(rolled_back(), 2, age, why), Some(expected));
        assert_eq!(showing(rolled_back(), 3, age, why), None);
        let mut paused = rolled_back();
        paused.pauses(2, true);
        assert_eq!(showing(paused, 2, age, why), None);
    }
}

#[test]
fn no_bootstrap_beside_remembered_cluster() {
    let mut history = rolled_back();
    let loss = history.transaction().delete_any(cluster_key());
    history.store.commit(&loss, Stamp(1));
    write(&mut history, |next| {
        next.put_any(layout().pulse(), store_heartbeat(1, 9))
    });
    let bootstrap = history.transaction().create(cluster_key(), "{}".into());
    assert!(history.sends(3, &bootstrap).verdict().is_ok());
    assert_eq!(history.sends(2, &bootstrap).fails(), "store_damage/hidden");
}

#[test]
fn alarm_needs_damage_during_process() {
    let alarm = || ClusterEvent::Warning { text: NAMED.into() };
    let mut sound = History::cluster(StoreDamage::default(), vec![]);
    assert_eq!(sound.event(1, alarm()).fails(), "store_damage/false-alarm");
    let mut history = repaired();
    assert!(history.event(1, alarm()).verdict().is_ok());
    history.wait(1).begins(1, 2).event(1, alarm());
    assert_eq!(history.fails(), "store_damage/false-alarm");
}

/// It writes neither after its seal nor over its successor.
#[test]
fn damaged_cluster_stops_writing() {
    let mut history = rolled_back();
    let old = history.store.get(&cluster_key()).unwrap().value.clone();
    write(&mut history, |seal| seal.delete_any(layout().singleton()));
    write(&mut history, |late| {
        late.put_any(layout().pulse(), store_heartbeat(1, 9))
    });
    assert_eq!(history.fails(), "store_damage/fence");
    let mut history = repaired();
    write(&mut history, |late| late.put_any(cluster_key(), old));
    assert_eq!(history.fails(), "store_damage/overwritten");
}

#[test]
fn no_rerun_after_detected_loss() {
    let job = Box::new(job_record("c", "j", JobState::Submitted));
    let done = layout().done(&job.id);
    let start = Output::Effect(Effect::StartJob { job });
    let mut history = rolled_back();
    write(&mut history, |end| end.create(done, "{}".into()));
    history.sees_task(&TaskObservation::LossDetected);
    assert_eq!(
        history.output(8, &start).fails(),
        "store_damage/ended-rerun"
    );
}

#[test]
fn no_job_or_engine_runs_twice() {
    let job = Box::new(job_record("c", "j", JobState::Submitted));
    let start = Output::Effect(Effect::StartJob { job });
    for (mut history, second) in [(rolled_back(), 8), (repaired(), 9)] {
        history.output(8, &start).output(second, &start);
        assert_eq!(history.fails(), "store_damage/rerun");
    }
    let mut history = repaired();
    for driver in [8, 9].map(Incarnation) {
        let context = ContextId::new("c");
        history.performed_effect(1, &PerformedEffect::EngineStarted { context, driver });
    }
    assert_eq!(history.fails(), "store_damage/overlap");
}
