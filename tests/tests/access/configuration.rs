//! What `config check` and a starting server say about logins.

use super::support::{shiro_settings, start_server};
use doyen_tests::cli::{self, Run};
use doyen_tests::fixtures::TokenFile;
use doyen_tests::http::Call;
use serde_json::Value;
use std::fs;

/// The exit code, the report as JSON, and everything that was printed in either format.
fn check(settings: &str) -> (Option<i32>, Value, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, settings).unwrap();
    let run = |line| cli::doyen(line).arg(file.path()).run();
    let json = run("config check --json --config");
    let text = run("config check --all --config");
    let report = serde_json::from_str(&json.stdout).unwrap();
    (json.code, report, json.text() + &text.text())
}

#[test]
fn weak_sign_on_settings_fail() {
    let (code, _, printed) = check(
        r#"doyen.console-url = "http://localhost"
        doyen.access.signing-keys.max-age = 1s
        doyen.access.oidc {
          issuer = "http://localhost", audience = a, required-claims { hd = [], a.b = c }
          console { client = a, logout-url = "javascript://localhost", parameters { nonce = a, max_age = 1h } }
        }"#,
    );
    assert_eq!(code, Some(2));
    for words in [
        "expected at least doyen.access.signing-keys.refresh-interval",
        "hd: expected one or more",
        "a: expected one or more",
        "expected https://HOST/PATH?QUERY",
        "nonce: it is a part of the flow",
        "max_age: expected seconds",
    ] {
        assert!(printed.contains(words), "{words}: {printed}");
    }
}

#[test]
fn impossible_protection_is_an_error() {
    let ini = tempfile::NamedTempFile::new().unwrap();
    fs::write(
        &ini,
        "[main]\nmatcher = org.apache.shiro.authc.credential.PasswordMatcher",
    )
    .unwrap();
    let provider = "access-control.provider = spark.jobserver.auth";
    for (settings, expected) in [
        (
            "doyen.token-file = /no/such/file".to_owned(),
            "doyen token create",
        ),
        (
            "spark.jobserver.token-file = /x".to_owned(),
            "doyen.token-file",
        ),
        (
            "doyen.access.oidc.isuer = x".to_owned(),
            "did you mean doyen.access.oidc.issuer",
        ),
        ("doyen.oidc.issuer = x".to_owned(), "doyen.access.oidc"),
        (
            "doyen.access.oidc.issuer = \"https://sso.example\"".to_owned(),
            "oidc.audience",
        ),
        (
            "doyen.access.oidc { issuer = \"http://sso.example\", audience = a }".to_owned(),
            "https://",
        ),
        (
            "doyen.access.users.alice = [jobs]".to_owned(),
            "anybody may call",
        ),
        (
            "doyen.access { client-certificates = on }".to_owned(),
            "client-ca-file",
        ),
        (
            "doyen.access.trusted-proxies = [\"10.0.0.5/8\"]".to_owned(),
            "networks by their first address",
        ),
        (
            "doyen.access.roles.r = [job]".to_owned(),
            "`job` is not a permission",
        ),
        (
            format!("{provider}.ShiroAccessControl"),
            "shiro.config.path",
        ),
        (
            format!("{provider}.KeycloakAccessControl"),
            "keycloak.realmName",
        ),
        (
            shiro_settings(ini.path()),
            ":2: matcher: this class is not supported",
        ),
    ] {
        let (code, report, _) = check(&settings);
        let errors = report["errors"].to_string();
        assert!(
            code == Some(2) && errors.contains(expected),
            "{settings}: {errors}"
        );
    }
}

#[test]
fn no_secret_is_printed() {
    let keycloak = |url: &str, secret: &str| {
        format!(
            "access-control {{ provider = spark.jobserver.auth.KeycloakAccessControl, keycloak {{ \
             authServerUrl = {url:?}, realmName = r, client = c, clientSecret = {secret} }} }}"
        )
    };
    for (settings, expected) in [
        (keycloak("https://sso.example", "hunter2"), 0),
        (keycloak("https://sso.example", "[hunter2]"), 2),
        (keycloak("https://u:hunter2@sso.example", "x"), 2),
        (
            "spark.context-settings.hadoop.fs.s3a.secret.key = hunter2".to_owned(),
            0,
        ),
        (
            "spark.contexts.c { url = \"jdbc:x://h/db?password=hunter2\" }".to_owned(),
            0,
        ),
        (
            "akka.http.server { keystorePW = hunter2, truststorePW = hunter2 }".to_owned(),
            0,
        ),
        (
            "doyen { store = postgres, postgres.url = \"postgres://u:hunter2@h/db\" }".to_owned(),
            2,
        ),
    ] {
        let (code, _, printed) = check(&settings);
        assert!(
            code == Some(expected) && !printed.contains("hunter2"),
            "{settings}: {printed}"
        );
    }
}

#[test]
fn open_server_is_reported() {
    let bind = "spark.jobserver.bind-address = \"192.0.2.1\"\n";
    let tokens = TokenFile::new();
    let notes = |settings: &str| {
        let (code, report, _) = check(settings);
        assert_eq!(code, Some(0));
        report["notes"].to_string()
    };
    assert!(notes(bind).contains("callers are not authenticated"));
    let protected = notes(&(tokens.settings() + bind));
    assert!(
        !protected.contains("not authenticated") && protected.contains("without TLS"),
        "{protected}"
    );
    assert_eq!(notes(&tokens.settings()), "[]");
}

#[tokio::test]
async fn open_server_warns_at_start() {
    // The short form of 127.0.0.1: the test stays on loopback, and the server takes it for a host name.
    let bind = "spark.jobserver.bind-address = \"127.1\"\n";
    let tokens = TokenFile::new();
    for (settings, is_open) in [(bind.to_owned(), true), (tokens.settings() + bind, false)] {
        let server = start_server(&settings).await;
        let ready = server.stranger().get("/readyz").await.unwrap().json();
        for text in [ready["warnings"].to_string(), server.logs(200)] {
            assert_eq!(text.contains("without authentication"), is_open, "{text}");
        }
    }
}

#[tokio::test]
async fn proxy_may_forward_allowed_host() {
    let server = start_server("doyen.host-names = [\"jobs.example\"]").await;
    for (host, expected) in [
        ("Jobs.example:443", 200),
        ("localhost", 200),
        ("other.example", 403),
        ("192.0.2.1", 403),
    ] {
        let reply = server
            .stranger()
            .call(Call::get("/jobs").header("host", host))
            .await;
        assert_eq!(reply.unwrap().status, expected, "{host}");
    }
}
