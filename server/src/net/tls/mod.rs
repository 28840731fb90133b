//! TLS with rustls: certificates and keys from files, and the configurations of the two ports.
//!
//! Errors are texts for the operator. They name the file and the remedy, and never a password.

#[cfg(feature = "server")]
pub(crate) mod cluster;
#[cfg(feature = "server")]
pub(crate) mod expiry;
#[cfg(feature = "server")]
pub(crate) mod https;
#[cfg(feature = "server")]
mod keystore;
pub(crate) mod pem;
#[cfg(feature = "server")]
mod reload;
#[cfg(feature = "server")]
pub(crate) mod source;
pub(crate) mod verifier;

use rustls::crypto::CryptoProvider;
use std::sync::Arc;

/// Named explicitly, because a program that links a second provider has no default.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}
