//! `/contexts`.

pub(super) mod openapi;

use crate::http::body;
use crate::http::open::Open;
use crate::http::reply::{self, Exception, MALFORMED_URL, Outcome};
use crate::http::request::ApiRequest;
use crate::{App, ui_link};
use axum::body::Body;
use axum::http::header::{HOST, HeaderValue, LOCATION};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use doyen_auth::caller::other_creator;
use doyen_core::jobs::end_cause::EndCause;
use doyen_core::records::call::DeletionMode;
use doyen_core::records::context::ContextState as State;
use doyen_service::Error;
use doyen_service::contexts::objects::{self, DropOutcome};
use doyen_service::contexts::settings::{Layer, fit};
use doyen_service::contexts::{self, StopOutcome, VisibleContext, history, reset, silence};
use doyen_service::owners::owner_name;
use doyen_support::time::instant;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// A Spark context, or a context of executables.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Context)]
#[serde(rename_all = "camelCase")]
pub struct ContextReport {
    /// Unique, unlike the name, which can be used again.
    pub id: String,
    pub name: String,
    /// Its owner: a user, or `role:` and a role.
    #[serde(default)]
    #[schema(required = true)]
    pub user: String,
    /// Who created it, if that is not its owner. It runs as this user, and counts for their quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub creator: Option<String>,
    #[schema(format = DateTime)]
    pub start_time: String,
    /// A time, or `Empty` until it has ended.
    pub end_time: String,
    #[schema(value_type = ContextState)]
    pub state: Open<ContextState>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub application_id: Option<String>,
    /// Spark's web UI.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub url: Option<String>,
    /// The lasting link to that UI, if servers relay it or know a History Server.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub spark_ui_url: Option<String>,
    /// Why it ended, if nobody asked for that.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub error: Option<Exception>,
    /// Why it ended: `deleted`, `forced`, `reset`, `livy`, `ad-hoc`, `idle-timeout`, `max-age`,
    /// `start-failed` or `failed`. Later releases may add causes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub end_cause: Option<String>,
    /// The same as one line for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub end_message: Option<String>,
    /// The user who asked for its stop.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stopped_by: Option<String>,
    /// The server that launched its driver.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub server: Option<String>,
    /// The pool that it was taken from, if it began as a warm spare.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub spare_pool: Option<String>,
    /// Why it got no warm spare, on a site that has pools.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub cold_start: Option<String>,
    /// Only with a restart policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub attempt: Option<u32>,
    /// Why the previous attempt ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub restart_cause: Option<String>,
    /// What its start waits for: the compilation of the JVM part, or the cluster manager.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub waiting_for: Option<String>,
    /// The last sign of life of its driver, if that has gone silent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, format = DateTime)]
    pub driver_silent_since: Option<String>,
}

/// A context is `STARTED` until its driver is ready. It ends as `FINISHED` if it is deleted or
/// reset, reaches its idle timeout or maximum age, or is ad hoc and its job has ended or never
/// came. It is `KILLED` if its driver or engine dies, is terminated or is declared lost, if a job
/// fails under `stop-context-on-job-error`, or if the site is restored; with a restart policy it is
/// `RESTARTING` instead. `ERROR` means that it cannot start, or has used up its restarts.
#[derive(PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum ContextState {
    Started,
    Running,
    Restarting,
    Stopping,
    Finished,
    Killed,
    Error,
}

impl From<State> for ContextState {
    fn from(state: State) -> Self {
        match state {
            State::Started => Self::Started,
            State::Running => Self::Running,
            State::Restarting => Self::Restarting,
            State::Stopping => Self::Stopping,
            State::Finished => Self::Finished,
            State::Killed => Self::Killed,
            State::Error => Self::Error,
        }
    }
}

/// A context in a list.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ListedContext {
    pub id: String,
    pub name: String,
    /// Its owner: a user, or `role:` and a role.
    pub user: String,
    /// Who created it, if that is not its owner. It counts for their quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub creator: Option<String>,
    #[schema(value_type = ContextState)]
    pub state: Open<ContextState>,
    #[schema(format = DateTime)]
    pub start_time: String,
    /// The last sign of life of its driver, if that has gone silent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, format = DateTime)]
    pub driver_silent_since: Option<String>,
}

