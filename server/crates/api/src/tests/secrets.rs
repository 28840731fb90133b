//! Who sees the secrets in arguments and settings.

use super::access::with_logins;
use super::support::{World, context, job};
use axum::body::Body;
use doyen_core::output::Answer;
use doyen_core::records::context::ContextState;
use doyen_core::records::job::{JobState, Payload};
use doyen_core::records::job_kind::JobKind;
use doyen_core::store::encode;
use serde_json::json;

#[tokio::test]
async fn arguments_only_for_owner_and_rerun() {
    let folder = tempfile::tempdir().unwrap();
    let (world, [alice, bob]) = with_logins(folder.path());
    let args = json!([
        "--config",
        r#"{"password": "sesame"}"#,
        "token",
        "sesame",
        "monday"
    ]);
    let file = json!({"from": "hdfs://host/a.py", "name": "a.py"});
    let config = Payload::Inline(json!({"sparkSubmit": {"file": file, "args": args}}).to_string());
    let mut etl = context("etl", ContextState::Running);
    etl.settings = json!({"spark.etl.config": r#"{"password": "sesame"}"#}).to_string();
    let mut run = job(&etl, JobState::Finished);
    (etl.user, run.user) = ("alice".to_owned(), "alice".to_owned());
    (run.main_class, run.class_path) = (JobKind::Application("a.py").encode(), Vec::new());
    run.config = config.clone();
    world.put_context(&etl);
    world.put_job(&run);
    world.put(world.layout.life(&etl.id), "{}".into());
    let shared = json!({"context": etl.id, "owner": "alice", "grants": {"users": {"bob": "see"}}});
    world.put(world.layout.context_grants(&etl.id), encode(&shared));

    let id = &run.id;
    let send = async |line: &str, login: &str| world.send(line, &[login], Body::empty()).await;
    for (path, shown) in [
        (format!("/jobs/{id}/config"), "monday"),
        (format!("/jobs/{id}?describe=true"), "a.py"),
        (format!("/console/jobs/{id}"), "monday"),
        ("/contexts/etl/config".to_owned(), "spark.etl.config"),
    ] {
        let reply = send(&format!("GET {path}"), &bob).await;
        assert!(reply.body.contains(shown), "{path}: {reply:?}");
        assert!(!reply.body.contains("sesame"), "{path}: {reply:?}");
    }
    let own = send(&format!("GET /jobs/{id}/config"), &alice).await;
    assert_eq!(own.json()["sparkSubmit"]["args"], args);
    world.will_answer(Answer::ContextNotFound);
    let rerun = send(&format!("POST /jobs/{id}/rerun"), &alice).await;
    let sent = world.gateway.jobs.lock().unwrap().pop();
    assert_eq!(sent.map(|job| job.config), Some(config), "{rerun:?}");
}

#[tokio::test]
async fn session_hides_request_secrets() {
    let request = json!({
        "jars": ["https://anna:sesame@host/a.jar", "hdfs://host/tokenizer.jar"],
        "conf": {"spark.etl.config": r#"{"password": "sesame"}"#},
    });
    let world = World::new();
    let reply = world.send("POST /sessions", &[], request.to_string()).await;
    assert_eq!(reply.json()["jars"][1], request["jars"][1], "{reply:?}");
    assert!(!reply.body.contains("sesame"), "{reply:?}");
}
