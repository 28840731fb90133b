//! An OpenID provider that logs everybody in as `carol`. A login's code is its nonce.

use axum::routing::{get, post};
use axum::{Json, Router};
use doyen_auth::settings::{ClaimSource, OidcSettings, SignOnSettings};
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header, get_current_timestamp};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::future::ready;
use std::time::Duration;
use tokio::net::TcpListener;

const CLIENT: &str = "doyen";

/// It runs in the caller's runtime, whose paused clock would not wait for another thread.
pub(super) async fn start() -> OidcSettings {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let issuer = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, router(issuer.clone())).into_future());
    OidcSettings {
        issuer,
        audience: CLIENT.to_owned(),
        audience_claim: "aud".to_owned(),
        required_claims: BTreeMap::new(),
        user_claim: "sub".to_owned(),
        roles_claim: "roles".to_owned(),
        token_type: None,
        clients: Vec::new(),
        requires_verified_email: false,
        console: Some(SignOnSettings {
            console: "http://localhost".parse().unwrap(),
            client: CLIENT.to_owned(),
            secret_file: None,
            scopes: Vec::new(),
            lifetime: Duration::from_secs(3_600),
            claims_from: ClaimSource::AccessToken,
            parameters: BTreeMap::new(),
            logout_url: None,
        }),
    }
}

fn router(issuer: String) -> Router {
    let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let key = EncodingKey::from_ec_der(&pair.serialize_der());
    let keys = json!({"keys": [Jwk::from_encoding_key(&key, Algorithm::ES256).unwrap()]});
    let discovery = json!({
        "issuer": issuer,
        "jwks_uri": format!("{issuer}/keys"),
        "authorization_endpoint": format!("{issuer}/login"),
        "token_endpoint": format!("{issuer}/token"),
    });
    let grant = move |form: String| ready(Json(tokens(&issuer, &key, &form)));
    Router::new()
        .route("/.well-known/openid-configuration", get(Json(discovery)))
        .route("/keys", get(Json(keys)))
        .route("/token", post(grant))
}

fn tokens(issuer: &str, key: &EncodingKey, form: &str) -> Value {
    let form: BTreeMap<_, _> = url::form_urlencoded::parse(form.as_bytes()).collect();
    let now = get_current_timestamp();
    let claims = json!({
        "iss": issuer, "aud": CLIENT, "sub": "carol", "roles": ["jobs"],
        "iat": now, "exp": now + 3_600, "nonce": form.get("code"),
    });
    let token = jsonwebtoken::encode(&Header::new(Algorithm::ES256), &claims, key).unwrap();
    json!({"token_type": "Bearer", "access_token": token, "id_token": token, "refresh_token": "r"})
}
