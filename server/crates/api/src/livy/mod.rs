//! Livy's REST API, on the same port: its clients change only their URL.
//!
//! This file has what its resources share: the sender, pages, logs, and the form of errors.
//!
//! `doyen.livy.exact` chooses Livy's own behaviour where Doyen's differs:
//!
//! | | not exact | exact |
//! | --- | --- | --- |
//! | a session that has timed out | `dead`, and its name is free at once | not listed, and 404 |
//! | a statement for a session that starts or has ended | 400 | 500 `Session is in state` |
//! | a struct in SQL, or a `Row` in `%json` | an object, if its names differ | `schema` and `values` |
//! | a Scala tuple | an array | an object with `_1`, `_2`; in `%json` a pair is one entry |
//! | values in a Python cell's last block | not shown | shown |
//! | a local archive without an alias, for a cell | the packed file | the unpacked folder |
//! | the `output` of a statement cancelled while it ran | `null` | an error |
//!
//! Zeppelin needs it to renew a session, and Hue for structs.
//!
//! Airflow fails a task on the first 503. So while the store is unavailable or the server joins, a
//! request waits for up to nine tenths of `request-timeout`. Under overload only polls do, in their
//! order of arrival: the reads of one batch, session, statement or log. Any other request then gets
//! 503 within 4 s, and has changed nothing.

pub(super) mod batches;
mod fields;
pub(super) mod log;
pub(super) mod sessions;
pub(super) mod statements;
pub(super) mod version;

use super::App;
use super::description::{Description, common, schema};
use super::http::error_code::ErrorCode;
use super::http::reply::{self, CacheableBody, Failure, Outcome};
use super::http::request::ApiRequest;
use crate::ui_link;
use axum::body::Body;
use axum::http::header::{CONTENT_TYPE, LOCATION, RETRY_AFTER};
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use doyen_auth::ANONYMOUS;
use doyen_auth::caller::Caller;
use doyen_core::records::livy::Kind;
use doyen_service::livy::log::LineRange;
use doyen_service::livy::{Client, objects};
use doyen_service::{Error, Service};
use serde::Serialize;
use serde_json::{Value, json};
use std::sync::Arc;
use utoipa::ToSchema;

/// The objects of a page without `size`.
const PAGE_DEFAULT: usize = 100;
/// Errors are short, and in memory.
const ERROR_BYTES_MAX: usize = 2 << 20;

/// The body of an error of Livy's API, and of some successes.
#[derive(Serialize, ToSchema)]
pub(super) struct LivyMessage {
    msg: String,
}

/// The state of a batch or session.
#[derive(Serialize, ToSchema)]
pub(super) struct LivyState {
    id: u32,
    state: &'static str,
}

/// A part of a log.
#[derive(Serialize, ToSchema)]
pub(super) struct LivyLog {
    id: u32,
    /// The number of the first line.
    from: u64,
    /// The lines of the whole log so far.
    total: u64,
    log: Vec<String>,
}

/// The console's lasting link where that leads anywhere, and otherwise Spark's own address.
fn spark_ui_url(app: &App, request: &ApiRequest, object: &objects::Object) -> Option<String> {
    let application = &object.application;
    let has_spark = application.application_id.is_some();
    match has_spark && ui_link::is_offered(app, application.url.is_none()) {
        true => ui_link::absolute(app, &request.headers, &object.record.context),
        false => application.url.clone(),
    }
}

/// Addresses of a Spark application.
#[derive(Default, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct LivyAppInfo {
    /// Always null: the route `log` has the driver's output.
    driver_log_url: Option<String>,
    spark_ui_url: Option<String>,
    /// Always null.
    executor_log_urls: Option<String>,
}

pub(super) async fn state(app: &App, request: &ApiRequest, kind: Kind) -> Outcome {
    let client = client(app, request)?;
    let (id, state) = objects::state(&app.service, &client, kind, request.segment(1)).await?;
    Ok(reply::json(StatusCode::OK, &LivyState { id, state }))
}

pub(super) async fn delete(app: &App, request: &ApiRequest, kind: Kind) -> Outcome {
    let client = client(app, request)?;
    objects::delete(&app.service, &client, kind, request.segment(1)).await?;
    Ok(message("deleted"))
}

fn client<'a>(app: &App, request: &'a ApiRequest) -> Result<Client<'a>, Failure> {
    let do_as = request.query.get("doAs");
    Ok(Client::new(&app.service, &request.caller, do_as)?)
}

/// The sender of a request, for a response that reads on after its handler has returned.
struct Reader {
    service: Arc<Service>,
    caller: Caller,
    do_as: Option<String>,
}

