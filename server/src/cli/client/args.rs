//! The commands that call servers, as clap reads them.

use super::data;
use super::grants;
use super::settings::Setting;
use crate::client::connection::{ConnectionArgs, duration};
use anyhow::{Context as _, anyhow};
use clap::builder::PossibleValue;
use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use doyen_core::time::Stamp;
use doyen_support::typed_time::moment;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;

const UPLOAD_EXAMPLES: &str = "\
Examples:
  doyen upload target/wordcount.jar
  doyen upload dist/jobs-1.0-py3-none-any.whl --name nightly
  doyen upload report.py --type executable

A .py file is a Spark job, unless it is executable and begins with #!.";

const BINARIES_EXAMPLES: &str = "\
Examples:
  doyen binaries
  doyen binaries delete wordcount";

const CONTEXTS_EXAMPLES: &str = "\
Examples:
  doyen contexts
  doyen contexts create etl --master yarn --executor-memory 4g --conf spark.speculation=true
  doyen contexts create scripts --engine process
  doyen contexts show etl --json | jq -r .state
  doyen contexts delete etl";

const RUN_EXAMPLES: &str = "\
Examples:
  doyen run pi.py -- 100
  doyen run --project . jobs/report.py --with pyarrow --fetch out
  doyen run app.jar --class com.example.Main --conf spark.executor.memory=4g -- in out
  doyen run report.py --py-files lib.zip --files report.conf --context etl

A path is uploaded; a URI such as hdfs:///app.jar is read where the application
runs. The application runs once, even if a server fails meanwhile.

Exits with the application's code; with 3 if it has none, as after a kill.
Ctrl-C or SIGTERM kills the application (130); a second one stops waiting.";

const SUBMIT_EXAMPLES: &str = "\
Examples:
  doyen submit wordcount examples.WordCount --context etl --config job.conf
  doyen submit wordcount examples.WordCount --set input.string='a b a' --wait
  doyen submit jobs nightly.Report --idempotency-key report-2026-01-31 --follow

Prints the job's id; with --wait or --follow, its result as JSON. The job is
submitted once, even if a server fails meanwhile. Interrupting the command does
not kill the job.

Exit codes: 0 success, 1 refused, 2 invalid usage, 3 the job failed or was
killed, 4 --timeout expired, 69 no server available, 77 login refused,
130 interrupted.";

const RERUN_EXAMPLES: &str = "\
Examples:
  doyen rerun 019b6f3a-1c2d --follow
  doyen rerun JOB --context etl

The new job has the same versions of its binaries, class, configuration and
context; if one of them is gone, it is refused. Only the job's owner may run it
again. Output and exit codes are those of `doyen submit`.";

const SQL_EXAMPLES: &str = "\
Examples:
  doyen sql
  doyen sql 'select count(*) from events'
  doyen sql -f report.sql --format csv > report.csv
  doyen sql 'select * from events where day = :day limit :n' \\
    --param day:date=2026-01-31 --param n:int=10
  doyen sql --context etl -f load.sql --hivevar region=eu --env DAY
  doyen sql --job JOB --format json

Without statements it reads standard input, and at a terminal it is a prompt.
There a statement ends with a semicolon, and Ctrl-D leaves. The history is in
~/.local/state/doyen, without lines that begin with a space.

Prints the rows of the last statement. If a server fails, the query runs once
and the output continues from another server. Ctrl-C at a terminal kills the
query, except with --job. After any other signal the query goes on.

Exit codes: 0 success, 1 refused, 2 invalid usage, 3 the query failed or was
killed, 4 --timeout expired, 69 no server available, 77 login refused,
130 interrupted.";

const WAIT_EXAMPLES: &str = "\
Examples:
  job=$(doyen submit wordcount examples.WordCount --context etl)
  doyen wait \"$job\" --timeout 1h > result.json

A file or a pipe gets the result as JSON. A terminal gets that of a query, an
application or a statement in words. `doyen sql --job JOB` prints rows.

Exit codes: 0 the job finished, 3 it failed or was killed, 4 --timeout expired.";

