//! Why a store, though it is reached, takes no commits.

use doyen_core::store::transaction::CommitOutcome;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// A reason is believed for so long: a server that writes nothing would never learn that it is gone.
const BELIEVED: Duration = Duration::from_secs(60);

/// What people must mend, such as a full disk or a quota. Gone with the next commit that the store
/// takes, or after a minute without another refusal.
#[derive(Debug)]
pub(super) struct Refusal {
    store: &'static str,
    last: Mutex<Option<(String, Instant)>>,
}

impl Refusal {
    /// None yet; the log calls the store so.
    pub(super) const fn new(store: &'static str) -> Self {
        let last = Mutex::new(None);
        Self { store, last }
    }

    /// Takes note of what became of a commit that was sent; logged when it is news.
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
