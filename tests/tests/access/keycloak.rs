//! spark-jobserver's Keycloak settings, and OIDC, against a real Keycloak.

use super::support::{assert_nowhere, start_server, status};
use doyen_tests::running::Fault;
use doyen_tests::services::keycloak::{ADMIN, Keycloak};
use serde_json::{Value, json};

const SECRET: &str = "client&hunter3";
const PASSWORD: &str = "hunter2 &=+%ü";

fn realm() -> Value {
    let user = |name: &str, roles: &[&str]| {
        json!({
            "username": name, "enabled": true, "firstName": name, "lastName": name,
            "email": format!("{name}@example.org"), "clientRoles": {"doyen": roles},
            "credentials": [{"type": "password", "value": PASSWORD}],
        })
    };
    let client =
        |name: &str| json!({"clientId": name, "secret": SECRET, "directAccessGrantsEnabled": true});
    json!({
        "id": "jobs", "realm": "jobs", "enabled": true, "accessTokenLifespan": 3_600,
        "clients": [client("doyen"), client("other")],
        "roles": {"client": {"doyen": [{"name": "jobs:read"}, {"name": "unknown"}]}},
        "users": [user("alice", &["jobs:read"]), user("bob", &["unknown"]), user("carol", &[])],
    })
}

/// The response to a password grant.
async fn grant(realm_url: &str, client: &str, user: &str, password: &str) -> Value {
    let fields = [
        ("grant_type", "password"),
        ("scope", "openid"),
        ("client_id", client),
        ("client_secret", SECRET),
        ("username", user),
        ("password", password),
    ];
    let form = doyen_tests::api::path("", &fields)[1..].to_owned();
    let request = reqwest::Client::new().post(format!("{realm_url}/protocol/openid-connect/token"));
    let request = request.header("content-type", "application/x-www-form-urlencoded");
    request
        .body(form)
        .send()
        .await
        .unwrap()
        .json()
        .await
        .unwrap()
}

fn text<'a>(granted: &'a Value, name: &str) -> &'a str {
    granted[name]
        .as_str()
        .unwrap_or_else(|| panic!("{granted}"))
}

async fn rotate_keys(url: &str) {
    let admin = grant(&format!("{url}/realms/master"), "admin-cli", ADMIN, ADMIN).await;
    let key = json!({
        "name": "next", "providerId": "rsa-generated", "parentId": "jobs",
        "providerType": "org.keycloak.keys.KeyProvider", "config": {"priority": ["1000"]},
    });
    let request = reqwest::Client::new().post(format!("{url}/admin/realms/jobs/components"));
    let response = request
        .bearer_auth(text(&admin, "access_token"))
        .json(&key)
        .send()
        .await;
    assert_eq!(response.unwrap().status(), 201);
}

fn settings(url: &str, secret: &str) -> String {
    format!(
        "access-control {{\n provider = spark.jobserver.auth.KeycloakAccessControl\n\
         keycloak {{ authServerUrl = \"{url}/\", realmName = jobs, client = doyen, \
         clientSecret = {secret:?} }}\n}}\ndoyen.access.cache-ttl = off\n"
    )
}

async fn oidc_follows_a_rotation(url: &str) {
    let realm_url = format!("{url}/realms/jobs");
    let oidc = start_server(&format!(
        "doyen.access.oidc {{ issuer = {realm_url:?}, audience = doyen, \
         user-claim = preferred_username, roles-claim = resource_access.doyen.roles }}"
    ))
    .await;
    // Keycloak names a client in `aud` when the user has roles there and another client asks.
    let before = grant(&realm_url, "other", "alice", PASSWORD).await;
    assert_eq!(
        status(&oidc.bearer(text(&before, "access_token"))).await,
        200
    );
    rotate_keys(url).await;
    let after = grant(&realm_url, "other", "alice", PASSWORD).await;
    let key_id = |granted| {
        jsonwebtoken::decode_header(text(granted, "access_token"))
            .unwrap()
            .kid
    };
    assert_ne!(key_id(&before), key_id(&after));
    assert_eq!(
        status(&oidc.bearer(text(&after, "access_token"))).await,
        200
    );
}

#[needs(Heavy, Java)]
#[tokio::test]
async fn passwords_and_tokens_log_in() {
    let folder = tempfile::tempdir().unwrap();
    let mut keycloak = Keycloak::start(folder.path(), &realm()).await.unwrap();
    let realm_url = format!("{}/realms/jobs", keycloak.url);
    // This also warms Keycloak up.
    let first = grant(&realm_url, "doyen", "alice", PASSWORD).await;
    let server = start_server(&settings(&keycloak.url, SECRET)).await;
    let foreign = grant(&realm_url, "other", "carol", PASSWORD).await;
    for (what, api, expected) in [
        ("a password", server.basic("alice", PASSWORD), 200),
        ("a wrong password", server.basic("alice", "wrong"), 401),
        ("an empty password", server.basic("alice", ""), 401),
        (
            "no such user",
            server.basic("nobody&username=alice", PASSWORD),
            401,
        ),
        ("no known role", server.basic("bob", PASSWORD), 403),
        (
            "an access token",
            server.bearer(text(&first, "access_token")),
            200,
        ),
        ("an ID token", server.bearer(text(&first, "id_token")), 401),
        (
            "a refresh token",
            server.bearer(text(&first, "refresh_token")),
            401,
        ),
        (
            "another client's token",
            server.bearer(text(&foreign, "access_token")),
            401,
        ),
    ] {
        assert_eq!(
            status(&api).await,
            expected,
            "{what}: {:?}",
            server.audit().last()
        );
    }

    let misconfigured = start_server(&settings(&keycloak.url, "wrong")).await;
    assert_eq!(status(&misconfigured.basic("alice", PASSWORD)).await, 503);

    oidc_follows_a_rotation(&keycloak.url).await;
    assert_eq!(status(&server.basic("alice", PASSWORD)).await, 200);

    for fault in [Fault::Stop, Fault::Kill] {
        keycloak.running.send(fault).unwrap();
        assert_eq!(status(&server.basic("alice", PASSWORD)).await, 503);
    }
    assert_nowhere(&server, &["hunter", text(&first, "access_token")]);
}
