//! `/sessions/{id}/statements`, and completion.

use super::fields::{self, Fields};
use super::{Reader, client};
use crate::App;
use crate::description::{Description, JSON, schema, string};
use crate::http::access::SubmittedJob;
use crate::http::body::Limit;
use crate::http::reply::{self, Outcome};
use crate::http::request::ApiRequest;
use axum::body::{Body, Bytes};
use axum::http::StatusCode;
use doyen_service::livy::statements::{self, Statement, StatementList, WholeStatement};
use doyen_service::{Error, TextStream};
use futures_util::{StreamExt, TryStreamExt, stream};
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
pub(crate) struct LivyStatements {
    /// How many the session keeps.
    total_statements: usize,
    statements: Vec<LivyStatement>,
}

/// The names that continue some code.
#[derive(Serialize, ToSchema)]
pub(crate) struct LivyCompletion {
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
    let code = fields.text("code")?;
    let mut code = code.ok_or_else(|| Error::Invalid("the field `code` is required".to_owned()))?;
    // A client that reads its code from a file may pass the file's byte order mark on.
    code.drain(..code.len() - code.trim_start_matches('\u{feff}').len());
    Ok(code)
}

/// The JSON of a statement, with its large parts streamed into the places that are empty for them.
fn encode(whole: WholeStatement) -> Result<TextStream, Error> {
    let mut rest = Bytes::from(reply::to_json(&LivyStatement::from(whole.statement))?);
    let mut parts = Vec::new();
    // Only a number and strings come before these keys, and a string has no bare quote.
    for (key, placeholder, part) in [
        ("\"code\":\"", "", whole.long_code),
        ("\"output\":", "null", whole.large_output),
    ] {
        let Some(part) = part else { continue };
        let at = rest
            .windows(key.len())
            .position(|found| found == key.as_bytes());
        let at = at.ok_or_else(|| Error::Internal(format!("a statement lacks {key}")))?;
        parts.extend([reply::piece(rest.split_to(at + key.len())), part]);
        rest = rest.slice(placeholder.len()..);
    }
    parts.push(reply::piece(rest));
    Ok(stream::iter(parts).flatten().boxed())
}

