//! The endpoints of a mock provider.

use super::vendor::{CLIENT, Parameters, Vendor};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use hyper::Response;
use hyper::http::request::Parts;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header, get_current_timestamp};
use reqwest::Url;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// A key that signs tokens.
pub struct Key {
    /// The header of its tokens.
    pub header: Header,
    secret: EncodingKey,
}

impl Key {
    /// A random key for ES256.
    pub fn new(id: &str) -> Self {
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        Self::of(
            id,
            Algorithm::ES256,
            EncodingKey::from_ec_der(&pair.serialize_der()),
        )
    }

    /// A key with this secret.
    pub fn of(id: &str, algorithm: Algorithm, secret: EncodingKey) -> Self {
        let mut header = Header::new(algorithm);
        header.kid = Some(id.to_owned());
        Self { header, secret }
    }

    /// Its JWK.
    pub fn published(&self) -> Value {
        let mut jwk = json!(Jwk::from_encoding_key(&self.secret, self.header.alg).unwrap());
        jwk["kid"] = json!(self.header.kid);
        jwk
    }

    /// A token with these claims.
    pub fn sign(&self, claims: &Value) -> String {
        jsonwebtoken::encode(&self.header, claims, &self.secret).unwrap()
    }
}

/// What a test can change. The fields of each `Value` replace the usual ones, and null removes one.
#[derive(Default)]
pub struct Behavior {
    /// The client's secret.
    pub secret: String,
    /// The number of the user's groups.
    pub groups: usize,
    /// It answers everything with 503.
    pub is_down: bool,
    /// The token endpoint answers with this error.
    pub token_error: Option<&'static str>,
    /// The status of that error, if it is not 400.
    pub token_error_status: Option<u16>,
    /// A refresh brings no ID token.
    pub renews_no_id_token: bool,
    /// The discovery document.
    pub discovery: Value,
    /// The document with the keys.
    pub keys: Value,
    /// The parameters of the redirect to the console.
    pub redirect: Value,
    /// The claims of ID tokens.
    pub id_token: Value,
    /// The claims of access tokens.
    pub access_token: Value,
    /// The claims of UserInfo.
    pub user_info: Value,
}

pub(super) struct State {
    pub(super) vendor: Vendor,
    pub(super) origin: String,
    pub(super) console: String,
    pub(super) behavior: Behavior,
    pub(super) issued: Value,
    pub(super) has_session: bool,
    key: Key,
    /// The request for a login, by its code or refresh token.
    grants: BTreeMap<String, Parameters>,
    requests: usize,
}

impl State {
    pub(super) fn new(vendor: Vendor, origin: String, console: &str) -> Self {
        Self {
            vendor,
            origin,
            console: console.to_owned(),
            behavior: Behavior {
                secret: "hunter3".to_owned(),
                ..Behavior::default()
            },
            issued: Value::Null,
            has_session: false,
            key: Key::new("1"),
            grants: BTreeMap::new(),
            requests: 0,
        }
    }

    pub(super) fn issuer(&self) -> String {
        format!("{}{}", self.origin, self.vendor.issuer_path())
    }

    pub(super) fn respond(&mut self, head: &Parts, body: &[u8]) -> Response<String> {
        self.requests += 1;
        let mut url = Url::parse(&self.origin).unwrap();
        url.set_query(head.uri.query().or(str::from_utf8(body).ok()));
        let sent = Parameters(url.query_pairs().into_owned().collect());
        let authorization = head
            .headers
            .get("authorization")
            .map_or("", |value| value.to_str().unwrap());
        let base = self.vendor.issuer_path().trim_end_matches('/');
        match head.uri.path() {
            _ if self.behavior.is_down => reply(503, &Value::Null),
            "/keys" => reply(
                200,
                &merged(&[
                    &json!({"keys": [self.key.published()]}),
                    &self.behavior.keys,
                ]),
            ),
            "/authorize" => self.authorize(sent),
            "/token" => self.token(authorization, &sent),
            "/userinfo"
                if authorization.strip_prefix("Bearer ")
                    == self.issued["access_token"].as_str() =>
            {
                let info = json!({"sub": "1234", "groups": ["analysts"]});
                reply(200, &merged(&[&info, &self.behavior.user_info]))
            }
            "/userinfo" => reply(401, &Value::Null),
            "/logout" | "/TENANT_ID/oauth2/v2.0/logout" => self.log_out(&sent),
            path if path == format!("{base}/.well-known/openid-configuration") => {
                reply(200, &self.discovery())
            }
            _ => reply(404, &Value::Null),
        }
    }

    fn discovery(&self) -> Value {
        let at = |path: &str| format!("{}/{path}", self.origin);
        let mut scopes = vec!["openid", "profile", "email"];
        scopes.extend(
            self.vendor
                .knows_offline_access()
                .then_some("offline_access"),
        );
        let document = json!({
            "issuer": self.issuer(), "jwks_uri": at("keys"), "scopes_supported": scopes,
            "authorization_endpoint": at("authorize"), "token_endpoint": at("token"),
            "userinfo_endpoint": at("userinfo"),
            "end_session_endpoint": (self.vendor != Vendor::Google).then(|| at("logout")),
        });
        merged(&[&document, &self.behavior.discovery])
    }

