//! Compares applications in warm JVMs with cold ones. `warm.py` has the checks.
//!
//! Each warm JVM searches its own heap for static fields that still hold the warm-up's settings or
//! class loader (`WarmLeftovers.scala`). It cannot see a copied number or flag. So before you add a
//! line of Spark to `WarmFit.scala`, or a feature to `WarmQueries.scala`, also read the static
//! fields and initialisers of the classes that the warm-up loads.

use super::{WITHIN, delta_option, options, run_checks};
use anyhow::ensure;
use doyen_tests::fixtures::{Builder, Fixture};
use doyen_tests::hosts::Host;
use doyen_tests::jvm::JobApi;
use doyen_tests::needs::Need;
use doyen_tests::program::{find_doyen, root};
use doyen_tests::running::run;
use doyen_tests::services::spark;
use doyen_tests::{ports, wait, wheel};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// With the Java options of `compare.py`. A warm-up may outlast the timeout.
const POOL: &str = r#"spark.context-settings.context-init-timeout = 20s
doyen.spares.warm {
  applications = 1
  settings.spark.driver.extraJavaOptions = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Duser.timezone=UTC"
}
"#;

/// Spark's `conf` folder, with an event log in `events`.
fn write_site(folder: &Path) -> String {
    let files = root().join("tests/tests/plain_spark/probes/warm/site");
    run(Command::new("cp").arg("-r").arg(files).arg(folder)).unwrap();
    let events = folder.join("events");
    fs::create_dir(&events).unwrap();
    fs::set_permissions(&events, Permissions::from_mode(0o777)).unwrap();
    let events = events.display();
    let defaults = format!("spark.eventLog.enabled true\nspark.eventLog.dir {events}\n");
    fs::write(folder.join("site/spark-defaults.conf"), defaults).unwrap();
    folder.join("site").display().to_string()
}

async fn compare(builder: Builder, arguments: &[&str]) {
    compare_with(builder, arguments, &[]).await;
}

/// The plain Spark gets these variables.
pub(super) async fn compare_with(
    mut builder: Builder,
    arguments: &[&str],
    variables: &[(String, String)],
) {
    let folder = tempfile::tempdir().unwrap();
    let mut python = Command::new(builder.options().python.as_ref().unwrap());
    python.envs(variables.iter().cloned());
    builder = builder.settings(POOL);
    if arguments.contains(&"state") {
        builder = builder.env("SPARK_CONF_DIR", write_site(folder.path()));
    }
    if arguments.contains(&"kill") {
        builder = builder.settings(format!(
            "doyen.spark-ui.port = {}\n",
            ports::free(1).unwrap()[0]
        ));
    }
    let mut cluster = builder.prepare();
    // For `doyen.engine-user`.
    for path in [folder.path(), cluster.path()] {
        fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
    }
    fs::set_permissions(&cluster.server(0).config, Permissions::from_mode(0o600)).unwrap();
    cluster.start_server(0).unwrap();
    cluster.wait_up(&[0]).await.unwrap();
    run_checks(&cluster, python, "warm.py", arguments, folder.path()).await;
}

#[needs(Heavy, Connect, Jdk, Root)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_agrees_under_an_engine_user() {
    let options = options(Need::Connect).settings("doyen.engine-user = nobody\n");
    let id = run(Command::new("id").args(["-u", "nobody"])).unwrap();
    compare(options, &["--user-id", id.trim(), "state"]).await;
}

#[needs(Heavy, Connect, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_leftovers_and_cold_misfits() {
    compare(options(Need::Connect), &["leftovers", "reasons"]).await;
}

#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn library_that_keeps_state_refused() {
    let folder = tempfile::tempdir().unwrap();
    let python = Need::Spark.python();
    let job_api = JobApi::without_archive(find_doyen(), &python).unwrap();
    let mut files = job_api.compile("tests/jobs/Keeper.java").unwrap();
    let codecs = "META-INF/services/org.apache.hadoop.io.compress.CompressionCodec";
    files.push((codecs.to_owned(), b"Keeper".to_vec()));
    let jar = folder.path().join("keeper.jar");
    fs::write(&jar, wheel::zip(&files).unwrap()).unwrap();
    let settings = format!("doyen.spares.warm.settings.spark.driver.extraClassPath = {jar:?}\n");
    let mut cluster = Fixture::servers(1)
        .python(python)
        .settings(POOL)
        .settings(settings)
        .prepare();
    cluster.start_server(0).unwrap();
    cluster.wait_up(&[0]).await.unwrap();
    let api = cluster.api(0);
    let pools = wait::until("the first spare has started", WITHIN, async || {
        let pools = api.get("/spares").await?.text();
        ensure!(pools.contains("READY") || pools.contains("error"), pools);
        Ok(pools)
    });
    let pools = pools.await.unwrap();
    assert!(
        pools.contains("a part of the warm-up: Keeper.FIRST"),
        "{pools}"
    );
}

#[needs(Heavy, Connect)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hive_and_delta_from_packages_work() {
    compare(options(Need::Connect), &[&delta_option(), "tables"]).await;
}

#[needs(Heavy, Connect)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sparks_examples_agree() {
    compare(options(Need::Connect), &["examples"]).await;
}

#[needs(Heavy, Connect)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whole_runs_agree_with_executors() {
    let python = Need::Connect.python();
    let folder = tempfile::tempdir().unwrap();
    let standalone = spark::Standalone::start(&python, &Host::local(), folder.path()).await;
    let standalone = standalone.unwrap();
    let master = format!("--master={}", standalone.address());
    compare(options(Need::Connect), &[&master, "generated"]).await;
}

#[needs(Connect4, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_on_spark_4_1() {
    compare(options(Need::Connect4), &["state", "leftovers"]).await;
}

#[needs(Connect4)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runs_on_spark_4_1() {
    compare(options(Need::Connect4), &["generated"]).await;
}

#[needs(Connect4_3, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_on_spark_4_3() {
    compare(options(Need::Connect4_3), &["state", "leftovers", "kill"]).await;
}

#[needs(Connect4_3)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runs_on_spark_4_3() {
    compare(options(Need::Connect4_3), &["generated"]).await;
}
