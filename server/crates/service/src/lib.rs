//! What a caller can do, typed and free of HTTP, and a server's background [`tasks`].
//!
//! A function that takes a [`Caller`](doyen_auth::caller::Caller) checks the permission and the
//! owner itself, so an API cannot forget either. Writes of contexts and jobs go through the
//! [`Gateway`], where core decides. Reads go to the store, which answers with a barrier (rule B2).
//!
//! This crate is a part of the `doyen` program, not a library for users: its items may change in any
//! release.

#![allow(missing_docs, reason = "items are public only for the crates above")]

pub mod application_files;
pub mod belongings;
pub mod binaries;
pub mod browser_logins;
mod catalog;
pub mod class_path;
pub mod cluster;
pub mod connect;
pub mod connect_sessions;
pub mod contexts;
pub mod data;
pub mod drains;
mod driver_port;
mod error;
pub mod events;
mod followers;
mod full_disk;
mod gateway;
pub mod grants;
pub mod headroom;
pub mod idempotency;
pub mod jobs;
mod late_logouts;
pub mod limits;
pub mod livy;
pub mod logs;
mod overload;
pub mod owners;
mod payload;
mod private_uploads;
mod problems;
mod quota_reload;
pub mod quotas;
mod reads;
mod rounds;
pub mod runs;
pub mod selection;
mod settings;
mod shared_reads;
pub mod sharing;
pub mod spark_ui;
pub mod store_admission;
mod stored_logins;
pub mod suggestions;
pub mod tasks;
pub mod tokens;
mod turns;
mod upgraded_servers;
mod upload;
pub mod workload;

pub use error::{Error, IN_PROGRESS_RETRY, Missing, Name};
pub use followers::Followers;
pub use gateway::{Gateway, GatewayRequest};
pub use overload::Overload;
pub use payload::TextStream;
pub use settings::Settings;
pub use upgraded_servers::all_servers_are_upgraded;

use crate::tasks::Supervisor;
use crate::tasks::backlog::{Backlog, LastBacklog};
use crate::tasks::callbacks::Counts;
use doyen_auth::Logins;
use doyen_config::features::application_files::FileLimits;
use doyen_config::features::callbacks::AllowedHosts;
use doyen_config::features::livy::LivySettings;
use doyen_config::features::locks::Locks;
use doyen_config::features::memory::RequestMemory;
use doyen_core::records::ownership::UploadPolicy;
use doyen_jobs::warehouse::Warehouses;
use doyen_metadata::folders::FolderList;
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use doyen_support::lock::lock;
use doyen_support::reloadable::Reloadable;
use rounds::Rounds;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

/// The longest name of a binary or context: it is one part of a path in every store, escaped threefold.
pub const NAME_BYTES_MAX: usize = 255;

/// The optional parts of a service. The default has none of them.
#[derive(Default)]
pub struct Extras {
    /// It must see the operations of the metadata store to limit anything.
    pub admission: Arc<store_admission::StoreAdmission>,
    /// `spark.contexts`: the settings of each context by its name.
    pub configured_contexts: BTreeMap<String, Value>,
    /// The settings of personal contexts, if they are turned on.
    pub personal_contexts: Option<Value>,
    pub spares: contexts::spares::Spares,
    pub backlog: LastBacklog,
    pub headroom: headroom::Headroom,
    /// Whether it looks for problems in the records. The reports belong to the whole process.
    pub probes_problems: bool,
    pub callback_hosts: AllowedHosts,
    pub callback_counts: Arc<Counts>,
    /// Whether jobs run as `doyen.engine-user`.
    pub has_engine_user: bool,
    /// `doyen.cluster-mode.allowed-settings`; `None` if drivers open the stores themselves.
    pub allowed_settings: Option<Vec<String>>,
    /// They know the users and roles that a grant may name.
    pub logins: Option<Arc<Logins>>,
    /// Where this server remembers the revocations of stored tokens.
    pub revocations_file: Option<std::path::PathBuf>,
    /// Whether it issues passes for Spark's UI.
    pub relays_spark_ui: bool,
    pub upload_policy: UploadPolicy,
    pub followers: Followers,
    pub memory: RequestMemory,
    pub file_limits: Reloadable<FileLimits>,
    /// Without them, Livy's objects are followed only once this server has created one.
    pub livy: Option<LivySettings>,
    pub quotas: quotas::Quotas,
    pub runs: runs::Runs,
    pub locks: Reloadable<Locks>,
    pub warehouses: Option<Warehouses>,
    pub tasks: Supervisor,
    /// Without it, a list reads every hour of the retention, and the jobs of every context.
    pub folders: Option<Arc<dyn FolderList>>,
}

