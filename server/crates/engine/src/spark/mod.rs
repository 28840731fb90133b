//! The engine `spark`: one JVM for each context, which runs Scala and Java jobs on threads and lets
//! the process of each Python job attach to it.
//!
//! ```text
//! driver ─ keeper ─┬─ JVM (doyen.host.Main): owns the SparkContext; connects to the driver
//!                  └─ fork server (sparkjobserver.forkserver), once a Python job has come
//!                     └─ one process a Python job, with a gateway of its own to the JVM
//! ```

mod adjustments;
mod application;
mod application_files;
pub mod class_archive;
mod command;
pub(crate) mod compiler;
mod conf;
mod connect;
mod context_config;
mod context_files;
mod current_user;
mod host;
mod installation;
mod jvm_job;
mod jvm_part;
mod own_python;
pub(crate) mod placed;
mod project;
mod project_layout;
pub mod properties;
mod python;
mod query;
pub(crate) mod secrets;
pub mod site_files;
mod statement;
mod submit;
mod succession;
pub mod tables;
mod warm_up;

pub(super) use application::{ApplicationSpare, Submitter, grace_of, needs_setup};
pub(super) use connect::ConnectService;
pub(crate) use installation::server_python;
pub use installation::{Installation, default_python};
pub use jvm_part::{JvmFolders, JvmPart, fetch_libraries, fetch_missing_libraries};

use super::application::{ENGINE, WARM_ENGINE};
use super::base::EngineBase;
use super::copies::{CopyForm, UsedCopy};
use super::driver_setup::ResultStore;
use super::job::{JobControl, JobEnd, JobFiles, unless_over};
use super::request_settings::RequestSettings;
use application::OwnContext;
use command::{Attempt, CodeFile, Command, ConnectSetup, JobTask};
use conf::SparkConf;
use doyen_config::spark_settings::masked;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::host_fault::HostFault;
use doyen_core::records::job::{BinaryType, ClassPathEntry, JobError, JobRecord, JobRefusal};
use doyen_core::records::job_kind::JobKind;
use doyen_core::records::orphans::settings_object;
use doyen_stores::logs::status::Inspection;
use doyen_support::net::tunnel::Stop;
use host::{Host, Ready, Rendezvous};
use placed::PlacedJvm;
use project::Interpreter;
use python::{Python, PythonJobs};
use serde_json::{Value, json};
use statement::Sessions;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use submit::{PYTHON_FACTORIES, Submission};
use tokio::time::timeout;

/// How long the SparkContext and its JVM may take to stop.
const STOP_WITHIN: Duration = Duration::from_secs(10);
/// How long the start of a context waits until its configuration is stored.
const PUBLISH_WITHIN: Duration = Duration::from_secs(2);
const PUBLISH_AGAIN_AFTER: Duration = Duration::from_secs(10);

/// Spark identifies jars by their names.
const JAR: CopyForm = CopyForm {
    what: "the jar",
    ending: ".jar",
    mode: 0o600,
};
/// Spark puts `.zip` files on the path of Python workers, but not `.whl` files.
const PACKAGE: CopyForm = CopyForm {
    what: "the package",
    ending: ".zip",
    mode: 0o600,
};

/// A JVM with its SparkContext, ready for jobs.
pub(super) struct SparkEngine {
    /// Spark's application id.
    pub(super) application_id: Option<String>,
    /// Address of the Spark UI, if it is on.
    pub(super) url: Option<String>,
    host: Arc<Host>,
    /// `None` if the context's factory admits no Python jobs.
    python: Option<Arc<PythonJobs>>,
    sessions: Sessions,
    /// Its `placed` says whether a cluster manager has placed the JVM.
    interpreter: Interpreter,
    /// `Some` if the JVM was placed for one application, which starts Spark itself.
    own: Option<OwnContext>,
    connect: ConnectSetup,
    /// The `contextConfig` of jobs, if the context began as a spare.
    adopted: OnceLock<String>,
}

/// The copies of a job's binaries, each with the binary's name.
#[derive(Default)]
struct ClassPath {
    jars: Vec<(String, UsedCopy)>,
    packages: Vec<(String, UsedCopy)>,
}

