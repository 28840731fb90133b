//! An attempt includes its executors, in both deploy modes (rule E14).

use super::support::{OnStandalone, SOON, has, reports};
use doyen_tests::http::Call;
use doyen_tests::needs::Need;
use doyen_tests::running::{Fault, send};
use doyen_tests::services::proxy::{Proxy, Way};
use doyen_tests::{leftovers, procfs, wait, wheel};
use serde_json::{Value, json};
use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

const CONTEXT: &str = "stream";
const CLIENT_MODE: (&str, &str) = ("spark.submit.deployMode", "client");
const POLICY: (&str, &str) = ("doyen.restart.policy", "on-failure");
/// Its one task writes the number of its attempt until it is killed.
const JOB: &str = r#"
import time
from sparkjobserver.api import SparkJob


class Writes(SparkJob):
    def validate(self, context, runtime, config):
        return config.get("file")

    def run_job(self, context, runtime, path):
        attempt = runtime.attempt

        def write(line):
            with open(path, "a") as file:
                file.write(f"{line}\n")

        def task(_):
            while True:
                write(f"task {attempt}")
                time.sleep(0.05)

        write(f"begin {attempt} as {context.sparkContext._jsc.sc().appName()}")
        context.sparkContext.parallelize([0], 1).foreach(task)
"#;

fn jvm(site: &OnStandalone) -> u32 {
    let mut found = leftovers::of_folder(site.cluster.path());
    found.extend(leftovers::of_folder(site.folder.path()));
    let is_jvm = |command: &str| {
        command.contains("doyen.host.Main") || command.contains("worker.DriverWrapper")
    };
    found
        .iter()
        .find(|process| is_jvm(&process.command))
        .unwrap()
        .pid
}

/// Pauses the JVM, the driver and its keeper. A server on this host can still kill them, which a
/// lost host would not notice; so the JVM's connections stay open as long as the result lives.
fn silence_the_drivers_host(site: &OnStandalone) -> Vec<TcpStream> {
    let jvm = jvm(site);
    let mut paused = vec![jvm];
    for folder in [site.cluster.path(), site.folder.path()] {
        let verbs = ["driver", "keeper"].map(|verb| leftovers::with_verb(folder, verb));
        paused.extend(verbs.iter().flatten().map(|process| process.pid));
    }
    for pid in paused {
        send(pid, Fault::Stop).unwrap();
    }
    let connections = procfs::hold_connections(jvm).unwrap();
    assert!(connections.len() >= 2, "to the master and the executor");
    connections
}

async fn written(file: &Path, line: &str) -> String {
    let found = wait::until(line, SOON, async || {
        tokio::time::sleep(Duration::from_millis(250)).await;
        let text = fs::read_to_string(file).unwrap_or_default();
        let last = text.lines().last().unwrap_or_default().to_owned();
        text.contains(line).then_some(text).ok_or(last)
    });
    found.await.unwrap()
}

async fn warnings(site: &OnStandalone) -> Value {
    let config = site.api().get(format!("/contexts/{CONTEXT}/config")).await;
    config.unwrap().expect(&[200]).unwrap().json()["warnings"].take()
}

async fn executors_end_with_their_attempt(python: &Path, mode: &str) {
    let site = OnStandalone::start(python, 1, "").await;
    let api = site.api();
    let package = tempfile::tempdir().unwrap();
    fs::write(package.path().join("writes.py"), JOB).unwrap();
    let wheel = wheel::build(package.path(), "writes", "1.0").unwrap();
    api.upload_wheel("writes", wheel).await.unwrap();
    let lease = ("doyen.restart.lease", "20s");
    let settings = [("spark.submit.deployMode", mode), POLICY, lease];
    site.create(CONTEXT, &settings).await;
    let file = package.path().join("written");
    let input = json!({"file": file});
    let job = api.start_job(CONTEXT, "writes", "writes.Writes", &input);
    job.await.unwrap();
    written(&file, "task 1").await;

    let _first = silence_the_drivers_host(&site);
    let text = written(&file, "begin 2").await;
    assert!(text.contains("begin 2 as stream\n"), "the name has no tag");
    let text = written(&file, "task 2").await;
    let (_, later) = text.split_once("begin 2").unwrap();
    assert!(!later.contains("task 1"), "both attempts wrote");
    let overview = site.spark.master.overview().await.unwrap();
    assert_eq!(overview["activeapps"].as_array().unwrap().len(), 1);
    assert_eq!(overview["completedapps"][0]["state"], "KILLED");
    let warnings = warnings(&site).await;
    assert!(!warnings.to_string().contains("executors"), "{warnings}");

    let last_jvm = jvm(&site);
    let _second = silence_the_drivers_host(&site);
    let forced = Call::delete(format!("/contexts/{CONTEXT}?force=true"));
    api.call(forced).await.unwrap().expect(&[200]).unwrap();
    site.no_driver_is_left().await;
    let overview = site.spark.master.overview().await.unwrap();
    assert_eq!(overview["coresused"], 0, "{overview:#}");
    let killed = wait::until("the server kills the paused JVM", SOON, async || {
        let is_gone = !procfs::is_alive(last_jvm);
        is_gone.then_some(()).ok_or("it still runs".to_owned())
    });
    killed.await.unwrap();
    site.stop().await;
}

/// No task outlives its attempt.
#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_driver_in_client_mode() {
    executors_end_with_their_attempt(&Need::Spark.python(), "client").await;
}

/// No task outlives its attempt.
#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_driver_in_cluster_mode() {
    executors_end_with_their_attempt(&Need::Spark.python(), "cluster").await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unconfirmed_restart_warns() {
    let python = Need::Spark.python();
    let site = OnStandalone::start(&python, 1, "").await;
    let api = site.api();
    let nobody = Proxy::start(site.spark.master.rest_address()).await;
    let nobody = nobody.unwrap();
    nobody.set(Way::Cut);
    let port = nobody.address().port().to_string();
    let settings = [CLIENT_MODE, POLICY, ("spark.master.ui.port", &port)];
    site.create(CONTEXT, &settings).await;
    let first = jvm(&site);
    send(first, Fault::Kill).unwrap();
    reports(&api, CONTEXT, "attempt", "2").await;
    reports(&api, CONTEXT, "state", "RUNNING").await;
    assert!(!procfs::is_alive(first));
    let warning = "executors of an earlier attempt may still run: no master is active";
    has(&warnings(&site).await, warning);
    site.delete(CONTEXT).await;
    let log = api.get(format!("/contexts/{CONTEXT}/log")).await;
    let log = log.unwrap().text();
    assert!(log.contains(warning), "{log}");
    site.stop().await;
}
