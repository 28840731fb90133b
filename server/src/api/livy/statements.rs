//! `/sessions/{id}/statements`, and completion.

use super::client;
use super::fields::{self, Fields};
use crate::api::App;
use crate::api::description::{Description, JSON, schema, string};
use crate::api::http::access::Submitted;
use crate::api::http::reply::{self, Outcome};
use crate::api::http::request::ApiRequest;
use crate::service::Error;
use crate::service::livy::statements::{self, Statement};
use axum::body::Body;
use axum::http::StatusCode;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use utoipa::ToSchema;

/// Code that runs once in a session.
#[derive(Serialize, ToSchema)]
struct LivyStatement {
    id: u32,
    code: String,
    /// `waiting`, `running`, `available`, `cancelling` or `cancelled`. Code that failed is `available`.
    state: &'static str,
    /// With `status` `ok` it has `data` by MIME type, and `truncated` if rows or text were cut; with
    /// `error` it has `ename`, `evalue` and `traceback`.
    #[schema(value_type = Option<Object>)]
    output: Option<Box<RawValue>>,
    /// From 0 to 1.
    progress: f64,
    /// Milliseconds since 1970, or 0.
    started: u64,
    completed: u64,
}

/// A page of statements.
#[derive(Serialize, ToSchema)]
pub(in crate::api) struct LivyStatements {
    /// How many the session keeps.
    total_statements: usize,
    statements: Vec<LivyStatement>,
}

/// The names that continue some code.
#[derive(Serialize, ToSchema)]
pub(in crate::api) struct LivyCompletion {
    candidates: Vec<String>,
}

impl From<Statement> for LivyStatement {
    fn from(statement: Statement) -> Self {
        Self {
            id: statement.number,
            code: statement.code,
            state: statement.state,
            output: statement.output,
            progress: statement.progress,
            started: statement.started.unwrap_or_default().0,
            completed: statement.completed.unwrap_or_default().0,
        }
    }
}

fn code(fields: &mut Fields) -> Result<String, Error> {
    // A client that reads its code from a file may pass the file's byte order mark on.
    let code = (fields.text("code")?).map(|code| code.trim_start_matches('\u{feff}').to_owned());
    code.ok_or_else(|| Error::Invalid("the field `code` is required".to_owned()))
}

pub(in crate::api) async fn post(app: &App, request: &ApiRequest, body: Body) -> Outcome {
    let mut fields = Fields::read(app, request, body).await?;
    let (code, kind) = (code(&mut fields)?, fields.text("kind")?);
    fields.finish()?;
    let (client, id) = (client(app, request)?, request.segment(1));
    let (session, statement) =
        statements::post(&app.service, &client, id, code, kind.as_deref()).await?;
    let path = format!(
        "/sessions/{}/statements/{}",
        session.id.number, statement.number
    );
    let submitted = Submitted {
        job: Some(statement.job.clone()),
        context: session.context_name,
    };
    let mut response = super::created(&path, &LivyStatement::from(statement));
    response.extensions_mut().insert(submitted);
    Ok(response)
}

pub(in crate::api) async fn list(app: &App, request: &ApiRequest) -> Outcome {
    let count = |name| request.query.parsed::<u32>(name, "a number of 0 or more");
    let range = (
        count("from")?.unwrap_or(0),
        count("size")?.unwrap_or(u32::MAX),
    );
    let order = request.query.get("order");
    let is_newest_first = order.is_some_and(|order| order.trim().eq_ignore_ascii_case("desc"));
    let (client, id) = (client(app, request)?, request.segment(1));
    let page = statements::list(&app.service, &client, id, range, is_newest_first).await?;
    let statements = LivyStatements {
        total_statements: page.total,
        statements: page.items.into_iter().map(LivyStatement::from).collect(),
    };
    Ok(reply::json(StatusCode::OK, &statements))
}

pub(in crate::api) async fn get(app: &App, request: &ApiRequest) -> Outcome {
    let (client, id) = (client(app, request)?, request.segment(1));
    let statement = statements::get(&app.service, &client, id, request.segment(3)).await?;
    Ok(reply::json(StatusCode::OK, &LivyStatement::from(statement)))
}

pub(in crate::api) async fn cancel(app: &App, request: &ApiRequest) -> Outcome {
    let (client, id) = (client(app, request)?, request.segment(1));
    statements::cancel(&app.service, &client, id, request.segment(3)).await?;
    Ok(super::message("canceled"))
}

pub(in crate::api) async fn complete(app: &App, request: &ApiRequest, body: Body) -> Outcome {
    let mut fields = Fields::read(app, request, body).await?;
    let (code, kind) = (code(&mut fields)?, fields.text("kind")?);
    let cursor = fields.count("cursor")?.unwrap_or(u32::MAX);
    fields.finish()?;
    let code = code.chars().take(cursor as usize).collect();
    let (client, id) = (client(app, request)?, request.segment(1));
    let candidates = statements::complete(&app.service, &client, id, code, kind.as_deref()).await?;
    Ok(reply::json(StatusCode::OK, &LivyCompletion { candidates }))
}

fn code_schema() -> Value {
    let properties = json!({"code": fields::text_schema(), "kind": fields::text_schema()});
    json!({"type": "object", "additionalProperties": false, "required": ["code"], "properties": properties})
}

fn describe_one(summary: &str) -> Description {
    let number = json!({"type": "integer", "minimum": 0});
    super::describe_object(summary).path("statement", &number, "The number of the statement.")
}

const NOT_READY: &str = "A field is unknown or wrong, or the session is neither idle nor busy.";

pub(in crate::api) fn describe_post() -> Description {
    let text = "It is stored, and runs after those before it.";
    super::describe_object("Run a statement")
        .body(
            &[(JSON, code_schema())],
            true,
            "`kind` overrides the session's.",
        )
        .json(201, &schema("LivyStatement"), text)
        .header(201, "Location", &string(), "The path of the statement.")
        .error(400, NOT_READY)
}

pub(in crate::api) fn describe_list() -> Description {
    let count = json!({"type": "integer", "minimum": 0, "maximum": u32::MAX});
    super::describe_object("List the statements of a session")
        .query("from", &count, "How many to skip.")
        .query("size", &count, "How many to return: all by default.")
        .query("order", &string(), "`desc` for the newest first.")
        .json(200, &schema("LivyStatements"), "Those that are kept.")
        .error(400, "Their outputs are too large for one response.")
}

pub(in crate::api) fn describe_get() -> Description {
    describe_one("Get a statement").json(200, &schema("LivyStatement"), "The statement.")
}

pub(in crate::api) fn describe_cancel() -> Description {
    let text = "The cancellation is stored, or the statement has ended or does not exist.";
    describe_one("Cancel a statement").json(200, &schema("LivyMessage"), text)
}

pub(in crate::api) fn describe_complete() -> Description {
    let mut body = code_schema();
    body["properties"]["cursor"] = fields::count_schema();
    let text = "`cursor` counts characters, and is the end by default.";
    super::describe_object("Complete a name")
        .body(&[(JSON, body)], true, text)
        .json(200, &schema("LivyCompletion"), "None for SQL.")
        .error(400, NOT_READY)
}
