//! What a caller can do, typed and free of HTTP.
//!
//! A function that takes a [`Caller`](crate::auth::caller::Caller) checks the permission and the
//! owner itself, so a door cannot forget either. Writes of contexts and jobs go through the
//! [`Gateway`], where core decides. Reads go to the store, which answers with a barrier (rule B2).

pub(crate) mod application_files;
pub(crate) mod binaries;
mod catalog;
pub(crate) mod class_path;
pub(crate) mod cluster;
pub(crate) mod connect;
pub(crate) mod contexts;
pub(crate) mod data;
mod error;
pub(crate) mod events;
mod followers;
mod full_disk;
mod gateway;
pub(crate) mod grants;
pub(crate) mod idempotency;
pub(crate) mod jobs;
pub(crate) mod limits;
pub(crate) mod livy;
pub(crate) mod logs;
mod overload;
pub(crate) mod owners;
mod payload;
mod private_uploads;
mod quota_reload;
pub(crate) mod quotas;
mod reads;
mod rounds;
pub(crate) mod selection;
mod settings;
pub(crate) mod sharing;
pub(crate) mod store_admission;
pub(crate) mod suggestions;
mod turns;
mod upload;
pub(crate) mod workload;

pub(crate) use error::{Error, IN_PROGRESS_RETRY};
pub(crate) use followers::Followers;
pub use gateway::Gateway;
pub(crate) use overload::Overload;
pub(crate) use payload::TextStream;
pub(crate) use settings::Settings;

use crate::auth::Logins;
use crate::config::features::callbacks::AllowedHosts;
use crate::config::features::livy::LivySettings;
use crate::config::features::locks::Locks;
use crate::config::features::memory::RequestMemory;
use crate::engine::spark::warehouse::Warehouses;
use crate::storage::metadata::folders::FolderList;
use crate::support::lock::lock;
use crate::support::reloadable::Reloadable;
use crate::tasks::Supervisor;
use crate::tasks::backlog::{Backlog, LastBacklog};
use crate::tasks::callbacks::Counts;
use doyen_core::records::ownership::UploadPolicy;
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use rounds::Rounds;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

/// The longest name of a binary or context: it is one part of a path in every store, escaped threefold.
pub(crate) const NAME_BYTES_MAX: usize = 255;

/// The optional parts of a service. The default has none of them.
#[derive(Default)]
pub(crate) struct Extras {
    /// It must see the operations of the metadata store to limit anything.
    pub(crate) admission: Arc<store_admission::StoreAdmission>,
    /// `spark.contexts`: the settings of each context by its name.
    pub(crate) configured_contexts: BTreeMap<String, Value>,
    pub(crate) spares: contexts::spares::Spares,
    pub(crate) backlog: LastBacklog,
    pub(crate) callback_hosts: AllowedHosts,
    pub(crate) callback_counts: Arc<Counts>,
    /// Whether jobs run as `doyen.engine-user`.
    pub(crate) has_engine_user: bool,
    /// They know the users and roles that a grant may name.
    pub(crate) logins: Option<Arc<Logins>>,
    pub(crate) upload_policy: UploadPolicy,
    pub(crate) followers: Followers,
    pub(crate) memory: RequestMemory,
    /// Without them, Livy's objects are followed only once this server has created one.
    pub(crate) livy: Option<LivySettings>,
    pub(crate) quotas: quotas::Quotas,
    pub(crate) locks: Reloadable<Locks>,
    pub(crate) warehouses: Option<Warehouses>,
    pub(crate) tasks: Supervisor,
    /// Without it, a list reads every hour of the retention, and the jobs of every context.
    pub(crate) folders: Option<Arc<dyn FolderList>>,
}

/// The state that all requests to one server share, through whichever door they come.
pub(crate) struct Service {
    gateway: Arc<dyn Gateway>,
    metadata: Arc<dyn MetaDataDao>,
    rounds: Arc<Rounds>,
    binaries: Arc<dyn BinaryDao>,
    settings: Settings,
    extras: Extras,
    places: jobs::JobPlaces,
    history: Arc<jobs::list::HistoryIndex>,
    activity: jobs::list::activity::ActivityCache,
    context_owners: contexts::OwnerCache,
    last_refusal: overload::LastRefusal,
    templates: contexts::settings::fit::Templates,
    livy: livy::Shared,
    logs: logs::LogCache,
    pub(crate) limits: limits::Limits,
    transitions: events::Transitions,
    workload: workload::WorkloadCache,
    recent_contexts: suggestions::RecentContexts,
    started: Instant,
    /// Whether a request has found this server to be a member of its cluster.
    has_joined: AtomicBool,
}

impl Service {
    /// Starts the service, and with it the contexts of the configuration.
    pub(crate) fn start(
        gateway: Arc<dyn Gateway>,
        metadata: Arc<dyn MetaDataDao>,
        binaries: Arc<dyn BinaryDao>,
        settings: Settings,
        extras: Extras,
    ) -> Arc<Self> {
        let service = Arc::new(Self {
            gateway,
            rounds: Rounds::new(Arc::clone(&metadata)),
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
            livy: livy::Shared::default(),
            logs: logs::LogCache::default(),
            transitions: events::Transitions::default(),
            workload: workload::WorkloadCache::default(),
            recent_contexts: suggestions::RecentContexts::default(),
            started: Instant::now(),
            has_joined: AtomicBool::new(false),
        });
        contexts::warehouses::start(&service);
        contexts::configured::start(&service);
        contexts::spares::start(&service);
        quota_reload::start(&service);
        if service.extras.livy.is_some() {
            livy::start(&service);
        }
        service
    }

    pub(crate) fn backlog(&self) -> Backlog {
        *lock(&self.extras.backlog)
    }

    /// The figures of this server's delivery of callbacks.
    pub(crate) fn callback_counts(&self) -> &Counts {
        &self.extras.callback_counts
    }
}
