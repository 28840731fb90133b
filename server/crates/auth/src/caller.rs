//! Who sent a request, and whose objects they may use.

use super::{ANONYMOUS, Identity, Permission, Permissions, UserName};
use doyen_core::records::grants::{Grantee, Principal, Right};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::sync::Arc;

/// The sender of a request. Cheap to clone. The default is the caller of a server without authentication.
#[derive(Clone, Debug, Default)]
pub struct Caller {
    pub identity: Option<Arc<Identity>>,
    /// `use-as-proxy-user`: contexts run as their creator, and each user has a namespace of contexts.
    pub is_proxied: bool,
}

/// What decides a caller's right to one context's UI. It goes into URLs, so it is short.
#[derive(Serialize, Deserialize)]
pub struct Excerpt {
    user: Option<String>,
    role: Option<String>,
    /// Whether the name ignores case, `is_proxied`, `all-users` and `jobs:delete`.
    flags: [bool; 4],
}

impl Excerpt {
    pub fn caller(&self) -> Caller {
        let [ignores_case, is_proxied, all_users, kills] = self.flags;
        let permissions = [
            Some(Permission::ContextsRead),
            all_users.then_some(Permission::AllUsers),
            kills.then_some(Permission::JobsDelete),
        ];
        let permissions = permissions.into_iter().flatten();
        let identity = self.user.as_ref().map(|user| Identity {
            name: match ignores_case {
                true => UserName::in_any_case(user.clone(), user),
                false => UserName::exact(user),
            },
            permissions: permissions
                .map(|it| Permissions::named(it.name()))
                .collect(),
            roles: self.role.iter().cloned().collect(),
            method: "spark-ui".to_owned(),
            ticket: None,
        });
        Caller {
            identity: identity.map(Arc::new),
            is_proxied,
        }
    }
}

/// The caller lacks this permission.
#[derive(Debug)]
pub struct Forbidden(pub Permission);

impl Caller {
    #[cfg(any(test, feature = "testing"))]
    pub fn with(name: &str, permissions: Permissions) -> Self {
        let identity = Identity {
            name: UserName::exact(name),
            permissions,
            roles: std::collections::BTreeSet::new(),
            method: String::new(),
            ticket: None,
        };
        Self {
            identity: Some(Arc::new(identity)),
            is_proxied: false,
        }
    }

    /// The user's name; `None` on a server without authentication.
    pub fn name(&self) -> Option<&str> {
        self.user().map(UserName::as_str)
    }

    /// Of a caller who has `contexts:read`, with one of their roles.
    pub fn excerpt(&self, role: Option<&str>) -> Excerpt {
        Excerpt {
            user: self.name().map(str::to_owned),
            role: role.map(str::to_owned),
            flags: [
                self.user().is_some_and(UserName::ignores_case),
                self.is_proxied,
                self.has(Permission::AllUsers),
                self.has(Permission::JobsDelete),
            ],
        }
    }

    /// After a Kerberos login, the token by which the client authenticates this server.
    pub fn negotiate_reply(&self) -> Option<&[u8]> {
        let ticket = self.identity.as_ref()?.ticket.as_ref()?;
        Some(ticket.reply.as_slice()).filter(|reply| !reply.is_empty())
    }

    fn user(&self) -> Option<&UserName> {
        self.identity.as_ref().map(|identity| &identity.name)
    }

    /// The roles and groups of the login, in order; none without authentication.
    pub fn roles(&self) -> impl Iterator<Item = &str> + Clone {
        let roles = self.identity.iter().flat_map(|identity| &identity.roles);
        roles.map(String::as_str)
    }

    /// Whether a recorded owner is this caller. Without authentication, all callers are one.
    pub fn is(&self, owner: &str) -> bool {
        self.user()
            .map_or(owner == ANONYMOUS, |user| user.matches(owner))
    }

    /// Whether this caller may read the secrets in the configuration of this owner's job.
    pub fn sees_secrets_of(&self, owner: &str) -> bool {
        self.identity.is_none() || self.is(owner)
    }

    /// The name that idempotency keys belong to. It is spelled as in release 0.2, so that a retry
    /// finds its job during an upgrade.
    pub fn key_owner(&self) -> &str {
        self.user().map_or(ANONYMOUS, UserName::as_typed)
    }

    /// The name to record as the owner of what this caller creates.
    pub fn owner(&self) -> &str {
        self.name().unwrap_or(ANONYMOUS)
    }

    pub fn has(&self, permission: Permission) -> bool {
        let identity = self.identity.as_ref();
        identity.is_none_or(|identity| identity.permissions.has(permission))
    }