pub(crate) async fn post(app: &App, request: &ApiRequest, body: Body) -> Outcome {
    let mut fields = Fields::read(app, request, body, Limit::CODE).await?;
    let code = code(&mut fields)?;
    let kind = fields.text("kind")?;
    let memory = fields.finish()?;
    let client = client(app, request)?;
    let id = request.segment(1);
    let (session, statement) =
        statements::post(&app.service, &client, id, code, kind.as_deref()).await?;
    let path = format!(
        "/sessions/{}/statements/{}",
        session.id.number, statement.number
    );
    let submission = SubmittedJob {
        job: Some(statement.job.clone()),
        context: session.context_name,
    };
    let respond = move || super::created(&path, &LivyStatement::from(statement));
    let mut response = match memory {
        Some(_) => app.service.limits.compute(&request.caller, respond).await?,
        None => respond(),
    };
    response.extensions_mut().insert(submission);
    Ok(reply::holding(response, memory))
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> Outcome {
    let count = |name| request.query.parsed::<u32>(name, "a number of 0 or more");
    let range = (
        count("from")?.unwrap_or(0),
        count("size")?.unwrap_or(u32::MAX),
    );
    let order = request.query.get("order");
    let is_newest_first = order.is_some_and(|order| order.trim().eq_ignore_ascii_case("desc"));
    let client = client(app, request)?;
    let id = request.segment(1);
    let read = || async {
        let list = statements::list(&app.service, &client, id, range, is_newest_first).await?;
        reply::json_stream(encode_list(list, Reader::of(app, request))?).await
    };
    Ok(client.patiently(read).await?)
}

fn encode_list(list: StatementList, reader: Reader) -> Result<TextStream, Error> {
    let empty = LivyStatements {
        total_statements: list.total,
        statements: Vec::new(),
    };
    let start = (list, reader, Bytes::new());
    let items = stream::try_unfold(start, |(mut list, reader, separator)| async move {
        let Some(statement) = list.next(&reader.service, &reader.client()?).await? else {
            return Ok::<_, Error>(None);
        };
        let item = reply::piece(separator).chain(encode(statement)?);
        Ok(Some((item, (list, reader, Bytes::from_static(b",")))))
    });
    reply::with_more_items(&empty, items.try_flatten().boxed())
}

pub(crate) async fn get(app: &App, request: &ApiRequest) -> Outcome {
    let client = client(app, request)?;
    let id = request.segment(1);
    let read = || async {
        let statement = statements::get(&app.service, &client, id, request.segment(3)).await?;
        reply::json_stream(encode(statement)?).await
    };
    Ok(client.patiently(read).await?)
}

pub(crate) async fn cancel(app: &App, request: &ApiRequest) -> Outcome {
    let client = client(app, request)?;
    let id = request.segment(1);
    statements::cancel(&app.service, &client, id, request.segment(3)).await?;
    Ok(super::message("canceled"))
}

pub(crate) async fn complete(app: &App, request: &ApiRequest, body: Body) -> Outcome {
    let mut fields = Fields::read(app, request, body, Limit::CODE).await?;
    let mut code = code(&mut fields)?;
    let kind = fields.text("kind")?;
    let cursor = fields.count("cursor")?.unwrap_or(u32::MAX);
    let memory = fields.finish()?;
    let mut rest = code.chars();
    if let Some(at_cursor) = rest.nth(cursor as usize) {
        code.truncate(code.len() - rest.as_str().len() - at_cursor.len_utf8());
    }
    let client = client(app, request)?;
    let id = request.segment(1);
    let candidates =
        statements::complete(&app.service, &client, id, code, kind.as_deref(), memory).await?;
    Ok(reply::json(StatusCode::OK, &LivyCompletion { candidates }))
}

fn code_schema() -> Value {
    let properties = json!({"code": fields::text_schema(), "kind": fields::text_schema()});
    json!({"type": "object", "additionalProperties": false, "required": ["code"], "properties": properties})
}

fn describe_statement(summary: &str) -> Description {
    let number = json!({"type": "integer", "minimum": 0});
    super::describe_object(summary).path("statement", &number, "The number of the statement.")
}

const NOT_READY: &str = "A field is unknown or wrong, or the session is neither idle nor busy.";

pub(crate) fn describe_post() -> Description {
    let text = "It is stored, and runs at most once, after those before it. 1,000 may wait.";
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

pub(crate) fn describe_list() -> Description {
    let count = json!({"type": "integer", "minimum": 0, "maximum": u32::MAX});
    super::describe_object("List the statements of a session")
        .query("from", &count, "How many to skip.")
        .query("size", &count, "How many to return: all by default.")
        .query("order", &string(), "`desc` for the newest first.")
        .json(200, &schema("LivyStatements"), "The last 100.")
}

pub(crate) fn describe_get() -> Description {
    describe_statement("Get a statement").json(200, &schema("LivyStatement"), "The statement.")
}

pub(crate) fn describe_cancel() -> Description {
    let text = "The cancellation is stored, or the statement has ended or does not exist.";
    describe_statement("Cancel a statement").json(200, &schema("LivyMessage"), text)
}

pub(crate) fn describe_complete() -> Description {
    let mut body = code_schema();
    body["properties"]["cursor"] = fields::count_schema();
    let text = "`cursor` counts characters, and is the end by default. A completion waits for a \
             running statement, and gets 500 if that takes too long.";
    super::describe_object("Complete a name")
        .body(&[(JSON, body)], true, text)
        .json(200, &schema("LivyCompletion"), "None for SQL.")
        .error(400, NOT_READY)
}
