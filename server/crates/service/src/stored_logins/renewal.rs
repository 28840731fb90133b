//! One renewal of a login at a time, at all servers: a provider that rotates refresh tokens revokes
//! the login if it gets one twice.
//!
//! A request takes the refresh token out of the slot before it uses it. The others wait for the new tokens.

use super::{OpenSlot, RETRY_PAUSE, Slot, SlotRecord, key, with_retries, write};
use crate::{Error, Service};
use doyen_auth::Rejection;
use doyen_auth::sign_on::{SignOn, Tokens};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The default timeout of a provider. A renewal that takes longer still stores its tokens.
const WAIT_MAX: Duration = Duration::from_secs(10);

pub(crate) struct RenewedLogin {
    pub(crate) tokens: Tokens,
    pub(crate) is_stored: bool,
}

impl Slot {
    /// Returns newer tokens than `old`. Dropping this future can lose the refresh token.
    pub(crate) async fn renew(
        &self,
        service: &Service,
        sign_on: &SignOn,
        old: &Tokens,
    ) -> Result<RenewedLogin, Rejection> {
        let unavailable = |error: Error| Rejection::Unavailable(error.to_string());
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            let found = self.read(service).await.map_err(unavailable)?;
            let found = found.ok_or(Rejection::Missing)?;
            if found.tokens.differ_from(old) {
                return Ok(RenewedLogin {
                    tokens: found.tokens,
                    is_stored: true,
                });
            }
            let is_late = Instant::now() >= deadline;
            match found.tokens.without_refresh() {
                // The provider gave none, or the server that took it has died.
                None if is_late || found.age >= WAIT_MAX => return Err(Rejection::Expired),
                None => {}
                Some(_) if is_late => {
                    let text = "other renewals of this login have failed";
                    return Err(Rejection::Unavailable(text.to_owned()));
                }
                Some(rest) => {
                    let taken = self.take_refresh(service, &found, &rest).await;
                    if let Some(left) = taken.map_err(unavailable)? {
                        return self.exchange(service, sign_on, &found, &left).await;
                    }
                }
            }
            sleep(RETRY_PAUSE * 2).await;
        }
    }

    /// Returns what it leaves in the slot, or `None` if another request was first.
    async fn take_refresh(
        &self,
        service: &Service,
        found: &OpenSlot,
        rest: &Tokens,
    ) -> Result<Option<SlotRecord>, Error> {
        let left = SlotRecord::new(rest, found.record.ends, &self.secret)?;
        let key = key(service, &self.name)?;
        let attempt = || async {
            let Err(error) = write(service, &key, Some(found.version), Some(&left)).await else {
                return Ok(true);
            };
            // Only a new version shows who was first. Each seal has its own nonce.
            match self.read(service).await? {
                Some(now) if now.version == found.version => Err(error),
                now => Ok(now.is_some_and(|now| now.record == left)),
            }
        };
        let is_first = with_retries(service, attempt).await?;
        Ok(is_first.then_some(left))
    }

    async fn exchange(
        &self,
        service: &Service,
        sign_on: &SignOn,
        found: &OpenSlot,
        left: &SlotRecord,
    ) -> Result<RenewedLogin, Rejection> {
        let mut tokens = found.tokens.clone();
        if let Err(why) = sign_on.renew(&mut tokens).await {
            // Puts the latest refresh token back. If this fails too, the user logs in again.
            if let Ok(record) = SlotRecord::new(&tokens, left.ends, &self.secret) {
                let _ = with_retries(service, || self.swap(service, left, &record)).await;
            }
            return Err(why);
        }
        let is_stored = self.update(service, &tokens, left.ends).await.is_ok();
        Ok(RenewedLogin { tokens, is_stored })
    }

    async fn swap(
        &self,
        service: &Service,
        from: &SlotRecord,
        to: &SlotRecord,
    ) -> Result<(), Error> {
        let Some(now) = self.read(service).await?.filter(|now| now.record == *from) else {
            return Ok(());
        };
        write(
            service,
            &key(service, &self.name)?,
            Some(now.version),
            Some(to),
        )
        .await
    }
}