impl SparkEngine {
    /// Starts the JVM; returns when the SparkContext has started.
    pub(super) async fn start(base: &EngineBase) -> Result<Self, JobError> {
        let mut python = Python::of(base).map_err(failed)?;
        let settings = &base.settings;
        let placed = PlacedJvm::of_this_driver().map_err(failed)?;
        let (spark, part) = match &placed {
            Some(placed) => placed.installed(),
            None => installed(base, &python).await?,
        };
        let mut conf = SparkConf::of(settings, &base.setup.defaults.spark_master);
        let name = &base.context.name;
        let of_spare = name.strip_prefix('~').filter(|_| base.context.is_spare());
        conf.set_if_missing("spark.app.name", of_spare.unwrap_or(name));
        if let Some(placed) = &placed {
            conf.warnings.extend(placed.warnings.iter().cloned());
            python.variables.clone_from(&placed.variables);
        } else {
            conf.add_site_files(&spark.home, &base.environment);
            conf.choose_login(&spark.home, &base.environment)
                .map_err(failed)?;
            conf.warnings.extend(succession::clear(base, &spark).await);
        }
        let own =
            is_for_application(settings).then(|| OwnContext::new(base, &spark, &conf, &python));
        let submission = Submission {
            base,
            spark: &spark,
            part: &part,
            conf: &conf,
            python: &python,
        };
        let connected = connect(&submission, placed.as_ref()).await;
        let (host, ready) = connected.map_err(|error| with_blame(&conf, error))?;
        let host = Arc::new(host);
        let connect = connect::setup(
            &spark,
            part.connect_jar.as_deref(),
            python.of_workers(&ready),
        );
        let python = python.chosen_by(&ready);
        let mut interpreter = python.for_projects(base, &spark);
        interpreter.placed = placed.map(|placed| placed.folders);
        let python = PythonJobs::new(base, python, &spark, Arc::clone(&host));
        let factory = settings.factory();
        if own.is_none() {
            if factory.is_some_and(|factory| factory.starts_with(PYTHON_FACTORIES)) {
                python.warm_up().await?;
            }
            publish(base, &spark, &conf, &ready).await;
        }
        if base.context.is_spare() {
            // An owner who needs a Python that does not work gets this error with the first job.
            if ready.admits_python {
                let _ = python.warm_up().await;
            }
            warm_up::run(&host, base).await?;
        }
        Ok(Self {
            sessions: Sessions::new(base, Arc::clone(&host), Arc::clone(&python)),
            python: ready.admits_python.then_some(python),
            application_id: ready.application_id,
            url: ready.url,
            interpreter,
            own,
            connect,
            host,
            adopted: OnceLock::new(),
        })
    }

    /// Gives later jobs the name, the settings and the tables of the spare's owner.
    pub(super) fn adopt(
        &self,
        base: &EngineBase,
        context: &ContextRecord,
        settings: &RequestSettings,
    ) {
        let config = context_config::of(context, settings);
        // Without it, each statement that creates a table warns of its loss.
        let warehouse = tables::warehouse(&base.folder, context, settings)
            .inspect_err(|error| tracing::error!("{}", error.message));
        self.host.send(&Command::Adopt {
            context_config: &config,
            warehouse: warehouse.unwrap_or_default(),
        });
        let _ = self.adopted.set(config);
    }

    /// Returns the reason when the JVM or its context is gone.
    pub(super) async fn ended(&self) -> JobError {
        match self.host.ended().await {
            error if self.interpreter.placed.is_some() => placed::without_exit_code(error),
            error => error,
        }
    }

    /// Drops these named objects, and asks for the others and for the progress of jobs.
    pub(super) async fn inspect(&self, drop: &BTreeSet<String>) -> Option<Inspection> {
        self.host.inspect(drop).await
    }

    /// Starts Spark Connect's service, unless it runs. `None` if the JVM ends before it answers.
    pub(super) async fn start_connect(&self) -> Option<Result<ConnectService, String>> {
        self.host.start_connect(&self.connect).await
    }

    /// Whether the session or query was there to end. `None` if the JVM ends before it answers.
    pub(super) async fn stop_in_connect(&self, request: &Stop) -> Option<bool> {
        self.host.stop_in_connect(request).await
    }

    /// Deletes a copy that no job will use again.
    pub(super) fn retire(&self, copy: &Path) {
        if copy.extension().is_some_and(|ending| ending == "jar") {
            // The JVM has a link of its own.
            let _ = std::fs::remove_file(copy);
        } else {
            self.host.send(&Command::Retire { package: copy });
        }
    }

