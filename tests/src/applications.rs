//! Applications through the REST API, and what one must do wherever it runs.

use crate::api::{Api, encode};
use crate::http::Call;
use crate::jvm::JobApi;
use crate::{wait, wheel};
use anyhow::{Result, bail};
use serde_json::{Value, json};
use std::time::Duration;

/// The classes of the package `apps`.
pub const SOURCES: &str = "tests/jobs/Applications.scala";
/// A driver and an executor on the busiest machine.
pub const SOON: Duration = Duration::from_secs(300);

/// Shows what driver and executors see of its files, and exits with its first argument.
const SCRIPT: &str = "import sys
from pyspark import SparkFiles
from pyspark.sql import SparkSession
import helper
spark = SparkSession.builder.config('spark.sql.shuffle.partitions', 7).getOrCreate()
def look(_):
    import helper
    return helper.WORD + ' ' + open(SparkFiles.get('renamed.txt')).read() + ' ' + \\
        open(SparkFiles.get('unpacked') + '/inner.txt').read()
print('driver', __name__, helper.WORD, open('renamed.txt').read(), sys.argv[1:])
print('executor', spark.sparkContext.parallelize([0], 1).map(look).first())
print('partitions', spark.conf.get('spark.sql.shuffle.partitions'), file=sys.stderr)
print('id', spark.sparkContext.applicationId)
spark.stop()
sys.exit(int(sys.argv[1]))
";

/// An application that has ended.
#[derive(Debug)]
pub struct Completion {
    /// `GET /jobs/<id>`.
    pub report: Value,
    /// Its whole log.
    pub log: String,
}

impl Completion {
    /// # Panics
    /// It has another exit code, or its log and its error lack one of these texts.
    #[track_caller]
    pub fn has(&self, code: i32, texts: &[&str]) {
        let Self { report, log } = self;
        let status = if code == 0 { "FINISHED" } else { "ERROR" };
        let found = (&report["status"], &report["application"]["exitCode"]);
        assert_eq!(found, (&json!(status), &json!(code)), "{report:#}\n{log}");
        let all = format!("{}\n{log}", report["result"]["message"]);
        for text in texts {
            assert!(all.contains(text), "no `{text}` in {all}");
        }
    }
}

/// Uploads a file, and returns the reference by which an application names it.
///
/// # Errors
/// The server does not store it.
pub async fn upload(api: &Api, name: &str, content: impl Into<Vec<u8>>) -> Result<String> {
    let path = format!("/applications/files/{}", encode(name));
    let reply = api.call(Call::post(path, content.into())).await?;
    let stored = reply.expect(&[201])?.json();
    Ok(stored["file"].as_str().unwrap_or_default().to_owned())
}

/// Returns the job's id. As a client does, it asks again while the context starts.
///
/// # Errors
/// The server refuses it.
pub async fn submit(api: &Api, application: &Value) -> Result<String> {
    let call = Call::post("/applications", application.to_string());
    let call = call.header(
        "idempotency-key",
        format!("{:?}", std::time::Instant::now()),
    );
    let reply = wait::until("the application is taken", SOON, async || {
        let reply = api.client().call_within(call.clone(), SOON).await?;
        match ["in progress", "Ask timed out"].map(|text| reply.text().contains(text)) {
            [false, false] => Ok(reply),
            _ => bail!(reply.brief()),
        }
    });
    let job = reply.await?.expect(&[202])?.json();
    Ok(job["jobId"].as_str().unwrap_or_default().to_owned())
}

/// # Errors
/// It does not end in time.
pub async fn end(api: &Api, job: &str) -> Result<Completion> {
    let report = wait::until("the application ends", SOON, async || {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let report = api.job(job).await?;
        match report["status"].as_str() {
            Some("FINISHED" | "ERROR" | "KILLED") => Ok(report),
            _ => bail!("{report}"),
        }
    });
    let report = report.await?;
    let log = api.get(format!("/jobs/{job}/log")).await?.text();
    Ok(Completion { report, log })
}

/// # Errors
/// As [`submit`] and [`end`].
pub async fn run(api: &Api, application: &Value) -> Result<Completion> {
    end(api, &submit(api, application).await?).await
}

/// Uploads the classes of [`SOURCES`] as `app.jar`, whose manifest names `apps.Sum`.
///
/// # Errors
/// They do not compile, or the server does not store them.
pub async fn upload_jar(api: &Api, job_api: &JobApi) -> Result<String> {
    let mut files = job_api.compile(SOURCES)?;
    files.extend(job_api.compile("tests/jobs/ExitByReference.java")?);
    let manifest = "Manifest-Version: 1.0\nMain-Class: apps.Sum\n\n";
    // Spark reads the jar as a stream, which finds a manifest only at its start.
    files.insert(0, ("META-INF/MANIFEST.MF".to_owned(), manifest.into()));
    upload(api, "app.jar", wheel::zip(&files)?).await
}

/// A script gets its arguments, modules, files and archives, and its exit code decides.
///
/// # Errors
/// A request fails.
///
/// # Panics
/// A check fails.
pub async fn check_script(api: &Api, context: Option<&str>) -> Result<()> {
    let archive = wheel::zip(&[("inner.txt".to_owned(), b"packed".to_vec())])?;
    let application = json!({
        "file": upload(api, "my main.py", SCRIPT).await?,
        "args": ["3", "--b c", ""],
        "pyFiles": [upload(api, "helper.py", "WORD = 'imported'").await?],
        "files": [upload(api, "data.txt", "read").await? + "#renamed.txt"],
        "archives": [upload(api, "more.zip", archive).await? + "#unpacked"],
        "context": context,
    });
    let ended = run(api, &application).await?;
    let id = ended.report["application"]["applicationId"].as_str();
    let id = format!("id {}\n", id.unwrap_or("is missing"));
    let driver = "driver __main__ imported read ['3', '--b c', '']";
    ended.has(
        3,
        &[driver, "executor imported read packed", "partitions 7", &id],
    );
    assert!(!ended.log.contains("application left"), "{}", ended.log);
    Ok(())
}

/// A class runs its closures on executors, and its `System.exit` decides.
///
/// # Errors
/// A request fails.
///
/// # Panics
/// A check fails.
pub async fn check_class(api: &Api, jar: &str, context: Option<&str>) -> Result<Completion> {
    let ended = run(
        api,
        &json!({"file": jar, "args": ["7"], "context": context}),
    )
    .await?;
    ended.has(7, &["sum 110 with 5 partitions", "ended with exit code 7"]);
    assert!(!ended.log.contains("after the exit"), "{}", ended.log);
    Ok(ended)
}
