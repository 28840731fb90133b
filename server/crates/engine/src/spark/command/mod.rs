//! What a driver sends to its JVM and to Python's processes: one line of JSON each.
//!
//! The readers are in `server/drivers`. Nothing here has `Debug`, since settings and code may hold
//! secrets.

use super::adjustments::Adjustment;
use super::application_files::ApplicationFiles;
use super::project_layout::Layout;
use doyen_core::identity::JobId;
use doyen_core::records::job::JobRecord;
use doyen_jobs::statement::Kind;
use doyen_support::net::tunnel::Stop;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

type Properties = BTreeMap<String, String>;

/// A command for `doyen.host.Host`. A Python process gets the one that starts its job.
#[derive(Serialize)]
#[serde(tag = "command", rename_all = "kebab-case")]
pub(super) enum Command<'a> {
    #[serde(rename = "run")]
    RunJob(JobTask<'a>),
    #[serde(rename = "run")]
    RunQuery(QueryTask<'a>),
    #[serde(rename = "run")]
    RunShared(Box<SharedTask>),
    #[serde(rename = "run")]
    RunPlaced(PlacedTask<'a>),
    Statement(StatementTask<'a>),
    /// Ends a job or a statement that runs in the JVM.
    Kill {
        job: &'a JobId,
    },
    /// Cancels what a job runs in Spark.
    Cancel {
        job: &'a JobId,
    },
    /// Lets a query write its next piece.
    Piece {
        job: &'a JobId,
    },
    /// A Python statement is over.
    EndStatement {
        job: &'a JobId,
    },
    CloseSession {
        session: u64,
    },
    /// Opens the gateway of a Python process.
    Open {
        process: u64,
        /// The pipe of its output.
        log: &'a Path,
    },
    /// Warns the job of an ended Python process of the files that it leaves. The answer is `finished`.
    ReportFiles {
        process: u64,
        job: &'a JobId,
    },
    Close {
        process: u64,
    },
    /// No job will use this copy of a Python package again.
    Retire {
        package: &'a Path,
    },
    /// A spare has got its owner.
    Adopt {
        context_config: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        warehouse: Option<PathBuf>,
    },
    /// Comes before each job of a context in which the login is `current_user()`.
    Login {
        job: &'a JobId,
        user: Option<&'a str>,
    },
    /// Drops these named objects, and reports the others.
    Inspect {
        drop: &'a BTreeSet<String>,
    },
    Connect(&'a ConnectSetup),
    StopInConnect(&'a Stop),
    Stop,
}

/// One attempt of a job.
#[derive(Serialize)]
pub(super) struct Attempt {
    job: JobId,
    /// Its number, which the readers take as a string.
    attempt: String,
}

/// A job of the job API, in Scala, Java or Python.
#[derive(Serialize)]
pub(super) struct JobTask<'a> {
    #[serde(flatten)]
    pub(super) attempt: Attempt,
    pub(super) main_class: &'a str,
    pub(super) jars: Vec<CodeFile>,
    pub(super) packages: Vec<CodeFile>,
    pub(super) config: &'a Path,
    pub(super) result: &'a Path,
    pub(super) result_bytes_max: u64,
    /// Replaces the one that a Python process was started with.
    pub(super) context_config: Option<&'a str>,
}

/// For `doyen.host.SqlQuery`.
#[derive(Serialize)]
pub(super) struct QueryTask<'a> {
    #[serde(flatten)]
    pub(super) attempt: Attempt,
    pub(super) main_class: &'a str,
    pub(super) config: &'a Path,
    pub(super) result: &'a Path,
    /// The file for each piece of rows.
    pub(super) piece: &'a Path,
    pub(super) piece_bytes_max: u32,
    pub(super) bytes_max: u64,
    /// The error message for more than `bytes_max`.
    pub(super) too_large: String,
    /// Each user has their own names of sessions.
    pub(super) user: &'a str,
}

/// An application in a shared context, for `doyen.host.SharedMain` or `sparkjobserver.application`.
#[derive(Serialize)]
pub(super) struct SharedTask {
    /// Always true: the readers distinguish it from a [`JobTask`] by this field.
    pub(super) application: bool,
    #[serde(flatten)]
    pub(super) attempt: Attempt,
    /// The class, else the name of the main file.
    pub(super) main_class: String,
    pub(super) class: Option<String>,
    pub(super) script: Option<CodeFile>,
    pub(super) args: Vec<String>,
    pub(super) conf: Properties,
    pub(super) env: Properties,
    /// How long it may take to stop.
    pub(super) grace_ms: u64,
    /// Whether a failure starts it again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) supervised: bool,
    pub(super) jars: Vec<CodeFile>,
    pub(super) packages: Vec<CodeFile>,
    pub(super) files: Vec<DataFile>,
    pub(super) archives: Vec<DataFile>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) project: Option<Layout>,
    pub(super) work: PathBuf,
    pub(super) result: PathBuf,
    pub(super) result_bytes_max: u64,
}

/// An application in a JVM of its own, for `doyen.host.PlacedMain`.
#[derive(Serialize)]
pub(super) struct PlacedTask<'a> {
    pub(super) job: &'a JobId,
    #[serde(flatten)]
    pub(super) located: &'a ApplicationFiles,
    pub(super) class: Option<&'a str>,
    pub(super) args: &'a [String],
    pub(super) env: &'a Properties,
    pub(super) grace_ms: u64,
    /// Whether a failure starts it again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) supervised: bool,
    pub(super) is_python: bool,
    pub(super) python: &'a str,
    /// Whether a setting names that interpreter.
    pub(super) python_is_chosen: bool,
    /// The folder with PySpark's archives.
    pub(super) pyspark: PathBuf,
    /// The paths that the driver stores at its end.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub(super) fetch: &'a [String],
    /// The entries of the JVM's working folder that are its project's.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub(super) project_names: &'a [String],
    /// For `current_user()`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) login: Option<&'a str>,
    pub(super) warnings: &'a [String],
    pub(super) report: &'a Path,
    pub(super) result: &'a Path,
}

/// For `doyen.host.Statements` or `sparkjobserver.session`.
#[derive(Serialize)]
pub(super) struct StatementTask<'a> {
    pub(super) job: &'a JobId,
    pub(super) session: u64,
    pub(super) attached: bool,
    pub(super) action: CodeAction,
    pub(super) kind: Kind,
    pub(super) code: &'a str,
    pub(super) rows_max: u32,
    pub(super) exact: bool,
    pub(super) printed_max: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) project: Option<&'a Layout>,
    pub(super) result: &'a Path,
    pub(super) result_bytes_max: u64,
}

