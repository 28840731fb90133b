//! Equal reads that wait together are sent once. A reader joins only a read that has not been sent,
//! so it still sees every write that was acknowledged before it asked (rule B2).

use doyen_support::lock::lock;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// How long a read waits for an earlier one. With the store's timeout it fits a read's deadline.
pub(super) const WAIT_MAX: Duration = Duration::from_millis(150);

/// The result of a read that goes on whether or not this is awaited; `None` at a shutdown.
pub(super) type Pending<V> = Shared<BoxFuture<'static, Option<V>>>;

/// The reads that have not ended, oldest first. Admission limits their number.
pub(super) struct SharedReads<Q, V>(Arc<Mutex<Vec<Read<Q, V>>>>);

struct Read<Q, V> {
    /// Its address identifies the read.
    query: Arc<Q>,
    is_sent: bool,
    result: Pending<V>,
}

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
        let mut reads = lock(&self.0);
        let earlier = match reads.iter().rfind(|read| *read.query == query) {
            Some(waiting) if !waiting.is_sent => return waiting.result.clone(),
            earlier => earlier.map(|read| read.result.clone()),
        };
        let (sender, receiver) = oneshot::channel();
        let result = receiver.map(Result::ok).boxed().shared();
        let query = Arc::new(query);
        reads.push(Read {
            query: Arc::clone(&query),
            is_sent: false,
            result: result.clone(),
        });
        let reads = Arc::clone(&self.0);
        tokio::spawn(async move {
            if let Some(earlier) = earlier {
                drop(timeout(WAIT_MAX, earlier).await);
            }
            for read in lock(&reads).iter_mut() {
                read.is_sent |= Arc::ptr_eq(&read.query, &query);
            }
            let found = send.await;
            lock(&reads).retain(|read| !Arc::ptr_eq(&read.query, &query));
            // All readers may have given up.
            let _ = sender.send(found);
        });
        result
    }
}
