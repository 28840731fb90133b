//! Stores that fill up.

use crate::doctor::Report;
use doyen_tests::api::Api;
use doyen_tests::fixtures::{CONTEXT, Fixture, SOON, cluster_with, stop_clean};
use doyen_tests::http::{Call, Reply};
use doyen_tests::services::postgres::Postgres;
use doyen_tests::services::zookeeper::{self, ZooKeeper};
use doyen_tests::wait;
use serde_json::{Value, json};
use std::time::Duration;

const ECHO: &str = "#!/bin/sh\ncat >&3\n";
const FULL: &str = "the metadata store is full";
const SLOTS: &str = "spark.jobserver.max-jobs-per-context = 4000\n";
/// A server asks its stores once a minute.
const MEASURED: Duration = Duration::from_secs(180);

async fn prepare(api: &Api) {
    api.upload_executable("echo", ECHO).await.unwrap();
    api.create_process_context(CONTEXT).await.unwrap();
}

async fn submit(api: &Api, key: &str, config: &Value) -> Reply {
    let path = format!("/jobs?cp=echo&mainClass=x&context={CONTEXT}");
    let call = Call::post(path, config.to_string()).header("idempotency-key", key);
    api.call(call).await.unwrap()
}

/// Waits while the store is full, as a client does.
async fn accepted(api: &Api, key: &str, config: &Value) -> String {
    let id = wait::until("the job is accepted", MEASURED, async || {
        let reply = submit(api, key, config).await;
        if reply.status == 503 && reply.text().contains(FULL) {
            return Err(reply.brief());
        }
        Ok(reply.expect(&[200, 202]).unwrap().json()["jobId"].take())
    });
    id.await.unwrap().as_str().unwrap().to_owned()
}

pub(crate) async fn until_shown(api: &Api, path: &str, words: &str) {
    let shown = wait::until(words, MEASURED, async || {
        let text = api.get(path).await.unwrap().text().to_string();
        text.contains(words).then_some(()).ok_or(text)
    });
    shown.await.unwrap();
}

/// Each job has 30 KB in its record, and the singleton moves halfway.
async fn results_outgrow_zookeeper(jobs: usize, budget_mib: u64, heap_mib: Option<u32>) {
    let wanted = zookeeper::Options {
        servers: 1,
        heap_mib,
        ..Default::default()
    };
    let store = ZooKeeper::start(wanted, &mut |_| {}).await.unwrap();
    let mut cluster = Fixture::servers(2)
        .settings(format!("{SLOTS}doyen.store-budget = {budget_mib}m\n"))
        .zookeeper(&store.connection_string())
        .start()
        .await;
    let holder = cluster.holder().await.unwrap();
    let api = cluster.api(1 - holder);
    prepare(&api).await;
    let config = |number: usize| json!({"text": format!("{number:5}").repeat(3_000)});
    let mut ids = Vec::new();
    for number in 0..jobs {
        ids.push(accepted(&api, &number.to_string(), &config(number)).await);
        if number == jobs / 2 {
            cluster.stop(holder).await.unwrap();
        }
    }
    cluster.start_server(holder).unwrap();
    cluster.wait_up(&[0, 1]).await.unwrap();
    let shards = cluster.data_dir().join("binaries");
    let moved = wait::until("most payloads are objects", MEASURED, async || {
        let shards = std::fs::read_dir(&shards).unwrap().flatten();
        let count = shards
            .flat_map(|shard| shard.path().read_dir().unwrap())
            .count();
        (count > jobs * 3 / 2)
            .then_some(())
            .ok_or(count.to_string())
    });
    moved.await.unwrap();
    for (number, id) in ids.iter().enumerate() {
        let job = api.wait_job(id, "FINISHED", SOON).await.unwrap();
        assert!(job["result"] == config(number), "{id}");
        let stored = api.get(format!("/jobs/{id}/config")).await.unwrap();
        assert!(stored.json()["text"] == config(number)["text"], "{id}");
    }
    assert_eq!(accepted(&api, "0", &config(0)).await, ids[0]);
    until_shown(&api, &format!("/console/jobs/{}", ids[0]), "    0    0").await;
    until_shown(&api, "/metrics", "doyen_store_free_bytes{store=\"budget\"}").await;
    Report::of(&cluster, &[], &["doyen.store-budget=1g"]).has(
        "headroom",
        "ok",
        "metadata store uses",
    );
    stop_clean(cluster, &[CONTEXT]).await;
}

#[needs(Java)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_move_beyond_the_budget() {
    results_outgrow_zookeeper(80, 1, None).await;
}

#[needs(Heavy, Java)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_exceed_zookeepers_heap() {
    results_outgrow_zookeeper(3_000, 16, Some(80)).await;
}

