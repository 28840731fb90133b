//! The JVM part of the engine: its Scala sources, carried in this program, and their build.
//!
//! Spark ships the Scala compiler, so the build needs nothing else, except for two libraries that
//! the job API has in its signatures. Packages carry those, or a starting server fetches them.
//! Without them the host alone is built, which runs Python jobs.

use super::compiler::{self, Compiler, scratch_in};
use super::connect;
use super::installation::{Installation, default_python};
use crate::request_settings::RequestSettings;
use doyen_config::Settings as ServerSettings;
use doyen_core::identity::ContextId;
use doyen_core::input::EffectReport;
use doyen_core::jobs::compilation::TIMEOUT;
use doyen_jobs::host_path::HostPath;
use doyen_support::hex::hex;
use doyen_support::net::download::{download, without_login};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Where libraries are fetched from; `DOYEN_MAVEN_CENTRAL` names a mirror.
const CENTRAL: &str = "https://repo1.maven.org/maven2";
/// How long a starting server tries to fetch the libraries, which have 1 MB, and a build waits for it.
const FETCH_TIMEOUT: Duration = Duration::from_secs(30);
/// DStreams are part of the job API; the other two have no successor in Spark 3.5.
const SILENCED: &str = "-Wconf:msg=DStream is deprecated:s,msg=JavaConverters:s,msg=Remapper:s";

macro_rules! sources {
    ($($path:literal),* $(,)?) => {
        &[$(($path, include_str!(concat!("../../../../drivers/jvm/", $path)))),*]
    };
}

/// A file's path below `drivers/jvm`, and its text.
type Source = (&'static str, &'static str);

/// Those in `host` need no library. The compiler gets all in one folder, so file names are unique.
const SOURCES: &[Source] = sources![
    "api/Api.scala",
    "api/ContextFactory.scala",
    "api/Factories.scala",
    "api/FactorySupport.scala",
    "api/JavaApi.scala",
    "api/Loading.scala",
    "api/NamedObjects.scala",
    "api/PythonFactory.scala",
    "api/SparkJob.scala",
    "api/Util.scala",
    "host/context/Application.scala",
    "host/context/Bootstrap.scala",
    "host/context/Channel.scala",
    "host/context/ConnectClients.scala",
    "host/context/ConnectQueries.scala",
    "host/context/ConnectService.scala",
    "host/context/ConnectSessions.scala",
    "host/context/ContextFiles.scala",
    "host/context/Errors.scala",
    "host/context/Folders.scala",
    "host/context/HadoopLogin.scala",
    "host/context/HostPlugin.scala",
    "host/context/Inspection.scala",
    "host/context/LeftFiles.scala",
    "host/context/Main.scala",
    "host/context/NamedStore.scala",
    "host/context/SharedSparkContext.scala",
    "host/context/SparkSettings.scala",
    "host/context/Summaries.scala",
    "host/context/Training.scala",
    "host/internals/ConnectInternals.scala",
    "host/internals/GuardedListener.scala",
    "host/internals/Internals.scala",
    "host/internals/Registries.scala",
    "host/internals/RunInternals.scala",
    "host/internals/SessionInternals.scala",
    "host/internals/StreamInternals.scala",
    "host/internals/SubmitInternals.scala",
    "host/internals/ThreadInternals.scala",
    "host/jobs/Agent.scala",
    "host/jobs/ClassCheck.scala",
    "host/jobs/ClassPaths.scala",
    "host/jobs/Conflicts.scala",
    "host/jobs/GlobalPool.scala",
    "host/jobs/JarSet.scala",
    "host/jobs/JobJars.scala",
    "host/jobs/JobLogging.scala",
    "host/jobs/JobOutput.scala",
    "host/jobs/Jobs.scala",
    "host/jobs/JvmJobs.scala",
    "host/jobs/MainMethod.scala",
    "host/jobs/OwnJvm.scala",
    "host/jobs/Ownership.scala",
    "host/jobs/PlacedMain.scala",
    "host/jobs/Placeholders.scala",
    "host/jobs/ProjectFolder.scala",
    "host/jobs/PythonJobs.scala",
    "host/jobs/PythonLog.scala",
    "host/jobs/References.scala",
    "host/jobs/Results.scala",
    "host/jobs/RunOutput.scala",
    "host/jobs/Services.scala",
    "host/jobs/Streams.scala",
    "host/jobs/Termination.scala",
    "host/jobs/ThrownMain.scala",
    "host/notebook/CellClasses.scala",
    "host/notebook/CellJson.scala",
    "host/notebook/CellOutput.scala",
    "host/notebook/CellValues.scala",
    "host/notebook/ScalaInterpreter.scala",
    "host/notebook/Sessions.scala",
    "host/notebook/Statements.scala",
    "host/shared/FileLayout.scala",
    "host/shared/Guest.scala",
    "host/shared/GuestScope.scala",
    "host/shared/Guests.scala",
    "host/shared/Redirection.scala",
    "host/shared/Redirects.scala",
    "host/shared/RunExit.scala",
    "host/shared/RunProperties.scala",
    "host/shared/RunScope.scala",
    "host/shared/RunSettings.scala",
    "host/shared/SharedMain.scala",
    "host/shared/ShippedFiles.scala",
    "host/shared/StaticState.scala",
    "host/shared/StreamPaths.scala",
    "host/shared/WorkingFolder.scala",
    "host/sql/ArrowPieces.scala",
    "host/sql/Caches.scala",
    "host/sql/CatalogPlugins.scala",
    "host/sql/Logins.scala",
    "host/sql/Lookups.scala",
    "host/sql/OwnedCache.scala",
    "host/sql/QueryFailed.scala",
    "host/sql/QueryRows.scala",
    "host/sql/SqlChecks.scala",
    "host/sql/SqlParameters.scala",
    "host/sql/SqlQuery.scala",
    "host/sql/SqlScript.scala",
    "host/sql/SqlSessions.scala",
    "host/sql/SqlVariables.scala",
    "host/sql/SqlWarnings.scala",
    "host/sql/TableCheck.scala",
    "host/sql/Warehouse.scala",
    "host/warm/WarmFit.scala",
    "host/warm/WarmJvm.scala",
    "host/warm/WarmLeftovers.scala",
    "host/warm/WarmNames.scala",
    "host/warm/WarmProperties.scala",
    "host/warm/WarmQueries.scala",
    "host/warm/WarmReset.scala",
    "host/warm/WarmUp.scala",
    "jobs/FactoryCheck.scala",
    "jobs/JobApplication.scala",
    "jobs/JobClasses.scala",
    "jobs/SharedObjects.scala",
    "jobs/UniversalFactory.scala",
];

