//! The settings of a process: plain values, each with its source.

use super::checks::{self, Context};
use super::configuration::{self, Configuration, Scope};
use super::context_defaults::{self, PYTHON, object};
use super::features::{Features, downing};
use super::hocon::Input;
use super::hocon::fault::{Fault, Sources};
use super::report::{ConfigErrors, Problem, Report};
use super::stores;
use super::times;
use super::values::{Source, Values};
use crate::storage::binaries::hdfs::HdfsOptions;
use crate::storage::binaries::s3::S3Options;
use crate::storage::metadata::postgres::PostgresOptions;
use crate::storage::metadata::zookeeper::ZooKeeperOptions;
use doyen_core::config::ValidConfig;
use doyen_core::identity::Address;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// What stands for `infinite`: long enough for any request, short enough for sums of times.
const FOREVER: Duration = Duration::from_secs(365 * 24 * 3600);

/// The HTTP side of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Http {
    /// Where it listens: a host name or IP address.
    pub bind: String,
    /// The port; 0 for any free one.
    pub port: u16,
    /// Time to answer a request.
    pub request_timeout: Duration,
    /// A silent connection is closed after this.
    pub idle_timeout: Duration,
    /// The largest upload, in bytes.
    pub max_content_length: u64,
    /// Web origins that may call from a browser.
    pub allowed_origins: Vec<String>,
    /// The names by which clients may call; any when it is empty.
    pub host_names: Vec<String>,
}

/// The cluster side.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    /// This server's own address.
    pub address: Address,
    /// Every server, in the order that founds; own address alone when none are configured.
    pub seeds: Vec<Address>,
    /// Servers of another name are refused.
    pub name: String,
}

/// Where records live.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreKind {
    /// The `doyen store` process of this host.
    Embedded,
    /// ZooKeeper, reached so.
    ZooKeeper(ZooKeeperOptions),
    /// PostgreSQL, reached so.
    Postgres(PostgresOptions),
}

/// Where binaries and large payloads live.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BinaryKind {
    /// Files of this host, below the data directory.
    Files,
    /// HDFS, reached so.
    Hdfs(HdfsOptions),
    /// A bucket of S3 or a compatible service.
    S3(S3Options),
    /// Tables in PostgreSQL.
    Postgres(PostgresOptions),
}

impl BinaryKind {
    /// Whether they are in a service that other hosts can reach too. Files may be on a shared
    /// mount, but nothing says so.
    pub(crate) const fn is_remote(&self) -> bool {
        !matches!(self, Self::Files)
    }
}

/// Times and bounds of contexts and jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jobs {
    /// Jobs that run in one context at a time.
    pub max_jobs_per_context: u32,
    /// Bound of requests inside the server.
    pub short_timeout: Duration,
    /// Wait for a context to be ready.
    pub context_creation_timeout: Duration,
    /// Wait for a context to stop before 202 is answered.
    pub context_deletion_timeout: Duration,
    /// From a driver's launch to its first record.
    pub forked_jvm_init_timeout: Duration,
    /// From a driver's record to a ready engine.
    pub context_init_timeout: Duration,
    /// Final records are deleted after this.
    pub dao_cleanup_after: Duration,
}

/// The settings of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The file they were read from.
    pub config_file: Option<PathBuf>,
    /// `--set KEY=VALUE` that were laid over it.
    pub overrides: Vec<String>,
    /// Variables of the environment that the file or `--set` name, or that S3 is reached with.
    pub environment: BTreeMap<String, String>,
    /// The HTTP side.
    pub http: Http,
    /// The cluster side.
    pub cluster: Cluster,
    /// Embedded store, caches, logs; absolute.
    pub data_dir: PathBuf,
    /// Local cache of binaries (`daorootdir`), and of nothing else; absolute.
    pub cache_dir: PathBuf,
    /// Where records live.
    pub store: StoreKind,
    /// Where binaries live.
    pub binaries: BinaryKind,
    /// Where they live as files, for [`BinaryKind::Files`]; absolute.
    pub binaries_dir: PathBuf,
    /// Spark master of contexts that name none.
    pub spark_master: String,
    /// `spark.context-settings`, whole, with the defaults of the keys that are known.
    pub context_defaults: Value,
    /// `spark.contexts`: settings by name.
    pub contexts: BTreeMap<String, Value>,
    /// Contexts and jobs.
    pub jobs: Jobs,
    /// A split is decided after this.
    pub stable_after: Duration,
    /// Engine of contexts that name none: `spark` or `process`.
    pub engine: String,
    /// Python of Python contexts.
    pub python: String,
    /// File with the token that clients must show.
    pub token_file: Option<PathBuf>,
    /// What core needs, checked.
    pub core: ValidConfig,
    /// Where the value of each key comes from.
    pub sources: BTreeMap<&'static str, Source>,
}

impl Settings {
    /// Whether the file or the command line sets this key of the table, even to its default value.
    #[must_use]
    pub fn is_set(&self, key: &str) -> bool {
        self.sources
            .get(key)
            .is_some_and(|source| *source != Source::Default)
    }

    /// What is laid over the file for drivers, so that they read the same from it: they have a working
    /// folder and an environment of their own.
    #[must_use]
    pub fn overrides_of_drivers(&self) -> Vec<String> {
        let mut overrides = self.overrides.clone();
        let mut set = |key: &str, path: &Path| {
            let path = Value::from(path.to_string_lossy());
            overrides.push(format!("{key}={path}"));
        };
        set("doyen.data-dir", &self.data_dir);
        set(stores::BINARIES_DIR, &self.binaries_dir);
        set("spark.jobserver.daorootdir", &self.cache_dir);
        set(PYTHON, Path::new(&self.python));
        overrides
    }

