//! Real Spark: runs that print megabytes in large writes, in each kind of context, on busy cores.

use super::plan::same;
use anyhow::{Result, ensure};
use doyen_tests::applications::SOON;
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Fixture, create_spark_context};
use doyen_tests::jvm::{JobApi, SHORT_RUN};
use doyen_tests::needs::Need;
use doyen_tests::program::find_doyen;
use doyen_tests::running::tail;
use doyen_tests::spin::Spinners;
use doyen_tests::{wait, wheel};
use std::fs;
use std::ops::Range;
use std::path::Path;
use std::process::Stdio;
use tokio::process::Command;
use tokio::time::timeout;

/// As `tests/jobs/LargeWrites.java`.
const SCRIPT: &str = "import sys
parts, rows = map(int, sys.argv[1:])
for first in range(1000000, 1000000 + parts * rows, rows):
    print('\\n'.join(f'{row}' + 'r' * 92 for row in range(first, first + rows)))
";
const ROW_BYTES: usize = 100;
const WARM: &str = "doyen: started in a warm JVM";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    Shared,
    Cold,
    Warm,
}

async fn run(cluster: &Cluster, folder: &Path, start: Start, seed: u64) -> Result<()> {
    let api = cluster.api(0);
    let mut rng = fastrand::Rng::with_seed(seed);
    let rows = rng.usize(700..5_000);
    let parts = (rng.usize(1_000_000..=11_500_000) / ROW_BYTES).div_ceil(rows);
    let mut command = Command::from(cluster.doyen_at(0, "run"));
    match start {
        Start::Shared => drop(command.args(["--context", "shared"])),
        // No spare has that much.
        Start::Cold => drop(command.args(["--driver-memory", "700m"])),
        Start::Warm => {
            let is_ready = async || {
                let pools = api.get("/spares").await?.json();
                ensure!(pools[0]["ready"] == 1, "{pools}");
                Ok(())
            };
            wait::until("a JVM is warm", SOON, is_ready).await?;
        }
    }
    match seed % 3 {
        0 => command.args(["--class", "apps.LargeWrites", "large.jar"]),
        _ => command.arg("large.py"),
    };
    command.args([parts, rows].map(|count| count.to_string()));
    command.current_dir(folder).stdin(Stdio::null());
    let output = timeout(SOON, command.kill_on_drop(true).output()).await??;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}", tail(&said, 20));
    ensure!(said.contains(WARM) == (start == Start::Warm), "{said}");
    let filler = "r".repeat(92);
    let expected = (1_000_000..).take(parts * rows);
    let expected: String = expected.map(|row| format!("{row}{filler}\n")).collect();
    same("standard output", &output.stdout, expected.as_bytes())
}

/// Fifty runs, with the seeds from `first` on. The warm ones follow each other, and on busy cores a
/// JVM can take two minutes to warm up, so each test has only three of them.
async fn large_writes_arrive(first: u64) {
    let python = Need::Spark.python();
    let job_api = JobApi::without_archive(find_doyen(), &python).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let classes = job_api.compile("tests/jobs/LargeWrites.java").unwrap();
    fs::write(
        folder.path().join("large.jar"),
        wheel::zip(&classes).unwrap(),
    )
    .unwrap();
    fs::write(folder.path().join("large.py"), SCRIPT).unwrap();
    let settings = format!(
        "{SHORT_RUN}doyen.spares.warm.applications = 1\ndoyen.stop-drivers = true\n\
         spark.jobserver.max-jobs-per-context = 4\n"
    );
    let mut cluster = Fixture::servers(1)
        .python(python)
        .settings(settings)
        .start()
        .await;
    create_spark_context(&cluster.api(0), "shared", &[], SOON)
        .await
        .unwrap();
    let _busy = Spinners::start(2).unwrap();
    let runs = async |start, seeds: Range<u64>| {
        for seed in seeds.map(|seed| first + seed) {
            let outcome = run(&cluster, folder.path(), start, seed).await;
            outcome.unwrap_or_else(|error| panic!("{start:?}, seed {seed}: {error:#}"));
        }
    };
    tokio::join!(
        runs(Start::Shared, 0..18),
        runs(Start::Shared, 18..35),
        runs(Start::Cold, 35..47),
        runs(Start::Warm, 47..50)
    );
    cluster.stop_all().await.unwrap();
}

#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_writes_from_seed_0_on_busy_cores() {
    large_writes_arrive(0).await;
}

#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_writes_from_seed_50_on_busy_cores() {
    large_writes_arrive(50).await;
}

#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_writes_from_seed_100_on_busy_cores() {
    large_writes_arrive(100).await;
}

#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_writes_from_seed_150_on_busy_cores() {
    large_writes_arrive(150).await;
}
