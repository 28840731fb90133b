//! The newest patch of each supported Spark, on the newest Java that it supports.
//!
//! The other tests pin their Sparks. The part `newest` of `ci --full` asks pip for the newest patch
//! of each supported line, and takes its Java from conda-forge. A Java stays as it was installed,
//! until you remove it from `target/services/conda`.

use super::{compare_with, options, warm};
use doyen_tests::fixtures::Fixture;
use doyen_tests::needs::Need;
use doyen_tests::services::conda;

fn java_of(need: Need) -> [(String, String); 1] {
    let home = conda::java_home(need.newest_java().unwrap()).unwrap();
    [("JAVA_HOME".to_owned(), home.display().to_string())]
}

async fn starts_warm(need: Need) {
    let builder = Fixture::servers(1)
        .python(need.python())
        .envs(java_of(need));
    warm::compare_with(builder, &["state", "leftovers", "kill"], &java_of(need)).await;
}

async fn agrees(need: Need) {
    let options = options(need).envs(java_of(need));
    compare_with(options, &["--short", "sequences", "values"], &java_of(need)).await;
}

#[needs(Heavy, Newest3_5, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spark_3_5_starts_warm() {
    starts_warm(Need::Newest3_5).await;
}

#[needs(Heavy, Newest3_5)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spark_3_5_agrees() {
    agrees(Need::Newest3_5).await;
}

#[needs(Heavy, Newest4_1, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spark_4_1_starts_warm() {
    starts_warm(Need::Newest4_1).await;
}

#[needs(Heavy, Newest4_1)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spark_4_1_agrees() {
    agrees(Need::Newest4_1).await;
}

#[needs(Heavy, Newest4_3, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spark_4_3_starts_warm() {
    starts_warm(Need::Newest4_3).await;
}

#[needs(Heavy, Newest4_3)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spark_4_3_agrees() {
    agrees(Need::Newest4_3).await;
}
