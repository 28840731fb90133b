//! `PUT /contexts?reset=reboot`: stops every context, then starts those of the configuration.

use super::reader::records;
use super::reply::{self, Failure, Outcome};
use super::request::Asked;
use super::{App, configured_contexts, contexts};
use axum::http::StatusCode;
use doyen_core::identity::CallId;
use doyen_core::input::NewCall;
use doyen_core::output::Answer;
use doyen_core::records::call::{CallOutcome, DeletionMode};
use doyen_core::records::context::ContextRecord;
use doyen_core::records::transaction::Query;
use futures_util::{StreamExt, stream};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How many contexts are stopped at once; the number of open context operations is limited.
const STOPS_AT_ONCE: usize = 32;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) async fn put(app: &Arc<App>, asked: &Asked) -> Outcome {
    match asked.query.get("reset") {
        Some("reboot") => {}
        Some(_) => {
            let text = "the only value of the parameter `reset` is `reboot`";
            return Ok(reply::error(StatusCode::BAD_REQUEST, text));
        }
        // As in spark-jobserver.
        None => {
            let text = "Request is missing required query parameter 'reset'";
            return Ok(reply::text(StatusCode::NOT_FOUND, text));
        }
    }
    let is_sync = asked.query.boolean("sync")? != Some(false);
    let folder = app.layout()?.contexts();
    let query = Query::default().with_folder(folder.clone());
    let snapshot = app.read_within(query, app.settings.gateway_hold).await?;
    let mut live: Vec<ContextRecord> = records(&snapshot, &folder, "a context");
    live.retain(|context| asked.caller.may_access(&context.user));
    let stopping = stop_all(Arc::clone(app), live, asked.caller.owner().to_owned());
    if !is_sync {
        tokio::spawn(async move {
            for name in stopping.await {
                tracing::warn!(name, "a reset did not stop this context in time");
            }
        });
        return Ok(reply::success(
            StatusCode::OK,
            Some("Context reset requested"),
        ));
    }
    let left = stopping.await;
    configured_contexts::start(app);
    if left.is_empty() {
        return Ok(reply::success(StatusCode::OK, Some("Context reset")));
    }
    let text = format!("these contexts did not stop in time: {}", left.join(", "));
    Ok(reply::error(StatusCode::INTERNAL_SERVER_ERROR, &text))
}

/// Returns the names of the contexts that have not ended.
async fn stop_all(app: Arc<App>, live: Vec<ContextRecord>, user: String) -> Vec<String> {
    let stops = stream::iter(live).map(|context| {
        let (app, user) = (Arc::clone(&app), user.clone());
        async move {
            let stopped = stop(&app, &context, user).await;
            (!matches!(stopped, Ok(true))).then_some(context.name)
        }
    });
    let left: Vec<_> = stops.buffer_unordered(STOPS_AT_ONCE).collect().await;
    left.into_iter().flatten().collect()
}

async fn stop(app: &App, context: &ContextRecord, user: String) -> Result<bool, Failure> {
    let deadline = Instant::now() + app.settings.context_creation_timeout;
    let id = CallId::new(uuid::Uuid::now_v7().to_string());
    let wait = app.settings.context_deletion_timeout;
    let call = NewCall::delete_context(id, user, &context.name, DeletionMode::Graceful, wait);
    let pin = Some(context.id.clone());
    match app.gateway.call_pinned(call, pin).await {
        Answer::Call(CallOutcome::ContextStopped { .. } | CallOutcome::ContextNotFound) => {
            return Ok(true);
        }
        Answer::Call(CallOutcome::StopInProgress { .. })
        | Answer::CallInProgress { .. }
        | Answer::Unknown => {}
        _ => return Ok(false),
    }
    while Instant::now() < deadline {
        let find = || contexts::find(app, &context.name);
        let found = app.patiently(app.settings.gateway_hold, find).await?;
        if found.is_none_or(|(now, _)| now.id != context.id || now.state.is_final()) {
            return Ok(true);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(false)
}