/// A jar of Maven Central. The job API's have the versions that spark-jobserver's jobs were compiled against.
struct Library<'a> {
    path: &'a str,
    sha256: &'static str,
}

const CONFIG: Library<'static> = Library {
    path: "com/typesafe/config/1.4.1/config-1.4.1.jar",
    sha256: "4c0aa7e223c75c8840c41fc183d4cd3118140a1ee503e3e08ce66ed2794c948f",
};
const SCALACTIC_2_12: Library<'static> = Library {
    path: "org/scalactic/scalactic_2.12/3.1.4/scalactic_2.12-3.1.4.jar",
    sha256: "b1df40d13f0e077659ecd0cd78be02791b9c0659c2ab0c352e6528306084fbc8",
};
const SCALACTIC_2_13: Library<'static> = Library {
    path: "org/scalactic/scalactic_2.13/3.1.4/scalactic_2.13-3.1.4.jar",
    sha256: "be6859e48ecaa7ad00bd3520d958909830ad6c30fdd69f9811f19f67d9315e83",
};

/// The JVM part, built for one Spark.
#[derive(Clone, Debug)]
pub struct JvmPart {
    pub jar: PathBuf,
    /// Those of the job API; empty if the jar holds the host alone.
    pub libraries: Vec<PathBuf>,
    /// Spark Connect's service, which Spark 3.5 lacks, if it is installed.
    pub(crate) connect_jar: Option<PathBuf>,
    /// The folders that were searched, which also hold class data archives.
    pub(crate) folders: Vec<PathBuf>,
}

/// Where built jars are looked for. New ones go into the first folder.
pub struct JvmFolders<'a> {
    folders: Vec<PathBuf>,
    /// Whether `doyen.jvm-dir` names the folder. Then only `doyen jvm install` downloads into it.
    is_named: bool,
    spark: &'a Installation,
    environment: &'a BTreeMap<String, String>,
}

impl<'a> JvmFolders<'a> {
    /// The setting `doyen.jvm-dir`; else `jvm` in this data folder, in the user's default one, and in
    /// the package.
    pub fn new(
        settings: &RequestSettings,
        data_dir: &Path,
        spark: &'a Installation,
        environment: &'a BTreeMap<String, String>,
    ) -> Self {
        let named = settings.host_path(HostPath::JVM_DIR);
        let folders = match &named {
            Some(folder) => vec![PathBuf::from(folder)],
            None => {
                let user = directories::ProjectDirs::from("", "", "doyen");
                let user = user.map(|folders| folders.data_dir().join("jvm"));
                let own = std::iter::once(data_dir.join("jvm"));
                own.chain(user).chain(packaged_folder()).collect()
            }
        };
        Self {
            folders,
            is_named: named.is_some(),
            spark,
            environment,
        }
    }

