//! Two teams at two servers, on each metadata store.

use super::{PERMISSIONS, PRIVATE, expect, send};
use doyen_tests::fixtures::{
    Builder, Fixture, SOON, TokenFile, executable, start_zookeeper, stop_clean,
};
use doyen_tests::services::postgres::Postgres;
use serde_json::json;

async fn one_server_honours_what_the_other_changed(builder: Builder) {
    let tokens = TokenFile::new();
    let root = tokens.add("root", &["*"]);
    let ann = tokens.add("ann", PERMISSIONS);
    let bob = tokens.add_with_roles("bob", PERMISSIONS, &["etl"]);
    let cluster = builder
        .tokens(tokens)
        .bearer(&root)
        .settings(PRIVATE)
        .settings("doyen.engine = process\ndoyen.quotas.default.contexts = 1")
        .start()
        .await;
    let [ann, bob] = [ann, bob].map(|token| [0, 1].map(|server| cluster.bearer_at(server, &token)));
    let program = executable("long_job").unwrap();
    ann[0].upload_executable("long", program).await.unwrap();
    for server in [0, 1, 0] {
        let adhoc = "POST /jobs?cp=long&mainClass=long&sync=true&timeout=30";
        let reply = send(&ann[server], adhoc, "seconds = 0").await;
        reply.expect(&[200]).unwrap();
    }
    ann[0].create_process_context("etl").await.unwrap();
    let config = json!({"seconds": 3_600});
    let job = ann[1]
        .start_job("etl", "long", "long", &config)
        .await
        .unwrap();
    ann[1].wait_job(&job, "RUNNING", SOON).await.unwrap();
    for object in ["contexts/etl", "binaries/long"] {
        let read = format!("GET /{object}");
        expect(&bob[1], &read, 404).await;
        expect(&ann[1], &read, 200).await;
        expect(&ann[0], &format!("PUT /{object}/owner?role=etl"), 200).await;
        expect(&ann[1], &read, 404).await;
        expect(&bob[1], &read, 200).await;
    }
    expect(&bob[1], &format!("DELETE /jobs/{job}"), 200).await;
    let killed = ann[0].wait_job(&job, "KILLED", SOON).await.unwrap();
    assert_eq!(killed["killedBy"], "bob");
    expect(&ann[0], "DELETE /contexts/etl", 404).await;
    bob[0].delete_context("etl").await.unwrap();

    // The name passes nothing to its next owner.
    ann[1].create_process_context("etl").await.unwrap();
    expect(&bob[0], "GET /contexts/etl", 404).await;
    stop_clean(cluster, &["etl"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn teams_share_the_embedded_store() {
    one_server_honours_what_the_other_changed(Fixture::servers(2)).await;
}

#[needs(Heavy, Java)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn teams_share_zookeeper() {
    let store = start_zookeeper().await;
    let builder = Fixture::servers(2).zookeeper(&store.connection_string());
    one_server_honours_what_the_other_changed(builder).await;
}

#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn teams_share_postgresql() {
    let store = Postgres::start().await.unwrap();
    let builder = Fixture::servers(2).postgres(&store.url(store.port));
    one_server_honours_what_the_other_changed(builder).await;
}
