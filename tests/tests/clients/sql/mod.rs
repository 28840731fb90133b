//! Queries on real Spark: through the REST API, `doyen sql` and the Python client.

mod checks;
mod descriptions;
mod dialect;
mod full_stores;
mod large;
mod session;
mod tables;

use super::support::{ECHO, User};
use doyen_tests::api::{Api, Query};
use doyen_tests::cli::Background;
use doyen_tests::fixtures::{
    Fixture, SOON, cluster, create_spark_context, prepare_process_context, stop_clean,
};
use doyen_tests::http::{Call, Reply};
use doyen_tests::needs::Need;
use doyen_tests::wait;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;

const SPARK_SOON: Duration = Duration::from_secs(300);

/// Servers with the Spark context `sql`.
struct SqlServers {
    cluster: Fixture,
    api: Api,
    user: User,
}

impl SqlServers {
    async fn start(python: PathBuf, servers: usize, extra: &str, settings: Query<'_>) -> Self {
        let site = Self::without_context(python, servers, extra).await;
        let created = create_spark_context(&site.api, "sql", settings, SPARK_SOON);
        created.await.unwrap();
        site
    }

    async fn without_context(python: PathBuf, servers: usize, extra: &str) -> Self {
        let settings = format!(
            "{extra}\nspark.context-settings {{\n  context-init-timeout = {}s\n  \
             spark.sql.shuffle.partitions = 3\n  spark.driver.memory = 512m\n  \
             spark.driver.extraJavaOptions = \"-XX:TieredStopAtLevel=1 -XX:+UseSerialGC\"\n}}\n",
            SPARK_SOON.as_secs()
        );
        let cluster = Fixture::servers(servers)
            .python(python)
            .settings(settings)
            .start()
            .await;
        let api = cluster.api(0);
        let urls: Vec<String> = (0..servers).rev().map(|at| cluster.url(at)).collect();
        let user = User::new(&urls);
        Self { cluster, api, user }
    }

    async fn post(&self, body: impl ToString) -> Reply {
        let call = Call::post("/contexts/sql/sql", body.to_string());
        self.api.call(call).await.unwrap()
    }

    async fn submit(&self, body: impl ToString) -> String {
        let reply = self.post(body).await.expect(&[200, 202]).unwrap();
        reply.json()["jobId"].as_str().unwrap().to_owned()
    }

    /// The job of a query that has ended with this status.
    async fn ended(&self, body: impl ToString, status: &str) -> Value {
        let id = self.submit(body).await;
        let job = wait::until("the query ends", SPARK_SOON, async || {
            let job = self
                .api
                .job(&id)
                .await
                .map_err(|error| format!("{error:#}"))?;
            match job["status"].as_str() {
                Some("FINISHED" | "ERROR" | "KILLED") => Ok(job),
                _ => Err(job.to_string()),
            }
        });
        let job = job.await.unwrap();
        assert_eq!(job["status"], status, "{job:#}");
        job
    }

    /// The id of a query that finishes.
    async fn run(&self, body: impl ToString) -> String {
        let job = self.ended(body, "FINISHED").await;
        job["jobId"].as_str().unwrap().to_owned()
    }

    async fn read(&self, id: &str, query: &str) -> Reply {
        let path = format!("/jobs/{id}/rows?{query}");
        self.api.get(path).await.unwrap()
    }

    async fn rows(&self, body: impl ToString) -> Value {
        let reply = self.read(&self.run(body).await, "").await;
        reply.expect(&[200]).unwrap().json()["rows"].take()
    }

    async fn fails(&self, body: impl ToString, words: &[&str]) {
        let job = self.ended(body, "ERROR").await;
        assert_eq!(job["result"]["errorClass"], "doyen.QueryFailed", "{job:#}");
        let message = job["result"]["message"].as_str().unwrap();
        assert!(words.iter().all(|word| message.contains(word)), "{message}");
    }

    /// The files of the binary store whose names have this text.
    fn objects(&self, text: &str) -> Vec<PathBuf> {
        let entries = |folder: &Path| {
            let entries = std::fs::read_dir(folder).unwrap();
            entries.map(|entry| entry.unwrap().path())
        };
        let shards = entries(&self.cluster.data_dir().join("binaries"));
        let mut files: Vec<PathBuf> = shards.flat_map(|shard| entries(&shard)).collect();
        files.retain(|file| file.file_name().unwrap().to_string_lossy().contains(text));
        files
    }

    async fn stop(self) {
        stop_clean(self.cluster, &["sql"]).await;
    }
}

#[track_caller]
fn refused(reply: &Reply, status: u16, words: &str) {
    assert!(
        reply.status == status && reply.text().contains(words),
        "no {status} with `{words}`: {}",
        reply.brief()
    );
}

