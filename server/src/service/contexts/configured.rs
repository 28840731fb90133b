//! Starts the contexts under `spark.contexts`.
//!
//! Every server asks for them once it has joined. The singleton admits one context of a name (rule C3),
//! so each is started once for the cluster.

use super::App;
use super::context_settings::{self, Layer};
use super::reply::Failure;
use doyen_core::identity::CallId;
use doyen_core::input::NewCall;
use doyen_core::output::Answer;
use doyen_core::records::call::{CallOperation, CallOutcome};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

/// The owner of these contexts, whose objects all users share.
const OWNER: &str = "anonymous";
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Creates those that do not exist, in the background.
pub(super) fn start(app: &Arc<App>) {
    for (name, settings) in &app.services.configured {
        // Checking the configuration has reported the others.
        if name.starts_with(char::is_alphabetic) && settings.is_object() {
            tokio::spawn(ensure(Arc::clone(app), name.clone(), settings.clone()));
        }
    }
}

async fn ensure(app: Arc<App>, name: String, settings: Value) {
    loop {
        while !app.gateway.view().takes_calls {
            tokio::time::sleep(JOIN_POLL_INTERVAL).await;
        }
        let reason = match create(&app, &name, &settings).await {
            Ok(Answer::Call(CallOutcome::ContextCreated { .. })) => {
                return tracing::info!(name, "started a context of spark.contexts");
            }
            Ok(Answer::Call(CallOutcome::ContextExists) | Answer::CallInProgress { .. }) => return,
            Ok(Answer::Call(CallOutcome::ContextFailed { error, .. })) => error.message,
            Ok(Answer::Call(CallOutcome::TooMany { limit })) => format!("the limit is {limit}"),
            Err(Failure::Answer(refusal)) if !refusal.status().is_server_error() => {
                let body = axum::body::to_bytes(refusal.into_body(), usize::MAX).await;
                String::from_utf8_lossy(&body.unwrap_or_default()).into_owned()
            }
            // Nothing was decided: the store or the singleton is unavailable.
            Ok(_) | Err(_) => {
                tokio::time::sleep(RETRY_INTERVAL).await;
                continue;
            }
        };
        return tracing::error!(name, reason, "cannot start a context of spark.contexts");
    }
}

async fn create(app: &App, name: &str, settings: &Value) -> Result<Answer, Failure> {
    let settings = Layer::of_configured(settings);
    let settings = context_settings::settled(app, settings, Layer::default()).await?;
    let call = NewCall {
        id: CallId::new(uuid::Uuid::now_v7().to_string()),
        user: OWNER.to_owned(),
        route: "POST /contexts".to_owned(),
        key: None,
        operation: CallOperation::CreateContext {
            name: name.to_owned(),
            settings: settings.text,
            adhoc: false,
        },
        wait: app.settings.context_creation_timeout,
    };
    Ok(app.gateway.call(call).await)
}
