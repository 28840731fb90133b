//! Damaged data is reported, and never shown as missing or empty.

use super::support::{Reply, THEN, World, context, job};
use axum::body::{Body, Bytes};
use doyen_core::identity::JobId;
use doyen_core::output::Answer;
use doyen_core::records::context::ContextState;
use doyen_core::records::job::{JobState, Payload};
use doyen_core::records::livy::{Kind, ObjectRecord};
use doyen_core::records::orphans::settings_object;
use doyen_core::store::encode;
use doyen_core::store::transaction::{Transaction, TransactionId};
use doyen_core::time::Stamp;
use doyen_stores::logs::status::objects_key;
use serde_json::json;

const DAMAGED: &str = r#""sesame""#;

#[track_caller]
fn assert_damaged(reply: &Reply, path: &str) {
    assert_eq!(reply.status, 500, "{path}: {reply:?}");
    assert!(reply.body.contains("damaged"), "{path}: {reply:?}");
    assert!(!reply.body.contains("sesame"), "{path}: {reply:?}");
}

#[tokio::test]
async fn damaged_record_is_not_missing() {
    let world = World::new();
    let layout = &world.layout;
    let [etl, other] = ["etl", "other"].map(|name| context(name, ContextState::Running));
    world.put_context(&etl);
    world.put(
        layout.context_name("other"),
        encode(&json!({"context": other.id})),
    );
    let by_id = format!("/contexts/{}/config", other.id);
    for (key, path) in [
        (layout.done(&JobId::new("a")), "/jobs/a"),
        (layout.done(&JobId::new("b")), "/jobs/b/config"),
        (layout.job_context(&JobId::new("c")), "/jobs/c"),
        (layout.imported(&JobId::new("d")), "/jobs/d"),
        (layout.context_name("live"), "/contexts/live"),
        (layout.last_context("past"), "/contexts/past"),
        (layout.context(&other.id), "/contexts/other"),
        (layout.ended(&other.id), by_id.as_str()),
        (objects_key(layout, &etl.id), "/contexts/etl/objects"),
        (layout.context_grants(&etl.id), "/contexts/etl/grants"),
        (layout.livy_object(Kind::Batch.id(7)), "/batches/7"),
        (layout.livy_name(Kind::Session, "own"), "/sessions/own"),
    ] {
        world.put(key, DAMAGED.into());
        assert_damaged(&world.get(path).await, path);
    }
    world.put(layout.last_context("etl"), DAMAGED.into());
    assert_eq!(world.get("/contexts/etl").await.status, 200);
}

#[tokio::test]
async fn damaged_settings_are_not_empty() {
    let world = World::new();
    let [etl, mut cut] = ["etl", "cut"].map(|name| context(name, ContextState::Running));
    cut.settings = "{".to_owned();
    world.put_context(&etl);
    world.put_context(&cut);
    assert_damaged(&world.get("/contexts/cut/config").await, "cut");
    let name = settings_object(&etl.id);
    let report = Bytes::from(DAMAGED);
    world.objects.objects.lock().unwrap().insert(name, report);
    let config = world.get("/contexts/etl/config").await.json();
    assert!(config["warnings"].to_string().contains("report is damaged"));
}

#[tokio::test]
async fn lost_result_is_not_empty() {
    let world = World::new();
    let etl = context("etl", ContextState::Running);
    let mut finished = job(&etl, JobState::Finished);
    finished.result = Some(Payload::Object("gone".into()));
    world.put_context(&etl);
    world.will_answer(Answer::JobDone(Box::new(finished)));
    let submission = "POST /jobs?context=etl&cp=hdfs://host/a.jar&mainClass=M&sync=true";
    let reply = world.send(submission, &[], Body::empty()).await;
    assert_eq!(reply.status, 500, "{reply:?}");
    assert!(reply.body.contains("is lost"), "{reply:?}");
}

#[tokio::test]
async fn damaged_session_refuses_statements() {
    let world = World::new();
    let created = world.send("POST /sessions", &[], "{}").await;
    assert_eq!(created.status, 201, "{created:?}");
    let key = world.layout.livy_object(Kind::Session.id(0));
    let stored = world
        .store
        .model
        .lock()
        .unwrap()
        .get(&key)
        .cloned()
        .unwrap();
    let mut session: ObjectRecord = stored.value.read().unwrap();
    session.details = json!({"rows": "many"});
    let write = Transaction::new(TransactionId("damage".into())).put_any(key, encode(&session));
    world
        .store
        .model
        .lock()
        .unwrap()
        .commit(&write, Stamp(THEN));
    // The first server remembers the details that it wrote.
    let other = World::new();
    other.put(other.layout.livy_object(session.id), encode(&session));
    let statement = r#"{"kind": "sql", "code": "SELECT 1"}"#;
    let reply = other
        .send("POST /sessions/0/statements", &[], statement)
        .await;
    assert_damaged(&reply, "statement");
    let log = world.get("/sessions/0/log").await;
    assert!(
        log.body.contains("notes of this log are damaged"),
        "{log:?}"
    );
}