    fn authorize(&mut self, login: Parameters) -> Response<String> {
        let callback = format!("{}/console/login/callback", self.console);
        if login.get("client_id") != CLIENT || login.get("redirect_uri") != callback {
            return refusal("invalid_request", "unknown client or redirect_uri");
        }
        if login.has_scope("offline_access") && !self.vendor.knows_offline_access() {
            return refusal("invalid_scope", "offline_access");
        }
        let code = format!("code-{}", self.requests);
        let query = merged(&[
            &json!({"code": code, "state": login.get("state")}),
            &self.behavior.redirect,
        ]);
        let query = query.as_object().unwrap().iter();
        let query = query.map(|(name, value)| (name, value.as_str().unwrap()));
        self.grants.insert(code, login);
        self.has_session = true;
        redirect(Url::parse_with_params(&callback, query).unwrap().as_str())
    }

    fn token(&mut self, authorization: &str, form: &Parameters) -> Response<String> {
        let basic = authorization.strip_prefix("Basic ").unwrap_or_default();
        let client = match self.discovery()["token_endpoint_auth_methods_supported"]
            == json!(["client_secret_post"])
        {
            true => format!("{}:{}", form.get("client_id"), form.get("client_secret")),
            false => String::from_utf8(BASE64_STANDARD.decode(basic).unwrap()).unwrap(),
        };
        if client != format!("{CLIENT}:{}", self.behavior.secret) {
            return refusal(
                "invalid_client",
                &format!("The secret has expired:\r\n{client}"),
            );
        }
        if let Some(error) = self.behavior.token_error {
            let mut response = refusal(error, "by policy");
            let status = self.behavior.token_error_status.unwrap_or(400);
            *response.status_mut() = status.try_into().unwrap();
            return response;
        }
        let is_refresh = form.get("grant_type") == "refresh_token";
        let mut grant = form
            .get(if is_refresh { "refresh_token" } else { "code" })
            .to_owned();
        let proof = BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(form.get("code_verifier")));
        let login = self.grants.remove(&grant);
        let Some(mut login) =
            login.filter(|login| is_refresh || login.get("code_challenge") == proof)
        else {
            return refusal("invalid_grant", "unknown or used");
        };
        self.issued = self.tokens(&login);
        if is_refresh && self.vendor == Vendor::EntraV1 {
            let header = BASE64_URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#);
            let claims = self.issued["id_token"]
                .as_str()
                .unwrap()
                .split('.')
                .nth(1)
                .unwrap();
            self.issued["id_token"] = format!("{header}.{claims}.").into();
        }
        if is_refresh && self.behavior.renews_no_id_token {
            self.issued.as_object_mut().unwrap().remove("id_token");
        }
        if self.vendor.gives_refresh_token(&login) {
            if !is_refresh || self.vendor.rotates() {
                grant = format!("refresh-{:01000}", self.requests);
                self.issued["refresh_token"] = json!(grant);
            }
            login.0.remove("nonce");
            self.grants.insert(grant, login);
        }
        reply(200, &self.issued)
    }

    fn tokens(&self, login: &Parameters) -> Value {
        let now = get_current_timestamp();
        let common = json!({"iss": self.issuer(), "sub": "1234", "iat": now, "exp": now + 3_600});
        let user = self.vendor.user(self.behavior.groups);
        let sign =
            |own: &Value, changes: &Value| self.key.sign(&merged(&[&common, &user, own, changes]));
        let id = json!({"aud": CLIENT, "nonce": login.0.get("nonce"), "auth_time": now});
        let access = match self.vendor.access(&self.issuer(), login) {
            Some(claims) => sign(&claims, &self.behavior.access_token),
            None => format!("opaque-{}", self.requests),
        };
        let seconds = match self.vendor {
            Vendor::EntraV1 => json!("3600"),
            _ => json!(3_600),
        };
        json!({
            "token_type": "Bearer", "expires_in": seconds, "access_token": access,
            "id_token": sign(&id, &self.behavior.id_token),
        })
    }

    fn log_out(&mut self, query: &Parameters) -> Response<String> {
        let [required, target] = self.vendor.logout_parameters().map(|name| query.get(name));
        if required.is_empty() || target != format!("{}/console/logged-out", self.console) {
            return refusal("invalid_request", "a parameter is missing");
        }
        if self.vendor == Vendor::Entra && query.get("id_token_hint").len() > 2_000 {
            return refusal("invalid_request", "AADSTS90015: the query is too long");
        }
        self.has_session = false;
        redirect(target)
    }
}

fn merged(parts: &[&Value]) -> Value {
    let fields = parts.iter().filter_map(|part| part.as_object().cloned());
    let mut fields: serde_json::Map<_, _> = fields.flatten().collect();
    fields.retain(|_, value| !value.is_null());
    fields.into()
}

fn reply(status: u16, body: &Value) -> Response<String> {
    Response::builder()
        .status(status)
        .body(body.to_string())
        .unwrap()
}

fn refusal(error: &str, description: &str) -> Response<String> {
    reply(
        400,
        &json!({"error": error, "error_description": description}),
    )
}

fn redirect(target: &str) -> Response<String> {
    let response = Response::builder().status(302).header("location", target);
    response.body(String::new()).unwrap()
}
