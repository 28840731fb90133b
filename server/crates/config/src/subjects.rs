//! The parts of a [`Configuration`](crate::Configuration), one for each subject.

use super::checks::{self, Context};
use super::context_defaults::{self, object};
use super::features::access::AccessSettings;
use super::features::application_files::{self, FileLimits};
use super::features::callbacks::CallbackSettings;
use super::features::cluster_mode::ClusterModeSettings;
use super::features::connect::{self, ConnectSettings};
use super::features::data::{self, DataSettings};
use super::features::driver_access::{self, DriverAccess};
use super::features::engine_user;
use super::features::isolation::IsolationSettings;
use super::features::livy::{self, LivySettings};
use super::features::locks::Locks;
use super::features::memory::{self, RequestMemory};
use super::features::projects::{self, ProjectSettings};
use super::features::quotas::QuotaSettings;
use super::features::runs::{self, RunSettings};
use super::features::spares::PoolSettings;
use super::features::spark_ui::{self, SparkUiSettings};
use super::features::tls::TlsSettings;
use super::hocon::Snapshot;
use super::report::Source;
use super::stores;
use super::types::{BinaryKind, Cluster, Http, Jobs, StoreKind};
use super::values::Values;
use super::versioned_defaults::{DefaultsVersion, Difference};
use doyen_core::config::ValidConfig;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// What the configuration was read from.
#[derive(Clone, Debug, Default)]
pub struct SourceConfig {
    pub file: Option<PathBuf>,
    /// `--set KEY=VALUE`.
    pub overrides: Vec<String>,
    /// `doyen.defaults`.
    pub defaults: DefaultsVersion,
    /// What the newest version of them would change.
    pub newer_defaults: Vec<Difference>,
    /// The variables that the texts name, or that S3 is reached with.
    pub environment: BTreeMap<String, String>,
    /// Where the value of each key comes from.
    pub keys: BTreeMap<&'static str, Source>,
    /// The texts of all files.
    pub snapshot: Arc<Snapshot>,
}

/// How clients reach a server.
#[derive(Clone, Debug)]
pub struct ApiConfig {
    pub http: Http,
    pub connect: Option<ConnectSettings>,
    pub driver_ports: std::ops::RangeInclusive<u16>,
    pub console_url: Option<url::Url>,
    pub spark_ui: SparkUiSettings,
    pub livy: LivySettings,
    pub memory: RequestMemory,
    pub file_limits: FileLimits,
}

/// Membership, and the times of core.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    pub member: Cluster,
    pub core: ValidConfig,
    pub(crate) stable_after: Duration,
}

/// Where records and binaries are. Paths are absolute.
#[derive(Clone, Debug)]
pub struct StorageConfig {
    pub data_dir: PathBuf,
    pub cache_dir: PathBuf,
    pub store: StoreKind,
    pub budget: Option<doyen_core::jobs::budget::Budget>,
    pub binaries: BinaryKind,
    pub binaries_dir: PathBuf,
}

/// What contexts are started with, and where their drivers run.
#[derive(Clone, Debug)]
pub struct ContextsConfig {
    /// `spark.context-settings`, with the defaults of the known keys.
    pub defaults: Value,
    /// `spark.contexts`.
    pub configured: BTreeMap<String, Value>,
    /// The settings of personal contexts, if they are turned on.
    pub personal: Option<Value>,
    pub spark_master: String,
    pub engine: String,
    pub python: String,
    pub locks: Locks,
    pub spares: Vec<PoolSettings>,
    pub cluster_mode: ClusterModeSettings,
    pub stops_drivers: bool,
    pub driver_access: DriverAccess,
}

/// The limits of jobs, what they may read, and whom they report to.
#[derive(Clone, Debug)]
pub struct JobsConfig {
    pub limits: Jobs,
    pub callbacks: CallbackSettings,
    pub data: DataSettings,
    pub runs: RunSettings,
    pub projects: ProjectSettings,
}

