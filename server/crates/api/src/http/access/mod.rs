//! Access control: every request is admitted here before its handler runs, and audited afterwards.

pub(crate) mod cookies;
mod credentials;
mod refusals;
pub(crate) mod streams;

use super::error_code::ErrorCode;
use super::reply::{Failure, Refusal};
use super::request::{ApiRequest, Params};
use super::route::Route;
use super::server::Peer;
use axum::http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, Request, StatusCode};
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine};
use cookies::Cookies;
use doyen_auth::audit::{AuditLog, Detail, Entry, Outcome};
use doyen_auth::caller::Caller;
use doyen_auth::{Logins, Permission, Rejection, Verdict};
use doyen_core::identity::JobId;
use doyen_service::browser_logins::BrowserLogin;
use doyen_service::{Error, Overload, Service};
use doyen_support::lock::lock;
use doyen_support::net::tls::https::ClientCertificate;
use ipnet::IpNet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// The server's log mentions an unavailable provider at most this often.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// How a server treats its callers.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    pub use_as_proxy_user: bool,
    pub protects_metrics: bool,
    pub trusted_proxies: Vec<IpNet>,
}

/// The properties of a request's connection.
#[derive(Clone)]
pub(crate) struct Connection {
    pub(crate) peer: Option<Peer>,
    /// The common name of a verified client certificate.
    pub(crate) certificate: Option<String>,
    /// Cancelled when nobody waits for the response any more, if the handler outlives that.
    pub(crate) abandoned: Option<CancellationToken>,
}

impl Connection {
    pub(crate) fn of<B>(request: &Request<B>) -> Self {
        let certificate = request.extensions().get::<ClientCertificate>();
        Self {
            abandoned: request.extensions().get().cloned(),
            peer: request.extensions().get().copied(),
            certificate: certificate.map(|certificate| certificate.common_name.clone()),
        }
    }
}

/// Marks the response to a submission, for the audit log.
#[derive(Clone)]
pub(crate) struct SubmittedJob {
    pub(crate) job: Option<JobId>,
    pub(crate) context: String,
}

/// Completes mutual authentication. A client that requires it discards even an error without this.
pub(crate) fn authenticate_server(caller: &Caller, response: &mut Response) {
    if let Some(reply) = caller.negotiate_reply()
        && let Ok(value) = format!("Negotiate {}", BASE64_STANDARD.encode(reply)).try_into()
    {
        response.headers_mut().insert(WWW_AUTHENTICATE, value);
    }
}

/// The default admits everybody and audits nothing.
#[derive(Default)]
pub struct Access {
    logins: Option<Arc<Logins>>,
    audit_log: Option<AuditLog>,
    policy: Policy,
    service: OnceLock<Arc<Service>>,
    warned: Mutex<Option<Instant>>,
    warned_of_refusal: Mutex<Option<Instant>>,
}

impl Access {
    pub fn new(logins: Option<Logins>, audit_log: Option<AuditLog>, policy: Policy) -> Self {
        Self {
            logins: logins.map(Arc::new),
            audit_log,
            policy,
            ..Self::default()
        }
    }

    /// The logins, for the service, which checks typed names against them.
    pub fn logins(&self) -> Option<Arc<Logins>> {
        self.logins.clone()
    }

    /// The service is made from the logins, and single sign-on needs the service.
    pub(crate) fn attach(&self, service: &Arc<Service>) {
        let _ = self.service.set(Arc::clone(service));
    }

