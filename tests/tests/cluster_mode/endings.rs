//! JVM and driver end with each other, and the cluster manager proves it (rules M2 and M3).

use super::support::{Site, drivers, has, python_if_full, reports, zookeeper};
use doyen_tests::jvm::{EXAMPLES, JobApi};
use doyen_tests::program::find_doyen;
use doyen_tests::running::{Fault, send};

/// With ZooKeeper the driver has a data directory of its own, so no lock file proves anything.
fn on_zookeeper(servers: &str) -> String {
    format!(
        "doyen.store = zookeeper\nspark.jobserver.zookeeperdao.connection-string = \"{servers}\"\n\
         doyen.binaries-dir = ${{doyen.data-dir}}\n"
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whichever_process_is_killed_the_others_end_and_the_context_says_why() {
    let Some(python) = python_if_full() else {
        return;
    };
    let zookeeper = zookeeper().await;
    let site = Site::start(&python, 1, &on_zookeeper(&zookeeper.connection_string())).await;
    let api = site.api();

    site.create("driver", &[]).await;
    let processes = site.processes();
    // A paused JVM cannot end itself.
    send(processes.jvm, Fault::Stop).unwrap();
    send(processes.driver, Fault::Kill).unwrap();
    let report = reports(&api, "driver", "state", "KILLED").await;
    has(&report["error"], "FAILED on worker-");
    site.no_driver_is_left().await;

    site.create("jvm", &[]).await;
    let processes = site.processes();
    send(processes.driver, Fault::Stop).unwrap();
    send(processes.jvm, Fault::Kill).unwrap();
    reports(&api, "jvm", "state", "KILLED").await;
    assert!(!doyen_tests::procfs::is_alive(processes.driver));
    site.no_driver_is_left().await;

    site.create("outside", &[]).await;
    let listed = drivers(&site.spark.master, 1).await;
    let id = listed[0]["id"].as_str().unwrap();
    site.spark.master.kill_driver(id).await.unwrap();
    let report = reports(&api, "outside", "state", "KILLED").await;
    has(&report["error"], "Spark");
    assert_eq!(site.no_driver_is_left().await.len(), 3);
    let files = std::fs::read_dir(site.folder.path()).unwrap().flatten();
    let names: Vec<_> = files.map(|file| file.file_name()).collect();
    assert!(!format!("{names:?}").contains("doyen-"), "{names:?}");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doyen_and_not_spark_restarts_a_supervised_context_with_scala_jobs() {
    let Some(python) = python_if_full() else {
        return;
    };
    let jar = JobApi::install(find_doyen(), &python)
        .unwrap()
        .jar(EXAMPLES)
        .unwrap();
    let zookeeper = zookeeper().await;
    let site = Site::start(&python, 1, &on_zookeeper(&zookeeper.connection_string())).await;
    let api = site.api();
    api.upload_jar("examples", jar).await.unwrap();
    site.create("supervised", &[("spark.driver.supervise", "true")])
        .await;
    let id = site.context("supervised").await["id"].clone();
    let first = drivers(&site.spark.master, 1).await;

    send(site.processes().sidecar, Fault::Kill).unwrap();
    reports(&api, "supervised", "attempt", "2").await;
    let report = reports(&api, "supervised", "state", "RUNNING").await;
    assert_eq!(report["id"], id);
    site.counts_words("supervised", "examples", "examples.WordCount")
        .await;
    let second = drivers(&site.spark.master, 1).await;
    assert_ne!(first[0]["mainclass"], second[0]["mainclass"]);

    site.delete("supervised").await;
    assert_eq!(site.no_driver_is_left().await.len(), 2);
    site.stop().await;
}