impl Reader {
    fn of(app: &App, request: &ApiRequest) -> Self {
        Self {
            service: Arc::clone(&app.service),
            caller: request.caller.clone(),
            do_as: request.query.get("doAs").map(str::to_owned),
        }
    }

    /// Each read has a deadline of its own.
    fn client(&self) -> Result<Client<'_>, Error> {
        Client::new(&self.service, &self.caller, self.do_as.as_deref())
    }
}

/// The parameters `from` and `size` of a list.
fn page(request: &ApiRequest) -> Result<(usize, usize), Failure> {
    let count = |name| request.query.parsed::<u32>(name, "a number of 0 or more");
    let from = count("from")?;
    let size = count("size")?;
    let size = size.map_or(PAGE_DEFAULT, |size| size as usize);
    Ok((from.unwrap_or(0) as usize, size))
}

fn line_range(request: &ApiRequest) -> Result<LineRange, Failure> {
    let query = &request.query;
    Ok(LineRange::new(
        query.integer("from")?,
        query.integer("size")?,
    ))
}

/// Livy shows no owner for what was created without a login.
fn owner(owner: String) -> Option<String> {
    Some(owner).filter(|owner| owner != ANONYMOUS)
}

fn message(text: &str) -> Response {
    let msg = text.to_owned();
    reply::json(StatusCode::OK, &LivyMessage { msg })
}

/// A 201 for the object at this path.
fn created(path: &str, object: &impl Serialize) -> Response {
    let mut response = reply::json(StatusCode::CREATED, object);
    let location = HeaderValue::from_str(path).ok();
    response
        .headers_mut()
        .extend(location.map(|location| (LOCATION, location)));
    response
}

/// sparkmagic repeats a POST after any 5xx, so one that may have been carried out gets a 409.
pub(super) fn at_most_once(mut response: Response) -> Response {
    if ErrorCode::OutcomeUnknown.is_of(&response) || ErrorCode::RequestTimeout.is_of(&response) {
        *response.status_mut() = StatusCode::CONFLICT;
        response.headers_mut().remove(RETRY_AFTER);
        return ErrorCode::OutcomeUnknown.mark(response);
    }
    response
}

/// Gives an error Livy's body, whichever layer it comes from. Its status and headers stay.
pub(super) async fn with_livy_error(response: Response) -> Response {
    if response.status().is_success() {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    let bytes = axum::body::to_bytes(body, ERROR_BYTES_MAX).await;
    let bytes = bytes.unwrap_or_default();
    let body: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    let texts = [&body["msg"], &body["result"], &body["result"]["message"]];
    let msg = texts.into_iter().find_map(Value::as_str);
    let msg = msg.map_or_else(
        || String::from_utf8_lossy(&bytes).into_owned(),
        str::to_owned,
    );
    parts.extensions.remove::<CacheableBody>();
    let json = HeaderValue::from_static("application/json");
    parts.headers.insert(CONTENT_TYPE, json);
    Response::from_parts(parts, Body::from(json!(LivyMessage { msg }).to_string()))
}

/// An operation of Livy's API. A timeout and the guards of `Host` and `Origin` answer in Doyen's form.
fn operation(summary: &str) -> Description {
    let errors = json!({"anyOf": [schema("LivyMessage"), schema("ErrorResponse")]});
    Description::new("livy", summary).with_errors(errors)
}

fn for_user(summary: &str) -> Description {
    let user = json!({"type": "string", "minLength": 1, "maxLength": 63});
    let text = "The proxy user of what is created; only objects of this proxy user are found.";
    operation(summary).query("doAs", &user, text)
}

fn describe_object(summary: &str) -> Description {
    for_user(summary)
        .path("id", &common::name(), "Its number, or its name.")
        .error(404, "There is none of this number or name.")
}

fn describe_page(summary: &str) -> Description {
    let count = json!({"type": "integer", "minimum": 0, "maximum": u32::MAX});
    for_user(summary)
        .query("from", &count, "How many to skip, oldest first.")
        .query(
            "size",
            &count,
            "How many to return: 100 by default, 1000 at most.",
        )
}

fn describe_log(summary: &str) -> Description {
    let number = json!({"type": "integer", "minimum": i32::MIN, "maximum": i32::MAX});
    describe_object(summary)
        .query(
            "from",
            &number,
            "The first line; if absent or negative, the last lines.",
        )
        .query(
            "size",
            &number,
            "How many lines: 100 by default, all if negative.",
        )
        .json(
            200,
            &schema("LivyLog"),
            "A number always means the same line.",
        )
}
