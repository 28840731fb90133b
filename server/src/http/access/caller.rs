//! Who sent a request, and whose objects they may use.

use crate::login::{ANONYMOUS, Identity, Permission};
use std::borrow::Cow;
use std::sync::Arc;

/// The sender of a request. Cheap to clone. The default is the caller of a server without authentication.
#[derive(Clone, Debug, Default)]
pub(crate) struct Caller {
    pub(super) identity: Option<Arc<Identity>>,
    /// `use-as-proxy-user`: contexts run as their creator, and each user has a namespace of contexts.
    pub(super) is_proxied: bool,
}

impl Caller {
    /// The user's name; `None` on a server without authentication.
    pub(crate) fn name(&self) -> Option<&str> {
        self.identity
            .as_ref()
            .map(|identity| identity.name.as_str())
    }

    /// The name to record as the owner of what this caller creates.
    pub(crate) fn owner(&self) -> &str {
        self.name().unwrap_or(ANONYMOUS)
    }

    pub(crate) fn has(&self, permission: Permission) -> bool {
        let identity = self.identity.as_ref();
        identity.is_none_or(|identity| identity.permissions.has(permission))
    }

    /// Whether this caller may see and change an object that has this owner.
    ///
    /// What was created without a login is shared. With proxy users it is not: a job in such a
    /// context would run as the server's user.
    pub(crate) fn may_access(&self, owner: &str) -> bool {
        self.has(Permission::AllUsers)
            || owner == self.owner()
            || (owner == ANONYMOUS && !self.is_proxied)
    }

    /// The user that this caller's contexts must run as.
    pub(crate) fn proxy_user(&self) -> Option<&str> {
        self.name().filter(|_| self.is_proxied)
    }

    /// What the stored names of this caller's contexts begin with. Doubling `~` keeps the
    /// namespaces of `a` and `a~b` apart.
    pub(crate) fn context_prefix(&self) -> Option<String> {
        self.proxy_user().map(|user| user.replace('~', "~~") + "~")
    }

    /// The stored name of a context that this caller creates.
    pub(crate) fn stored_name(&self, name: &str) -> String {
        self.context_prefix().unwrap_or_default() + name
    }

    /// The name under which this caller sees a context, if at all.
    pub(crate) fn visible_name<'a>(&self, stored: &'a str, owner: &str) -> Option<&'a str> {
        if !self.may_access(owner) {
            return None;
        }
        let Some(prefix) = self.context_prefix() else {
            return Some(stored);
        };
        let own = stored
            .strip_prefix(&prefix)
            .filter(|rest| !rest.starts_with('~'));
        own.or(self.has(Permission::AllUsers).then_some(stored))
    }

    /// The key under which a response to this caller may be cached.
    pub(crate) fn cache_key<'a>(&self, resource: &'a str) -> Cow<'a, str> {
        match self.name() {
            Some(name) if !self.has(Permission::AllUsers) => [name, "\n", resource].concat().into(),
            Some(name) => [name, "\n*", resource].concat().into(),
            None => resource.into(),
        }
    }
}
