//! The progress of a request that stores a large object.

use doyen_support::lock::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

tokio::task_local! {
    static COPYING: Copying;
}

/// When a request has last copied or checked a piece of a file. Its timeout starts again with each piece, so a
/// file of any size can be stored, and a store that hangs is still noticed.
#[derive(Clone, Default)]
pub struct Copying(Arc<Mutex<Option<Instant>>>);

impl Copying {
    /// Runs a handler whose copies this follows.
    pub fn follow<F: Future>(self, handler: F) -> tokio::task::futures::TaskLocalFuture<Self, F> {
        COPYING.scope(self, handler)
    }

    /// Sleeps for `timeout`, and until no piece was copied for that long.
    pub async fn time_out(&self, timeout: Duration) {
        let mut left = timeout;
        while !left.is_zero() {
            tokio::time::sleep(left).await;
            left = self.left_of(timeout);
        }
    }

    /// That of the running handler. Outside a handler, one that nobody follows.
    pub fn current() -> Self {
        COPYING.try_with(Self::clone).unwrap_or_default()
    }

    pub fn note_piece(&self) {
        *lock(&self.0) = Some(Instant::now());
    }

    /// What is left of a timeout that began with the last piece; nothing if there was none.
    pub fn left_of(&self, timeout: Duration) -> Duration {
        lock(&self.0).map_or(Duration::ZERO, |last| {
            timeout.saturating_sub(last.elapsed())
        })
    }
}
