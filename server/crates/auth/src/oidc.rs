//! Bearer tokens of an OpenID Connect provider.

use super::settings::{Grants, KeyTimes, OidcSettings};
use super::signing_keys::{KeySet, SigningKeys};
use super::{Identity, Rejection, UserName};
use doyen_support::lock::lock;
use hashlink::LruCache;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{AlgorithmFamily, Header, Validation, get_current_timestamp};
use reqwest::Client;
use serde_json::Value;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Tolerated difference between our clock and the provider's, in seconds.
pub(super) const CLOCK_SKEW: u64 = 30;

/// The `typ` of tokens that have a client as their audience and log nobody in: in the header of
/// logout tokens and security events, and in Keycloak's claims.
const OTHER_TYPES: [&str; 5] = ["logout+jwt", "secevent+jwt", "Logout", "Refresh", "Offline"];
/// The claims that name the client: of OpenID Connect, RFC 9068, Entra ID and Okta.
const CLIENT_CLAIMS: [&str; 4] = ["azp", "client_id", "appid", "cid"];
/// Claims whose text is a list with spaces (RFC 8693, 4.2).
const SCOPE_CLAIMS: [&str; 2] = ["scope", "scp"];
const WARNED_USERS_MAX: usize = 1_000;
const ROLES_ELSEWHERE: &str = "the provider has left the groups out of the token, as Entra ID does \
    above 200; have it send app roles, or only the groups that are assigned to the application";

/// A user, and how long the token is valid.
pub(super) type TokenVerdict = Result<(Arc<Identity>, Duration), Rejection>;

pub(super) struct Oidc {
    pub(super) settings: OidcSettings,
    pub(super) keys: SigningKeys,
    /// The users whose missing roles are in the log.
    warned: Mutex<LruCache<String, ()>>,
}

impl Oidc {
    pub(super) fn new(settings: &OidcSettings, client: Client, times: KeyTimes) -> Self {
        Self {
            keys: SigningKeys::new(client, &settings.issuer, None, times),
            warned: Mutex::new(LruCache::new(WARNED_USERS_MAX)),
            settings: settings.clone(),
        }
    }

    /// Whether a token claims to come from this provider. It proves nothing.
    pub(super) fn is_named_by(&self, token: &str) -> bool {
        unverified_claims(token)["iss"] == self.settings.issuer
    }

    /// A token that has an `aud` must name this API there in any case (RFC 7519, 4.1.3).
    pub(super) fn is_audience_of(&self, claims: &Claims) -> bool {
        let is_in = |claim: &str| {
            claims
                .items(claim)
                .any(|name| name == self.settings.audience)
        };
        is_in(&self.settings.audience_claim) && (claims.get("aud").is_null() || is_in("aud"))
    }

    pub(super) async fn verify(&self, token: &str, grants: &Grants) -> TokenVerdict {
        let claims = Claims::verify(token, &self.keys, Some(&self.settings.issuer)).await?;
        self.check_for_api(&claims)?;
        self.accept(&claims, grants)
    }

    /// Whether a token with these claims is meant for this API.
    pub(super) fn check_for_api(&self, claims: &Claims) -> Result<(), Rejection> {
        let settings = &self.settings;
        if !self.is_audience_of(claims) {
            return Err(Rejection::Invalid("the token is for another audience"));
        }
        if settings
            .token_type
            .as_ref()
            .is_some_and(|wanted| !claims.has_type(wanted))
        {
            return Err(Rejection::Invalid(
                "the token's typ is not doyen.access.oidc.token-type",
            ));
        }
        let client = CLIENT_CLAIMS
            .iter()
            .find_map(|name| claims.get(name).as_str());
        let is_allowed_client = settings
            .clients
            .iter()
            .any(|name| Some(name.as_str()) == client);
        if !settings.clients.is_empty() && !is_allowed_client {
            return Err(Rejection::Invalid(
                "the token's client is not in doyen.access.oidc.clients",
            ));
        }
        Ok(())
    }

