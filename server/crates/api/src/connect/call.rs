//! One call: who may make it, where it goes, and its line in the audit log.

use super::WINDOW_BYTES;
use super::binding::{Binding, user_id};
use super::client::{Client, Destination, Link, NoLink};
use super::counters::CountedCall;
use super::grpc::{Code, MEDIA_TYPE, Method, Status, code_in};
use super::session::{self, Requests};
use super::streams::Exchange;
use crate::http::error_code::ErrorCode;
use axum::body::Body;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER, TE};
use axum::http::request::Parts;
use axum::http::{self, Request, Response};
use doyen_auth::Permission;
use doyen_auth::Rejection;
use doyen_auth::audit::{Entry, Outcome};
use doyen_auth::caller::Caller;
use doyen_service::contexts::personal;
use doyen_service::limits::{Share, charge};
use doyen_service::{Error, Overload};
use hyper::body::Incoming;
use std::sync::Arc;

/// The parameter of the client's URL that names the context.
const CONTEXT: &str = "context";
/// Carries the driver's token; `doyen.host.ConnectService` checks it.
const TOKEN: &str = "doyen-token";
/// With these two, `doyen.host.ConnectClients` refuses a session that it has ended. The second also says
/// that the users of sessions are logins.
const SESSION: &str = "doyen-session";
const USER: &str = "doyen-user";
/// Other headers may hold the client's credentials, and the driver runs the code of other users.
const PASSED_HEADERS: [&str; 3] = ["grpc-timeout", "grpc-accept-encoding", "user-agent"];

const NOT_THE_OWNER: &str = "the object belongs to another user";

/// A call that is not passed on.
struct Refusal {
    status: Status,
    /// For the audit log, if the caller may not make the call. It is not sent to the caller.
    reason: Option<String>,
    /// The cause of an overload, and the seconds after which to try again.
    overload: Option<(Overload, u32)>,
    /// The call's session, if that has ended.
    ended_session: Option<String>,
}

pub(super) async fn answer(client: Arc<Client>, request: Request<Incoming>) -> Response<Body> {
    let (mut head, body) = request.into_parts();
    // The proxies in front of this port work on TCP, so a trusted one passes on what clients claim.
    head.headers.remove("x-forwarded-for");
    let method = Method::at(head.uri.path());
    let name = method.map_or("other", |method| method.name);
    let call = CountedCall::begin(&client.app.connect, name);
    let mut caller = Caller::default();
    let status = match admit(&client, &head, body, method, &mut caller).await {
        Ok((link, memory, body)) => {
            let session = body.session().map(|id| (SESSION, id.to_owned()));
            let user = caller.name().map(|user| (USER, user_id(user)));
            let binding = Binding::new(caller.name(), link.offer.message_bytes_max);
            let mut exchange = Exchange::new(client, link, memory);
            let body = exchange.requests(body, binding);
            match send(&head, session.into_iter().chain(user), body, &mut exchange).await {
                Ok(response) => return pass_back(response, exchange, call),
                Err(status) => status,
            }
        }
        Err(refusal) => {
            audit(&client, &head, &caller, Some(&refusal)).await;
            if let Some(id) = refusal.ended_session {
                call.end(refusal.status.code as u8);
                return session::response_after_end(method, &id);
            }
            if let Some((cause, retry_after)) = refusal.overload {
                client.app.extras.meters.count_overload(cause);
                call.end(refusal.status.code as u8);
                let mut response = ErrorCode::Overloaded.mark(refusal.status.response());
                response
                    .headers_mut()
                    .insert(RETRY_AFTER, retry_after.into());
                return response;
            }
            refusal.status
        }
    };
    call.end(status.code as u8);
    status.response()
}

