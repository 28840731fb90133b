//! Server-sent events, and pages of jobs.

use super::{get, header, open_gate, prepared, start_script};
use doyen_tests::api::Api;
use doyen_tests::fixtures::{CONTEXT, SOON, stop_clean};
use doyen_tests::follow::Follower;
use serde_json::json;
use std::collections::BTreeSet;

async fn subscribe(api: &Api, query: &str) -> Follower {
    let path = format!("/events?{query}");
    let mut events = Follower::open(api, &path).await.unwrap();
    assert_eq!(events.headers["content-type"], "text/event-stream");
    assert_eq!(events.event().await.unwrap(), ("ready".into(), json!({})));
    events
}

async fn run_quick(api: &Api) -> String {
    let job = api.start_job(CONTEXT, "quick", "main", &json!({})).await;
    let job = job.unwrap();
    api.wait_job(&job, "FINISHED", SOON).await.unwrap();
    job
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transitions_reach_other_servers_once() {
    let cluster = prepared(2, "").await;
    let api = cluster.api(0);
    let other = cluster.api(1);
    let mut jobs = subscribe(&other, "type=job").await;
    let mut failures = subscribe(&other, "status=error,killed&context=work").await;
    let mut contexts = subscribe(&other, "type=context&context=second").await;

    let job = start_script(&cluster, "waits", "gate a").await;
    for status in ["RUNNING", "FINISHED"] {
        let (name, data) = jobs.event().await.unwrap();
        let seen = json!([name, data["jobId"], data["status"], data["user"]]);
        assert_eq!(seen, json!(["job", job, status, "anonymous"]));
        open_gate(&cluster, "a");
    }
    let mut open = BTreeSet::new();
    for _ in 0..20 {
        open.insert(run_quick(&api).await);
    }
    let failing = start_script(&cluster, "fails", "exit 3").await;
    open.insert(failing.clone());
    while !open.is_empty() {
        let (_, data) = jobs.event().await.unwrap();
        let id = data["jobId"].as_str().unwrap();
        assert!(open.contains(id), "an event after the end: {data}");
        if data["status"] != "RUNNING" {
            open.remove(id);
        }
    }
    let (_, failed) = failures.event().await.unwrap();
    assert_eq!(failed["jobId"], failing);
    assert_eq!(failed["result"]["errorClass"], "doyen.ProgramFailed");

    api.create_process_context("second").await.unwrap();
    while contexts.event().await.unwrap().1["state"] != "RUNNING" {}
    api.delete_context("second").await.unwrap();
    let mut last = contexts.event().await.unwrap();
    if last.1["state"] == "STOPPING" {
        last = contexts.event().await.unwrap();
    }
    let seen = json!([last.0, last.1["name"], last.1["state"]]);
    assert_eq!(seen, json!(["context", "second", "FINISHED"]));
    assert_eq!(other.get("/events?type=jobs").await.unwrap().status, 400);
    stop_clean(cluster, &[CONTEXT]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cursor_pages_through_all_jobs() {
    let cluster = prepared(2, "").await;
    let api = cluster.api(0);
    let mut expected = vec![start_script(&cluster, "waits", "gate a").await];
    for _ in 0..6 {
        expected.insert(0, run_quick(&api).await);
    }
    let mut found = Vec::new();
    let mut cursor = String::new();
    for server in [0, 1, 0] {
        let path = format!("/jobs?limit=3&context={CONTEXT}&since=2020-01-01{cursor}");
        let page = get(&cluster.api(server), path).await;
        let jobs = page.json().as_array().unwrap().clone();
        found.extend(jobs.iter().map(|job| job["jobId"].clone()));
        assert_eq!(page.headers.contains_key("link"), jobs.len() == 3);
        if jobs.len() == 3 {
            cursor = format!("&cursor={}", header(&page, "doyen-next-cursor"));
        }
        run_quick(&api).await;
        open_gate(&cluster, "a");
    }
    assert_eq!(found, expected);
    for (query, text) in [
        ("cursor=next", "is not a cursor"),
        ("cursor=", "is not a cursor"),
        (
            "cursor=00000000-0000-4000-8000-000000000000",
            "is not a cursor",
        ),
        ("since=yesterday", "is not a time"),
        ("until=2025-02-30", "is not a time"),
    ] {
        let refused = api.get(format!("/jobs?{query}")).await.unwrap();
        assert!(
            refused.status == 400 && refused.text().contains(text),
            "{query}"
        );
    }
    for query in [
        "until=0001-01-01",
        "since=9999-12-31T23:59:59+01:00",
        "user=nobody",
    ] {
        assert_eq!(get(&api, format!("/jobs?{query}")).await.text(), "[]");
    }
    stop_clean(cluster, &[CONTEXT]).await;
}