    /// The user of claims whose audience has been checked.
    pub(super) fn accept(&self, claims: &Claims, grants: &Grants) -> TokenVerdict {
        let settings = &self.settings;
        let mut required = settings.required_claims.iter();
        if !required.all(|(name, values)| values.iter().any(|value| claims.has(name, value))) {
            return Err(Rejection::Invalid(
                "the token does not meet doyen.access.oidc.required-claims",
            ));
        }
        if settings.user_claim == "email" {
            self.check_email(claims)?;
        }
        let roles = claims.items(&settings.roles_claim);
        let (identity, valid_for) = claims.accept(&settings.user_claim, roles, grants, "oidc")?;
        if claims.is_elsewhere(&settings.roles_claim) {
            let user = identity.name.as_str();
            if lock(&self.warned).insert(user.to_owned(), ()).is_none() {
                tracing::warn!(user, "{ROLES_ELSEWHERE}");
            }
            if identity.permissions.is_empty() {
                return Err(Rejection::Invalid(ROLES_ELSEWHERE));
            }
        }
        Ok((identity, valid_for))
    }

    /// At some providers, users can enter any address. Some send the claim as a text.
    fn check_email(&self, claims: &Claims) -> Result<(), Rejection> {
        match claims.get("email_verified") {
            Value::Bool(true) => Ok(()),
            Value::String(text) if text == "true" => Ok(()),
            Value::Null if !self.settings.requires_verified_email => Ok(()),
            Value::Null => Err(Rejection::Invalid(
                "the token lacks email_verified; see doyen.access.oidc.require-verified-email",
            )),
            _ => Err(Rejection::Invalid("the token's email is not verified")),
        }
    }
}

/// The claims of a token with a valid signature, issuer and time. The audience is not checked yet.
pub(super) struct Claims {
    pub(super) values: Value,
    header_type: Option<String>,
}

impl Claims {
    /// Without an `issuer`, the provider's discovery document names it.
    pub(super) async fn verify(
        token: &str,
        keys: &SigningKeys,
        issuer: Option<&str>,
    ) -> Result<Self, Rejection> {
        Self::verify_with_grace(token, keys, issuer, Duration::ZERO).await
    }

    /// The same for a token that may have expired up to `grace` ago.
    pub(super) async fn verify_with_grace(
        token: &str,
        keys: &SigningKeys,
        issuer: Option<&str>,
        grace: Duration,
    ) -> Result<Self, Rejection> {
        // `alg: none` is not among the algorithms that the library reads.
        let header = jsonwebtoken::decode_header(token).ok();
        let header = header.filter(|header| header.alg.family() != AlgorithmFamily::Hmac);
        let header = header.ok_or(Rejection::Invalid("not a JWT signed with a public key"))?;
        let decode = |set: &KeySet| Self::decode(token, &header, set, issuer, grace);
        if let Some(decoded) = keys.known().and_then(|set| decode(&set)) {
            return decoded;
        }
        let unsigned = Rejection::Invalid("the token is not signed by the provider");
        decode(&*keys.latest().await?).unwrap_or(Err(unsigned))
    }

