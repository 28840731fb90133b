//! Runs the benchmarks' script in one way, checks what it prints, and measures its time.

use crate::bench::spark::in_ms;
use anyhow::{Result, bail, ensure};
use doyen_tests::program::root;
use doyen_tests::running::tail;
use doyen_tests::services::spark;
use doyen_tests::wheel;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;
use tempfile::TempDir;
use tokio::process::Command;

const FOLDER: &str = "xtask/tasks/src/bench/application";
const SCRIPT: &str = "script.py";
const PRINTED: &str = "20 2450000\n";
/// The shared context.
pub(super) const CONTEXT: &str = "bench";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Bare,
    Cold,
    Warm,
    Shared,
    /// In the shared context too.
    Project,
}

pub(super) struct ScriptRunner<'a> {
    doyen: PathBuf,
    url: String,
    python: &'a Path,
    spark_home: PathBuf,
    /// Has the script, and a wheel that its `requirements.txt` names.
    project: TempDir,
}

impl<'a> ScriptRunner<'a> {
    pub(super) fn new(doyen: PathBuf, url: String, python: &'a Path) -> Result<Self> {
        let sources = root().join(FOLDER);
        let project = tempfile::tempdir()?;
        let path = |name| project.path().join(name);
        let wheel = "orders-1-py3-none-any.whl";
        fs::copy(sources.join(SCRIPT), path(SCRIPT))?;
        fs::write(path(wheel), wheel::build(&sources, "orders", "1")?)?;
        fs::write(path("requirements.txt"), format!("./{wheel}\n"))?;
        Ok(Self {
            doyen,
            url,
            python,
            spark_home: spark::home(python)?,
            project,
        })
    }

    /// The milliseconds from the command to its exit.
    pub(super) async fn time(&self, way: Way) -> Result<f64> {
        let written = tempfile::tempdir()?;
        let mut command = self.command(way);
        command.arg(SCRIPT).arg(written.path().join("orders"));
        command.current_dir(&self.project).kill_on_drop(true);
        let begun = Instant::now();
        let output = command.output().await?;
        let took = in_ms(begun);
        let printed = String::from_utf8_lossy(&output.stdout);
        let log = String::from_utf8_lossy(&output.stderr);
        if !output.status.success() || printed != PRINTED {
            let log = tail(&log, 30);
            bail!("{way:?}: the script printed {printed:?}\n{log}");
        }
        let note = log
            .lines()
            .find(|line| line.starts_with("doyen: ") && line.contains("warm"));
        ensure!(
            note.is_some_and(|note| note.contains("started in a warm JVM")) == (way == Way::Warm),
            "{way:?}: the run did not start in this way: {note:?}"
        );
        Ok(took)
    }

    fn command(&self, way: Way) -> Command {
        let options: &[&str] = match way {
            Way::Bare => return self.spark_submit(),
            // This is Spark's default, but a value that is set does not fit the pool.
            Way::Cold => &["--driver-memory", "1g"],
            Way::Warm => &[],
            Way::Shared => &["--context", CONTEXT],
            Way::Project => &["--context", CONTEXT, "--project", "."],
        };
        let mut command = Command::new(&self.doyen);
        command.args(["run", "--url", &self.url]).args(options);
        command
    }

    /// Without the UI, which Doyen's runs do not start either.
    fn spark_submit(&self) -> Command {
        let mut command = Command::new(self.spark_home.join("bin/spark-submit"));
        command
            .args(["--master", "local[4]", "--conf", "spark.ui.enabled=false"])
            .env("SPARK_HOME", &self.spark_home)
            .env("SPARK_LOCAL_IP", "127.0.0.1")
            .env("PYSPARK_PYTHON", self.python);
        command
    }
}
