//! The Spark and the Java that a context runs on.

use super::own_python::own_python;
use crate::request_settings::RequestSettings;
use doyen_config::PYTHON_KEY;
use doyen_config::Settings as ServerSettings;
use doyen_jobs::host_path::HostPath;
use std::collections::BTreeMap;
use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tokio::process::Command;

/// Prints the folder of PySpark without importing it, which takes half a second.
const FIND_PYSPARK: &str = "import importlib.util as u, os\n\
                            s = u.find_spec('pyspark')\n\
                            print(os.path.dirname(s.origin) if s and s.origin else '')";
/// As Spark's scripts find it. What `spark-env.sh` prints is not part of it.
const PRINT_DIST_CLASS_PATH: &str =
    r#". "$SPARK_HOME/bin/load-spark-env.sh" >&2; printf %s "$SPARK_DIST_CLASSPATH""#;
/// The Hadoop in Spark 3.5 and 4.1 calls a method that Java 23 and later refuse.
const JAVA_MAX: u32 = 22;

/// The lines of Spark that Doyen's tests run on, with the minor versions of Python 3 that each
/// lists in its package's metadata. Spark 4.3 is older than Python 3.15, and works on it.
const TESTED: [((u32, u32), RangeInclusive<u32>); 3] =
    [((3, 5), 8..=11), ((4, 1), 10..=14), ((4, 3), 11..=15)];

/// An installed Spark with the Java that starts it.
#[derive(Clone, Debug)]
pub struct Installation {
    pub home: PathBuf,
    /// As `3.5.6`.
    pub version: String,
    /// Scala's binary version, as `2.12`.
    pub scala: String,
    pub java: PathBuf,
    /// The major version, if the installation states it.
    pub(super) java_version: Option<u32>,
}

/// Why there is no usable Spark or Java.
#[derive(Debug, thiserror::Error)]
#[error("{problem}.{}", .remedy.as_ref().map(|remedy| format!(" {remedy}")).unwrap_or_default())]
pub struct InstallationError {
    pub problem: String,
    pub remedy: Option<String>,
}

impl InstallationError {
    const fn new(problem: String) -> Self {
        Self {
            problem,
            remedy: None,
        }
    }

    fn with_remedy(problem: String, remedy: impl Into<String>) -> Self {
        Self {
            problem,
            remedy: Some(remedy.into()),
        }
    }
}

impl Installation {
    /// Spark is that of the setting `spark.home`, else of `SPARK_HOME`, else PySpark.
    ///
    /// # Errors
    /// What is missing or does not fit, with the remedy.
    pub async fn find(
        settings: &RequestSettings,
        python: &str,
        environment: &BTreeMap<String, String>,
    ) -> Result<Self, InstallationError> {
        let variable = |name: &str| environment.get(name).filter(|value| !value.is_empty());
        let named = settings.host_path(HostPath::SPARK_HOME);
        let (home, source) = match (named, variable("SPARK_HOME")) {
            (Some(home), _) => (PathBuf::from(home), "the setting spark.home"),
            (None, Some(home)) => (PathBuf::from(home), "SPARK_HOME"),
            (None, None) => (pyspark_home(python, environment).await?, "PySpark"),
        };
        let shown = home.display();
        if !home.join("bin/spark-submit").is_file() {
            return Err(InstallationError::new(format!(
                "{source} is {shown}, but there is no bin/spark-submit in it"
            )));
        }
        let (scala, version) = versions(&home).ok_or_else(|| {
            InstallationError::new(format!(
                "{source} is {shown}, but there is no jars/spark-core_*.jar in it"
            ))
        })?;
        let java = java(variable("JAVA_HOME"), variable("PATH"))?;
        let installation = Self {
            java_version: java_version(&java),
            home,
            version,
            scala,
            java,
        };
        installation.check()?;
        Ok(installation)
    }

