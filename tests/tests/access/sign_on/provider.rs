//! A provider's outage, a new secret, and what `doctor` says.

use super::SignOnServers;
use crate::access::support::{assert_nowhere, wait_for_status};
use doyen_tests::fixtures::SOON;
use doyen_tests::services::openid::{Key, Provider, Vendor};
use doyen_tests::wait;
use serde_json::{Value, json};
use std::fs;
use tokio::process::Command;

const FREQUENT: &str = "cache-ttl = off, signing-keys.refresh-interval = 1s";

impl SignOnServers {
    async fn wait_for_warning(&self, words: &str, is_expected: bool) {
        let api = self.server.api(0);
        let reached = wait::until(words, SOON, async || {
            let text = api.get("/readyz").await.unwrap().text();
            (text.contains(words) == is_expected)
                .then_some(())
                .ok_or(text)
        });
        reached.await.unwrap();
    }

    /// The lines about the provider.
    pub(super) async fn doctor(&self) -> String {
        let mut doctor = Command::from(self.server.doyen("doctor"));
        let text = String::from_utf8(doctor.output().await.unwrap().stdout).unwrap();
        let lines = text.split_inclusive('\n');
        lines
            .filter(|line| line.split_whitespace().nth(1) == Some("provider"))
            .collect()
    }
}

/// They outlast an outage, but neither their withdrawal nor their maximum age.
#[tokio::test]
async fn lifetime_of_signing_keys() {
    let outage = async {
        let (site, provider) = SignOnServers::start(Vendor::Auth0, FREQUENT).await;
        let agent = site.log_in().await;
        provider.change(|mock| mock.is_down = true);
        site.wait_for_warning("the known ones are used", true).await;
        assert_eq!(site.status(0, &agent).await, 200);
        provider.change(|mock| mock.is_down = false);
        site.wait_for_warning("cannot be fetched", false).await;
    };
    let end = async |max_age: &str, keys: Value, expected: u16| {
        let settings = format!("{FREQUENT}, signing-keys.max-age = {max_age}");
        let (site, provider) = SignOnServers::start(Vendor::Auth0, &settings).await;
        site.log_in().await;
        provider.change(|mock| mock.keys = json!({"keys": keys}));
        wait_for_status(
            &site.server.bearer(&provider.issued("access_token")),
            expected,
        )
        .await;
    };
    tokio::join!(
        outage,
        end("1h", json!([Key::new("2").published()]), 401),
        end("1h", json!([]), 503),
        end("1s", Value::Null, 503),
    );
}

#[tokio::test]
async fn replaced_secret_applies_at_once() {
    let mut site = SignOnServers::prepare(1);
    let provider = Provider::start(Vendor::Entra, &site.url(0, "")).await;
    provider.change(|mock| {
        mock.discovery = json!({"token_endpoint_auth_methods_supported": ["client_secret_post"]});
        mock.secret = "hunter4".to_owned();
    });
    site.configure(0, &provider.settings());
    site.start_servers(&[0]).await;
    assert_eq!(site.try_login().await.1.status, 502);
    site.wait_for_log("invalid_client (The secret has expired")
        .await;
    fs::write(&provider.secret_file, "hunter4\n").unwrap();
    site.log_in().await;
    fs::remove_file(&provider.secret_file).unwrap();
    site.log_in().await;
    assert_nowhere(&site.server, &["hunter"]);
}

#[tokio::test]
async fn doctor_predicts_refusals() {
    let site = SignOnServers::prepare(1);
    let provider = Provider::start(Vendor::Auth0, &site.url(0, "")).await;
    site.configure(0, &provider.settings());
    let lines = site.doctor().await;
    assert!(
        lines.contains("/console/login/callback") && !lines.contains("Remedy"),
        "{lines}"
    );

    let issuer = provider.issuer();
    site.configure(
        0,
        &format!(
            "doyen.access.oidc.issuer = {:?}",
            issuer.trim_end_matches('/')
        ),
    );
    provider.change(|mock| {
        mock.secret = "hunter4".to_owned();
        mock.discovery = json!({
            "end_session_endpoint": null, "scopes_supported": ["openid"],
            "code_challenge_methods_supported": ["plain"],
        });
    });
    let lines = site.doctor().await;
    let spelling = format!("calls itself {issuer:?}");
    for words in [
        &spelling,
        "has expired",
        "PKCE",
        "offline_access",
        "logout-url",
    ] {
        assert!(
            lines.contains(words) && !lines.contains("hunter"),
            "{words}: {lines}"
        );
    }
    provider.change(|mock| mock.is_down = true);
    let lines = site.doctor().await;
    assert!(
        lines.starts_with("FAIL") && lines.contains("answered 503"),
        "{lines}"
    );
}
