//! What all routes share, the probes and `/cluster`.

use super::support::{World, context, loopback};
use crate::http::server::Peer;
use axum::body::Body;
use axum::http::Request;
use doyen_core::output::Answer;
use doyen_core::records::call::CallOutcome;
use doyen_core::records::context::ContextState;
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

const NO_ROUTE: &str = "The requested resource could not be found.";

#[tokio::test]
async fn responses_match_spark_jobserver() {
    let world = World::new();
    let methods = |names: &str| format!("HTTP method not allowed, supported methods: {names}");
    for (line, status, body) in [
        ("GET /nothing", 404, NO_ROUTE.to_owned()),
        ("GET /console/nothing", 404, NO_ROUTE.to_owned()),
        ("GET /jars", 404, NO_ROUTE.to_owned()),
        ("GET /binaries/a/b", 404, NO_ROUTE.to_owned()),
        ("POST /nothing", 405, methods("GET")),
        ("PUT /jobs", 405, methods("GET, POST")),
        ("PATCH /contexts/c", 405, methods("GET, POST, DELETE")),
        ("POST /binaries", 405, methods("GET")),
        ("DELETE /cluster", 405, methods("GET")),
        ("OPTIONS /jobs", 405, methods("GET, POST")),
        (
            "PUT /contexts",
            404,
            "Request is missing required query parameter 'reset'".to_owned(),
        ),
        (
            "GET /jobs?limit=x",
            400,
            "The query parameter 'limit' was malformed:\n'x' is not a valid 32-bit signed integer value".to_owned(),
        ),
        (
            "POST /jobs?cp=a&mainClass=b&sync=perhaps",
            400,
            "The query parameter 'sync' was malformed:\n'perhaps' is not a valid Boolean value".to_owned(),
        ),
        (
            "POST /jobs?cp=a&mainClass=b&timeout=1.5",
            400,
            "The query parameter 'timeout' was malformed:\n'1.5' is not a valid 32-bit signed integer value".to_owned(),
        ),
    ] {
        let reply = world.send(line, &[], Body::empty()).await;
        reply.is(line, status, &body);
        assert_eq!(reply.header("content-type"), Some("text/plain; charset=UTF-8"), "{line}");
        let allow = body.strip_prefix("HTTP method not allowed, supported methods: ");
        assert_eq!(reply.header("allow"), allow, "{line}");
    }
}

