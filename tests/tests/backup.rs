//! Backups of running sites, restored into other sites and compared through the REST API.

#[path = "backup/bad_input.rs"]
mod bad_input;
#[path = "backup/disks.rs"]
pub(crate) mod disks;
#[path = "backup/repair.rs"]
mod repair;
#[path = "backup/support.rs"]
mod support;

use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{CONTEXT, Fixture, SOON, drivers, start_zookeeper, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::services::minio::{BUCKET, Minio};
use doyen_tests::services::postgres::Postgres;
use doyen_tests::wait;
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use support::{Answers, assert_answers, doyen, empty_site, golden, populate, submission};

/// Backs a site up while clients submit jobs, and upload and delete files. Returns the jobs that were
/// acknowledged before the backup began.
async fn back_up_under_load(cluster: &Cluster, file: &Path) -> Vec<String> {
    let api = cluster.api(0);
    let jobs = RefCell::new(Vec::new());
    let is_over = Cell::new(false);
    let submit = async {
        while !is_over.get() {
            let config = json!({"text": "x".repeat(20_000)});
            let job = api
                .start_job(CONTEXT, "job", "echo", &config)
                .await
                .unwrap();
            jobs.borrow_mut().push(job.clone());
            api.wait_job(&job, "FINISHED", SOON).await.unwrap();
        }
    };
    let churn = async {
        while !is_over.get() {
            let reply = api
                .call(Call::post("/data/churn", "content"))
                .await
                .unwrap();
            let name = reply.json()["result"]["filename"].clone();
            let delete = Call::delete(format!("/data/{}", name.as_str().unwrap()));
            api.call(delete).await.unwrap().expect(&[200]).unwrap();
        }
    };
    let back_up = async {
        let busy = async || {
            (jobs.borrow().len() >= 3)
                .then_some(())
                .ok_or(String::new())
        };
        wait::until("the first jobs", SOON, busy).await.unwrap();
        let acknowledged = jobs.borrow().clone();
        let summary = doyen(cluster, "backup", file, &["--json"]).await.json();
        is_over.set(true);
        assert_eq!(summary["problems"], json!([]));
        acknowledged
    };
    tokio::join!(submit, churn, back_up).2
}

/// No job runs, and each has all that it refers to.
async fn assert_whole(cluster: &Cluster, acknowledged: &[String]) {
    let api = cluster.api(0);
    let get = async |path: String| api.get(path).await.unwrap().expect(&[200]).unwrap().json();
    let listed = get("/jobs?limit=10000".to_owned()).await;
    let listed = listed.as_array().unwrap();
    for id in acknowledged {
        assert_eq!(listed.iter().filter(|job| job["jobId"] == *id).count(), 1);
    }
    for job in listed.iter().filter(|job| job["classPath"] == "echo") {
        let id = job["jobId"].as_str().unwrap();
        let job = api.job(id).await.unwrap();
        let config = get(format!("/jobs/{id}/config")).await;
        match job["status"].as_str().unwrap() {
            "FINISHED" => assert!(job["result"] == config, "{id}"),
            _ => assert_eq!(job["result"]["errorClass"], "doyen.Restored", "{job}"),
        }
    }
    for name in get("/data".to_owned()).await.as_array().unwrap() {
        get(format!(
            "/data/{}",
            doyen_tests::api::encode(name.as_str().unwrap())
        ))
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_beside_a_running_site() {
    let mut original = empty_site(1, "");
    original.start_all().await;
    let api = original.api(0);
    let file = original.path().join("site.backup");
    let answers = populate(&api).await;
    let settings = [
        ("doyen.engine", "process"),
        ("doyen.restart.policy", "always"),
    ];
    let created = api.create_context("stream", &settings).await.unwrap();
    created.expect(&[200]).unwrap();
    let waiting = submission("stream", "wait", &[("callbackUrl", "http://127.0.0.1:1/")]);
    let waiting = waiting.header("idempotency-key", "once");
    let reply = api
        .call(waiting.clone())
        .await
        .unwrap()
        .expect(&[202])
        .unwrap();
    let unfinished = reply.json()["jobId"].as_str().unwrap().to_owned();
    let acknowledged = back_up_under_load(&original, &file).await;
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);

    let refused = doyen(&original, "restore", &file, &[]).await;
    refused.assert(1, &["is in use by the server at", "Nothing was written"]);
    let running = drivers(&original);
    let mut copy = empty_site(2, "");
    let restored = doyen(&copy, "restore", &file, &["--json"]).await.json();
    assert_eq!(restored["started_contexts"], json!(["stream"]));
    copy.start_all().await;
    let new = copy.api(0);
    assert_answers(&copy.api(1), &answers).await;
    assert_whole(&copy, &acknowledged).await;
    assert_eq!(new.context_state(CONTEXT).await.unwrap(), "KILLED");
    new.wait_context("stream", &["RUNNING"], SOON)
        .await
        .unwrap();
    let result = new.run_job("stream", "job", "echo", &json!({"a": 1})).await;
    assert_eq!(result.unwrap(), json!({"a": 1}));
    let job = new.job(&unfinished).await.unwrap();
    assert_eq!(job["result"]["errorClass"], "doyen.Restored", "{job}");
    assert_eq!(job["callback"]["status"], "FAILED", "{job}");
    let repeated = new.call(waiting).await.unwrap();
    assert_eq!(repeated.json()["jobId"], unfinished, "{}", repeated.brief());
    stop_clean(copy, &["stream"]).await;

    assert_eq!(drivers(&original), running);
    assert_eq!(api.job(&unfinished).await.unwrap()["status"], "RUNNING");
    stop_clean(original, &[CONTEXT, "stream"]).await;
}

/// Moves a site through stores with these settings, and ends in the embedded one. Each site is
/// backed up under load.
async fn migrate_through(stores: &[String]) {
    let mut site = empty_site(1, "");
    site.start_all().await;
    let answers = populate(&site.api(0)).await;
    for settings in stores.iter().map(String::as_str).chain([""]) {
        let file = site.path().join("site.backup");
        let mut next = empty_site(1, settings);
        let acknowledged = back_up_under_load(&site, &file).await;
        let all = ["--start-contexts", "all"];
        doyen(&next, "restore", &file, &all).await.assert(0, &[]);
        let again = doyen(&next, "restore", &file, &all).await;
        again.assert(1, &["already holds a site"]);
        stop_clean(site, &[CONTEXT]).await;
        next.start_all().await;
        assert_answers(&next.api(0), &answers).await;
        assert_whole(&next, &acknowledged).await;
        next.api(0)
            .wait_context(CONTEXT, &["RUNNING"], SOON)
            .await
            .unwrap();
        site = next;
    }
    stop_clean(site, &[CONTEXT]).await;
}

#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn move_to_postgres_and_back() {
    let server = Postgres::start().await.unwrap();
    let url = server.url(server.port);
    let settings =
        format!("doyen {{ store = postgres, binary-store = postgres, postgres.url = {url:?} }}");
    migrate_through(&[settings]).await;
}

#[needs(Heavy, Java, Minio)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn move_to_zookeeper_and_s3() {
    let servers = start_zookeeper().await;
    let bucket = Minio::start().await.unwrap();
    let site = Fixture::servers(1).zookeeper(&servers.connection_string());
    let settings = format!(
        "{}doyen.s3 {{ url = \"s3://{BUCKET}\", endpoint = \"http://{}\", credentials-file = {:?} }}",
        site.options().extra,
        bucket.address,
        bucket.credentials_file()
    );
    migrate_through(&[settings]).await;
}

