//! Where uploads are private, the names of batches and sessions are each owner's.
//!
//! The owner is a part of the stored name, so that a server of any release frees the right name.

use crate::Service;
use doyen_auth::caller::Caller;
use doyen_core::records::ownership::UploadPolicy;
use doyen_support::hex::hex;
use sha2::{Digest, Sha256};

const PREFIX: &str = "doyen-owner-";
const DIGEST_BYTES: usize = 16;

/// The stored name, if the caller has a namespace.
pub(super) fn private(service: &Service, caller: &Caller, name: &str) -> Option<String> {
    let is_private = service.extras.upload_policy == UploadPolicy::Private;
    let owner = caller.name().filter(|_| is_private)?;
    Some(prefix_of(owner) + name)
}

/// The name that the client gave.
pub fn shown(owner: &str, stored: Option<&str>) -> Option<String> {
    stored.map(|name| {
        name.strip_prefix(&prefix_of(owner))
            .unwrap_or(name)
            .to_owned()
    })
}

fn prefix_of(owner: &str) -> String {
    format!("{PREFIX}{}-", hex(&Sha256::digest(owner)[..DIGEST_BYTES]))
}
