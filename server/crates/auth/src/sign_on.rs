//! Single sign-on: OpenID Connect's authorization code flow with PKCE, and its logout.
//!
//! It yields the provider's tokens, which are checked again when they are used. So whoever learns
//! the cluster's secret still cannot make a login. "Core" is OpenID Connect Core 1.0.
//!
//! Doyen is not certified. This is how it follows the specifications:
//!
//! | clause | here |
//! | --- | --- |
//! | Discovery 4.3 | Deviates: another `issuer` in the document fails `doctor` and is a warning in `/readyz`, but the document is used. Tokens must have the configured one. |
//! | Core 2, 3.1.3.7 | Requires `iss`, `sub`, `aud`, `exp`, `iat`, `nonce` and a public-key signature. Unknown audiences pass only if `azp` is the client. Checks `auth_time` for the parameter `max_age`; `acr` is left to `required-claims`. No encrypted tokens. |
//! | Core 3.1.2.7, RFC 9207 | Checks `state`, and `iss` if it is sent. |
//! | Core 3.1.3.8 | Does not check the optional `at_hash`. |
//! | Core 5.3.2, 5.6.2 | UserInfo must be JSON with the ID token's `sub`. Distributed claims are not fetched. |
//! | Core 9 | `client_secret_basic`, or `client_secret_post` if the provider lists only that, or a public client. |
//! | Core 10.1.1 | An unknown key causes a fetch, at most one a second. |
//! | Core 11 | Where `offline_access` needs it, the operator sets `console.parameters.prompt = consent`. |
//! | Core 12.2 | A renewed ID token is checked again, and must have the stored one's `sub`. Where the access token gives the user, an invalid one is dropped. Without a new one, the old one goes on after its expiry for as long as UserInfo confirms the access token. |
//! | RP-Initiated Logout | Sends `client_id`, and an `id_token_hint` that is not too long. No front-channel or back-channel logout. |
//!
//! With `claims-from = access-token`, an access token that is no JWT of the issuer is replaced by
//! the ID token, which must pass the API's checks. With the other values, `audience`, `clients` and
//! `token-type` concern only the API. UserInfo is fetched again after `cache-ttl`.

use crate::oidc::{CLOCK_SKEW, Claims, Oidc, TokenVerdict, unverified_claims};
use crate::settings::{ClaimSource, Grants, SignOnSettings};
use crate::token_endpoint::{self, Client, Grant, IssuedTokens, TokenEndpoint, id_token};
use crate::{Rejection, outbound};
use doyen_support::text::cut;
use oauth2::{CsrfToken, PkceCodeChallenge, PkceCodeVerifier, RefreshToken, Scope, TokenResponse};
use reqwest::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use url::Url;

pub const CALLBACK_PATH: &str = "/console/login/callback";
pub const LOGGED_OUT_PATH: &str = "/console/logged-out";
/// Web servers commonly refuse an address of more than 8 KB.
const HINT_BYTES_MAX: usize = 7_500;
/// Tokens up to this size fit in a cookie that nginx accepts by default.
const SMALL_TOKENS_BYTES_MAX: usize = 2_200;
const ANOTHER_LOGIN: Rejection = Rejection::Invalid("the ID token belongs to another login");

/// The secrets of a login that has begun.
#[derive(Serialize, Deserialize)]
pub struct Challenge {
    pub state: String,
    nonce: String,
    verifier: PkceCodeVerifier,
}

/// No `Debug`: it holds secrets.
#[derive(Clone, Serialize, Deserialize)]
pub struct Tokens {
    /// The access token. With [`ClaimSource::AccessToken`], the ID token replaces an opaque one.
    pub(crate) bearer: String,
    refresh: Option<RefreshToken>,
    /// Release 0.4.0 does not keep it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<String>,
    /// The ID token names the user, but the last renewal has brought only an access token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_old_id: bool,
}

impl Tokens {
    /// `None` if they have no refresh token.
    pub fn without_refresh(&self) -> Option<Self> {
        let mut rest = self.clone();
        rest.refresh.take().map(|_| rest)
    }

    /// The refresh tokens are not compared.
    pub fn differ_from(&self, other: &Self) -> bool {
        self.bearer != other.bearer || self.id != other.id
    }
}

