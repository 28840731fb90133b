//! `/contexts`.

use super::access::owners::Named;
use super::access::{Caller, owners};
use super::context_settings::Layer;
use super::format::instant;
use super::reader::{not_ready, record, records};
use super::reply::{self, Failure, Outcome};
use super::request::Asked;
use super::upload::NAME_BYTES_MAX;
use super::{App, body, context_settings, idempotency};
use axum::body::Body;
use axum::http::header::{HOST, HeaderValue, LOCATION};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use doyen_core::identity::{CallId, ContextId};
use doyen_core::input::NewCall;
use doyen_core::output::Answer;
use doyen_core::records::call::{CallOperation, CallOutcome, DeletionMode};
use doyen_core::records::context::{
    ContextRecord, ContextState, DriverPhase, LifeRecord, NameRecord,
};
use doyen_core::records::job::JobError;
use doyen_core::records::transaction::Query;
use serde::Serialize;
use serde_json::json;

/// Seconds after which a client asks again for something that goes on.
pub(crate) const GOES_ON_RETRY: u32 = 2;

/// A Spark context, or a context of executables.
#[derive(Serialize, utoipa::ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct ContextReport<'a> {
    /// Unique, unlike the name, which can be used again.
    id: &'a str,
    name: &'a str,
    #[schema(format = DateTime)]
    start_time: String,
    /// A time, or `Empty` until it has ended.
    end_time: String,
    #[schema(value_type = super::schemas::ContextState)]
    state: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    application_id: Option<String>,
    /// Spark's web UI.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    url: Option<String>,
    /// Why it ended, if nobody asked for that.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<super::schemas::Exception>, nullable = false)]
    error: Option<JobError>,
    /// The server that launched its driver.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    server: Option<String>,
    /// Only with a restart policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    attempt: Option<u32>,
    /// Why the previous attempt ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    restart_cause: Option<String>,
    /// In cluster mode, what its driver's start waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    waiting_for: Option<String>,
}

/// `GET /contexts`: names of those that run, stop or restart, newest start first.
pub(crate) async fn list(app: &App, caller: &Caller) -> Outcome {
    let folder = app.layout()?.contexts();
    let query = Query::default().with_folder(folder.clone());
    let snapshot = app.read(query).await?;
    let mut contexts: Vec<ContextRecord> = records(&snapshot, &folder, "a context");
    contexts.retain(|context| match context.state {
        ContextState::Running | ContextState::Restarting | ContextState::Stopping => true,
        ContextState::Started
        | ContextState::Finished
        | ContextState::Killed
        | ContextState::Error => false,
    });
    contexts.sort_by(|a, b| (b.started, &b.id).cmp(&(a.started, &a.id)));
    let names = contexts
        .iter()
        .filter_map(|context| caller.visible_name(&context.name, &context.user));
    let names: Vec<&str> = names.collect();
    Ok(reply::json(StatusCode::OK, &names))
}

/// `GET /contexts/<name>`: the one started last under that name, in whatever state.
pub(crate) async fn get(app: &App, named: &Named<'_>) -> Outcome {
    let Some((context, life)) = named.find(app).await? else {
        return Ok(unknown(named.name()));
    };
    let live = !context.state.is_final();
    let waiting_for = app.gateway.waiting_for(&context).await;
    let server = context.server().map(str::to_owned);
    let attempt = context.restart_policy().map(|_| context.attempt());
    let restart_cause = Some(context.restarts().cause).filter(|cause| !cause.is_empty());
    // During a restart the status may still be that of the previous driver.
    let life = life.filter(|_| context.state != ContextState::Restarting);
    let said = life.and_then(|life| match life.phase {
        DriverPhase::Ready {
            application_id,
            url,
        } => Some((application_id, url)),
        DriverPhase::Silent | DriverPhase::Starting | DriverPhase::Ended { .. } => None,
    });
    let (said_id, said_url) = said.unwrap_or_default();
    let application_id = context.application_id.or(said_id).filter(|_| live);
    let url = context.url.or(said_url);
    let url = url.filter(|_| application_id.is_some());
    let report = ContextReport {
        id: context.id.as_str(),
        name: &context.name,
        start_time: instant(context.started),
        end_time: context.ended.map_or_else(|| "Empty".to_owned(), instant),
        state: context.state.name(),
        application_id,
        url,
        error: context.error,
        server,
        attempt,
        restart_cause,
        waiting_for,
    };
    Ok(reply::json(StatusCode::OK, &report))
}

