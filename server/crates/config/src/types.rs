//! The released types of settings. They have public fields and cannot grow: new settings go to `subjects`.

use super::report::Source;
use doyen_core::config::ValidConfig;
use doyen_core::identity::Address;
use doyen_metadata::postgres::PostgresOptions;
use doyen_metadata::zookeeper::ZooKeeperOptions;
use doyen_stores::binaries::hdfs::HdfsOptions;
use doyen_stores::binaries::s3::S3Options;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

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
    /// The seed nodes, in bootstrap order; this server alone if none are configured.
    pub seeds: Vec<Address>,
    /// Servers of another name are refused.
    pub name: String,
}

/// Where records live.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreKind {
    /// The `doyen store` process of this host.
    Embedded,
    /// ZooKeeper.
    ZooKeeper(ZooKeeperOptions),
    /// PostgreSQL.
    Postgres(PostgresOptions),
}

/// Where binaries and large payloads live.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BinaryKind {
    /// Files of this host, below the data directory.
    Files,
    /// HDFS.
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

/// Timeouts and limits of contexts and jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jobs {
    /// Jobs that run in one context at a time.
    pub max_jobs_per_context: u32,
    /// Timeout of requests inside the server.
    pub short_timeout: Duration,
    /// Wait for a context to be ready.
    pub context_creation_timeout: Duration,
    /// Wait for a context to stop before 202 is answered.
    pub context_deletion_timeout: Duration,
    /// From a driver's launch to its first record.
    pub forked_jvm_init_timeout: Duration,
    /// From a driver's record to a ready engine.
    pub context_init_timeout: Duration,
    /// Records in a terminal state are deleted after this.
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
    /// The split-brain resolver decides after this time.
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
}
