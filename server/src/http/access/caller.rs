//! Who sent a request.

use std::sync::Arc;

/// The owner of what was created without a login.
const ANONYMOUS: &str = "anonymous";

/// The sender of a request. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Caller {
    name: Option<Arc<str>>,
}

#[allow(dead_code, reason = "handlers begin to use it with logins")]
impl Caller {
    /// The user's name; `None` on a server without authentication.
    pub(crate) fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// The name to record as the owner of what this caller creates.
    pub(crate) fn owner(&self) -> &str {
        self.name().unwrap_or(ANONYMOUS)
    }

    /// Whether this caller may see and change an object that has this owner.
    pub(crate) fn may_access(&self, owner: &str) -> bool {
        self.name()
            .is_none_or(|name| name == owner || owner == ANONYMOUS)
    }
}
