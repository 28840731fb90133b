//! The state of the OpenID providers, for `/readyz` and `doyen doctor`.

use crate::Logins;
use crate::settings::ClaimSource;
use crate::sign_on::{CALLBACK_PATH, SignOn};
use crate::signing_keys::{KeySet, SigningKeys};

const UNREACHABLE: &str = "check the provider's address, doyen.access.ca-file and HTTPS_PROXY";

/// The evidence, and a remedy.
pub enum Diagnosis {
    Ok(String),
    Warning(String, &'static str),
    Failure(String, &'static str),
}

impl Logins {
    /// Runs as long as the server.
    pub async fn keep_keys_fresh(&self) {
        let [oidc, keycloak] = self.signing_keys().map(|keys| async move {
            if let Some(keys) = keys {
                keys.keep_fresh().await;
            }
        });
        tokio::join!(oidc, keycloak);
    }

    /// The warnings name no host, because `/readyz` needs no login.
    pub fn provider_warnings(&self) -> Vec<String> {
        let keys = self.signing_keys().into_iter().flatten();
        let mut warnings: Vec<_> = keys.filter_map(SigningKeys::warning).collect();
        if let Some(oidc) = &self.oidc
            && oidc
                .keys
                .known()
                .is_some_and(|set| set.issuer != oidc.settings.issuer)
        {
            let text =
                "doyen.access.oidc.issuer is not the provider's spelling; run `doyen doctor`";
            warnings.push(text.to_owned());
        }
        warnings
    }

    /// Queries the providers, without logging anybody in.
    pub async fn diagnose_providers(&self) -> Vec<Diagnosis> {
        let mut found = Vec::new();
        for keys in self.signing_keys().into_iter().flatten() {
            found.push(match keys.latest().await {
                Ok(set) => Diagnosis::Ok(format!("the issuer {:?} has signing keys", set.issuer)),
                Err(why) => Diagnosis::Failure(why.to_string(), UNREACHABLE),
            });
        }
        if let Some(oidc) = &self.oidc
            && let Some(set) = oidc.keys.known()
        {
            if set.issuer != oidc.settings.issuer {
                found.push(Diagnosis::Failure(
                    format!(
                        "the provider calls itself {:?}, not {:?}",
                        set.issuer, oidc.settings.issuer
                    ),
                    "set doyen.access.oidc.issuer to the provider's spelling",
                ));
            }
            if let Some(sign_on) = &self.sign_on {
                found.push(diagnose_client(sign_on).await);
                found.extend(missing_features(sign_on, &set));
            }
        }
        found
    }

    fn signing_keys(&self) -> [Option<&SigningKeys>; 2] {
        [
            self.oidc.as_ref().map(|oidc| &oidc.keys),
            self.keycloak.as_ref().map(|keycloak| &keycloak.keys),
        ]
    }
}

async fn diagnose_client(sign_on: &SignOn) -> Diagnosis {
    match sign_on.check_client().await {
        Ok(()) => Diagnosis::Ok(format!(
            "the client {} is not refused; its redirect URI must be {}",
            sign_on.settings.client,
            sign_on.url(CALLBACK_PATH)
        )),
        Err(why) => Diagnosis::Failure(
            why.to_string(),
            "compare the client's id and secret with those at the provider",
        ),
    }
}

fn missing_features(sign_on: &SignOn, set: &KeySet) -> Vec<Diagnosis> {
    let settings = &sign_on.settings;
    let lacks = |list, value| set.supports(list, value) == Some(false);
    let wants_offline = settings
        .scopes
        .iter()
        .any(|scope| scope == "offline_access");
    let features = [
        (
            lacks("response_types_supported", "code")
                || lacks("code_challenge_methods_supported", "S256"),
            "the authorization code flow with PKCE",
            "turn it on at the provider",
        ),
        (
            wants_offline && lacks("scopes_supported", "offline_access"),
            "the scope offline_access",
            "remove it; Google takes access_type = offline in doyen.access.oidc.console.parameters",
        ),
        (
            settings.claims_from == ClaimSource::UserInfo
                && set.endpoint("userinfo_endpoint").is_err(),
            "a userinfo_endpoint",
            "change doyen.access.oidc.console.claims-from",
        ),
        (
            settings.logout_url.is_none() && set.endpoint("end_session_endpoint").is_err(),
            "an end_session_endpoint, so its session outlasts a logout",
            "turn it on at the provider, or set doyen.access.oidc.console.logout-url",
        ),
    ];
    let missing = features.into_iter().filter(|(is_missing, ..)| *is_missing);
    missing
        .map(|(_, what, remedy)| {
            Diagnosis::Warning(format!("the provider does not list {what}"), remedy)
        })
        .collect()
}
