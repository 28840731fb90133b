//! A new upload of a jar takes effect in a running context, on driver and executors.

use super::support::{Context, SPARK_SOON, Spark, has};
use doyen_tests::hosts::Host;
use doyen_tests::jvm::Classes;
use doyen_tests::services::spark::Standalone;
use doyen_tests::wheel;
use serde_json::json;

const VERSIONED: &str = "tests/jobs/Versioned.scala";

/// Uploads the jar with another text in one of its classes; returns that text.
async fn upload(context: &Context, name: &str, classes: &Classes, version: usize) -> String {
    let old = b"version-000";
    let new = format!("version-{version:03}");
    let mut classes = classes.clone();
    for (_, bytes) in &mut classes {
        if let Some(at) = bytes.windows(old.len()).position(|window| window == old) {
            bytes[at..at + old.len()].copy_from_slice(new.as_bytes());
        }
    }
    let jar = wheel::zip(&classes).unwrap();
    context.api.upload_jar(name, jar).await.unwrap();
    new
}

async fn uploads_take_effect(spark: &Spark, context: &Context) {
    let classes = spark.job_api.compile(VERSIONED).unwrap();
    let everywhere = async |cp| {
        context
            .result(cp, "versioned.Everywhere", json!({"sql": true}))
            .await
    };
    let folder = tempfile::tempdir().unwrap();
    let until = |name: &str| json!({"until": folder.path().join(name)});
    let release = |name: &str| std::fs::write(folder.path().join(name), "").unwrap();
    let first = upload(context, "app", &classes, 1).await;
    assert_eq!(everywhere("app").await, json!([first]));
    context.result("app", "versioned.Keeps", json!({})).await;

    // A job that runs keeps its own version, and no job gets the old one in silence.
    let neighbour = context
        .start("trials", "trials.Waits", until("neighbour"))
        .await;
    let lasting = context
        .start("app", "versioned.Lasts", until("lasting"))
        .await;
    let second = upload(context, "app", &classes, 2).await;
    let words = format!(
        "job {lasting} still runs with the old classes: wait until it ends, or restart the context"
    );
    context
        .refuses("app", "versioned.Everywhere", 400, &words)
        .await;
    release("lasting");
    assert_eq!(context.end(&lasting).await["result"], json!(first));

    assert_eq!(everywhere("app").await, json!([second]));
    let read = |name: &str| json!({"read": name});
    assert_eq!(
        context
            .result("app", "versioned.Keeps", read("doubled"))
            .await,
        json!([3])
    );
    let error = context
        .error("app", "versioned.Keeps", read("stamps"))
        .await;
    has(&error["message"], "a new upload of app has replaced");

    // The same classes under another name are another version too.
    let third = upload(context, "app-3", &classes, 3).await;
    assert_eq!(everywhere("app-3").await, json!([third]));
    assert_eq!(everywhere("app").await, json!([second]));
    release("neighbour");
    assert_eq!(context.end(&neighbour).await["status"], "FINISHED");
}

async fn locally(spark: Spark, serializer: &str) {
    let cluster = spark.server().await;
    let serializer = format!("org.apache.spark.serializer.{serializer}Serializer");
    let context = Context::create(&cluster, "local", &[("spark.serializer", &serializer)]).await;
    uploads_take_effect(&spark, &context).await;
    context.stop(cluster).await;
}

/// The examples of all three languages run there too, while the oldest server is killed.
async fn on_a_standalone_cluster(spark: Spark) {
    let folder = tempfile::tempdir().unwrap();
    let standalone = Standalone::start(&spark.python, &Host::local(), folder.path()).await;
    let standalone = standalone.unwrap();
    let mut cluster = spark.start(spark.options(2)).await;
    let settings = [
        ("spark.master", standalone.address()),
        ("spark.driver.host", "127.0.0.1"),
        ("spark.executor.memory", "600m"),
    ];
    let mut context = Context::create(&cluster, "standalone", &settings).await;
    uploads_take_effect(&spark, &context).await;

    let victim = cluster.holder().await.unwrap();
    context.api = cluster.api(1 - victim);
    let input = json!({"input": {"strings": ["a b", "b"]}, "seconds": 5});
    let long = context
        .start("examples", "examples.LongJob", input.clone())
        .await;
    let mut counting = Vec::new();
    for (cp, class) in [
        ("examples", "examples.WordCount"),
        ("examples", "examples.JavaWordCount"),
        ("wheel", "example_jobs.word_count.WordCountSparkSessionJob"),
    ] {
        counting.push(context.start(cp, class, input.clone()).await);
    }
    cluster.kill(victim).await.unwrap();
    for job in counting {
        let report = context.api.wait_job(&job, "FINISHED", SPARK_SOON).await;
        assert_eq!(report.unwrap()["result"], json!({"a": 1, "b": 2}));
    }
    assert_eq!(context.end(&long).await["result"], json!({"seconds": 5}));
    cluster.start_server(victim).unwrap();
    cluster.wait_up(&[0, 1]).await.unwrap();
    context.stop(cluster).await;
}

#[needs(Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_a_local_master_and_kryo() {
    locally(Spark::three(), "Kryo").await;
}

#[needs(Spark4, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_master_on_spark_4() {
    locally(Spark::four(), "Java").await;
}

#[needs(Spark, Jdk, Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn standalone_cluster_with_killed_server() {
    on_a_standalone_cluster(Spark::three()).await;
}

#[needs(Spark4, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn standalone_cluster_on_spark_4() {
    on_a_standalone_cluster(Spark::four()).await;
}

#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_leak_over_300_uploads() {
    let spark = Spark::three();
    let cluster = spark.server().await;
    let context = Context::create(&cluster, "uploads", &[]).await;
    let classes = spark.job_api.compile(VERSIONED).unwrap();
    let mut footprints = Vec::new();
    for version in 1..=300 {
        let text = upload(&context, "app", &classes, version).await;
        let seen = context
            .api
            .run_job("uploads", "app", "versioned.Everywhere", &json!({}))
            .await;
        assert_eq!(seen.unwrap(), json!([text]));
        if version % 50 == 0 {
            let footprint = context
                .result("trials", "trials.Footprint", json!({}))
                .await;
            footprints.push([0, 1].map(|at| footprint[at].as_u64().unwrap()));
        }
    }
    eprintln!("metaspace and threads after each 50 uploads: {footprints:?}");
    let [
        ..,
        [metaspace, threads],
        _,
        _,
        [last_metaspace, last_threads],
    ] = footprints[..]
    else {
        panic!("{footprints:?}");
    };
    assert!(
        last_metaspace < metaspace + metaspace / 20,
        "{footprints:?}"
    );
    assert!(last_threads < threads + 20, "{footprints:?}");
    context.stop(cluster).await;
}
