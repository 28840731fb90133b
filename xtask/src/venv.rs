//! Private Python environments under `target/`.

use crate::{build, conda, java, machine};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Error, Result};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Ends the range of Pythons of packages that are known to fail on no later one.
pub const OR_LATER: u32 = 30;

/// The newest Python that Spark 3.5 supports. Every environment works on it.
const OLDER_PYTHON: &str = "python=3.11";

/// The Spark of most tests.
pub const PYSPARK: Environment = Environment {
    title: "PySpark",
    folder: "pyspark-venv",
    requirements: "pyspark==3.5.6",
    // Its copy of cloudpickle cannot serialise a function on 3.14.
    pythons: 8..=13,
    check: &["python", "-c", "import pyspark; print(pyspark.__version__)"],
};

/// The Spark that runs on the newest Java and Python.
pub const PYSPARK_4_3: Environment = Environment {
    folder: "pyspark43-venv",
    requirements: "pyspark==4.3.0",
    pythons: 11..=OR_LATER,
    ..PYSPARK
};

/// The Spark of the demo, and the Javas that it runs on: that of the tests if the machine's own Java and
/// Python allow it, so that it is downloaded once.
#[must_use]
pub fn spark_of_demo() -> (Environment, RangeInclusive<u32>) {
    let has_python = PYSPARK.is_installed() || machine::find_python(&PYSPARK.pythons).is_ok();
    match has_python && java::require(&java::FOR_SPARK_3).is_ok() {
        true => (PYSPARK, java::FOR_SPARK_3),
        false => (PYSPARK_4_3, java::FOR_SPARK_4_3),
    }
}

/// Holds the requirements of an environment whose installation has finished.
const MARKER: &str = ".doyen-complete";

/// A private environment with some packages.
#[derive(Debug)]
pub struct Environment {
    /// What it is for.
    pub title: &'static str,
    /// Its folder under `target/`.
    pub folder: &'static str,
    /// What pip is to install, as `requirements.txt` has it. If it begins with `# complete`, nothing else.
    pub requirements: &'static str,
    /// The minor versions of Python 3 on which the packages work.
    pub pythons: RangeInclusive<u32>,
    /// A call that works if the packages do: a program of the environment, and its arguments.
    pub check: &'static [&'static str],
}

impl Environment {
    /// The folder of its programs.
    #[must_use]
    pub fn programs(&self) -> PathBuf {
        self.path().join("bin")
    }

    /// Whether it has these requirements, and its Python still exists.
    #[must_use]
    pub fn is_installed(&self) -> bool {
        let installed = fs::read_to_string(self.path().join(MARKER));
        installed.is_ok_and(|text| text == self.requirements)
            && self.programs().join("python").exists()
    }

    /// # Errors
    /// It is not installed, and the machine has no Python for it.
    pub fn require_python(&self) -> Result<()> {
        match self.is_installed() {
            true => Ok(()),
            false => self.base_python().map(drop),
        }
    }

    /// Installs it, unless that is done. `progress` gets pip's lines.
    ///
    /// # Errors
    /// Python is missing or pip fails. Each error has the remedy.
    pub fn install(&self, progress: &dyn Fn(&str)) -> Result<()> {
        let folder = self.path();
        fs::create_dir_all(build::target())?;
        let lock = File::create(folder.with_extension("lock"))?;
        lock.lock()?;
        if self.is_installed() {
            return Ok(());
        }
        let mut venv = Command::new(self.base_python()?);
        venv.args(["-m", "venv", "--clear"]).arg(&folder);
        follow(venv, progress, &self.remedy())?;
        let offline =
            "pip needs its package index; without it: `demo --engine process`, `cargo test`";
        follow(self.pip(&folder)?, progress, offline)?;
        self.run_check(progress)?;
        fs::write(folder.join(MARKER), self.requirements)
    }

    /// Gives an installed one the newest versions that its requirements allow. Returns the last
    /// line that its check prints.
    ///
    /// # Errors
    /// pip or the check fails.
    pub fn upgrade(&self, progress: &dyn Fn(&str)) -> Result<String> {
        let lock = File::create(self.path().with_extension("lock"))?;
        lock.lock()?;
        let mut pip = self.pip(&self.path())?;
        pip.arg("--upgrade");
        follow(pip, progress, "pip needs its package index")?;
        self.run_check(progress)
    }

