//! A user who is locked to cluster mode cannot reach the server's files by Spark's settings.

use super::THROUGH_SERVERS;
use doyen_tests::fixtures::{cluster_with, stop_clean};

#[tokio::test]
async fn request_cannot_steer_the_submission() {
    // Without Spark, a request that is accepted fails at its launch.
    let site = format!(
        "{THROUGH_SERVERS}doyen.locks.default.fixed {{ \"spark.submit.deployMode\" = cluster }}\n\
         doyen.cluster-mode.allowed-settings = [\"spark.myapp.\", \"s3a://bucket\"]\n\
         spark.context-settings.spark.home = /nowhere\n"
    );
    let cluster = cluster_with(1, &site).await;
    let api = cluster.api(0);
    for setting in [
        ("spark.files", "/etc/doyen/password"),
        ("spark.jars", "hdfs:///a.jar,file:///etc/doyen/password"),
        ("passthrough.spark.yarn.dist.files", "/etc/doyen/password"),
        (
            "spark.kubernetes.authenticate.submission.oauthTokenFile",
            "/etc/doyen/password",
        ),
        ("spark.files", "s3a://bucket-of-doyen/*"),
        ("spark.files", "hdfs://127.0.0.1:1/a"),
        ("hadoop.fs.hdfs.impl", "org.example.Own"),
        ("spark.master", "k8s://http://127.0.0.1:1"),
        ("spark.app.name", "${env:HOME}"),
        ("spark.home", "/tmp"),
        ("doyen.jvm-dir", "/tmp"),
    ] {
        let refused = api.create_context("etl", &[setting]).await.unwrap();
        assert_eq!(refused.code(), "setting-locked", "{}", refused.brief());
        assert!(refused.text().contains(setting.0), "{}", refused.brief());
    }
    let tags = [("spark.yarn.tags", "etl, DOYEN_0_0_0_0")];
    let refused = api.create_context("etl", &tags).await.unwrap();
    assert!(refused.text().contains("Doyen's own"), "{}", refused.text());
    let harmless = [
        ("spark.yarn.tags", "etl,doyen_team"),
        ("spark.log.level", "WARN"),
        ("spark.pyspark.python", "python3"),
        ("memory-per-node", "1g"),
        ("spark.sql.shuffle.partitions", "4"),
        ("spark.jars", "hdfs:///a.jar, s3a://bucket/b.jar"),
        ("spark.myapp.table", "orders"),
        ("spark.submit.deployMode", "cluster"),
    ];
    let launched = api.create_context("etl", &harmless).await.unwrap();
    assert!(launched.text().contains("/nowhere"), "{}", launched.text());
    stop_clean(cluster, &[]).await;
}
