//! Livy's batches in states that are hard to reach with real servers. Whole-program tests cover the rest.

use super::support::{THEN, World, context, job};
use doyen_core::identity::Incarnation;
use doyen_core::records::context::{ContextState, IntentNumber};
use doyen_core::records::job::{JobError, JobState};
use doyen_core::records::livy::{Kind, ObjectRecord};
use doyen_core::records::reports::Segment;
use doyen_core::store::encode;
use doyen_core::store::transaction::{Transaction, TransactionId};
use doyen_core::time::Stamp;
use doyen_stores::logs::log::LogRecord;
use serde_json::json;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

const BATCH: &str = r#"{"file": "hdfs:///app.py"}"#;
/// Longer than the other routes wait.
const OUTAGE: Duration = Duration::from_millis(600);

#[tokio::test]
async fn requests_await_store_and_cluster() {
    let world = World::new();
    world.change_view(|view| view.takes_calls = false);
    let joins = async {
        sleep(OUTAGE).await;
        world.change_view(|view| view.takes_calls = true);
    };
    let (first, ()) = tokio::join!(world.send("POST /batches", &[], BATCH), joins);
    world.store.is_unavailable.store(true, Ordering::SeqCst);
    let returns = async {
        sleep(OUTAGE).await;
        world.store.is_unavailable.store(false, Ordering::SeqCst);
    };
    let (second, state, log, list, ()) = tokio::join!(
        world.send("POST /batches", &[], BATCH),
        world.get("/batches/0/state"),
        world.get("/batches/0/log"),
        world.get("/batches"),
        returns
    );
    assert_eq!(second.header("location"), Some("/batches/1"), "{second:?}");
    let statuses = [first, second, state, log, list].map(|reply| reply.status.as_u16());
    assert_eq!(statuses, [201, 201, 200, 200, 200]);
}