/// What an interpreter does with a statement's code.
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum CodeAction {
    Run,
    Complete,
}

/// The local copy of a jar, script or package.
#[derive(Serialize)]
pub(super) struct CodeFile {
    pub(super) name: String,
    pub(super) path: PathBuf,
}

/// A file or archive of an application.
#[derive(Serialize)]
pub(super) struct DataFile {
    pub(super) name: String,
    #[serde(flatten)]
    pub(super) source: DataSource,
    pub(super) alias: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum DataSource {
    /// A local copy.
    Path(PathBuf),
    /// Spark fetches it.
    Uri(String),
}

/// For `doyen.host.ConnectService`.
#[derive(Serialize)]
pub(super) struct ConnectSetup {
    pub(super) jar: Option<PathBuf>,
    /// Runs the UDFs of clients.
    pub(super) python: String,
    /// The error message if the service's classes are missing.
    pub(super) remedy: String,
}

/// The first message, from which `doyen.host.Main` makes the context.
#[derive(Serialize)]
#[cfg_attr(test, derive(Default))]
pub(super) struct Start {
    pub(super) name: String,
    /// Whether the JVM is for one application, which starts Spark itself.
    pub(super) application: bool,
    pub(super) spare: bool,
    /// Whether servers relay Spark's UI.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) proxies_ui: bool,
    /// Marks the application for its cluster manager.
    pub(super) tag: Option<String>,
    /// The context's settings, as JSON.
    pub(super) settings: String,
    pub(super) context_config: String,
    /// The keys of Spark that the context sets.
    pub(super) explicit: Vec<String>,
    /// Those of its settings that were not passed to `spark-submit`.
    pub(super) late_conf: Properties,
    pub(super) defaults: Properties,
    pub(super) adjustments: Vec<Adjustment>,
    pub(super) default_master: Option<String>,
    pub(super) class_path: Vec<String>,
    /// The paths of stored files, by Spark's settings.
    pub(super) files: Properties,
    pub(super) factory: Option<String>,
    pub(super) factory_is_default: bool,
    /// The error message for Scala and Java jobs, if they cannot run.
    pub(super) job_api_missing: Option<&'static str>,
    pub(super) hive: Option<bool>,
    /// Whether only `doyen.defaults` has turned it on.
    pub(super) hive_is_default: bool,
    pub(super) keeps_caches: bool,
    /// Whether the login is `current_user()`.
    pub(super) has_logins: bool,
    /// Whether the context has a restart policy.
    pub(super) restarts: bool,
    pub(super) packages: PathBuf,
    /// The context's working folder.
    pub(super) work: PathBuf,
    /// The folder for its temporary files.
    pub(super) temporary: PathBuf,
    /// Where all files of the context are linked.
    pub(super) link_folder: Option<PathBuf>,
    /// With `data_files`, how a job runs `doyen data-file`.
    pub(super) program: Option<String>,
    pub(super) data_files: Option<String>,
    pub(super) warehouse: Option<PathBuf>,
    pub(super) named_timeout_ms: u128,
    pub(super) result_bytes_max: u64,
}

/// For `doyen.host.Agent`, which reads it from a file.
#[derive(Serialize)]
pub(super) struct AgentSetup<'a> {
    /// Whether servers relay Spark's UI.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) proxies_ui: bool,
    pub(super) report: &'a Path,
    pub(super) warnings: &'a [String],
    pub(super) is_python: bool,
    pub(super) grace_ms: u64,
    /// Whether a failure starts it again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) supervised: bool,
    /// The file that the agent creates when the JVM gets a signal to end.
    pub(super) terminated: &'a Path,
    /// The URIs of archives on this host, to unpack before the application starts.
    pub(super) archives: &'a [String],
    /// The paths that the driver stores at its end.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub(super) fetch: &'a [String],
    /// The application's variables, since Spark's scripts overwrite some, such as `COUNT`.
    pub(super) env: &'a Properties,
    pub(super) settings: &'a Properties,
    /// For a script: the first entry of `PYTHONPATH`. `spark-env.sh` could replace that variable.
    pub(super) python_site: Option<&'a Path>,
    /// For `current_user()`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) login: Option<&'a str>,
}

