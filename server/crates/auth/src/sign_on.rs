//! Single sign-on: OpenID Connect's authorization code flow with PKCE, and its logout.
//!
//! It yields the provider's token, which is then checked like any bearer token. So whoever learns
//! the cluster's secret still cannot make a login.

use crate::oidc::{Claims, Oidc};
use crate::settings::SignOnSettings;
use crate::{Rejection, outbound};
use oauth2::basic::{
    BasicErrorResponse, BasicErrorResponseType, BasicRevocationErrorResponse,
    BasicTokenIntrospectionResponse, BasicTokenType,
};
use oauth2::{
    AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointNotSet, EndpointSet,
    ExtraTokenFields, HttpRequest, HttpResponse, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl,
    RefreshToken, RequestTokenError, Scope, StandardRevocableToken, StandardTokenResponse,
    TokenResponse, TokenUrl,
};
use serde::{Deserialize, Serialize};
use std::io;
use std::sync::Arc;
use url::Url;

pub const CALLBACK_PATH: &str = "/console/login/callback";
pub const LOGGED_OUT_PATH: &str = "/console/logged-out";

#[derive(Debug, Serialize, Deserialize)]
struct IdToken {
    id_token: Option<oauth2::AccessToken>,
}

impl ExtraTokenFields for IdToken {}

type Granted = StandardTokenResponse<IdToken, BasicTokenType>;
type Client = oauth2::Client<
    BasicErrorResponse,
    Granted,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointSet,
>;

/// The secrets of a login that has begun.
#[derive(Serialize, Deserialize)]
pub struct Challenge {
    pub state: String,
    nonce: String,
    verifier: PkceCodeVerifier,
}

/// No `Debug`: it holds secrets.
#[derive(Serialize, Deserialize)]
pub struct Tokens {
    /// The access token, or the ID token where that is opaque.
    pub bearer: String,
    refresh: Option<RefreshToken>,
}

pub struct SignOn {
    pub settings: SignOnSettings,
    secret: Option<ClientSecret>,
    provider: Arc<Oidc>,
    http: reqwest::Client,
}

impl SignOn {
    pub(crate) fn open(
        settings: &SignOnSettings,
        provider: Arc<Oidc>,
        http: reqwest::Client,
    ) -> anyhow::Result<Self> {
        let secret = settings.secret_file.as_deref().map(outbound::read_secret);
        Ok(Self {
            secret: secret.transpose()?.map(ClientSecret::new),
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
        let (url, state) = client
            .authorize_url(CsrfToken::new_random)
            .add_scopes(self.settings.scopes.iter().cloned().map(Scope::new))
            .add_extra_param("nonce", &nonce)
            .set_pkce_challenge(challenge)
            .url();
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

    pub async fn finish(&self, challenge: Challenge, code: &str) -> Result<Tokens, Rejection> {
        let client = self.client().await?;
        let request = client.exchange_code(AuthorizationCode::new(code.to_owned()));
        let request = request.set_pkce_verifier(challenge.verifier);
        let http = |request| send(self.http.clone(), request);
        let granted = request.request_async(&http).await.map_err(rejection)?;
        let Oidc { keys, settings } = &*self.provider;
        let claims = Claims::verify(id_token(&granted)?, keys, Some(&settings.issuer)).await?;
        let is_ours = |client: &str| client == self.settings.client;
        if !claims.texts("aud").any(is_ours)
            || !claims.texts("azp").all(is_ours)
            || claims.values["nonce"] != challenge.nonce
        {
            return Err(Rejection::Invalid("the ID token belongs to another login"));
        }
        self.tokens(&granted)
    }

    pub async fn renew(&self, old: &Tokens) -> Result<Tokens, Rejection> {
        let mut new = self.tokens(&self.refresh(old).await?)?;
        new.refresh = new.refresh.or_else(|| old.refresh.clone());
        Ok(new)
    }

    /// Where the browser ends its session at the provider, if that offers it.
    pub async fn logout_url(&self, tokens: Option<&Tokens>) -> Result<Option<Url>, Rejection> {
        let keys = self.provider.keys.current().await?;
        let Some(mut url) = keys.endpoint("end_session_endpoint") else {
            return Ok(None);
        };
        url.query_pairs_mut()
            .append_pair("client_id", &self.settings.client)
            .append_pair(
                "post_logout_redirect_uri",
                self.url(LOGGED_OUT_PATH).as_str(),
            );
        // Cookies have no room for the ID token. Without one, the provider asks the user.
        if let Some(tokens) = tokens
            && let Ok(granted) = self.refresh(tokens).await
            && let Ok(hint) = id_token(&granted)
        {
            url.query_pairs_mut().append_pair("id_token_hint", hint);
        }
        Ok(Some(url))
    }

    async fn refresh(&self, tokens: &Tokens) -> Result<Granted, Rejection> {
        let token = tokens.refresh.as_ref().ok_or(Rejection::Expired)?;
        let client = self.client().await?;
        let http = |request| send(self.http.clone(), request);
        let granted = client.exchange_refresh_token(token).request_async(&http);
        granted.await.map_err(rejection)
    }

    fn tokens(&self, granted: &Granted) -> Result<Tokens, Rejection> {
        let access = granted.access_token().secret();
        let bearer = match self.provider.is_named_by(access) {
            true => access,
            false => id_token(granted)?,
        };
        Ok(Tokens {
            bearer: bearer.to_owned(),
            refresh: granted.refresh_token().cloned(),
        })
    }

    async fn client(&self) -> Result<Client, Rejection> {
        let keys = self.provider.keys.current().await?;
        let endpoint = |name| {
            let missing = || format!("the provider's discovery document has no {name} with https");
            keys.endpoint(name)
                .ok_or_else(|| Rejection::Unavailable(missing()))
        };
        let client = oauth2::Client::new(ClientId::new(self.settings.client.clone()))
            .set_auth_uri(AuthUrl::from_url(endpoint("authorization_endpoint")?))
            .set_token_uri(TokenUrl::from_url(endpoint("token_endpoint")?))
            .set_redirect_uri(RedirectUrl::from_url(self.url(CALLBACK_PATH)));
        Ok(match self.secret.clone() {
            Some(secret) => client.set_client_secret(secret),
            None => client,
        })
    }
}

fn id_token(granted: &Granted) -> Result<&str, Rejection> {
    let token = granted.extra_fields().id_token.as_ref();
    Ok(token
        .ok_or(Rejection::Invalid("the provider sent no ID token"))?
        .secret())
}

async fn send(http: reqwest::Client, request: HttpRequest) -> io::Result<HttpResponse> {
    let request = request.try_into().map_err(io::Error::other)?;
    let sent = outbound::send(reqwest::RequestBuilder::from_parts(http, request)).await;
    let (status, body) = sent.map_err(io::Error::other)?;
    let mut response = HttpResponse::new(body.to_string().into_bytes());
    *response.status_mut() = status;
    Ok(response)
}

fn rejection(error: RequestTokenError<io::Error, BasicErrorResponse>) -> Rejection {
    Rejection::Unavailable(match error {
        RequestTokenError::ServerResponse(refusal) => match refusal.error() {
            BasicErrorResponseType::InvalidGrant => return Rejection::Expired,
            code => format!("the provider answered {code}: check doyen.access.oidc.console"),
        },
        RequestTokenError::Request(error) => error.to_string(),
        // These may quote a token.
        RequestTokenError::Parse(..) | RequestTokenError::Other(_) => {
            "the provider's token endpoint sent no valid response".to_owned()
        }
    })
}
