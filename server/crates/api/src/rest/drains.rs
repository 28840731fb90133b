//! `/cluster/drains/{server}`, and the drains in `/cluster`.

use crate::App;
use crate::description::{Description, boolean, common, schema};
use crate::http::reply::{self, Outcome};
use crate::http::request::ApiRequest;
use axum::http::StatusCode;
use axum::response::Response;
use doyen_core::jobs::drain::{DrainRequest, DrainTimeout, Fate};
use doyen_core::records::drain;
use doyen_service::drains::{self, AffectedContext, REASON_CHARS_MAX, Report};
use doyen_support::time::instant;
use serde::Serialize;
use serde_json::json;
use std::time::Duration;
use utoipa::ToSchema;

const TIMEOUT_SECONDS: u32 = 300;

/// The drain of a server.
#[derive(Serialize, ToSchema)]
pub(super) struct Drain {
    /// `HOST:PORT` of its cluster port.
    server: String,
    since: String,
    /// When contexts move although their jobs still run; null if none moves.
    deadline: Option<String>,
    user: String,
    reason: Option<String>,
    /// Whether the singleton holder follows it. One of release 0.4 or older does not.
    confirmed: bool,
}

/// A server, and what a drain means for its contexts.
#[derive(Serialize, ToSchema)]
pub(super) struct DrainReport {
    server: String,
    /// Null if it is not drained.
    drain: Option<Drain>,
    /// Whether the drain is confirmed, and all its contexts have ended or run elsewhere.
    complete: bool,
    /// Whether another server can launch drivers.
    has_target: bool,
    contexts: Vec<DrainedContext>,
}

/// A context that is on the server, or that this drain has moved.
#[derive(Serialize, ToSchema)]
struct DrainedContext {
    id: String,
    name: String,
    user: String,
    /// Where it is now.
    server: Option<String>,
    #[schema(pattern = "^(moves|restarting|moved|stops|ends|stays|blocked|unknown)$")]
    fate: &'static str,
    /// Why its previous attempt ended, while it is restarting.
    restart_cause: Option<String>,
    running_jobs: u32,
    waiting_jobs: u32,
}

impl Drain {
    fn new(server: String, drain: drain::Drain, confirmed: bool) -> Self {
        Self {
            server,
            since: instant(drain.since),
            deadline: drain.deadline.map(instant),
            user: drain.user,
            reason: drain.reason,
            confirmed,
        }
    }
}

impl From<AffectedContext> for DrainedContext {
    fn from(AffectedContext { record, fate, jobs }: AffectedContext) -> Self {
        Self {
            id: record.id.to_string(),
            server: record.server().map(str::to_owned),
            restart_cause: (fate == Fate::Restarting).then(|| record.restarts().cause),
            name: record.name,
            user: record.user,
            fate: match fate {
                Fate::Moves => "moves",
                Fate::Restarting => "restarting",
                Fate::Moved => "moved",
                Fate::Stops => "stops",
                Fate::Ends => "ends",
                Fate::Stays => "stays",
                Fate::Blocked => "blocked",
                Fate::Unknown => "unknown",
            },
            running_jobs: jobs.running,
            waiting_jobs: jobs.waiting,
        }
    }
}

fn respond(report: Report) -> Response {
    let is_empty = report.contexts.iter().all(|it| it.fate == Fate::Moved);
    let shown = |drain| Drain::new(report.server.clone(), drain, report.is_confirmed);
    let body = DrainReport {
        complete: report.drain.is_some() && report.is_confirmed && is_empty,
        drain: report.drain.map(shown),
        server: report.server,
        has_target: report.has_target,
        contexts: report.contexts.into_iter().map(Into::into).collect(),
    };
    reply::json(StatusCode::OK, &body)
}

pub(super) async fn all(app: &App, request: &ApiRequest) -> Option<Vec<Drain>> {
    let drains = drains::glance(&app.service, &request.caller).await?;
    let shown = |(server, drain)| Drain::new(server, drain, drains.is_confirmed);
    Some(drains.servers.into_iter().map(shown).collect())
}

/// Never stale: an operator relies on it to switch a host off.
pub(super) async fn get(app: &App, request: &ApiRequest) -> Outcome {
    let report = drains::report(&app.service, &request.caller, request.segment(2));
    Ok(respond(report.await?))
}

pub(super) async fn begin(app: &App, request: &ApiRequest) -> Outcome {
    let query = &request.query;
    query.allow_only(&["timeout", "cordon", "reason"])?;
    let seconds = query.parsed("timeout", "a number of seconds")?;
    let timeout = Duration::from_secs(u64::from(seconds.unwrap_or(TIMEOUT_SECONDS)));
    let wanted = DrainRequest::Drain {
        timeout: match (query.boolean("cordon")?, seconds) {
            (Some(true), _) => DrainTimeout::Cordon,
            (_, None) => DrainTimeout::Default(timeout),
            (_, Some(_)) => DrainTimeout::Stated(timeout),
        },
        user: request.caller.owner().to_owned(),
        reason: query.get("reason").map(str::to_owned),
    };
    change(app, request, wanted).await
}

pub(super) async fn undo(app: &App, request: &ApiRequest) -> Outcome {
    change(app, request, DrainRequest::Undo).await
}

async fn change(app: &App, request: &ApiRequest, wanted: DrainRequest) -> Outcome {
    let report = drains::change(&app.service, &request.caller, request.segment(2), wanted);
    Ok(respond(report.await?))
}

fn describe(summary: &str) -> Description {
    let server = "`HOST:PORT` of its cluster port, or a host that has one server.";
    Description::new("cluster", summary)
        .path("server", &common::name(), server)
        .json(200, &schema("DrainReport"), "The server and its contexts.")
        .error(
            404,
            "There is no such server. The message lists the known ones.",
        )
}

pub(super) fn describe_get() -> Description {
    describe("Get the progress of a drain, or what one would do")
}

pub(super) fn describe_begin() -> Description {
    let seconds =
        json!({"type": "integer", "minimum": 0, "maximum": u32::MAX, "default": TIMEOUT_SECONDS});
    let one_line = r"^[^\x00-\x1f\x7f-\x9f]*$";
    let reason = json!({"type": "string", "maxLength": REASON_CHARS_MAX, "pattern": one_line});
    describe("Drain a server")
        .details(
            "It returns at once. Only a repeat that states another timeout sets a new deadline.",
        )
        .query("timeout", &seconds, "Seconds that running jobs may take.")
        .query("cordon", &boolean(false), "Only keep new contexts off it.")
        .query("reason", &reason, "A note for other operators.")
}

pub(super) fn describe_undo() -> Description {
    describe("Let a server launch drivers again")
}