/// Logs the sender in, which sets `caller`, and finds the driver.
async fn admit(
    client: &Client,
    head: &Parts,
    body: Incoming,
    method: Option<Method>,
    caller: &mut Caller,
) -> Result<(Link, Share, Requests), Refusal> {
    let media_type = head.headers.get(CONTENT_TYPE).map(|value| value.as_bytes());
    let is_grpc = matches!(
        media_type,
        Some(b"application/grpc" | b"application/grpc+proto")
    );
    if head.method != http::Method::POST || !is_grpc {
        let text = "this port serves Spark Connect: expected a POST of application/grpc";
        return Err(Code::InvalidArgument.because(text).into());
    }
    let access = &client.app.extras.access;
    *caller = access.caller(&head.headers, &client.connection).await?;
    let caller = &*caller;
    caller
        .require(Permission::SparkConnect)
        .map_err(Error::from)?;
    client.admit(caller)?;
    let method = method.ok_or_else(|| {
        let text = "the gateway passes on only the methods of Spark Connect 3.5 to 4.3";
        Code::Unimplemented.because(text)
    })?;
    let context = context_of(head);
    if context.is_none() && !is_personal(client, head) {
        let text = "name one context in the URL: sc://HOST:PORT/;context=NAME";
        return Err(Code::InvalidArgument.because(text).into());
    }
    let limits = &client.app.service.limits;
    let memory = limits.memory.empty_share(Some(caller.owner()));
    // A call that ends other work must not fail because that work holds the memory.
    if !method.ends_work() {
        charge(&memory, WINDOW_BYTES as usize)?;
    }
    let link = async |session: Option<&str>| {
        let link = client.link(caller, Destination { context, session }, &head.headers);
        link.await.map_err(|why| match why {
            NoLink::Failed(error) => error.into(),
            NoLink::SessionEnded => Refusal {
                ended_session: session.map(str::to_owned),
                ..session::ended().into()
            },
        })
    };
    // A personal context waits for the session's id, since none is started for one that has ended.
    let named = match context {
        Some(_) => Some(link(None).await?),
        None => None,
    };
    let bytes_max = named.as_ref().map(|(link, _)| link.offer.message_bytes_max);
    let binding = Binding::new(caller.name(), bytes_max.unwrap_or(u32::MAX));
    let body = Requests::begin(body, &binding);
    let body = client.unless_stalled(body).await??;
    let (link, is_new) = link(body.session()).await?;
    let is_new = is_new || named.is_some_and(|(_, is_new)| is_new);
    if is_new || method.is_audited {
        audit(client, head, caller, None).await;
    }
    Ok((link, memory, body))
}

fn is_personal(client: &Client, head: &Parts) -> bool {
    !head.headers.contains_key(CONTEXT) && personal::are_enabled(&client.app.service)
}

fn context_of(head: &Parts) -> Option<&str> {
    let mut values = head.headers.get_all(CONTEXT).iter();
    let name = values.next()?.to_str().ok()?;
    (values.next().is_none() && !name.is_empty()).then_some(name)
}

