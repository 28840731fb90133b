//! The responses of a provider that log nobody in, and what their refusals say.

use super::SignOnServers;
use doyen_tests::services::openid::{CLIENT, Vendor};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

#[tokio::test]
async fn id_tokens_and_user_info() {
    let settings =
        "oidc { console.parameters.max_age = 600, required-claims.groups = [a, analysts] }";
    let (site, provider) = SignOnServers::start(Vendor::Okta, settings).await;
    let denied =
        json!({"code": null, "error": "access_denied", "error_description": "not\nassigned"});
    for (redirect, words) in [
        (denied, "access_denied (not assigned)"),
        (
            json!({"code": "another"}),
            "invalid_grant (unknown or used)",
        ),
        (json!({"iss": "another"}), "another issuer"),
        (json!({"state": "another"}), "not begun in this browser"),
    ] {
        provider.change(|mock| mock.redirect = redirect);
        site.assert_refused(words).await;
    }
    site.wait_for_log("access_denied (not assigned)").await;
    provider.change(|mock| mock.redirect = Value::Null);
    for (claims, words) in [
        (json!({"iss": "another"}), "another issuer"),
        (json!({"aud": "doyen"}), "another login"),
        (json!({"aud": [CLIENT, "another"]}), "another login"),
        (json!({"azp": "another"}), "another login"),
        (json!({"typ": "at+jwt"}), "another login"),
        (json!({"nonce": null}), "another login"),
        (json!({"nonce": "another"}), "another login"),
        (json!({"exp": 1}), "expired"),
        (json!({"sub": null}), "lacks sub or iat"),
        (json!({"iat": null}), "lacks sub or iat"),
        (json!({"auth_time": 1}), "max_age"),
        (json!({"auth_time": null}), "max_age"),
        (json!({"sub": "another"}), "UserInfo is of another user"),
        (json!({"groups": ["another"]}), "required-claims"),
    ] {
        provider.change(|mock| mock.id_token = claims);
        site.assert_refused(words).await;
    }
    provider.change(|mock| mock.id_token = json!({"aud": [CLIENT, "another"], "azp": CLIENT}));
    let mut agent = site.log_in().await;
    for (error, status) in [
        (Some("interaction_required"), 401),
        (Some("server_error"), 502),
        (None, 200),
    ] {
        provider.change(|mock| mock.token_error = error);
        assert_eq!(site.renew(0, &mut agent).await, status);
    }
    provider.change(|mock| {
        mock.id_token = json!({"sub": "another"});
        mock.user_info = mock.id_token.clone();
    });
    assert_eq!(site.renew(0, &mut agent).await, 401);
    // Its refresh token is used up, and Okta needs an ID token.
    agent.log_out(&site.url(0, "")).await;
    assert!(!provider.has_session());
}

#[tokio::test]
async fn fallback_claim_for_missing_audience() {
    let (site, provider) = SignOnServers::start(Vendor::Cognito, "").await;
    for (claims, words) in [
        (json!({"client_id": "another"}), "claims-from = id-token"),
        (json!({"aud": "another"}), "another audience"),
        (json!({"token_use": null}), "required-claims"),
    ] {
        provider.change(|mock| mock.access_token = claims);
        site.assert_refused(words).await;
        assert_eq!(site.api_status(&provider.issued("access_token")).await, 401);
    }
}

/// They do so until that is turned off. Missing groups are reported.
#[tokio::test]
async fn groups_grant_roles_by_name() {
    let (site, provider) = SignOnServers::start(Vendor::Entra, "oidc.roles-claim = groups").await;
    site.wait_for_log("doyen.access.role-names-grant: a role or group in the claim groups")
        .await;
    provider.change(|mock| mock.access_token = json!({"groups": ["jobs", "all-users", "*"]}));
    let agent = site.log_in().await;
    site.configure(0, "doyen.access.role-names-grant = off");
    let pid = site.server.server(0).pid().unwrap();
    kill_process(Pid::from_raw(pid.cast_signed()).unwrap(), Signal::HUP).unwrap();
    site.wait_for_log("config-reloaded").await;
    assert_eq!(site.status(0, &agent).await, 403);
    assert_eq!(site.api_status(&provider.issued("access_token")).await, 403);
    provider.change(|mock| mock.access_token = json!({"groups": ["analysts"]}));
    site.log_in().await;

    provider.change(|mock| mock.access_token = Value::Null);
    provider.set_groups(201);
    site.assert_refused("left the groups out").await;
    site.wait_for_log("left the groups out").await;
}
