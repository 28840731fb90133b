//! Deleted output and hanging failures are reported.

use super::{SHARED, SparkServers};
use doyen_tests::application_losses::{
    check_archive_of_context, check_background_processes, check_kill, check_left_files,
    check_remaining_threads,
};
use doyen_tests::applications::{SOON, upload_jar};
use doyen_tests::fixtures::create_spark_context;
use doyen_tests::needs::Need;

async fn check_reports(spark: Need, context: Option<&str>) {
    let site = SparkServers::start(&spark.python(), 1, "").await;
    let api = &site.api;
    let folder = tempfile::tempdir().unwrap();
    if let Some(name) = context {
        let archive = folder.path().join("common.zip");
        let content = doyen_tests::wheel::zip(&[("a.txt".to_owned(), Vec::new())]);
        std::fs::write(&archive, content.unwrap()).unwrap();
        let archives = format!("{}#common", archive.display());
        let settings = [("spark.archives", archives.as_str())];
        let created = create_spark_context(api, name, &settings, SOON).await;
        created.unwrap();
        check_archive_of_context(api, name).await.unwrap();
    }
    check_background_processes(api, context).await.unwrap();
    check_left_files(api, context).await.unwrap();
    // It is slow, so only the heavy tests have it.
    if matches!(spark, Need::Spark) {
        check_kill(api, context).await.unwrap();
    }
    let jar = upload_jar(api, &site.job_api).await.unwrap();
    for jar in [None, Some(jar.as_str())] {
        check_remaining_threads(api, jar, context).await.unwrap();
    }
    site.stop(context.as_slice()).await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reported_in_own_context() {
    check_reports(Need::Spark, None).await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reported_in_shared_context() {
    check_reports(Need::Spark, SHARED).await;
}

#[needs(Spark4)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reported_on_spark_4() {
    check_reports(Need::Spark4, None).await;
}
