//! Servers in cluster mode with a standalone master and its worker.

use doyen_tests::api::{Api, Query};
use doyen_tests::fixtures::{Builder, Fixture, create_spark_context, stop_clean};
use doyen_tests::hosts::Host;
use doyen_tests::services::spark::{Master, Ports, Standalone};
use doyen_tests::{leftovers, procfs, wait};
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;

/// Two JVMs, one after the other, on the busiest machine. It is less than `driver-lost-after`, so a
/// context that ends within it has ended by proof.
pub(super) const SOON: Duration = Duration::from_secs(240);
pub(super) const PYTHON_COUNT: &str = "example_jobs.word_count.WordCountSparkSessionJob";

pub(super) struct OnStandalone {
    pub(super) cluster: Fixture,
    pub(super) spark: Standalone,
    /// The worker's.
    pub(super) folder: TempDir,
    /// The server that is asked.
    pub(super) server: usize,
}

/// Those of the one context that runs.
pub(super) struct Processes {
    pub(super) jvm: u32,
    pub(super) sidecar: u32,
    pub(super) driver: u32,
}

/// Servers whose contexts run on these masters, with their files in `folder`.
pub(crate) fn options(
    python: &Path,
    servers: usize,
    url: &str,
    ports: Ports,
    folder: &Path,
) -> Builder {
    let quick = "\"-XX:TieredStopAtLevel=1 -XX:+UseSerialGC\"";
    Fixture::servers(servers).python(python).settings(format!(
        "spark {{ master = \"{url}\", submit.deployMode = cluster }}\n{}\
         doyen.cluster-mode.work-dir = {folder:?}\n\
         spark.context-settings {{\n  forked-jvm-init-timeout = {soon}s\n  \
         context-init-timeout = {soon}s\n  num-cpu-cores = 1\n  \
         spark.sql.shuffle.partitions = 2\n  spark.driver.memory = 600m\n  \
         spark.driver.extraJavaOptions = {quick}\n  spark.executor.extraJavaOptions = {quick}\n}}\n",
        ports.settings(),
        soon = SOON.as_secs()
    ))
}

impl OnStandalone {
    pub(super) async fn start(python: &Path, servers: usize, extra: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let spark = Standalone::start(python, &Host::local(), folder.path()).await;
        let spark = spark.unwrap();
        let url = spark.address();
        let ports = spark.master.ports;
        let builder = options(python, servers, url, ports, folder.path()).settings(extra);
        Self {
            cluster: builder.start().await,
            spark,
            folder,
            server: 0,
        }
    }

    pub(super) fn api(&self) -> Api {
        self.cluster.api(self.server)
    }

    pub(super) async fn create(&self, name: &str, settings: Query<'_>) {
        create_spark_context(&self.api(), name, settings, SOON)
            .await
            .unwrap();
    }

    pub(super) async fn context(&self, name: &str) -> Value {
        self.api()
            .get(format!("/contexts/{name}"))
            .await
            .unwrap()
            .json()
    }

    pub(super) async fn counts_words(&self, context: &str, binary: &str, class: &str) {
        counts_words(&self.api(), context, binary, class).await;
    }

    pub(super) async fn delete(&self, name: &str) {
        let api = self.api();
        api.delete_context(name)
            .await
            .unwrap()
            .expect(&[200, 202])
            .unwrap();
        api.wait_context(name, &["FINISHED", "ERROR"], SOON)
            .await
            .unwrap();
    }

    pub(super) fn processes(&self) -> Processes {
        let drivers = leftovers::with_verb(self.folder.path(), "driver");
        assert_eq!(drivers.len(), 1, "{drivers:?}");
        let sidecar = procfs::parent(drivers[0].pid).unwrap();
        Processes {
            jvm: procfs::parent(sidecar).unwrap(),
            sidecar,
            driver: drivers[0].pid,
        }
    }

    /// Neither at the master nor on the worker. Returns those that the master has seen end.
    pub(super) async fn no_driver_is_left(&self) -> Vec<Value> {
        drivers(&self.spark.master, 0).await;
        let daemons = [
            self.spark.master.process.pid(),
            self.spark.worker.process.pid(),
        ];
        let gone = wait::until("no process is left", SOON, async || {
            let mut left = leftovers::of_folder(self.folder.path());
            left.retain(|process| !daemons.contains(&process.pid));
            left.is_empty().then_some(()).ok_or(format!("{left:?}"))
        });
        gone.await.unwrap();
        let overview = self.spark.master.overview().await.unwrap();
        overview["completeddrivers"].as_array().unwrap().clone()
    }

    pub(super) async fn stop(self) {
        stop_clean(self.cluster, &[]).await;
    }
}

pub(super) async fn counts_words(api: &Api, context: &str, binary: &str, class: &str) {
    let input = json!({"input": {"strings": ["a b", "b"]}});
    let job = api.start_job(context, binary, class, &input).await.unwrap();
    let report = api.wait_job(&job, "FINISHED", SOON).await.unwrap();
    assert_eq!(report["result"], json!({"a": 1, "b": 2}), "{class}");
}

/// Waits until a master has so many drivers that wait or run.
pub(super) async fn drivers(master: &Master, count: usize) -> Vec<Value> {
    let what = format!("{count} drivers");
    let listed = wait::until(&what, SOON, async || {
        tokio::time::sleep(Duration::from_millis(250)).await;
        let overview = master
            .overview()
            .await
            .map_err(|error| format!("{error:#}"))?;
        let active = overview["activedrivers"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        let is_known = overview["status"] == "ALIVE" && active.len() == count;
        is_known.then_some(active).ok_or(overview.to_string())
    });
    listed.await.unwrap()
}

/// Waits until a field of a context's report has these words; returns the report.
pub(super) async fn reports(api: &Api, name: &str, field: &str, words: &str) -> Value {
    let what = format!("{field} of {name} has `{words}`");
    let reported = wait::until(&what, SOON, async || {
        tokio::time::sleep(Duration::from_millis(250)).await;
        let reply = api.get(format!("/contexts/{name}")).await;
        let report = reply.map_err(|error| format!("{error:#}"))?.json();
        match report[field].to_string().contains(words) {
            true => Ok(report),
            false => Err(report.to_string()),
        }
    });
    reported.await.unwrap()
}

#[track_caller]
pub(super) fn has(value: &Value, words: &str) {
    assert!(
        value.to_string().contains(words),
        "no `{words}` in {value:#}"
    );
}