    /// `None` if none of these keys made the signature.
    fn decode(
        token: &str,
        header: &Header,
        set: &KeySet,
        issuer: Option<&str>,
        grace: Duration,
    ) -> Option<Result<Self, Rejection>> {
        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["exp", "iss"]);
        validation.set_issuer(&[issuer.unwrap_or(&set.issuer)]);
        // The library subtracts it from the time.
        validation.leeway = (CLOCK_SKEW + grace.as_secs()).min(get_current_timestamp());
        validation.validate_nbf = true;
        validation.validate_aud = false;
        set.candidates(header).find_map(|key| {
            let error = match jsonwebtoken::decode(token, key, &validation) {
                Ok(data) => return Some(Self::of_login(data.claims, data.header.typ)),
                Err(error) => error,
            };
            Some(Err(match error.kind() {
                ErrorKind::InvalidSignature => return None,
                ErrorKind::ExpiredSignature => Rejection::Expired,
                ErrorKind::ImmatureSignature => Rejection::Invalid("the token is not valid yet"),
                ErrorKind::InvalidIssuer => Rejection::Invalid(
                    "the token is of another issuer; `doyen doctor` shows the provider's",
                ),
                _ => Rejection::Invalid("the token is malformed, or lacks exp or iss"),
            }))
        })
    }

    fn of_login(values: Value, header_type: Option<String>) -> Result<Self, Rejection> {
        let claims = Self {
            values,
            header_type,
        };
        // A logout token need not have a `typ`, but it has `events`.
        if OTHER_TYPES.iter().any(|name| claims.has_type(name)) || claims.get("events").is_object()
        {
            return Err(Rejection::Invalid("the token is not an access token"));
        }
        Ok(claims)
    }

    /// Looks in the header, where `application/` is optional (RFC 7515, 4.1.9), and in the claims.
    pub(super) fn has_type(&self, wanted: &str) -> bool {
        let short = |name: &str| {
            name.to_ascii_lowercase()
                .trim_start_matches("application/")
                .to_owned()
        };
        let mut types = self
            .header_type
            .as_deref()
            .into_iter()
            .chain(self.texts("typ"));
        types.any(|name| short(name) == short(wanted))
    }

    /// A claim by its name, which may contain dots, or else by a path with dots.
    fn get(&self, name: &str) -> &Value {
        let nested = || {
            name.split('.')
                .fold(&self.values, |value, part| &value[part])
        };
        self.values.get(name).unwrap_or_else(nested)
    }

    /// The value of a claim that is a text or a list of texts.
    pub(super) fn texts<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        texts(self.get(name))
    }

    /// The same, with scopes one by one.
    fn items<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        let is_scope = SCOPE_CLAIMS.contains(&name);
        self.texts(name)
            .flat_map(move |text| text.split(move |c| is_scope && c == ' '))
    }

    fn has(&self, name: &str, wanted: &str) -> bool {
        match self.get(name) {
            Value::Bool(value) => wanted.parse() == Ok(*value),
            Value::Number(value) => value.to_string() == wanted,
            _ => self.items(name).any(|value| value == wanted),
        }
    }

    /// Whether the token only points to this claim (Core, 5.6.2; `hasgroups` of Entra ID).
    fn is_elsewhere(&self, name: &str) -> bool {
        let has_pointer = !self.values["_claim_names"][name].is_null()
            || (name == "groups" && self.has("hasgroups", "true"));
        has_pointer && self.get(name).is_null()
    }

    pub(super) fn accept<'a>(
        &self,
        user_claim: &str,
        roles: impl Iterator<Item = &'a str>,
        grants: &Grants,
        method: &str,
    ) -> TokenVerdict {
        let user = self.get(user_claim).as_str();
        let user = user.ok_or(Rejection::Invalid(
            "the token lacks the claim that names the user",
        ))?;
        let user = UserName::exact(user);
        let reported: Vec<&str> = roles.collect();
        let permissions = grants.of(&user, reported.iter().copied());
        let roles = grants.roles_of(&user, reported.into_iter());
        let identity = Identity::verified(user, permissions, roles, method)?;
        Ok((identity, self.valid_for()))
    }

    pub(super) fn valid_for(&self) -> Duration {
        let expires = self.values["exp"].as_u64().unwrap_or_default();
        Duration::from_secs(expires.saturating_sub(get_current_timestamp()))
    }
}

/// Null for a token that is no JWT.
pub(super) fn unverified_claims(token: &str) -> Value {
    jsonwebtoken::dangerous::insecure_decode_claims(token).unwrap_or_default()
}

pub(super) fn texts(value: &Value) -> impl Iterator<Item = &str> {
    let items = value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice);
    items.iter().filter_map(Value::as_str)
}
