//! Who may do what: every request is admitted here before its handler runs, and audited afterwards.

mod audit;
mod caller;
mod credentials;
pub(super) mod owners;
mod refusals;
pub(super) mod rules;
pub(super) mod streams;

pub(crate) use audit::{AuditLog, Refusal, Submitted};
pub(crate) use caller::Caller;

use super::ClientCertificate;
use super::operation::Operation;
use super::reply::Failure;
use super::request::Asked;
use super::server::Peer;
use crate::auth::{Logins, Permission, Rejection, Verdict};
use audit::Attempt;
use axum::http::{HeaderMap, Method, Request};
use axum::response::Response;
use ipnet::IpNet;
use owners::OwnerCache;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The server's log mentions an unavailable provider at most this often.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// How a server treats its callers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Policy {
    pub(crate) use_as_proxy_user: bool,
    pub(crate) protects_metrics: bool,
    pub(crate) trusted_proxies: Vec<IpNet>,
    /// Whether jobs run as `doyen.engine-user`.
    pub(crate) has_engine_user: bool,
}

/// What the connection of a request tells about its sender.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) peer: Option<Peer>,
    /// The common name of a verified client certificate.
    pub(super) certificate: Option<String>,
}

impl Connection {
    pub(super) fn of<B>(request: &Request<B>) -> Self {
        let certificate = request.extensions().get::<ClientCertificate>();
        Self {
            peer: request.extensions().get().copied(),
            certificate: certificate.map(|certificate| certificate.common_name.clone()),
        }
    }
}

/// The default admits everybody and audits nothing.
#[derive(Default)]
pub(crate) struct Access {
    logins: Option<Logins>,
    audit_log: Option<AuditLog>,
    policy: Policy,
    job_owners: OwnerCache,
    context_owners: OwnerCache,
    warned: Mutex<Option<Instant>>,
}

impl Access {
    pub(crate) fn new(logins: Option<Logins>, audit_log: Option<AuditLog>, policy: Policy) -> Self {
        Self {
            logins,
            audit_log,
            policy,
            ..Self::default()
        }
    }

    pub(super) const fn has_engine_user(&self) -> bool {
        self.policy.has_engine_user
    }

    /// Logs the sender in, which sets `asked.caller`, and checks the operation's permission.
    pub(super) async fn admit(
        &self,
        operation: Operation,
        asked: &mut Asked,
        connection: &Connection,
    ) -> Result<(), Failure> {
        let required = rules::permission(operation).filter(|required| {
            *required != Permission::MetricsRead || self.policy.protects_metrics
        });
        let (Some(logins), Some(required)) = (&self.logins, required) else {
            return Ok(());
        };
        let verdict = self.log_in(logins, &asked.headers, connection).await;
        let identity = verdict.map_err(|rejection| {
            if let Rejection::Unavailable(reason) = &rejection {
                self.warn_unavailable(reason);
            }
            refusals::rejected(rejection, logins.takes_bearer_tokens())
        })?;
        asked.caller = Caller {
            identity: Some(identity),
            is_proxied: self.policy.use_as_proxy_user,
        };
        match asked.caller.has(required) {
            true => Ok(()),
            false => Err(refusals::forbidden(required).into()),
        }
    }

    async fn log_in(
        &self,
        logins: &Logins,
        headers: &HeaderMap,
        connection: &Connection,
    ) -> Verdict {
        let credentials = credentials::of(headers, connection.certificate.as_deref())?;
        let address = self
            .address(connection, headers)
            .unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        logins.log_in(&credentials, address).await
    }

    /// Writes the request to the audit log, if it was refused or may have changed something.
    pub(super) async fn audit(
        &self,
        asked: &Asked,
        connection: &Connection,
        response: Response,
    ) -> Response {
        let Some(log) = self.log_for(&asked.method, &response) else {
            return response;
        };
        let is_stranger = asked.caller.name().is_none();
        let attempt = Attempt {
            address: self.address(connection, &asked.headers),
            caller: &asked.caller,
            claimed_user: is_stranger
                .then(|| credentials::claimed_user(&asked.headers))
                .flatten(),
            method: &asked.method,
            path: asked.uri.path(),
            context: asked.query.get("context"),
        };
        log.record(&attempt, &response).await;
        response
    }

    /// The same for a request that is refused before it is parsed.
    pub(super) async fn audit_unparsed(
        &self,
        request: Request<()>,
        response: Response,
    ) -> Response {
        let Some(log) = self.log_for(request.method(), &response) else {
            return response;
        };
        let attempt = Attempt {
            address: self.address(&Connection::of(&request), request.headers()),
            caller: &Caller::default(),
            claimed_user: None,
            method: request.method(),
            path: request.uri().path(),
            context: None,
        };
        log.record(&attempt, &response).await;
        response
    }

    fn log_for(&self, method: &Method, response: &Response) -> Option<&AuditLog> {
        self.audit_log
            .as_ref()
            .filter(|_| AuditLog::covers(method, response))
    }

    fn address(&self, connection: &Connection, headers: &HeaderMap) -> Option<IpAddr> {
        let peer = connection.peer?.remote.ip();
        Some(credentials::client_address(
            peer,
            headers,
            &self.policy.trusted_proxies,
        ))
    }

    fn warn_unavailable(&self, reason: &str) {
        let mut warned = self.warned.lock().unwrap_or_else(PoisonError::into_inner);
        if warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned = Some(Instant::now());
            tracing::warn!(reason, "logins cannot be checked and are answered with 503");
        }
    }
}
