//! What users store before and during an upgrade, and how it read when they stored it.

use doyen_tests::api::{Api, path};
use doyen_tests::fixtures::{SOON, executable, prepare_spark_context};
use doyen_tests::http::Call;
use doyen_tests::wait;
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};

const ECHO: &str = "#!/bin/sh\necho working\ncat >&3\n";
const FAIL: &str = "#!/bin/sh\necho broken >&2\nexit 3\n";
const FIRST: &str = "first";
const SPARK: &str = "spark";

pub(super) struct History {
    /// Paths, and their responses at the time.
    responses: Vec<(String, Value)>,
    /// Idempotency keys, and the jobs that they started.
    keys: Vec<(String, Value)>,
    /// Running contexts of the `process` engine.
    contexts: Vec<String>,
    /// A job that runs from the beginning until `release` exists.
    waiting_job: String,
    release: PathBuf,
}

impl History {
    pub(super) async fn begin(api: &Api, folder: &Path) -> Self {
        let release = folder.join("release");
        let script = format!(
            "#!/bin/sh\nuntil [ -e '{}' ]; do sleep 1; done\necho true >&3\n",
            release.display()
        );
        api.upload_executable("wait", script).await.unwrap();
        api.upload_executable("echo", ECHO).await.unwrap();
        api.upload_executable("fail", FAIL).await.unwrap();
        let long = executable("long_job").unwrap();
        api.upload_executable("long", long).await.unwrap();
        api.create_process_context(FIRST).await.unwrap();
        prepare_spark_context(api, SPARK, &[], SOON).await.unwrap();
        let waiting_job = api.start_job(FIRST, "wait", "main", &Value::Null).await;
        let mut history = Self {
            responses: Vec::new(),
            keys: Vec::new(),
            contexts: vec![FIRST.to_owned()],
            waiting_job: waiting_job.unwrap(),
            release,
        };
        history.add_jobs(api, FIRST, "echo").await;
        history
    }

    /// Adds a binary, a context that stays, one that ends, and jobs of every outcome. Each
    /// context that was ever kept runs a job.
    pub(super) async fn extend(&mut self, servers: &[Api]) {
        let round = self.contexts.len();
        let server = |offset: usize| &servers[(round + offset) % servers.len()];
        let [binary, kept, ended] = ["echo", "kept", "ended"].map(|name| format!("{name}-{round}"));
        server(0).upload_executable(&binary, FAIL).await.unwrap();
        server(1).upload_executable(&binary, ECHO).await.unwrap();
        self.remember(server(2), format!("/binaries/{binary}"))
            .await;

        server(0).create_process_context(&kept).await.unwrap();
        self.add_jobs(server(1), &kept, &binary).await;
        self.contexts.push(kept);

        server(1).create_process_context(&ended).await.unwrap();
        let deleted = server(2).delete_context(&ended).await.unwrap();
        deleted.expect(&[200, 202]).unwrap();
        let finished = server(0).wait_context(&ended, &["FINISHED"], SOON);
        finished.await.unwrap();
        self.remember(server(0), format!("/contexts/{ended}")).await;

        for (index, context) in self.contexts.iter().enumerate() {
            let config = json!({"round": round});
            let result = server(index).run_job(context, &binary, "main", &config);
            assert_eq!(result.await.unwrap()["round"], round, "{context}");
        }
        let class = "example_jobs.word_count.WordCountSparkSessionJob";
        let config = json!({"input": {"strings": ["a", "b", "a"]}});
        let job = server(0).start_job(SPARK, "examples", class, &config).await;
        let job = self
            .remember_job(server(1), &job.unwrap(), "FINISHED")
            .await;
        assert_eq!(job["result"]["a"], 2, "{job}");
    }

    async fn add_jobs(&mut self, api: &Api, context: &str, echo: &str) {
        // Large configurations and results are kept in the binary store.
        for text in ["größe".to_owned(), "x".repeat(100_000)] {
            let config = json!({"text": text});
            let job = api.start_job(context, echo, "main", &config).await;
            let job = self.remember_job(api, &job.unwrap(), "FINISHED").await;
            assert_eq!(job["result"]["text"], text);
        }
        let failed = api.start_job(context, "fail", "main", &Value::Null).await;
        self.remember_job(api, &failed.unwrap(), "ERROR").await;

        let config = json!({"seconds": 600});
        let killed = api
            .start_job(context, "long", "main", &config)
            .await
            .unwrap();
        let reply = api.call(Call::delete(format!("/jobs/{killed}"))).await;
        reply.unwrap().expect(&[200]).unwrap();
        self.remember_job(api, &killed, "KILLED").await;

        let key = format!("key-{context}");
        let job = submit_once(api, &key).await;
        self.keys.push((key, job));
    }