/// Every later release must pass this with the same two files. The site was backed up while a job
/// ran; `format-1.json` has what it answered, and its token, which no other site knows.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn format_1_is_restored() {
    let expected = fs::read(golden().with_extension("json")).unwrap();
    let expected: Value = serde_json::from_slice(&expected).unwrap();
    let answers: Answers = serde_json::from_value(expected["answers"].clone()).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let mut file = golden();
    let again = folder.path().join("again.backup");
    for round in ["first", "second"] {
        let settings = format!(
            "doyen.token-file = {:?}\nspark.jobserver.dao-cleanup-after = 3650d",
            folder.path().join(round)
        );
        let mut site = Fixture::servers(1)
            .settings(settings)
            .bearer(expected["token"].as_str().unwrap())
            .prepare();
        let restored = doyen(&site, "restore", &file, &["--json"]).await.json();
        assert_eq!(restored["tokens"], "restored");
        site.start_all().await;
        assert_answers(&site.api(0), &answers).await;
        let job = site
            .api(0)
            .job(expected["unfinished"].as_str().unwrap())
            .await;
        assert_eq!(job.unwrap()["status"], "ERROR");
        assert_eq!(site.stop_all().await.unwrap().len(), 0);
        doyen(&site, "backup", &again, &["--force"])
            .await
            .assert(0, &["4 ended"]);
        file = again.clone();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn orphaned_binaries_reused_on_request() {
    let first = empty_site(1, "");
    let mut second = empty_site(1, "");
    doyen(&first, "restore", &golden(), &[])
        .await
        .assert(0, &["doyen.token-file is not set"]);
    fs::create_dir(second.data_dir()).unwrap();
    let binaries = |site: &Cluster| site.data_dir().join("binaries");
    fs::rename(binaries(&first), binaries(&second)).unwrap();
    let refused = doyen(&second, "restore", &golden(), &[]).await;
    refused.assert(1, &["binary store already holds", "--reuse-binaries"]);
    doyen(&second, "restore", &golden(), &["--reuse-binaries"])
        .await
        .assert(0, &[]);
    second.start_all().await;
    let api = second.api(0);
    api.create_process_context(CONTEXT).await.unwrap();
    api.run_job(CONTEXT, "job", "echo", &json!({}))
        .await
        .unwrap();
    stop_clean(second, &[CONTEXT]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_batches_get_new_ids() {
    let mut original = empty_site(1, "");
    let mut copy = empty_site(1, "");
    original.start_all().await;
    let api = original.api(0);
    let file = original.path().join("site.backup");
    let script = "#!/usr/bin/env python3\nimport time\ntime.sleep(600)\n";
    api.upload_executable("wait.py", script).await.unwrap();
    let batch = |name: &str| {
        let batch = json!({"file": "wait.py", "name": name});
        Call::post("/batches", batch.to_string())
    };
    api.call(batch("a")).await.unwrap().expect(&[201]).unwrap();
    doyen(&original, "backup", &file, &[]).await.assert(0, &[]);
    api.call(Call::delete("/batches/a"))
        .await
        .unwrap()
        .expect(&[200])
        .unwrap();

    doyen(&copy, "restore", &file, &[]).await.assert(0, &[]);
    copy.start_all().await;
    let api = copy.api(0);
    let dead = wait::until("the batch is dead", SOON, async || {
        let state = api.get("/batches/a/state").await.unwrap();
        (state.json() == json!({"id": 0, "state": "dead"}))
            .then_some(())
            .ok_or(state.brief())
    });
    dead.await.unwrap();
    assert!(drivers(&copy).is_empty());
    assert_eq!(api.call(batch("b")).await.unwrap().json()["id"], 1_000_001);
    for name in ["a", "b"] {
        let deleted = api.call(Call::delete(format!("/batches/{name}"))).await;
        deleted.unwrap().expect(&[200]).unwrap();
    }
    stop_clean(original, &[]).await;
    stop_clean(copy, &[]).await;
}