    /// Stops the SparkContext and the JVM, within a limit; the keeper kills what is left.
    pub(super) async fn stop(&self) {
        self.host.send(&Command::Stop);
        if timeout(STOP_WITHIN, self.ended()).await.is_err() {
            tracing::warn!("Spark did not stop within {STOP_WITHIN:?}; killing it");
        }
    }

    /// Runs one job, from its binaries to its end. It is a Python job if it brings a Python package.
    pub(super) async fn run(
        &self,
        base: &EngineBase,
        job: &JobRecord,
        files: &JobFiles,
        control: JobControl,
        running: impl AsyncFnOnce(),
    ) -> JobEnd {
        if self.own.is_none() {
            current_user::announce(&self.host, base, &job.id, current_user::of(base, job));
        }
        if self.own.is_some() || job.kind().is_application() {
            return application::run(self, base, job, files, control, running).await;
        }
        if job.kind() == JobKind::Statement {
            let python = &self.interpreter;
            let run = self
                .sessions
                .run(base, python, job, files, control, running);
            return run.await;
        }
        if job.kind() == JobKind::Query {
            return query::run(&self.host, base, job, files, control, running).await;
        }
        let class_path = match unless_over(&control, ClassPath::fetch(base, job)).await {
            Ok(class_path) => class_path,
            Err(end) => return end,
        };
        // The processes of Python jobs are started before the hand-out.
        let adopted = self
            .adopted
            .get()
            .filter(|_| !class_path.packages.is_empty());
        let task = Command::RunJob(JobTask {
            attempt: Attempt::of(job),
            main_class: &job.main_class,
            jars: code_files(&class_path.jars),
            packages: code_files(&class_path.packages),
            config: &files.config,
            result: &files.result,
            result_bytes_max: super::result::RESULT_BYTES_MAX,
            context_config: adopted.map(String::as_str),
        });
        match &self.python {
            _ if class_path.packages.is_empty() => {
                jvm_job::run(&self.host, &job.id, &task, files, control, running).await
            }
            Some(python) => {
                let end_of = python::ended_silently;
                python
                    .run(&job.id, &task, files, control, running, end_of)
                    .await
            }
            None => JobEnd::Refused(JobRefusal::WrongType),
        }
    }
}

impl ClassPath {
    async fn fetch(base: &EngineBase, job: &JobRecord) -> Result<Self, JobEnd> {
        let is_program = |entry: &&ClassPathEntry| entry.binary_type == BinaryType::Executable;
        let mut found = Self::default();
        for entry in job.class_path.iter().filter(|entry| !is_program(entry)) {
            // A URI has no binary type, so its name decides.
            let path = entry.name.split(['?', '#']).next().unwrap_or(&entry.name);
            let is_jar = entry.binary_type == BinaryType::Jar
                || entry.binary_type == BinaryType::Uri && path.to_lowercase().ends_with(".jar");
            let (copies, form) = match is_jar {
                true => (&mut found.jars, &JAR),
                false => (&mut found.packages, &PACKAGE),
            };
            let fetched = base.setup.binaries.fetch(entry).await?;
            let copy = base.copies.of(fetched, entry, job.id.as_str(), form);
            copies.push((entry.name.clone(), copy.await?));
        }
        if !found.jars.is_empty() || !found.packages.is_empty() {
            return Ok(found);
        }
        Err(JobEnd::loading_failed(match job.class_path.first() {
            Some(ClassPathEntry { name, .. }) => format!(
                "{name} is an executable: it needs a context with `doyen.engine=process`, and this \
                 one runs Spark jobs"
            ),
            None => "the class path has neither a jar nor a Python package".to_owned(),
        }))
    }
}

/// Whether a context is made for one application, which starts Spark itself.
pub(crate) fn is_for_application(settings: &RequestSettings) -> bool {
    matches!(settings.engine().as_deref(), Some(ENGINE | WARM_ENGINE))
}

pub(crate) fn has_proxy_user(settings: &RequestSettings) -> bool {
    SparkConf::of(settings, "").proxy_user().is_some()
}

/// Whether a context is made for Python jobs: it chooses no factory, or one for Python.
pub(crate) fn admits_python(settings: &RequestSettings) -> bool {
    let factory = settings.factory();
    factory.is_none_or(|factory| factory.starts_with(PYTHON_FACTORIES))
        || settings.state().is_defaulted("context-factory")
}