const JOBS_EXAMPLES: &str = "\
Examples:
  doyen jobs
  doyen jobs --status error --context etl --since 24h
  doyen jobs --since '2026-01-31 06:00' --until 2026-02-01
  doyen jobs JOB
  doyen jobs --status running --json | jq -r '.[].jobId'

JOB is an id, or its beginning if only one of your jobs has it, or the name of a
file, class or run, which stands for the newest such job. A kill or rerun needs
eight characters of the id, and an imported job its whole id.";

const SHOW_JOB_EXAMPLES: &str = "\
Examples:
  doyen jobs show JOB
  doyen jobs JOB --json | jq .result

It shows what was submitted, its result, and the link to Spark's UI:
  job class, executable  its class and binaries; its return value, as JSON
  application, batch     its name and its `doyen run` line; its exit code
  query                  its SQL, and its `doyen sql` line unless it was sent
                         with sync=true; the number of its rows
  Livy statement         its code; its output, or the error that it raised

In those lines secrets are masked, --env has no value, files have their base
names, and query.sql stands for long SQL.

A statement that raised an error is shown as RAISED, and one whose output cannot
be read now as ENDED. For --json, --status and `doyen wait` both are FINISHED.";

const LOGS_EXAMPLES: &str = "\
Examples:
  doyen logs JOB
  doyen logs -f load.py
  doyen logs -f --context etl

If a server fails, the output continues from another at the same byte.";

const KILL_EXAMPLES: &str = "\
Examples:
  doyen kill JOB

Exits with 0 once the job is KILLED, also if it was before, and with 1 if it
has ended in another way.";

/// The commands of a cluster's users.
#[derive(Debug, Subcommand)]
pub(crate) enum ClientVerb {
    /// Upload a jar, a Python package or an executable
    #[command(after_help = UPLOAD_EXAMPLES)]
    Upload(Remote<UploadArgs>),
    /// List or delete uploaded binaries
    #[command(after_help = BINARIES_EXAMPLES)]
    Binaries(Remote<BinariesArgs>),
    /// List, show, create or delete contexts
    #[command(after_help = CONTEXTS_EXAMPLES)]
    Contexts(Remote<ContextsArgs>),
    /// List the versions of a binary
    #[command(after_help = grants::VERSIONS_EXAMPLES)]
    Versions(Remote<grants::VersionsArgs>),
    /// Let a user or a role see or use a context, binary or data file
    #[command(after_help = grants::EXAMPLES)]
    Share(Remote<grants::ShareArgs>),
    /// Revoke the grant of a user or a role
    #[command(after_help = grants::EXAMPLES)]
    Unshare(Remote<grants::GranteeArgs>),
    /// Make a user or a role the owner of a context, binary or data file
    #[command(after_help = grants::HAND_OVER_EXAMPLES)]
    HandOver(Remote<grants::HandOverArgs>),
    /// List the owner and the grants of a context, binary or data file
    #[command(after_help = grants::EXAMPLES)]
    Grants(Remote<grants::ObjectArgs>),
    /// Run a Spark application, as spark-submit does
    #[command(after_help = RUN_EXAMPLES, args_override_self = true)]
    Run(Box<RunArgs>),
    /// List or delete the files that you uploaded for applications
    #[command(after_help = super::application_files::EXAMPLES)]
    ApplicationFiles(Remote<super::application_files::ApplicationFilesArgs>),
    /// Run a job class or an executable that is uploaded
    #[command(after_help = SUBMIT_EXAMPLES)]
    Submit(Remote<SubmitArgs>),
    /// Run a job again, exactly as it ran
    #[command(after_help = RERUN_EXAMPLES)]
    Rerun(Remote<RerunArgs>),
    /// Run SQL and print the rows, or open a prompt
    #[command(after_help = SQL_EXAMPLES)]
    Sql(Remote<SqlArgs>),
    /// Wait for a job and print its result
    #[command(after_help = WAIT_EXAMPLES)]
    Wait(Remote<WaitArgs>),
    /// List jobs, or show one
    #[command(after_help = JOBS_EXAMPLES)]
    Jobs(Remote<JobsArgs>),
    /// Print or follow the log of a job or a context
    #[command(after_help = LOGS_EXAMPLES)]
    Logs(LogsArgs),
    /// Save the files that a run has stored with --fetch
    #[command(after_help = super::fetch::EXAMPLES)]
    Fetch(Remote<super::fetch::FetchArgs>),
    /// Kill a job, or a query or session of Spark Connect
    #[command(after_help = KILL_EXAMPLES)]
    Kill(Remote<KillArgs>),
    /// List, upload, download or delete data files
    #[command(after_help = data::EXAMPLES)]
    Data(Remote<data::DataArgs>),
    /// Show quotas and how much of them is in use
    #[command(after_help = super::quotas::EXAMPLES)]
    Quotas(Remote<super::quotas::QuotasArgs>),
    /// Revoke the tokens of a user who leaves, and list what they own
    #[command(after_help = super::tokens::EXAMPLES)]
    Offboard(Remote<super::tokens::OffboardArgs>),
    /// Move contexts off a server, for the maintenance of its host
    #[command(after_help = super::drain::EXAMPLES)]
    Drain(Remote<super::drain::DrainArgs>),
}