/// The state that all requests to one server share, through whichever API they come.
pub struct Service {
    gateway: Arc<dyn Gateway>,
    metadata: Arc<dyn MetaDataDao>,
    rounds: Arc<Rounds>,
    listings: reads::Listings,
    list_hints: jobs::list::Hints,
    binaries: Arc<dyn BinaryDao>,
    settings: Settings,
    extras: Extras,
    places: jobs::JobPlaces,
    history: Arc<jobs::list::HistoryIndex>,
    activity: jobs::list::activity::ActivityCache,
    context_owners: contexts::OwnerCache,
    last_refusal: overload::LastRefusal,
    templates: contexts::settings::fit::Templates,
    warm_ups: contexts::warm_ups::WarmUps,
    livy: livy::LivyState,
    logs: logs::LogCache,
    pub limits: limits::Limits,
    transitions: events::Transitions,
    workload: workload::WorkloadCache,
    suggestions: suggestions::Cache,
    seal: std::sync::OnceLock<doyen_auth::seal::Seal>,
    late_logouts: late_logouts::LateLogouts,
    started: Instant,
    /// Whether a request has found this server to be a member of its cluster.
    has_joined: AtomicBool,
}

impl Service {
    /// Starts the service, and with it the contexts of the configuration.
    pub fn start(
        gateway: Arc<dyn Gateway>,
        metadata: Arc<dyn MetaDataDao>,
        binaries: Arc<dyn BinaryDao>,
        settings: Settings,
        extras: Extras,
    ) -> Arc<Self> {
        let service = Arc::new(Self {
            gateway,
            rounds: Rounds::new(Arc::clone(&metadata)),
            listings: reads::Listings::default(),
            list_hints: jobs::list::Hints::default(),
            metadata,
            binaries,
            limits: limits::Limits::new(&settings, extras.memory),
            settings,
            extras,
            places: jobs::JobPlaces::default(),
            history: Arc::default(),
            activity: Default::default(),
            context_owners: contexts::OwnerCache::default(),
            last_refusal: overload::LastRefusal::default(),
            templates: Default::default(),
            warm_ups: Default::default(),
            livy: livy::LivyState::default(),
            logs: logs::LogCache::default(),
            transitions: events::Transitions::default(),
            workload: workload::WorkloadCache::default(),
            suggestions: suggestions::Cache::default(),
            seal: Default::default(),
            late_logouts: late_logouts::LateLogouts::default(),
            started: Instant::now(),
            has_joined: AtomicBool::new(false),
        });
        contexts::warehouses::start(&service);
        contexts::configured::start(&service);
        contexts::spares::start(&service);
        quota_reload::start(&service);
        upgraded_servers::start(&service);
        stored_logins::start(&service);
        late_logouts::start(&service);
        tokens::start(&service);
        if service.extras.probes_problems {
            problems::start(&service);
        }
        if service.extras.livy.is_some() {
            livy::start(&service);
        }
        service
    }

    /// The limits of an application's files, as of the last reload.
    pub fn file_limits(&self) -> FileLimits {
        *self.extras.file_limits.get()
    }

    pub fn backlog(&self) -> Backlog {
        *lock(&self.extras.backlog)
    }

    /// The figures of this server's delivery of callbacks.
    pub fn callback_counts(&self) -> &Counts {
        &self.extras.callback_counts
    }
}
