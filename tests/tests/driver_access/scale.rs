//! More contexts than a default PostgreSQL has connections.

use super::{ECHO, THROUGH_SERVERS};
use doyen_tests::fixtures::{Fixture, SOON, cluster_with, drivers, stop_clean};
use doyen_tests::needs::Need;
use doyen_tests::running::{Fault, send};
use doyen_tests::services::postgres::Postgres;
use futures_util::{StreamExt, stream};
use serde_json::json;
use std::collections::BTreeSet;

const CONTEXTS: usize = 500;
const AT_ONCE: usize = 4;

#[needs(Heavy, Postgres, Optimised)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_hundred_contexts_on_postgresql() {
    let database = Postgres::start().await.unwrap();
    // So many idle drivers of a debug build take all of two cores.
    let mut cluster = Fixture::servers_of(&Need::Optimised.find_program().unwrap(), 3)
        .postgres(&database.url(database.port))
        .settings("doyen.binary-store = postgres\n")
        .settings(THROUGH_SERVERS)
        .start()
        .await;
    let holder = cluster.holder().await.unwrap();
    let api = &cluster.api(cluster.others(holder)[0]);
    api.upload_executable("echo", ECHO).await.unwrap();
    let names = || stream::iter(0..CONTEXTS).map(|number| format!("c{number}"));
    let run_job = async |name: String| {
        let result = api
            .run_job(&name, "echo", "echo", &json!({"in": name}))
            .await;
        assert_eq!(result.unwrap()["in"], name);
    };

    let create = async |name: String| api.create_process_context(&name).await.unwrap();
    names().for_each_concurrent(AT_ONCE, create).await;
    names().for_each_concurrent(AT_ONCE, run_job).await;
    let before = BTreeSet::from_iter(drivers(&cluster));
    assert_eq!(before.len(), CONTEXTS);
    let few_connections = "DO $$ BEGIN ASSERT (SELECT count(*) FROM pg_stat_activity \
        WHERE backend_type = 'client backend') <= 16; END $$";
    database.sql(few_connections).unwrap();

    cluster.kill(holder).await.unwrap();
    names().for_each_concurrent(AT_ONCE, run_job).await;
    assert_eq!(BTreeSet::from_iter(drivers(&cluster)), before);

    let delete = async |name: String| {
        let deleted = api.delete_context(&name).await.unwrap();
        deleted.expect(&[200]).unwrap();
    };
    names().for_each_concurrent(AT_ONCE, delete).await;
    stop_clean(cluster, &[]).await;
}

#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hundred_contexts_restart_together() {
    let mut cluster = cluster_with(1, THROUGH_SERVERS).await;
    let api = cluster.api(0);
    let names: Vec<_> = (0..100).map(|number| format!("c{number}")).collect();
    let settings = [
        ("doyen.engine", "process"),
        ("doyen.restart.policy", "on-failure"),
    ];
    for name in &names {
        let created = api.create_context(name, &settings).await.unwrap();
        created.expect(&[200]).unwrap();
    }
    cluster.kill(0).await.unwrap();
    for driver in drivers(&cluster) {
        send(driver, Fault::Kill).unwrap();
    }
    cluster.start_server(0).unwrap();
    cluster.wait_up(&[0]).await.unwrap();
    let api = cluster.api(0);
    for name in &names {
        api.wait_attempt(name, "RUNNING", 2, SOON).await.unwrap();
    }
    stop_clean(cluster, &Vec::from_iter(names.iter().map(String::as_str))).await;
}