pub struct SignOn {
    pub settings: SignOnSettings,
    endpoint: TokenEndpoint,
    provider: Arc<Oidc>,
    http: reqwest::Client,
}

impl SignOn {
    pub(crate) fn open(
        settings: &SignOnSettings,
        provider: Arc<Oidc>,
        http: reqwest::Client,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            endpoint: TokenEndpoint::open(settings, http.clone())?,
            settings: settings.clone(),
            provider,
            http,
        })
    }

    /// A page of the console.
    pub fn url(&self, path: &str) -> Url {
        let mut url = self.settings.console.clone();
        url.set_path(path);
        url
    }

    /// Where the browser logs in.
    pub async fn begin(&self) -> Result<(Url, Challenge), Rejection> {
        let client = self.client().await?;
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let nonce = CsrfToken::new_random().into_secret();
        let (mut url, state) = client
            .authorize_url(CsrfToken::new_random)
            .add_scopes(self.settings.scopes.iter().cloned().map(Scope::new))
            .add_extra_param("nonce", &nonce)
            .set_pkce_challenge(challenge)
            .url();
        url.query_pairs_mut()
            .extend_pairs(&self.settings.parameters);
        let state = state.into_secret();
        Ok((
            url,
            Challenge {
                state,
                nonce,
                verifier,
            },
        ))
    }

    /// `issuer` is the parameter `iss` of the provider's redirect (RFC 9207).
    pub async fn finish(
        &self,
        challenge: Challenge,
        code: &str,
        issuer: Option<&str>,
    ) -> Result<Tokens, Rejection> {
        if issuer.is_some_and(|issuer| issuer != self.provider.settings.issuer) {
            return Err(Rejection::Invalid(
                "the response is of another issuer; `doyen doctor` shows the provider's",
            ));
        }
        let granted = self.exchange(Grant::Code(code, challenge.verifier)).await?;
        let claims = self.id_claims(id_token(&granted)?, Duration::ZERO).await?;
        if claims.values["nonce"] != challenge.nonce {
            return Err(ANOTHER_LOGIN);
        }
        self.check_age(&claims)?;
        let tokens = self.tokens(&granted);
        if self.uses_access_token()
            && !self
                .provider
                .is_audience_of(&self.claims(&tokens.bearer).await?)
        {
            return Err(Rejection::Invalid(
                "the token is for another audience; have the provider issue access tokens for \
                 doyen.access.oidc.audience, or set doyen.access.oidc.console.claims-from = id-token",
            ));
        }
        Ok(tokens)
    }

    /// Even a failure can replace the refresh token: a provider revokes the login if it gets a used one.
    pub async fn renew(&self, tokens: &mut Tokens) -> Result<(), Rejection> {
        let mut new = self.tokens(&self.refresh(tokens).await?);
        new.refresh = new.refresh.or_else(|| tokens.refresh.take());
        tokens.refresh.clone_from(&new.refresh);
        *tokens = self.checked(new, tokens).await?;
        Ok(())
    }

    /// Core, 12.2: a new ID token is optional, and must be of the same user.
    async fn checked(&self, mut new: Tokens, old: &Tokens) -> Result<Tokens, Rejection> {
        if let Some(token) = &new.id {
            let before = old.id.as_deref().map(unverified_claims);
            match self.id_claims(token, Duration::ZERO).await {
                Ok(claims)
                    if before.is_some_and(|before| before["sub"] != claims.values["sub"]) =>
                {
                    return Err(ANOTHER_LOGIN);
                }
                Ok(_) => {}
                // Only a logout would use it. Entra ID's v1 does not sign this one.
                Err(_) if self.uses_access_token() && *token != new.bearer => new.id = None,
                Err(why) => return Err(why),
            }
        }
        new.id = new.id.or_else(|| old.id.clone());
        if new.has_old_id {
            // A cookie has the ID token only once.
            new.id.get_or_insert_with(|| old.bearer.clone());
        }
        Ok(new)
    }

    /// Where the browser ends its session at the provider, if that offers it.
    pub async fn logout_url(&self, tokens: Option<&Tokens>) -> Result<Option<Url>, Rejection> {
        if let Some(url) = &self.settings.logout_url {
            return Ok(Some(url.clone()));
        }
        let keys = self.provider.keys.current().await?;
        let Ok(mut url) = keys.endpoint("end_session_endpoint") else {
            return Ok(None);
        };
        let hint = match tokens {
            Some(tokens) if tokens.id.is_none() => {
                let mut new = tokens.clone();
                self.renew(&mut new).await.ok().and(new.id)
            }
            Some(tokens) => tokens.id.clone(),
            None => None,
        };
        let hint = hint.filter(|hint| hint.len() <= HINT_BYTES_MAX);
        url.query_pairs_mut()
            .append_pair("client_id", &self.settings.client)
            .append_pair(
                "post_logout_redirect_uri",
                self.url(LOGGED_OUT_PATH).as_str(),
            )
            .extend_pairs(hint.map(|hint| ("id_token_hint", hint)));
        Ok(Some(url))
    }

    /// The tokens for a cookie. Only a logout may need the ID token, and a refresh gives it one.
    pub fn essential(&self, tokens: &Tokens) -> Tokens {
        let mut tokens = tokens.clone();
        tokens.id.take_if(|id| {
            let is_large = tokens.bearer.len() + id.len() > SMALL_TOKENS_BYTES_MAX;
            self.uses_access_token() && !tokens.has_old_id && (tokens.refresh.is_some() || is_large)
        });
        tokens
    }

    pub(crate) fn uses_access_token(&self) -> bool {
        self.settings.claims_from == ClaimSource::AccessToken
    }

    /// The user of an ID token. No bearer token of a request gets here.
    pub(crate) async fn verify(&self, id: &str, tokens: &Tokens, grants: &Grants) -> TokenVerdict {
        let grace = match tokens.has_old_id {
            true => self.settings.lifetime,
            false => Duration::ZERO,
        };
        let mut claims = self.id_claims(id, grace).await?;
        if self.uses_access_token() {
            self.provider.check_for_api(&claims)?;
        }
        if tokens.has_old_id && claims.valid_for().is_zero() {
            self.confirm(&mut claims.values, &tokens.bearer).await?;
            let (identity, _) = self.provider.accept(&claims, grants)?;
            return Ok((identity, grace));
        }
        if self.settings.claims_from == ClaimSource::UserInfo {
            add_user_info(&mut claims.values, &self.user_info(&tokens.bearer).await?)?;
        }
        self.provider.accept(&claims, grants)
    }

    /// An expired ID token proves no login, so the provider must accept the access token as that of
    /// the same user. What it says of the user now replaces the old claims.
    async fn confirm(&self, claims: &mut Value, access: &str) -> Result<(), Rejection> {
        let keys = self.provider.keys.current().await?;
        if keys.endpoint("userinfo_endpoint").is_err() {
            return Err(Rejection::Invalid(
                "the provider renews no ID token, and has no userinfo_endpoint to confirm the old one",
            ));
        }
        let mut info = self.user_info(access).await?;
        if let (Some(old), Some(new)) = (claims.as_object_mut(), info.as_object_mut()) {
            if self.settings.claims_from != ClaimSource::UserInfo {
                new.retain(|name, _| old.contains_key(name));
            }
            if new.contains_key("email") && new.get("email") != old.get("email") {
                old.remove("email_verified");
            }
            old.retain(|name, _| name == "sub" || !new.contains_key(name));
        }
        add_user_info(claims, &info)
    }

    /// Sends a code that was never issued. A provider that knows the client refuses only the code.
    pub(crate) async fn check_client(&self) -> Result<(), Rejection> {
        let (_, verifier) = PkceCodeChallenge::new_random_sha256();
        match self.exchange(Grant::Code("doyen-doctor", verifier)).await {
            Ok(_) | Err(Rejection::InvalidTicket(_)) => Ok(()),
            Err(why) => Err(why),
        }
    }

    async fn claims(&self, token: &str) -> Result<Claims, Rejection> {
        Claims::verify(
            token,
            &self.provider.keys,
            Some(&self.provider.settings.issuer),
        )
        .await
    }

    /// Core, 2 and 3.1.3.7, except for what holds only at the login.
    async fn id_claims(&self, token: &str, grace: Duration) -> Result<Claims, Rejection> {
        let issuer = Some(self.provider.settings.issuer.as_str());
        let claims = Claims::verify_with_grace(token, &self.provider.keys, issuer, grace).await?;
        let is_ours = |client: &str| client == self.settings.client;
        let is_trusted = |name: &str| is_ours(name) || name == self.provider.settings.audience;
        let is_issued_to_us = match &claims.values["azp"] {
            Value::Null => claims.texts("aud").all(is_trusted),
            party => party.as_str().is_some_and(is_ours),
        };
        if !claims.texts("aud").any(is_ours) || !is_issued_to_us || claims.has_type("at+jwt") {
            return Err(ANOTHER_LOGIN);
        }
        if !claims.values["sub"].is_string() || !claims.values["iat"].is_number() {
            return Err(Rejection::Invalid("the ID token lacks sub or iat"));
        }
        Ok(claims)
    }

    /// A user can take `max_age` out of the provider's address.
    fn check_age(&self, claims: &Claims) -> Result<(), Rejection> {
        let Some(seconds) = self.settings.parameters.get("max_age") else {
            return Ok(());
        };
        let authenticated = claims.values["auth_time"].as_u64().unwrap_or_default();
        let age = jsonwebtoken::get_current_timestamp().saturating_sub(authenticated);
        match age.saturating_sub(CLOCK_SKEW) <= seconds.parse::<u64>().unwrap_or_default() {
            true => Ok(()),
            false => Err(Rejection::Invalid(
                "the ID token's auth_time does not meet max_age",
            )),
        }
    }

    async fn user_info(&self, access: &str) -> Result<Value, Rejection> {
        let url = self
            .provider
            .keys
            .current()
            .await?
            .endpoint("userinfo_endpoint")?;
        match outbound::send(self.http.get(url.clone()).bearer_auth(access)).await? {
            (StatusCode::OK, body) if body.is_object() => Ok(body),
            (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _) => Err(Rejection::Invalid(
                "the provider's userinfo_endpoint refuses the access token",
            )),
            (status, _) => Err(Rejection::Unavailable(format!(
                "{url} answered {status}; expected 200 with a JSON object"
            ))),
        }
    }

    async fn refresh(&self, tokens: &Tokens) -> Result<IssuedTokens, Rejection> {
        let token = tokens.refresh.as_ref().ok_or(Rejection::Expired)?;
        self.exchange(Grant::Refresh(token)).await
    }

    async fn exchange(&self, grant: Grant<'_>) -> Result<IssuedTokens, Rejection> {
        let client = self.client().await?;
        Box::pin(self.endpoint.exchange(client, grant)).await
    }

    fn tokens(&self, granted: &IssuedTokens) -> Tokens {
        let access = granted.access_token().secret().as_str();
        let id = id_token(granted).ok();
        let names_user = self.uses_access_token() && self.provider.is_named_by(access);
        let replacement = id.filter(|_| self.uses_access_token() && !names_user);
        Tokens {
            bearer: replacement.unwrap_or(access).to_owned(),
            refresh: granted.refresh_token().cloned(),
            id: id.map(str::to_owned),
            has_old_id: id.is_none() && !names_user,
        }
    }

    async fn client(&self) -> Result<Client, Rejection> {
        let keys = self.provider.keys.current().await?;
        token_endpoint::client(&keys, &self.settings.client, self.url(CALLBACK_PATH))
    }
}

/// Core, 5.3.2. What the ID token says stays.
fn add_user_info(claims: &mut Value, info: &Value) -> Result<(), Rejection> {
    if info["sub"] != claims["sub"] {
        return Err(Rejection::Invalid(
            "the provider's UserInfo is of another user",
        ));
    }
    let has_other_email = !claims["email"].is_null() && claims["email"] != info["email"];
    for (name, value) in info.as_object().into_iter().flatten() {
        if claims[name].is_null() && !(has_other_email && name == "email_verified") {
            claims[name] = value.clone();
        }
    }
    Ok(())
}

/// A provider's `error` and `error_description` in one line.
pub fn describe_error(code: &str, description: Option<&str>) -> String {
    let mut text = format!("the provider answered {}", cut(code, 60));
    text.extend(description.map(|description| format!(" ({})", cut(description, 400))));
    text.replace(char::is_control, " ")
}