#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_store_refuses_until_expiry() {
    let mut cluster = cluster_with(1, &format!("{SLOTS}doyen.store-budget = 256k")).await;
    let api = cluster.api(0);
    prepare(&api).await;
    // Too small to be moved.
    let config = json!({"text": "x".repeat(900)});
    let first = accepted(&api, "first", &config).await;
    for number in 0..90 {
        let reply = submit(&api, &number.to_string(), &config).await;
        assert!(
            reply.status < 300 || reply.text().contains(FULL),
            "{}",
            reply.brief()
        );
    }
    until_shown(&api, "/readyz", FULL).await;
    until_shown(&api, "/metrics", "doyen_store_warnings 1").await;
    api.ready().await.unwrap();
    Report::of(&cluster, &[], &[]).has("headroom", "fail", FULL);
    for refused in [
        submit(&api, "late", &config).await,
        api.create_context("late", &[("doyen.engine", "process")])
            .await
            .unwrap(),
        api.upload("late", "application/x-executable", ECHO)
            .await
            .unwrap(),
        api.call(Call::post("/sessions", "{}")).await.unwrap(),
    ] {
        let is_named = refused.text().contains("raise doyen.store-budget");
        assert!(refused.status == 503 && is_named, "{}", refused.brief());
    }
    assert_eq!(submit(&api, "first", &config).await.json()["jobId"], first);
    assert_eq!(
        api.wait_job(&first, "FINISHED", SOON).await.unwrap()["result"],
        config
    );

    cluster.stop(0).await.unwrap();
    let file = &cluster.server(0).config;
    let shorter = "\nspark.jobserver.dao-cleanup-after = 1s\n\
                   doyen.times { cleanup-interval = 10s, cleanup-grace = 30s }\n";
    std::fs::write(file, std::fs::read_to_string(file).unwrap() + shorter).unwrap();
    cluster.start_server(0).unwrap();
    cluster.wait_up(&[0]).await.unwrap();
    until_shown(&api, &format!("/jobs/{first}"), "No such job").await;
    accepted(&api, "late", &config).await;
    stop_clean(cluster, &[CONTEXT]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unstored_result_is_explained() {
    let cluster = cluster_with(1, "").await;
    let api = cluster.api(0);
    prepare(&api).await;
    let large = "#!/bin/sh\nprintf '\"%020000d\"' 7 >&3\n";
    api.upload_executable("large", large).await.unwrap();
    let folder = cluster.data_dir().join("binaries/tmp");
    std::fs::remove_dir_all(&folder).unwrap();
    std::fs::write(&folder, "").unwrap();
    let id = api
        .start_job(CONTEXT, "large", "x", &Value::Null)
        .await
        .unwrap();
    until_shown(
        &api,
        &format!("/jobs/{id}/log"),
        "waits for up to 600 s to store its result",
    )
    .await;
    let path = format!("/jobs?cp=echo&mainClass=x&context={CONTEXT}&sync=true&timeout=1");
    let next = api.call(Call::post(path, "{}")).await.unwrap().json();
    let message = next["result"]["message"].as_str().unwrap();
    let (_, next) = message.rsplit_once("GET ").unwrap();
    until_shown(&api, &format!("{next}/log"), "an earlier job's result").await;
    let large = json!({"text": "x".repeat(20_000)});
    let refused = submit(&api, "refused", &large).await;
    let has_cause = refused.text().contains("config: the binary store failed");
    assert!(has_cause, "{}", refused.brief());
    let warning = "refused this server's last write";
    until_shown(&api, "/readyz", warning).await;

    std::fs::remove_file(&folder).unwrap();
    std::fs::create_dir(&folder).unwrap();
    let job = api.wait_job(&id, "FINISHED", SOON).await.unwrap();
    assert!(job["result"] == format!("{:020000}", 7));
    accepted(&api, "taken", &large).await;
    assert!(!api.get("/readyz").await.unwrap().text().contains(warning));
    stop_clean(cluster, &[CONTEXT]).await;
}

#[needs(Heavy, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_postgresql_snapshot_is_reported() {
    let store = Postgres::start().await.unwrap();
    let url = store.url(store.port);
    let (dump, socket) = tokio_postgres::connect(&url, tokio_postgres::NoTls)
        .await
        .unwrap();
    tokio::spawn(socket);
    dump.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        .await
        .unwrap();
    let pid: i32 = dump
        .query_one("SELECT pg_backend_pid()", &[])
        .await
        .unwrap()
        .get(0);
    let commits =
        "DO $$ BEGIN FOR i IN 1..10000 LOOP PERFORM txid_current(); COMMIT; END LOOP; END $$";
    store.sql(commits).unwrap();
    let cluster = Fixture::servers(1)
        .settings("doyen.store-budget = 1g\n")
        .postgres(&url)
        .start()
        .await;
    let holder = format!("process {pid} of PostgreSQL holds a snapshot");
    until_shown(&cluster.api(0), "/readyz", &holder).await;
    Report::of(&cluster, &[], &[]).has("headroom", "warn", &holder);
    dump.batch_execute("COMMIT").await.unwrap();
    until_shown(&cluster.api(0), "/metrics", "{store=\"budget\"}").await;
    let report = Report::of(&cluster, &[], &[]);
    report.has("headroom", "ok", "the budget of the metadata store uses");
    Report::of(&cluster, &[], &["doyen.store-budget=0"]).has(
        "headroom",
        "ok",
        "the metadata store uses",
    );
    // Now the snapshots of all other processes are as old.
    dump.batch_execute("BEGIN; SELECT txid_current()")
        .await
        .unwrap();
    store.sql(commits).unwrap();
    Report::of(&cluster, &[], &[]).has("headroom", "warn", &holder);
    stop_clean(cluster, &[]).await;
}
