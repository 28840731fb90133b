//! Sends equal reads that wait together once, as [`EqualReads`] decides.

use doyen_core::jobs::coalescing::{EqualReads, WAIT_MAX};
use doyen_support::lock::lock;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use std::sync::{Arc, Mutex};
use tokio::sync::oneshot;
use tokio::time::timeout;

/// The result of a read that goes on whether or not this is awaited; `None` at a shutdown.
pub(super) type Pending<V> = Shared<BoxFuture<'static, Option<V>>>;

pub(super) struct SharedReads<Q, V>(Arc<Mutex<EqualReads<Q, Pending<V>>>>);

impl<Q, V> Default for SharedReads<Q, V> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<Q, V> SharedReads<Q, V>
where
    Q: PartialEq + Send + Sync + 'static,
    V: Clone + Send + Sync + 'static,
{
    /// Runs `send`, which must have a timeout, unless a read of this query waits to be sent.
    pub(super) fn join(
        &self,
        query: Q,
        send: impl Future<Output = V> + Send + 'static,
    ) -> Pending<V> {
        let (sender, receiver) = oneshot::channel();
        let own = receiver.map(Result::ok).boxed().shared();
        let (result, new) = lock(&self.0).join(query, own);
        let Some(read) = new else { return result };
        let reads = Arc::clone(&self.0);
        tokio::spawn(async move {
            if let Some(earlier) = read.after {
                drop(timeout(WAIT_MAX, earlier).await);
            }
            lock(&reads).mark_sent(read.id);
            let value = send.await;
            lock(&reads).end(read.id);
            // All readers may have stopped waiting.
            let _ = sender.send(value);
        });
        result
    }
}
