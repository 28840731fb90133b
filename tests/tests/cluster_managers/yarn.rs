//! Drivers in containers of a real ResourceManager and NodeManager.

mod acls;
mod kerberos;

use super::{
    SECRET, SPARK_SOON, assert_refused, begin_creation, lose_next_answer, options, wait_for_report,
};
use doyen_tests::api::Api;
use doyen_tests::fixtures::{Builder, Fixture, create_spark_context, example_wheel};
use doyen_tests::jvm::{JobApi, SCALA_EXAMPLES};
use doyen_tests::needs::Need;
use doyen_tests::program::find_doyen;
use doyen_tests::running::{Fault, send};
use doyen_tests::services::yarn::{self, Yarn};
use doyen_tests::{applications, wait};
use serde_json::{Value, json};
use std::time::Duration;
use tempfile::TempDir;

const QUICK_JVM: &str = "\"-XX:TieredStopAtLevel=1 -XX:+UseSerialGC\"";
const SCALA_JOB: (&str, &str) = ("jar", "examples.WordCount");
const PYTHON_JOB: (&str, &str) = ("wheel", "example_jobs.word_count.WordCountSparkSessionJob");
const VARIABLE: &str = "import os
from sparkjobserver.api import SparkJob
class Variable(SparkJob):
    def validate(self, context, runtime, config):
        return None
    def run_job(self, context, runtime, data):
        return [os.environ.get('DB_PASSWORD'), 'CONTAINER_ID' in os.environ, 'NM_HOST' in os.environ]
";

struct OnYarn {
    api: Api,
    server: Fixture,
    yarn: Yarn,
    folder: TempDir,
}

impl OnYarn {
    async fn start() -> Self {
        Self::start_with(&yarn::Options::default(), &[]).await
    }

    /// `variables` are further ones of the server.
    async fn start_with(cluster: &yarn::Options, variables: &[(&str, String)]) -> Self {
        Self::start_adapted(cluster, |builder| builder.envs(variables.iter().cloned())).await
    }

    async fn start_adapted(
        cluster: &yarn::Options,
        adapt: impl FnOnce(Builder) -> Builder,
    ) -> Self {
        let python = Need::Spark.python();
        let job_api = JobApi::install(find_doyen(), &python).unwrap();
        let folder = tempfile::Builder::new().prefix("doyen-yarn-").tempdir();
        let folder = folder.unwrap();
        let yarn = Yarn::start_with(folder.path(), cluster, &mut |_| ()).await;
        let yarn = yarn.unwrap();
        let settings = format!(
            "spark.yarn.jars = \"local:{}/jars/*\"\nspark.yarn.stagingDir = \"file://{}/staging\"\n\
             spark.yarn.tags = of-the-site\nspark.sql.shuffle.partitions = 2\n\
             spark.yarn.am.waitTime = {}s\nspark.executor.instances = 1\n\
             spark.yarn.appMasterEnv.SPARK_LOCAL_IP = 127.0.0.1\n\
             spark.executorEnv.SPARK_LOCAL_IP = 127.0.0.1\nspark.driver.memory = 512m\n\
             spark.driver.extraJavaOptions = {QUICK_JVM}\n\
             spark.executor.extraJavaOptions = {QUICK_JVM}",
            job_api.spark_home.display(),
            folder.path().display(),
            SPARK_SOON.as_secs(),
        );
        let builder = options(&python, folder.path(), "yarn", &settings)
            .env("YARN_CONF_DIR", yarn.config_dir());
        // Whoever runs the ResourceManager is its administrator.
        let builder = builder
            .env("HADOOP_USER_NAME", "doyen")
            .settings("\ndoyen.job-environment = [CONTAINER_ID]\n");
        let server = adapt(builder).start().await;
        let api = server.api(0);
        let jar = job_api.jar(SCALA_EXAMPLES).unwrap();
        api.upload_jar("jar", jar).await.unwrap();
        let wheel = example_wheel().unwrap();
        api.upload_wheel("wheel", wheel).await.unwrap();
        Self {
            api,
            server,
            yarn,
            folder,
        }
    }