fn code_files(copies: &[(String, UsedCopy)]) -> Vec<CodeFile> {
    let file = |(name, copy): &(String, UsedCopy)| CodeFile {
        name: name.clone(),
        path: copy.path().to_owned(),
    };
    copies.iter().map(file).collect()
}

/// This host's Spark, and the JVM part built for it.
async fn installed(
    base: &EngineBase,
    python: &Python,
) -> Result<(Installation, JvmPart), JobError> {
    let spark = python.find_spark(base).await.map_err(|why| {
        let error = failed(format!(
            "{why} A context with the setting doyen.engine = process needs no Spark."
        ));
        crate::host_fault::tagged(Some(HostFault::NoSpark), error)
    })?;
    let folders = JvmFolders::new(
        &base.settings,
        &base.setup.data_dir,
        &spark,
        &base.environment,
    );
    let progress = |step: &str| tracing::info!("{step}");
    let part = folders.prepare_for(&base.context.id, &base.reports, &progress);
    let part = part.await.map_err(failed)?;
    Ok((spark, part))
}

async fn connect(
    submission: &Submission<'_>,
    placed: Option<&PlacedJvm>,
) -> Result<(Host, Ready), JobError> {
    let base = submission.base;
    let mut start = submission.start_message().await?;
    let rendezvous = Rendezvous::open(&base.folder.temporary()).await;
    let rendezvous = rendezvous.map_err(|e| failed(format!("cannot listen for the JVM: {e}")))?;
    // The file is deleted once Spark has started.
    let secrets;
    let child = match placed {
        Some(placed) => {
            placed.complete(&mut start);
            placed.stand_in(base, rendezvous.file())
        }
        None => {
            secrets = submission.secrets_file()?;
            submission.child(rendezvous.file(), secrets.as_deref())?
        }
    };
    let jvm = base.keeper.child(child).await;
    Host::connect(rendezvous, jvm, &start, base).await
}

/// Adds the setting that has probably kept the JVM from starting.
fn with_blame(conf: &SparkConf, error: JobError) -> JobError {
    JobError {
        message: match error.error_class.as_str() {
            "doyen.EngineFailed" => conf.blame(&error.message),
            _ => error.message,
        },
        ..error
    }
}

/// Stores Spark's effective settings, for `GET /contexts/<name>/config` at any server.
async fn publish(base: &EngineBase, spark: &Installation, conf: &SparkConf, ready: &Ready) {
    let master = ready.conf.get("spark.master").map(String::as_str);
    base.view.spark_started(master, ready.url.as_deref());
    let warnings = [
        spark.warnings(),
        conf.warnings.clone(),
        ready.warnings.clone(),
        ready.table_warnings.clone(),
    ]
    .concat();
    for warning in &warnings {
        tracing::warn!("{warning}");
    }
    let report = json!({
        "sparkVersion": spark.version,
        "scalaVersion": spark.scala,
        "sparkConf": masked("", &json!(ready.conf)),
        "tokensExpireAt": ready.tokens_expire_at,
        "warnings": warnings,
        "tableWarnings": ready.table_warnings,
    });
    store_report(base, report).await;
}

/// A context does not need the binary store to start, so this goes on in the background if that is
/// unavailable.
async fn store_report(base: &EngineBase, report: Value) {
    let store = Arc::clone(&base.setup.results);
    let name = settings_object(&base.context.id);
    let is_restart = base.context.had_earlier_driver();
    let stored = tokio::spawn(async move {
        while let Err(error) = replace(&*store, &name, &report, is_restart).await {
            tracing::warn!(%error, "cannot store the context's Spark configuration yet");
            tokio::time::sleep(PUBLISH_AGAIN_AFTER).await;
        }
    });
    let _ = timeout(PUBLISH_WITHIN, stored).await;
}

/// The store keeps the first object of a name, which after a restart is the previous attempt's.
async fn replace(
    store: &dyn ResultStore,
    name: &str,
    report: &Value,
    is_restart: bool,
) -> std::io::Result<()> {
    if is_restart {
        store.remove(name).await?;
    }
    store.put(name, report.to_string().into()).await
}

/// An `anyhow::Error` is shown with its causes.
fn failed(why: impl Display) -> JobError {
    JobError::new("doyen.EngineFailed", format!("{why:#}"))
}
