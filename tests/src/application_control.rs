//! What an application's variables, supervision and grace period must do wherever it runs.

use crate::api::Api;
use crate::applications::{Completion, SOON, end, run, submit, upload};
use crate::http::Call;
use crate::jvm::JobApi;
use crate::{wait, wheel};
use anyhow::{Result, bail, ensure};
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// Its handler needs time and Spark, and exits with 0.
const HANDLER: &str = "import os, signal, sys, time, pyspark
sc = pyspark.SparkContext()
def stop(*_):
    time.sleep(8)
    print('handler counted', sc.range(3).count())
    sys.exit(0)
signal.signal(signal.SIGTERM, stop)
packed = lambda _: os.environ.get('PACKED')
print('packed', packed(0), sc.range(1, numSlices=1).map(packed).first())
print('day', os.environ['DELIM'], 'waits')
time.sleep(3600)
";

/// Returns a job's log once it has this text so often.
///
/// # Errors
/// The text does not appear in time.
///
/// # Panics
/// The job ends without the text.
pub async fn logged(api: &Api, job: &str, text: &str, count: usize) -> Result<String> {
    wait::until(text, SOON, async || {
        tokio::time::sleep(std::time::Duration::from_millis(300)).await;
        let report = api.job(job).await?;
        let log = api.get(format!("/jobs/{job}/log")).await;
        let log = log?.text();
        if log.matches(text).count() >= count {
            return Ok(log);
        }
        assert!(report["result"].is_null(), "{report:#}\n{log}");
        bail!(log)
    })
    .await
}

/// # Errors
/// A request fails.
///
/// # Panics
/// The job does not end as killed.
pub async fn kill(api: &Api, job: &str) -> Result<Completion> {
    api.client()
        .call_within(Call::delete(format!("/jobs/{job}")), SOON)
        .await?;
    let ended = end(api, job).await?;
    assert_eq!(ended.report["status"], "KILLED", "{ended:?}");
    Ok(ended)
}

/// A script gets its variable and its grace period. With `python`, it runs in that of an archive.
///
/// # Errors
/// A request fails.
///
/// # Panics
/// A check fails.
pub async fn check_script_stop(
    api: &Api,
    context: Option<&str>,
    python: Option<&Path>,
) -> Result<()> {
    let mut script = json!({"file": upload(api, "handler.py", HANDLER).await?, "context": context});
    if let Some(python) = python {
        let archive = upload(api, "env.tar.gz", packed(python)?).await?;
        script["archives"] = json!([archive + "#environment"]);
        script["conf"] = json!({"spark.pyspark.python": "./environment/bin/python"});
    }
    let log = check_stop(api, script).await?;
    assert_eq!(log.contains("packed yes yes"), python.is_some(), "{log}");
    Ok(())
}

/// A class gets its variable and its grace period, and its wait does not return.
///
/// # Errors
/// A request fails.
pub async fn check_class_stop(api: &Api, job_api: &JobApi) -> Result<()> {
    let jar = wheel::zip(&job_api.compile("tests/jobs/Stops.scala")?)?;
    let class = json!({"file": upload(api, "stops.jar", jar).await?, "class": "stops.Hooked"});
    check_stop(api, class).await.map(drop)
}

async fn check_stop(api: &Api, mut application: Value) -> Result<String> {
    // Spark's scripts have a variable `DELIM` too.
    application["env"] = json!({"DAY": "a=$b 'c", "DELIM": "a=$b 'c"});
    application["gracePeriod"] = json!("10m");
    let job = submit(api, &application).await?;
    logged(api, &job, "day a=$b 'c waits", 1).await?;
    let log = kill(api, &job).await?.log;
    assert!(
        log.contains("handler counted 3") && !log.contains("the wait returned"),
        "{log}"
    );
    Ok(log)
}

/// Supervision ends with its budget, and with a kill during the back-off.
///
/// # Errors
/// A request fails.
///
/// # Panics
/// A check fails.
pub async fn check_supervision(api: &Api, context: Option<&str>) -> Result<()> {
    let file = upload(api, "fails.py", "print('it runs')\nraise SystemExit(7)").await?;
    let with = |conf| json!({"file": file, "context": context, "supervise": true, "conf": conf});
    let ended = run(api, &with(json!({"doyen.restart.max-restarts": "1"}))).await?;
    ended.has(7, &[]);
    assert_eq!(ended.report["attempt"], 2);
    assert_eq!(ended.log.matches("it runs").count(), 2, "{}", ended.log);
    let between = ended.log.split("it runs").nth(1).unwrap_or_default();
    let is_cause = |line: &str| line.contains("this attempt has failed") && line.contains("code 7");
    assert!(between.lines().any(is_cause), "{}", ended.log);

    let job = submit(api, &with(json!({"doyen.restart.backoff": "1h"}))).await?;
    let waits = wait::until("the back-off begins", SOON, async || {
        tokio::time::sleep(std::time::Duration::from_millis(300)).await;
        let mut report = api.job(&job).await?;
        if context.is_none() {
            let own = format!(
                "/contexts/{}",
                report["context"].as_str().unwrap_or_default()
            );
            report = api.get(own).await?.json();
        }
        ensure!(report["attempt"] == 3, "{report}");
        Ok(())
    });
    waits.await?;
    assert_eq!(kill(api, &job).await?.log.matches("it runs").count(), 2);
    Ok(())
}

/// An environment whose `bin/python` sets `PACKED`.
fn packed(python: &Path) -> std::io::Result<Vec<u8>> {
    let folder = tempfile::tempdir()?;
    let program = folder.path().join("bin/python");
    std::fs::create_dir(folder.path().join("bin"))?;
    let python = python.display();
    std::fs::write(
        &program,
        format!("#!/bin/sh\nexport PACKED=yes\nexec '{python}' \"$@\"\n"),
    )?;
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755))?;
    let tar = Command::new("tar")
        .args(["cz", "bin"])
        .current_dir(&folder)
        .output()?;
    Ok(tar.stdout)
}
