//! Java, and private Python environments under `target/`.

use crate::say::Step;
use doyen_tests::jvm::{JobApi, SCALA_EXAMPLES};
use doyen_tests::running::run;
use doyen_tests::services::java_program;
use doyen_tests::{Outcome, program, trouble};
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The oldest Java that Spark 3.5 is run with here.
const JAVA_MIN: u32 = 11;
/// With later ones Hadoop 3.3, and so Spark 3.5, does not start.
const JAVA_MAX: u32 = 22;

/// A private environment with some packages.
pub(crate) struct Environment {
    /// What it is for.
    pub(crate) title: &'static str,
    /// Its folder under `target/`.
    pub(crate) folder: &'static str,
    /// What pip is to install, as `requirements.txt` has it. If it begins with `# complete`, nothing else.
    pub(crate) requirements: &'static str,
    /// A call that works if the packages do: a program of the environment, and its arguments.
    pub(crate) check: &'static [&'static str],
}

/// Checks Java, and makes the environment if it is not complete; the path of its Python.
///
/// # Errors
/// Java or Python is missing or too old, or pip fails: each with what to do.
pub(crate) fn spark_python() -> Outcome<PathBuf> {
    pyspark("pyspark-venv", "pyspark==3.5.6")
}

/// The same for Spark 4.
///
/// # Errors
/// As [`spark_python`].
pub(crate) fn spark_4_python() -> Outcome<PathBuf> {
    pyspark("pyspark4-venv", "pyspark==4.1.3")
}

/// PySpark 3.5 with the packages that its Spark Connect client needs.
///
/// # Errors
/// As [`spark_python`].
pub(crate) fn connect_python() -> Outcome<PathBuf> {
    let requirements = include_str!("../../../tests/tests/connect/requirements.txt");
    with_connect(&spark_python()?, "connect-venv", requirements)
}

/// The same for Spark 4.
///
/// # Errors
/// As [`spark_python`].
pub(crate) fn connect_4_python() -> Outcome<PathBuf> {
    let requirements = include_str!("../../../tests/tests/connect/requirements-4.txt");
    with_connect(&spark_4_python()?, "connect4-venv", requirements)
}

/// The same for Spark 4.3.
///
/// # Errors
/// As [`spark_python`].
pub(crate) fn connect_4_3_python() -> Outcome<PathBuf> {
    let requirements = include_str!("../../../tests/tests/connect/requirements-4.txt");
    let spark = pyspark("pyspark43-venv", "pyspark==4.3.0")?;
    with_connect(&spark, "connect43-venv", requirements)
}

/// Installs the job API for the PySpark of this Python; a jar of the Scala examples.
///
/// # Errors
/// Its libraries cannot be fetched, or something does not compile.
pub(crate) fn scala_examples(doyen: &Path, python: &Path) -> Outcome<Vec<u8>> {
    let step = Step::begin("install the job API (`doyen jvm install`)");
    let api = JobApi::without_archive(doyen, python)?;
    step.done("");
    let step = Step::begin("compile the Scala examples");
    let jar = api.jar(SCALA_EXAMPLES)?;
    step.done("");
    Ok(jar)
}

/// # Errors
/// Java is missing, or Spark does not run on its version.
pub(crate) fn require_java() -> Outcome<()> {
    check_java(&java_program())
}

fn pyspark(folder: &'static str, requirements: &'static str) -> Outcome<PathBuf> {
    require_java()?;
    let environment = Environment {
        title: "PySpark",
        folder,
        requirements,
        check: &["python", "-c", "import pyspark; print(pyspark.__version__)"],
    };
    environment.programs().map(|folder| folder.join("python"))
}

/// An environment that takes PySpark, which is large, from that of `spark`.
fn with_connect(
    spark: &Path,
    folder: &'static str,
    requirements: &'static str,
) -> Outcome<PathBuf> {
    let environment = Environment {
        title: "Spark Connect's client",
        folder,
        requirements,
        check: &["python", "-c", "import grpc, pandas, pyarrow"],
    };
    let python = environment.programs()?.join("python");
    let packages = |python: &Path| {
        let ask = "import sysconfig; print(sysconfig.get_path('purelib'))";
        run(Command::new(python).args(["-c", ask]))
    };
    let link = Path::new(packages(&python)?.trim()).join("spark.pth");
    fs::write(link, packages(spark)?)?;
    Ok(python)
}

impl Environment {
    /// The folder of its programs; makes the environment if it is not complete.
    ///
    /// # Errors
    /// Python is missing or pip fails: each with what to do.
    pub(crate) fn programs(&self) -> Outcome<PathBuf> {
        let folder = program::target().join(self.folder);
        let programs = folder.join("bin");
        let marker = folder.join(".doyen-complete");
        let step = Step::begin(format!("{} in target/{}", self.title, self.folder));
        let wanted = self.requirements;
        if fs::read_to_string(&marker).is_ok_and(|text| text == wanted) && programs.exists() {
            step.done("there already");
            return Ok(programs);
        }
        match self.install(&step, &folder, &programs) {
            Ok(()) => {
                fs::write(&marker, wanted)?;
                step.done("installed");
                Ok(programs)
            }
            Err(error) => {
                step.failed();
                Err(error)
            }
        }
    }

