//! What a name or a revoked grant leaves behind.

use super::{PRIVATE, Team, expect, send};
use doyen_tests::api::Api;
use doyen_tests::fixtures::{Fixture, SOON, stop_clean};
use doyen_tests::livy::Session;
use doyen_tests::needs::Need;
use doyen_tests::services::spark;
use doyen_tests::wait;
use serde_json::json;
use sha2::{Digest, Sha256};
use std::fs::File;

#[tokio::test]
async fn livy_names_are_per_owner() {
    let site = Team::start(PRIVATE).await;
    let request = r#"{"name": "nightly", "conf": {"spark.home": "/nonexistent"}}"#;
    for api in [&site.alice, &site.user("bob", &[])] {
        expect(api, "GET /sessions/nightly", 404).await;
        let created = send(api, "POST /sessions", request).await.json();
        assert_eq!(created["name"], "nightly", "{created}");
        let found = expect(api, "GET /sessions/nightly", 200).await.json();
        assert_eq!(found["id"], created["id"]);
        let again = send(api, "POST /sessions", request).await.text();
        assert!(again.contains("Duplicate session name: nightly"), "{again}");
    }
    site.alice.delete_context("team").await.unwrap();
}

async fn attach(api: &Api) -> Session {
    let request = json!({"conf": {"doyen.context": "etl"}});
    Session::create(api, &request).await.unwrap()
}

async fn create_etl(api: &Api) {
    let home = spark::home(&Need::Spark.python()).unwrap();
    // Without it, each site compiles Doyen's part of the JVM during the creation.
    let compiled = doyen_tests::jvm::folder();
    let settings = [
        ("doyen.engine", "spark"),
        ("doyen.jvm-dir", compiled.to_str().unwrap()),
        ("spark.home", home.to_str().unwrap()),
        ("spark.session.hive.enabled", "true"),
        ("spark.driver.extraJavaOptions", "-XX:TieredStopAtLevel=1"),
    ];
    let created = api.create_context("etl", &settings).await.unwrap();
    created.expect(&[200]).unwrap();
}

#[needs(Heavy, Spark)]
#[tokio::test]
async fn hive_tables_stay_with_owner() {
    let site = Team::start("").await;
    let bob = site.user("bob", &[]);
    for (api, sql, words) in [
        (&site.alice, "create table t (salary int)", r#""ok""#),
        (&bob, "describe t", "TABLE_OR_VIEW_NOT_FOUND"),
        (&site.alice, "describe t", "salary"),
    ] {
        create_etl(api).await;
        let output = attach(api).await.run("sql", sql).await.unwrap();
        assert!(output.to_string().contains(words), "{output}");
        api.delete_context("etl").await.unwrap();
    }
    site.alice.delete_context("team").await.unwrap();
}

#[needs(Heavy, Spark)]
#[tokio::test]
async fn revocation_ends_attached_session() {
    let site = Team::start("").await;
    let alice = &site.alice;
    let bob = site.user("bob", &[]);
    create_etl(alice).await;
    expect(alice, "POST /contexts/etl/grants?user=bob&right=use", 200).await;
    let session = attach(&bob).await;
    attach(&bob).await;
    assert_eq!(expect(alice, "GET /sessions", 200).await.json()["total"], 2);
    expect(alice, "GET /sessions/1/statements", 404).await;
    expect(&site.user("carol", &[]), "DELETE /sessions/1", 404).await;
    expect(alice, "DELETE /sessions/1", 200).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let code = format!(
        "import fcntl, threading, time\nf = open({})\nfcntl.flock(f, fcntl.LOCK_EX)\n\
         threading.Thread(target=lambda f=f: time.sleep(600)).start()",
        json!(file.path())
    );
    let output = session.run("pyspark", &code).await.unwrap();
    let lock = async || {
        let locked = File::open(file.path()).unwrap().try_lock();
        locked.map_err(|error| error.to_string())
    };
    assert!(lock().await.is_err(), "{output}");
    expect(alice, "POST /contexts/etl/grants?user=bob&right=see", 200).await;
    let ended = session.wait_for("dead").await.unwrap();
    assert!(ended.to_string().contains("was revoked"), "{ended}");
    wait::until("the thread has ended", SOON, lock)
        .await
        .unwrap();
    for context in ["etl", "team"] {
        alice.delete_context(context).await.unwrap();
    }
}

#[tokio::test]
async fn start_finds_owners_of_warehouses() {
    let mut cluster = Fixture::servers(1)
        .login("ann")
        .settings("spark.contexts.common.doyen.engine = process\n")
        .start()
        .await;
    for name in ["ended.daily", "live"] {
        cluster.api(0).create_process_context(name).await.unwrap();
    }
    cluster.api(0).delete_context("ended.daily").await.unwrap();
    cluster.kill(0).await.unwrap();
    let data = cluster.data_dir();
    let digest = Sha256::digest("ended.daily");
    let ended: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
    for name in [&ended, "live"] {
        std::fs::create_dir_all(data.join("warehouse").join(name)).unwrap();
    }
    cluster.start_server(0).unwrap();
    cluster.wait_up(&[0]).await.unwrap();
    for (name, owner) in [
        (&*ended, "ann\n"),
        ("live", "ann\n"),
        ("common", "anonymous\n"),
    ] {
        let claim = data.join("warehouse-owners").join(name);
        let read = async || std::fs::read_to_string(&claim).map_err(|error| error.to_string());
        assert_eq!(
            wait::until("it has a claim", SOON, read).await.unwrap(),
            owner
        );
    }
    stop_clean(cluster, &["live", "common"]).await;
}
