//! Bearer tokens of an OpenID Connect provider.

use super::settings::{Grants, OidcSettings};
use super::signing_keys::{KeySet, SigningKeys};
use super::{Identity, Rejection};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{AlgorithmFamily, Header, Validation};
use reqwest::Client;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

/// Tolerated difference between our clock and the provider's, in seconds.
const CLOCK_SKEW: u64 = 30;

/// A user, and how long the token is valid.
pub(super) type Accepted = Result<(Arc<Identity>, Duration), Rejection>;

pub(super) struct Oidc {
    settings: OidcSettings,
    keys: SigningKeys,
}

impl Oidc {
    pub(super) fn new(settings: &OidcSettings, client: Client) -> Self {
        Self {
            keys: SigningKeys::new(client, &settings.issuer, None),
            settings: settings.clone(),
        }
    }

    /// Whether a token claims to come from this provider. It proves nothing.
    pub(super) fn is_named_by(&self, token: &str) -> bool {
        let claims = jsonwebtoken::dangerous::insecure_decode_claims::<Value>(token);
        claims.is_ok_and(|claims| claims["iss"] == self.settings.issuer)
    }

    pub(super) async fn verify(&self, token: &str, grants: &Grants) -> Accepted {
        let settings = &self.settings;
        let claims = Claims::verify(token, &self.keys, Some(&settings.issuer)).await?;
        if !claims.texts("aud").any(|name| name == settings.audience) {
            return Err(Rejection::Invalid("the token is for another audience"));
        }
        // At some providers, users can enter any address.
        if settings.user_claim == "email" && claims.0["email_verified"] == false {
            return Err(Rejection::Invalid("the token's email is not verified"));
        }
        let roles = claims.texts(&settings.roles_claim);
        claims.accept(&settings.user_claim, roles, grants, "oidc")
    }
}

/// The claims of a token with a valid signature, issuer and time. The audience is not checked yet.
pub(super) struct Claims(pub(super) Value);

impl Claims {
    /// Without an `issuer`, the provider's discovery document names it.
    pub(super) async fn verify(
        token: &str,
        keys: &SigningKeys,
        issuer: Option<&str>,
    ) -> Result<Self, Rejection> {
        // `alg: none` is not among the algorithms that the library reads.
        let header = jsonwebtoken::decode_header(token).ok();
        let header = header.filter(|header| header.alg.family() != AlgorithmFamily::Hmac);
        let header = header.ok_or(Rejection::Invalid("not a JWT signed with a public key"))?;
        let decode = |set: &KeySet| Self::decode(token, &header, set, issuer);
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
    ) -> Option<Result<Self, Rejection>> {
        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["exp", "iss"]);
        validation.set_issuer(&[issuer.unwrap_or(&set.issuer)]);
        validation.leeway = CLOCK_SKEW;
        validation.validate_nbf = true;
        validation.validate_aud = false;
        set.candidates(header).find_map(|key| {
            let error = match jsonwebtoken::decode(token, key, &validation) {
                Ok(data) => return Some(Ok(Self(data.claims))),
                Err(error) => error,
            };
            Some(Err(match error.kind() {
                ErrorKind::InvalidSignature => return None,
                ErrorKind::ExpiredSignature => Rejection::Expired,
                ErrorKind::ImmatureSignature => Rejection::Invalid("the token is not valid yet"),
                ErrorKind::InvalidIssuer => Rejection::Invalid("the token is of another issuer"),
                _ => Rejection::Invalid("the token is malformed, or lacks exp or iss"),
            }))
        })
    }

    /// A claim by its name, which may contain dots, or else by a path with dots.
    fn get(&self, name: &str) -> &Value {
        let nested = || name.split('.').fold(&self.0, |value, part| &value[part]);
        self.0.get(name).unwrap_or_else(nested)
    }

    /// The value of a claim that is a text or a list of texts.
    pub(super) fn texts<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        texts(self.get(name))
    }

    pub(super) fn accept<'a>(
        &self,
        user_claim: &str,
        roles: impl Iterator<Item = &'a str>,
        grants: &Grants,
        method: &str,
    ) -> Accepted {
        let user = self.get(user_claim).as_str();
        let user = user.ok_or(Rejection::Invalid(
            "the token lacks the claim that names the user",
        ))?;
        let identity = Identity::verified(user, grants.of(user, roles), method)?;
        let expires = self.0["exp"].as_u64().unwrap_or_default();
        let seconds = expires.saturating_sub(jsonwebtoken::get_current_timestamp());
        Ok((identity, Duration::from_secs(seconds)))
    }
}

pub(super) fn texts(value: &Value) -> impl Iterator<Item = &str> {
    let items = value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice);
    items.iter().filter_map(Value::as_str)
}