async fn check_all(python: PathBuf) -> SqlServers {
    let site = SqlServers::start(
        python,
        1,
        &format!("doyen.request-memory = 56m\n{}", session::LOCKS),
        &[("doyen.sql.max-result-size", "8m")],
    )
    .await;
    checks::values(&site).await;
    checks::parameters(&site).await;
    checks::statements(&site).await;
    checks::comments_in_settings(&site).await;
    checks::pieces(&site).await;
    checks::limit_and_kill(&site).await;
    checks::stalled_readers(&site).await;
    checks::command(&site).await;
    descriptions::of_a_query(&site).await;
    descriptions::of_a_mixed_up_application(&site).await;
    session::variables(&site).await;
    session::refusals(&site).await;
    session::interrupts(&site).await;
    tables::statements(&site).await;
    let python = Need::Clients.python();
    site.user.install_client(&python).await;
    let script = site.user.script(&python, "doyen_client_sql.py");
    Background::new(script).end().await.ok();
    site
}

#[needs(Heavy, Spark, Clients)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queries_run_and_keep_their_values() {
    check_all(Need::Spark.python()).await.stop().await;
}

#[needs(Spark4, Clients)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queries_run_on_spark_4() {
    let site = check_all(Need::Spark4.python()).await;
    let variant = "select array(parse_json('1')) as v";
    site.fails(variant, &["column v", "to_json"]).await;
    let script = "begin declare n int default 1; set n = n + 1; select n; end;";
    assert_eq!(site.rows(script).await, json!([[2]]));
    let others = "set spark.sql.timeType.enabled = true; \
                  select time'01:02:03.5', 'a' collate utf8_lcase";
    assert_eq!(site.rows(others).await, json!([["01:02:03.500000", "a"]]));
    let spliced = "set spark.sql.legacy.parameterSubstitution.constantsOnly = false; \
                   begin select :a; end";
    let spliced = json!({"sql": spliced, "parameters": {"a": 1}});
    assert_eq!(site.rows(spliced).await, json!([[1]]));
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn non_queries_are_refused() {
    let cluster = cluster(1).await;
    let api = cluster.api(0);
    prepare_process_context(&api).await.unwrap();
    let long = format!("select '{}'", "x".repeat(1 << 20));
    #[rustfmt::skip]
    let requests = [
        ("work/sql", "select 1", 400, "needs a Spark context"),
        ("none/sql", "select 1", 404, "context none not found"),
        ("work/sql?synch=true", "select 1", 400, "'synch'"),
        ("work/sql", " \n", 400, "the query is empty"),
        ("work/sql", &long, 413, "for a query"),
        ("work/sql", r#"{"sql": "select 1", "params": {}}"#, 400, "unknown field `params`"),
        ("work/sql", r#"{"parameters": {}}"#, 400, "missing field `sql`"),
        ("work/sql", r#"{"sql": "select :a", "parameters": {"a": [1]}}"#, 400, "parameter a"),
        ("work/sql", r#"{"sql": "select :a", "parameters": {"a": {"typ": 1}}}"#, 400, "`typ`"),
        ("work/sql", r#"{"sql": "select :a", "parameters": {"a": 1, "a": 2}}"#, 400, "given twice"),
    ];
    for (path, body, status, words) in requests {
        let call = Call::post(format!("/contexts/{path}"), body.to_owned());
        refused(&api.call(call).await.unwrap(), status, words);
    }
    let job = api.start_job("work", "quick", "quick", &json!({})).await;
    let job = job.unwrap();
    for (query, status, words) in [
        ("", 404, "is no query"),
        ("format=xml", 400, "json, csv"),
        ("offset=-1", 400, "a number of rows"),
        ("size=1", 400, "'size'"),
    ] {
        let reply = api.get(format!("/jobs/{job}/rows?{query}")).await;
        refused(&reply.unwrap(), status, words);
    }
    // Whoever runs code in a context can forge a result.
    api.upload_executable("echo", ECHO).await.unwrap();
    let objects = json!({"objects": {"run": 1, "pieces": u32::MAX}});
    for (storage, words) in [
        (json!({"inline": "/////////38="}), "is not Arrow"),
        (objects, "no object"),
    ] {
        let forged = json!({"rowCount": u64::MAX, "storage": storage});
        let job = api.start_job("work", "echo", "doyen:sql", &forged).await;
        let job = job.unwrap();
        api.wait_job(&job, "FINISHED", SOON).await.unwrap();
        let reply = api.get(format!("/jobs/{job}/rows")).await;
        refused(&reply.unwrap(), 500, words);
    }
    let setting = [("doyen.sql.max-result-size", "much")];
    let created = api.create_context("other", &setting).await.unwrap();
    refused(&created, 400, "it may be a size");
    stop_clean(cluster, &["work"]).await;
}
