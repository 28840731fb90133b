//! TLS, host names, and the HTTP client.

#[cfg(feature = "server")]
pub(crate) mod client;
pub(crate) mod host;
pub(crate) mod tls;