    async fn remember_job(&mut self, api: &Api, id: &str, state: &str) -> Value {
        let job = api.wait_job(id, state, SOON).await.unwrap();
        self.remember(api, format!("/jobs/{id}")).await;
        self.remember(api, format!("/jobs/{id}/config")).await;
        job
    }

    async fn remember(&mut self, api: &Api, path: String) {
        let response = read(api, &path).await;
        self.responses.push((path, response));
    }

    /// Everything reads as it did, and no driver was lost.
    pub(super) async fn verify(&self, api: &Api) {
        let listed = read(api, "/jobs?limit=10000").await;
        let listed = listed.as_array().unwrap();
        for (path, before) in &self.responses {
            let now = read(api, path).await;
            assert_eq!(released_fields(&now), released_fields(before), "{path}");
            if let Some(id) = before.get("jobId") {
                let is_listed = listed.iter().any(|job| job["jobId"] == *id);
                assert!(is_listed, "not among {} jobs: {before}", listed.len());
            }
        }
        for (key, job) in &self.keys {
            assert_eq!(submit_once(api, key).await, *job, "{key}");
        }
        for context in &self.contexts {
            assert_eq!(api.context_state(context).await.unwrap(), "RUNNING");
        }
        let waiting = api.job(&self.waiting_job).await.unwrap();
        assert_eq!(waiting["status"], "RUNNING");
    }

    /// Lets the waiting job finish. Returns the contexts that still run.
    pub(super) async fn finish(mut self, api: &Api) -> Vec<String> {
        fs::write(&self.release, "").unwrap();
        let job = api.wait_job(&self.waiting_job, "FINISHED", SOON).await;
        assert_eq!(job.unwrap()["result"], true);
        self.contexts.push(SPARK.to_owned());
        self.contexts
    }
}

/// Any error fails the test. A response that is marked stale, as on a busy machine, is read again.
pub(super) async fn read(api: &Api, path: &str) -> Value {
    let fresh = wait::until(path, SOON, async || {
        let reply = api.get(path).await.unwrap();
        assert_eq!(reply.status, 200, "{path}: {}", reply.brief());
        if reply.headers.contains_key("doyen-stale") {
            eprintln!("{path} was stale; reading it again");
            return Err("the response is stale".to_owned());
        }
        Ok(reply.json())
    });
    fresh.await.unwrap()
}

/// Submits the same job under an idempotency key, and returns its id.
async fn submit_once(api: &Api, key: &str) -> Value {
    let query = [("cp", "echo"), ("mainClass", "main"), ("context", FIRST)];
    let call = Call::post(path("/jobs", &query), "{}").header("idempotency-key", key);
    let reply = api.call(call).await.unwrap().expect(&[202]).unwrap();
    let id = reply.json()["jobId"].clone();
    assert!(id.is_string(), "{}", reply.brief());
    id
}

/// A response without what was added after release 0.1.0: fields, and how a killed job ended.
fn released_fields(response: &Value) -> Value {
    const ADDED: &[&str] = &[
        "server",
        "user",
        "binaries",
        "sha256",
        "endCause",
        "endMessage",
    ];
    const HOW_KILLED: &str = ": it ended when it was asked to (SIGTERM)";
    let mut response = response.clone();
    if let Some(fields) = response.as_object_mut() {
        // A context has always had its name.
        if fields.contains_key("jobId") {
            fields.retain(|name, _| !["name", "kind", "title"].contains(&name.as_str()));
        }
        fields.retain(|name, _| !ADDED.contains(&name.as_str()));
    }
    if let Some(Value::String(message)) = response.pointer_mut("/result/message")
        && let Some(released) = message.strip_suffix(HOW_KILLED)
    {
        message.truncate(released.len());
    }
    response
}
