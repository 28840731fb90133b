//! The doors on the HTTP port: spark-jobserver's REST API with Doyen's additions, Livy's, and the console.
//! The Spark Connect gateway and Spark's UI each have a port of their own.
//!
//! A door parses a request, calls the service and formats the result. It decides nothing.
//!
//! [`router_with`] makes the HTTP service, and [`serve`] runs the accept loop.
//!
//! This crate is a part of the `doyen` program, not a library for users: its items may change in any
//! release.

#![allow(missing_docs, reason = "items are public only for the crates above")]

pub mod connect;
pub mod console;
mod description;
mod dispatch;
pub mod http;
mod livy;
pub mod rest;
mod spark_ui;
mod ui_link;

#[cfg(test)]
mod tests;

pub use doyen_service::{Gateway, GatewayRequest};
pub use http::server::serve_on;
pub use http::server::{Peer, ServeLimits, serve, serve_with};
pub use http::settings::{HttpSettings, ParseBody};

use axum::Router;
use doyen_config::features::data::JobDefaults;
use doyen_config::reload::ReloadStatus;
use doyen_core::config::Strategy;
use doyen_core::identity::Address;
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use doyen_service::tasks::credentials::CredentialStatus;
use doyen_service::{self as service, Service};
use doyen_support::health::{Cause, Problem};
use doyen_support::reloadable::Reloadable;
use http::access::Access;
use http::stale::AnswerCache;
use rest::metrics::Meters;
use std::sync::Arc;

/// The dependencies of the HTTP interface.
pub struct Http {
    /// Takes the writes of contexts and jobs, and has the view of the cluster.
    pub gateway: Arc<dyn Gateway>,
    /// Where records are read.
    pub metadata: Arc<dyn MetaDataDao>,
    /// Where binaries and large payloads are stored.
    pub binaries: Arc<dyn BinaryDao>,
    /// Limits, timeouts and defaults.
    pub settings: HttpSettings,
}

/// What the program adds to [`Http`].
#[derive(Default)]
pub struct Extras {
    pub access: Access,
    pub connect: Option<connect::Port>,
    /// Set while the store has no connection left for a driver.
    pub connection_warning: Reloadable<Option<String>>,
    pub console: console::Console,
    /// The runtime of core, if that is another. Probes get no response while its thread hangs.
    pub core_runtime: Option<tokio::runtime::Handle>,
    pub job_defaults: Option<JobDefaults>,
    /// Whether the HTTP port uses TLS.
    pub is_https: bool,
    pub meters: Meters,
    pub credentials: Reloadable<CredentialStatus>,
    pub reload: Reloadable<ReloadStatus>,
    /// `spark.jobserver.ha.masters`.
    pub seeds: Vec<Address>,
    pub console_url: Option<url::Url>,
    pub spark_ui: doyen_config::features::spark_ui::SparkUiSettings,
    pub spark_ui_port: Option<connect::Port>,
    pub strategy: Strategy,
}

/// The state that all handlers share.
pub(crate) struct App {
    service: Arc<Service>,
    settings: HttpSettings,
    extras: Extras,
    /// The last responses to reads, for while the store is unavailable (rule B3).
    answers: AnswerCache,
    connect: Arc<connect::Counters>,
    /// `None` if this server has no Spark Connect gateway.
    gateway: Option<connect::Gateway>,
}

impl App {
    /// The one source of `/readyz`, the console's overview and `doyen_problem`.
    fn health(&self) -> service::cluster::Health {
        let mut health = service::cluster::health(&self.service);
        if let Some(evidence) = Option::clone(&self.extras.connection_warning.get()) {
            health.problems.push(Problem {
                cause: Cause::NoConnectionLeft,
                evidence,
                since: None,
            });
            health.problems.sort_by_key(|problem| problem.cause);
        }
        health
    }
}

/// The HTTP service: spark-jobserver's routes, and `/livez`, `/readyz`, `/cluster`.
///
/// Paths are matched by hand, since names are percent-decoded once and may hold slashes
/// and since 404, 405 and `_method` have responses of their own.
pub fn router_with(http: Http, mut extras: Extras, of_service: service::Extras) -> Router {
    let connect_port = extras.connect.take();
    let tasks = of_service.tasks.clone();
    let spark_ui_port = extras.spark_ui_port.take();
    let Http {
        gateway,
        metadata,
        binaries,
        settings,
    } = http;
    let app = Arc::new(App {
        service: Service::start(
            gateway,
            metadata,
            binaries,
            settings.of_service(),
            of_service,
        ),
        settings,
        extras,
        answers: AnswerCache::default(),
        connect: Arc::default(),
        gateway: connect_port.as_ref().map(connect::Gateway::of),
    });
    app.extras.access.attach(&app.service);
    if let Some(port) = spark_ui_port {
        tasks.spawn("Spark's UI", spark_ui::serve(Arc::clone(&app), port));
    }
    if let Some(port) = connect_port {
        tasks.spawn(
            "the Spark Connect gateway",
            connect::serve(Arc::clone(&app), port),
        );
    }
    Router::new().fallback(dispatch::answer).with_state(app)
}
