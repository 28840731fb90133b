//! TLS with rustls: certificates and keys from files, and the configurations of the two ports.
//!
//! Errors are texts for the operator. They name the file and the remedy, and never a password.

pub mod cluster;
pub mod expiry;
pub mod flaw;
pub mod https;
mod keystore;
pub mod pem;
mod reload;
pub mod self_check;
pub mod source;
pub mod verifier;

use rustls::crypto::CryptoProvider;
use std::sync::Arc;

/// Named explicitly, because a program that links a second provider has no default.
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}
