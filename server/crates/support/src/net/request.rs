//! Sends HTTP requests so that a slow look-up does not use up their timeouts, and names the step
//! of a failure.

use super::dial::{self, DialError, Resolver, SITE_NAMES, Step, USER_NAMES};
use super::tls::flaw::Flaw;
use crate::errors::{causes, has_cause, root_cause, with_causes};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{RequestBuilder, Response};
use std::error::Error;
use url::Url;

/// Gives a resolver to reqwest.
pub(super) struct Names(pub(super) &'static Resolver);

impl Resolve for Names {
    fn resolve(&self, name: Name) -> Resolving {
        let names = self.0;
        Box::pin(async move {
            let addresses = dial::look_up_in(names, name.as_str(), 0).await?;
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}

/// The resolver of a client that may send a password without TLS.
pub struct RecentNames;

impl Resolve for RecentNames {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let found = dial::look_up_recent(name.as_str(), 0, dial::PASSWORD_ADDRESS_AGE_MAX);
            Ok(Box::new(found.await?.into_iter()) as Addrs)
        })
    }
}

/// A failed request. The message has the step, the host and the cause, but not the rest of the URL,
/// which may hold a secret.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct RequestFailure {
    message: String,
    pub source: reqwest::Error,
}

impl From<reqwest::Error> for RequestFailure {
    fn from(error: reqwest::Error) -> Self {
        let peer = error.url().map_or_else(|| "the server".to_owned(), peer);
        let source = error.without_url();
        let message = describe(&source, &peer);
        Self { message, source }
    }
}

/// `HOST:PORT`.
fn peer(url: &Url) -> String {
    let (host, port) = host_and_port(url);
    format!("{host}:{port}")
}

fn host_and_port(url: &Url) -> (&str, u16) {
    let port = url.port_or_known_default();
    (url.host_str().unwrap_or_default(), port.unwrap_or_default())
}

/// The step and the cause of an error of reqwest, or of a library that uses it.
pub fn describe(error: &(dyn Error + 'static), peer: &str) -> String {
    if let Some(lookup) = causes(error).find_map(|cause| cause.downcast_ref::<DialError>()) {
        return lookup.to_string();
    }
    let is = |test: fn(&reqwest::Error) -> bool| has_cause(error, test);
    if is(|error| error.is_builder() || error.is_redirect() || error.is_status()) {
        return with_causes(error);
    }
    // For an unknown authority, each caller names its own setting.
    if let Some(flaw) = Flaw::behind(error).filter(|flaw| !matches!(flaw, Flaw::Untrusted(_))) {
        return Step::Tls.failed(peer, flaw.of_peer());
    }
    let step = match is(reqwest::Error::is_connect) {
        true if has_cause(error, |_: &rustls::Error| true) => Step::Tls,
        true => Step::Connect,
        false => Step::Response,
    };
    match is(reqwest::Error::is_timeout) {
        true => step.failed(peer, "timed out"),
        false => step.failed(peer, root_cause(error)),
    }
}

/// Waits for the look-up of a URL's host. A request that follows gets its result or error at once.
pub async fn await_lookup(names: &Resolver, url: &Url) {
    if let Some(name) = url.domain() {
        let _ = names.look_up(name, 0).await;
    }
}

/// Sends a request to a host of the site, without a proxy. Its timeouts start after the look-up.
pub async fn send(request: RequestBuilder) -> Result<Response, RequestFailure> {
    send_with(&SITE_NAMES, request).await
}

/// The same for a host that a user may have named.
pub async fn send_for_user(request: RequestBuilder) -> Result<Response, RequestFailure> {
    send_with(&USER_NAMES, request).await
}

async fn send_with(names: &Resolver, request: RequestBuilder) -> Result<Response, RequestFailure> {
    let (client, request) = request.build_split();
    let request = request?;
    await_lookup(names, request.url()).await;
    // A request's own timeout may be shorter than the client's timeout for connecting.
    let has_timeout = request.timeout().is_some();
    match client.execute(request).await {
        Err(error) if error.is_connect() || has_timeout => Err(explain(names, error).await),
        sent => Ok(sent?),
    }
}

/// Sends a request that may go through the environment's proxy. Only the client knows which name it
/// will look up, so its timeout for connecting must leave time for that.
pub async fn send_proxied(request: RequestBuilder) -> Result<Response, RequestFailure> {
    let has_proxy = || {
        let names = ["http_proxy", "https_proxy", "all_proxy"];
        std::env::vars_os().any(|(key, _)| names.iter().any(|name| key.eq_ignore_ascii_case(name)))
    };
    match request.send().await {
        Err(error) if error.is_connect() && !has_proxy() => Err(explain(&SITE_NAMES, error).await),
        sent => Ok(sent?),
    }
}

/// The step at which requests to this URL stall.
pub async fn diagnose(names: &Resolver, url: &Url) -> DialError {
    let (host, port) = host_and_port(url);
    dial::diagnose(names, host, port, url.scheme() == "https").await
}

/// reqwest has one timeout for the look-up, TCP and TLS.
async fn explain(names: &Resolver, error: reqwest::Error) -> RequestFailure {
    let url = error.url().filter(|_| error.is_timeout()).cloned();
    let mut failure = RequestFailure::from(error);
    if let Some(url) = url {
        let stalled = diagnose(names, &url).await;
        if stalled.step() != Step::Response {
            failure.message = stalled.to_string();
        }
    }
    failure
}
