//! Limits the clients that follow logs and events, which must leave connections for other requests.

use super::limits::{Pool, Share};
use super::{Error, Overload};
use doyen_auth::caller::Caller;
use tokio::sync::watch;

/// For a service that is made without settings.
const FOLLOWERS_DEFAULT: usize = 512;
/// Seconds after which a follower that was refused may try again.
const FULL_RETRY: u32 = 5;

pub struct Followers {
    slots: Pool,
    stopped: watch::Receiver<bool>,
}

impl Followers {
    /// All streams end when `stopped` becomes true.
    pub fn new(followers_max: usize, stopped: watch::Receiver<bool>) -> Self {
        let slots = Pool::new(followers_max);
        Self { slots, stopped }
    }

    pub(super) fn admit(&self, caller: &Caller) -> Result<Follower, Error> {
        let Some(slot) = self.slots.try_take(caller.name(), 1) else {
            return Err(Overload::Followers.retry_after(FULL_RETRY));
        };
        Ok(Follower {
            _slot: slot,
            stopped: self.stopped.clone(),
        })
    }
}

impl Default for Followers {
    fn default() -> Self {
        Self::new(FOLLOWERS_DEFAULT, watch::channel(false).1)
    }
}

/// The slot of a stream without a known end.
pub(super) struct Follower {
    _slot: Share,
    stopped: watch::Receiver<bool>,
}

impl Follower {
    /// Returns when the server shuts down.
    pub(super) async fn stopped(&mut self) {
        if self.stopped.wait_for(|stopped| *stopped).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
