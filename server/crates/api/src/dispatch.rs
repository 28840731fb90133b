//! The path of every request: guards, timeout, routing, login, admission, handler and audit.

use super::App;
use super::console::{self, Page, notice};
use super::http::access::{Connection, authenticate_server, streams};
use super::http::admission::Admission;
use super::http::error_code::ErrorCode;
use super::http::reply::{self, Failure, Outcome, Refusal};
use super::http::request::{ApiRequest, Params, check_escapes, segments};
use super::http::route::{Charge, Content, matches};
use super::http::{guard, stale, unread};
use super::rest::routes::Operation;
use super::{livy, rest, spark_ui};
use axum::body::Body;
use axum::extract::State;
use axum::http::header::{ACCEPT, CONTENT_LENGTH, ORIGIN};
use axum::http::{HeaderMap, Method, Request, StatusCode};
use axum::response::Response;
use doyen_auth::caller::Caller;
use doyen_service::contexts::progress;
use doyen_service::limits::{deadline, hang_up};
use doyen_service::{Error, NAME_BYTES_MAX};
use doyen_stores::binaries::copying::Copying;
use futures_util::FutureExt;
use http_body_util::BodyExt;
use hyper::body::Body as _;
use std::fmt::Display;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

/// Checks `Host` and `Origin`, and then runs the request. A write continues after its timeout.
pub(crate) async fn answer(State(app): State<Arc<App>>, request: Request<Body>) -> Response {
    let (request, unread) = unread::watch(request);
    let response = match guard::refusal(&app, &request) {
        Some(refused) => {
            let refused = Refusal::mark(refused, "the Host or Origin header is not allowed");
            let access = &app.extras.access;
            access.audit_unparsed(request.map(drop), refused).await
        }
        None => {
            let origin = request.headers().get(ORIGIN).cloned();
            let mut response = within_time(app, request).await;
            guard::allow_origin(origin, &mut response);
            response
        }
    };
    unread.finish(response)
}

/// Runs the handler within the request timeout. A GET is cancelled when that expires or the client
/// hangs up, since it changes nothing.
async fn within_time(app: Arc<App>, request: Request<Body>) -> Response {
    if !(request.method() == Method::GET && request.body().is_end_stream()) {
        return as_task(app, request).await;
    }
    let limit = app.settings.request_timeout;
    let work = AssertUnwindSafe(handle(&app, request)).catch_unwind();
    match tokio::time::timeout(limit, work).await {
        Ok(Ok(response)) => response,
        Ok(Err(_)) => failed(&"it panicked"),
        Err(_) => timed_out(),
    }
}

fn failed(why: &dyn Display) -> Response {
    tracing::error!("a handler failed: {why}");
    let text = "There was an internal server error.";
    reply::text(StatusCode::INTERNAL_SERVER_ERROR, text)
}

fn timed_out() -> Response {
    ErrorCode::RequestTimeout.mark(reply::error(
        StatusCode::INTERNAL_SERVER_ERROR,
        "Request timed out. Try using the /jobs/<jobID>, /jobs APIs to get status/results",
    ))
}

/// Runs the handler as a task of its own. Its timeout starts once the body has arrived and its
/// files are copied, so that a long upload is not aborted. A stalled body has the idle timeout.
async fn as_task(app: Arc<App>, mut request: Request<Body>) -> Response {
    let abandoned = CancellationToken::new();
    request.extensions_mut().insert(abandoned.clone());
    let _waits = abandoned.drop_guard();
    let limit = app.settings.request_timeout;
    let (ended_sender, ended) = oneshot::channel::<()>();
    let request = request.map(|body| {
        let mut sender = Some(ended_sender);
        Body::new(body.map_frame(move |frame| {
            let _hold = &mut sender;
            frame
        }))
    });
    let method = request.method().clone();
    let uri = request.uri().clone();
    let copying = Copying::default();
    let handler = async move { handle(&app, request).await };
    let mut work = tokio::spawn(copying.clone().follow(handler));
    let deadline = async {
        // The sender is dropped with the body: read to its end, refused or abandoned.
        let _ = ended.await;
        copying.time_out(limit).await;
    };
    tokio::select! {
        biased;
        done = &mut work => done.unwrap_or_else(|error| failed(&error)),
        () = deadline => write_timed_out(&method, &segments(uri.path())),
    }
}