    /// Whether this caller has all that `*`, a group or the name of a permission grants.
    pub fn has_all(&self, name: &str) -> bool {
        let identity = self.identity.as_ref();
        identity.is_none_or(|identity| identity.permissions.includes(Permissions::named(name)))
    }

    pub fn require(&self, permission: Permission) -> Result<(), Forbidden> {
        self.has(permission)
            .then_some(())
            .ok_or(Forbidden(permission))
    }

    /// Whether this caller may see and change an object that has this owner.
    ///
    /// What was created without a login is shared. With proxy users it is not: a job in such a
    /// context would run as the server's user.
    pub fn may_access(&self, owner: &str) -> bool {
        self.has(Permission::AllUsers) || self.is(owner) || (owner == ANONYMOUS && !self.is_proxied)
    }

    /// The right that this caller has without a grant to a context or data file of this owner.
    ///
    /// What was created without a login belongs to the site. Other users' jobs depend on it, so
    /// only an administrator may stop or delete it.
    pub fn right_to(&self, owner: &Grantee) -> Option<Right> {
        if self.has(Permission::AllUsers) || owner.includes(self) {
            return Some(Right::Own);
        }
        matches!(owner, Grantee::User(user) if self.may_access(user)).then_some(Right::Use)
    }

    /// The user that this caller's contexts must run as.
    pub fn proxy_user(&self) -> Option<&str> {
        self.name().filter(|_| self.is_proxied)
    }

    /// What the stored names of this caller's contexts begin with. Doubling `~` keeps the
    /// namespaces of `a` and `a~b` apart.
    pub fn context_prefix(&self) -> Option<String> {
        self.proxy_user().map(prefix_of)
    }

    /// Whether contexts of this caller may be stored under another spelling of the prefix.
    pub fn has_several_prefixes(&self) -> bool {
        self.is_proxied && self.user().is_some_and(UserName::ignores_case)
    }

    /// The stored name under the spelling that the caller typed, if that is another.
    pub fn typed_stored_name(&self, name: &str) -> Option<String> {
        let typed = self.user()?.as_typed();
        (typed != self.proxy_user()?).then(|| prefix_of(typed) + name)
    }

    /// The rest of a stored name that is in this caller's namespace.
    pub fn own_name<'a>(&self, stored: &'a str) -> Option<&'a str> {
        let prefix = self.context_prefix()?;
        let (end, _) = stored.char_indices().nth(prefix.chars().count())?;
        let (found, rest) = stored.split_at(end);
        let user = found.strip_suffix('~')?.replace("~~", "~");
        (self.is(&user) && !rest.starts_with('~')).then_some(rest)
    }

    /// The stored name of a context that this caller creates.
    pub fn stored_name(&self, name: &str) -> String {
        self.context_prefix().unwrap_or_default() + name
    }

    /// The name under which this caller sees a context, if at all.
    pub fn visible_name<'a>(
        &self,
        stored: &'a str,
        creator: &str,
        owner: &Grantee,
    ) -> Option<&'a str> {
        self.right_to(owner)?;
        if !self.is_proxied {
            return Some(stored);
        }
        let own = self.own_name(stored);
        // The new owner's context stays in its creator's namespace.
        let is_transferred = other_creator(creator, owner).is_some();
        own.or((is_transferred || self.has(Permission::AllUsers)).then_some(stored))
    }

    /// The key under which a response to this caller may be cached.
    pub fn cache_key<'a>(&self, resource: &'a str) -> Cow<'a, str> {
        let Some(user) = self.user() else {
            return resource.into();
        };
        let all_users = if self.has(Permission::AllUsers) {
            "*"
        } else {
            ""
        };
        let any_case = if user.ignores_case() { "~" } else { "" };
        let roles = self.roles().flat_map(|role| ["\n", role]);
        let parts = [user.as_typed(), "\n", all_users, any_case, resource];
        Cow::Owned(parts.into_iter().chain(roles).collect())
    }
}

impl Principal for Caller {
    fn user_name(&self) -> &str {
        self.owner()
    }

    fn is_user(&self, user: &str) -> bool {
        self.is(user)
    }

    fn has_role(&self, role: &str) -> bool {
        self.roles().any(|own| own == role)
    }

    fn is_administrator(&self) -> bool {
        self.has(Permission::AllUsers)
    }
}

fn prefix_of(user: &str) -> String {
    user.replace('~', "~~") + "~"
}

/// The creator, if that is not the owner. The object counts for the creator's quota.
pub fn other_creator<'a>(creator: &'a str, owner: &Grantee) -> Option<&'a str> {
    (!matches!(owner, Grantee::User(user) if user == creator)).then_some(creator)
}
