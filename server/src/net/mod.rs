//! TLS, and the HTTP client.

#[cfg(feature = "server")]
pub(crate) mod client;
pub(crate) mod tls;
