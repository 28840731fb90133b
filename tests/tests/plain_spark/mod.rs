//! Compares every way into a context with plain Spark. `compare.py` has the checks and their options.
//!
//! The tests give generated statements, values and scripts to a context and to a Spark without
//! Doyen. A failure prints its seed and a shrunk input. The seeds are fixed; to try others:
//!
//! ```sh
//! DOYEN_TEST_SEEDS=100..105 cargo xtask test --full -- plain_spark::a_long_run
//! ```
//!
//! `surface.py` holds the table in `docs/src/reference/spark-methods.md` to each Spark. A new
//! method needs a row there, and a call in `probes` if its state is a run's own or reported.

mod newest;
mod runs;
mod warm;

use crate::connect::start_servers;
use crate::jvm::libraries::fetch;
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Builder, Fixture, stop_clean};
use doyen_tests::jvm;
use doyen_tests::needs::Need;
use doyen_tests::program::{find_doyen, root};
use doyen_tests::running::{ChildProcess, run};
use doyen_tests::services::{conda, spark};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Below nextest's limit, so that a run that is still shrinking shows what it has found.
const WITHIN: Duration = Duration::from_secs(800);

fn options(python: Need) -> Builder {
    jvm::install_connect(find_doyen(), &python.python()).unwrap();
    Fixture::servers(1).python(python.python())
}

fn delta_option() -> String {
    let jars = std::env::join_paths(fetch("io/delta")).unwrap();
    format!("--delta={}", jars.display())
}

async fn compare(builder: Builder, arguments: &[&str]) {
    compare_with(builder, arguments, &[]).await;
}

/// The plain Spark gets these variables.
async fn compare_with(builder: Builder, arguments: &[&str], variables: &[(String, String)]) {
    let folder = tempfile::tempdir().unwrap();
    let mut python = Command::new(builder.options().python.as_ref().unwrap());
    python.envs(variables.iter().cloned());
    let builder = builder.settings("spark.context-settings.context-init-timeout = 300s\n");
    let (cluster, gateways) = start_servers(builder).await;
    let gateway = format!("--gateway={}", gateways[0]);
    let all = [arguments, &[gateway.as_str()]].concat();
    run_checks(&cluster, python, "compare.py", &all, folder.path()).await;
    // The check `runs` deletes its own contexts.
    let context = (!arguments.contains(&"runs")).then_some("compared");
    stop_clean(cluster, context.as_slice()).await;
}

async fn run_checks(
    cluster: &Cluster,
    mut python: Command,
    script: &str,
    arguments: &[&str],
    folder: &Path,
) {
    python.arg("-B");
    python.arg(root().join("tests/tests/plain_spark").join(script));
    python.args(arguments).current_dir(folder);
    python.arg(format!("--url=http://{}", cluster.server(0).http_address()));
    python.arg("--doyen").arg(find_doyen());
    python.env("PYTHONPATH", root().join("server/clients/python"));
    let mut script = ChildProcess::start(python, folder, "compare").unwrap();
    let status = script.wait(WITHIN).await;
    let has_passed = status.is_ok_and(|status| status.success());
    assert!(has_passed, "{}\n{}", script.stdout(), script.stderr());
}

#[needs(Spark, Connect)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_short_run_agrees() {
    compare(options(Need::Connect), &["--short", "sequences", "values"]).await;
}

#[needs(Heavy, Connect, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_run_agrees() {
    compare(options(Need::Connect), &["caches", "sequences", "values"]).await;
}

#[needs(Heavy, Connect)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sequences_agree_with_hive() {
    compare(options(Need::Connect), &["--hive", "sequences"]).await;
}

#[needs(Heavy, Connect)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sequences_agree_with_delta() {
    compare(options(Need::Connect), &[&delta_option(), "sequences"]).await;
}

#[needs(Heavy, Connect)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn iceberg_shares_connections_not_cache() {
    let iceberg = format!("--iceberg={}", fetch("2.12/1.7.1")[0].display());
    compare(options(Need::Connect), &[&iceberg, "iceberg"]).await;
}

#[needs(Heavy, Connect)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn applications_match_spark_submit() {
    compare(options(Need::Connect), &["submit"]).await;
}

#[needs(Connect4, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spark_4_1_agrees() {
    let checks = ["--short", "caches", "sequences", "values", "jdbc"];
    compare(options(Need::Connect4), &checks).await;
}

#[needs(Connect4_3, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spark_4_3_agrees() {
    let checks = ["caches", "sequences", "values", "submit", "jdbc"];
    compare(options(Need::Connect4_3), &checks).await;
}

#[needs(Heavy, Connect, Java21)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_hadoop_on_java_21() {
    let folder = tempfile::tempdir().unwrap();
    let builder = options(Need::Connect);
    let home = folder.path().join("spark");
    copy_without_hadoop(&spark::home(&Need::Connect.python()).unwrap(), &home);
    let java = conda::java_home(conda::JAVA_21).unwrap();
    let builder = builder.env("SPARK_HOME", &home).env("JAVA_HOME", java);
    // An empty folder, so that the JVM part is compiled against this Spark.
    let built = folder.path().join("jvm").display().to_string();
    let builder = builder.settings(format!(
        "spark.context-settings.doyen {{ jvm-dir = {built:?}, class-data-sharing = off }}\n"
    ));
    compare(builder, &["--short", "values"]).await;
}

/// As Spark's download "without Hadoop" is set up.
fn copy_without_hadoop(spark: &Path, home: &Path) {
    run(Command::new("cp").arg("-rs").arg(spark).arg(home)).unwrap();
    let move_jars = "mkdir -p hadoop conf && mv jars/hadoop-* hadoop";
    run(Command::new("sh").args(["-c", move_jars]).current_dir(home)).unwrap();
    let script = "echo loading\nSPARK_DIST_CLASSPATH=\"$SPARK_HOME/conf:$SPARK_HOME/hadoop/*\"\n";
    fs::write(home.join("conf/spark-env.sh"), script).unwrap();
}