/// A command's own arguments, and those that all share.
#[derive(Debug, Args)]
#[group(skip)]
pub(crate) struct Remote<T: Args> {
    #[command(flatten)]
    pub(super) args: T,
    /// Print JSON instead of text
    #[arg(long, global = true)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) connection: ConnectionArgs,
}

#[derive(Debug, Args)]
pub(crate) struct UploadArgs {
    /// The file to upload
    pub(super) file: PathBuf,
    /// The name that jobs refer to (default: the file's name without its extension, or a wheel's
    /// distribution)
    #[arg(long, value_parser = name)]
    pub(super) name: Option<String>,
    /// The kind of file (default: by its extension and first bytes)
    #[arg(long = "type", value_enum, value_name = "TYPE")]
    pub(super) kind: Option<BinaryKind>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum BinaryKind {
    Jar,
    Wheel,
    Egg,
    Python,
    Executable,
}

#[derive(Debug, Args)]
pub(crate) struct BinariesArgs {
    #[command(subcommand)]
    pub(super) verb: Option<BinariesVerb>,
}

#[derive(Debug, Subcommand)]
pub(super) enum BinariesVerb {
    /// List the binaries (the default)
    #[command(after_help = BINARIES_EXAMPLES)]
    List,
    /// Delete all versions of a binary
    #[command(after_help = BINARIES_EXAMPLES)]
    Delete {
        /// The binary's name
        #[arg(value_parser = name)]
        name: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct ContextsArgs {
    #[command(subcommand)]
    pub(super) verb: Option<ContextsVerb>,
}

#[derive(Debug, Subcommand)]
pub(super) enum ContextsVerb {
    /// List the live contexts (the default); with --json, not those that still start
    #[command(after_help = CONTEXTS_EXAMPLES)]
    List,
    /// Show a context, or the last one of that name
    #[command(after_help = CONTEXTS_EXAMPLES)]
    Show {
        /// The context's name
        #[arg(value_parser = name)]
        name: String,
    },
    /// Create a context and wait until it runs
    #[command(after_help = CONTEXTS_EXAMPLES)]
    Create(Box<CreateContextArgs>),
    /// Stop a context with its jobs and wait until it has ended
    #[command(after_help = CONTEXTS_EXAMPLES)]
    Delete {
        /// The context's name
        #[arg(value_parser = name)]
        name: String,
        /// Kill its driver instead of asking it to stop
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct CreateContextArgs {
    /// The context's name
    #[arg(value_parser = name)]
    pub(super) name: String,
    /// What runs its jobs (default: the server's choice, normally spark)
    #[arg(long, value_parser = ["spark", "process"])]
    pub(super) engine: Option<String>,
    /// HOCON or JSON with the block spark.context-settings; - is standard input
    #[arg(long, short, value_name = "FILE")]
    pub(super) config: Option<PathBuf>,
    /// One context setting, which overrides the file; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = Setting::parse)]
    pub(super) set: Vec<Setting>,
    /// The same, as `doyen run` spells it; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    pub(super) conf: Vec<(String, String)>,
    #[command(flatten)]
    pub(super) settings: SettingArgs,
    /// Repeating the command with this key creates no second context (default: a random key)
    #[arg(long, value_name = "KEY", value_parser = idempotency_key)]
    pub(super) idempotency_key: Option<String>,
}

/// The options of `spark-submit`.
#[derive(Debug, Args)]
pub(crate) struct RunArgs {
    /// A jar or a Python script: a path or a URI
    pub(super) file: String,
    /// The application's arguments; put -- before them if one begins with a dash
    #[arg(value_name = "ARGS")]
    pub(super) args: Vec<String>,
    /// The class with main (default: the one in the jar's manifest)
    #[arg(long, value_name = "CLASS")]
    pub(super) class: Option<String>,
    /// A running context to share (default: a context for this application alone)
    #[arg(long, value_name = "NAME", value_parser = name)]
    pub(super) context: Option<String>,
    /// A setting of Spark or of the context; may be repeated
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = setting)]
    pub(super) conf: Vec<(String, String)>,
    /// The application's name in Spark and in lists of jobs
    #[arg(long)]
    pub(super) name: Option<String>,
    /// Jars for driver and executors, separated by commas
    #[arg(long, value_name = "FILES", value_delimiter = ',')]
    pub(super) jars: Vec<String>,
    /// Files (.py, .zip, .egg) for Python's path, separated by commas
    #[arg(long, value_name = "FILES", value_delimiter = ',')]
    pub(super) py_files: Vec<String>,
    /// Files for driver and executors, separated by commas; FILE#NAME renames one
    #[arg(long, value_name = "FILES", value_delimiter = ',')]
    pub(super) files: Vec<String>,
    /// Archives to unpack, separated by commas; FILE#NAME names the folder
    #[arg(long, value_name = "FILES", value_delimiter = ',')]
    pub(super) archives: Vec<String>,
    #[command(flatten)]
    pub(super) project: super::project::ProjectArgs,
    /// A variable for the application's driver, by default with its value here; may be repeated
    #[arg(long, value_name = "NAME[=VALUE]")]
    pub(super) env: Vec<String>,
    /// Run the application again when it fails, within the limits doyen.restart.*
    #[arg(long)]
    pub(super) supervise: bool,
    /// Run it again if its driver or host is lost, but not if it fails by itself
    #[arg(long, conflicts_with = "supervise")]
    pub(super) retry_lost: bool,
    /// End it as failed this long after its first start
    #[arg(long, visible_alias = "time-limit", value_name = "DURATION", value_parser = duration)]
    pub(super) timeout: Option<Duration>,
    /// A URL that gets a POST when it has ended
    #[arg(long, value_name = "URL")]
    pub(super) callback_url: Option<String>,
    /// How long the application may take to stop when it is killed (default: the context's, or 20s)
    #[arg(long, value_name = "DURATION")]
    pub(super) grace_period: Option<String>,
    #[command(flatten)]
    pub(super) settings: SettingArgs,
    /// Print the job's id and exit, instead of following the application
    #[arg(long)]
    pub(super) detach: bool,
    /// Repeating the command with this key follows the same job (default: a random key)
    #[arg(long, value_name = "KEY", value_parser = idempotency_key)]
    pub(super) idempotency_key: Option<String>,
    #[command(flatten)]
    pub(super) connection: ConnectionArgs,
}

/// The options that stand for settings of Spark.
#[derive(Debug, Args)]
pub(super) struct SettingArgs {
    /// Settings in the format of spark-defaults.conf, which the options override
    #[arg(long, value_name = "FILE")]
    pub(super) properties_file: Option<PathBuf>,
    /// Maven coordinates of jars, separated by commas
    #[arg(long, value_name = "COORDINATES")]
    pub(super) packages: Option<String>,
    /// Dependencies of --packages to leave out, as GROUP:ARTIFACT
    #[arg(long, value_name = "COORDINATES")]
    pub(super) exclude_packages: Option<String>,
    /// More Maven repositories, separated by commas
    #[arg(long, value_name = "URLS")]
    pub(super) repositories: Option<String>,
    /// Spark's master (default: the server's)
    #[arg(long, value_name = "URL")]
    pub(super) master: Option<String>,
    /// Where the driver runs: on a server's host, or in the cluster (default: the server's choice)
    #[arg(long, value_name = "MODE", value_parser = ["client", "cluster"])]
    pub(super) deploy_mode: Option<String>,
    /// The driver's memory, such as 2g
    #[arg(long, value_name = "SIZE")]
    pub(super) driver_memory: Option<String>,
    /// The driver's cores, in cluster mode
    #[arg(long, value_name = "N")]
    pub(super) driver_cores: Option<u32>,
    /// More options for the driver's JVM
    #[arg(long, value_name = "OPTIONS", allow_hyphen_values = true)]
    pub(super) driver_java_options: Option<String>,
    /// More entries for the driver's class path, on its host
    #[arg(long, value_name = "PATH")]
    pub(super) driver_class_path: Option<String>,
    /// More entries for the driver's library path, on its host
    #[arg(long, value_name = "PATH")]
    pub(super) driver_library_path: Option<String>,
    /// Each executor's memory, such as 4g
    #[arg(long, value_name = "SIZE")]
    pub(super) executor_memory: Option<String>,
    /// Each executor's cores
    #[arg(long, value_name = "N")]
    pub(super) executor_cores: Option<u32>,
    /// The number of executors, on YARN and Kubernetes
    #[arg(long, value_name = "N")]
    pub(super) num_executors: Option<u32>,
    /// The cores of all executors, on a standalone cluster
    #[arg(long, value_name = "N")]
    pub(super) total_executor_cores: Option<u32>,
    /// The YARN queue
    #[arg(long, value_name = "NAME")]
    pub(super) queue: Option<String>,
    /// The user that Spark acts as
    #[arg(long, value_name = "NAME")]
    pub(super) proxy_user: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct SubmitArgs {
    /// The class path: names of uploaded binaries or URIs, separated by commas
    #[arg(value_name = "BINARIES")]
    pub(super) class_path: String,
    /// The job's class; for an executable, its first argument
    #[arg(value_name = "CLASS")]
    pub(super) main_class: String,
    /// The context to run in (default: an ad-hoc context for this job alone)
    #[arg(long, value_name = "NAME", value_parser = name)]
    pub(super) context: Option<String>,
    /// The job's configuration, HOCON or JSON; - is standard input
    #[arg(long, short, value_name = "FILE")]
    pub(super) config: Option<PathBuf>,
    /// One key of the configuration, which overrides the file; may be repeated. A value that is
    /// not JSON is a string; `'zip="10115"'` forces one
    #[arg(long, value_name = "KEY=VALUE", value_parser = Setting::parse)]
    pub(super) set: Vec<Setting>,
    #[command(flatten)]
    pub(super) submission: SubmissionArgs,
}

#[derive(Debug, Args)]
pub(crate) struct RerunArgs {
    /// The earlier job's id, or its beginning
    #[arg(value_parser = name)]
    pub(super) job: String,
    /// A running context to use instead of the job's
    #[arg(long, value_name = "NAME", value_parser = name)]
    pub(super) context: Option<String>,
    #[command(flatten)]
    pub(super) submission: SubmissionArgs,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("waiting").args(["wait", "follow"]).multiple(true)))]
pub(super) struct SubmissionArgs {
    /// Wait for the job and print its result
    #[arg(long, short)]
    pub(super) wait: bool,
    /// Like --wait, and print the job's log to standard error as it comes
    #[arg(long, short)]
    pub(super) follow: bool,
    /// Stop waiting after this long; the job continues
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "waiting")]
    pub(super) timeout: Option<Duration>,
    /// A URL that the server calls when the job has ended
    #[arg(long, value_name = "URL")]
    pub(super) callback_url: Option<String>,
    /// Repeating the command with this key returns the same job (default: a random key)
    #[arg(long, value_name = "KEY", value_parser = idempotency_key)]
    pub(super) idempotency_key: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct SqlArgs {
    /// Statements, separated by semicolons
    #[arg(conflicts_with = "file")]
    #[arg(allow_hyphen_values = true, value_parser = statements)]
    pub(super) sql: Option<String>,
    /// Read the statements from this file; - is standard input
    #[arg(long, short)]
    pub(super) file: Option<PathBuf>,
    /// The context to run in (default: your personal one, which starts when it is needed)
    #[arg(long, value_name = "NAME", value_parser = name)]
    pub(super) context: Option<String>,
    /// The value of :NAME; may be repeated. TYPE is string (the default), boolean, int, bigint,
    /// double, decimal, date, timestamp, timestamp_ntz, binary or null
    #[arg(long = "param", short, value_name = "NAME[:TYPE]=VALUE", value_parser = parameter)]
    pub(super) parameters: Vec<(String, Value)>,
    /// The value of ${NAME} and ${hivevar:NAME}, which Spark writes into the text; may be repeated
    #[arg(
        long = "hivevar",
        visible_alias = "define",
        short = 'd',
        conflicts_with = "job"
    )]
    #[arg(value_name = "NAME=VALUE", value_parser = setting)]
    pub(super) variables: Vec<(String, String)>,
    /// A setting of the query's session; may be repeated
    #[arg(long, short, visible_alias = "hiveconf", conflicts_with = "job")]
    #[arg(value_name = "KEY=VALUE", value_parser = setting)]
    pub(super) conf: Vec<(String, String)>,
    /// The value of ${env:NAME}, by default that of this command's environment; may be repeated
    #[arg(long, value_name = "NAME[=VALUE]", conflicts_with = "job")]
    pub(super) env: Vec<String>,
    /// How to print the rows; spreadsheet is CSV in which no text is a formula
    #[arg(long, default_value = "table", conflicts_with = "json")]
    #[arg(value_parser = ["table", "csv", "json", "spreadsheet", "arrow"])]
    pub(super) format: String,
    /// Print the rows of an earlier query, and wait for it if it still runs
    #[arg(long, value_parser = name)]
    #[arg(conflicts_with_all = ["sql", "file", "context", "parameters", "idempotency_key"])]
    pub(super) job: Option<String>,
    /// End the query as failed once it has run for this long, even if this command is gone
    #[arg(long, value_name = "DURATION", value_parser = duration, conflicts_with = "job")]
    pub(super) time_limit: Option<Duration>,
    /// Stop waiting after this long; the query continues
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(super) timeout: Option<Duration>,
    /// Repeating the command with this key does not run the query again (default: a random key)
    #[arg(long, value_name = "KEY", value_parser = idempotency_key)]
    pub(super) idempotency_key: Option<String>,
}

