//! Applications in the JVM that a worker has started.

use super::support::{OnStandalone, SOON};
use crate::applications::output::Shell;
use doyen_tests::application_control::{
    check_class_stop, check_script_stop, check_supervision, logged,
};
use doyen_tests::application_losses::{check_left_files, check_remaining_threads};
use doyen_tests::applications::{check_class, check_script, end, run, submit, upload, upload_jar};
use doyen_tests::http::Call;
use doyen_tests::jvm::JobApi;
use doyen_tests::needs::Need;
use doyen_tests::program::find_doyen;
use doyen_tests::running::{Fault, send};
use doyen_tests::{procfs, wait};
use serde_json::json;
use std::path::Path;

async fn applications_run(python: &Path) {
    let job_api = JobApi::install(find_doyen(), python).unwrap();
    let site = OnStandalone::start(python, 1, "").await;
    let api = site.api();
    let jar = upload_jar(&api, &job_api).await.unwrap();
    let ended = check_class(&api, &jar, None).await.unwrap();
    ended.has(7, &["failures 9"]);
    check_script(&api, None).await.unwrap();
    let no_main = run(&api, &json!({"file": jar, "class": "apps.NoMain"})).await;
    no_main.unwrap().has(1, &["has no method main"]);
    let no_spark = json!({"file": upload(&api, "a.py", "print('no Spark')").await.unwrap()});
    run(&api, &no_spark).await.unwrap().has(0, &["no Spark"]);

    let endless = "import time, pyspark\nsc = pyspark.SparkContext()\n\
        print('counted', sc.range(3).count())\ntime.sleep(3600)";
    let endless = json!({"file": upload(&api, "a.py", endless).await.unwrap()});
    let job = submit(&api, &endless).await.unwrap();
    let counted = wait::until("the script counts", SOON, async || {
        let log = api.get(format!("/jobs/{job}/log")).await;
        let log = log.map_err(|error| format!("{error:#}"))?.text();
        log.contains("counted 3").then_some(()).ok_or(log)
    });
    counted.await.unwrap();
    api.call(Call::delete(format!("/jobs/{job}")))
        .await
        .unwrap();
    assert_eq!(end(&api, &job).await.unwrap().report["status"], "KILLED");

    let drivers = site.no_driver_is_left().await;
    let finished = drivers
        .iter()
        .filter(|driver| driver["state"] == "FINISHED");
    assert_eq!((drivers.len(), finished.count()), (5, 1), "{drivers:?}");
    site.stop().await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exit_code_decides_on_worker() {
    applications_run(&Need::Spark.python()).await;
}

#[needs(Spark4)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spark_4_on_a_worker() {
    applications_run(&Need::Spark4.python()).await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn output_is_exact_on_worker() {
    let job_api = JobApi::install(find_doyen(), &Need::Spark.python()).unwrap();
    let site = OnStandalone::start(&Need::Spark.python(), 1, "").await;
    let shell = Shell::of(&site.cluster, &[site.server]);
    shell.exports_are_exact(&job_api, "", 120_000).await;
    site.no_driver_is_left().await;
    site.stop().await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn losses_are_reported_on_worker() {
    let site = OnStandalone::start(&Need::Spark.python(), 1, "").await;
    let api = site.api();
    check_left_files(&api, None).await.unwrap();
    check_remaining_threads(&api, None, None).await.unwrap();
    site.no_driver_is_left().await;
    site.stop().await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn controls_work_on_a_worker() {
    let python = Need::Spark.python();
    let job_api = JobApi::install(find_doyen(), &python).unwrap();
    let site = OnStandalone::start(&python, 1, "").await;
    let api = site.api();
    check_script_stop(&api, None, Some(&python)).await.unwrap();
    check_class_stop(&api, &job_api).await.unwrap();
    check_supervision(&api, None).await.unwrap();

    let obeys = "import os, signal, sys, time\nsignal.signal(15, lambda *_: sys.exit(0))\n\
        print('pid', os.getpid(), 'waits')\ntime.sleep(3600)";
    let obeys = json!({
        "file": upload(&api, "a.py", obeys).await.unwrap(),
        "supervise": true, "conf": {"doyen.restart.max-restarts": "1"},
    });
    let job = submit(&api, &obeys).await.unwrap();
    let mut earlier = None;
    for (attempt, fault) in [(1, Fault::Kill), (2, Fault::Terminate)] {
        let log = logged(&api, &job, " waits\n", attempt).await.unwrap();
        let before = log.rsplit_once(" waits\n").unwrap().0;
        let script = before.rsplit(' ').next().unwrap().parse().unwrap();
        assert!(!earlier.replace(script).is_some_and(procfs::is_alive));
        send(procfs::parent(script).unwrap(), fault).unwrap();
    }
    assert_eq!(end(&api, &job).await.unwrap().report["status"], "ERROR");
    site.no_driver_is_left().await;
    site.stop().await;
}
