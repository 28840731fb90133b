//! The logins of browsers. A sealed cookie names the slot of the store that has the tokens, so a login
//! holds at every server.

use crate::stored_logins::{self, Slot};
use crate::{Error, Service, all_servers_are_upgraded};
use doyen_auth::Rejection;
use doyen_auth::seal::{Seal, Sealed};
use doyen_auth::sign_on::{SignOn, Tokens};
use doyen_core::records::cluster::ClusterRecord;
use doyen_core::records::layout::cluster_key;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Query;
use doyen_core::time::Stamp;
use doyen_stores::records::record;
use doyen_support::time::now;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use uuid::{NoContext, Timestamp, Uuid};

/// The cleanup goes by whole hours, and by the store's clock.
const CLEANUP_MARGIN_SECONDS: u64 = 2 * 3_600;

/// A logout is stored as a report of this owner. The cleanup of reports goes by the time in an
/// owner's id, which here lies after the login's end.
#[derive(Clone, Serialize, Deserialize)]
pub struct LoginId(String);

impl LoginId {
    pub async fn is_logged_out(&self, service: &Service) -> Result<bool, Error> {
        let key = self.logout_key(service)?;
        let snapshot = service.read(Query::keys([key.clone()])).await?;
        Ok(snapshot.records.contains_key(&key))
    }

    fn logout_key(&self, service: &Service) -> Result<Key, Error> {
        Ok(service.layout()?.report(&self.0, "logout"))
    }
}

pub struct BrowserLogin {
    pub id: LoginId,
    ends: Stamp,
    pub tokens: Tokens,
    slot: Option<Slot>,
    /// Whether the slot has got these tokens. Writing them again could undo a later renewal.
    is_stored: bool,
}

#[derive(Serialize, Deserialize)]
struct Cookie {
    id: LoginId,
    ends: Stamp,
    #[serde(flatten)]
    content: CookieContent,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum CookieContent {
    Slot(Slot),
    /// The only form that release 0.4.0 reads and writes.
    Tokens(Tokens),
}

impl Sealed for Cookie {
    const PURPOSE: &str = "login";
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct LogoutRecord {
    at: Stamp,
}

impl BrowserLogin {
    pub fn new(tokens: Tokens, lifetime: Duration) -> Self {
        let ends = Stamp(now().0 + lifetime.as_secs() * 1_000);
        let obsolete = Timestamp::from_unix(NoContext, ends.0 / 1_000 + CLEANUP_MARGIN_SECONDS, 0);
        Self {
            id: LoginId(Uuid::new_v7(obsolete).to_string()),
            ends,
            tokens,
            slot: None,
            is_stored: false,
        }
    }

    pub(crate) fn is_cookie(seal: &Seal, text: &str) -> bool {
        matches!(seal.open(text), Some(Cookie { .. }))
    }

    /// The login of a cookie, which may have ended.
    pub async fn of_cookie(service: &Service, text: &str) -> Result<Option<Self>, Error> {
        let Some(Cookie { id, ends, content }) = service.seal().await?.open(text) else {
            return Ok(None);
        };
        let (tokens, slot) = match content {
            CookieContent::Tokens(tokens) => (tokens, None),
            CookieContent::Slot(slot) => match slot.read(service).await? {
                Some(found) => (found.tokens, Some(slot)),
                None => return Ok(None),
            },
        };
        Ok(Some(Self {
            id,
            ends,
            tokens,
            is_stored: slot.is_some(),
            slot,
        }))
    }

    /// Gets new tokens, which are not checked yet. It goes on if the browser leaves.
    pub async fn renew(mut self, service: Arc<Service>) -> Result<Self, Rejection> {
        let task = tokio::spawn(async move {
            let logins = service.extras.logins.as_ref();
            let sign_on = logins.and_then(|logins| logins.sign_on.as_ref());
            let sign_on = sign_on.ok_or(Rejection::Missing)?;
            if let Some(slot) = &self.slot {
                let renewed = slot.renew(&service, sign_on, &self.tokens).await?;
                (self.tokens, self.is_stored) = (renewed.tokens, renewed.is_stored);
            } else {
                sign_on.renew(&mut self.tokens).await?;
            }
            Ok(self)
        });
        task.await
            .unwrap_or_else(|error| Err(Rejection::Unavailable(error.to_string())))
    }

    /// Stores the tokens, and returns the cookie. Beside an older server, or if the store takes no
    /// write, the cookie has the tokens itself, provided that it stays within `bytes_max`.
    pub async fn save(
        &self,
        service: &Service,
        sign_on: &SignOn,
        user: &str,
        bytes_max: usize,
    ) -> Result<String, Error> {
        let seal = service.seal().await?;
        let cookie = |content| {
            seal.close(&Cookie {
                id: self.id.clone(),
                ends: self.ends,
                content,
            })
        };
        let whole = cookie(CookieContent::Tokens(sign_on.essential(&self.tokens)));
        let fits = whole.len() <= bytes_max;
        if fits && self.slot.is_none() && !all_servers_are_upgraded(service).await.unwrap_or(true) {
            return Ok(whole);
        }
        let stored = match self.slot.clone() {
            Some(slot) if self.is_stored => Ok(slot),
            Some(slot) => {
                let updated = slot.update(service, &self.tokens, self.ends).await;
                updated.map(|()| slot)
            }
            None => Slot::take(service, user, &self.tokens, self.ends).await,
        };
        match stored {
            Ok(slot) => Ok(cookie(CookieContent::Slot(slot))),
            Err(_) if fits => Ok(whole),
            Err(error) => Err(error),
        }
    }

    /// Whether it has neither ended nor been logged out. Its token has an expiry of its own.
    pub async fn holds(&self, service: &Service) -> Result<bool, Error> {
        Ok(now() < self.ends && !self.id.is_logged_out(service).await?)
    }

    pub async fn log_out(&self, service: &Service) -> Result<(), Error> {
        let record = LogoutRecord { at: now() };
        let key = self.id.logout_key(service)?;
        if let Err(error) = stored_logins::write(service, &key, None, Some(&record)).await
            && self.holds(service).await?
        {
            return Err(error);
        }
        if let Some(slot) = &self.slot {
            // Otherwise the cleanup frees it.
            let _ = slot.free(service).await;
        }
        Ok(())
    }
}

impl Service {
    /// It is read once: a server stops when its cluster's record is replaced.
    pub async fn seal(&self) -> Result<&Seal, Error> {
        if let Some(seal) = self.seal.get() {
            return Ok(seal);
        }
        self.wait_until_joined(false).await;
        self.layout()?;
        let snapshot = self.read(Query::keys([cluster_key()])).await?;
        let cluster = record::<ClusterRecord>(&snapshot, &cluster_key(), "the cluster");
        let cluster = cluster.ok_or_else(|| Error::unavailable("the store has no cluster"))?;
        Ok(self.seal.get_or_init(|| Seal::of(&cluster.value.secret)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_cookie_keeps_released_form() {
        let released = r#"{"id":"a","ends":7,"tokens":{"bearer":"b","refresh":"c"}}"#;
        let cookie: Cookie = serde_json::from_str(released).unwrap();
        assert_eq!(serde_json::to_string(&cookie).unwrap(), released);
    }
}