    fn install(&self, step: &Step, folder: &Path, programs: &Path) -> Outcome<()> {
        // An incomplete one, of an interrupted run: a fresh one is quicker than to find out what lacks.
        if folder.exists() {
            fs::remove_dir_all(folder)?;
        }
        let mut venv = Command::new("python3");
        venv.args(["-m", "venv"]).arg(folder);
        follow(
            step,
            venv,
            "install Python 3.8 or later with its `venv` module (python3-venv)",
        )?;
        let requirements = folder.join("requirements.txt");
        fs::write(&requirements, self.requirements)?;
        // PySpark comes as sources: a wheel of 350 MB is made and unpacked at once.
        let stored = folder.join("stored.cfg");
        fs::write(&stored, "[bdist_wheel]\ncompression = stored\n")?;
        let mut pip = Command::new(programs.join("python"));
        pip.env("DIST_EXTRA_CONFIG", stored);
        // Bytecode is made when it is first used.
        pip.args(["-m", "pip", "install", "--no-input", "--no-compile"]);
        pip.args(["--disable-pip-version-check", "--progress-bar", "off", "-r"]);
        pip.arg(requirements);
        pip.args((self.requirements.starts_with("# complete")).then_some("--no-deps"));
        follow(
            step,
            pip,
            "pip needs its package index; without it: `demo --engine process`",
        )?;
        let [program, arguments @ ..] = self.check else {
            return Ok(());
        };
        let mut check = Command::new(programs.join(program));
        check.args(arguments);
        let remedy = format!("remove {} and try again", folder.display());
        follow(step, check, &remedy)
    }
}

/// Runs a command, shows its last line, and on failure tells its last words and the remedy.
fn follow(step: &Step, mut command: Command, remedy: &str) -> Outcome<()> {
    let name = command.get_program().display().to_string();
    // What goes wrong is told on standard error: both go into one pipe.
    let (reader, writer) = std::io::pipe()?;
    command
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer);
    let spawned = command.spawn();
    // The command holds the pipe's other end, which must close for the reading below to end.
    drop(command);
    let mut child = spawned.map_err(|e| trouble(format!("cannot run {name}: {e}; {remedy}")))?;
    let mut last = Vec::new();
    for line in BufReader::new(reader).lines().map_while(Result::ok) {
        step.progress(&line);
        last.push(line);
    }
    let status = child.wait()?;
    if status.success() {
        return Ok(());
    }
    let words = last[last.len().saturating_sub(8)..].join("\n");
    Err(trouble(format!(
        "{name} ended with {status}; {remedy}\n{words}"
    )))
}

fn check_java(java: &Path) -> Outcome<()> {
    let remedy = format!(
        "Spark needs Java {JAVA_MIN} to {JAVA_MAX}: install one (Debian: `apt install \
         openjdk-17-jre-headless`) or set JAVA_HOME; without Java: `demo --engine process`, \
         `ci --without-spark`"
    );
    let output = Command::new(java)
        .arg("-version")
        .stdin(Stdio::null())
        .output();
    let output =
        output.map_err(|e| trouble(format!("cannot run {}: {e}. {remedy}", java.display())))?;
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    match java_version(&text) {
        Some(version) if (JAVA_MIN..=JAVA_MAX).contains(&version) => Ok(()),
        Some(version) => Err(trouble(format!(
            "{} is Java {version}. {remedy}",
            java.display()
        ))),
        None => Err(trouble(format!(
            "{} -version says: {text}. {remedy}",
            java.display()
        ))),
    }
}

/// The major version in what `java -version` says: 8 for `"1.8.0_392"`, 17 for `"17.0.15"`.
fn java_version(text: &str) -> Option<u32> {
    let quoted = text.split('"').nth(1)?;
    let mut numbers = quoted
        .split(['.', '-', '_', '+'])
        .map_while(|part| part.parse().ok());
    match numbers.next()? {
        1 => numbers.next(),
        major => Some(major),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn java_versions_are_read_old_and_new() {
        for (text, version) in [
            (
                "openjdk version \"17.0.15\" 2025-04-15\nOpenJDK Runtime",
                Some(17),
            ),
            ("java version \"1.8.0_392\"", Some(8)),
            ("openjdk version \"21\" 2023-09-19", Some(21)),
            ("openjdk version \"22-ea\" 2024", Some(22)),
            ("no java here", None),
        ] {
            assert_eq!(java_version(text), version, "{text}");
        }
    }

    #[test]
    fn a_java_that_is_missing_too_old_or_none_is_told_with_the_remedy() {
        let folder = tempfile::tempdir().unwrap();
        let fake = |name: &str, says: &str| {
            let path = folder.path().join(name);
            fs::write(&path, format!("#!/bin/sh\necho '{says}' >&2\n")).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
            path
        };
        check_java(&fake("good", "openjdk version \"17.0.15\"")).unwrap();
        for (java, part) in [
            (folder.path().join("missing"), "cannot run"),
            (fake("old", "java version \"1.8.0_392\""), "is Java 8"),
            (fake("none", "no java here"), "says: no java here"),
        ] {
            let error = check_java(&java).unwrap_err().to_string();
            for part in [part, "JAVA_HOME", "demo --engine", "ci --without"] {
                assert!(error.contains(part), "no `{part}` in: {error}");
            }
        }
    }

    #[test]
    fn a_failing_command_tells_its_last_words_and_the_remedy() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo one; echo two >&2; exit 4"]);
        let error = follow(&Step::begin("test"), command, "do this")
            .unwrap_err()
            .to_string();
        assert!(error.contains("do this\none\ntwo"), "{error}");
        let missing = Command::new("/no/such/program");
        let error = follow(&Step::begin("test"), missing, "do that")
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("/no/such/program") && error.contains("do that"),
            "{error}"
        );
    }
}