#[tokio::test]
async fn livy_error_precedes_request_timeout() {
    let world = World::with(|settings| settings.request_timeout = Duration::from_secs(3));
    world.store.is_unavailable.store(true, Ordering::SeqCst);
    let reply = world.send("POST /batches", &[], BATCH).await;
    assert!(
        reply.status == 503 && reply.body.starts_with(r#"{"msg":"#),
        "{reply:?}"
    );
}

/// A batch whose context did not start is dead only once its log is complete.
#[tokio::test]
async fn failed_start_awaits_complete_log() {
    for closed in [false, true] {
        let world = World::new();
        world.send("POST /batches", &[], BATCH).await;
        let key = world.layout.livy_object(Kind::Batch.id(0));
        let stored = world.store.model.lock().unwrap().get(&key).cloned();
        let batch: ObjectRecord = stored.unwrap().value.read().unwrap();
        let log = LogRecord {
            tail: b"first\r\n\nno line feed".to_vec(),
            closed,
            ..LogRecord::default()
        };
        world.put(world.layout.log(batch.context.as_str()), encode(&log));
        let mut failed = context("own", ContextState::Error);
        (failed.id, failed.error) = (batch.context, Some(JobError::new("E", "no Java")));
        world.put_context(&failed);

        let shown = world.get("/batches/0").await.json();
        let mut lines = vec!["first", ""];
        if closed {
            lines.extend(["no line feed", "[doyen: context own has ended: E: no Java]"]);
        }
        assert_eq!(json!(shown["log"].as_array().unwrap()[1..]), json!(lines));
        assert_eq!(shown["state"], if closed { "dead" } else { "starting" });
    }
}

#[tokio::test]
async fn join_wait_shares_the_deadline() {
    let world = World::with(|settings| {
        settings.request_timeout = Duration::from_secs(3);
        settings.gateway_hold = Duration::from_secs(30);
    });
    world
        .change_view(|view| (view.takes_calls, view.cluster, view.generation.0) = (false, None, 0));
    let reply = world.get("/batches/0/state").await;
    assert!(
        reply.status == 503 && reply.body.starts_with(r#"{"msg":"#),
        "{reply:?}"
    );
}

/// A batch whose job has finished a minute before the store learned of that. Its log is as old.
fn put_batch_after_an_outage(world: &World, log: &LogRecord) {
    let key = world.layout.livy_object(Kind::Batch.id(0));
    let mut store = world.store.model.lock().unwrap();
    let stored = store.get(&key).cloned().unwrap();
    let mut batch: ObjectRecord = stored.value.read().unwrap();
    let mut finished = job(&context("own", ContextState::Running), JobState::Finished);
    let before = Stamp(THEN - 60_000);
    finished.ended = Some(before);
    (batch.driver, batch.job) = (Some(Incarnation(1)), Some(finished.id.clone()));
    let launch = Transaction::new(TransactionId("launch".to_owned()))
        .put(key, encode(&batch), stored.version)
        .create(world.layout.log(finished.id.as_str()), encode(log));
    store.commit(&launch, before);
    drop(store);
    world.put_job(&finished);
}

/// A batch that ends during an outage runs until its driver has closed the log.
#[tokio::test]
async fn end_during_outage_awaits_log() {
    for (closed, state) in [(false, "running"), (true, "success")] {
        let world = World::new();
        world.send("POST /batches", &[], BATCH).await;
        // The state does not depend on the binary store, which lacks this segment.
        let log = LogRecord {
            segments: vec![Segment::new(IntentNumber::default(), 0, 10)],
            tail_start: 10,
            closed,
            ..LogRecord::default()
        };
        put_batch_after_an_outage(&world, &log);
        assert_eq!(world.get("/batches/0/state").await.json()["state"], state);
    }
}

#[tokio::test]
async fn list_survives_removed_log() {
    let world = World::new();
    for _ in 0..2 {
        world.send("POST /batches", &[], BATCH).await;
    }
    let log = LogRecord {
        segments: vec![Segment::new(IntentNumber::default(), 0, 10)],
        tail_start: 10,
        closed: true,
        lines: serde_json::from_value(json!({"segments": [0], "tail": 2, "tail_start": 10}))
            .unwrap(),
        ..LogRecord::default()
    };
    put_batch_after_an_outage(&world, &log);
    let list = world.get("/batches").await.json();
    let missing = "[doyen: a part of the log is missing from the binary store]";
    assert_eq!(list["sessions"][0]["log"], json!([missing]), "{list}");
    assert_eq!(list["sessions"][1]["state"], "starting");
}

#[tokio::test]
async fn accepts_what_livy_forwards() {
    let batch = json!({
        "file": "hdfs:///app.py",
        "className": "org.apache.spark.deploy.PythonRunner",
        "files": ["hdfs:///site/metrics.properties"],
        "conf": {"spark.metrics.conf": "metrics.properties"},
    });
    let world = World::new();
    let with_mark = format!("\u{feff}{batch}");
    let reply = world.send("POST /batches", &[], with_mark).await;
    assert!(
        reply.status == 201 && reply.body.contains("does not use className"),
        "{reply:?}"
    );
    for (user, status) in [("anonymous", 200), ("bob", 404)] {
        let reply = world.get(&format!("/batches/0/state?doAs={user}")).await;
        assert_eq!(reply.status, status, "{user}");
    }
}

#[tokio::test]
async fn inapplicable_setting_refused_by_name() {
    for (key, value) in [
        ("doyen.context", json!("etl")),
        ("spark.a", json!(null)),
        ("spark.metrics.conf", json!("metrics.properties")),
    ] {
        let batch = json!({"file": "hdfs:///app.py", "conf": {key: value}}).to_string();
        let reply = World::new().send("POST /batches", &[], batch).await;
        assert!(reply.status == 400 && reply.body.contains(key), "{reply:?}");
    }
}

/// sparkmagic repeats a request after any 5xx.
#[tokio::test]
async fn unknown_session_outcome_is_409() {
    for (lost_responses, status, code) in [(0, 201, None), (1, 409, Some("outcome-unknown"))] {
        let world = World::with(|settings| settings.request_timeout = Duration::from_secs(3));
        world.store.lose.store(lost_responses, Ordering::SeqCst);
        world.store.fails_after_commit.store(true, Ordering::SeqCst);
        let reply = world.send("POST /sessions", &[], "{}").await;
        assert_eq!(reply.status, status, "{reply:?}");
        assert_eq!(reply.header("doyen-error"), code);
    }
}