    async fn count_words(&self, context: &str, (binary, class): (&str, &str)) {
        let config = json!({"input": {"strings": ["a b", "b"]}});
        let job = self.api.start_job(context, binary, class, &config).await;
        let report = self
            .api
            .wait_job(&job.unwrap(), "FINISHED", SPARK_SOON)
            .await;
        assert_eq!(report.unwrap()["result"], json!({"a": 1, "b": 2}));
    }

    /// Waits until the applications of a context are in these states, oldest first.
    async fn wait_for_applications(&self, context: &str, states: &[&str]) -> Vec<Value> {
        let what = format!("the applications of {context} are {states:?}");
        let listed = wait::until(&what, SPARK_SOON, async || {
            tokio::time::sleep(Duration::from_millis(300)).await;
            let mut all = self
                .yarn
                .applications()
                .await
                .map_err(|error| format!("{error:#}"))?;
            all.retain(|application| application["name"] == context);
            let found: Vec<_> = all.iter().filter_map(|a| a["state"].as_str()).collect();
            if found == states {
                Ok(all)
            } else {
                Err(format!("{found:?}"))
            }
        });
        listed.await.unwrap()
    }

    async fn delete(&self, context: &str) {
        let deleted = self.api.delete_context(context).await.unwrap();
        deleted.expect(&[200, 202]).unwrap();
    }

