//! Requests while the store is unavailable, or the server is not a member (rules B3, F8).

use super::support::{World, context, job};
use axum::body::Body;
use doyen_core::output::Answer;
use doyen_core::records::context::ContextState;
use doyen_core::records::job::JobState;
use std::sync::atomic::Ordering;
use std::time::Duration;

#[tokio::test]
async fn outage_serves_marked_last_response() {
    let world = World::new();
    let etl = context("etl", ContextState::Running);
    world.put_context(&etl);
    let record = job(&etl, JobState::Running);
    world.put_job(&record);
    let known = [
        String::from("/contexts"),
        String::from("/contexts/etl"),
        String::from("/jobs?limit=5"),
        format!("/jobs/{}", record.id),
        format!("/jobs/{}/config", record.id),
        String::from("/binaries"),
    ];
    let mut before = Vec::new();
    for path in &known {
        let reply = world.get(path).await;
        assert_eq!(
            (reply.status.as_u16(), reply.header("doyen-stale")),
            (200, None),
            "{path}"
        );
        before.push(reply.body);
    }
    world.store.is_unavailable.store(true, Ordering::SeqCst);
    for (path, before) in known.iter().zip(before) {
        let reply = world.get(path).await;
        reply.is(path, 200, &before);
        let seconds: u64 = reply.header("doyen-stale").unwrap().parse().unwrap();
        assert!((1..60).contains(&seconds), "{path}: {seconds}");
    }
    let reply = world.get("/contexts/other").await;
    assert_eq!(
        (reply.status.as_u16(), reply.header("retry-after")),
        (503, Some("1"))
    );
    let text = reply.json()["result"].as_str().unwrap().to_owned();
    assert!(text.starts_with("the store is out of reach: "), "{text}");
}

#[tokio::test]
async fn read_waits_out_short_outage() {
    let world = World::with(|settings| settings.short_timeout = Duration::from_secs(20));
    world.put_context(&context("etl", ContextState::Running));
    world.store.is_unavailable.store(true, Ordering::SeqCst);
    let back = async {
        while world.store.reads.load(Ordering::SeqCst) < 3 {
            tokio::task::yield_now().await;
        }
        world.store.is_unavailable.store(false, Ordering::SeqCst);
    };
    let (reply, ()) = tokio::join!(world.get("/contexts"), back);
    reply.is("B3", 200, r#"["etl"]"#);
    assert_eq!(reply.header("doyen-stale"), None);
}

#[tokio::test]
async fn write_waits_out_short_outage() {
    let world = World::with(|settings| settings.gateway_hold = Duration::from_secs(20));
    let reply = world.upload("b", "application/x-executable", "x").await;
    assert_eq!(reply.status, 201);
    let etl = context("etl", ContextState::Running);
    let record = job(&etl, JobState::Running);
    world.put_job(&record);
    let kill = format!("DELETE /jobs/{}", record.id);
    let submit = "POST /jobs?cp=b&mainClass=m&context=etl";
    for (line, answer, status) in [
        (kill.as_str(), Some(Answer::JobNotFound), 404),
        (submit, Some(Answer::ContextNotFound), 404),
        ("DELETE /binaries/b", None, 200),
    ] {
        world.gateway.answers.lock().unwrap().extend(answer);
        world.store.is_unavailable.store(true, Ordering::SeqCst);
        let before = world.store.reads.load(Ordering::SeqCst);
        let back = async {
            while world.store.reads.load(Ordering::SeqCst) < before + 3 {
                tokio::task::yield_now().await;
            }
            world.store.is_unavailable.store(false, Ordering::SeqCst);
        };
        let (reply, ()) = tokio::join!(world.send(line, &[], Body::empty()), back);
        assert_eq!(reply.status.as_u16(), status, "{line}: {}", reply.body);
    }
}

#[tokio::test]
async fn non_member_marks_reads_refuses_writes() {
    let world = World::new();
    world.change_view(|view| {
        view.ready = false;
        view.takes_calls = false;
        view.not_ready = Some("downed".into());
        view.store_age_ms = Some(2_500);
    });
    let reply = world.get("/contexts").await;
    assert_eq!(
        (reply.status.as_u16(), reply.header("doyen-stale")),
        (200, Some("3"))
    );
    for line in [
        "POST /binaries/b",
        "DELETE /binaries/b",
        "POST /jobs?cp=a&mainClass=b",
    ] {
        let headers = ["content-type: application/java-archive"];
        let reply = world.send(line, &headers, Body::empty()).await;
        reply.is(
            line,
            503,
            r#"{"status":"ERROR","result":"this server takes no calls now: downed"}"#,
        );
    }
    world.change_view(|view| view.cluster = None);
    let reply = world.get("/jobs").await;
    assert_eq!(
        (reply.status.as_u16(), reply.header("retry-after")),
        (503, Some("1"))
    );
}

#[tokio::test]
async fn request_waits_for_join() {
    let world = World::with(|settings| settings.gateway_hold = std::time::Duration::from_secs(30));
    let mut joined = None;
    world.change_view(|view| {
        joined = Some(view.clone());
        (view.ready, view.takes_calls, view.cluster) = (false, false, None);
        view.generation.0 = 0;
    });
    let join = async {
        assert_eq!(world.get("/healthz").await.status, 200);
        assert_eq!(world.get("/readyz").await.status, 503);
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        world.change_view(|view| *view = joined.unwrap());
    };
    let upload = world.upload("b", "application/x-executable", "#!/bin/sh");
    let (read, written, ()) = tokio::join!(world.get("/contexts"), upload, join);
    assert_eq!((read.status.as_u16(), written.status.as_u16()), (200, 201));
}
