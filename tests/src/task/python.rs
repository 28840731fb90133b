//! The Python environments that tests, the demo and the benchmarks need.

use super::say::Step;
use crate::jvm::{JobApi, SCALA_EXAMPLES};
use crate::needs::Need;
use crate::running::run;
use anyhow::Result;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::java;
use xtask::venv::{Environment, PYSPARK};

/// What the Spark Connect client of PySpark 3.5 needs.
pub const CONNECT: Environment = Environment {
    title: "Spark Connect's client",
    folder: "connect-venv",
    requirements: include_str!("../../tests/connect/requirements.txt"),
    pythons: 11..=13,
    check: &["python", "-c", "import grpc, pandas, pyarrow"],
};

/// Installs an environment as a step, unless that is done. Returns the folder of its programs.
///
/// # Errors
/// Python is missing or pip fails: each with the remedy.
pub fn install(environment: &Environment) -> Result<PathBuf> {
    if !environment.is_installed() {
        let Environment { title, folder, .. } = environment;
        let step = Step::begin(format!("install {title} in target/{folder}"));
        if let Err(error) = environment.install(&|line| step.progress(line)) {
            step.failed();
            return Err(error.into());
        }
        step.done("");
    }
    Ok(environment.programs())
}

/// Checks Java, and installs PySpark 3.5. Returns its Python.
///
/// # Errors
/// Java or Python is missing or has the wrong version, or pip fails: each with the remedy.
pub fn spark_python() -> Result<PathBuf> {
    java::require(&java::FOR_SPARK_3)?;
    Ok(install(&PYSPARK)?.join("python"))
}

/// The same with the packages that its Spark Connect client needs.
///
/// # Errors
/// As [`spark_python`].
pub fn connect_python() -> Result<PathBuf> {
    Need::Java17.check(&mut |_| ())?;
    with_spark(&CONNECT, &spark_python()?)
}

/// Installs an environment that takes PySpark, which is large, from the Python `spark`.
///
/// # Errors
/// As [`install`].
pub fn with_spark(environment: &Environment, spark: &Path) -> Result<PathBuf> {
    let python = install(environment)?.join("python");
    let packages = |python: &Path| {
        let ask = "import sysconfig; print(sysconfig.get_path('purelib'))";
        run(Command::new(python).args(["-c", ask]))
    };
    let link = Path::new(packages(&python)?.trim()).join("spark.pth");
    fs::write(link, packages(spark)?)?;
    Ok(python)
}

/// Installs the job API for the PySpark of this Python; a jar of the Scala examples.
///
/// # Errors
/// Its libraries cannot be fetched, or something does not compile.
pub fn scala_examples(doyen: &Path, python: &Path) -> Result<Vec<u8>> {
    let step = Step::begin("install the job API (`doyen jvm install`)");
    let api = JobApi::without_archive(doyen, python)?;
    step.done("");
    let step = Step::begin("compile the Scala examples");
    let jar = api.jar(SCALA_EXAMPLES)?;
    step.done("");
    Ok(jar)
}
