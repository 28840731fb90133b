//! Compares applications in a shared context with the same under `spark-submit`.

use super::{compare, delta_option, options};
use doyen_tests::hosts::Host;
use doyen_tests::needs::Need;
use doyen_tests::services::spark;

#[needs(Heavy, Connect)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whole_runs_agree() {
    compare(options(Need::Connect), &["runs"]).await;
}

#[needs(Heavy, Connect)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runs_with_executors_and_delta() {
    let python = Need::Connect.python();
    let folder = tempfile::tempdir().unwrap();
    let standalone = spark::Standalone::start(&python, &Host::local(), folder.path()).await;
    let standalone = standalone.unwrap();
    let master = format!("--master={}", standalone.address());
    let delta = delta_option();
    let arguments = ["--short", &master, &delta, "runs"];
    compare(options(Need::Connect), &arguments).await;
}

#[needs(Connect4)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runs_agree_on_spark_4_1() {
    compare(options(Need::Connect4), &["--short", "runs"]).await;
}

#[needs(Heavy, Connect)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_table_of_methods_holds() {
    compare(options(Need::Connect), &["surface"]).await;
}

#[needs(Heavy, Connect)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_wait_returns_after_a_cancellation() {
    compare(options(Need::Connect), &["cancellations"]).await;
}

#[needs(Connect4)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn methods_on_spark_4_1() {
    compare(options(Need::Connect4), &["surface", "cancellations"]).await;
}

#[needs(Connect4_3)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn methods_on_spark_4_3() {
    compare(options(Need::Connect4_3), &["surface", "cancellations"]).await;
}