impl SqlArgs {
    pub(super) fn wants_prompt(&self) -> bool {
        let has_query = self.sql.is_some() || self.file.is_some() || self.job.is_some();
        !has_query && std::io::IsTerminal::is_terminal(&std::io::stdin())
    }
}

/// SQL may begin with a comment. One line that begins with a hyphen is a misspelt option.
fn statements(text: &str) -> anyhow::Result<String> {
    match text.starts_with('-') && !text.contains(['\n', '\r']) {
        true => Err(anyhow!("no such option")),
        false => Ok(text.to_owned()),
    }
}

fn parameter(text: &str) -> anyhow::Result<(String, Value)> {
    let expected = "expected NAME=VALUE or NAME:TYPE=VALUE, e.g. day:date=2026-01-31";
    let (name, value) = text.split_once('=').context(expected)?;
    let (name, kind) = name.split_once(':').unwrap_or((name, "string"));
    match (name, kind, value) {
        ("", ..) => Err(anyhow!(expected)),
        (_, "null", "") => Ok((name.to_owned(), Value::Null)),
        (_, "null", _) => Err(anyhow!("a null has no value: write {name}:null=")),
        _ => Ok((name.to_owned(), json!({"type": kind, "value": value}))),
    }
}

#[derive(Debug, Args)]
pub(crate) struct WaitArgs {
    /// The job's id, its beginning, or its name
    #[arg(value_parser = name)]
    pub(super) job: String,
    /// Print the job's log to standard error as it comes
    #[arg(long, short)]
    pub(super) follow: bool,
    /// Stop waiting after this long; the job continues
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(super) timeout: Option<Duration>,
}

