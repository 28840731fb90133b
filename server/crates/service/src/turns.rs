//! Writes of one record take turns on a server, since all but one of them would be refused.

use doyen_support::lock::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::OwnedMutexGuard;

pub(super) struct Turns<K>(Mutex<BTreeMap<K, Weak<tokio::sync::Mutex<()>>>>);

impl<K> Default for Turns<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord> Turns<K> {
    /// Waits until all who asked for this record earlier have dropped their turns.
    pub(super) async fn take(&self, record: K) -> OwnedMutexGuard<()> {
        let queue = {
            let mut turns = lock(&self.0);
            turns.retain(|_, queue| queue.strong_count() > 0);
            let queue = turns.get(&record).and_then(Weak::upgrade);
            let queue = queue.unwrap_or_default();
            turns.insert(record, Arc::downgrade(&queue));
            queue
        };
        queue.lock_owned().await
    }
}
