//! Progress and named objects, on real Spark.

use super::{get, open_gate};
use doyen_tests::api::Api;
use doyen_tests::fixtures::{CONTEXT, cluster_with, create_spark_context, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::wait;
use serde_json::{Value, json};
use std::time::Duration;

const SPARK_SOON: Duration = Duration::from_secs(300);

const JOBS: &str = r#"
import os
import time

from sparkjobserver.api import SparkJob


class Job(SparkJob):
    def validate(self, context, runtime, config):
        return config.get_string("gate", "")


class Stages(Job):
    def run_job(self, context, runtime, gate):
        def last_waits(number):
            while number == 2 and not os.path.exists(gate):
                time.sleep(0.1)
            return number

        print("counting")
        spark = context.sparkContext
        counts = spark.parallelize(range(4), 2).map(lambda n: (n, 1)).reduceByKey(max, 2)
        counts.count()
        counts.count()  # Spark skips its first stage.
        return spark.parallelize(range(3), 3).map(last_waits).sum()


class Names(Job):
    def run_job(self, context, runtime, gate):
        for name in ["a/b é", "kept"]:
            runtime.namedObjects.get_or_else_create(name, lambda: context.range(len(name)))


class Looks(Job):
    def run_job(self, context, runtime, gate):
        return [runtime.namedObjects.get_names(), context.range(5).storageLevel.useMemory]
"#;

async fn run(api: &Api, class: &str) -> Value {
    let job = api.start_job(CONTEXT, "seen", class, &json!({})).await;
    let report = api.wait_job(&job.unwrap(), "FINISHED", SPARK_SOON).await;
    report.unwrap()["result"].clone()
}

async fn wait_listed(api: &Api, names: &[&str]) {
    let object = |name| json!({"name": name, "type": "NamedDataFrame"});
    let list: Vec<Value> = names.iter().map(object).collect();
    let expected = json!({"objects": list, "total": names.len()});
    let listed = wait::until("the objects are listed", SPARK_SOON, async || {
        let found = get(api, format!("/contexts/{CONTEXT}/objects"))
            .await
            .json();
        (found == expected).then_some(()).ok_or(found.to_string())
    });
    listed.await.unwrap();
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn progress_and_named_objects() {
    let cluster = cluster_with(2, "spark.context-settings.context-init-timeout = 300s").await;
    let api = cluster.api(0);
    let other = cluster.api(1);
    let upload = Call::post("/binaries/seen", JOBS).header("content-type", "text/x-python");
    api.call(upload).await.unwrap().expect(&[201]).unwrap();
    let created = create_spark_context(&api, CONTEXT, &[], SPARK_SOON).await;
    created.unwrap();

    let config = json!({"gate": cluster.path().join("gate-a")});
    let job = api.start_job(CONTEXT, "seen", "seen.Stages", &config).await;
    let job = job.unwrap();
    let expected = json!({
        "stages": {"total": 4, "active": 1, "completed": 3, "failed": 0},
        "tasks": {"total": 9, "active": 1, "completed": 8, "failed": 0},
    });
    let waits = wait::until("the last task waits", SPARK_SOON, async || {
        let report = other
            .job(&job)
            .await
            .map_err(|error| format!("{error:#}"))?;
        assert_ne!(report["status"], "ERROR", "{report}");
        (report["progress"] == expected)
            .then_some(())
            .ok_or(report.to_string())
    });
    waits.await.unwrap();
    open_gate(&cluster, "a");
    let report = other.wait_job(&job, "FINISHED", SPARK_SOON).await.unwrap();
    assert_eq!(report.get("progress"), None);
    let log = get(&other, format!("/jobs/{job}/log?follow=true"))
        .await
        .text();
    assert!(log.contains("counting\n"), "{log}");

    wait_listed(&other, &[]).await;
    run(&api, "seen.Names").await;
    wait_listed(&other, &["a/b é", "kept"]).await;
    assert_eq!(
        run(&api, "seen.Looks").await,
        json!([["a/b é", "kept"], true])
    );
    let drop = Call::delete(format!("/contexts/{CONTEXT}/objects/a%2Fb%20%C3%A9"));
    let dropped = other.call(drop.clone()).await.unwrap();
    dropped.expect(&[200, 202]).unwrap();
    wait_listed(&other, &["kept"]).await;
    assert_eq!(run(&api, "seen.Looks").await, json!([["kept"], false]));
    assert_eq!(other.call(drop).await.unwrap().status, 404);

    api.delete_context(CONTEXT).await.unwrap();
    wait_listed(&other, &[]).await;
    let log = format!("/contexts/{CONTEXT}/log?follow=true");
    let log = get(&other, log).await.text();
    assert!(log.contains("WARN"), "Spark's own lines are missing: {log}");
    stop_clean(cluster, &[]).await;
}