/// What a context was started with. Secrets are masked.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct ContextConfig {
    id: String,
    name: String,
    /// The request's settings, merged with the server's.
    #[schema(value_type = BTreeMap<String, Value>)]
    settings: Value,
    /// Settings that had no effect.
    warnings: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    spark_version: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    scala_version: Option<String>,
    /// The configuration that Spark really got.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<BTreeMap<String, String>>, nullable = false)]
    spark_conf: Option<BTreeMap<String, Value>>,
    /// When Hadoop's delegation tokens expire, if Spark cannot replace them.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, format = DateTime)]
    tokens_expire_at: Option<String>,
}

/// Without `details`, contexts that are still starting are omitted, as in spark-jobserver.
pub(super) async fn list(app: &App, request: &ApiRequest) -> Outcome {
    let has_details = super::wants_details(request)?;
    let all = contexts::list(&app.service, &request.caller).await?;
    if has_details {
        let silences = silence::read(&app.service).await?;
        let entries = all.iter().map(
            |VisibleContext {
                 name,
                 record,
                 owner,
             }| ListedContext {
                id: record.id.to_string(),
                name: name.clone(),
                user: owner_name(owner),
                creator: other_creator(&record.user, owner).map(str::to_owned),
                state: Open::Known(record.state.into()),
                start_time: instant(record.started),
                driver_silent_since: silences.since(record).map(instant),
            },
        );
        return Ok(reply::json(StatusCode::OK, &entries.collect::<Vec<_>>()));
    }
    let started = all
        .iter()
        .filter(|context| context.record.state != State::Started);
    let names: Vec<&str> = started.map(|context| context.name.as_str()).collect();
    Ok(reply::json(StatusCode::OK, &names))
}

pub(super) async fn get(app: &App, request: &ApiRequest) -> Outcome {
    let context = contexts::get(&app.service, &request.caller, request.segment(1)).await?;
    let record = &context.record;
    let end_cause = EndCause::of(record).and_then(cause_name);
    let report = ContextReport {
        id: record.id.to_string(),
        name: record.name.clone(),
        creator: other_creator(&record.user, &context.owner).map(str::to_owned),
        user: owner_name(&context.owner),
        start_time: instant(record.started),
        end_time: record.ended.map_or_else(|| "Empty".to_owned(), instant),
        state: Open::Known(record.state.into()),
        application_id: context.application_id,
        url: context.url,
        spark_ui_url: ui_link::exists(app, record)
            .then(|| ui_link::absolute(app, &request.headers, &record.id))
            .flatten(),
        error: record.error.clone().map(Exception::from),
        end_cause: end_cause.map(str::to_owned),
        end_message: end_cause.and_then(|_| history::describe_end(record)),
        stopped_by: history::stopped_by(record),
        server: record.server().map(str::to_owned),
        spare_pool: record
            .hand_out()
            .filter(|_| !record.has_lost_spare())
            .map(|hand_out| hand_out.pool),
        cold_start: fit::cold_start(record),
        attempt: record.restart_policy().map(|_| record.attempt()),
        restart_cause: Some(record.restarts().cause).filter(|cause| !cause.is_empty()),
        waiting_for: context.waiting_for,
        driver_silent_since: context.silent_since.map(instant),
    };
    Ok(reply::json(StatusCode::OK, &report))
}

const fn cause_name(cause: EndCause) -> Option<&'static str> {
    Some(match cause {
        EndCause::Deleted => "deleted",
        EndCause::Forced => "forced",
        EndCause::Reset => "reset",
        EndCause::Livy => "livy",
        EndCause::AdHoc => "ad-hoc",
        EndCause::IdleTimeout(_) => "idle-timeout",
        EndCause::MaxAge(_) => "max-age",
        EndCause::StartFailed => "start-failed",
        EndCause::Failed => "failed",
        EndCause::Unknown => return None,
    })
}

pub(super) async fn config(app: &App, request: &ApiRequest) -> Outcome {
    let config = contexts::config::get(&app.service, &request.caller, request.segment(1)).await?;
    let body = ContextConfig {
        id: config.id.to_string(),
        name: config.name,
        settings: config.settings,
        warnings: config.reported.warnings,
        spark_version: config.reported.spark_version,
        scala_version: config.reported.scala_version,
        spark_conf: config.reported.spark_conf,
        tokens_expire_at: config.reported.tokens_expire_at,
    };
    Ok(reply::json(StatusCode::OK, &body))
}