    /// Fetches the libraries and builds everything, unless that is done.
    ///
    /// # Errors
    /// A library cannot be fetched, or the build fails.
    pub async fn install(&self, progress: &(dyn Fn(&str) + Sync)) -> io::Result<JvmPart> {
        self.fetch_missing(progress).await?;
        self.prepare(progress).await
    }

    /// Fetches the libraries for a server whose program came without them. A failure is only logged:
    /// nothing but job classes in Scala and Java needs them.
    pub(crate) async fn complete_libraries(&self) {
        if !self.awaits_libraries() {
            return;
        }
        let fetch = async {
            let _lock = compiler::lock(self.first(), TIMEOUT).await?;
            self.fetch_missing(&|step| tracing::info!("{step}")).await
        };
        let why = match timeout(FETCH_TIMEOUT, fetch).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("their download took over {} s", FETCH_TIMEOUT.as_secs()),
        };
        tracing::warn!(
            "job classes in Scala and Java cannot run until `doyen jvm install` has fetched their \
             libraries: {why}"
        );
    }

    fn awaits_libraries(&self) -> bool {
        !self.is_named && !self.has_libraries()
    }

    async fn fetch_missing(&self, progress: &(dyn Fn(&str) + Sync)) -> io::Result<()> {
        for library in self.libraries() {
            if self.existing(library.name()).is_none() {
                progress(&format!("fetching {}", library.name()));
                library.fetch(self.first()).await?;
            }
        }
        Ok(())
    }

    /// Fetches the jar of Spark Connect's service, if this Spark needs it and it is not here.
    ///
    /// # Errors
    /// It cannot be fetched.
    pub async fn install_connect(&self, progress: &(dyn Fn(&str) + Sync)) -> io::Result<()> {
        let missing = connect::pinned_jar(self.spark).filter(|_| self.connect_jar().is_none());
        let Some((path, sha256)) = missing else {
            return Ok(());
        };
        let library = Library {
            path: &path,
            sha256,
        };
        progress(&format!("fetching {}", library.name()));
        library.fetch(self.first()).await
    }

    /// Builds as much as the libraries that are here allow, unless that is done. Needs no network.
    ///
    /// # Errors
    /// The build fails.
    pub(crate) async fn prepare(&self, progress: &(dyn Fn(&str) + Sync)) -> io::Result<JvmPart> {
        compiler::remove_old_scratch(self.first());
        if self.awaits_libraries() && self.built().is_none() {
            // A server that has just started may be fetching them.
            drop(timeout(FETCH_TIMEOUT, compiler::lock(self.first(), TIMEOUT)).await);
        }
        let (name, sources, libraries) = self.plan();
        if let Some(jar) = self.existing(&name) {
            return Ok(self.part(jar, libraries));
        }
        let Installation { scala, version, .. } = self.spark;
        let what = format!("compiling Doyen's JVM part for Spark {version} and Scala {scala}");
        progress(&format!("{what}, which takes 20 s to a few minutes"));
        let jar = self.first().join(name);
        let compiled = timeout(TIMEOUT, self.compile(&sources, &libraries, &jar));
        let why = match compiled.await {
            Ok(Ok(())) => return Ok(self.part(jar, libraries)),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("It did not end within {} s", TIMEOUT.as_secs()),
        };
        Err(io::Error::other(format!(
            "{what} failed; the compiler's log is {}, and `doyen jvm install` on that host tries \
             again. {why}",
            compiler::log_of(&jar).display()
        )))
    }

    /// The same for the start of a context, whose timeout does not run during a compilation (E16).
    pub(crate) async fn prepare_for(
        &self,
        context: &ContextId,
        reports: &mpsc::Sender<EffectReport>,
        progress: &(dyn Fn(&str) + Sync),
    ) -> io::Result<JvmPart> {
        if let Some(part) = self.built() {
            return Ok(part);
        }
        let report = |is_running| EffectReport::Compiling {
            context: context.clone(),
            is_running,
        };
        let _ = reports.send(report(true)).await;
        let part = self.prepare(progress).await;
        let _ = reports.send(report(false)).await;
        part
    }

    /// What [`Self::prepare`] would return, if it has nothing to build. It tidies up likewise.
    pub(super) fn built(&self) -> Option<JvmPart> {
        compiler::remove_old_scratch(self.first());
        let (name, _, libraries) = self.plan();
        Some(self.part(self.existing(&name)?, libraries))
    }

    /// All folders, in the order in which they are searched.
    pub fn all(&self) -> &[PathBuf] {
        &self.folders
    }

    /// The jar's name, its sources, and the libraries that are here.
    fn plan(&self) -> (String, Vec<&'static Source>, Vec<PathBuf>) {
        let found = self
            .libraries()
            .map(|library| self.existing(library.name()));
        let libraries: Vec<PathBuf> = found.into_iter().collect::<Option<_>>().unwrap_or_default();
        let is_wanted = |path: &str| !libraries.is_empty() || path.starts_with("host/");
        let sources: Vec<_> = SOURCES.iter().filter(|(path, _)| is_wanted(path)).collect();
        let mut hash = Sha256::new();
        for (path, text) in &sources {
            hash.update([*path, "\0", *text, "\0"].concat());
        }
        let Installation { scala, version, .. } = self.spark;
        let part = if libraries.is_empty() { "host" } else { "jvm" };
        let digest = hex(&hash.finalize()[..6]);
        let name = format!("doyen-{part}_{scala}-{version}-{digest}.jar");
        (name, sources, libraries)
    }

    /// Whether the libraries are here; a driver builds the rest itself.
    pub fn has_libraries(&self) -> bool {
        let is_here = |library: &Library<'_>| self.existing(library.name()).is_some();
        self.libraries().iter().all(is_here)
    }

    /// The folder that new files go into.
    pub(crate) fn first(&self) -> &Path {
        self.folders
            .first()
            .map_or(Path::new("."), PathBuf::as_path)
    }

    fn libraries(&self) -> [Library<'static>; 2] {
        match self.spark.scala.as_str() {
            "2.12" => [CONFIG, SCALACTIC_2_12],
            _ => [CONFIG, SCALACTIC_2_13],
        }
    }

    fn part(&self, jar: PathBuf, libraries: Vec<PathBuf>) -> JvmPart {
        let connect_jar = self.connect_jar();
        JvmPart {
            jar,
            libraries,
            connect_jar,
            folders: self.folders.clone(),
        }
    }

    /// The jar of exactly this version, which an operator may have put here; else the pinned one.
    fn connect_jar(&self) -> Option<PathBuf> {
        let (path, sha256) = connect::pinned_jar(self.spark)?;
        let pinned = Library {
            path: &path,
            sha256,
        };
        let exact = self.existing(&connect::jar_name(&self.spark.version));
        exact.or_else(|| self.existing(pinned.name()))
    }

    fn existing(&self, name: &str) -> Option<PathBuf> {
        let mut files = self.folders.iter().map(|folder| folder.join(name));
        files.find(|file| file.is_file())
    }

    /// Makes `jar`, unless the compiler that it has to wait for does.
    async fn compile(
        &self,
        sources: &[&(&str, &str)],
        libraries: &[PathBuf],
        jar: &Path,
    ) -> io::Result<()> {
        let hadoop = self.spark.provided_jars(self.environment).await;
        let lock = compiler::lock(self.first(), TIMEOUT).await?;
        if jar.is_file() {
            return Ok(());
        }
        let scratch = scratch_in(self.first())?;
        let libraries = [libraries, hadoop.as_deref().unwrap_or_default()].concat();
        let mut command = self.scalac(&libraries)?;
        for (path, text) in sources {
            let name = path.rsplit('/').next().unwrap_or(path);
            fs::write(scratch.path().join(name), text)?;
            command.push(name.into());
        }
        let compiler = Compiler {
            lock,
            scratch,
            command,
            environment: self.environment,
            timeout: TIMEOUT,
        };
        let compiled = compiler.run(jar).await;
        compiled.map_err(|error| hadoop.err().map_or(error, io::Error::other))
    }

    /// The command line of Spark's Scala compiler, without the sources.
    fn scalac(&self, libraries: &[PathBuf]) -> io::Result<Vec<OsString>> {
        let spark = self.spark.home.join("jars/*");
        let entries = std::iter::once(&spark).chain(libraries);
        let entries: Vec<PathBuf> = entries.map(std::path::absolute).collect::<Result<_, _>>()?;
        let class_path = std::env::join_paths(entries).map_err(io::Error::other)?;
        let mut options = vec!["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xss4m"];
        options.extend(["scala.tools.nsc.Main", "-usejavacp", "-encoding", "UTF-8"]);
        options.extend(["-deprecation", "-feature", "-unchecked", SILENCED]);
        options.extend(["-d", compiler::OUTPUT]);
        // A later Spark may deprecate what these sources use, and still run them.
        options.extend(self.spark.is_tested().then_some("-Xfatal-warnings"));
        let mut command = vec![self.spark.java.clone().into(), "-cp".into(), class_path];
        command.extend(options.into_iter().map(OsString::from));
        Ok(command)
    }
}

