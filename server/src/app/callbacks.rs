//! Starts the delivery of callbacks.

use super::server::Site;
use crate::api::callbacks::{Callbacks, sender};
use crate::auth::signature::Signer;
use crate::config::features::callbacks::SECRET_FILE;
use crate::net::client::CA_FILE;
use crate::net::tls::pem::authorities;
use crate::support::exit::Failure;
use std::sync::Arc;

pub(super) fn start(site: &Site<'_>) -> Result<Callbacks, Failure> {
    let settings = site.features.callbacks.clone();
    let refused = |key: &str, why: String| Failure::usage(format!("{key}: {why}"));
    let signer = settings.secret_file.as_deref().map(Signer::read);
    let signer = signer
        .transpose()
        .map_err(|why| refused(SECRET_FILE, why))?;
    let ca_file = site.features.data.ca_file.clone();
    if let Some(file) = &ca_file {
        authorities(file).map_err(|why| refused(CA_FILE, why))?;
    }
    Ok(sender::start(sender::Parts {
        signer: signer.unwrap_or_default(),
        settings,
        ca_file,
        metadata: Arc::clone(site.metadata),
        binaries: Arc::clone(site.binaries),
        handle: site.handle.clone(),
    }))
}