    /// Reads a file, or the defaults when there is none.
    ///
    /// # Errors
    /// Everything that is wrong, at once.
    pub fn load(file: Option<&Path>) -> Result<(Self, Report), ConfigErrors> {
        Self::load_with(file, &[])
    }

    /// The same with `KEY=VALUE` of the command line laid over the file.
    ///
    /// # Errors
    /// Everything that is wrong, at once.
    pub fn load_with(
        file: Option<&Path>,
        overrides: &[String],
    ) -> Result<(Self, Report), ConfigErrors> {
        Self::load_given(file, overrides, BTreeMap::new())
    }

    /// The same with variables besides those of the environment, which they hide.
    ///
    /// # Errors
    /// Everything that is wrong, at once.
    pub fn load_given(
        file: Option<&Path>,
        overrides: &[String],
        variables: BTreeMap<String, String>,
    ) -> Result<(Self, Report), ConfigErrors> {
        let (settings, report) = inspect_given(file, overrides, variables, Scope::Stores);
        match settings {
            Some(settings) if report.errors.is_empty() => Ok((settings, report)),
            _ => Err(ConfigErrors(report.errors)),
        }
    }
}

/// Reads a configuration as far as it goes: the report has everything, also what is wrong.
#[must_use]
pub fn inspect(file: Option<&Path>, overrides: &[String]) -> (Option<Settings>, Report) {
    inspect_given(file, overrides, BTreeMap::new(), Scope::Server)
}

fn inspect_given(
    file: Option<&Path>,
    overrides: &[String],
    variables: BTreeMap<String, String>,
    scope: Scope,
) -> (Option<Settings>, Report) {
    let (read, report) = Configuration::inspect(Input::File(file), overrides, variables, scope);
    (read.map(|read| read.settings), report)
}

pub(super) fn problem(sources: &Sources, file: Option<&Path>, fault: &Fault) -> Problem {
    let place = fault.origin.map(|origin| sources.place(origin));
    let whole = || file.map(|file| file.display().to_string());
    Problem {
        place: place.or_else(whole),
        key: None,
        message: fault.message.clone(),
    }
}

pub(super) fn build(
    context: &mut Context<'_>,
    file: Option<PathBuf>,
    overrides: &[String],
    scope: Scope,
) -> Option<(Settings, Features)> {
    let values = context.values;
    let data_dir = checks::data_dir(context);
    let cluster = checks::cluster(context);
    let http = http(values);
    checks::http(context, &http, &cluster);
    let (store, binaries) = stores::stores(context, &cluster);
    checks::features(context);
    let strategy = downing::read(context, cluster.seeds.len());
    let features = Features::read(context);
    if scope == Scope::Server {
        features.verify(context);
        configuration::refuse_pipes_of_drivers(context);
    }
    let core = times::core(context, &cluster.seeds, http.request_timeout)?;
    let token_file = checks::path(context, "doyen.token-file");
    let cache_dir = checks::path(context, "spark.jobserver.daorootdir");
    let binaries_dir = checks::path(context, stores::BINARIES_DIR);
    let data_dir = data_dir?;
    let cache_dir = cache_dir.unwrap_or_else(|| {
        let path = data_dir.join("cache");
        let key = "spark.jobserver.daorootdir";
        context
            .report
            .describe_default(key, path.display().to_string());
        path
    });
    let settings = Settings {
        config_file: file,
        overrides: overrides.to_vec(),
        environment: BTreeMap::new(),
        http,
        cluster,
        cache_dir,
        binaries_dir: binaries_dir.unwrap_or_else(|| data_dir.clone()),
        data_dir,
        store,
        binaries,
        spark_master: values.text("spark.master"),
        context_defaults: context_defaults::of(values),
        contexts: contexts(values),
        jobs: jobs(values),
        stable_after: values.time("custom-downing.stable-after"),
        engine: values.text("doyen.engine"),
        python: context_defaults::python(values),
        token_file,
        core: core.with_strategy(strategy),
        sources: values.sources(),
    };
    Some((settings, features))
}

fn http(values: &Values) -> Http {
    let time = |key| values.maybe_time(key).unwrap_or(FOREVER);
    Http {
        bind: values.text("spark.jobserver.bind-address"),
        port: values.port("spark.jobserver.port"),
        request_timeout: time("akka.http.server.request-timeout"),
        idle_timeout: time("akka.http.server.idle-timeout"),
        max_content_length: values.size("akka.http.server.parsing.max-content-length"),
        allowed_origins: values.names("doyen.allowed-origins"),
        host_names: values.names("doyen.host-names"),
    }
}

fn jobs(values: &Values) -> Jobs {
    let max = values.whole("spark.jobserver.max-jobs-per-context");
    Jobs {
        max_jobs_per_context: u32::try_from(max).unwrap_or(u32::MAX),
        short_timeout: values.time("spark.jobserver.short-timeout"),
        context_creation_timeout: values.time("spark.jobserver.context-creation-timeout"),
        context_deletion_timeout: values.time("spark.jobserver.context-deletion-timeout"),
        forked_jvm_init_timeout: values.time("spark.context-settings.forked-jvm-init-timeout"),
        context_init_timeout: values.time("spark.context-settings.context-init-timeout"),
        dao_cleanup_after: values.time("spark.jobserver.dao-cleanup-after"),
    }
}

fn contexts(values: &Values) -> BTreeMap<String, Value> {
    object(values.json("spark.contexts")).into_iter().collect()
}

#[cfg(test)]
#[path = "settings_tests.rs"]
mod tests;
