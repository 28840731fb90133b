//! A server with the job API, and contexts in it.

use doyen_tests::api::{Api, Query};
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Builder, Fixture, create_spark_context, example_wheel, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::jvm::{EXAMPLES, JobApi};
use doyen_tests::needs::Need;
use doyen_tests::program::find_doyen;
use doyen_tests::wait;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A JVM and a Spark session on the busiest machine.
pub(super) const SPARK_SOON: Duration = Duration::from_secs(300);
pub(super) const TRIALS: &str = "tests/jobs/Trials.scala";

/// A Spark to test on.
pub(super) struct Spark {
    pub(super) python: PathBuf,
    pub(super) job_api: JobApi,
}

impl Spark {
    pub(super) fn three() -> Self {
        Self::of(Need::Spark.python())
    }

    pub(super) fn four() -> Self {
        Self::of(Need::Spark4.python())
    }

    fn of(python: PathBuf) -> Self {
        let job_api = JobApi::install(find_doyen(), &python).unwrap();
        Self { python, job_api }
    }

    pub(super) fn options(&self, servers: usize) -> Builder {
        let builder = Fixture::servers(servers).python(&self.python);
        // Short-lived JVMs take half the processor time with the first tier of the compiler alone.
        let quick = "\"-XX:TieredStopAtLevel=1 -XX:+UseSerialGC\"";
        builder.settings(format!(
            "spark.context-settings {{\n  context-init-timeout = {}s\n  \
             spark.sql.shuffle.partitions = 2\n  spark.driver.extraJavaOptions = {quick}\n  \
             spark.executor.extraJavaOptions = {quick}\n}}\n",
            SPARK_SOON.as_secs()
        ))
    }

    /// One server with the jars `examples` and `trials` and the wheel `wheel`.
    pub(super) async fn server(&self) -> Fixture {
        self.start(self.options(1)).await
    }

    pub(super) async fn start(&self, builder: Builder) -> Fixture {
        let jars = [("examples", EXAMPLES), ("trials", TRIALS)];
        let jars = jars.map(|(name, sources)| (name, self.job_api.jar(sources).unwrap()));
        let cluster = builder.start().await;
        let api = cluster.api(0);
        for (name, jar) in jars {
            api.upload_jar(name, jar).await.unwrap();
        }
        api.upload_wheel("wheel", example_wheel().unwrap())
            .await
            .unwrap();
        cluster
    }
}

/// A context that runs.
pub(super) struct Context {
    pub(super) api: Api,
    pub(super) name: String,
    logs: PathBuf,
}

impl Context {
    pub(super) async fn create(cluster: &Cluster, name: &str, settings: Query<'_>) -> Self {
        let api = cluster.api(0);
        create_spark_context(&api, name, settings, SPARK_SOON)
            .await
            .unwrap();
        let report = api.get(format!("/contexts/{name}")).await.unwrap().json();
        let folder = cluster.data_dir().join("drivers");
        Self {
            logs: folder.join(report["id"].as_str().unwrap()).join("jobs"),
            name: name.to_owned(),
            api,
        }
    }

    pub(super) async fn start(&self, cp: &str, class: &str, config: Value) -> String {
        self.api
            .start_job(&self.name, cp, class, &config)
            .await
            .unwrap()
    }

    /// The status of the request, and the job's final report or else the request's answer.
    pub(super) async fn outcome(&self, cp: &str, class: &str, config: Value) -> (u16, Value) {
        let query = [("cp", cp), ("mainClass", class), ("context", &self.name)];
        let reply = self.api.submit(&query, &config).await.unwrap();
        match reply.status {
            202 => (202, self.end(reply.json()["jobId"].as_str().unwrap()).await),
            status => (status, reply.json()),
        }
    }

    pub(super) async fn end(&self, job: &str) -> Value {
        let ended = wait::until("the job ends", SPARK_SOON, async || {
            let report = self
                .api
                .job(job)
                .await
                .map_err(|error| format!("{error:#}"))?;
            match report["status"].as_str() {
                Some("FINISHED" | "ERROR" | "KILLED") => Ok(report),
                _ => Err(report.to_string()),
            }
        });
        ended.await.unwrap()
    }

    /// The result of a job that must finish.
    pub(super) async fn result(&self, cp: &str, class: &str, config: Value) -> Value {
        let (_, report) = self.outcome(cp, class, config).await;
        assert_eq!(report["status"], "FINISHED", "{class}: {report:#}");
        report["result"].clone()
    }

    /// The error of a job that must start and then fail.
    pub(super) async fn error(&self, cp: &str, class: &str, config: Value) -> Value {
        let (status, report) = self.outcome(cp, class, config).await;
        assert_eq!(
            (status, &report["status"]),
            (202, &json!("ERROR")),
            "{class}: {report:#}"
        );
        report["result"].clone()
    }

    /// A job that must be refused with this status and these words.
    pub(super) async fn refuses(&self, cp: &str, class: &str, status: u16, words: &str) {
        let (found, answer) = self.outcome(cp, class, json!({})).await;
        assert_eq!(found, status, "{class}: {answer:#}");
        has(&answer, words);
    }

    pub(super) fn log(&self, job: &str) -> String {
        std::fs::read_to_string(self.logs.join(format!("{job}.log"))).unwrap_or_default()
    }

    pub(super) async fn wait_for_log(&self, job: &str, words: &str) {
        let logged = wait::until(words, SPARK_SOON, async || match self.log(job) {
            log if log.contains(words) => Ok(()),
            log => Err(log),
        });
        logged.await.unwrap();
    }

    /// Kills a job that must end; returns the step of the kill that ended it.
    pub(super) async fn kill(&self, job: &str) -> String {
        self.api
            .call(Call::delete(format!("/jobs/{job}")))
            .await
            .unwrap();
        let report = self.end(job).await;
        assert_eq!(report["status"], "KILLED", "{report:#}");
        report["result"]["stack"].as_str().unwrap().to_owned()
    }

    pub(super) async fn config(&self) -> Value {
        let path = format!("/contexts/{}/config", self.name);
        self.api
            .get(path)
            .await
            .unwrap()
            .expect(&[200])
            .unwrap()
            .json()
    }

    pub(super) async fn delete(self) {
        self.api
            .delete_context(&self.name)
            .await
            .unwrap()
            .expect(&[200, 202])
            .unwrap();
        let ended = self.api.wait_context(&self.name, &["FINISHED"], SPARK_SOON);
        ended.await.unwrap();
    }

    /// Ends the last context and the cluster, and checks that no process is left.
    pub(super) async fn stop(self, cluster: Fixture) {
        self.delete().await;
        stop_clean(cluster, &[]).await;
    }
}

#[track_caller]
pub(super) fn has(value: &Value, words: &str) {
    assert!(
        value.to_string().contains(words),
        "no `{words}` in {value:#}"
    );
}

pub(super) fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}