#[derive(Debug, Args)]
pub(crate) struct JobsArgs {
    #[command(subcommand)]
    pub(super) verb: Option<JobsVerb>,
    /// Show this job, with its result
    #[arg(value_parser = name)]
    #[arg(conflicts_with_all = ["status", "context", "owner", "since", "until", "limit"])]
    pub(super) job: Option<String>,
    /// Only jobs with this status; failed is error
    #[arg(long, global = true, ignore_case = true, value_parser = statuses())]
    pub(super) status: Option<String>,
    /// Only jobs of this context
    #[arg(long, global = true, value_name = "NAME")]
    pub(super) context: Option<String>,
    /// Only jobs of this user
    #[arg(long, global = true, value_name = "NAME")]
    pub(super) owner: Option<String>,
    /// Only jobs that started since this time in UTC or this long ago, e.g. '2026-01-31 06:00' or 24h
    #[arg(long, global = true, value_name = "TIME", value_parser = moment)]
    pub(super) since: Option<Stamp>,
    /// Only jobs that started before this time
    #[arg(long, global = true, value_name = "TIME", value_parser = moment)]
    pub(super) until: Option<Stamp>,
    /// List at most this many jobs, newest first
    #[arg(
        long,
        global = true,
        short = 'n',
        value_name = "COUNT",
        default_value_t = 50
    )]
    pub(super) limit: usize,
}

