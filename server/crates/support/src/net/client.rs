//! Builds every HTTP client, except that of S3, which `object_store` builds itself.

use super::dial::{SITE_NAMES, USER_NAMES};
use super::request::{Names, RequestFailure};
use super::tls::pem::authorities;
use crate::errors::has_cause;
use anyhow::anyhow;
use reqwest::{Certificate, Client, ClientBuilder, Response, redirect};
use rustls::CertificateError;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::OnceCell;

/// The key that names more authorities to trust.
pub const CA_FILE: &str = "doyen.http-client.ca-file";
/// Not sent by default: Hadoop's login filters take an unknown agent for a browser.
pub const USER_AGENT: &str = concat!("doyen/", env!("CARGO_PKG_VERSION"));
/// Unless a client sets its own. It leaves time for a look-up, and a host's addresses share it.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

/// The certificate authorities that a client trusts.
pub enum Trust {
    /// None, for plain HTTP. It loads nothing, so it works on a host without certificates.
    Nobody,
    /// The system's, and these.
    SystemAnd(Vec<Certificate>),
    Only(Vec<Certificate>),
    /// Those of this configuration, which replaces all other TLS settings.
    Custom(Box<rustls::ClientConfig>),
}

/// Whether requests go through a proxy.
#[derive(Clone, Copy)]
pub enum Proxy {
    Never,
    /// As `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY` say, in either case.
    FromEnvironment,
}

/// Starts a client. By default it follows no redirect, which could take a login to another host.
pub fn builder(trust: Trust, proxy: Proxy) -> ClientBuilder {
    let builder = Client::builder()
        .redirect(redirect::Policy::none())
        .dns_resolver(Names(&SITE_NAMES))
        .connect_timeout(CONNECT_TIMEOUT);
    let builder = match proxy {
        Proxy::Never => builder.no_proxy(),
        Proxy::FromEnvironment => builder,
    };
    match trust {
        Trust::Nobody => builder.tls_certs_only([]),
        Trust::SystemAnd(more) => builder.tls_certs_merge(more),
        Trust::Only(authorities) => builder.tls_certs_only(authorities),
        Trust::Custom(config) => builder.tls_backend_preconfigured(*config),
    }
}

/// Starts a client for hosts that users may name. It uses [`USER_NAMES`], and no proxy.
pub fn builder_for_users(trust: Trust) -> ClientBuilder {
    builder(trust, Proxy::Never).dns_resolver(Names(&USER_NAMES))
}

/// A client for any web server, which keeps no idle connection. It trusts `more` and the system's
/// authorities, and still works on a system that has none.
fn for_web(
    more: Vec<Certificate>,
    configure: impl Fn(ClientBuilder) -> ClientBuilder,
) -> reqwest::Result<Client> {
    let build = |trust| {
        let builder = builder_for_users(trust).user_agent(USER_AGENT);
        configure(builder.pool_max_idle_per_host(0)).build()
    };
    build(Trust::SystemAnd(more.clone())).or_else(|_| build(Trust::Only(more)))
}

/// A client that is built on first use, since loading the system's certificates takes time and
/// memory. It is for URLs of users: it uses [`USER_NAMES`] and no proxy, and keeps no idle
/// connection.
pub struct LazyClient {
    ca_file: Option<PathBuf>,
    connect_timeout: Duration,
    configure: fn(ClientBuilder) -> ClientBuilder,
    client: OnceCell<Client>,
}

impl LazyClient {
    /// It will trust the authorities in `ca_file` besides the system's.
    pub fn new(
        ca_file: Option<PathBuf>,
        connect_timeout: Duration,
        configure: fn(ClientBuilder) -> ClientBuilder,
    ) -> Self {
        Self {
            ca_file,
            connect_timeout,
            configure,
            client: OnceCell::new(),
        }
    }

    pub async fn get(&self) -> anyhow::Result<&Client> {
        let build = || async {
            let ca_file = self.ca_file.clone();
            let configure = self.configure;
            let timeout = self.connect_timeout;
            let configure = move |client| configure(client).connect_timeout(timeout);
            let built = tokio::task::spawn_blocking(move || build(ca_file.as_deref(), configure));
            built.await?
        };
        self.client.get_or_try_init(build).await
    }
}

fn build(
    ca_file: Option<&Path>,
    configure: impl Fn(ClientBuilder) -> ClientBuilder,
) -> anyhow::Result<Client> {
    let own = ca_file.map(authorities).transpose();
    let own = own.map_err(|why| anyhow!("{CA_FILE}: {why}"))?;
    for_web(own.unwrap_or_default(), configure).map_err(|error| anyhow!(describe(error)))
}

/// Why the body of a response was not read.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    #[error("{0}")]
    Transport(#[from] RequestFailure),
    #[error("the response is larger than {0} bytes")]
    TooLarge(usize),
}

/// Reads a whole body of at most `limit` bytes.
pub async fn read_body(response: &mut Response, limit: usize) -> Result<Vec<u8>, BodyError> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(RequestFailure::from)? {
        if body.len() + chunk.len() > limit {
            return Err(BodyError::TooLarge(limit));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// The message of a failure, with the remedy for an unknown authority.
pub fn describe(error: impl Into<RequestFailure>) -> String {
    describe_with(&error.into(), CA_FILE)
}

/// The same for a client whose additional authorities are named by `ca_setting`.
pub(super) fn describe_with(error: &RequestFailure, ca_setting: &str) -> String {
    let unknown_issuer = rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer);
    let text = error.to_string();
    match has_cause(error, |cause: &rustls::Error| *cause == unknown_issuer) {
        true => format!("{text}; add the certificate of its authority to {ca_setting}"),
        false => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::testing::server;

    #[tokio::test]
    async fn no_redirects_and_limited_body() {
        let client = builder(Trust::Nobody, Proxy::Never).build().unwrap();
        let answer = "HTTP/1.1 302 Found\r\nlocation: /b\r\ncontent-length: 5\r\n\r\nmoved";
        let get = async |limit| {
            let mut response = client.get(server(answer)).send().await.unwrap();
            read_body(&mut response, limit).await
        };
        assert_eq!(get(5).await.unwrap(), b"moved");
        assert!(matches!(get(4).await, Err(BodyError::TooLarge(4))));
    }
}
