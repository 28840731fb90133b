//! The tokens of browsers in the metadata store, each encrypted with a secret that only its browser has.
//!
//! A user has a fixed number of slots, so logins cannot fill the store. They lie in one folder of
//! reports whose name is not hexadecimal, and which the cleanup of reports therefore does not visit.
//!
//! A login beyond the slots replaces the user's oldest. While the store is unavailable or
//! read-only, browsers get 503 and no login begins. While any server lacks single sign-on, a new
//! login keeps tokens of up to 8 KB in its cookies instead.

mod renewal;

use crate::{Error, Service};
use doyen_auth::seal::{Seal, Sealed};
use doyen_auth::sign_on::Tokens;
use doyen_core::records::cluster::Secret;
use doyen_core::store::Versioned;
use doyen_core::store::content::Record;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Query, Snapshot, Version};
use doyen_core::time::Stamp;
use doyen_stores::logs::SharedStores;
use doyen_stores::records::record;
use doyen_support::hex::hex;
use doyen_support::time::now;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const SLOTS_PER_USER: usize = 16;
/// Half of what a transaction may have.
const SEALED_BYTES_MAX: usize = 128 * 1024;
/// Tabs that log in together compete for one slot.
const ATTEMPTS_MAX: usize = 8;
/// The logout of a page that was left open still needs its ID token.
const KEPT_AFTER_END_MS: u64 = 3 * 24 * 3_600_000;
const CLEANUP_INTERVAL: Duration = Duration::from_secs(3_600);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const PAGE_RECORDS: usize = 16;
/// The only record in the folder that is no slot.
pub(crate) const UPGRADED_SERVERS: &str = "readers";

/// Where a login's tokens are, and what opens them.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Slot {
    name: String,
    secret: Secret,
}

/// What a read has found in a slot.
pub(crate) struct OpenSlot {
    pub(crate) tokens: Tokens,
    record: SlotRecord,
    version: Version,
    /// The time since its last write.
    age: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct SlotRecord {
    ends: Stamp,
    tokens: String,
}

#[derive(Serialize, Deserialize)]
struct SlotContent(Tokens);

impl Sealed for SlotContent {
    const PURPOSE: &str = "tokens";
}

impl SlotRecord {
    fn new(tokens: &Tokens, ends: Stamp, secret: &Secret) -> Result<Self, Error> {
        let tokens = Seal::of(secret).close(&SlotContent(tokens.clone()));
        if tokens.len() > SEALED_BYTES_MAX {
            let text =
                "Your tokens are larger than 96 KB: the provider must put fewer claims into them.";
            return Err(Error::Invalid(text.to_owned()));
        }
        Ok(Self { ends, tokens })
    }

    fn of(snapshot: &Snapshot, key: &Key) -> Option<Versioned<Self>> {
        record(snapshot, key, "a browser's login")
    }

    const fn is_obsolete(&self, now: Stamp) -> bool {
        self.ends.0.saturating_add(KEPT_AFTER_END_MS) < now.0
    }
}

impl Slot {
    /// Takes the slot of a login that has ended, or a free one, or that of the user's oldest login.
    pub(crate) async fn take(
        service: &Service,
        user: &str,
        tokens: &Tokens,
        ends: Stamp,
    ) -> Result<Self, Error> {
        let secret = Seal::new_secret();
        let new = SlotRecord::new(tokens, ends, &secret)?;
        let user = hex(&Sha256::digest(user)[..16]);
        let name = |index: usize| format!("{user}-{index}");
        let keys = (0..SLOTS_PER_USER).map(|index| key(service, &name(index)));
        let keys = keys.collect::<Result<Vec<_>, _>>()?;
        let attempt = || async {
            let snapshot = service.read(Query::keys(keys.clone())).await?;
            let now = now();
            let end = |index: &usize| {
                SlotRecord::of(&snapshot, &keys[*index]).map_or(now, |slot| slot.value.ends)
            };
            let index = (0..SLOTS_PER_USER).min_by_key(end).unwrap_or_default();
            let version = snapshot
                .records
                .get(&keys[index])
                .map(|stored| stored.version);
            write(service, &keys[index], version, Some(&new)).await?;
            Ok(index)
        };
        let name = name(with_retries(service, attempt).await?);
        Ok(Self { name, secret })
    }