/// Logins, rights, quotas and encryption.
#[derive(Clone, Debug)]
pub struct SecurityConfig {
    pub access: AccessSettings,
    pub isolation: IsolationSettings,
    pub quotas: QuotaSettings,
    pub tls: TlsSettings,
    /// Only for library users: the program reads `access`.
    pub(crate) token_file: Option<PathBuf>,
}

impl SourceConfig {
    /// Whether the file or the command line sets this key of the table, even to its default value.
    pub fn is_set(&self, key: &str) -> bool {
        self.keys
            .get(key)
            .is_some_and(|source| *source != Source::Default)
    }
}

impl ApiConfig {
    pub(super) fn read(
        context: &mut Context<'_>,
        mut http: Http,
        connect: Option<ConnectSettings>,
    ) -> Self {
        let console_url = super::features::urls::origin(context, spark_ui::CONSOLE_URL);
        let origin = console_url
            .as_ref()
            .map(|it| it.origin().ascii_serialization());
        http.allowed_origins.extend(origin);
        Self {
            http,
            connect,
            driver_ports: connect::driver_ports(context),
            spark_ui: spark_ui::read(context, console_url.as_ref()),
            console_url,
            livy: livy::read(context),
            memory: memory::read(context),
            file_limits: application_files::read(context),
        }
    }
}

impl StorageConfig {
    /// `None` without a data directory.
    pub(super) fn read(
        context: &mut Context<'_>,
        data_dir: Option<PathBuf>,
        (store, binaries): (StoreKind, BinaryKind),
    ) -> Option<Self> {
        const CACHE_DIR: &str = "spark.jobserver.daorootdir";
        let cache_dir = checks::path(context, CACHE_DIR);
        let binaries_dir = checks::path(context, stores::BINARIES_DIR);
        let data_dir = data_dir?;
        let cache_dir = cache_dir.unwrap_or_else(|| {
            let path = data_dir.join("cache");
            context
                .report
                .describe_default(CACHE_DIR, path.display().to_string());
            path
        });
        Some(Self {
            cache_dir,
            binaries_dir: binaries_dir.unwrap_or_else(|| data_dir.clone()),
            data_dir,
            budget: super::features::store_budget::read(context, &store),
            store,
            binaries,
        })
    }
}

impl ContextsConfig {
    /// Whether a context that names no engine gets the engine `process`.
    pub fn defaults_to_processes(&self) -> bool {
        let nested = self.defaults.pointer("/doyen/engine");
        let engine = self.defaults.get("doyen.engine").or(nested);
        engine.map_or(self.engine == "process", |engine| engine == "process")
    }

    pub(super) fn new(
        values: &Values,
        version: DefaultsVersion,
        locks: Locks,
        spares: Vec<PoolSettings>,
        cluster_mode: ClusterModeSettings,
        stops_drivers: bool,
    ) -> Self {
        Self {
            defaults: context_defaults::of(values, version),
            configured: object(values.json("spark.contexts")).into_iter().collect(),
            personal: super::features::personal::read(values),
            spark_master: values.text("spark.master"),
            engine: values.text("doyen.engine"),
            python: context_defaults::python(values),
            locks,
            spares,
            cluster_mode,
            stops_drivers,
            driver_access: driver_access::read(values),
        }
    }
}

impl JobsConfig {
    pub(super) fn read(
        context: &mut Context<'_>,
        limits: Jobs,
        callbacks: CallbackSettings,
    ) -> Self {
        Self {
            limits,
            callbacks,
            data: data::read(context),
            runs: runs::read(context),
            projects: projects::read(context),
        }
    }

    /// Checks the files that only servers need; a driver's host may lack them.
    pub(super) fn verify(&self, context: &mut Context<'_>) {
        self.callbacks.verify(context);
        self.data.verify(context);
    }
}

impl SecurityConfig {
    /// Checks the files and the account that only servers need.
    pub(super) fn verify(&self, context: &mut Context<'_>) {
        self.tls.verify(context);
        engine_user::verify(self.access.engine_user.as_deref(), context);
        self.access.verify(context);
        self.quotas.verify(&self.access, context);
    }
}
