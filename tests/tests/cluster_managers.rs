//! Cluster mode on a real YARN, and on a real Kubernetes API server. All tests are heavy.

mod kubernetes;
mod yarn;

use doyen_tests::api::{Api, Query};
use doyen_tests::fixtures::{Builder, Fixture};
use doyen_tests::wait;
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Several JVMs start, one after the other, on the busiest machine.
const SPARK_SOON: Duration = Duration::from_secs(300);
/// A context setting that no command line and no object of a cluster manager may show.
const SECRET: (&str, &str) = ("hadoop.fs.s3a.secret.key", "hunter2-of-the-context");

/// One server in cluster mode with this master and these context settings.
fn options(python: &Path, folder: &Path, master: &str, settings: &str) -> Builder {
    let seconds = SPARK_SOON.as_secs();
    let builder = Fixture::servers(1).spark(python).settings(format!(
        "spark {{ master = \"{master}\", submit.deployMode = cluster }}\n\
         doyen.cluster-mode.work-dir = {folder:?}\n\
         spark.context-settings {{\nforked-jvm-init-timeout = {seconds}s\n\
         context-init-timeout = {seconds}s\n{settings}\n}}\n"
    ));
    let conf = folder.join("spark-conf");
    fs::create_dir(&conf).unwrap();
    // Spark's scripts source this file, and then `exec` the JVM.
    let script = format!(
        "if rm {:?} 2>/dev/null; then exec() {{ \"$@\"; kill -9 $$; }}; fi\n",
        folder.join("lose-answer")
    );
    fs::write(conf.join("spark-env.sh"), script).unwrap();
    builder
        .env("SPARK_CONF_DIR", conf)
        .env("SPARK_LOCAL_IP", "127.0.0.1")
}

/// The next `spark-submit` submits, and is killed before it can report that. The returned file
/// is removed when it begins.
fn lose_next_answer(folder: &Path) -> PathBuf {
    let flag = folder.join("lose-answer");
    fs::write(&flag, "").unwrap();
    flag
}

/// Creates a context without waiting for its start.
fn begin_creation(api: &Api, name: &'static str, settings: Query<'static>) {
    let api = api.clone();
    tokio::spawn(async move { api.create_context(name, settings).await });
}

/// Waits until the context's report contains all of these words.
async fn wait_for_report(api: &Api, name: &str, words: &[&str]) -> Value {
    let what = format!("{name} reports {words:?}");
    let reported = wait::until(&what, SPARK_SOON, async || {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let reply = api.get(format!("/contexts/{name}")).await;
        let reply = reply.map_err(|error| format!("{error:#}"))?;
        let text = reply.text();
        let is_there = words.iter().all(|word| text.contains(word));
        is_there.then(|| reply.json()).ok_or(text)
    });
    reported.await.unwrap()
}

/// The creation of a context fails with these words.
async fn assert_refused(api: &Api, name: &str, settings: Query<'_>, words: &str) {
    let reply = api.create_context(name, settings).await.unwrap();
    if reply.text().contains("in progress") {
        wait_for_report(api, name, &["ERROR", words]).await;
    } else {
        let text = reply.text();
        assert!(reply.status >= 400 && text.contains(words), "{text}");
    }
}