    /// `None` if it was freed, or another login has taken it.
    pub(crate) async fn read(&self, service: &Service) -> Result<Option<OpenSlot>, Error> {
        let key = key(service, &self.name)?;
        let snapshot = service.read(Query::keys([key.clone()])).await?;
        Ok(SlotRecord::of(&snapshot, &key).and_then(|slot| {
            let SlotContent(tokens) = Seal::of(&self.secret).open(&slot.value.tokens)?;
            Some(OpenSlot {
                tokens,
                record: slot.value,
                version: slot.version,
                age: Duration::from_millis(snapshot.stamp.0.saturating_sub(slot.modified.0)),
            })
        }))
    }

    pub(crate) async fn update(
        &self,
        service: &Service,
        tokens: &Tokens,
        ends: Stamp,
    ) -> Result<(), Error> {
        let new = SlotRecord::new(tokens, ends, &self.secret)?;
        with_retries(service, || self.replace(service, Some(&new))).await
    }

    pub(crate) async fn free(&self, service: &Service) -> Result<(), Error> {
        self.replace(service, None).await
    }

    /// Does nothing to a slot that this login has lost.
    async fn replace(&self, service: &Service, new: Option<&SlotRecord>) -> Result<(), Error> {
        let Some(OpenSlot { version, .. }) = self.read(service).await? else {
            return Ok(());
        };
        write(service, &key(service, &self.name)?, Some(version), new).await
    }
}

pub(super) fn start(service: &Arc<Service>) {
    let logins = service.extras.logins.as_ref();
    if logins.is_none_or(|logins| logins.sign_on.is_none()) {
        return;
    }
    let weak = Arc::downgrade(service);
    service
        .extras
        .tasks
        .spawn("the cleanup of logins", async move {
            let mut pause = RETRY_PAUSE;
            while let Some(service) = weak.upgrade() {
                pause = if !service.gateway.view().takes_calls {
                    RETRY_PAUSE
                } else if let Err(error) = clean(&service).await {
                    tracing::debug!(%error, "old logins stay until the next cleanup");
                    CLEANUP_INTERVAL.min(pause * 2)
                } else {
                    CLEANUP_INTERVAL
                };
                drop(service);
                sleep(pause).await;
            }
        });
}

async fn clean(service: &Service) -> Result<(), Error> {
    let servers = key(service, UPGRADED_SERVERS)?;
    let Some(folder) = servers.folder() else {
        return Ok(());
    };
    let mut next = Some(Query::default().with_page(folder.clone(), PAGE_RECORDS));
    while let Some(query) = next {
        let snapshot = service.read(query.clone()).await?;
        for key in snapshot.records.keys() {
            if key.is_in(&folder)
                && *key != servers
                && let Some(slot) = SlotRecord::of(&snapshot, key)
                && slot.value.is_obsolete(snapshot.stamp)
            {
                write::<SlotRecord>(service, key, Some(slot.version), None).await?;
            }
        }
        next = query.next_pages(&snapshot);
    }
    Ok(())
}

pub(crate) fn key(service: &Service, name: &str) -> Result<Key, Error> {
    Ok(service.layout()?.report("login", name))
}

pub(crate) async fn write<T: Record>(
    service: &Service,
    key: &Key,
    read: Option<Version>,
    new: Option<&T>,
) -> Result<(), Error> {
    let stores = SharedStores::new(service.layout()?, &service.metadata, &service.binaries);
    let written = stores.write(key, read, new).await;
    written
        .map(drop)
        .map_err(|error| Error::StoreUnavailable(error.to_string()))
}

async fn with_retries<T, F>(service: &Service, attempt: impl Fn() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let attempts = async {
        for _ in 1..ATTEMPTS_MAX {
            if let Ok(done) = attempt().await {
                return Ok(done);
            }
            sleep(RETRY_PAUSE).await;
        }
        attempt().await
    };
    let outcome = timeout(service.settings.read_deadline * 2, attempts).await;
    outcome.unwrap_or_else(|_| Err(Error::StoreUnavailable("no response in time".to_owned())))
}