/// The first message to `sparkjobserver.forkserver`.
#[derive(Serialize)]
pub(super) struct ForkServerSetup<'a> {
    pub(super) spark_home: &'a Path,
    pub(super) spark_version: &'a str,
    pub(super) lock_fd: i32,
}

/// Asks the fork server for a process, whose `sparkjobserver.job.main` gets it too.
#[derive(Serialize)]
pub(super) struct Fork<'a> {
    pub(super) process: u64,
    /// With `secret`, the process's gateway to the JVM.
    pub(super) port: u16,
    pub(super) secret: &'a str,
    /// With `output` and `events`, its named pipes.
    pub(super) input: PathBuf,
    pub(super) output: PathBuf,
    pub(super) events: PathBuf,
    pub(super) environment: BTreeMap<&'static str, String>,
    pub(super) context_config: &'a str,
    /// For the job's log.
    pub(super) warning: Option<&'a str>,
}

impl Attempt {
    pub(super) fn of(job: &JobRecord) -> Self {
        Self {
            job: job.id.clone(),
            attempt: job.attempt().unwrap_or(1).to_string(),
        }
    }
}

/// A message as it is sent.
pub(super) fn line(message: &impl Serialize) -> String {
    format!("{}\n", serde_json::json!(message))
}

#[cfg(test)]
mod tests;
