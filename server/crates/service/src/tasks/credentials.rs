//! Watches the files of logins, and the expiry of certificates and tokens. Probes read the result, so
//! they never wait for a file.

use doyen_auth::Logins;
use doyen_auth::tokens::timestamp;
use doyen_support::net::tls::expiry::Expiry;
use doyen_support::reloadable::Reloadable;
use std::sync::Arc;
use std::time::Duration;
use time::OffsetDateTime;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The alert `DoyenCredentialExpiring` has the same time.
const WARN_BEFORE: Duration = Duration::from_secs(7 * 24 * 3600);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Credential {
    Https,
    Cluster,
    Token,
}

impl Credential {
    pub const ALL: [Self; 3] = [Self::Https, Self::Cluster, Self::Token];

    pub const fn label(self) -> &'static str {
        match self {
            Self::Https => "https",
            Self::Cluster => "cluster",
            Self::Token => "token",
        }
    }

    const fn description(self) -> &'static str {
        match self {
            Self::Https => "a certificate of the HTTPS port",
            Self::Cluster => "a certificate of the cluster port",
            Self::Token => "a token (see `doyen token list`)",
        }
    }
}

#[derive(Default)]
pub struct CredentialStatus {
    /// The key of each file of logins, and whether the file can be used.
    pub files: Vec<(&'static str, bool)>,
    pub expiries: Vec<(Credential, OffsetDateTime)>,
    provider_warnings: Vec<String>,
}

impl CredentialStatus {
    /// They name no user and quote no file, because `/readyz` needs no login.
    pub fn warnings(&self) -> Vec<String> {
        let invalid = self.files.iter().filter(|(_, is_valid)| !is_valid);
        let invalid = invalid.map(|(key, _)| {
            format!("{key} is invalid or unreadable, so its logins get 503; see the server's log")
        });
        let soon = OffsetDateTime::now_utc() + WARN_BEFORE;
        let expiring = self.expiries.iter().filter(|(_, at)| *at < soon);
        let expiring = expiring.map(|(credential, at)| {
            let at = timestamp(*at).unwrap_or_default();
            format!("{} expires at {at}; replace it", credential.description())
        });
        let providers = self.provider_warnings.iter().cloned();
        invalid.chain(expiring).chain(providers).collect()
    }
}

pub async fn watch(
    logins: Option<Arc<Logins>>,
    ports: Vec<(Credential, Arc<Expiry>)>,
    published: Reloadable<CredentialStatus>,
) {
    let mut logged = Vec::new();
    loop {
        let mut status = CredentialStatus::default();
        if let Some(logins) = &logins {
            status.files = logins.check_files().await;
            status.provider_warnings = logins.provider_warnings();
            if let Some(at) = logins.next_token_expiry().await {
                status.expiries.push((Credential::Token, at));
            }
        }
        for (credential, expiry) in ports.clone() {
            if let Ok(Some(at)) = tokio::task::spawn_blocking(move || expiry.get()).await {
                status.expiries.push((credential, at));
            }
        }
        let warnings = status.warnings();
        for warning in warnings.iter().filter(|text| !logged.contains(*text)) {
            tracing::warn!("{warning}");
        }
        logged = warnings;
        published.set(status);
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