    /// Major and minor version of Spark.
    pub(super) fn line(&self) -> (u32, u32) {
        let mut numbers = self
            .version
            .split('.')
            .map(|part| part.parse().unwrap_or(0));
        (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
    }

    /// Whether Doyen's tests run on this line of Spark.
    pub(super) fn is_tested(&self) -> bool {
        TESTED.iter().any(|(line, _)| *line == self.line())
    }

    /// Warnings for combinations that start, but that Spark's documentation does not support.
    pub fn warnings(&self) -> Vec<String> {
        let version = &self.version;
        let supported = self.supported_java();
        let mut warnings = Vec::new();
        if let Some(java) = self.java_version.filter(|java| java > supported.end()) {
            let effect = if self.has_working_arrow() {
                "Arrow and pandas_udf may fail"
            } else {
                "Spark Connect and pandas_udf fail. Install Java 17 and set JAVA_HOME"
            };
            warnings.push(format!(
                "Spark {version} supports Java up to {}, and this is Java {java}: {effect}",
                supported.end()
            ));
        }
        if !self.is_tested() {
            warnings.push(format!(
                "Doyen is tested with Spark 3.5, 4.1 and 4.3, and this is Spark {version}"
            ));
        }
        warnings
    }

    /// A warning if this Spark does not support the Python that has printed this for `--version`.
    pub fn python_warning(&self, printed: &str) -> Option<String> {
        let (_, supported) = TESTED.iter().find(|(line, _)| *line == self.line())?;
        let (_, rest) = printed.rsplit_once("Python 3.")?;
        let minor = rest.split(|c: char| !c.is_ascii_digit()).next()?;
        let minor = minor.parse().ok().filter(|it| !supported.contains(it))?;
        let effect = match self.line() < (4, 0) && minor > *supported.end() {
            true => "toPandas() needs setuptools here, and other calls may fail",
            false => "calls may fail",
        };
        Some(format!(
            "this is Python 3.{minor}, and Spark {} supports 3.{} to 3.{}: {effect}",
            self.version,
            supported.start(),
            supported.end()
        ))
    }

    /// Spark's own jars, sorted.
    pub fn jars(&self) -> Vec<PathBuf> {
        jars_of(&self.home)
    }

    /// The Arrow in Spark 3.5 needs a constructor that Java 21 has dropped. Queries avoid it.
    pub fn has_working_arrow(&self) -> bool {
        self.line() >= (4, 0) || self.java_version.is_none_or(|java| java < 21)
    }

    /// The jars of `SPARK_DIST_CLASSPATH` if this is a Spark "without Hadoop", else none.
    ///
    /// # Errors
    /// They do not include Hadoop either.
    pub async fn provided_jars(
        &self,
        environment: &BTreeMap<String, String>,
    ) -> Result<Vec<PathBuf>, InstallationError> {
        if has_hadoop(&self.jars()) {
            return Ok(Vec::new());
        }
        crate::keeper_client::require_sweep();
        let mut bash = Command::new("bash");
        bash.args(["-c", PRINT_DIST_CLASS_PATH]);
        bash.env_clear()
            .envs(environment)
            .env("SPARK_HOME", &self.home);
        let output = bash.stdin(Stdio::null()).kill_on_drop(true).output().await;
        let output = output.map_err(|error| {
            InstallationError::new(format!("bash cannot run spark-env.sh: {error}"))
        })?;
        let class_path = String::from_utf8_lossy(&output.stdout);
        let entries = class_path.split(':').flat_map(|entry| {
            let folder = entry.strip_suffix('*').map(Path::new);
            folder.map_or_else(|| vec![entry.into()], jars_in)
        });
        let jars: Vec<PathBuf> = entries.filter(|entry| entry.is_file()).collect();
        if has_hadoop(&jars) {
            return Ok(jars);
        }
        Err(InstallationError::with_remedy(
            format!(
                "Hadoop's jars are neither in {}/jars nor in SPARK_DIST_CLASSPATH",
                self.home.display()
            ),
            "Put `export SPARK_DIST_CLASSPATH=$(hadoop classpath)` into Spark's conf/spark-env.sh.",
        ))
    }

    fn supported_java(&self) -> RangeInclusive<u32> {
        match self.line() {
            (..4, _) => 8..=17,
            (4, 0 | 1) => 17..=21,
            _ => 17..=25,
        }
    }

    fn check(&self) -> Result<(), InstallationError> {
        let version = &self.version;
        if self.line() < (3, 5) {
            return Err(InstallationError::new(format!(
                "{} is Spark {version}; Doyen needs Spark 3.5 or later",
                self.home.display()
            )));
        }
        let min = *self.supported_java().start();
        let max = if self.line() <= (4, 1) {
            JAVA_MAX
        } else {
            u32::MAX
        };
        match self.java_version {
            Some(java) if !(min..=max).contains(&java) => Err(InstallationError::with_remedy(
                format!(
                    "{} is Java {java}, with which Spark {version} does not start",
                    self.java.display()
                ),
                "Install Java 17 and set JAVA_HOME. For Java 25, use Spark 4.3.",
            )),
            _ => Ok(()),
        }
    }
}

/// The Python of a context with default settings, whose PySpark may be its Spark.
pub fn default_python(server: &ServerSettings) -> String {
    let is_named = server.is_set(PYTHON_KEY);
    let of_environment = std::env::var("PYSPARK_PYTHON").ok().filter(|_| !is_named);
    of_environment.unwrap_or_else(|| server_python(server))
}

/// The Python that the configuration names, else that of Doyen's wheel, else the key's default.
pub(crate) fn server_python(server: &ServerSettings) -> String {
    let own = (!server.is_set(PYTHON_KEY)).then(own_python).flatten();
    own.unwrap_or_else(|| server.python.clone())
}

async fn pyspark_home(
    python: &str,
    environment: &BTreeMap<String, String>,
) -> Result<PathBuf, InstallationError> {
    const NOT_FOUND: &str = "Spark was not found: SPARK_HOME is not set";
    const OR_SPARK: &str = "Or install Spark and set SPARK_HOME or the setting spark.home. Jobs \
                            that are built for Scala 2.12 need pyspark==3.5.6.";
    let output = Command::new(python)
        .args(["-c", FIND_PYSPARK])
        .env_clear()
        .envs(environment)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await
        .map_err(|error| {
            InstallationError::with_remedy(
                format!("{NOT_FOUND}, and {python} cannot be started ({error})"),
                format!(
                    "Install Python 3.8 or later with `pip install pyspark`, or name one \
                     by the setting python.executable. {OR_SPARK}"
                ),
            )
        })?;
    let printed = String::from_utf8_lossy(&output.stdout);
    match printed.lines().next_back() {
        Some(home) if output.status.success() && !home.is_empty() => Ok(PathBuf::from(home)),
        _ => Err(InstallationError::with_remedy(
            format!("{NOT_FOUND}, and PySpark is not there for {python}"),
            format!(
                "Install it with `{python} -m pip install pyspark`, or name another Python \
                 by the setting python.executable. {OR_SPARK}"
            ),
        )),
    }
}

fn jars_of(home: &Path) -> Vec<PathBuf> {
    jars_in(&home.join("jars"))
}

fn has_hadoop(jars: &[PathBuf]) -> bool {
    let mut names = jars.iter().filter_map(|jar| jar.file_name()?.to_str());
    names.any(|name| name.contains("hadoop-client-api") || name.contains("hadoop-common"))
}

fn jars_in(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten();
    let mut jars: Vec<PathBuf> = entries
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.extension().is_some_and(|ending| ending == "jar"))
        .collect();
    jars.sort();
    jars
}

