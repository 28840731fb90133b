//! A JVM job that ends its context: both say why.

use super::support::{Context, SPARK_SOON, Spark, has};
use doyen_tests::fixtures::stop_clean;
use serde_json::json;

async fn ends_the_context(kind: &str, words: &[&str]) {
    let spark = Spark::three();
    let cluster = spark.server().await;
    let context = Context::create(&cluster, kind, &[("spark.driver.memory", "512m")]).await;
    let neighbour = context
        .start("trials", "trials.Waits", json!({"until": "never"}))
        .await;
    let of_job = context
        .error("trials", "trials.Ends", json!({"kind": kind}))
        .await;
    let of_neighbour = context.end(&neighbour).await;
    context
        .api
        .wait_context(kind, &["KILLED"], SPARK_SOON)
        .await
        .unwrap();
    let report = context
        .api
        .get(format!("/contexts/{kind}"))
        .await
        .unwrap()
        .json();
    for error in [&of_job, &of_neighbour["result"], &report["error"]] {
        words.iter().for_each(|words| has(&error["message"], words));
    }
    stop_clean(cluster, &[]).await;
}

#[needs(Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn by_stopping_spark() {
    ends_the_context("stop", &["was stopped by job ", "at trials.Ends$.runJob"]).await;
}

#[needs(Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn by_system_exit() {
    ends_the_context(
        "exit",
        &["System.exit", "called by job ", "at trials.Ends$.runJob"],
    )
    .await;
}

#[needs(Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn by_exhausting_the_heap() {
    ends_the_context(
        "heap",
        &["OutOfMemoryError: Java heap space", "spark.driver.memory"],
    )
    .await;
}
