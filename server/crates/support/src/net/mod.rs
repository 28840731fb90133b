//! Outgoing connections, listening ports, TLS, host names, the HTTP client, and tunnels to drivers.

#[cfg(feature = "server")]
pub mod client;
pub mod dial;
#[cfg(feature = "server")]
pub mod download;
pub mod host;
pub mod port;
#[cfg(feature = "server")]
pub mod request;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod tls;
pub mod tunnel;
