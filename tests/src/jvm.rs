//! Jars of jobs, compiled as their authors would: against what `doyen jvm classpath` prints.

use crate::program::{root, target};
use crate::running::run;
use crate::services::{java_program, spark};
use crate::wheel;
use anyhow::Result;
use sha2::{Digest, Sha256};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The examples in Scala, which need no JDK.
pub const SCALA_EXAMPLES: &str = "server/drivers/examples/jvm/src/main/scala";
/// The examples in both languages.
pub const EXAMPLES: &str = "server/drivers/examples/jvm/src";
const JOB_API: &str = "server/drivers/jvm/api";

/// Settings for a Spark that runs a few small jobs, perhaps on a busy machine. The optimising compiler
/// and a class data archive would cost more than they save.
pub const SHORT_RUN: &str = r#"spark.context-settings {
  context-init-timeout = 300s
  spark.driver.extraJavaOptions = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
  spark.sql.shuffle.partitions = 4
  doyen.class-data-sharing = off
}
"#;

/// The class files of a jar, by their paths in it.
pub type Classes = Vec<(String, Vec<u8>)>;

/// The job API, installed for one Spark.
#[derive(Debug)]
pub struct JobApi {
    /// The folder of that Spark.
    pub spark_home: PathBuf,
    class_path: String,
}

/// Where all servers of tests keep Doyen's JVM part, so that it and its archive are built once.
#[must_use]
pub fn folder() -> PathBuf {
    target().join("jvm")
}

/// Installs the JVM part with Spark Connect's jar for the PySpark of this Python, unless that is done.
///
/// # Errors
/// That Python has no PySpark, or `doyen jvm install` fails.
pub fn install_connect(doyen: &Path, python: &Path) -> Result<()> {
    let mut command = Command::new(doyen);
    command
        .args(["jvm", "install", "--connect", "--dir"])
        .arg(folder());
    run(command.arg("--spark-home").arg(spark::home(python)?)).map(drop)
}

/// Installs the JVM part and the class data archive for the PySpark of this Python, unless that is
/// done. Returns the line about the archive.
///
/// # Errors
/// That Python has no PySpark, or `doyen jvm install` fails.
pub fn install(doyen: &Path, python: &Path) -> Result<String> {
    let mut command = Command::new(doyen);
    command.args(["jvm", "install", "--dir"]).arg(folder());
    let printed = run(command
        .env("PYSPARK_PYTHON", python)
        .env_remove("SPARK_HOME"))?;
    Ok(printed.lines().next_back().unwrap_or_default().to_owned())
}

impl JobApi {
    /// Installs it for the PySpark of this Python, with the class data archive that the servers of
    /// all tests then share.
    ///
    /// # Errors
    /// That Python has no PySpark, or `doyen jvm` fails.
    pub fn install(doyen: &Path, python: &Path) -> Result<Self> {
        install(doyen, python)?;
        Self::without_archive(doyen, python)
    }

    /// Installs it alone, unless that is done.
    ///
    /// # Errors
    /// That Python has no PySpark, or `doyen jvm classpath` fails.
    pub fn without_archive(doyen: &Path, python: &Path) -> Result<Self> {
        let spark_home = spark::home(python)?;
        let mut command = Command::new(doyen);
        command.args(["jvm", "classpath", "--dir"]).arg(folder());
        let class_path = run(command.arg("--spark-home").arg(&spark_home))?;
        Ok(Self {
            class_path: class_path.trim().to_owned(),
            spark_home,
        })
    }

    /// What jobs are compiled against.
    #[must_use]
    pub fn class_path(&self) -> &str {
        &self.class_path
    }

    /// A jar of the sources in a file or folder of the repository.
    ///
    /// # Errors
    /// As [`Self::compile`].
    pub fn jar(&self, sources: &str) -> Result<Vec<u8>> {
        wheel::zip(&self.compile(sources)?)
    }

    /// Their classes. They are compiled once for each content and Spark.
    ///
    /// # Errors
    /// A compiler is missing, fails or warns.
    pub fn compile(&self, sources: &str) -> Result<Classes> {
        let sources = files_below(&root().join(sources))?;
        let mut hash = Sha256::new_with_prefix(self.spark_home.as_os_str().as_encoded_bytes());
        for source in sources.iter().chain(&files_below(&root().join(JOB_API))?) {
            hash.update(fs::read(source)?);
        }
        let name: String = hash.finalize()[..8]
            .iter()
            .map(|b| format!("{b:02x}"))
            .collect();
        let classes = folder().join(format!("classes-{name}"));
        let lock = File::create(classes.with_extension("lock"))?;
        lock.lock()?;
        if !classes.is_dir() {
            let scratch = tempfile::tempdir_in(folder())?;
            self.compile_into(&sources, scratch.path())?;
            fs::rename(scratch.keep(), &classes)?;
        }
        let entry = |file: PathBuf| {
            let name = file.strip_prefix(&classes).unwrap_or(&file);
            Ok((name.display().to_string(), fs::read(&file)?))
        };
        files_below(&classes)?.into_iter().map(entry).collect()
    }

    fn compile_into(&self, sources: &[PathBuf], classes: &Path) -> Result<()> {
        let of = |ending: &str| {
            let is_it = |file: &&PathBuf| file.extension().is_some_and(|found| found == ending);
            sources.iter().filter(is_it).collect::<Vec<_>>()
        };
        let mut scalac = Command::new(java_program());
        scalac.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xss4m"]);
        scalac.args(["scala.tools.nsc.Main", "-usejavacp"]);
        scalac.args(["-deprecation", "-feature", "-Xfatal-warnings"]);
        // Jobs of spark-jobserver use both, and must compile unchanged.
        scalac.arg("-Wconf:msg=DStream is deprecated:s,msg=LazyList:s");
        let mut javac = Command::new(java_program().with_file_name("javac"));
        javac.args(["-proc:none", "-Xlint:all,-path,-classfile", "-Werror"]);
        for (mut compiler, sources) in [(scalac, of("scala")), (javac, of("java"))] {
            if !sources.is_empty() {
                compiler.env("CLASSPATH", &self.class_path);
                run(compiler
                    .args(["-encoding", "UTF-8", "-d"])
                    .arg(classes)
                    .args(sources))?;
            }
        }
        Ok(())
    }
}

/// A file, or all below a folder, sorted.
fn files_below(path: &Path) -> Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(path)? {
        files.extend(files_below(&entry?.path())?);
    }
    files.sort();
    Ok(files)
}
