//! Bearer tokens of an OpenID provider that the test controls.

use super::support::{assert_nowhere, start_server, status, wait_for_status};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use doyen_tests::fixtures::Fixture;
use doyen_tests::services::openid::Key;
use jsonwebtoken::{Algorithm, EncodingKey, get_current_timestamp};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

#[derive(Clone)]
enum Behavior {
    Serves(Vec<Value>),
    Hangs,
    Closes,
}

struct Provider {
    issuer: String,
    behavior: watch::Sender<Behavior>,
}

impl Provider {
    async fn start(behavior: Behavior) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let (behavior, current) = watch::channel(behavior);
        let own = issuer.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(stream, own.clone(), current.borrow().clone()));
            }
        });
        Self { issuer, behavior }
    }

    async fn server(&self) -> Fixture {
        self.server_with("").await
    }

    /// With further settings in `doyen.access.oidc`.
    async fn server_with(&self, settings: &str) -> Fixture {
        start_server(&format!(
            "access-control.auth-timeout = 4s\n\
             doyen.access.oidc {{ issuer = {:?}, audience = doyen, roles-claim = realm.roles }}\n\
             doyen.access.oidc {{ {settings} }}\n\
             doyen.access.roles.analyst = [\"jobs:read\"]",
            self.issuer
        ))
        .await
    }

    /// The claims of a valid token, with these changes. Null removes a claim.
    fn claims(&self, changes: &Value) -> Value {
        let mut claims = json!({
            "iss": self.issuer, "aud": ["other", "doyen"], "sub": "alice",
            "exp": get_current_timestamp() + 3_600, "realm": {"roles": ["analyst"]},
        });
        let fields = claims.as_object_mut().unwrap();
        fields.extend(changes.as_object().unwrap().clone());
        fields.retain(|_, value| !value.is_null());
        claims
    }
}

async fn answer(stream: TcpStream, issuer: String, behavior: Behavior) {
    let mut stream = BufReader::new(stream);
    let mut head = String::new();
    while stream.read_line(&mut head).await.unwrap_or(0) > "\r\n".len() {}
    let body = match behavior {
        Behavior::Hangs => std::future::pending().await,
        Behavior::Closes => return,
        Behavior::Serves(keys) if head.starts_with("GET /keys ") => json!({"keys": keys}),
        Behavior::Serves(_) => json!({"issuer": issuer, "jwks_uri": format!("{issuer}/keys")}),
    };
    let response = format!("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{body}");
    let _ = stream.write_all(response.as_bytes()).await;
}

#[tokio::test]
async fn issuer_audience_and_expiry_are_checked() {
    let key = Key::new("1");
    let symmetric = Key::of(
        "2",
        Algorithm::HS256,
        EncodingKey::from_secret(&[7; 32]).unwrap(),
    );
    let keys = vec![
        json!({"kty": "future"}),
        key.published(),
        symmetric.published(),
    ];
    let provider = Provider::start(Behavior::Serves(keys)).await;
    let server = provider.server().await;
    let now = get_current_timestamp();
    for (changes, expected) in [
        (json!({}), 200),
        (json!({"aud": "doyen"}), 200),
        (json!({"realm": {"roles": ["unknown"]}}), 403),
        (json!({"aud": "other"}), 401),
        (json!({"aud": null, "azp": "doyen"}), 401),
        (json!({"iss": "https://other.example"}), 401),
        (json!({"iss": null}), 401),
        (json!({"exp": now - 600}), 401),
        (json!({"exp": null}), 401),
        (json!({"nbf": now + 3_000}), 401),
        (json!({"sub": null}), 401),
        (json!({"sub": "anonymous"}), 401),
        (json!({"sub": "a\nb"}), 401),
    ] {
        let token = key.sign(&provider.claims(&changes));
        assert_eq!(status(&server.bearer(&token)).await, expected, "{changes}");
    }
    let claims = provider.claims(&json!({}));
    let part = |value: &Value| BASE64_URL_SAFE_NO_PAD.encode(value.to_string());
    let valid = key.sign(&claims);
    let raised = provider.claims(&json!({"realm": {"roles": ["*"]}}));
    for (what, token) in [
        (
            "alg none",
            format!(
                "{}.{}.",
                part(&json!({"alg": "none", "kid": "1"})),
                part(&claims)
            ),
        ),
        ("a published symmetric key", symmetric.sign(&claims)),
        ("another key of the same id", Key::new("1").sign(&claims)),
        (
            "changed claims",
            valid.replace(&part(&claims), &part(&raised)),
        ),
    ] {
        assert_eq!(status(&server.bearer(&token)).await, 401, "{what}");
    }
    assert_nowhere(
        &server,
        &[valid.rsplit('.').next().unwrap(), &part(&claims)],
    );
}

