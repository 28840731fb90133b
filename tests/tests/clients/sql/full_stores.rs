//! Queries on a site whose stores have little room.

use super::{SPARK_SOON, SqlServers};
use crate::doctor::Report;
use crate::headroom::until_shown;
use doyen_tests::needs::Need;
use doyen_tests::services::hdfs::{self, Hdfs};
use doyen_tests::wait;

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_move_to_binary_store() {
    let site = SqlServers::start(Need::Spark.python(), 1, "doyen.store-budget = 512k", &[]).await;
    let query = "select id, md5(string(id)) from range(200)";
    let first = site.run(query).await;
    let read = async |query| {
        site.read(&first, query)
            .await
            .expect(&[200])
            .unwrap()
            .json()
    };
    let before = (read("").await, read("offset=150&limit=7").await);
    assert_eq!(before.0["rows"][199][0], 199);
    assert_eq!(site.objects(&format!("rows-{first}")).len(), 0);
    for _ in 0..23 {
        site.run(query).await;
    }
    let moved = wait::until("the rows have moved", SPARK_SOON, async || {
        let metrics = site.api.get("/metrics").await.unwrap().text().to_string();
        let used = metrics
            .lines()
            .find_map(|line| line.strip_prefix("doyen_store_used_bytes{store=\"budget\"} "));
        let is_low = used.is_some_and(|bytes| bytes.parse::<u32>().unwrap() < 256 << 10);
        let has_objects = site.objects(&format!("rows-{first}")).len() == 2;
        (is_low && has_objects)
            .then_some(())
            .ok_or(format!("{used:?}"))
    });
    moved.await.unwrap();
    assert_eq!((read("").await, read("offset=150&limit=7").await), before);
    site.stop().await;
}

/// The failure names the cause, and the quota is free again.
#[needs(Heavy, Spark, Java)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exhausted_quota_fails_the_query() {
    let hdfs = Hdfs::start(hdfs::Options::default(), &mut |_| ())
        .await
        .unwrap();
    let extra = format!(
        "doyen.binary-store = hdfs\nspark.jobserver.binarydao.dir = \"{}/small\"",
        hdfs.url()
    );
    let site = SqlServers::start(Need::Spark.python(), 1, &extra, &[]).await;
    hdfs.admin(&["-setQuota", "25", "/small"]).await.unwrap();
    let id = site
        .submit("select repeat(md5(string(id)), 30) from range(50000)")
        .await;
    until_shown(
        &site.api,
        &format!("/jobs/{id}/log"),
        "NSQuotaExceededException",
    )
    .await;
    let job = site.api.wait_job(&id, "ERROR", SPARK_SOON).await.unwrap();
    assert!(
        job["result"]["message"]
            .to_string()
            .contains("raise the quota"),
        "{job:#}"
    );
    site.run("select repeat(md5(string(id)), 30) from range(3000)")
        .await;
    hdfs.admin(&["-setQuota", "5", "/small"]).await.unwrap();
    Report::of(&site.cluster, &[], &[]).has("headroom", "warn", "quota of 5 names");
    hdfs.admin(&["-setSpaceQuota", "100m", "/small"])
        .await
        .unwrap();
    Report::of(&site.cluster, &[], &[]).has("headroom", "warn", "needs a whole block");
    site.stop().await;
}
