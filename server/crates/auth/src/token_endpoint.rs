//! The console as an OAuth client: its requests to the provider's token endpoint.

use crate::secret_file::SecretFile;
use crate::settings::SignOnSettings;
use crate::sign_on::describe_error;
use crate::signing_keys::KeySet;
use crate::{Rejection, outbound};
use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse,
    BasicTokenType,
};
use oauth2::{
    AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, EndpointNotSet, EndpointSet,
    ExtraTokenFields, HttpRequest, HttpResponse, PkceCodeVerifier, RedirectUrl, RefreshToken,
    RequestTokenError, StandardRevocableToken, StandardTokenResponse, TokenUrl,
};
use reqwest::StatusCode;
use serde::{Deserialize, Serialize};
use std::io;
use std::sync::{Arc, OnceLock};
use url::Url;

/// With these, a refresh needs the user: Core, 3.1.2.6, as Entra ID and Auth0 apply it here.
const NEEDS_USER: [&str; 6] = [
    "invalid_grant",
    "interaction_required",
    "login_required",
    "consent_required",
    "access_denied",
    "mfa_required",
];
const AUTH_METHODS: &str = "token_endpoint_auth_methods_supported";

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct IdToken {
    id_token: Option<oauth2::AccessToken>,
}

impl ExtraTokenFields for IdToken {}

pub(super) type IssuedTokens = StandardTokenResponse<IdToken, BasicTokenType>;
pub(super) type Client = oauth2::Client<
    BasicErrorResponse,
    IssuedTokens,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointSet,
>;

pub(super) fn client(keys: &KeySet, id: &str, callback: Url) -> Result<Client, Rejection> {
    let supports = |method| keys.supports(AUTH_METHODS, method) == Some(true);
    let method = match supports("client_secret_post") && !supports("client_secret_basic") {
        true => AuthType::RequestBody,
        false => AuthType::BasicAuth,
    };
    Ok(oauth2::Client::new(ClientId::new(id.to_owned()))
        .set_auth_type(method)
        .set_auth_uri(AuthUrl::from_url(keys.endpoint("authorization_endpoint")?))
        .set_token_uri(TokenUrl::from_url(keys.endpoint("token_endpoint")?))
        .set_redirect_uri(RedirectUrl::from_url(callback)))
}

pub(super) enum Grant<'a> {
    Code(&'a str, PkceCodeVerifier),
    Refresh(&'a RefreshToken),
}

pub(super) struct TokenEndpoint {
    secret: Option<SecretFile>,
    /// Unlike other parameters, this one is repeated here (RFC 8707, 2.2).
    resource: Option<String>,
    http: reqwest::Client,
}

impl TokenEndpoint {
    pub(super) fn open(settings: &SignOnSettings, http: reqwest::Client) -> anyhow::Result<Self> {
        let secret = settings.secret_file.as_deref().map(SecretFile::open);
        Ok(Self {
            secret: secret.transpose()?,
            resource: settings.parameters.get("resource").cloned(),
            http,
        })
    }

    pub(super) async fn exchange(
        &self,
        mut client: Client,
        grant: Grant<'_>,
    ) -> Result<IssuedTokens, Rejection> {
        let mut secret = String::new();
        if let Some(file) = &self.secret {
            secret = file.get().await;
            client = client.set_client_secret(ClientSecret::new(secret.clone()));
        }
        // The library's errors lack it.
        let status = Arc::new(OnceLock::new());
        let http = |request| send(self.http.clone(), request, Arc::clone(&status));
        let is_refresh = matches!(grant, Grant::Refresh(_));
        let (sent, granted) = match grant {
            Grant::Code(code, verifier) => {
                let request = client.exchange_code(AuthorizationCode::new(code.to_owned()));
                let mut request = request.set_pkce_verifier(verifier);
                if let Some(resource) = &self.resource {
                    request = request.add_extra_param("resource", resource);
                }
                (code, request.request_async(&http).await)
            }
            Grant::Refresh(token) => {
                let mut request = client.exchange_refresh_token(token);
                if let Some(resource) = &self.resource {
                    request = request.add_extra_param("resource", resource);
                }
                (token.secret().as_str(), request.request_async(&http).await)
            }
        };
        granted
            .map_err(|error| rejection(error, status.get().copied(), [&secret, sent], is_refresh))
    }
}

pub(super) fn id_token(granted: &IssuedTokens) -> Result<&str, Rejection> {
    let token = granted.extra_fields().id_token.as_ref();
    Ok(token
        .ok_or(Rejection::Invalid("the provider sent no ID token"))?
        .secret())
}

async fn send(
    http: reqwest::Client,
    request: HttpRequest,
    noted: Arc<OnceLock<StatusCode>>,
) -> io::Result<HttpResponse> {
    let request = request.try_into().map_err(io::Error::other)?;
    let sent = outbound::send(reqwest::RequestBuilder::from_parts(http, request)).await;
    let (status, mut body) = sent.map_err(io::Error::other)?;
    noted.get_or_init(|| status);
    // Doyen uses neither, so their form must not fail a login: Entra ID's v1 quotes the number.
    if let Some(fields) = body.as_object_mut() {
        fields.remove("expires_in");
        fields.remove("scope");
    }
    let mut response = HttpResponse::new(body.to_string().into_bytes());
    *response.status_mut() = status;
    Ok(response)
}

/// A provider may quote the `secrets` that it was sent.
fn rejection(
    error: RequestTokenError<io::Error, BasicErrorResponse>,
    status: Option<StatusCode>,
    secrets: [&str; 2],
    is_refresh: bool,
) -> Rejection {
    Rejection::Unavailable(match error {
        RequestTokenError::ServerResponse(refusal) => {
            let mut description = refusal.error_description().cloned();
            for secret in secrets.into_iter().filter(|secret| !secret.is_empty()) {
                description = description.map(|text| text.replace(secret, "(secret)"));
            }
            let code: &str = refusal.error().as_ref();
            let reason = describe_error(code, description.as_deref());
            // Dex says this of a dead refresh token, and with 500 of its own failures.
            let is_dead = code == "invalid_request" && status == Some(StatusCode::BAD_REQUEST);
            if is_refresh && (is_dead || NEEDS_USER.contains(&code)) {
                tracing::info!(reason, "a login was not renewed");
                return Rejection::Expired;
            }
            if code == "invalid_grant" {
                return Rejection::InvalidTicket(reason);
            }
            format!("{reason}: check doyen.access.oidc.console")
        }
        RequestTokenError::Request(error) => error.to_string(),
        // These may quote a token.
        RequestTokenError::Parse(..) | RequestTokenError::Other(_) => {
            "the provider's token endpoint sent no valid response".to_owned()
        }
    })
}
