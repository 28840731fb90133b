//! Connections to login providers: trusted certificates, and HTTP requests with limits.

use super::Rejection;
use anyhow::anyhow;
use doyen_support::errors::with_causes;
use doyen_support::net::client::{self, BodyError, Proxy, Trust};
use doyen_support::net::host::has_loopback_host;
use doyen_support::net::request::{RecentNames, RequestFailure, send_proxied};
use doyen_support::net::tls::pem;
use reqwest::{Client, RequestBuilder, StatusCode};
use rustls::ClientConfig;
use serde_json::Value;
use std::path::Path;
use std::time::Duration;
use url::Url;

const RESPONSE_BYTES_MAX: usize = 1024 * 1024;

/// Trusts the system's authorities and those of `ca_file`.
pub(super) fn tls(ca_file: Option<&Path>) -> anyhow::Result<ClientConfig> {
    let mut roots = pem::system_roots();
    if let Some(file) = ca_file {
        roots.extend(pem::read_roots(file)?.roots);
    }
    let builder = ClientConfig::builder_with_provider(doyen_support::net::tls::provider())
        .with_safe_default_protocol_versions();
    let builder = builder?;
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}

pub(super) fn client(tls: ClientConfig, timeout: Duration) -> anyhow::Result<Client> {
    let builder = client::builder(Trust::Custom(Box::new(tls)), Proxy::FromEnvironment);
    // Both end before the login's own timeout, whose error cannot name the step.
    builder
        .dns_resolver(RecentNames)
        .connect_timeout(timeout * 7 / 10)
        .timeout(timeout * 9 / 10)
        .build()
        .map_err(|error| anyhow!(with_causes(&error)))
}

/// Connecting includes the wait for a recent address, which the failure itself does not show.
fn describe(failure: &RequestFailure) -> String {
    let text = failure.to_string();
    let mut lookups = doyen_support::net::dial::lookup_problems().into_iter();
    match lookups.find(|lookup| text.contains(&format!(" {}:", lookup.host))) {
        Some(lookup) if failure.source.is_connect() => format!("{text}; {lookup}"),
        _ => text,
    }
}

/// The status of a response and its body, which is null unless it is JSON.
pub(super) async fn send(request: RequestBuilder) -> Result<(StatusCode, Value), Rejection> {
    let failed = |error: RequestFailure| Rejection::Unavailable(describe(&error));
    let mut response = send_proxied(request).await.map_err(failed)?;
    let body = client::read_body(&mut response, RESPONSE_BYTES_MAX).await;
    let body = body.map_err(|error| match error {
        BodyError::Transport(error) => failed(error),
        BodyError::TooLarge(_) => Rejection::Unavailable(format!(
            "the response of {} is larger than 1 MiB",
            response.url()
        )),
    })?;
    Ok((
        response.status(),
        serde_json::from_slice(&body).unwrap_or_default(),
    ))
}

pub(super) async fn get(client: &Client, url: &str) -> Result<Value, Rejection> {
    match send(client.get(url)).await? {
        (StatusCode::OK, body) if body.is_object() => Ok(body),
        (status, _) => Err(Rejection::Unavailable(format!(
            "{url} answered {status}; expected 200 with a JSON object"
        ))),
    }
}

/// Whether what goes to this URL is encrypted or stays on this host.
pub fn is_confidential(url: &Url) -> bool {
    matches!(url.scheme(), "https" | "ldaps") || has_loopback_host(url)
}