#[derive(Debug, Subcommand)]
pub(super) enum JobsVerb {
    /// List jobs, newest first (the default)
    #[command(alias = "ls", after_help = JOBS_EXAMPLES)]
    List,
    /// Show a job, with its result
    #[command(after_help = SHOW_JOB_EXAMPLES)]
    Show {
        /// The job's id, its beginning, or its name
        #[arg(value_parser = name)]
        job: String,
    },
}

fn statuses() -> [PossibleValue; 7] {
    [
        PossibleValue::new("queued"),
        PossibleValue::new("running"),
        PossibleValue::new("restarting"),
        PossibleValue::new("finished").alias("succeeded"),
        PossibleValue::new("error"),
        // Not an alias, so that a typo of it is not taken for `killed`.
        PossibleValue::new("failed"),
        PossibleValue::new("killed").aliases(["cancelled", "canceled"]),
    ]
}

#[derive(Debug, Args)]
pub(crate) struct LogsArgs {
    /// The job's id, its beginning, or its name
    #[arg(value_parser = name, required_unless_present = "context")]
    pub(super) job: Option<String>,
    /// Print the log of this context instead
    #[arg(long, value_name = "NAME", value_parser = name, conflicts_with = "job")]
    pub(super) context: Option<String>,
    /// Print only an application's standard output, and fail if a part is missing
    #[arg(long, conflicts_with = "context")]
    pub(super) stdout: bool,
    /// Keep printing until the job or context has ended
    #[arg(long, short)]
    pub(super) follow: bool,
    #[command(flatten)]
    pub(super) connection: ConnectionArgs,
}

#[derive(Debug, Args)]
pub(crate) struct KillArgs {
    /// The job's id, or its beginning
    #[arg(value_parser = name)]
    pub(super) job: String,
}

/// A name or id that can be one segment of a URL's path.
pub(super) fn name(text: &str) -> anyhow::Result<String> {
    match text {
        "" | "." | ".." => Err(anyhow!("expected a name that is not empty, `.` or `..`")),
        _ => Ok(text.to_owned()),
    }
}

fn setting(text: &str) -> anyhow::Result<(String, String)> {
    let pair = text.split_once('=').filter(|(key, _)| !key.is_empty());
    let (key, value) = pair.context("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

fn idempotency_key(text: &str) -> anyhow::Result<String> {
    let is_printable = text.bytes().all(|byte| (b' '..=b'~').contains(&byte));
    if is_printable && !text.trim().is_empty() && text.len() <= 255 {
        Ok(text.to_owned())
    } else {
        Err(anyhow!("expected 1 to 255 printable ASCII characters"))
    }
}