#[tokio::test]
async fn liveness_ignores_the_store() {
    let world = World::new();
    world.store.is_unavailable.store(true, Ordering::SeqCst);
    for path in ["/healthz", "/healthz/x", "/livez"] {
        world
            .get(path)
            .await
            .is("8", 200, r#"{"status":"SUCCESS"}"#);
    }
    assert_eq!(world.store.reads.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn only_post_overrides_method() {
    let world = World::new();
    let stopped = || {
        let context = doyen_core::identity::ContextId::new("x");
        Answer::Call(CallOutcome::ContextStopped { context })
    };
    let reply = world
        .will_answer(stopped())
        .send("POST /contexts/c1?_method=delete", &[], "")
        .await;
    reply.is(
        "overridden method",
        200,
        r#"{"status":"SUCCESS","result":"Context stopped"}"#,
    );
    let reply = world
        .send("POST /contexts/c1?_method=EXPLODE", &[], "")
        .await;
    assert_eq!(reply.status, 501);
    let reply = world.get("/contexts/c1?_method=DELETE").await;
    assert_eq!(reply.status, 404, "a GET stays a GET");
    assert_eq!(world.gateway.calls.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn head_is_get_without_body() {
    let world = World::new();
    world.put_context(&context("etl", ContextState::Running));
    for (line, status) in [
        ("HEAD /contexts", 200),
        ("HEAD /contexts/x", 404),
        ("HEAD /nothing", 404),
    ] {
        world
            .send(line, &[], Body::empty())
            .await
            .is(line, status, "");
    }
}

#[tokio::test]
async fn accept_without_json_is_406() {
    let world = World::new();
    for (accept, status) in [
        ("text/html", 406),
        ("application/json;q=0", 406),
        ("text/html, */*;q=0.1", 200),
        ("application/*", 200),
        ("Application/JSON; charset=utf-8", 200),
    ] {
        let reply = world
            .send("GET /jobs", &[&format!("accept: {accept}")], "")
            .await;
        assert_eq!(reply.status.as_u16(), status, "{accept}");
    }
}

#[tokio::test]
async fn host_check_on_loopback() {
    let world = World::new();
    for (host, status) in [
        (Some("localhost:8090"), 200),
        (Some("127.0.0.1"), 200),
        (Some("[::1]:8090"), 200),
        (Some("evil.example"), 403),
        (None, 403),
    ] {
        let mut request = Request::builder().uri("/jobs").extension(loopback());
        if let Some(host) = host {
            request = request.header("host", host);
        }
        let reply = world
            .send_request(request.body(Body::empty()).unwrap())
            .await;
        assert_eq!(reply.status.as_u16(), status, "{host:?}");
    }
}

/// Another site can point its name at our address (DNS rebinding), and then send requests.
#[tokio::test]
async fn host_check_with_configured_names() {
    let world = World::with(|settings| settings.host_names = vec!["jobs.example".into()]);
    for (host, status) in [
        ("host: Jobs.example:8090", 200),
        ("host: 10.0.0.5:8090", 200),
        ("host: [fd00::5]:8090", 200),
        ("host: localhost", 200),
        ("host: evil.example:8090", 403),
        ("host: jobs.example.evil.example", 403),
        ("x: no host", 200),
    ] {
        let reply = world.send("GET /jobs", &[host], "").await;
        assert_eq!(reply.status.as_u16(), status, "{host}");
    }
}

#[tokio::test]
async fn foreign_origins_need_allowing() {
    let world =
        World::with(|settings| settings.allowed_origins = vec!["https://ui.example".into()]);
    for (origin, status) in [
        ("https://evil.example", 403),
        ("null", 403),
        ("https://ui.example", 200),
        // The name may have been given to our address by that page.
        ("http://h:8090", 403),
    ] {
        let headers = ["host: h:8090", &format!("origin: {origin}")];
        let reply = world.send("GET /jobs", &headers, "").await;
        assert_eq!(reply.status.as_u16(), status, "{origin}");
        let allowed = (status == 200).then_some(origin);
        assert_eq!(reply.header("access-control-allow-origin"), allowed);
        let code = (status == 403).then_some("origin-refused");
        assert_eq!(reply.header("doyen-error"), code);
    }
    let preflight = [
        "origin: https://ui.example",
        "access-control-request-method: DELETE",
    ];
    let reply = world.send("OPTIONS /contexts/c", &preflight, "").await;
    assert_eq!(reply.status, 200);
    assert_eq!(reply.header("access-control-max-age"), Some("1800"));
}

#[tokio::test]
async fn readiness_follows_membership_and_store() {
    let world = World::with(|settings| settings.warnings = vec!["binds beyond loopback".into()]);
    let reply = world.get("/readyz").await;
    reply.is(
        "ready",
        200,
        r#"{"status":"ready","warnings":["binds beyond loopback"]}"#,
    );
    world.change_view(|view| view.store_age_ms = Some(60_000));
    let reply = world.get("/readyz").await;
    assert_eq!(
        (reply.status.as_u16(), &reply.json()["status"]),
        (503, &"not ready".into())
    );
    world.change_view(|view| view.others_have_store = false);
    let reply = world.get("/readyz").await;
    assert_eq!(
        (reply.status.as_u16(), &reply.json()["status"]),
        (200, &"degraded".into())
    );
    world.store.is_unavailable.store(true, Ordering::SeqCst);
    let reply = world.get("/readyz").await;
    assert_eq!(reply.json()["store"], "test: unavailable");
    world.change_view(|view| {
        view.ready = false;
        view.not_ready = Some("leaving".into());
    });
    let reply = world.get("/readyz").await;
    assert_eq!(
        (reply.status.as_u16(), &reply.json()["reason"]),
        (503, &"leaving".into())
    );
}

#[tokio::test]
async fn cluster_shows_its_members() {
    let shown = World::new().get("/cluster").await.json();
    let own = serde_json::json!({"address": "127.0.0.1:2552", "incarnation": "0000000000000007"});
    assert_eq!(shown["epoch"], 3);
    assert_eq!(shown["generation"], 2);
    assert_eq!(shown["holder"], own);
    let member = serde_json::json!({
        "address": "127.0.0.1:2552", "incarnation": "0000000000000007", "status": "Up", "age": 0,
        "role": "server", "version": "0.1.0", "reachable": true, "context": null,
    });
    assert_eq!(shown["members"], serde_json::json!([member]));
}

#[tokio::test]
async fn leave_needs_local_operator() {
    let world = World::new();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let bound = listener.local_addr().unwrap();
    let client = TcpStream::connect(bound).unwrap();
    let operator = Peer {
        remote: client.local_addr().unwrap(),
        bound,
    };
    let leave = |headers: &[(&str, &str)], peer| {
        let mut request = Request::builder().method("POST").uri("/cluster/leave");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        if let Some(peer) = peer {
            request = request.extension(peer);
        }
        world.send_request(request.body(Body::empty()).unwrap())
    };
    let local = ("host", "localhost:8090");
    let mut far = loopback();
    far.remote = "10.0.0.9:4000".parse().unwrap();
    assert_eq!(leave(&[local], None).await.status, 403);
    assert_eq!(leave(&[local], Some(far)).await.status, 403);
    let proxied = [local, ("x-forwarded-for", "10.0.0.9")];
    assert_eq!(leave(&proxied, Some(operator)).await.status, 403);
    // No process is at the other end.
    assert_eq!(leave(&[local], Some(loopback())).await.status, 403);
    assert!(!world.gateway.left.load(Ordering::SeqCst));
    assert_eq!(leave(&[local], Some(operator)).await.status, 202);
    assert!(world.gateway.left.load(Ordering::SeqCst));
}

#[tokio::test]
#[ignore = "needs Root"]
async fn leave_refuses_other_local_user() {
    let world = World::new();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let bound = listener.local_addr().unwrap();
    // That user's process is connected as a proxy would be.
    let script = format!("exec 3<>/dev/tcp/127.0.0.1/{}; read -u 3", bound.port());
    let mut bash = Command::new("bash");
    let other = bash.args(["-c", &script]).uid(65_534).gid(65_534).spawn();
    let mut other = other.expect("remedy: run the tests as root");
    let (_connection, remote) = listener.accept().unwrap();
    let request = Request::builder().method("POST").uri("/cluster/leave");
    let request = request.header("host", "localhost:8090");
    let request = request.extension(Peer { remote, bound });
    let answer = world
        .send_request(request.body(Body::empty()).unwrap())
        .await;
    other.kill().unwrap();
    other.wait().unwrap();
    assert_eq!(answer.status, 403);
    assert!(!world.gateway.left.load(Ordering::SeqCst));
}

#[tokio::test]
async fn work_continues_after_timeout() {
    let world = World::with(|settings| settings.request_timeout = Duration::from_millis(50));
    for line in ["DELETE /contexts/etl", "POST /contexts/etl"] {
        world.send(line, &[], r"{}").await.is(
            "request timeout",
            500,
            r#"{"status":"ERROR","result":"Request timed out. Try using the /jobs/<jobID>, /jobs APIs to get status/results"}"#,
        );
    }
    assert_eq!(world.gateway.calls.lock().unwrap().len(), 2);
    // Both are still waiting, and take the answers that come now.
    world.will_answer(Answer::Unknown);
    world.will_answer(Answer::Unknown);
    world.gateway.wake.notify_waiters();
    let end = Instant::now() + Duration::from_secs(20);
    while !world.gateway.answers.lock().unwrap().is_empty() {
        assert!(Instant::now() < end, "the work was dropped");
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn stalled_body_is_408() {
    let world = World::with(|settings| settings.idle_timeout = Duration::from_millis(30));
    for line in [
        "POST /binaries/b",
        "POST /contexts/c",
        "POST /jobs?cp=a&mainClass=b",
    ] {
        let stalled = futures_util::stream::pending::<std::io::Result<Vec<u8>>>();
        let kind = ["content-type: application/java-archive"];
        let reply = world.send(line, &kind, Body::from_stream(stalled)).await;
        assert_eq!(reply.status, 408, "{line}");
    }
}

#[tokio::test]
async fn idempotency_key_digest_and_limit() {
    let world = World::new();
    let send = async |key: &str, body: &'static str| {
        world.will_answer(Answer::Unknown);
        let header = format!("idempotency-key: {key}");
        world
            .send("POST /contexts/etl", &[&header], body)
            .await
            .status
            .as_u16()
    };
    let long = "k".repeat(255);
    for (key, body) in [
        ("k1", "{}"),
        ("k1", "{ }"),
        ("k2", "{}"),
        (long.as_str(), "{}"),
    ] {
        assert_eq!(send(key, body).await, 503);
    }
    let keys: Vec<_> = {
        let calls = world.gateway.calls.lock().unwrap();
        calls.iter().map(|call| call.key.clone().unwrap()).collect()
    };
    assert_eq!(keys[0].digest, keys[1].digest);
    assert_ne!(keys[0].request, keys[1].request, "another body");
    assert_ne!(keys[0].digest, keys[2].digest);
    assert_eq!(keys[0].request, keys[2].request);
    assert_eq!(keys[0].digest.len(), 64);
    for bad in ["", &"k".repeat(256), "ü"] {
        assert_eq!(send(bad, "{}").await, 400, "{bad}");
    }
}
