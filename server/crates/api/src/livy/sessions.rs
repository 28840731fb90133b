//! `/sessions`.

use super::fields::{self, Fields};
use super::{LivyAppInfo, LivyMessage, client};
use crate::App;
use crate::description::{Description, JSON, schema, string};
use crate::http::access::SubmittedJob;
use crate::http::body::Limit;
use crate::http::reply::{self, Outcome};
use crate::http::request::ApiRequest;
use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use doyen_core::records::livy::Kind;
use doyen_service::livy::objects::{self, Object};
use doyen_service::livy::sessions::{self, Details, LivySessionRequest, NewSession};
use serde::Serialize;
use utoipa::ToSchema;

/// The routes below a session that only Livy's own Java and Python job API uses.
const JOB_API: [&str; 10] = [
    "connect",
    "submit-job",
    "run-job",
    "jobs",
    "upload-jar",
    "upload-pyfile",
    "upload-file",
    "add-jar",
    "add-pyfile",
    "add-file",
];

/// Interpreters that keep their variables from one statement to the next.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct LivySession {
    /// It is never used twice.
    id: u32,
    name: Option<String>,
    /// The login that created it; null without authentication.
    owner: Option<String>,
    proxy_user: Option<String>,
    /// `starting`, `idle`, `busy`, `shutting_down` or `dead`.
    state: &'static str,
    /// `spark`, `pyspark`, `sql` or `shared`.
    kind: &'static str,
    app_id: Option<String>,
    app_info: LivyAppInfo,
    /// The last ten lines, for a user who may read logs.
    log: Vec<String>,
    #[serde(flatten)]
    request: LivySessionRequest,
}

/// A page of sessions.
#[derive(Serialize, ToSchema)]
pub(crate) struct LivySessions {
    from: usize,
    total: usize,
    sessions: Vec<LivySession>,
}

impl LivySession {
    fn of(app: &App, request: &ApiRequest, session: Object) -> Self {
        let spark_ui_url = super::spark_ui_url(app, request, &session);
        let record = session.record;
        let details = Details::of(&record);
        Self {
            id: record.id.number,
            name: doyen_service::livy::names::shown(&record.owner, record.name.as_deref()),
            owner: super::owner(record.owner),
            proxy_user: record.proxy_user,
            state: session.state,
            kind: details.kind(),
            app_id: session.application.application_id,
            app_info: LivyAppInfo {
                spark_ui_url,
                ..LivyAppInfo::default()
            },
            log: session.log,
            request: details.request,
        }
    }
}

pub(crate) async fn create(app: &App, request: &ApiRequest, body: Body) -> Outcome {
    let mut fields = Fields::read(app, request, body, Limit::SESSION).await?;
    let session = NewSession {
        launch: fields.launch()?,
        kind: fields.text("kind")?,
        heartbeat_seconds: fields.count("heartbeatTimeoutInSecond")?.unwrap_or(0),
        ttl: fields.text("ttl")?,
        idle_timeout: fields.text("idleTimeout")?,
    };
    let _memory = fields.finish()?;
    let session = sessions::create(&app.service, &client(app, request)?, session).await?;
    let submission = SubmittedJob {
        job: None,
        context: session.record.context_name.clone(),
    };
    let path = format!("/sessions/{}", session.record.id.number);
    let mut response = super::created(&path, &LivySession::of(app, request, session));
    response.extensions_mut().insert(submission);
    Ok(response)
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> Outcome {
    let (from, size) = super::page(request)?;
    let page = objects::list(
        &app.service,
        &client(app, request)?,
        Kind::Session,
        from,
        size,
    )
    .await?;
    let sessions = LivySessions {
        from,
        total: page.total,
        sessions: page
            .items
            .into_iter()
            .map(|it| LivySession::of(app, request, it))
            .collect(),
    };
    Ok(reply::json(StatusCode::OK, &sessions))
}

pub(crate) async fn get(app: &App, request: &ApiRequest) -> Outcome {
    let client = client(app, request)?;
    let session = objects::get(&app.service, &client, Kind::Session, request.segment(1)).await?;
    Ok(reply::json(
        StatusCode::OK,
        &LivySession::of(app, request, session),
    ))
}

pub(crate) async fn stop(app: &App, request: &ApiRequest) -> Outcome {
    sessions::stop(&app.service, &client(app, request)?, request.segment(1)).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(crate) async fn interrupt(app: &App, request: &ApiRequest) -> Outcome {
    stop(app, request).await?;
    Ok(super::message("interrupted"))
}

/// The refusal of a request of Livy's own job API. It reveals nothing about any session.
pub(crate) fn refuse_job_api(request: &ApiRequest) -> Option<Response> {
    let route = request.segments.get(2).map(String::as_str)?;
    (request.segment(0) == "sessions" && JOB_API.contains(&route)).then(|| {
        let msg = format!(
            "`{route}` belongs to Livy's job API, which Doyen does not have: post a statement, name \
             files when you create the session, or use POST /jobs"
        );
        reply::json(StatusCode::BAD_REQUEST, &LivyMessage { msg })
    })
}

pub(crate) fn describe_create() -> Description {
    let mut body = fields::launch_schema();
    for name in ["kind", "ttl", "idleTimeout"] {
        body["properties"][name] = fields::text_schema();
    }
    body["properties"]["heartbeatTimeoutInSecond"] = fields::count_schema();
    let targets = [
        "getSession",
        "getSessionState",
        "getSessionLog",
        "listStatements",
        "deleteSession",
    ];
    let text = "The key `doyen.context` of `conf` attaches it to a context that exists.";
    let wrong = "A field is unknown or wrong, the name is taken, or a file is not allowed.";
    super::for_user("Create a session")
        .details(
            "`kind` is `spark` or `scala`, `pyspark` or `python`, `sql`, or by default `shared`, \
             where each statement names its kind. The session ends after `idleTimeout` without a \
             statement, as `30m`, by default `doyen.livy.session-idle-timeout`. With \
             `heartbeatTimeoutInSecond` it ends if no request names it for that long and a \
             quarter more, and with `ttl` at that age, even while it is busy. \
             `livy.rsc.sql.num-rows` of `conf` limits the rows of an SQL statement, by default \
             to 1,000.",
        )
        .body(&[(JSON, body)], true, text)
        .json(201, &schema("LivySession"), "It is stored, and starts.")
        .header(201, "Location", &string(), "The path of the session.")
        .links(201, &targets, "id", "$response.body#/id")
        .error(400, wrong)
        .error(403, "The user may not choose this proxy user.")
}

pub(crate) fn describe_list() -> Description {
    super::describe_page("List the sessions").json(200, &schema("LivySessions"), "Oldest first.")
}

pub(crate) fn describe_get() -> Description {
    super::describe_object("Get a session").json(200, &schema("LivySession"), "The session.")
}

pub(crate) fn describe_state() -> Description {
    let text = "Once it is `dead`, the log ends with the cause.";
    super::describe_object("Get the state of a session").json(200, &schema("LivyState"), text)
}

pub(crate) fn describe_log() -> Description {
    super::describe_log("Read the log of a session")
}

pub(crate) fn describe_stop() -> Description {
    super::describe_object("End a session").empty(204, "Nothing of it runs any more.")
}

pub(crate) fn describe_interrupt() -> Description {
    let text = "As in Livy, the whole session has ended.";
    super::describe_object("Interrupt a session").json(200, &schema("LivyMessage"), text)
}

pub(crate) fn describe_delete() -> Description {
    let text = "Nothing of it runs any more. A context that it was attached to goes on.";
    super::describe_object("End and delete a session").json(200, &schema("LivyMessage"), text)
}
