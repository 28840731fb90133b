//! The result of a login: a user with permissions, or the reason why there is none.

use super::Permissions;
use std::sync::Arc;
use std::time::Duration;

/// The owner of what was created without a login. No user may have this name.
pub(crate) const ANONYMOUS: &str = "anonymous";

/// Names are stored in records and become part of the names of contexts.
const NAME_BYTES_MAX: usize = 128;

/// An authenticated user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) name: String,
    pub(crate) permissions: Permissions,
    /// How the user logged in, for the audit log: `token ID`, `shiro`, `oidc`, ...
    pub(crate) method: String,
}

/// Why a login failed. No text in it holds a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// The request has no credentials.
    Missing,
    /// The credentials are wrong.
    Invalid(&'static str),
    /// The credentials were right once.
    Expired,
    /// Too many attempts failed; the next one is accepted after this time.
    Throttled(Duration),
    /// The credentials cannot be checked now.
    Unavailable(String),
}

pub(crate) type Verdict = Result<Arc<Identity>, Rejection>;

impl Identity {
    pub(super) fn verified(name: &str, permissions: Permissions, method: &str) -> Verdict {
        check_name(name).map_err(Rejection::Invalid)?;
        Ok(Arc::new(Self {
            name: name.to_owned(),
            permissions,
            method: method.to_owned(),
        }))
    }
}

/// # Errors
/// Why no user can have this name.
pub(crate) fn check_name(name: &str) -> Result<(), &'static str> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        Err("a user name must have 1 to 128 bytes")
    } else if name.contains(char::is_control) || name.trim() != name {
        Err("a user name must not contain control characters, or begin or end with a space")
    } else if name == ANONYMOUS {
        Err("the user name anonymous is reserved")
    } else {
        Ok(())
    }
}
