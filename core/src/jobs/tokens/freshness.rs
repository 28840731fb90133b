//! Whether a server's list of tokens may still admit (rule T2).

use crate::time::Time;
use std::time::Duration;

/// How often a server checks its list.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// For so long after a check began, a login waits for no other.
pub const FRESH_FOR: Duration = Duration::from_secs(3);
/// For so long after a check has failed, the store counts as unavailable.
const FAILURE_LASTS: Duration = Duration::from_secs(5);

/// What a login may do with the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// Use it.
    Fresh,
    /// Wait for a check: the server has just started, or was paused, or the store is slow.
    Unchecked,
    /// The store is unavailable. The list admits its tokens, and says nothing of others.
    Stale,
    /// The store has been unavailable for too long, or since the start. The list admits nobody.
    Expired,
}

/// The results of a server's checks. Their times must count a suspend of the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Freshness {
    max_age: Duration,
    /// When the last successful check began.
    checked: Option<Time>,
    /// When the last check failed, if that shows an outage.
    failed: Option<Time>,
}

impl Freshness {
    /// Before the first check. During an outage, the list admits until it has this age.
    #[must_use]
    pub const fn new(max_age: Duration) -> Self {
        Self {
            max_age,
            checked: None,
            failed: None,
        }
    }

    /// A check that began at this time has succeeded.
    pub const fn succeed(&mut self, began: Time) {
        (self.checked, self.failed) = (Some(began), None);
    }

    /// A check has failed. One that began while the list was fresh shows no outage: a pause of this
    /// server may have made it time out.
    pub fn fail(&mut self, began: Time, now: Time) {
        if !self.is_fresh(began) {
            self.failed = Some(now);
        }
    }

    /// The standing of the list.
    #[must_use]
    pub fn standing(&self, now: Time) -> Standing {
        if self.is_fresh(now) {
            Standing::Fresh
        } else if self.failed.is_none_or(|at| now.since(at) > FAILURE_LASTS) {
            Standing::Unchecked
        } else if self.checked.is_some_and(|at| now.since(at) <= self.max_age) {
            Standing::Stale
        } else {
            Standing::Expired
        }
    }

    /// Whether the list has every change that was acknowledged before this time.
    #[must_use]
    pub fn covers(&self, time: Time) -> bool {
        self.checked.is_some_and(|at| at >= time)
    }

    fn is_fresh(&self, now: Time) -> bool {
        self.checked.is_some_and(|at| now.since(at) <= FRESH_FOR)
    }
}
