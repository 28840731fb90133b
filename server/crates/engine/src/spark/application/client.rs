//! An application in a context of its own, in client mode: the real `spark-submit`.
//!
//! Its settings go into a private file, so that no command line shows a secret. The Java agent
//! `doyen.host.Agent` does what the host of an ordinary context does beside running jobs.

use super::own::{Launch, OwnContext};
use super::warm_jvm::{Run, WarmJvm, announce_cold};
use super::{archives, outcome};
use crate::base::EngineBase;
use crate::environment::UI_ADDRESS;
use crate::java_options::{java_property, kerberos_option, quoted};
use crate::job::{JobChild, JobControl, JobEnd, JobFiles, JobProcess, unless_over};
use crate::keeper::protocol::{ChildOutput, ChildSpec, Exit, Rung};
use crate::keeper_client::{ChildEvent, ChildHandle};
use crate::managers::spark_submit::{is_padded, properties_text};
use crate::spark::adjustments::{self, append};
use crate::spark::class_archive::Sharing;
use crate::spark::command::{AgentSetup, line};
use crate::spark::conf::SparkConf;
use crate::spark::current_user;
use crate::spark::project::Interpreter;
use crate::spark::python::{self, Python};
use crate::spark::secrets::{check_in_client_mode, is_late};
use crate::spark::site_files::SiteDefaults;
use crate::spark::submit::{
    DRIVER_CLASS_PATH, JAVA_OPTIONS, LAUNCHER_OPTIONS, Submission, engine_child,
};
use crate::spark::{failed, installed, succession};
use anyhow::bail;
use doyen_auth::engine_user::{Access, share};
use doyen_core::records::job::{JobError, JobRecord};
use std::collections::BTreeMap;
use std::io::{self, Cursor, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipWriter};

/// The link to the JVM part, beside the agent's jar.
const HOST_LINK: &str = "doyen-host.jar";
/// The agent creates this file when the JVM gets a signal to end, and fills it if it has to use force.
const TERMINATED: &str = "terminated";
/// The exit code of a JVM after SIGTERM.
const TERMINATED_CODE: i32 = 143;
/// The agent enforces the grace period. After it, Spark may take this long to stop.
const SPARK_STOPS_WITHIN: Duration = Duration::from_secs(5);

type Properties = BTreeMap<String, String>;

/// An engine that has started nothing yet. No `Debug`: it holds secrets.
pub(crate) struct Submitter {
    own: OwnContext,
    host_jar: PathBuf,
    /// Doyen's defaults, then `spark-defaults.conf`, then the context's settings.
    properties: Properties,
    environment: Properties,
    python: Interpreter,
    sharing: Option<Sharing>,
    is_on_yarn: bool,
    proxies_ui: bool,
}

/// The process of an application.
enum Jvm {
    /// It runs the application already.
    Warm(ChildHandle),
    /// The keeper will report its start.
    New(ChildHandle),
    /// There is none, and nothing has run.
    Cancelled,
}

/// A JVM whose application gets the keeper's warnings, however it ends.
struct SubmittedJvm<'a> {
    handle: ChildHandle,
    files: &'a JobFiles,
}

impl JobProcess for SubmittedJvm<'_> {
    async fn next(&mut self) -> Option<ChildEvent> {
        let mut event = self.handle.next().await;
        if let (Some(ChildEvent::Exited(exit)), Some(capture)) = (&mut event, &self.files.capture) {
            for warning in std::mem::take(&mut exit.last_output).lines() {
                capture.warn(warning);
            }
        }
        event
    }

    async fn signal(&self, rung: Rung) {
        self.handle.signal(rung).await;
    }
}