/// The versions of Scala and Spark, from `spark-core_2.12-3.5.6.jar`.
fn versions(home: &Path) -> Option<(String, String)> {
    jars_of(home).iter().find_map(|jar| {
        let versions = jar.file_stem()?.to_str()?.strip_prefix("spark-core_")?;
        let (scala, spark) = versions.split_once('-')?;
        Some((scala.to_owned(), spark.to_owned()))
    })
}

fn java(home: Option<&String>, path: Option<&String>) -> Result<PathBuf, InstallationError> {
    let (folders, place) = match home {
        Some(home) => (
            vec![Path::new(home).join("bin")],
            format!("JAVA_HOME is {home}"),
        ),
        None => (
            std::env::split_paths(path.map_or("", String::as_str)).collect(),
            "no `java` is in PATH".to_owned(),
        ),
    };
    let mut candidates = folders.into_iter().map(|folder| folder.join("java"));
    candidates.find(|java| java.is_file()).ok_or_else(|| {
        InstallationError::with_remedy(
            format!("Java is not there ({place})"),
            "Install Java 17, e.g. `apt-get install openjdk-17-jre-headless`, or set JAVA_HOME.",
        )
    })
}

/// From the file `release` beside `bin`: starting Java to ask takes longer.
fn java_version(java: &Path) -> Option<u32> {
    let home = fs::canonicalize(java).ok()?.ancestors().nth(2)?.to_owned();
    let release = fs::read_to_string(home.join("release")).ok()?;
    let version = release
        .lines()
        .find_map(|line| line.strip_prefix("JAVA_VERSION=\""))?;
    let version = version.strip_prefix("1.").unwrap_or(version);
    version
        .split(|c: char| !c.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Folders that look like this Spark and this Java.
    async fn find(core: &str, java: &str) -> Result<Installation, InstallationError> {
        let folder = tempfile::tempdir().unwrap();
        let release = format!("JAVA_VERSION=\"{java}\"\n");
        let jar = format!("jars/spark-core_{core}.jar");
        for file in ["bin/spark-submit", "bin/java", "release", &jar] {
            let path = folder.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, &release).unwrap();
        }
        let home = folder.path().to_string_lossy().into_owned();
        let environment = ["SPARK_HOME", "JAVA_HOME"].map(|name| (name.to_owned(), home.clone()));
        Installation::find(
            &RequestSettings::default(),
            "no-python",
            &environment.into(),
        )
        .await
    }

    #[tokio::test]
    async fn unsupported_python_gets_warning() {
        for (core, supported) in [
            ("2.12-3.5.10", 8..=11),
            ("2.13-4.1.4", 10..=14),
            ("2.13-4.3.0", 11..=15),
        ] {
            let spark = find(core, "17").await.unwrap();
            for minor in 7..=16 {
                let warning = spark.python_warning(&format!("Python 3.{minor}.2\n"));
                assert_eq!(warning.is_none(), supported.contains(&minor), "{warning:?}");
            }
            assert_eq!(spark.python_warning("unknown option"), None);
        }
    }

    /// Versions outside of Spark's matrix are refused or warned of.
    #[tokio::test]
    async fn unsupported_versions() {
        let usual = find("2.12-3.5.1-amzn-0", "1.8.0_392").await.unwrap();
        assert_eq!((usual.scala.as_str(), usual.line()), ("2.12", (3, 5)));
        assert_eq!(usual.warnings(), [""; 0]);
        let newer = find("2.12-3.5.6", "21.0.2").await.unwrap();
        assert!(newer.warnings()[0].contains("supports Java up to 17"));
        for (core, java, part) in [
            ("2.13-4.1.3", "11.0.2", "is Java 11, with which Spark 4.1.3"),
            ("2.12-3.5.6", "25", "is Java 25"),
            ("2.12-3.5.6", "25", "does not start. Install Java 17"),
            ("2.11-2.4.7", "1.8.0", "needs Spark 3.5 or later"),
        ] {
            let error = find(core, java).await.unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
    }
}
