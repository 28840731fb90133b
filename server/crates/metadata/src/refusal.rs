//! Why a store that is reachable refuses commits.

use doyen_core::store::transaction::CommitOutcome;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// A reason expires after this long: a server that writes nothing would never learn that it is
/// gone.
const BELIEVED: Duration = Duration::from_secs(60);

/// A problem that an operator must fix, such as a full disk or a quota. It is cleared by the next
/// successful commit, or after a minute without another refusal.
#[derive(Debug)]
pub(super) struct Refusal {
    store: &'static str,
    last: Mutex<Option<(String, Instant)>>,
}

impl Refusal {
    /// No refusal yet. `store` is the store's name in the log.
    pub(super) const fn new(store: &'static str) -> Self {
        let last = Mutex::new(None);
        Self { store, last }
    }

    /// Records the outcome of a commit that was sent, and logs it if the state changed.
    pub(super) fn note(&self, outcome: &CommitOutcome) {
        let reason = match outcome {
            CommitOutcome::Committed { .. } => None,
            CommitOutcome::NotSent { reason } => Some(reason.clone()),
            CommitOutcome::Refused { .. } | CommitOutcome::Unknown => return,
        };
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if last.as_ref().map(|(known, _)| known) != reason.as_ref() {
            let store = self.store;
            match &reason {
                Some(reason) => tracing::warn!("the {store} store rejects writes: {reason}"),
                None => tracing::info!("the {store} store accepts writes again"),
            }
        }
        *last = reason.map(|reason| (reason, Instant::now()));
    }

    pub(super) fn reason(&self) -> Option<String> {
        let last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let (reason, at) = last.as_ref()?;
        (at.elapsed() < BELIEVED).then(|| reason.clone())
    }
}