impl Submitter {
    /// Finds Spark and resolves the settings.
    pub(crate) async fn start(base: &EngineBase) -> Result<Self, JobError> {
        let python = Python::of(base).map_err(failed)?;
        let (spark, part) = installed(base, &python).await?;
        let mut conf = SparkConf::of(&base.settings, &base.setup.defaults.spark_master);
        conf.add_site_files(&spark.home, &base.environment);
        conf.choose_login(&spark.home, &base.environment)
            .map_err(failed)?;
        conf.warnings.extend(succession::clear(base, &spark).await);
        let submission = Submission {
            base,
            spark: &spark,
            part: &part,
            conf: &conf,
            python: &python,
        };
        let mut properties = properties(&submission).map_err(failed)?;
        append(
            &mut properties,
            "spark.jars",
            &submission.class_path().await?,
        );
        let mut environment = python.environment_of_jvm(&base.environment);
        environment.insert("SPARK_HOME".into(), text_of(&spark.home));
        let launcher_options = environment.entry("SPARK_LAUNCHER_OPTS".into());
        launcher_options.or_insert_with(|| LAUNCHER_OPTIONS.into());
        let (interpreter, is_chosen) = python.interpreter();
        if is_chosen {
            let chosen = properties.entry("spark.pyspark.python".into());
            chosen.or_insert_with(|| interpreter.clone());
        }
        environment.insert("PYSPARK_PYTHON".into(), interpreter);
        let is_on_yarn = properties
            .get("spark.master")
            .is_some_and(|it| it == "yarn");
        // YARN would pass the class path on to other hosts.
        let sharing = submission.sharing();
        let sharing = sharing.filter(|it| it.class_path.is_none() || !is_on_yarn);
        if is_on_yarn {
            // YARN's proxy must reach the UI.
            environment.remove(UI_ADDRESS);
        }
        conf.warnings
            .extend(succession::of_untagged(base, &properties));
        let mut for_projects = python.for_projects(base, &spark);
        if let Some(program) = driver_python(&properties, &environment) {
            for_projects.program.clone_from(program);
        }
        Ok(Self {
            python: for_projects,
            own: OwnContext::new(base, &spark, &conf, &python),
            host_jar: part.jar,
            proxies_ui: base.view.proxies_ui() && !is_on_yarn,
            properties,
            environment,
            sharing,
            is_on_yarn,
        })
    }

