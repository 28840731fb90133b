//! Where the vendors differ.

use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The console's client id, as in the book.
pub const CLIENT: &str = "CLIENT_ID";

/// A query or a form.
pub(super) struct Parameters(pub(super) BTreeMap<String, String>);

impl Parameters {
    pub(super) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub(super) fn has_scope(&self, wanted: &str) -> bool {
        self.get("scope").split(' ').any(|scope| scope == wanted)
    }
}

/// The vendor that a mock imitates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vendor {
    /// Microsoft Entra ID.
    Entra,
    /// Its endpoints of version 1.
    EntraV1,
    /// Okta's org authorization server.
    Okta,
    /// Google.
    Google,
    /// Auth0.
    Auth0,
    /// A user pool of Amazon Cognito.
    Cognito,
}

impl Vendor {
    pub(super) const fn heading(self) -> &'static str {
        match self {
            Self::Entra | Self::EntraV1 => "Entra ID",
            Self::Okta => "Okta",
            Self::Google => "Google",
            Self::Auth0 => "Auth0",
            Self::Cognito => "Cognito",
        }
    }

    pub(super) const fn issuer_path(self) -> &'static str {
        match self {
            Self::Entra => "/tenant/v2.0",
            Self::EntraV1 => "/tenant/",
            Self::Okta | Self::Google => "",
            Self::Auth0 => "/",
            Self::Cognito => "/pool",
        }
    }

    pub(super) const fn knows_offline_access(self) -> bool {
        !matches!(self, Self::Google | Self::Cognito)
    }

    pub(super) fn gives_refresh_token(self, login: &Parameters) -> bool {
        match self {
            Self::EntraV1 | Self::Cognito => true,
            Self::Google => {
                login.get("access_type") == "offline" && login.get("prompt") == "consent"
            }
            Self::Entra | Self::Okta | Self::Auth0 => login.has_scope("offline_access"),
        }
    }

    /// Otherwise a refresh returns no new refresh token.
    pub(super) const fn rotates(self) -> bool {
        !matches!(self, Self::Google | Self::Cognito)
    }

    /// The claims about the user in both tokens. Okta's groups are only in its UserInfo.
    pub(super) fn user(self, groups: usize) -> Value {
        match self {
            Self::Entra | Self::EntraV1 => {
                let mut user = json!({"oid": "alice", "roles": ["analysts"]});
                if groups > 200 {
                    user["_claim_names"] = json!({"groups": "src1"});
                } else {
                    user["groups"] = (0..groups).map(|group| format!("{group:036}")).collect();
                }
                user
            }
            Self::Okta => json!({"preferred_username": "alice"}),
            Self::Google => {
                json!({"azp": CLIENT, "email": "alice@example.org", "email_verified": true, "hd": "example.org"})
            }
            Self::Auth0 => json!({"https://example.org/roles": ["analysts"]}),
            Self::Cognito => json!({"cognito:groups": ["analysts"]}),
        }
    }

    /// The claims that address an access token. `None` if it is opaque.
    pub(super) fn access(self, issuer: &str, login: &Parameters) -> Option<Value> {
        match self {
            Self::Entra if login.has_scope("api://API_ID/use") => {
                Some(json!({"aud": "API_ID", "azp": CLIENT, "scp": "use"}))
            }
            Self::EntraV1 if !login.get("resource").is_empty() => {
                Some(json!({"aud": login.get("resource"), "appid": CLIENT}))
            }
            Self::Okta => Some(json!({"aud": issuer, "cid": CLIENT})),
            Self::Auth0 if !login.get("audience").is_empty() => Some(
                json!({"aud": [login.get("audience"), format!("{issuer}userinfo")], "azp": CLIENT}),
            ),
            Self::Cognito => Some(
                json!({"client_id": CLIENT, "token_use": "access", "username": "alice", "scope": login.get("scope")}),
            ),
            _ => None,
        }
    }

    /// The parameter that a logout requires, and the one with its return address.
    pub(super) const fn logout_parameters(self) -> [&'static str; 2] {
        match self {
            Self::Okta => ["id_token_hint", "post_logout_redirect_uri"],
            Self::Cognito => ["client_id", "logout_uri"],
            Self::Entra | Self::EntraV1 => ["post_logout_redirect_uri"; 2],
            _ => ["client_id", "post_logout_redirect_uri"],
        }
    }
}
