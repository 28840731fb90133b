//! The interpreters of a session belong to its user, also when a statement comes as a plain job.

use doyen_tests::fixtures::{Fixture, SOON, TokenFile, prepare_spark_context};
use doyen_tests::needs::Need;
use serde_json::json;

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn session_ids_are_per_user() {
    let server = Fixture::servers(1)
        .python(Need::Spark.python())
        .tokens(TokenFile::new())
        .start_first()
        .await;
    let [alice, bob] = ["alice", "bob"].map(|user| server.user(user, &["*"]));
    let created = prepare_spark_context(&alice, "shared", &[], SOON);
    created.await.unwrap();
    for (user, code, status) in [
        (&alice, "x = 1", "ok"),
        (&bob, "x", "error"),
        (&alice, "x", "ok"),
    ] {
        let config = json!({"session": "s", "action": "run", "kind": "pyspark", "code": code});
        let job = user.start_job("shared", "examples", "doyen:statement", &config);
        let report = user.wait_job(&job.await.unwrap(), "FINISHED", SOON).await;
        assert_eq!(report.unwrap()["result"]["status"], status, "{code}");
    }
    alice.delete_context("shared").await.unwrap();
}