impl Library<'_> {
    fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or(self.path)
    }

    /// Downloads the jar into `folder`, unless its checksum is wrong.
    async fn fetch(&self, folder: &Path) -> io::Result<()> {
        let central = std::env::var("DOYEN_MAVEN_CENTRAL").unwrap_or_else(|_| CENTRAL.to_owned());
        let scheme = if central.contains(":/") {
            ""
        } else {
            "http://"
        };
        let url = format!("{scheme}{}/{}", central.trim_end_matches('/'), self.path);
        let url = url::Url::parse(&url).map_err(|error| {
            io::Error::other(format!("DOYEN_MAVEN_CENTRAL is not a URL: {error}"))
        })?;
        let shown = without_login(&url);
        let remedy = format!(
            "Name a mirror of Maven Central with DOYEN_MAVEN_CENTRAL, or put the file into {}",
            folder.display()
        );
        let refuse =
            |why: String| io::Error::other(format!("cannot fetch {shown}: {why}. {remedy}"));
        let bytes = download(&url)
            .await
            .map_err(|error| refuse(error.to_string()))?;
        let found = hex(&Sha256::digest(&bytes));
        if found != self.sha256 {
            let expected = self.sha256;
            return Err(refuse(format!("its SHA-256 is {found}, not {expected}")));
        }
        let scratch = scratch_in(folder)?;
        let partial = scratch.path().join(self.name());
        fs::write(&partial, bytes)?;
        fs::rename(partial, folder.join(self.name()))
    }
}

