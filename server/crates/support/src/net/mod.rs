//! TLS, host names, the HTTP client, and tunnels to drivers.

#[cfg(feature = "server")]
pub mod client;
#[cfg(feature = "server")]
pub mod download;
pub mod host;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod tls;
pub mod tunnel;
