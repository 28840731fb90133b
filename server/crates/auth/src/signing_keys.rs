//! The public keys of an OpenID provider, fetched in the background and when a token names a new one.

use super::settings::KeyTimes;
use super::{Rejection, outbound};
use doyen_support::lock::lock;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Header};
use reqwest::Client;
use serde_json::Value;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Forged tokens cause at most one fetch in this time.
const FETCH_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct KeySet {
    /// The issuer as the provider names itself.
    pub(super) issuer: String,
    keys: Vec<(Option<String>, DecodingKey)>,
    discovery: Value,
    fetched: Instant,
}

impl KeySet {
    /// A URL of the discovery document, if secrets may go there.
    pub(super) fn endpoint(&self, name: &str) -> Result<url::Url, Rejection> {
        let url = self.discovery[name]
            .as_str()
            .and_then(|url| url.parse().ok());
        url.filter(outbound::is_confidential).ok_or_else(|| {
            Rejection::Unavailable(format!(
                "the provider's discovery document has no {name} with https"
            ))
        })
    }

    /// Whether a list of the discovery document has this value. `None` without that list.
    pub(super) fn supports(&self, list: &str, value: &str) -> Option<bool> {
        Some(
            self.discovery[list]
                .as_array()?
                .iter()
                .any(|item| item == value),
        )
    }

    /// The keys that may have signed a token with this header.
    pub(super) fn candidates(&self, header: &Header) -> impl Iterator<Item = &DecodingKey> {
        let named = self.keys.iter();
        let named = named.filter(|(id, _)| header.kid.is_none() || *id == header.kid);
        let keys = named.map(|(_, key)| key);
        keys.filter(|key| key.family() == header.alg.family())
    }
}

pub(super) struct SigningKeys {
    client: Client,
    base_url: String,
    /// Where the keys are, if the discovery document is not to decide that.
    keys_url: Option<String>,
    times: KeyTimes,
    /// From a failed refresh until the next successful fetch.
    is_failing: AtomicBool,
    current: Mutex<Option<Arc<KeySet>>>,
    /// When the last fetch began, and how it ended.
    last: tokio::sync::Mutex<Option<(Instant, FetchResult)>>,
}

type FetchResult = Result<Arc<KeySet>, Rejection>;

impl SigningKeys {
    pub(super) fn new(
        client: Client,
        base_url: &str,
        keys_url: Option<String>,
        times: KeyTimes,
    ) -> Self {
        Self {
            client,
            base_url: base_url.trim_end_matches('/').to_owned(),
            keys_url,
            times,
            is_failing: AtomicBool::new(false),
            current: Mutex::default(),
            last: tokio::sync::Mutex::default(),
        }
    }

    /// The keys of the last successful fetch, unless they are too old.
    pub(super) fn known(&self) -> Option<Arc<KeySet>> {
        let current = lock(&self.current).clone();
        current.filter(|set| set.fetched.elapsed() < self.times.max_age)
    }

    /// Runs as long as the server.
    pub(super) async fn keep_fresh(&self) {
        loop {
            let mut pause = self.times.refresh_interval;
            if let Err(error) = self.latest().await {
                pause = pause.min(RETRY_INTERVAL);
                if !self.is_failing.swap(true, Ordering::Relaxed) {
                    let reason = error.to_string();
                    tracing::warn!(reason, "cannot fetch the login provider's signing keys");
                }
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// It names no host, because `/readyz` needs no login.
    pub(super) fn warning(&self) -> Option<String> {
        let effect = match self.known() {
            Some(_) => "the known ones are used until doyen.access.signing-keys.max-age",
            None => "its tokens get 503",
        };
        self.is_failing.load(Ordering::Relaxed).then(|| {
            format!("the login provider's keys cannot be fetched, so {effect}; run `doyen doctor`")
        })
    }

    pub(super) async fn current(&self) -> FetchResult {
        match self.known() {
            Some(set) => Ok(set),
            None => self.latest().await,
        }
    }

    /// The keys as the provider has them now. Callers that wait together share one fetch.
    pub(super) async fn latest(&self) -> FetchResult {
        let called = Instant::now();
        let mut last = self.last.lock().await;
        match &*last {
            Some((began, fetched)) if *began >= called => return fetched.clone(),
            Some((began, _)) => tokio::time::sleep_until((*began + FETCH_INTERVAL).into()).await,
            None => {}
        }
        let began = Instant::now();
        // This result remains if the caller is cancelled.
        let text = format!("{} did not answer in time", self.base_url);
        *last = Some((began, Err(Rejection::Unavailable(text))));
        let fetched = self.fetch().await.map(Arc::new);
        if let Ok(set) = &fetched {
            *lock(&self.current) = Some(Arc::clone(set));
            self.is_failing.store(false, Ordering::Relaxed);
        }
        *last = Some((began, fetched.clone()));
        fetched
    }

    async fn fetch(&self) -> Result<KeySet, Rejection> {
        let url = format!("{}/.well-known/openid-configuration", self.base_url);
        let document = outbound::get(&self.client, &url).await?;
        let lacks = |what| Rejection::Unavailable(format!("{url} has no {what}"));
        let issuer = document["issuer"].as_str().ok_or_else(|| lacks("issuer"))?;
        let is_safe = |url: &&str| url.parse().is_ok_and(|url| outbound::is_confidential(&url));
        let keys_url = self
            .keys_url
            .as_deref()
            .or_else(|| document["jwks_uri"].as_str().filter(is_safe))
            .ok_or_else(|| lacks("jwks_uri with https"))?;
        let set = outbound::get(&self.client, keys_url).await?;
        let keys = set["keys"].as_array().into_iter().flatten();
        let keys: Vec<_> = keys.filter_map(signing_key).collect();
        if keys.is_empty() {
            // This is no outage: the provider has withdrawn its keys.
            if set["keys"].is_array() {
                *lock(&self.current) = None;
            }
            let text = format!("{keys_url} has no public signing key");
            return Err(Rejection::Unavailable(text));
        }
        Ok(KeySet {
            issuer: issuer.to_owned(),
            keys,
            discovery: document,
            fetched: Instant::now(),
        })
    }
}

/// A set also holds keys for encryption. A symmetric key in it would let every reader sign.
fn signing_key(value: &Value) -> Option<(Option<String>, DecodingKey)> {
    let jwk: Jwk = serde_json::from_value(value.clone()).ok()?;
    let key = DecodingKey::from_jwk(&jwk).ok()?;
    let signs = matches!(
        jwk.common.public_key_use,
        None | Some(PublicKeyUse::Signature)
    );
    (signs && key.family() != AlgorithmFamily::Hmac).then_some((jwk.common.key_id, key))
}
