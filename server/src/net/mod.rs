//! TLS, host names, and the HTTP client.

#[cfg(feature = "server")]
pub(crate) mod client;
#[cfg(feature = "server")]
pub(crate) mod download;
pub(crate) mod host;
pub(crate) mod tls;