#[tokio::test]
async fn key_rotation_and_provider_outage() {
    let provider = Provider::start(Behavior::Closes).await;
    let server = provider.server().await;
    let old = Key::new("old");
    let new = Key::new("new");
    let login =
        |key: &Key, user: &str| server.bearer(&key.sign(&provider.claims(&json!({"sub": user}))));
    assert_eq!(status(&login(&old, "alice")).await, 503);

    provider
        .behavior
        .send_replace(Behavior::Serves(vec![old.published()]));
    assert_eq!(status(&login(&old, "alice")).await, 200);

    provider.behavior.send_replace(Behavior::Hangs);
    assert_eq!(status(&login(&new, "bob")).await, 503);
    assert_eq!(
        status(&login(&old, "bob")).await,
        200,
        "known keys need no provider"
    );

    provider
        .behavior
        .send_replace(Behavior::Serves(vec![new.published()]));
    wait_for_status(&login(&new, "carol"), 200).await;
    assert_eq!(
        status(&login(&old, "carol")).await,
        401,
        "the old key is withdrawn"
    );
}

#[tokio::test]
async fn type_client_and_email_are_checked() {
    let mut key = Key::new("1");
    let provider = Provider::start(Behavior::Serves(vec![key.published()])).await;
    let logout = json!({"events": {"http://schemas.openid.net/event/backchannel-logout": {}}});
    let email = |verified: Value| json!({"email": "a@example.org", "email_verified": verified});
    let mut failures = Vec::new();
    for (settings, cases) in [
        (
            "",
            vec![
                ("logout+jwt", json!({}), 401),
                ("application/Logout+JWT", json!({}), 401),
                ("JWT", logout, 401),
                ("JWT", json!({"typ": "Refresh"}), 401),
                ("JWT", json!({"realm": {"roles": "other analyst"}}), 403),
            ],
        ),
        (
            "token-type = \"at+jwt\", clients = [cli]",
            vec![
                ("application/at+jwt", json!({"client_id": "cli"}), 200),
                ("JWT", json!({"typ": "at+jwt", "azp": "cli"}), 200),
                ("JWT", json!({"azp": "cli"}), 401),
                ("at+jwt", json!({"azp": "other", "client_id": "cli"}), 401),
                ("at+jwt", json!({}), 401),
            ],
        ),
        (
            "roles-claim = scp",
            vec![
                ("JWT", json!({"scp": "contexts jobs"}), 200),
                ("JWT", json!({"scp": "contexts data"}), 403),
            ],
        ),
        (
            "user-claim = email",
            vec![
                ("JWT", email(json!(true)), 200),
                ("JWT", email(json!("true")), 200),
                ("JWT", email(json!("false")), 401),
                ("JWT", email(Value::Null), 401),
            ],
        ),
        (
            "user-claim = email, require-verified-email = off",
            vec![
                ("JWT", email(Value::Null), 200),
                ("JWT", email(json!(false)), 401),
            ],
        ),
    ] {
        let server = provider.server_with(settings).await;
        for (kind, changes, expected) in cases {
            key.header.typ = Some(kind.to_owned());
            let found = status(&server.bearer(&key.sign(&provider.claims(&changes)))).await;
            if found != expected {
                failures.push(format!("{settings}: {kind} {changes}: {found}"));
            }
        }
    }
    assert_eq!(failures, [""; 0]);
}
