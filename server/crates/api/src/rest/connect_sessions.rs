//! `/connect`: the sessions of Spark Connect, and their queries.

use crate::App;
use crate::description::{Description, array, schema, string};
use crate::http::reply::{self, Outcome};
use crate::http::request::ApiRequest;
use axum::http::StatusCode;
use doyen_auth::ANONYMOUS;
use doyen_service::Error;
use doyen_service::connect_sessions::{self, VisibleSession};
use doyen_stores::logs::status;
use doyen_support::net::tunnel::ServerTls;
use doyen_support::time::instant;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

const TAG: &str = "jobs";

/// An open session of Spark Connect.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ConnectSession {
    pub id: String,
    /// The login; without logins, the name that the client has given.
    pub user: String,
    pub context: String,
    #[schema(format = DateTime)]
    pub start_time: String,
    /// Those that run, and the last five that have ended, newest first.
    pub queries: Vec<ConnectQuery>,
}

/// A query or command of a Spark Connect session.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ConnectQuery {
    pub id: String,
    #[schema(pattern = "^(RUNNING|FINISHED|ERROR|KILLED)$")]
    pub status: String,
    /// The beginning of its SQL, or the operators of its data frame. It is empty for the owner of the
    /// context, if the session is another user's.
    pub text: String,
    #[schema(format = DateTime)]
    pub start_time: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, format = DateTime)]
    pub end_time: Option<String>,
}

impl From<VisibleSession> for ConnectSession {
    fn from(visible: VisibleSession) -> Self {
        let session = visible.session;
        Self {
            id: session.id,
            user: match session.user.is_empty() {
                true => ANONYMOUS.to_owned(),
                false => session.user,
            },
            context: visible.context,
            start_time: instant(session.started),
            queries: session.queries.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<status::ConnectQuery> for ConnectQuery {
    fn from(query: status::ConnectQuery) -> Self {
        Self {
            id: query.id,
            status: query.status,
            text: query.text,
            start_time: instant(query.started),
            end_time: query.ended.map(instant),
        }
    }
}

pub(super) async fn list(app: &App, request: &ApiRequest) -> Outcome {
    request.query.allow_only(&["context"])?;
    let context = request.query.get("context");
    let sessions = match app.gateway {
        Some(_) => connect_sessions::list(&app.service, &request.caller, context).await?,
        None => Vec::new(),
    };
    let sessions: Vec<ConnectSession> = sessions.into_iter().map(Into::into).collect();
    Ok(reply::json(StatusCode::OK, &sessions))
}

pub(super) async fn end(app: &App, request: &ApiRequest) -> Outcome {
    let id = request.segment(2);
    connect_sessions::end(&app.service, &request.caller, id, tls(app)?).await?;
    Ok(reply::success(StatusCode::OK, Some("Session ended")))
}

pub(super) async fn kill(app: &App, request: &ApiRequest) -> Outcome {
    let id = request.segment(2);
    connect_sessions::kill(&app.service, &request.caller, id, tls(app)?).await?;
    Ok(reply::success(StatusCode::OK, Some("Query killed")))
}

fn tls(app: &App) -> Result<Option<&ServerTls>, Error> {
    let off = || Error::not_found("this server has no Spark Connect gateway (doyen.connect.port)");
    Ok(app.gateway.as_ref().ok_or_else(off)?.cluster_tls.as_ref())
}

pub(super) fn describe_list() -> Description {
    Description::new(TAG, "List the sessions of Spark Connect")
        .details(
            "The caller's own, and all in the contexts that they own; with `all-users`, everybody's. \
             The list is about a second old. A context reports up to 100 sessions, first those with \
             a running query.",
        )
        .query("context", &string(), "Only those of this context.")
        .json(200, &array(&schema("ConnectSession")), "Newest first.")
        .error(400, "A parameter is unknown.")
}

pub(super) fn describe_end() -> Description {
    Description::new(TAG, "End a session of Spark Connect")
        .details("Its queries, streams and cached data end with it, and its client gets an error.")
        .path("id", &string(), "The session's id.")
        .success(200, "It has ended.")
        .error(404, "No open session has this id.")
}

pub(super) fn describe_kill() -> Description {
    Description::new(TAG, "Kill a query of Spark Connect")
        .path("id", &string(), "The query's id.")
        .success(200, "It is interrupted, and its session goes on.")
        .error(404, "No running query has this id.")
}
