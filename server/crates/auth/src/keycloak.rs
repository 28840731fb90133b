//! spark-jobserver's Keycloak provider: a password is exchanged for an access token of the realm.

use super::oidc::{Claims, TokenVerdict, texts};
use super::secret_file::SecretFile;
use super::settings::{Grants, KeyTimes, KeycloakSettings, Secret};
use super::signing_keys::SigningKeys;
use super::{Rejection, outbound};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, StatusCode};
use url::form_urlencoded::Serializer;

pub(super) struct Keycloak {
    http: Client,
    token_url: String,
    client: String,
    secret: Option<Secret>,
    secret_file: Option<SecretFile>,
    pub(super) keys: SigningKeys,
}

impl Keycloak {
    pub(super) fn open(
        settings: &KeycloakSettings,
        http: Client,
        times: KeyTimes,
    ) -> anyhow::Result<Self> {
        let secret_file = settings.secret_file.as_deref().map(SecretFile::open);
        // Keycloak may know itself by a public name that this host cannot reach.
        let endpoint = |name| format!("{}/protocol/openid-connect/{name}", settings.realm_url);
        Ok(Self {
            keys: SigningKeys::new(
                http.clone(),
                &settings.realm_url,
                Some(endpoint("certs")),
                times,
            ),
            http,
            token_url: endpoint("token"),
            client: settings.client.clone(),
            secret: settings.secret.clone(),
            secret_file: secret_file.transpose()?,
        })
    }

    pub(super) async fn log_in(&self, user: &str, password: &str, grants: &Grants) -> TokenVerdict {
        let secret = match &self.secret_file {
            Some(file) => Some(file.get().await),
            None => self.secret.clone().map(|secret| secret.0),
        };
        let form = Serializer::new(String::new())
            .append_pair("grant_type", "password")
            .append_pair("username", user)
            .append_pair("password", password)
            .append_pair("client_id", &self.client)
            .extend_pairs(secret.map(|secret| ("client_secret", secret)))
            .finish();
        let request = self.http.post(&self.token_url).body(form);
        let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let (status, body) = outbound::send(request).await?;
        match (
            status,
            body["access_token"].as_str(),
            body["error"].as_str(),
        ) {
            (StatusCode::OK, Some(token), _) => self.verify(token, grants).await,
            (_, _, Some("invalid_grant")) => Err(Rejection::Invalid("wrong user or password")),
            (_, _, error) => Err(Rejection::Unavailable(format!(
                "{} answered {status} {:?}; check access-control.keycloak, and that the client \
                 allows direct access grants",
                self.token_url,
                error.unwrap_or_default()
            ))),
        }
    }

    /// Accepts an access token that was issued to our client or for it.
    pub(super) async fn verify(&self, token: &str, grants: &Grants) -> TokenVerdict {
        let claims = Claims::verify(token, &self.keys, None).await?;
        let mut audiences = claims.texts("azp").chain(claims.texts("aud"));
        if !audiences.any(|name| name == self.client) {
            return Err(Rejection::Invalid("the token is for another audience"));
        }
        if claims.values["typ"] != "Bearer" {
            return Err(Rejection::Invalid("the token is not an access token"));
        }
        let roles = texts(&claims.values["resource_access"][&self.client]["roles"]);
        claims.accept("preferred_username", roles, grants, "keycloak")
    }
}