/// Fetches the libraries of every Scala version that this folder lacks. Needs no Spark.
///
/// # Errors
/// A library cannot be fetched or written.
pub async fn fetch_libraries(folder: &Path, progress: &(dyn Fn(&str) + Sync)) -> io::Result<()> {
    for library in [CONFIG, SCALACTIC_2_12, SCALACTIC_2_13] {
        if !folder.join(library.name()).is_file() {
            progress(&format!("fetching {}", library.name()));
            library.fetch(folder).await?;
        }
    }
    Ok(())
}

/// Fetches the libraries that the server's default Spark lacks. Drivers cannot: they get neither the
/// server's proxy nor its mirror, which may have passwords.
pub async fn fetch_missing_libraries(server: &ServerSettings) {
    let context = RequestSettings::of_operator(&server.context_defaults.to_string());
    let Some(context) = context.ok().filter(|_| server.engine == "spark") else {
        return;
    };
    if context.host_path(HostPath::JVM_DIR).is_some() {
        return;
    }
    let environment = crate::environment::allowed();
    // A context's start and `doyen doctor` report a Spark that is missing.
    if let Ok(spark) = Installation::find(&context, &default_python(server), &environment).await {
        let folders = JvmFolders::new(&context, &server.data_dir, &spark, &environment);
        folders.complete_libraries().await;
    }
}

/// `PREFIX/share/doyen/jvm` for the program `PREFIX/bin/doyen`.
fn packaged_folder() -> Option<PathBuf> {
    Some(doyen_support::own_program::prefix()?.join("share/doyen/jvm"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// The paths of the Scala files below a folder of `drivers/jvm`.
    fn scala_files(folder: &str) -> Vec<String> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../drivers/jvm");
        let mut files = Vec::new();
        for entry in fs::read_dir(root.join(folder)).unwrap() {
            let path = format!("{folder}/{}", entry.unwrap().file_name().display());
            if root.join(&path).is_dir() {
                files.extend(scala_files(&path));
            } else if !path.ends_with("/README.md") {
                files.push(path);
            }
        }
        files
    }

    #[test]
    fn every_source_file_is_carried() {
        let mut on_disk = ["api", "host", "jobs"].map(scala_files).concat();
        on_disk.sort();
        let mut carried: Vec<&str> = SOURCES.iter().map(|(path, _)| *path).collect();
        carried.sort_unstable();
        assert_eq!(carried, on_disk);
    }

    #[test]
    fn file_names_are_unique() {
        let names = SOURCES.iter().map(|(path, _)| Path::new(path).file_name());
        assert_eq!(names.collect::<BTreeSet<_>>().len(), SOURCES.len());
    }
}
