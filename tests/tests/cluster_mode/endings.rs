//! JVM and driver end with each other, and the cluster manager proves it (rules M2 and M3).

use super::support::{OnStandalone, PYTHON_COUNT, drivers, has, reports};
use doyen_tests::certificates::Authority;
use doyen_tests::fixtures::{example_wheel, start_zookeeper};
use doyen_tests::jvm::{EXAMPLES, JobApi};
use doyen_tests::needs::Need;
use doyen_tests::procfs;
use doyen_tests::program::find_doyen;
use doyen_tests::running::{Fault, send};
use std::path::Path;

/// With ZooKeeper the driver has a data directory of its own, so no lock file proves anything.
fn on_zookeeper(servers: &str) -> String {
    format!(
        "doyen.store = zookeeper\nspark.jobserver.zookeeperdao.connection-string = \"{servers}\"\n\
         doyen.binaries-dir = ${{doyen.data-dir}}\n"
    )
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_killed_process_ends_context() {
    let python = Need::Spark.python();
    let zookeeper = start_zookeeper().await;
    let site = OnStandalone::start(&python, 1, &on_zookeeper(&zookeeper.connection_string())).await;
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
    assert!(!procfs::is_alive(processes.driver));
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

/// Servers that admit only drivers with a certificate, which must therefore be shipped.
fn with_certificates(folder: &Path) -> String {
    let authority = Authority::new(folder, "ca").unwrap();
    let own = authority
        .issue("doyen")
        .unwrap()
        .settings("doyen.cluster-tls");
    let ca = authority.ca_file();
    format!("{own}doyen.cluster-tls {{ mode = required, ca-file = {ca:?} }}\n")
}

async fn restarts(python: &Path) {
    let jar = JobApi::install(find_doyen(), python)
        .unwrap()
        .jar(EXAMPLES)
        .unwrap();
    let zookeeper = start_zookeeper().await;
    let certificates = tempfile::tempdir().unwrap();
    let extra = on_zookeeper(&zookeeper.connection_string());
    let site = OnStandalone::start(
        python,
        1,
        &(extra + &with_certificates(certificates.path())),
    )
    .await;
    let api = site.api();
    api.upload_jar("examples", jar).await.unwrap();
    api.upload_wheel("wheel", example_wheel().unwrap())
        .await
        .unwrap();
    let settings = [
        ("spark.driver.supervise", "true"),
        ("doyen.restart.lease", "20s"),
    ];
    site.create("supervised", &settings).await;
    let id = site.context("supervised").await["id"].clone();
    let first = site.processes();
    let shipped = site.folder.path().display();
    let command = procfs::command_line(first.driver);
    assert!(
        command.contains(&format!("doyen.cluster-tls.key-file=\"{shipped}")),
        "{command}"
    );
    let members = api.cluster().await.unwrap().members;
    assert!(
        members.iter().any(|member| member.role == "driver"),
        "{members:?}"
    );

    // The keeper ends the JVM when the lease of its paused driver expires.
    send(first.driver, Fault::Stop).unwrap();
    reports(&api, "supervised", "attempt", "2").await;
    assert!(!procfs::is_alive(first.jvm));
    reports(&api, "supervised", "state", "RUNNING").await;
    send(site.processes().sidecar, Fault::Kill).unwrap();
    reports(&api, "supervised", "attempt", "3").await;
    let report = reports(&api, "supervised", "state", "RUNNING").await;
    assert_eq!(report["id"], id);
    site.counts_words("supervised", "examples", "examples.WordCount")
        .await;
    site.counts_words("supervised", "wheel", PYTHON_COUNT).await;

    site.delete("supervised").await;
    assert_eq!(site.no_driver_is_left().await.len(), 3);
    let log = api.get("/contexts/supervised/log").await.unwrap().text();
    // The JVM's own output, from a worker that has removed the driver's files.
    assert!(log.contains("Setting Spark log level"), "{log}");
    site.stop().await;
}

#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_doyen_restarts_supervised_context() {
    restarts(&Need::Spark.python()).await;
}

#[needs(Spark4, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn supervision_on_spark_4() {
    restarts(&Need::Spark4.python()).await;
}