    /// Why a JVM that `spare` has started cannot run this application. The JVM checks the rest.
    pub(super) fn misfit(&self, spare: &Self) -> Option<&'static str> {
        if self.is_on_yarn != spare.is_on_yarn {
            return Some("only one of the application and the pool has the master yarn");
        }
        // The jar's name has the versions of Spark and Scala.
        (self.environment != spare.environment || self.host_jar != spare.host_jar)
            .then_some("the host's Spark or Doyen's part of it has changed since the spare started")
    }

    /// The class path that the class data archive needs, if Spark's own does not fit it.
    pub(super) fn archive_class_path(&self) -> Option<&str> {
        self.sharing.as_ref()?.class_path.as_deref()
    }

    /// Runs the application in `warm` if that accepts it, and else in a new JVM.
    pub(crate) async fn run(
        &self,
        base: &EngineBase,
        job: &JobRecord,
        files: &JobFiles,
        control: JobControl,
        running: impl AsyncFnOnce(),
        warm: Option<WarmJvm>,
    ) -> JobEnd {
        let submit = async |launch: Launch<'_>| {
            let archives =
                archives::on_this_host(base, job, &self.properties, &launch.located.archives);
            let archives = match unless_over(&control, archives).await {
                Ok(archives) => archives,
                Err(end) => return end,
            };
            let mut warnings = self.own.warnings.clone();
            if launch.spec.is_python() {
                warnings.extend(self.python_warning(base, &launch).await);
            }
            let terminated = base.folder.temporary().join(TERMINATED);
            let setup = AgentSetup {
                proxies_ui: self.proxies_ui,
                report: launch.report,
                warnings: &warnings,
                is_python: launch.spec.is_python(),
                grace_ms: control.grace_ms(),
                supervised: job.supervision().is_some(),
                terminated: &terminated,
                archives: &archives,
                fetch: &launch.spec.fetch,
                env: &launch.spec.env,
                settings: &Properties::new(),
                python_site: None,
                login: current_user::of(base, job),
            };
            let launched = self.launch(base, files, &launch, &setup, &control, warm);
            let (handle, is_warm) = match launched.await {
                Ok(Jvm::Warm(handle)) => (handle, true),
                Ok(Jvm::New(handle)) => (handle, false),
                Ok(Jvm::Cancelled) => return JobEnd::Killed("cancelled"),
                Err(error) => return JobEnd::io("the application cannot be prepared", &error),
            };
            let mut child = JobChild {
                handle: SubmittedJvm { handle, files },
                control: JobControl {
                    grace: control.grace.map(|grace| grace + SPARK_STOPS_WITHIN),
                    ..control.clone()
                },
            };
            let end_of = |mut exit: Exit| {
                // An application that another process has terminated has not finished its work.
                if exit.is_success() && terminated.exists() {
                    exit.code = Some(TERMINATED_CODE);
                }
                outcome::of_exit(&exit, files)
            };
            let end = if is_warm {
                running().await;
                child.run_to_exit(async || {}, end_of).await
            } else {
                child.run_to_exit(running, end_of).await
            };
            with_agents_force(end, &terminated)
        };
        self.own
            .run(base, job, files, &control, &self.python, submit)
            .await
    }

    async fn python_warning(&self, base: &EngineBase, launch: &Launch<'_>) -> Option<String> {
        let mut environment = self.environment.clone();
        environment.extend(launch.spec.env.clone());
        let program = driver_python(&self.properties, &environment)?.into();
        let spec = ChildSpec {
            environment,
            ..engine_child(base, program, Vec::new())
        };
        python::version::warning(&base.keeper, spec, &self.own.spark).await
    }

    /// A `spark-submit` that warms up, and then gets its application from the driver at `address`.
    pub(super) fn warm_child(&self, base: &EngineBase, address: &Path) -> io::Result<ChildSpec> {
        let file = base.folder.temporary().join("pool.properties");
        let properties = self.properties_with(self.archive_class_path());
        let (mut arguments, _) = write_properties(&file, properties)?;
        arguments.extend(["--class", "doyen.Warm", "spark-internal"].map(str::to_owned));
        self.child(base, arguments, java_property("doyen.warm", address))
    }

    async fn launch(
        &self,
        base: &EngineBase,
        files: &JobFiles,
        launch: &Launch<'_>,
        setup: &AgentSetup<'_>,
        control: &JobControl,
        warm: Option<WarmJvm>,
    ) -> io::Result<Jvm> {
        if let Some(warm) = warm {
            // An archive may have been made since that JVM started.
            let properties = self.properties_with(warm.archive_class_path.as_deref());
            let run = write_run(base, files, launch, setup, properties)?;
            match warm.offer(&run, files, control).await {
                Ok(handle) => return Ok(Jvm::Warm(handle)),
                Err(_) if *control.kill.borrow() => return Ok(Jvm::Cancelled),
                Err(reason) => announce_cold(files, &reason),
            }
        }
        let properties = self.properties_with(self.archive_class_path());
        let run = write_run(base, files, launch, setup, properties)?;
        let mut spec = self.child(
            base,
            run.arguments,
            java_property("doyen.agent", &run.agent),
        )?;
        spec.log.clone_from(&files.log);
        // The keeper gets these as data, and changes the user before the program is loaded.
        spec.environment.extend(launch.spec.env.clone());
        Ok(Jvm::New(base.keeper.child(spec).await))
    }

    fn properties_with(&self, archive_class_path: Option<&str>) -> Properties {
        let mut properties = self.properties.clone();
        let own = properties.get(DRIVER_CLASS_PATH);
        if let Some(class_path) = archive_class_path
            && own.is_none_or(|own| own.trim().is_empty())
        {
            properties.insert(DRIVER_CLASS_PATH.into(), class_path.into());
        }
        properties
    }

    /// `task` is the option that gives the agent its work.
    fn child(
        &self,
        base: &EngineBase,
        arguments: Vec<String>,
        task: String,
    ) -> io::Result<ChildSpec> {
        let folder = base.folder.temporary();
        let mut environment = self.environment.clone();
        let archive = self.sharing.as_ref().map(Sharing::java_options);
        let options = [
            java_property("java.io.tmpdir", &folder),
            JAVA_OPTIONS.to_owned(),
            archive.unwrap_or_default(),
            kerberos_option(&environment).unwrap_or_default(),
            self.agent(&folder)?,
            task,
        ];
        environment.insert("SPARK_SUBMIT_OPTS".into(), options.join(" "));
        let program = self.own.spark.home.join("bin/spark-submit");
        Ok(ChildSpec {
            environment,
            output: ChildOutput::Pipes,
            ..engine_child(base, program, arguments)
        })
    }

    /// Writes the agent's jar, and returns the option that loads it. An agent needs a manifest,
    /// which the jar of the JVM part lacks.
    fn agent(&self, folder: &Path) -> io::Result<String> {
        let mut jar = ZipWriter::new(Cursor::new(Vec::new()));
        let stored = SimpleFileOptions::DEFAULT.compression_method(CompressionMethod::Stored);
        jar.start_file("META-INF/MANIFEST.MF", stored)?;
        let lines = "Manifest-Version: 1.0\nPremain-Class: doyen.host.Agent";
        writeln!(jar, "{lines}\nClass-Path: {HOST_LINK}\n")?;
        let agent = folder.join("agent.jar");
        write_for_engine(&agent, &jar.finish()?.into_inner())?;
        let link = folder.join(HOST_LINK);
        remove_earlier(&link)?;
        std::os::unix::fs::symlink(std::path::absolute(&self.host_jar)?, link)?;
        Ok(quoted(&format!("-javaagent:{}", agent.display())))
    }
}