async fn send(
    head: &Parts,
    own_headers: impl Iterator<Item = (&'static str, String)>,
    body: Body,
    exchange: &mut Exchange,
) -> Result<Response<Incoming>, Status> {
    let mut request = Request::post(format!("http://localhost{}", head.uri.path()))
        .header(CONTENT_TYPE, MEDIA_TYPE)
        .header(TE, "trailers")
        .header(TOKEN, &exchange.link.offer.token);
    for (name, value) in own_headers {
        request = request.header(name, value.as_bytes());
    }
    for name in PASSED_HEADERS {
        if let Some(value) = head.headers.get(name) {
            request = request.header(name, value);
        }
    }
    let request = request.body(body);
    let request = request.map_err(|error| Code::Internal.because(error.to_string()))?;
    let response = exchange.link.sender.send_request(request).await;
    response.map_err(|error| exchange.failure(&error))
}

fn pass_back(
    response: Response<Incoming>,
    exchange: Exchange,
    call: CountedCall,
) -> Response<Body> {
    match code_in(response.headers()) {
        Some(code) => {
            call.end(code);
            response.map(|_| Body::empty())
        }
        None => response.map(|body| exchange.responses(body, call)),
    }
}

/// Writes a call to the audit log. For a forwarded call, the line does not have Spark's outcome.
async fn audit(client: &Client, head: &Parts, caller: &Caller, refusal: Option<&Refusal>) {
    let reason = refusal.and_then(|refusal| refusal.reason.as_deref());
    let outcome = match (refusal, reason) {
        (None, _) => Outcome::Ok,
        (Some(_), None) => Outcome::Failed,
        (Some(_), Some(_)) => Outcome::Refused,
    };
    let personal = is_personal(client, head).then(|| personal::name(caller));
    let entry = Entry {
        address: None,
        caller,
        claimed_user: None,
        method: head.method.as_str(),
        path: head.uri.path(),
        context: context_of(head).or(personal.as_deref()),
        job: None,
        detail: None,
        status: refusal.map_or(200, |refusal| http_status(refusal.status.code)),
        outcome,
        reason,
    };
    let access = &client.app.extras.access;
    access
        .record(entry, &head.headers, &client.connection)
        .await;
}

/// The audit log has the statuses of HTTP.
const fn http_status(code: Code) -> u16 {
    match code {
        Code::InvalidArgument | Code::FailedPrecondition | Code::Cancelled => 400,
        Code::Unauthenticated => 401,
        Code::PermissionDenied => 403,
        Code::NotFound => 404,
        Code::DeadlineExceeded => 408,
        Code::ResourceExhausted => 429,
        Code::Internal => 500,
        Code::Unimplemented => 501,
        Code::Unavailable => 503,
    }
}

impl From<Status> for Refusal {
    fn from(status: Status) -> Self {
        Self {
            status,
            reason: None,
            overload: None,
            ended_session: None,
        }
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        let (code, reason) = match &error {
            Error::Forbidden(_) | Error::NotAllowed(_) => {
                (Code::PermissionDenied, Some(error.to_string()))
            }
            Error::NotTheOwner(_) => (Code::NotFound, Some(NOT_THE_OWNER.to_owned())),
            Error::NotFound(_) => (Code::NotFound, None),
            Error::Invalid(_) | Error::SettingLocked(_) | Error::ContextFailed(_) => {
                (Code::FailedPrecondition, None)
            }
            Error::QuotaExceeded(_) => (Code::ResourceExhausted, None),
            Error::Overloaded { .. } => (Code::Unavailable, None),
            _ if error.is_transient() => {
                // Clients retry silently for minutes.
                tracing::warn!(%error, "a Spark Connect client is told to try again");
                (Code::Unavailable, None)
            }
            _ => (Code::Internal, None),
        };
        let status = code.because(error.to_string());
        let overload = match error {
            Error::Overloaded {
                cause, retry_after, ..
            } => Some((cause, retry_after)),
            _ => None,
        };
        Self {
            status,
            reason,
            overload,
            ended_session: None,
        }
    }
}

impl From<Rejection> for Refusal {
    fn from(rejection: Rejection) -> Self {
        let invalid = || Code::Unauthenticated.because("the supplied authentication is invalid");
        let (status, reason) = match rejection {
            Rejection::Missing => {
                let text = "this server requires a login: add ;token=TOKEN to the URL, or \
                            ;authorization=Bearer%20TOKEN on a port without TLS";
                (Code::Unauthenticated.because(text), "no credentials".into())
            }
            Rejection::Invalid(reason) => (invalid(), reason.into()),
            Rejection::InvalidTicket(reason) => (invalid(), reason),
            Rejection::Expired => {
                let text = "the token has expired";
                (Code::Unauthenticated.because(text), text.into())
            }
            Rejection::Throttled(wait) => {
                let text = "too many failed logins";
                let seconds = wait.as_secs() + 1;
                let advice = format!("{text}; try again in {seconds} s");
                (Code::ResourceExhausted.because(advice), text.into())
            }
            Rejection::Unavailable(reason) => {
                let text = "the login cannot be checked now; the server's log has the reason";
                (Code::Unavailable.because(text), reason)
            }
        };
        let reason = Some(reason);
        Self {
            status,
            reason,
            overload: None,
            ended_session: None,
        }
    }
}
