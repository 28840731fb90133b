//! HTTP requests that servers and drivers make themselves: callbacks and downloads.

use super::tls::pem::authorities;
use reqwest::{Client, ClientBuilder};
use std::path::{Path, PathBuf};
use tokio::sync::OnceCell;

/// The key that names more authorities to trust.
pub(crate) const CA_FILE: &str = "doyen.http-client.ca-file";

/// A client that is built on first use, since loading the system's certificates takes time and
/// memory. It uses no proxy and keeps no idle connection.
pub(crate) struct LazyClient {
    ca_file: Option<PathBuf>,
    configure: fn(ClientBuilder) -> ClientBuilder,
    client: OnceCell<Client>,
}

impl LazyClient {
    /// It will trust the authorities in `ca_file` besides the system's.
    pub(crate) fn new(
        ca_file: Option<PathBuf>,
        configure: fn(ClientBuilder) -> ClientBuilder,
    ) -> Self {
        Self {
            ca_file,
            configure,
            client: OnceCell::new(),
        }
    }

    pub(crate) async fn get(&self) -> Result<&Client, String> {
        let build = || async {
            let (ca_file, configure) = (self.ca_file.clone(), self.configure);
            let built = tokio::task::spawn_blocking(move || build(ca_file.as_deref(), configure));
            built.await.map_err(|error| error.to_string())?
        };
        self.client.get_or_try_init(build).await
    }
}

fn build(
    ca_file: Option<&Path>,
    configure: fn(ClientBuilder) -> ClientBuilder,
) -> Result<Client, String> {
    let own = ca_file.map(authorities).transpose();
    let own = own
        .map_err(|why| format!("{CA_FILE}: {why}"))?
        .unwrap_or_default();
    let builder = || {
        let builder = Client::builder()
            .user_agent(concat!("doyen/", env!("CARGO_PKG_VERSION")))
            .no_proxy()
            .pool_max_idle_per_host(0);
        configure(builder)
    };
    // A system without any certificate fails the first way, and can still use `http:`.
    let client = builder().tls_certs_merge(own.clone()).build();
    client
        .or_else(|_| builder().tls_certs_only(own).build())
        .map_err(describe)
}

/// An error with its causes, and without its URL, which may hold a secret.
pub(crate) fn describe(error: reqwest::Error) -> String {
    let error = error.without_url();
    let causes = std::iter::successors(std::error::Error::source(&error), |cause| cause.source());
    let text = causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"));
    match text.contains("UnknownIssuer") {
        true => format!("{text}; add the certificate of its authority to {CA_FILE}"),
        false => text,
    }
}
