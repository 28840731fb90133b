//! More contexts than a default PostgreSQL has connections.

use super::{ECHO, THROUGH_SERVERS};
use doyen_tests::cluster::{Cluster, Options};
use doyen_tests::fixtures::{drivers, stop_clean};
use doyen_tests::program::find_doyen;
use doyen_tests::services::postgres::Postgres;
use futures_util::{StreamExt, stream};
use serde_json::json;
use std::collections::BTreeSet;

const CONTEXTS: usize = 500;
const AT_ONCE: usize = 4;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_hundred_contexts_run_on_a_default_postgresql_and_outlive_a_server() {
    needs!(Heavy, Postgres);
    let database = Postgres::start().await.unwrap();
    let mut options = Options::new(find_doyen(), 3);
    options.use_postgres(&database.url(database.port));
    options.extra += "doyen.binary-store = postgres\n";
    options.extra += THROUGH_SERVERS;
    let mut cluster = Cluster::start(options).await.unwrap();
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