fn write_timed_out(method: &Method, path: &[String]) -> Response {
    match Operation::find(method, path).map(|operation| operation.route().charge) {
        Some(Charge::ChargedWithoutKey) => livy::at_most_once(timed_out()),
        _ => timed_out(),
    }
}

async fn handle(app: &Arc<App>, request: Request<Body>) -> Response {
    let connection = Connection::of(&request);
    let (parts, body) = request.into_parts();
    let query = Params::parse(parts.uri.query().unwrap_or(""));
    let method = match effective_method(&parts.method, &query) {
        Ok(method) => method,
        Err(refused) => return *refused,
    };
    let head = method == Method::HEAD;
    // Only the body of a POST is read. Dropping any other starts the timeout (see `as_task`).
    let body = if method == Method::POST && !body.is_end_stream() {
        body
    } else {
        drop(body);
        Body::empty()
    };
    let mut request = ApiRequest {
        method: if head { Method::GET } else { method },
        segments: segments(parts.uri.path()),
        uri: parts.uri,
        query,
        headers: parts.headers,
        caller: Caller::default(),
    };
    let routed = Box::pin(route(app, &mut request, body, &connection));
    let outcome = hang_up::watch(connection.abandoned.clone(), routed).await;
    let response = outcome.unwrap_or_else(Failure::into_response);
    if let Some(cause) = response.extensions().get() {
        app.extras.meters.count_overload(*cause);
        app.service.note_refusal(*cause);
    }
    let access = &app.extras.access;
    let mut response = access.audit(&request, &connection, response).await;
    authenticate_server(&request.caller, &mut response);
    if head {
        // The answer to `POST …?_method=HEAD` must announce the empty body that it has.
        let length = response.body().size_hint().exact();
        if let Some(length) = length.filter(|_| parts.method == Method::HEAD) {
            response.headers_mut().insert(CONTENT_LENGTH, length.into());
        }
        return response.map(|_| Body::empty());
    }
    response
}

/// `_method` replaces the method of a POST, and of nothing else.
fn effective_method(method: &Method, query: &Params) -> Result<Method, Box<Response>> {
    match query.get("_method") {
        Some(name) if method == Method::POST => guard::known_method(name).ok_or_else(|| {
            let text = "The server either does not recognize the request method, or it lacks the \
                        ability to fulfill the request.";
            Box::new(reply::text(StatusCode::NOT_IMPLEMENTED, text))
        }),
        _ => Ok(method.clone()),
    }
}

async fn route(
    app: &Arc<App>,
    request: &mut ApiRequest,
    body: Body,
    connection: &Connection,
) -> Outcome {
    if request.method == Method::OPTIONS
        && let Some(response) = guard::preflight(&request.headers)
    {
        return Ok(response);
    }
    check_escapes(&request.uri)?;
    // No object has so long a name, and its key would fill a frame that other requests' reads
    // share.
    let is_long = request
        .segments
        .iter()
        .any(|segment| segment.len() > NAME_BYTES_MAX);
    if is_long && request.method != Method::POST {
        return Ok(reply::no_route());
    }
    if let Some(page) = Page::of(request) {
        return Ok(Box::pin(console::get(app, page, request, connection)).await);
    }
    if request.segment(0) == "console"
        && let Some(response) = Box::pin(beside_pages(app, request, connection)).await
    {
        return Ok(response);
    }
    let Some(operation) = Operation::find(&request.method, &request.segments) else {
        return Ok(livy::sessions::refuse_job_api(request).unwrap_or_else(|| no_operation(request)));
    };
    let route = operation.route();
    let start = Instant::now();
    let outcome = match app.extras.access.admit(route, request, connection).await {
        Err(refusal) => Err(refusal),
        Ok(()) if route.content == Content::Json && !accepts_json(&request.headers) => {
            let text =
                "Resource representation is only available with these types:\napplication/json";
            return Ok(reply::text(StatusCode::NOT_ACCEPTABLE, text));
        }
        Ok(()) => perform(app, operation, request, body, connection).await,
    };
    let mut response = outcome.unwrap_or_else(Failure::into_response);
    if route.charge == Charge::ChargedWithoutKey {
        response = livy::at_most_once(response);
    }
    if route.is_of_livy() {
        response = livy::with_livy_error(response).await;
    }
    app.extras
        .meters
        .record(route.id, response.status(), start.elapsed());
    Ok(streams::while_logged_in(
        app, route, request, connection, response,
    ))
}