/// The interpreter that Spark chooses, unless `spark-env.sh` names another.
fn driver_python<'a>(settings: &'a Properties, environment: &'a Properties) -> Option<&'a String> {
    (settings.get("spark.pyspark.driver.python"))
        .or_else(|| settings.get("spark.pyspark.python"))
        .or_else(|| environment.get("PYSPARK_DRIVER_PYTHON"))
        .or_else(|| environment.get("PYSPARK_PYTHON"))
}

/// A JVM obeys SIGTERM even if its application does not.
fn with_agents_force(end: JobEnd, terminated: &Path) -> JobEnd {
    match end {
        JobEnd::Killed(_) if terminated.metadata().is_ok_and(|file| file.len() > 0) => {
            JobEnd::Killed("killed")
        }
        end => end,
    }
}

/// Writes the files of a run, which are the same for a warm and a new JVM.
fn write_run(
    base: &EngineBase,
    files: &JobFiles,
    launch: &Launch<'_>,
    setup: &AgentSetup<'_>,
    mut properties: Properties,
) -> io::Result<Run> {
    let Launch { spec, located, .. } = launch;
    let folder = base.folder.temporary();
    append(&mut properties, "spark.jars", &located.jars);
    append(&mut properties, "spark.submit.pyFiles", &located.py_files);
    append(&mut properties, "spark.files", &located.files);
    append(&mut properties, "spark.archives", &located.archives);
    let proxy_user = properties.get("spark.proxy.user").cloned();
    let (mut arguments, hidden) =
        write_properties(&folder.join("application.properties"), properties)?;
    for (option, value) in [
        ("--proxy-user", proxy_user.filter(|user| !user.is_empty())),
        ("--class", spec.class.clone()),
    ] {
        arguments.extend(value.map(|value| format!("{option}={value}")));
    }
    arguments.push(located.file.clone());
    arguments.extend(spec.args.iter().cloned());
    let agent = folder.join("agent.json");
    let capture = files.capture.as_ref().filter(|_| spec.is_python());
    let site = capture.map(|capture| std::path::absolute(capture.site_archive()));
    let site = site.transpose()?;
    let setup = AgentSetup {
        settings: &hidden,
        python_site: site.as_deref(),
        ..*setup
    };
    write_for_engine(&agent, line(&setup).as_bytes())?;
    Ok(Run { arguments, agent })
}

/// Returns the options for `spark-submit`, and the settings that only the agent may get.
fn write_properties(file: &Path, properties: Properties) -> io::Result<(Vec<String>, Properties)> {
    // The file would lose their spaces. Secrets go to the agent, and the rest to `--conf`.
    let (padded, properties): (Properties, Properties) = properties
        .into_iter()
        .partition(|(_, value)| is_padded(value));
    let (hidden, shown): (Properties, Properties) = padded
        .into_iter()
        .filter(|(key, _)| key.starts_with("spark."))
        .partition(|(key, value)| is_late(key, value));
    write_for_engine(file, properties_text(&properties).as_bytes())?;
    let mut arguments = vec!["--properties-file".to_owned(), text_of(file)];
    for (key, value) in shown {
        arguments.extend(["--conf".to_owned(), format!("{key}={value}")]);
    }
    Ok((arguments, hidden))
}

/// With `--properties-file`, Spark does not read `spark-defaults.conf`.
fn properties(submission: &Submission<'_>) -> anyhow::Result<Properties> {
    const MODE: &str = "spark.submit.deployMode";
    let Submission { base, conf, .. } = submission;
    if let Some(mode) = conf.get(MODE).filter(|mode| *mode != "client") {
        bail!("the setting {MODE} is {mode}: expected client or cluster");
    }
    let mut properties = submission.defaults();
    properties.extend(SiteDefaults::read(&submission.spark.home, &base.environment)?.properties);
    let explicit = conf.explicit.iter();
    properties.extend(explicit.map(|(key, explicit)| (key.clone(), explicit.value.clone())));
    properties.insert(MODE.into(), "client".into());
    let master = properties.entry("spark.master".into());
    let master = master
        .or_insert_with(|| conf.default_master(&base.settings))
        .clone();
    for (key, explicit) in &conf.explicit {
        check_in_client_mode(key, &explicit.value, &master)?;
    }
    for adjustment in adjustments::of(base) {
        adjustment.apply(&master, &mut properties);
    }
    Ok(properties)
}

/// Removes what was written for a warm JVM that has ended.
fn remove_earlier(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

fn write_for_engine(path: &Path, bytes: &[u8]) -> io::Result<()> {
    remove_earlier(path)?;
    let mut options = std::fs::File::options();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    file.write_all(bytes)?;
    share(path, Access::Use)
}

fn text_of(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}