    fn run_check(&self, progress: &dyn Fn(&str)) -> Result<String> {
        let [program, arguments @ ..] = self.check else {
            return Ok(String::new());
        };
        let mut check = Command::new(self.programs().join(program));
        check.args(arguments);
        follow(check, progress, &self.remedy())
    }

    fn remedy(&self) -> String {
        format!("remove {} and try again", self.path().display())
    }

    fn path(&self) -> PathBuf {
        build::target().join(self.folder)
    }

    /// One of the machine, else conda-forge's.
    fn base_python(&self) -> Result<PathBuf> {
        let found = machine::find_python(&self.pythons);
        if found.is_err() && conda::require_micromamba().is_ok() {
            let prefix = conda::environment(OLDER_PYTHON, &mut |text| eprintln!("… {text}"))?;
            return Ok(prefix.join("bin/python3"));
        }
        found.map(PathBuf::from).map_err(|problem| {
            let versions = match self.pythons.clone().into_inner() {
                (min, OR_LATER) => format!("3.{min} or later"),
                (min, max) => format!("3.{min} to 3.{max}"),
            };
            Error::other(format!(
                "{problem}. For {}, install Python {versions} with its `venv` module (Debian: \
                 `apt install python3-venv`), as `python3` or `python3.N` in PATH, or put \
                 `micromamba` in PATH to have it fetched",
                self.title
            ))
        })
    }

    fn pip(&self, folder: &Path) -> Result<Command> {
        let requirements = folder.join("requirements.txt");
        fs::write(&requirements, self.requirements)?;
        // PySpark comes as sources: a wheel of 350 MB is made and unpacked at once.
        let stored = folder.join("stored.cfg");
        fs::write(&stored, "[bdist_wheel]\ncompression = stored\n")?;
        let mut pip = Command::new(self.programs().join("python"));
        pip.env("DIST_EXTRA_CONFIG", stored);
        // Its cache is outside `target/`. The variable also reaches the pip that fetches build tools.
        pip.env("PIP_NO_CACHE_DIR", "1");
        // A `user = true` in pip.conf fails in an environment.
        pip.env("PIP_USER", "0");
        // Bytecode is made when it is first used.
        pip.args(["-m", "pip", "install", "--no-input", "--no-compile"]);
        pip.args(["--disable-pip-version-check", "--progress-bar", "off", "-r"]);
        pip.arg(requirements);
        pip.args(
            self.requirements
                .starts_with("# complete")
                .then_some("--no-deps"),
        );
        Ok(pip)
    }
}

/// Runs a command, and passes its lines on. Returns the last one. An error has the remedy and the last lines.
fn follow(mut command: Command, progress: &dyn Fn(&str), remedy: &str) -> Result<String> {
    let name = command.get_program().display().to_string();
    // Standard output and error go into one pipe.
    let (reader, writer) = std::io::pipe()?;
    command
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer);
    let spawned = command.spawn();
    // The command holds the pipe's other end, which must close for the reading below to end.
    drop(command);
    let mut child =
        spawned.map_err(|e| Error::other(format!("cannot run {name}: {e}; {remedy}")))?;
    let mut last = Vec::new();
    for line in BufReader::new(reader).lines().map_while(Result::ok) {
        progress(&line);
        last.push(line);
    }
    let status = child.wait()?;
    if status.success() {
        return Ok(last.pop().unwrap_or_default());
    }
    let words = last[last.len().saturating_sub(8)..].join("\n");
    Err(Error::other(format!(
        "{name} ended with {status}; {remedy}\n{words}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_has_output_and_remedy() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo one; echo two >&2; exit 4"]);
        let error = follow(command, &|_| (), "do this").unwrap_err().to_string();
        assert!(error.contains("do this\none\ntwo"), "{error}");
        let missing = Command::new("/no/such/program");
        let error = follow(missing, &|_| (), "do that").unwrap_err().to_string();
        assert!(
            error.contains("/no/such/program") && error.contains("do that"),
            "{error}"
        );
    }
}
