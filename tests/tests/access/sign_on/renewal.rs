//! What providers may answer to a refresh token.

use super::{COOKIE_BYTES_MAX, SignOnServers};
use doyen_tests::fixtures::SOON;
use doyen_tests::services::openid::{UserAgent, Vendor};
use doyen_tests::wait;
use futures_util::future::join_all;
use jsonwebtoken::get_current_timestamp;
use serde_json::{Value, json};

const ROLES: &str = "https://example.org/roles";

impl SignOnServers {
    async fn stored_login(&self) -> UserAgent {
        let stored = wait::until("a stored login", SOON, async || {
            let agent = self.log_in().await;
            let bytes = agent.cookies().len();
            (bytes < COOKIE_BYTES_MAX).then_some(agent).ok_or(bytes)
        });
        stored.await.unwrap()
    }
}

#[needs(Heavy)]
#[tokio::test]
async fn user_info_extends_a_login() {
    let sources = ["access-token", "id-token", "userinfo"];
    join_all(sources.map(async |source| {
        // Without an audience, its access tokens are opaque.
        let settings = format!(
            "cache-ttl = off, oidc {{ audience = CLIENT_ID, \
             console {{ claims-from = {source}, parameters.audience = \"\" }} }}"
        );
        let (site, provider) = SignOnServers::start(Vendor::Auth0, &settings).await;
        provider.change(|mock| mock.renews_no_id_token = true);
        let mut agent = site.stored_login().await;
        assert_eq!(site.renew(0, &mut agent).await, 200, "{source}");

        // The tolerance for clocks ends in a few seconds.
        let expired = json!({"exp": get_current_timestamp() - 25});
        provider.change(|mock| mock.id_token = expired);
        let mut agent = site.stored_login().await;
        let ended = wait::until("the ID token's end", SOON, async || {
            let status = site.status(0, &agent).await;
            (status == 401).then_some(()).ok_or(status)
        });
        ended.await.unwrap();
        for _ in 0..2 {
            assert_eq!(site.renew(0, &mut agent).await, 200, "{source}");
            assert_eq!(site.status(0, &agent).await, 200, "{source}");
        }
        for (info, status) in [(json!({ROLES: []}), 403), (json!({"sub": "another"}), 401)] {
            provider.change(|mock| mock.user_info = info);
            assert_eq!(site.status(0, &agent).await, status, "{source}");
        }
        assert_eq!(site.renew(0, &mut agent).await, 401, "{source}");
        site.wait_for_log("UserInfo is of another user").await;
    }))
    .await;
}

/// A dead one is no outage, and a used one is not sent again.
#[needs(Heavy)]
#[tokio::test]
async fn dead_or_used_refresh_token() {
    let (site, provider) = SignOnServers::start(Vendor::Okta, "").await;
    let mut agent = site.stored_login().await;
    provider.change(|mock| mock.id_token = json!({"iss": "another"}));
    assert_eq!(site.renew(0, &mut agent).await, 401);
    provider.change(|mock| mock.id_token = Value::Null);
    assert_eq!(site.renew(0, &mut agent).await, 200);

    // As Dex answers.
    for (of_provider, status) in [(500, 502), (400, 401)] {
        provider.change(|mock| {
            mock.token_error = Some("invalid_request");
            mock.token_error_status = Some(of_provider);
        });
        assert_eq!(site.renew(0, &mut agent).await, status);
    }
    site.wait_for_log("a login was not renewed").await;
}
