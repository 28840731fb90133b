//! `/contexts`.

use super::support::{THEN, World, context};
use axum::body::Body;
use doyen_core::identity::ContextId;
use doyen_core::output::Answer;
use doyen_core::records::call::{CallOperation, CallOutcome};
use doyen_core::records::context::{ContextState, DriverPhase, LifeRecord};
use doyen_core::records::job::JobError;
use doyen_core::store::encode;
use doyen_core::time::Stamp;
use doyen_support::hex::hex;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

fn id() -> ContextId {
    ContextId::new("5f0c9a1e-2d0b-4d64-8f3e-0a6f2c1b7d11")
}

fn error(class: &str, message: &str) -> JobError {
    JobError::new(class, message)
}

/// The body of an error with an exception.
fn shape(label: &str, class: &str, message: &str) -> String {
    format!(
        r#"{{"status":"{label}","result":{{"message":"{message}","errorClass":"{class}","stack":""}}}}"#
    )
}

fn plain(text: &str) -> String {
    format!(r#"{{"status":"ERROR","result":"{text}"}}"#)
}

#[tokio::test]
async fn responses_to_creating_a_context() {
    let failed = |class: &str, message: &str| {
        Answer::Call(CallOutcome::ContextFailed {
            context: id(),
            error: error(class, message),
        })
    };
    let late = "Context failed to connect back within initialization time";
    let url = "java.net.MalformedURLException";
    for (row, answer, status, body) in [
        (
            "created",
            Answer::Call(CallOutcome::ContextCreated { context: id() }),
            200,
            String::from(r#"{"status":"SUCCESS","result":"Context initialized"}"#),
        ),
        (
            "exists",
            Answer::Call(CallOutcome::ContextExists),
            400,
            plain("context etl exists"),
        ),
        (
            "malformed",
            failed(url, "unknown protocol: x"),
            400,
            shape(
                "CONTEXT INIT ERROR: Malformed URL",
                url,
                "unknown protocol: x",
            ),
        ),
        (
            "failed",
            failed("E", late),
            500,
            shape("CONTEXT INIT ERROR", "E", late),
        ),
    ] {
        creation_answers(row, answer, status, &body).await;
    }
}

async fn creation_answers(row: &str, answer: Answer, status: u16, body: &str) {
    let world = World::new();
    let line = "POST /contexts/etl";
    let reply = world.will_answer(answer).send(line, &[], "").await;
    reply.is(row, status, body);
    assert_eq!(
        reply.header("retry-after").is_some(),
        status == 503,
        "{row}"
    );
    let content_type = reply.header("content-type");
    assert_eq!(content_type, Some("application/json"), "{row}");
}

/// The response has `Retry-After`.
#[tokio::test]
async fn undecided_request_is_503() {
    let unknown = "unknown: whether the request was taken is not known; a retry with the same \
                   Idempotency-Key tells";
    for (row, answer, status, body) in [
        ("C4 unknown", Answer::Unknown, 503, plain(unknown)),
        (
            "C4 in progress",
            Answer::CallInProgress { context: id() },
            503,
            plain(&format!(
                "in progress: context etl ({}); ask GET /contexts/<name>",
                id()
            )),
        ),
        (
            "C4 expired",
            Answer::Call(CallOutcome::Expired),
            503,
            plain("no singleton holder decided the request in time; try again"),
        ),
        (
            "C6",
            Answer::TooMany {
                limit: "1000 held calls".into(),
            },
            503,
            plain("too many requests: 1000 held calls"),
        ),
        (
            "F8",
            Answer::NotReady {
                reason: "leaving".into(),
            },
            503,
            plain("this server takes no calls now: leaving"),
        ),
        (
            "C5",
            Answer::KeyMismatch,
            422,
            plain("this Idempotency-Key was used with another request"),
        ),
    ] {
        creation_answers(row, answer, status, &body).await;
    }
}

/// A refused name causes no call to the gateway.
#[tokio::test]
async fn name_must_start_with_letter() {
    let world = World::new();
    for name in ["1a", "_a", "..", "%2Fx", "-"] {
        let reply = world.send(&format!("POST /contexts/{name}"), &[], "").await;
        reply.is(name, 400, &plain("context name must start with letters"));
    }
    let reply = world
        .send(&format!("POST /contexts/{}", "a".repeat(256)), &[], "")
        .await;
    assert_eq!(reply.status, 400);
    assert!(world.gateway.calls.lock().unwrap().is_empty());
    let created = Answer::Call(CallOutcome::ContextCreated { context: id() });
    let reply = world
        .will_answer(created)
        .send("POST /contexts/%C3%BC%2F1", &[], "")
        .await;
    assert_eq!(reply.status, 200);
    assert_eq!(
        world.gateway.calls.lock().unwrap()[0]
            .operation
            .context_name(),
        "ü/1"
    );
}

#[tokio::test]
async fn merged_settings_and_bad_body() {
    let world = World::with(|settings| {
        settings.context_defaults = json!({"num-cpu-cores": 4, "memory-per-node": "512m"});
    });
    let body = r#"{"spark":{"context-settings":{"override_me":3}},"other":1}"#;
    let created = Answer::Call(CallOutcome::ContextCreated { context: id() });
    let line = "POST /contexts/etl?override_me=2&spark.executor.cores=2&num-cpu-cores=8";
    let form = ["content-type: application/x-www-form-urlencoded"];
    assert_eq!(
        world
            .will_answer(created)
            .send(line, &form, body)
            .await
            .status,
        200
    );
    let calls = world.gateway.calls.lock().unwrap().clone();
    let CallOperation::CreateContext {
        settings, adhoc, ..
    } = &calls[0].operation
    else {
        panic!("no creation");
    };
    let settings: Value = serde_json::from_str(settings).unwrap();
    let ignored = "only the block spark.context-settings of the body is used, and not: other";
    let merged = json!({"num-cpu-cores": "8", "memory-per-node": "512m", "override_me": 3,
                        "spark": {"executor": {"cores": "2"}}, "doyen": {"warnings": [ignored]}});
    assert_eq!((settings, *adhoc), (merged, false));
    assert_eq!(calls[0].route, "POST /contexts");
    for bad in [
        "{",
        "[1]",
        &"[".repeat(100_000),
        &format!("{{\"a\":{}", "[".repeat(100_000)),
    ] {
        let reply = world.send("POST /contexts/etl", &[], bad.to_owned()).await;
        assert_eq!(reply.status, 400);
        let text = reply.json()["result"].as_str().unwrap().to_owned();
        assert!(text.starts_with("Cannot parse config: "), "{text}");
    }
    let deep = format!("POST /contexts/etl?a{}=1", ".a".repeat(100));
    assert_eq!(world.send(&deep, &[], "").await.status, 400);
    assert_eq!(world.gateway.calls.lock().unwrap().len(), 1);
}

/// Uploaded jars are pinned to their versions, and an impossible entry is refused by name.
#[tokio::test]
async fn class_path_versions_and_refusals() {
    let world = World::with(|settings| {
        settings.context_defaults = json!({"context-factory": "a.b.OfAnOldFile", "dependent-jar-uris": ["gone", "s3://b/c"]});
    });
    let zip = "PK\u{3}\u{4}".to_owned() + &"x".repeat(60);
    for (name, kind) in [
        ("lib", "java-archive"),
        ("com.acme:lib", "java-archive"),
        ("jobs", "python-wheel"),
    ] {
        let kind = format!("application/{kind}");
        let reply = world.upload(name, &kind, zip.clone()).await;
        assert_eq!(reply.status, 201, "{}", reply.body);
    }
    for (query, status, part) in [
        (
            "cp=lib,nope",
            404,
            "binary nope of the context's class path not found",
        ),
        ("dependent-jar-uris=jobs", 400, "binary jobs is not a jar"),
    ] {
        let line = format!("POST /contexts/etl?{query}");
        let reply = world.send(&line, &[], "").await;
        assert_eq!(reply.status, status, "{query}");
        assert!(reply.body.contains(part), "{}", reply.body);
    }
    for line in [
        "POST /contexts/etl?cp=lib,file:/a.jar,com.acme:lib",
        "POST /contexts/etl?cp=nope&context-factory=a.B&doyen.engine=process",
    ] {
        let created = Answer::Call(CallOutcome::ContextCreated { context: id() });
        let reply = world.will_answer(created).send(line, &[], "").await;
        assert_eq!(reply.status, 200, "{line}: {}", reply.body);
    }
    let calls = world.gateway.calls.lock().unwrap().clone();
    let CallOperation::CreateContext { settings, .. } = &calls[0].operation else {
        panic!("no creation");
    };
    let settings: Value = serde_json::from_str(settings).unwrap();
    let hash = hex(&Sha256::digest(&zip));
    let jar = |name: &str| json!({"name": name, "hash": hash});
    // Of the configuration's two entries, only the URI exists.
    let path = json!([jar("lib"), "file:/a.jar", jar("com.acme:lib"), "s3://b/c"]);
    assert_eq!(settings["doyen"]["class-path"], path);
}

#[tokio::test]
async fn responses_to_deleting_a_context() {
    for (row, answer, status, body) in [
        (
            "stopped",
            Answer::Call(CallOutcome::ContextStopped { context: id() }),
            200,
            String::from(r#"{"status":"SUCCESS","result":"Context stopped"}"#),
        ),
        (
            "slow",
            Answer::Call(CallOutcome::StopInProgress { context: id() }),
            202,
            String::new(),
        ),
        (
            "held",
            Answer::CallInProgress { context: id() },
            202,
            String::new(),
        ),
        (
            "unknown",
            Answer::Call(CallOutcome::ContextNotFound),
            404,
            plain("context etl not found"),
        ),
        (
            "failed",
            Answer::Call(CallOutcome::ContextFailed {
                context: id(),
                error: error("E", "m"),
            }),
            500,
            shape("CONTEXT DELETE ERROR", "E", "m"),
        ),
    ] {
        let world = World::new();
        world.will_answer(answer);
        let headers = ["host: h:8090"];
        let reply = world
            .send("DELETE /contexts/etl?a=b", &headers, Body::empty())
            .await;
        reply.is(row, status, &body);
        let location = (status == 202).then_some("http://h:8090/contexts/etl?a=b");
        assert_eq!(reply.header("location"), location, "{row}");
        let calls = world.gateway.calls.lock().unwrap();
        let expected = CallOperation::DeleteContext { name: "etl".into() };
        assert_eq!(calls[0].operation, expected);
    }
}

#[tokio::test]
async fn forced_stop_under_every_master() {
    let world = World::new();
    world
        .send("DELETE /contexts/etl?force=maybe", &[], "")
        .await
        .is(
            "malformed force",
            400,
            "The query parameter 'force' was malformed:\n'maybe' is not a valid Boolean value",
        );
    let stopped = Answer::Call(CallOutcome::ContextStopped { context: id() });
    let line = "DELETE /contexts/etl?force=true";
    let reply = world.will_answer(stopped).send(line, &[], "").await;
    assert_eq!(reply.status, 200, "{}", reply.body);
    let calls = world.gateway.calls.lock().unwrap();
    assert_eq!(calls[0].route, "DELETE /contexts?force=true");
}

/// The list has running, stopping and restarting contexts, newest first.
#[tokio::test]
async fn list_states_and_order() {
    let world = World::new();
    world.get("/contexts").await.is("empty", 200, "[]");
    for (age, (name, state)) in [
        ("a", ContextState::Running),
        ("b", ContextState::Started),
        ("c", ContextState::Stopping),
        ("d", ContextState::Restarting),
        ("e", ContextState::Finished),
    ]
    .into_iter()
    .enumerate()
    {
        let mut record = context(name, state);
        record.started = Stamp(THEN + u64::try_from(age).unwrap());
        world.put_context(&record);
    }
    world
        .get("/contexts")
        .await
        .is("newest first", 200, r#"["d","c","a"]"#);
    world
        .get("/contexts/")
        .await
        .is("trailing slash", 200, r#"["d","c","a"]"#);
}

/// A context is shown in any state.
#[tokio::test]
async fn get_prefers_live_context() {
    let world = World::new();
    world
        .get("/contexts/etl")
        .await
        .is("unknown", 404, &plain("can't find context with name etl"));
    let mut old = context("etl", ContextState::Finished);
    old.application_id = Some("app-0".into());
    world.put_context(&old);
    let ended = format!(
        r#"{{"id":"{}","name":"etl","user":"anonymous","startTime":"2024-03-05T09:10:11.120Z","endTime":"2024-03-05T09:10:12.120Z","state":"FINISHED"}}"#,
        old.id
    );
    world.get("/contexts/etl").await.is("ended", 200, &ended);
    let live = context("etl", ContextState::Running);
    world.put_context(&live);
    let head = format!(
        r#"{{"id":"{}","name":"etl","user":"anonymous","startTime":"2024-03-05T09:10:11.120Z","endTime":"Empty","state":"RUNNING""#,
        live.id
    );
    world
        .get("/contexts/etl")
        .await
        .is("live", 200, &format!("{head}}}"));
    let driver_status = LifeRecord {
        driver: None,
        phase: DriverPhase::Ready {
            application_id: Some("app-1".into()),
            url: Some("http://10.0.0.7:4040".into()),
        },
        count: 1,
        room: 0,
        rest: BTreeMap::new(),
    };
    world.put(world.layout.life(&live.id), encode(&driver_status));
    let ready = format!(r#"{head},"applicationId":"app-1","url":"http://10.0.0.7:4040"}}"#);
    world.get("/contexts/etl").await.is("ready", 200, &ready);
}

#[tokio::test]
async fn context_ends_between_reads() {
    let world = World::new();
    // The name still says live; the record has moved already.
    let moved = context("etl", ContextState::Finished);
    world.put(world.layout.ended(&moved.id), encode(&moved));
    let name = format!(r#"{{"context":"{}"}}"#, moved.id);
    world.put(world.layout.context_name("etl"), name.into());
    assert_eq!(world.get("/contexts/etl").await.json()["state"], "FINISHED");
}

/// A large site reuses its list for suggestions, but not to call a context unknown.
#[tokio::test(start_paused = true)]
async fn cached_list_only_for_suggestions() {
    let world = World::new();
    for number in 0..20 {
        world.put_context(&context(&format!("site-{number}"), ContextState::Running));
    }
    let missing = |name: &str| format!("can't find context with name {name}");
    let meant = |name: &str, known: &str| format!("{}; did you mean {known}?", missing(name));
    let reply = world.get("/contexts/sitte-7").await;
    reply.is("first", 404, &plain(&meant("sitte-7", "site-7")));

    world.put_context(&context("fresh", ContextState::Running));
    let reply = world.get("/contexts/frsh").await;
    reply.is("reused", 404, &plain(&missing("frsh")));
    assert_eq!(reply.header("doyen-error"), Some("unknown-context"));
    let line = "DELETE /contexts/fresh/objects/table";
    let reply = world.send(line, &[], "").await;
    assert!(
        reply.body.contains("context fresh has no"),
        "{}",
        reply.body
    );
    assert_ne!(reply.header("doyen-error"), Some("unknown-context"));

    tokio::time::advance(std::time::Duration::from_secs(10)).await;
    let reply = world.get("/contexts/frsh").await;
    reply.is("read again", 404, &plain(&meant("frsh", "fresh")));
}

#[tokio::test(start_paused = true)]
async fn repeated_miss_limits_reads() {
    let world = World::new();
    let suggests = async || {
        world
            .get("/contexts/frsh")
            .await
            .body
            .contains("mean fresh")
    };
    assert!(!suggests().await);
    world.put_context(&context("fresh", ContextState::Running));
    assert!(!suggests().await);
    tokio::time::advance(std::time::Duration::from_secs(1)).await;
    assert!(suggests().await);
}

#[tokio::test]
async fn error_code_names_cause() {
    for (answer, code) in [
        (Answer::Unknown, "outcome-unknown"),
        (Answer::CallInProgress { context: id() }, "in-progress"),
        (Answer::Call(CallOutcome::Expired), "other"),
    ] {
        let world = World::new();
        let reply = world
            .will_answer(answer)
            .send("POST /contexts/etl", &[], "")
            .await;
        assert_eq!(reply.header("doyen-error"), Some(code));
        assert_eq!(reply.status, 503);
    }
    for (path, code) in [
        ("/contexts/etl", "unknown-context"),
        ("/binaries/etl", "unknown-binary"),
        ("/jobs/etl", "not-found"),
    ] {
        let world = World::new();
        assert_eq!(world.get(path).await.header("doyen-error"), Some(code));
    }
}
