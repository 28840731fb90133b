//! The look-ups of the S3 client, and the step at which its requests stall.

use super::S3Options;
use super::proxy::Proxy;
use crate::binaries::environment::variable;
use doyen_runtime::store::BinaryError;
use doyen_support::net::dial::{self, SITE_NAMES};
use doyen_support::net::request;
use object_store::client::{DnsFuture, DnsResolver};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;
use url::Url;

#[derive(Debug)]
pub(super) struct Names;

impl DnsResolver for Names {
    fn resolve(&self, host: &str) -> DnsFuture {
        let host = host.to_owned();
        Box::pin(async move {
            let mut addresses = dial::look_up(&host, 0).await?;
            // A random order spreads the load, as the client's own resolver does.
            addresses.sort_by_cached_key(|_| uuid::Uuid::new_v4());
            Ok(addresses.iter().map(SocketAddr::ip).collect())
        })
    }
}

impl S3Options {
    /// The URL of the service, unless a proxy may be in between.
    fn direct_url(&self) -> Option<Url> {
        let bucket = &self.location.bucket;
        let region = &self.region;
        let proxy = Proxy::of(self.endpoint.as_deref(), variable).ok()?;
        let url = match (proxy, &self.endpoint) {
            (Some(_), _) => return None,
            (None, Some(endpoint)) => endpoint.clone(),
            (None, None) if bucket.contains('.') => format!("https://s3.{region}.amazonaws.com"),
            (None, None) => format!("https://{bucket}.s3.{region}.amazonaws.com"),
        };
        url.parse().ok()
    }

    /// Limits requests with all their retries, and names the step at which they stall.
    #[doc(hidden)]
    pub async fn within<T>(
        &self,
        limit: Duration,
        requests: impl Future<Output = Result<T, BinaryError>>,
    ) -> Result<T, BinaryError> {
        if let Ok(outcome) = tokio::time::timeout(limit, requests).await {
            return outcome;
        }
        let mut text = format!("{}: no answer within {limit:?}", self.location);
        if let Some(url) = self.direct_url() {
            text = format!("{text}: {}", request::diagnose(&SITE_NAMES, &url).await);
        }
        Err(io::Error::new(ErrorKind::ConnectionAborted, text).into())
    }
}