pub(super) async fn create(app: &App, request: &ApiRequest, body: Body) -> Outcome {
    let service = &app.service;
    let caller = &request.caller;
    let name = contexts::check_name(service, caller, request.segment(1)).await?;
    let posted = body::configuration(app, request, body).await?;
    let mut configuration = posted.value;
    let key = configuration.key.take();
    let query = Layer::of_query(request.query.iter().filter(|(name, _)| *name != "_method"))?;
    let settings = Layer::of_body(&configuration.settings)?;
    let settings = settings.with_hidden(&configuration.hidden).over(query);
    drop(configuration);
    Ok(
        match contexts::create(service, caller, name, settings, key).await {
            Ok(warnings) => {
                reply::success_with(StatusCode::OK, Some("Context initialized"), warnings)
            }
            Err(Error::ContextFailed(cause)) if cause.error_class == MALFORMED_URL => {
                reply::exception(
                    StatusCode::BAD_REQUEST,
                    "CONTEXT INIT ERROR: Malformed URL",
                    cause,
                )
            }
            Err(Error::ContextFailed(cause)) => reply::exception(
                StatusCode::INTERNAL_SERVER_ERROR,
                "CONTEXT INIT ERROR",
                cause,
            ),
            Err(error) => reply::of_error(error),
        },
    )
}

pub(super) async fn delete(app: &App, request: &ApiRequest) -> Outcome {
    let how = match request.query.boolean("force")? {
        Some(true) => DeletionMode::Forced,
        Some(false) | None => DeletionMode::Graceful,
    };
    Ok(
        match contexts::stop(&app.service, &request.caller, request.segment(1), how).await {
            Ok(StopOutcome::Done) => reply::success(StatusCode::OK, Some("Context stopped")),
            Ok(StopOutcome::InProgress) => stopping(app, request),
            Err(Error::ContextFailed(cause)) => reply::exception(
                StatusCode::INTERNAL_SERVER_ERROR,
                "CONTEXT DELETE ERROR",
                cause,
            ),
            Err(error) => reply::of_error(error),
        },
    )
}

/// 202 with an empty body and the absolute URI to ask again.
fn stopping(app: &App, request: &ApiRequest) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::ACCEPTED;
    let host = request
        .headers
        .get(HOST)
        .and_then(|host| host.to_str().ok());
    let scheme = if app.extras.is_https { "https" } else { "http" };
    let location = absolute(scheme, &request.uri, host.unwrap_or("localhost"));
    if let Ok(value) = HeaderValue::from_bytes(location.as_bytes()) {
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

pub(super) async fn reset(app: &App, request: &ApiRequest) -> Outcome {
    match request.query.get("reset") {
        Some("reboot") => {}
        Some(_) => {
            let text = "the only value of the parameter `reset` is `reboot`";
            return Ok(reply::error(StatusCode::BAD_REQUEST, text));
        }
        None => return super::missing_reset(),
    }
    if request.query.boolean("sync")? == Some(false) {
        reset::begin(&app.service, &request.caller).await?;
        return Ok(reply::success(
            StatusCode::OK,
            Some("Context reset requested"),
        ));
    }
    reset::reset(&app.service, &request.caller).await?;
    Ok(reply::success(StatusCode::OK, Some("Context reset")))
}

pub(super) async fn list_objects(app: &App, request: &ApiRequest) -> Outcome {
    let list = objects::list(&app.service, &request.caller, request.segment(1)).await?;
    Ok(reply::json(StatusCode::OK, &list))
}

pub(super) async fn drop_object(app: &App, request: &ApiRequest) -> Outcome {
    let context = request.segment(1);
    let object = request.segment(3);
    Ok(
        match objects::delete(&app.service, &request.caller, context, object).await? {
            DropOutcome::Done => reply::success(StatusCode::OK, Some("Object dropped")),
            DropOutcome::Requested => {
                let text = "The object will be dropped when the context's driver responds";
                reply::success(StatusCode::ACCEPTED, Some(text))
            }
        },
    )
}