/// The routes under `/console` that are no pages: the link to Spark's UI, and single sign-on.
async fn beside_pages(
    app: &App,
    request: &mut ApiRequest,
    connection: &Connection,
) -> Option<Response> {
    let is_get = request.method == Method::GET;
    let outcome = match is_get && matches(spark_ui::link::PATH, &request.segments) {
        true => spark_ui::link::follow(app, request, connection).await,
        false => console::sign_on::route(&app.extras.access, request, connection).await?,
    };
    Some(match outcome {
        Err(failure) if is_get => notice::of_failure(failure, notice::link_to_console()).await,
        outcome => outcome.unwrap_or_else(Failure::into_response),
    })
}

/// Runs the handler of a request that has passed the login, within the server's limits.
async fn perform(
    app: &App,
    operation: Operation,
    request: &ApiRequest,
    body: Body,
    connection: &Connection,
) -> Outcome {
    let arrival = Instant::now();
    let route = operation.route();
    let demand = route.demand.for_request(route, request);
    let begun = Admission::begin(app, request, demand, demand.class(route, request));
    let admission = match hang_up::unless_abandoned(Duration::ZERO, begun).await {
        Err(error @ Error::StoreUnavailable(_)) if request.method == Method::GET => {
            return Ok(stale::last(app, request).ok_or(error)?);
        }
        admission => admission?,
    };
    if let (Operation::Health | Operation::Live | Operation::Ready, Some(core)) =
        (operation, &app.extras.core_runtime)
    {
        // A probe hangs if core's thread does. The task fails only while the process exits.
        let _ = core.spawn(async {}).await;
    }
    // Livy's routes wait by themselves, until their own deadline.
    if route.needs_cluster() && !route.is_of_livy() {
        app.service
            .wait_until_joined(request.method != Method::GET)
            .await;
    }
    let handler = Box::pin(operation.perform(app, request, body, connection.peer));
    let wants_progress = request
        .headers
        .get("prefer")
        .is_some_and(|value| value == "progress");
    let handler = progress::with_preference(wants_progress, handler);
    let outcome = deadline::after_wait(arrival.elapsed(), handler).await;
    let response = outcome.unwrap_or_else(Failure::into_response);
    // A suggestion reads the store too, so it needs the seat.
    let response = Box::pin(rest::suggestions::add(app, request, response)).await;
    admission.finish(app, request, response)
}

fn no_operation(request: &ApiRequest) -> Response {
    let methods =
        Operation::at(&request.segments).map(|operation| operation.route().method.clone());
    let methods: Vec<_> = methods.collect();
    match request.method {
        _ if !methods.is_empty() => reply::wrong_method(&methods),
        Method::GET => reply::no_route(),
        // As in spark-jobserver, any method but GET on an unknown path is 405.
        _ => reply::wrong_method(&[Method::GET]),
    }
}

/// Whether the client takes JSON: no `Accept`, or one that names it or a wildcard of it.
fn accepts_json(headers: &HeaderMap) -> bool {
    let mut values = headers
        .get_all(ACCEPT)
        .iter()
        .filter_map(|v| v.to_str().ok())
        .peekable();
    if values.peek().is_none() {
        return true;
    }
    values.flat_map(|value| value.split(',')).any(|range| {
        let mut parts = range.split(';').map(str::trim);
        let media = parts.next().unwrap_or("").to_ascii_lowercase();
        let refused = parts.any(|parameter| {
            let weight = parameter.strip_prefix("q=");
            weight.is_some_and(|q| q.parse::<f32>().is_ok_and(|q| q <= 0.0))
        });
        !refused && matches!(media.as_str(), "*/*" | "application/*" | "application/json")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After any 5xx sparkmagic would post again.
    #[test]
    fn sparkmagic_timeout_is_409() {
        for (path, status) in [
            ("/sessions", 409),
            ("/sessions/0/statements", 409),
            ("/jobs", 500),
        ] {
            assert_eq!(
                write_timed_out(&Method::POST, &segments(path)).status(),
                status,
                "{path}"
            );
        }
    }
}
