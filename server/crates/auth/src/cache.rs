//! Logins that a provider accepted a moment ago. Refusals are never cached.

use super::Identity;
use anyhow::anyhow;
use hashlink::LruCache;
use sha2::{Digest, Sha256};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

const ENTRIES_MAX: usize = 10_000;

/// A salted hash of credentials. Unlike in spark-jobserver, the password is part of it.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Key([u8; 32]);

type Entries = LruCache<Key, (Arc<Identity>, Instant)>;

pub(super) struct Cache {
    ttl: Duration,
    salt: [u8; 32],
    entries: Mutex<Entries>,
}

impl Cache {
    pub(super) fn new(ttl: Duration) -> anyhow::Result<Self> {
        let mut salt = [0; 32];
        getrandom::fill(&mut salt).map_err(|error| anyhow!("no random numbers: {error}"))?;
        Ok(Self {
            ttl,
            salt,
            entries: Mutex::new(LruCache::new(ENTRIES_MAX)),
        })
    }

    /// A cache with the same settings and no entry.
    pub(super) fn emptied(&self) -> Self {
        Self {
            entries: Mutex::new(LruCache::new(ENTRIES_MAX)),
            ..*self
        }
    }

    /// `user` is empty for a bearer token.
    pub(super) fn key(&self, user: &str, secret: &str) -> Key {
        let hasher = Sha256::new_with_prefix(self.salt).chain_update(user.len().to_be_bytes());
        Key(hasher
            .chain_update(user)
            .chain_update(secret)
            .finalize()
            .into())
    }

    pub(super) fn get(&self, key: Key) -> Option<Arc<Identity>> {
        let mut entries = self.lock();
        let (identity, until) = entries.get(&key)?;
        (Instant::now() < *until).then(|| Arc::clone(identity))
    }

    pub(super) fn has_user(&self, name: &str) -> bool {
        let entries = self.lock();
        let now = Instant::now();
        let name = name.to_lowercase();
        let mut valid = entries.iter().filter(|(_, (_, until))| now < *until);
        valid.any(|(_, (identity, _))| identity.name.as_str().to_lowercase() == name)
    }

    /// Keeps a login, but no longer than `valid_for`.
    pub(super) fn insert(&self, key: Key, identity: &Arc<Identity>, valid_for: Duration) {
        let until = Instant::now() + self.ttl.min(valid_for);
        self.lock().insert(key, (Arc::clone(identity), until));
    }

    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
