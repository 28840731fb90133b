//! What every request passes through, and the handler of each operation.

use super::access::{Caller, Connection, Refusal, owners, streams};
use super::console::{self, Page};
use super::operation::{self, Operation};
use super::reply::{self, Failure, Outcome};
use super::request::{Asked, Params, check_escapes, segments};
use super::server::Peer;
use super::upload::NAME_BYTES_MAX;
use super::{App, binaries, cluster, contexts, guard, job_config, job_list, jobs, submit, upload};
use super::{context_config, context_reset, data, metricz, observe, openapi, reader, unread};
use axum::body::Body;
use axum::extract::State;
use axum::http::header::{ACCEPT, CONTENT_LENGTH, ORIGIN};
use axum::http::uri::PathAndQuery;
use axum::http::{HeaderMap, Method, Request, StatusCode};
use axum::response::Response;
use futures_util::FutureExt;
use http_body_util::BodyExt;
use hyper::body::Body as _;
use std::fmt::Display;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::oneshot;

/// Answers a request: who may ask, then the work, which goes on when its time is over.
pub(crate) async fn answer(State(app): State<Arc<App>>, request: Request<Body>) -> Response {
    let (request, unread) = unread::watch(request);
    let response = match guard::refusal(&app, &request) {
        Some(refused) => {
            let refused = Refusal::mark(refused, "the Host or Origin header is not allowed");
            let access = &app.services.access;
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

/// Runs the handler within its time. What changes nothing need not go on when nobody waits for it.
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
    reply::error(
        StatusCode::INTERNAL_SERVER_ERROR,
        "Request timed out. Try using the /jobs/<jobID>, /jobs APIs to get status/results",
    )
}

/// Runs the handler as a task of its own. Its time counts from the end of the request, so that a
/// long upload is not cut; a body that stands still has the idle timeout.
async fn as_task(app: Arc<App>, request: Request<Body>) -> Response {
    let limit = app.settings.request_timeout;
    let (ended_sender, ended) = oneshot::channel::<()>();
    let request = request.map(|body| {
        let mut sender = Some(ended_sender);
        Body::new(body.map_frame(move |frame| {
            let _hold = &mut sender;
            frame
        }))
    });
    let mut work = tokio::spawn(async move { handle(&app, request).await });
    let deadline = async {
        // The sender is dropped with the body: read to its end, refused or given up.
        let _ = ended.await;
        tokio::time::sleep(limit).await;
    };
    tokio::select! {
        biased;
        done = &mut work => done.unwrap_or_else(|error| failed(&error)),
        () = deadline => timed_out(),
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
    // Only a POST has a body that matters; the time of the others begins now (see `within_time`).
    let body = if method == Method::POST && !body.is_end_stream() {
        body
    } else {
        drop(body);
        Body::empty()
    };
    let mut asked = Asked {
        method: if head { Method::GET } else { method },
        segments: segments(parts.uri.path()),
        uri: parts.uri,
        query,
        headers: parts.headers,
        caller: Caller::default(),
    };
    let response = match Box::pin(route(app, &mut asked, body, &connection)).await {
        Ok(response) => response,
        Err(Failure::Answer(response)) => *response,
        Err(Failure::StoreAway(reason)) => reply::store_away(&reason),
    };
    let access = &app.services.access;
    let mut response = access.audit(&asked, &connection, response).await;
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

async fn route(app: &Arc<App>, asked: &mut Asked, body: Body, connection: &Connection) -> Outcome {
    if asked.method == Method::OPTIONS
        && let Some(response) = guard::preflight(&asked.headers)
    {
        return Ok(response);
    }
    check_escapes(&asked.uri)?;
    // Nothing has such a name, and its key would fill a frame that others' reads are in, too.
    let is_long = asked.segments.iter().any(|one| one.len() > NAME_BYTES_MAX);
    if is_long && asked.method != Method::POST {
        return Ok(reply::no_route());
    }
    if let Some(page) = Page::of(asked) {
        return Ok(Box::pin(console::get(app, page, asked, connection)).await);
    }
    let found = operation::at(&asked.segments).find(|(_, method)| **method == asked.method);
    let Some((operation, _)) = found else {
        return Ok(no_operation(asked));
    };
    let (services, start) = (&app.services, Instant::now());
    if let Err(refusal) = services.access.admit(operation, asked, connection).await {
        let refused = Err(refusal);
        services.meters.record(operation, &refused, start.elapsed());
        return refused;
    }
    if operation.returns_json() && !accepts_json(&asked.headers) {
        let text = "Resource representation is only available with these types:\napplication/json";
        return Ok(reply::text(StatusCode::NOT_ACCEPTABLE, text));
    }
    if operation.needs_cluster() {
        app.wait_until_joined(asked.method != Method::GET).await;
    }
    let outcome = perform(app, operation, asked, body, connection.peer).await;
    services.meters.record(operation, &outcome, start.elapsed());
    outcome.map(|response| streams::while_logged_in(app, operation, asked, connection, response))
}

fn no_operation(asked: &Asked) -> Response {
    let methods = operation::at(&asked.segments).map(|(_, method)| method.clone());
    let methods: Vec<_> = methods.collect();
    match asked.method {
        _ if !methods.is_empty() => reply::wrong_method(&methods),
        Method::GET => reply::no_route(),
        // As in spark-jobserver, any method but GET on an unknown path is 405.
        _ => reply::wrong_method(&[Method::GET]),
    }
}

async fn perform(
    app: &Arc<App>,
    operation: Operation,
    asked: &Asked,
    body: Body,
    peer: Option<Peer>,
) -> Outcome {
    let segment = |index: usize| asked.segments.get(index).map_or("", String::as_str);
    let resource = asked.uri.path_and_query().map_or("/", PathAndQuery::as_str);
    let resource = &*asked.caller.cache_key(resource);
    let named = &owners::named_object(app, operation, asked, resource).await?;
    let name = named.name();
    Ok(match operation {
        Operation::ListBinaries => reader::answer(app, resource, || binaries::list(app)).await,
        Operation::GetBinary => reader::answer(app, resource, || binaries::get(app, name)).await,
        Operation::UploadBinary => upload::post(app, name, asked, body).await?,
        Operation::DeleteBinary => binaries::delete(app, &asked.caller, name).await?,
        Operation::ListContexts => {
            reader::answer(app, resource, || contexts::list(app, &asked.caller)).await
        }
        Operation::ResetContexts => context_reset::put(app, asked).await?,
        Operation::GetContext => reader::answer(app, resource, || contexts::get(app, named)).await,
        Operation::CreateContext => contexts::post(app, name, asked, body).await?,
        Operation::DeleteContext => contexts::delete(app, named, asked).await?,
        Operation::GetContextConfig => {
            reader::answer(app, resource, || context_config::get(app, named)).await
        }
        Operation::GetContextLog => observe::context_log(app, named, asked).await?,
        Operation::ListNamedObjects => observe::list_objects(app, named, asked).await?,
        Operation::DropNamedObject => observe::drop_object(app, named, segment(3), asked).await?,
        Operation::ListJobs => reader::answer(app, resource, || job_list::list(app, asked)).await,
        Operation::SubmitJob => submit::post(app, asked, body).await?,
        Operation::GetJob => reader::answer(app, resource, || jobs::get(app, name)).await,
        Operation::KillJob => jobs::delete(app, name).await?,
        Operation::GetJobConfig => {
            reader::answer(app, resource, || job_config::get(app, &asked.caller, name)).await
        }
        Operation::GetJobLog => observe::job_log(app, name, asked).await?,
        Operation::ListData => data::list(app, asked).await?,
        Operation::ResetData => data::reset(app, asked).await?,
        Operation::GetData => data::get(app, name, asked).await?,
        Operation::UploadData => data::post(app, name, asked, body).await?,
        Operation::DeleteData => data::delete(app, name, asked).await?,
        Operation::Events => observe::events(app, asked).await?,
        Operation::Health | Operation::Live => reply::success(StatusCode::OK, None),
        Operation::Ready => cluster::ready(app),
        Operation::Metrics => metricz::prometheus::get(app).await,
        Operation::Metricz => metricz::get(app),
        Operation::OpenApi => openapi::get(app),
        Operation::GetCluster => cluster::show(app, &asked.caller).await,
        Operation::Leave => cluster::leave(app, peer, asked),
    })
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