    async fn wait_until_nothing_runs(&self) {
        let ended = wait::until("all containers end", SPARK_SOON, async || {
            tokio::time::sleep(Duration::from_millis(300)).await;
            let left = self.yarn.containers();
            left.first().map_or(Ok(()), |left| Err(left.to_string()))
        });
        ended.await.unwrap();
    }
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_mode_restart_kills_old_application() {
    let site = OnYarn::start().await;
    let settings = [
        ("spark.submit.deployMode", "client"),
        ("doyen.restart.policy", "on-failure"),
    ];
    let created = create_spark_context(&site.api, "client", &settings, SPARK_SOON);
    created.await.unwrap();
    let processes = doyen_tests::leftovers::of_folder(site.server.path());
    let is_jvm = |command: &str| command.contains("doyen.host.Main");
    let jvm = processes
        .iter()
        .find(|process| is_jvm(&process.command))
        .unwrap();
    // Otherwise it may stop Spark gracefully before its keeper kills it, which a lost host cannot
    // do.
    send(jvm.pid, Fault::Stop).unwrap();
    let _silent = doyen_tests::procfs::hold_connections(jvm.pid).unwrap();
    let old = site.yarn.containers();
    assert!(old.len() >= 2, "the application master and an executor");
    let driver = doyen_tests::fixtures::drivers(&site.server)[0];
    send(driver, Fault::Kill).unwrap();
    wait_for_report(&site.api, "client", &["RUNNING", "restartCause"]).await;
    let both = site
        .wait_for_applications("client", &["KILLED", "RUNNING"])
        .await;
    assert!(both[0]["finishedTime"].as_u64() < both[1]["startedTime"].as_u64());
    assert!(
        !old.iter()
            .any(|process| doyen_tests::procfs::is_alive(process.pid))
    );
    let config = site.api.get("/contexts/client/config").await.unwrap();
    assert!(
        !config.text().contains("may still run"),
        "{}",
        config.text()
    );
    site.delete("client").await;
    site.wait_until_nothing_runs().await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_submitter_leaves_one_application() {
    let site = OnYarn::start().await;
    let flag = lose_next_answer(site.folder.path());
    let settings = [SECRET, ("spark.yarn.appMasterEnv.DB_PASSWORD", SECRET.1)];
    let created = create_spark_context(&site.api, "words", &settings, SPARK_SOON);
    created.await.unwrap();
    assert!(!flag.exists());
    site.count_words("words", SCALA_JOB).await;
    site.count_words("words", PYTHON_JOB).await;
    let uploaded = site.api.upload("variable", "text/x-python", VARIABLE).await;
    uploaded.unwrap().expect(&[201]).unwrap();
    let seen = site
        .api
        .run_job("words", "variable", "Variable", &json!({}))
        .await;
    assert_eq!(seen.unwrap(), json!([SECRET.1, true, false]));

    let application = &site.wait_for_applications("words", &["RUNNING"]).await[0];
    let tags = application["applicationTags"].as_str().unwrap();
    assert!(tags.contains("of-the-site"), "{tags}");
    let processes = site.yarn.containers();
    let shows = |text| {
        processes
            .iter()
            .any(|process| process.command.contains(text))
    };
    assert!(
        shows("ApplicationMaster") && !shows(SECRET.1),
        "{processes:?}"
    );

    site.delete("words").await;
    wait_for_report(&site.api, "words", &["FINISHED"]).await;
    let application = &site.wait_for_applications("words", &["FINISHED"]).await[0];
    assert_eq!(application["finalStatus"], "SUCCEEDED", "{application}");
    site.wait_until_nothing_runs().await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_doyen_restarts_a_driver() {
    let site = OnYarn::start().await;
    let api = &site.api;
    let name = "supervised";
    let queue = [("spark.yarn.queue", "nowhere")];
    assert_refused(api, "queue", &queue, "unknown queue: nowhere").await;
    let supervise = [("spark.driver.supervise", "true")];
    let created = create_spark_context(api, name, &supervise, SPARK_SOON);
    created.await.unwrap();

    // It fits the node, but not beside the first context.
    begin_creation(api, "large", &[("spark.driver.memory", "3g")]);
    wait_for_report(api, "large", &["a container in YARN's queue"]).await;
    site.delete("large").await;
    site.wait_for_applications("large", &["KILLED"]).await;

    let first = &site.wait_for_applications(name, &["RUNNING"]).await[0];
    site.yarn.kill(first["id"].as_str().unwrap()).await.unwrap();
    site.wait_for_applications(name, &["KILLED", "RUNNING"])
        .await;
    let context = wait_for_report(api, name, &["\"RUNNING\""]).await;
    assert_eq!(context["attempt"], 2, "{context}");

    // The driver cannot report this end: it dies together with its JVM.
    let mut processes = site.yarn.containers();
    processes.retain(|p| p.command.contains("ApplicationMaster") || p.command.contains(" driver "));
    for fault in [Fault::Stop, Fault::Kill] {
        for process in &processes {
            // A shell around the JVM may have ended with it.
            let _ = send(process.pid, fault);
        }
    }
    let states = ["KILLED", "FAILED", "RUNNING"];
    site.wait_for_applications(name, &states).await;
    let context = wait_for_report(api, name, &["\"RUNNING\""]).await;
    assert_eq!(context["attempt"], 3, "{context}");
    site.count_words(name, SCALA_JOB).await;

    site.delete(name).await;
    site.wait_until_nothing_runs().await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn application_runs_once_in_master() {
    let site = OnYarn::start().await;
    let job_api = JobApi::install(find_doyen(), &Need::Spark.python()).unwrap();
    let jar = applications::upload_jar(&site.api, &job_api).await.unwrap();
    let ended = applications::check_class(&site.api, &jar, None).await;
    let report = ended.unwrap().report;
    let context = report["context"].as_str().unwrap();
    let listed = site.wait_for_applications(context, &["FINISHED"]).await;
    assert_eq!(listed[0]["finalStatus"], "FAILED");
    assert_eq!(listed[0]["id"], report["application"]["applicationId"]);
    applications::check_script(&site.api, None).await.unwrap();
    let conf = json!({"spark.submit.deployMode": "client"});
    let in_client_mode = json!({"file": jar, "args": ["0"], "conf": conf});
    let ended = applications::run(&site.api, &in_client_mode).await.unwrap();
    ended.has(0, &["sum 110"]);
    let listed = site.wait_for_applications("sum", &["FINISHED"]).await;
    assert!(
        listed[0]["applicationTags"].to_string().contains("doyen_"),
        "{listed:?}"
    );
    site.wait_until_nothing_runs().await;
}
