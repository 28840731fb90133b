//! TLS, host names, the HTTP client, and tunnels to drivers.

#[cfg(feature = "server")]
pub(crate) mod client;
#[cfg(feature = "server")]
pub(crate) mod download;
pub(crate) mod host;
pub(crate) mod tls;
#[cfg(feature = "server")]
pub(crate) mod tunnel;