    /// `None` without single sign-on.
    pub(crate) fn cookies(&self) -> Option<Cookies<'_>> {
        Some(Cookies {
            sign_on: self.logins.as_ref()?.sign_on.as_ref()?,
            service: self.service.get()?,
        })
    }

    pub(crate) async fn identity_of(&self, login: &BrowserLogin) -> Verdict {
        let logins = self.logins.as_ref().ok_or(Rejection::Missing)?;
        logins.signed_on(&login.tokens).await
    }

    /// Logs the sender in, which sets `request.caller`, and checks the route's permission.
    pub(crate) async fn admit(
        &self,
        route: &Route,
        request: &mut ApiRequest,
        connection: &Connection,
    ) -> Result<(), Failure> {
        let required = route.permission.filter(|required| {
            *required != Permission::MetricsRead || self.policy.protects_metrics
        });
        let (Some(logins), Some(required)) = (&self.logins, required) else {
            return Ok(());
        };
        let caller = self.caller(&request.headers, connection).await;
        request.caller = caller.map_err(|rejection| {
            let Some(cookies) = self.cookies() else {
                return refusals::rejected(rejection, logins);
            };
            if request.query.get("login") == Some("password")
                && !request.headers.contains_key(AUTHORIZATION)
            {
                return refusals::rejected(Rejection::Missing, logins);
            }
            let login_prompt = cookies.ask_for_login(request, &rejection);
            login_prompt.unwrap_or_else(|| refusals::rejected(rejection, logins))
        })?;
        Ok(request.caller.require(required).map_err(Error::from)?)
    }

    /// Logs the sender in, if this server has logins.
    pub(crate) async fn caller(
        &self,
        headers: &HeaderMap,
        connection: &Connection,
    ) -> Result<Caller, Rejection> {
        let Some(logins) = &self.logins else {
            return Ok(Caller::default());
        };
        let verdict = self.log_in(logins, headers, connection).await;
        if let Err(Rejection::Unavailable(reason)) = &verdict {
            self.warn_unavailable(reason);
        }
        Ok(Caller {
            identity: Some(verdict?),
            is_proxied: self.policy.use_as_proxy_user,
        })
    }

    async fn log_in(
        &self,
        logins: &Logins,
        headers: &HeaderMap,
        connection: &Connection,
    ) -> Verdict {
        if let Some(cookies) = self.cookies().filter(|cookies| cookies.are_used(headers)) {
            let login = Box::pin(cookies.login(headers)).await?;
            return Box::pin(self.identity_of(&login)).await;
        }
        let credentials = credentials::of(headers, connection.certificate.as_deref())?;
        let address = self
            .address(connection, headers)
            .unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        logins.log_in(&credentials, address).await
    }

    /// Writes the request to the audit log, if it was refused or may have changed something.
    pub(crate) async fn audit(
        &self,
        request: &ApiRequest,
        connection: &Connection,
        response: Response,
    ) -> Response {
        let refusal = response.extensions().get::<Refusal>();
        let is_overloaded = response.extensions().get::<Overload>().is_some();
        let outcome = match response.status() {
            StatusCode::UNAUTHORIZED if self.may_begin_negotiation(request) => return response,
            status if status == StatusCode::FORBIDDEN || refusal.is_some() => Outcome::Refused,
            _ if request.method.is_safe() => return response,
            status if status.is_success() => Outcome::Ok,
            status if status.is_server_error() && !is_overloaded => Outcome::Unknown,
            _ if ErrorCode::OutcomeUnknown.is_of(&response) => Outcome::Unknown,
            _ => Outcome::Failed,
        };
        let submission = response.extensions().get::<SubmittedJob>();
        let entry = Entry {
            address: None,
            caller: &request.caller,
            claimed_user: None,
            method: request.method.as_str(),
            path: request.uri.path(),
            context: submission
                .map(|job| job.context.as_str())
                .or(request.query.get("context")),
            job: submission.and_then(|submission| submission.job.as_ref().map(JobId::as_str)),
            detail: response.extensions().get::<Detail>(),
            status: response.status().as_u16(),
            outcome,
            reason: refusal
                .map(|refusal| &*refusal.0)
                .or(is_overloaded.then_some("overloaded")),
        };
        let written = self.record(entry, &request.headers, connection);
        written.await;
        response
    }

    /// Adds the sender's address and claimed name to an entry, and writes it to the audit log.
    pub(crate) fn record(
        &self,
        mut entry: Entry<'_>,
        headers: &HeaderMap,
        connection: &Connection,
    ) -> impl Future<Output = ()> + use<> {
        let written = self.audit_log.as_ref().map(|log| {
            entry.address = self.address(connection, headers);
            if entry.caller.name().is_none() {
                entry.claimed_user = credentials::claimed_user(headers);
            }
            log.record(&entry)
        });
        async {
            if let Some(written) = written {
                written.await;
            }
        }
    }

    /// The same for a request that is refused before it is parsed.
    pub(crate) async fn audit_unparsed(
        &self,
        request: Request<()>,
        response: Response,
    ) -> Response {
        let connection = Connection::of(&request);
        let (mut parts, ()) = request.into_parts();
        // Its login was never checked.
        parts.headers.remove(AUTHORIZATION);
        let request = ApiRequest {
            method: parts.method,
            uri: parts.uri,
            segments: Vec::new(),
            query: Params::default(),
            headers: parts.headers,
            caller: Caller::default(),
        };
        self.audit(&request, &connection, response).await
    }

    /// Most Kerberos clients send each request without credentials first.
    fn may_begin_negotiation(&self, request: &ApiRequest) -> bool {
        let takes_tickets = self.logins.as_deref().is_some_and(Logins::takes_tickets);
        takes_tickets && !request.headers.contains_key(AUTHORIZATION)
    }

    fn address(&self, connection: &Connection, headers: &HeaderMap) -> Option<IpAddr> {
        let peer = connection.peer?.remote.ip();
        Some(credentials::client_address(
            peer,
            headers,
            &self.policy.trusted_proxies,
        ))
    }

    pub(crate) fn warn_unavailable(&self, reason: &str) {
        if is_due(&self.warned) {
            tracing::warn!(reason, "logins cannot be checked and are answered with 503");
        }
    }

    /// Rate-limited, since anybody can cause it. The audit log has every refusal.
    pub(crate) fn warn_refused(&self, reason: &str) {
        if is_due(&self.warned_of_refusal) {
            tracing::warn!(reason, "a single sign-on has failed");
        }
    }
}

/// Whether a warning may be logged now. If so, the next interval begins.
fn is_due(warned: &Mutex<Option<Instant>>) -> bool {
    let mut warned = lock(warned);
    let is_due = warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
    if is_due {
        *warned = Some(Instant::now());
    }
    is_due
}
