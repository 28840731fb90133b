//! Starts the contexts under `spark.contexts`, as [`ConfiguredStart`] decides.

use super::settings::{self, Layer};
use crate::{Error, GatewayRequest, Service};
use doyen_auth::caller::Caller;
use doyen_auth::{ANONYMOUS, Permission};
use doyen_core::jobs::configured::{ConfiguredStart, CreateResponse, StartOutcome};
use doyen_support::task_runner::run_task;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Creates those that do not exist, in the background.
pub(crate) fn start(service: &Arc<Service>) {
    for (name, settings) in &service.extras.configured_contexts {
        // Checking the configuration has reported the others.
        if name.starts_with(char::is_alphabetic) && settings.is_object() {
            let task = ensure(Arc::clone(service), name.clone(), settings.clone());
            service.extras.tasks.spawn("spark.contexts", task);
        }
    }
}

/// Refuses a stored name that the configuration uses. A user who took it while its context is down
/// would keep that context from starting, and could share their own to receive other users' jobs.
pub(super) fn check_unreserved(
    service: &Service,
    caller: &Caller,
    name: &str,
) -> Result<(), Error> {
    if caller.has(Permission::AllUsers) || !service.extras.configured_contexts.contains_key(name) {
        return Ok(());
    }
    // Clients that create a context unless it exists rely on the status and the first words.
    Err(Error::Invalid(format!(
        "context {name} exists in spark.contexts, which reserves its name: choose another"
    )))
}

/// Returns when this server is a member of a cluster.
pub(super) async fn joined(service: &Service) {
    while !service.gateway.view().takes_calls {
        tokio::time::sleep(JOIN_POLL_INTERVAL).await;
    }
}

async fn ensure(service: Arc<Service>, name: String, settings: Value) {
    let request = |_| create(&service, &name, &settings);
    match run_task(&mut ConfiguredStart::default(), &*service, request).await {
        StartOutcome::Started => tracing::info!(name, "started a context of spark.contexts"),
        StartOutcome::Failed(reason) => {
            tracing::error!(name, reason, "cannot start a context of spark.contexts");
        }
        _ => {}
    }
}

async fn create(service: &Service, name: &str, settings: &Value) -> CreateResponse {
    joined(service).await;
    match settings::resolve(service, Layer::of_configured(settings)).await {
        Ok(settings) => {
            // All users share the objects of this owner.
            let call = super::creation(service, ANONYMOUS, name, settings.text, None);
            let request = GatewayRequest::CreateContext {
                call,
                account: None,
            };
            CreateResponse::Answered(service.gateway.send(request).await)
        }
        Err(error) if error.is_transient() => CreateResponse::Unavailable,
        Err(error) => CreateResponse::Invalid(error.to_string()),
    }
}
