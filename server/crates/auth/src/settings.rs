//! Which logins a server accepts. Plain values: no file is read to make them.

use super::Permissions;
use super::identity::UserName;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, Default)]
pub struct LoginSettings {
    pub token_file: Option<PathBuf>,
    pub stored_tokens: Option<StoredTokenSettings>,
    pub shiro_file: Option<PathBuf>,
    pub keycloak: Option<KeycloakSettings>,
    pub oidc: Option<OidcSettings>,
    pub client_certificates: bool,
    pub spnego_keytab: Option<PathBuf>,
    pub spnego_ignores_case: bool,
    /// Authorities that are trusted for providers, besides the system's.
    pub ca_file: Option<PathBuf>,
    pub timeout: Duration,
    /// How long a provider's acceptance is reused.
    pub cache_ttl: Duration,
    pub signing_keys: KeyTimes,
    pub grants: Grants,
}

#[derive(Clone, Debug)]
pub struct StoredTokenSettings {
    /// A token file for a store that never had tokens.
    pub first_file: Option<PathBuf>,
    /// While the store is unavailable, its tokens work for this long.
    pub max_age: Duration,
}

/// How a provider's public keys are kept.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyTimes {
    pub refresh_interval: Duration,
    /// Keys that cannot be refreshed are used for this long.
    pub max_age: Duration,
}

impl LoginSettings {
    /// Whether callers must log in.
    pub const fn is_on(&self) -> bool {
        self.token_file.is_some()
            || self.stored_tokens.is_some()
            || self.shiro_file.is_some()
            || self.keycloak.is_some()
            || self.oidc.is_some()
            || self.client_certificates
            || self.spnego_keytab.is_some()
    }
}

#[derive(Clone, Debug)]
pub struct KeycloakSettings {
    /// `SERVER/realms/REALM`.
    pub realm_url: String,
    pub client: String,
    pub secret: Option<Secret>,
    pub secret_file: Option<PathBuf>,
}

#[derive(Clone, Debug)]
pub struct OidcSettings {
    pub issuer: String,
    pub audience: String,
    pub audience_claim: String,
    /// Each of these claims must have one of its values.
    pub required_claims: BTreeMap<String, Vec<String>>,
    pub user_claim: String,
    pub roles_claim: String,
    /// The `typ` that a token must have.
    pub token_type: Option<String>,
    /// The clients whose tokens are accepted; empty for all.
    pub clients: Vec<String>,
    pub requires_verified_email: bool,
    pub console: Option<SignOnSettings>,
}

#[derive(Clone, Debug)]
pub struct SignOnSettings {
    /// The console's origin.
    pub console: url::Url,
    pub client: String,
    pub secret_file: Option<PathBuf>,
    pub scopes: Vec<String>,
    /// How long a login lasts before the browser must visit the provider again.
    pub lifetime: Duration,
    pub claims_from: ClaimSource,
    /// Further parameters of the authorization request.
    pub parameters: BTreeMap<String, String>,
    /// In place of the provider's `end_session_endpoint` and its parameters.
    pub logout_url: Option<url::Url>,
}

/// What names the user and the roles of a single sign-on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimSource {
    AccessToken,
    IdToken,
    UserInfo,
}

/// Whether a provider's role that is named like a permission grants it, as in spark-jobserver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RoleNames {
    /// The operator has not decided, and is warned.
    #[default]
    GrantByDefault,
    Grant,
    GrantNothing,
}

/// The permissions that the configuration gives. They do not apply to tokens, which list their own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grants {
    pub roles: BTreeMap<String, Permissions>,
    pub users: BTreeMap<String, Permissions>,
    pub everyone: Permissions,
    /// The roles among the entries of each user, and among those of everyone.
    pub roles_of_users: BTreeMap<String, BTreeSet<String>>,
    pub roles_of_everyone: BTreeSet<String>,
    pub role_names: RoleNames,
}

impl Grants {
    /// What a role grants that the operator has written beside a user.
    pub(super) fn of_role(&self, role: &str) -> Permissions {
        let defined = self.roles.get(role).copied();
        defined.unwrap_or_else(|| Permissions::named(role))
    }

    /// The permissions of a user for whom a provider reports these roles.
    pub(super) fn of<'a>(
        &self,
        user: &UserName,
        roles: impl Iterator<Item = &'a str>,
    ) -> Permissions {
        let names_grant = self.role_names != RoleNames::GrantNothing;
        let roles = roles.filter(|role| names_grant || self.roles.contains_key(*role));
        let of_role = |role| self.of_role(role);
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
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}