/// The 404 of a read.
pub(super) fn unknown(name: &str) -> Response {
    let text = format!("can't find context with name {name}");
    reply::error(StatusCode::NOT_FOUND, &text)
}

/// The context of this name: the one that is not final, else the last final one.
pub(super) async fn find(
    app: &App,
    name: &str,
) -> Result<Option<(ContextRecord, Option<LifeRecord>)>, Failure> {
    let layout = app.layout()?;
    let (live, last) = (layout.context_name(name), layout.last_context(name));
    let names = app.read(Query::keys([live.clone(), last.clone()])).await?;
    let named = |key| record::<NameRecord>(&names, key, "a context's name");
    let ids: Vec<ContextId> = [named(&live), named(&last)]
        .into_iter()
        .flatten()
        .map(|found| found.value.context)
        .collect();
    // A context may have become final between the two reads: it is asked for in both places.
    let keys = ids
        .iter()
        .flat_map(|id| [layout.context(id), layout.ended(id), layout.life(id)]);
    if ids.is_empty() {
        return Ok(None);
    }
    let found = app.read(Query::keys(keys)).await?;
    Ok(ids.iter().find_map(|id| {
        let ended = record::<ContextRecord>(&found, &layout.ended(id), "a context");
        let context = match ended {
            Some(ended) => ended,
            None => record(&found, &layout.context(id), "a context")?,
        };
        let life = record::<LifeRecord>(&found, &layout.life(id), "a driver's life");
        Some((context.value, life.map(|life| life.value)))
    }))
}

/// `POST /contexts/<name>`: create it, and wait until it runs.
pub(crate) async fn post(app: &App, name: &str, asked: &Asked, body: Body) -> Outcome {
    let bad = |text: &str| reply::error(StatusCode::BAD_REQUEST, text);
    if !name.chars().next().is_some_and(char::is_alphabetic) {
        body::discard(body);
        return Ok(bad("context name must start with letters"));
    }
    let name = &owners::name_to_create(app, &asked.caller, name).await?;
    if name.len() > NAME_BYTES_MAX {
        body::discard(body);
        let length = name.len();
        let text = format!("context name of {length} bytes is too long: at most {NAME_BYTES_MAX}");
        return Ok(bad(&text));
    }
    let posted = body::text(app, &asked.headers, body).await?;
    let key = idempotency::key_of(asked, "POST /contexts", &posted.bytes)?;
    let configuration = body::configuration(app, &posted).await?;
    let from_query = Layer::of_query(&asked.query, context_settings::of_context)?;
    let from_body = Layer::of_body(&configuration.settings)?.for_caller(&asked.caller);
    drop(configuration);
    let settings = context_settings::settled(app, from_body, from_query).await;
    let settings = idempotency::unless_known(app, key.as_ref(), settings).await?;
    drop(posted);
    let call = NewCall {
        id: CallId::new(uuid::Uuid::now_v7().to_string()),
        user: asked.caller.owner().to_owned(),
        route: String::from("POST /contexts"),
        key,
        operation: CallOperation::CreateContext {
            name: name.to_owned(),
            settings: settings.text,
            adhoc: false,
        },
        wait: app.settings.context_creation_timeout,
    };
    let answer = app.gateway.call(call).await;
    if let Answer::CallInProgress { context: id } = &answer
        && let Ok(Some((context, _))) = find(app, name).await
        && context.id == *id
        && let Some(what) = app.gateway.waiting_for(&context).await
    {
        let text = format!(
            "in progress: context {name} ({id}) waits for {what}; ask GET /contexts/<name>"
        );
        return Ok(reply::unavailable("ERROR", &text, GOES_ON_RETRY));
    }
    Ok(created(app, name, answer, &settings.warnings))
}

/// The answer to a creation.
fn created(app: &App, name: &str, answer: Answer, warnings: &[String]) -> Response {
    let result = "Context initialized";
    match answer {
        Answer::Call(CallOutcome::ContextCreated { .. }) if warnings.is_empty() => {
            reply::success(StatusCode::OK, Some(result))
        }
        Answer::Call(CallOutcome::ContextCreated { .. }) => {
            let body = json!({"status": "SUCCESS", "result": result, "warnings": warnings});
            reply::json(StatusCode::OK, &body)
        }
        Answer::Call(CallOutcome::ContextFailed { error, .. }) => init_error(&error),
        other => unsettled(app, name, other),
    }
}

