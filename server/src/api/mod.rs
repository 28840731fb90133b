//! The HTTP interface: spark-jobserver's REST API, and Doyen's probes and cluster routes.
//!
//! Writes of contexts and jobs go through the [`Gateway`], where core decides; reads go to the
//! store, which answers with a barrier (rule B2). Nothing is decided here but what a request
//! asks and how an answer reads.
//!
//! [`router`] makes the service, [`serve`] the accept loop with its time limits.

pub(crate) mod access;
mod binaries;
mod body;
mod cache;
pub(crate) mod callbacks;
mod catalog;
mod cluster;
mod configured_contexts;
pub(crate) mod console;
mod context_class_path;
mod context_config;
mod context_lifecycle;
mod context_reset;
mod context_settings;
mod contexts;
mod data;
mod dispatch;
mod format;
mod gateway;
mod guard;
mod idempotency;
mod job_config;
mod job_filter;
mod job_list;
mod job_request;
mod jobs;
mod large_texts;
pub(crate) mod metricz;
pub(crate) mod observe;
mod openapi;
mod operation;
mod reader;
mod reply;
pub(crate) mod request;
mod rounds;
mod schemas;
mod server;
mod settings;
mod stall;
mod submit;
mod unread;
mod upload;

#[cfg(test)]
mod tests;

pub(crate) use crate::net::tls::https::ClientCertificate;
pub use gateway::Gateway;
pub(crate) use server::serve_on;
pub use server::{Peer, ServeLimits, serve, serve_with};
pub use settings::{HttpSettings, ParseBody};

use axum::Router;
use cache::{AnswerCache, JobPlaces};
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use large_texts::LargeTexts;
use rounds::Rounds;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;
use tokio::sync::Semaphore;

/// What the HTTP interface stands on.
pub struct Http {
    /// Where writes of contexts and jobs go, and what knows the cluster.
    pub gateway: Arc<dyn Gateway>,
    /// Where records are read.
    pub metadata: Arc<dyn MetaDataDao>,
    /// Where binaries and large payloads lie.
    pub binaries: Arc<dyn BinaryDao>,
    /// Bounds, times and defaults.
    pub settings: HttpSettings,
}

/// What the program adds to [`Http`], one field for each feature.
#[derive(Default)]
pub(crate) struct Services {
    pub(crate) access: access::Access,
    /// `spark.contexts`: the settings of each context by its name.
    pub(crate) configured: std::collections::BTreeMap<String, serde_json::Value>,
    pub(crate) callbacks: callbacks::Callbacks,
    pub(crate) console: console::Console,
    pub(crate) job_defaults: Option<crate::config::features::data::JobDefaults>,
    /// Whether the HTTP port uses TLS.
    pub(crate) is_https: bool,
    pub(crate) meters: metricz::Meters,
    pub(crate) observer: observe::Observer,
    /// `spark.jobserver.ha.masters`.
    pub(crate) seeds: Vec<doyen_core::identity::Address>,
    pub(crate) strategy: doyen_core::config::Strategy,
}

/// The state that all handlers share.
pub(crate) struct App {
    pub(crate) gateway: Arc<dyn Gateway>,
    pub(crate) metadata: Arc<dyn MetaDataDao>,
    /// Its reads.
    pub(crate) rounds: Arc<Rounds>,
    pub(crate) binaries: Arc<dyn BinaryDao>,
    pub(crate) settings: HttpSettings,
    pub(crate) services: Services,
    /// The last answers to reads, for while the store is away (rule B3).
    pub(crate) answers: AnswerCache,
    pub(crate) places: JobPlaces,
    /// Kibibytes of text bodies that may be in memory at once, over all requests.
    pub(crate) body_budget: Arc<Semaphore>,
    pub(crate) large_texts: LargeTexts,
    pub(crate) started: Instant,
    /// Whether a request has found this server to be a member of its cluster.
    pub(crate) has_joined: AtomicBool,
}

/// The service: spark-jobserver's routes, and `/livez`, `/readyz`, `/cluster`.
///
/// Paths are matched by hand, since names are percent-decoded once and may hold slashes
/// and since 404, 405 and `_method` have answers of their own.
pub fn router(http: Http) -> Router {
    router_with(http, Services::default())
}

pub(crate) fn router_with(http: Http, services: Services) -> Router {
    let budget = body::budget_kib(&http.settings);
    let app = Arc::new(App {
        gateway: http.gateway,
        rounds: Rounds::new(Arc::clone(&http.metadata)),
        metadata: http.metadata,
        binaries: http.binaries,
        settings: http.settings,
        services,
        answers: AnswerCache::default(),
        places: JobPlaces::default(),
        body_budget: Arc::new(Semaphore::new(budget)),
        large_texts: LargeTexts::start(),
        started: Instant::now(),
        has_joined: AtomicBool::new(false),
    });
    configured_contexts::start(&app);
    Router::new().fallback(dispatch::answer).with_state(app)
}
