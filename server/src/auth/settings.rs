//! Which logins a server accepts. Plain values: no file is read to make them.

use super::Permissions;
use super::identity::UserName;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, Default)]
pub(crate) struct LoginSettings {
    pub(crate) token_file: Option<PathBuf>,
    pub(crate) shiro_file: Option<PathBuf>,
    pub(crate) keycloak: Option<KeycloakSettings>,
    pub(crate) oidc: Option<OidcSettings>,
    pub(crate) client_certificates: bool,
    /// Authorities that are trusted for providers, besides the system's.
    pub(crate) ca_file: Option<PathBuf>,
    pub(crate) timeout: Duration,
    /// How long a provider's acceptance is reused.
    pub(crate) cache_ttl: Duration,
    pub(crate) grants: Grants,
}

impl LoginSettings {
    /// Whether callers must log in.
    pub(crate) const fn is_on(&self) -> bool {
        self.token_file.is_some()
            || self.shiro_file.is_some()
            || self.keycloak.is_some()
            || self.oidc.is_some()
            || self.client_certificates
    }
}

#[derive(Clone, Debug)]
pub(crate) struct KeycloakSettings {
    /// `SERVER/realms/REALM`.
    pub(crate) realm_url: String,
    pub(crate) client: String,
    pub(crate) secret: Option<Secret>,
    pub(crate) secret_file: Option<PathBuf>,
}

#[derive(Clone, Debug)]
pub(crate) struct OidcSettings {
    pub(crate) issuer: String,
    pub(crate) audience: String,
    pub(crate) user_claim: String,
    pub(crate) roles_claim: String,
    /// The `typ` that a token must have.
    pub(crate) token_type: Option<String>,
    /// The clients whose tokens are accepted; empty for all.
    pub(crate) clients: Vec<String>,
    pub(crate) requires_verified_email: bool,
}

/// The permissions that the configuration gives. They do not apply to tokens, which list their own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Grants {
    pub(crate) roles: BTreeMap<String, Permissions>,
    pub(crate) users: BTreeMap<String, Permissions>,
    pub(crate) everyone: Permissions,
    /// The roles among the entries of each user, and among those of everyone.
    pub(crate) roles_of_users: BTreeMap<String, BTreeSet<String>>,
    pub(crate) roles_of_everyone: BTreeSet<String>,
}

impl Grants {
    /// As in spark-jobserver, a role that is named like a permission grants it.
    pub(super) fn of<'a>(
        &self,
        user: &UserName,
        roles: impl Iterator<Item = &'a str>,
    ) -> Permissions {
        let of_role = |role| match self.roles.get(role) {
            Some(defined) => *defined,
            None => Permissions::named(role),
        };
        let own = user.entries(&self.users).copied().collect();
        roles.map(of_role).chain([own, self.everyone]).collect()
    }

    /// The roles that a provider reports, with those that the configuration gives.
    pub(super) fn roles_of<'a>(
        &self,
        user: &UserName,
        reported: impl Iterator<Item = &'a str>,
    ) -> BTreeSet<String> {
        let own = user.entries(&self.roles_of_users).flatten();
        let configured = own.chain(&self.roles_of_everyone).cloned();
        reported.map(str::to_owned).chain(configured).collect()
    }
}

/// A password that `Debug` does not show.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Secret(pub(crate) String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}