fn init_error(error: &JobError) -> Response {
    if error.error_class == "java.net.MalformedURLException" {
        let label = "CONTEXT INIT ERROR: Malformed URL";
        return reply::exception(StatusCode::BAD_REQUEST, label, error);
    }
    reply::exception(
        StatusCode::INTERNAL_SERVER_ERROR,
        "CONTEXT INIT ERROR",
        error,
    )
}

/// `DELETE /contexts/<name>`: stop it.
pub(crate) async fn delete(app: &App, named: &Named<'_>, asked: &Asked) -> Outcome {
    let name = named.name();
    let mode = match asked.query.boolean("force")? {
        Some(true) => DeletionMode::Forced,
        Some(false) | None => DeletionMode::Graceful,
    };
    let id = CallId::new(uuid::Uuid::now_v7().to_string());
    let wait = app.settings.context_deletion_timeout;
    let call = NewCall::delete_context(id, asked.caller.owner(), name, mode, wait);
    Ok(match app.gateway.call_pinned(call, named.pin()).await {
        Answer::Call(CallOutcome::ContextStopped { .. }) => {
            reply::success(StatusCode::OK, Some("Context stopped"))
        }
        Answer::Call(CallOutcome::StopInProgress { .. }) | Answer::CallInProgress { .. } => {
            stopping(app, asked)
        }
        Answer::Call(CallOutcome::ContextFailed { error, .. }) => reply::exception(
            StatusCode::INTERNAL_SERVER_ERROR,
            "CONTEXT DELETE ERROR",
            &error,
        ),
        other => unsettled(app, name, other),
    })
}

/// 202 with an empty body and the absolute URI to ask again.
fn stopping(app: &App, asked: &Asked) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::ACCEPTED;
    let host = asked.headers.get(HOST).and_then(|host| host.to_str().ok());
    let scheme = if app.services.is_https {
        "https"
    } else {
        "http"
    };
    let location = absolute(scheme, &asked.uri, host.unwrap_or("localhost"));
    if let Ok(value) = HeaderValue::from_str(&location) {
        response.headers_mut().insert(LOCATION, value);
    }
    response
}

fn absolute(scheme: &str, uri: &Uri, host: &str) -> String {
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    match uri.authority() {
        Some(authority) => format!("{scheme}://{authority}{path}"),
        None => format!("{scheme}://{host}{path}"),
    }
}

pub(crate) fn context_not_found(name: &str) -> Response {
    let text = format!("context {name} not found");
    reply::error(StatusCode::NOT_FOUND, &text)
}

/// Answers that every call of contexts may have.
pub(crate) fn unsettled(app: &App, name: &str, answer: Answer) -> Response {
    match answer {
        Answer::Call(CallOutcome::ContextExists) => {
            let text = format!("context {name} exists");
            reply::error(StatusCode::BAD_REQUEST, &text)
        }
        Answer::Call(CallOutcome::ContextNotFound) | Answer::ContextNotFound => {
            context_not_found(name)
        }
        Answer::Call(CallOutcome::Expired) => reply::unavailable(
            "ERROR",
            "no singleton holder decided the request in time; try again",
            1,
        ),
        Answer::CallInProgress { context } => {
            let text = format!("in progress: context {name} ({context}); ask GET /contexts/<name>");
            reply::unavailable("ERROR", &text, GOES_ON_RETRY)
        }
        other => common(app, other),
    }
}

/// Answers that calls and jobs share; any other one is a mistake of ours.
pub(crate) fn common(app: &App, answer: Answer) -> Response {
    match answer {
        Answer::Unknown => {
            let mut text = "unknown: whether the request was taken is not known; a retry with the \
                            same Idempotency-Key tells"
                .to_owned();
            if let Some(trouble) = app.metadata.trouble() {
                text.push_str("; the store: ");
                text.push_str(&trouble);
            }
            reply::unavailable("ERROR", &text, GOES_ON_RETRY)
        }
        Answer::TooMany { limit } | Answer::Call(CallOutcome::TooMany { limit }) => {
            reply::unavailable("ERROR", &format!("too many requests: {limit}"), 1)
        }
        Answer::NotReady { reason } => not_ready(&reason),
        Answer::KeyMismatch => idempotency::mismatch(),
        other => {
            tracing::error!(?other, "an answer does not fit its request");
            reply::error(StatusCode::INTERNAL_SERVER_ERROR, "Unhandled error")
        }
    }
}
