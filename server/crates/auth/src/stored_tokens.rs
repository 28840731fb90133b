//! This server's list of the tokens in the store. A task of the service checks it, and core's
//! [`Freshness`] decides whether it admits (rule T2).

use super::{Rejection, Verdict, tokens};
use doyen_core::jobs::tokens::{Freshness, Standing, TokenList};
use doyen_core::records::tokens::TokenRecord;
use doyen_core::time::Time;
use doyen_support::time::since_boot;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};

pub struct StoredTokens {
    /// For a store that never had tokens.
    pub first: Vec<TokenRecord>,
    state: watch::Sender<(Arc<TokenList>, Freshness)>,
    wanted: Notify,
}

/// The list at one moment.
pub(super) struct Reading {
    pub(super) list: Arc<TokenList>,
    standing: Standing,
    was_checked: bool,
}

impl StoredTokens {
    pub(super) fn new(first: Vec<TokenRecord>, max_age: Duration) -> Self {
        Self {
            first,
            state: watch::Sender::new((Arc::default(), Freshness::new(max_age))),
            wanted: Notify::new(),
        }
    }

    /// Takes the result of a check that began at this time of [`since_boot`]; `None` for a failure.
    pub fn report(&self, began: Time, found: Option<Arc<TokenList>>) {
        self.state.send_modify(|(list, freshness)| match found {
            Some(found) => {
                *list = found;
                freshness.succeed(began);
            }
            None => freshness.fail(began, since_boot()),
        });
    }

    /// Returns when a request waits for a check.
    pub async fn check_is_wanted(&self) {
        self.wanted.notified().await;
    }

    /// The result of the last successful check, however old. It must not be used for a login.
    pub(super) fn last(&self) -> Option<Arc<TokenList>> {
        let (list, freshness) = &*self.state.borrow();
        freshness.covers(Time::ZERO).then(|| Arc::clone(list))
    }

    /// The list of a moment ago, unless the store is unavailable.
    pub(super) async fn recent(&self) -> Reading {
        self.wait(|standing| standing == Standing::Unchecked).await
    }

    /// The list of now, unless the store is unavailable.
    pub(super) async fn latest(&self) -> Reading {
        self.wait(|standing| matches!(standing, Standing::Unchecked | Standing::Fresh))
            .await
    }

    async fn wait(&self, needs_check: fn(Standing) -> bool) -> Reading {
        let arrival = since_boot();
        let mut changes = self.state.subscribe();
        loop {
            let (list, freshness) = changes.borrow_and_update().clone();
            let is_covered = freshness.covers(arrival);
            let standing = match is_covered {
                true => Standing::Fresh,
                false => freshness.standing(since_boot()),
            };
            if is_covered || !needs_check(standing) {
                return Reading {
                    list,
                    standing,
                    was_checked: freshness.covers(Time::ZERO),
                };
            }
            self.wanted.notify_one();
            // The sender lives as long as `self`.
            let _ = changes.changed().await;
        }
    }
}

impl Reading {
    pub(super) fn verify(&self, sha256: &str) -> Verdict {
        match (self.standing, self.list.get(sha256)) {
            (Standing::Fresh | Standing::Stale, Some(token)) => tokens::verdict(token),
            (Standing::Fresh, None) => Err(Rejection::Invalid("unknown token")),
            _ => Err(unavailable()),
        }
    }

    /// The store may have revoked a token of the file while this server was off.
    pub(super) fn require_a_check(&self) -> Result<(), Rejection> {
        self.was_checked.then_some(()).ok_or_else(unavailable)
    }

    pub(super) fn if_fresh(self) -> Result<Arc<TokenList>, Rejection> {
        let is_fresh = self.standing == Standing::Fresh;
        is_fresh.then_some(self.list).ok_or_else(unavailable)
    }
}

fn unavailable() -> Rejection {
    Rejection::Unavailable("the tokens cannot be read from the store".to_owned())
}
