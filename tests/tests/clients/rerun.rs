//! A job runs again exactly as it ran, or is refused with the reason.

use crate::access::support::start_with_tokens;
use doyen_tests::api::Api;
use doyen_tests::fixtures::{SOON, cluster, stop_clean};
use doyen_tests::http::{Call, Reply};
use serde_json::{Value, json};

/// Returns its version, its argument and its configuration.
async fn upload(api: &Api, version: u32) {
    let script = format!("#!/bin/sh\necho \"[{version}, \\\"$1\\\", $(cat)]\" >&3\n");
    api.upload_executable("job", script).await.unwrap();
}

async fn rerun(api: &Api, job: &str, query: &str) -> Reply {
    let call = Call::post(format!("/jobs/{job}/rerun?{query}"), "");
    api.call(call).await.unwrap()
}

#[track_caller]
fn id(reply: &Reply) -> String {
    let id = reply.json()["jobId"].as_str().map(str::to_owned);
    id.unwrap_or_else(|| panic!("{}", reply.brief()))
}

async fn finished(api: &Api, reply: &Reply) -> Value {
    api.wait_job(&id(reply), "FINISHED", SOON).await.unwrap()
}

#[track_caller]
fn refused(reply: &Reply, status: u16, reason: &str) {
    let is_so = reply.status == status && reply.text().contains(reason);
    assert!(is_so, "no {status} `{reason}`: {}", reply.brief());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn same_version_and_context() {
    let cluster = cluster(1).await;
    let api = cluster.api(0);
    upload(&api, 1).await;
    api.create_process_context("work").await.unwrap();
    // It is too large for the record, and that of a synchronous job is never shown.
    let config = json!({"text": "ü".repeat(20_000)});
    let query = [
        ("cp", "job"),
        ("mainClass", "m"),
        ("context", "work"),
        ("sync", "true"),
    ];
    let first = api.submit(&query, &config).await.unwrap();
    let job = id(&first);
    let result = json!([1, "m", config]);
    upload(&api, 2).await;
    let keyed = || Call::post(format!("/jobs/{job}/rerun"), "").header("idempotency-key", "k");
    let second = api.call(keyed()).await.unwrap();
    assert_ne!(id(&second), job);
    assert_eq!(finished(&api, &second).await["result"], result);
    assert_eq!(
        rerun(&api, &job, "sync=true").await.json()["result"],
        result
    );
    refused(&rerun(&api, &job, "cp=other").await, 400, "it is unknown");
    let with_body = Call::post(format!("/jobs/{job}/rerun"), "a = 1");
    refused(&api.call(with_body).await.unwrap(), 400, "send no body");

    api.delete_context("work").await.unwrap();
    api.wait_context("work", &["FINISHED"], SOON).await.unwrap();
    api.create_process_context("work").await.unwrap();
    refused(
        &rerun(&api, &job, "").await,
        404,
        "its context work has ended; to use a running one, also of that name, give it as \
         `context`, or with `doyen rerun --context`",
    );
    refused(
        &rerun(&api, &job, "context=wrok").await,
        404,
        "did you mean work?",
    );
    let moved = rerun(&api, &job, "context=work").await;
    assert_eq!(finished(&api, &moved).await["result"], result);

    api.call(Call::delete("/binaries/job")).await.unwrap();
    upload(&api, 2).await;
    let gone = rerun(&api, &job, "context=work").await;
    refused(&gone, 404, "the version of binary job that it ran");
    assert_eq!(id(&api.call(keyed()).await.unwrap()), id(&second));
    assert_eq!(
        api.get("/jobs")
            .await
            .unwrap()
            .json()
            .as_array()
            .unwrap()
            .len(),
        4
    );
    stop_clean(cluster, &["work"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn adhoc_job_keeps_settings_and_owner() {
    let server = start_with_tokens("").await;
    let [alice, admin] = ["alice", "admin"].map(|user| server.user(user, &["*"]));
    upload(&alice, 1).await;
    let settings = json!({"doyen": {"engine": "process"}, "own": "kept"});
    let config = json!({"db": {"password": "hunter2"}, "spark": {"context-settings": settings}});
    let first = alice.submit(&[("cp", "job"), ("mainClass", "m")], &config);
    let first = first.await.unwrap();
    let earlier = finished(&alice, &first).await;
    let context = earlier["context"].as_str().unwrap();
    alice
        .wait_context(context, &["FINISHED"], SOON)
        .await
        .unwrap();

    let denied = rerun(&admin, &id(&first), "sync=true").await;
    refused(&denied, 403, "only its owner may run it again");
    let later = finished(&alice, &rerun(&alice, &id(&first), "").await).await;
    assert_eq!(later["result"], earlier["result"]);
    assert_ne!(later["contextId"], earlier["contextId"]);
    let mut settings = Vec::new();
    for job in [&earlier, &later] {
        let name = job["context"].as_str().unwrap();
        alice.wait_context(name, &["FINISHED"], SOON).await.unwrap();
        let config = alice.get(format!("/contexts/{name}/config")).await.unwrap();
        settings.push(config.json()["settings"].take());
    }
    assert_eq!(settings[1]["own"], "kept");
    assert_eq!(settings[0], settings[1]);
}
