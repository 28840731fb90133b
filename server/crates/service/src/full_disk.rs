//! Requests do not wait for a store whose disk is full, since only an operator can end that.

use super::{Error, Service};
use doyen_core::output::Answer;
use std::time::Duration;

/// A deletion or a kill is still tried for this long: it may fit, and free some space.
const TRY_FOR: Duration = Duration::from_secs(1);

impl Service {
    /// Refuses new work, which leaves the last space to the ends of running jobs.
    pub(super) fn check_space(&self) -> Result<(), Error> {
        self.check_disk().and_then(|()| self.check_budget())
    }

    pub(super) fn check_disk(&self) -> Result<(), Error> {
        let full = self.metadata.full_disk();
        full.map_or(Ok(()), |reason| Err(Error::unavailable(reason)))
    }

    /// How long a change is tried.
    pub(super) fn write_timeout(&self, usual: Duration) -> Duration {
        self.metadata
            .full_disk()
            .map_or(usual, |_| usual.min(TRY_FOR))
    }

    /// Core's answer, or [`Answer::Unknown`] once the store rejects writes on a full disk.
    pub(super) async fn unless_full(&self, answer: impl Future<Output = Answer>) -> Answer {
        let mut answer = std::pin::pin!(answer);
        loop {
            if let Ok(answer) = tokio::time::timeout(TRY_FOR, &mut answer).await {
                return answer;
            }
            if self.metadata.trouble().is_some() && self.metadata.full_disk().is_some() {
                return Answer::Unknown;
            }
        }
    }
}
