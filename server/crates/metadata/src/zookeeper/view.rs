//! A cache of records that have not changed since they were read. The watches keep it current, so a
//! barrier alone is enough to answer a read from it (rules B1, B2).
//!
//! ZooKeeper sends the events of all writes that precede a `sync` before its response, and the
//! crate keeps that order. So once the session has processed all events from before that response,
//! the cache holds what the store held then, or later.

use super::Watched;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Stored;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{mpsc, oneshot};

/// The maximum number of cached records, including absent ones. Beyond it the cache is cleared,
/// which costs one read for each.
const RECORDS_MAX: usize = 4_096;
/// The maximum total size of their contents.
const BYTES_MAX: usize = 1024 * 1024;

/// Asks the session to reply once it has processed every earlier event.
pub(super) type Events = mpsc::UnboundedSender<oneshot::Sender<()>>;

/// The cached records. Each connection has its own cache, since events between connections are
/// lost.
pub(super) struct View {
    inner: Mutex<Inner>,
    /// Limited by the reads in flight.
    events: Events,
    watched: Watched,
}

#[derive(Default)]
struct Inner {
    records: BTreeMap<Key, Known>,
    bytes: usize,
    pending: u64,
    /// The connection is gone.
    is_over: bool,
}

enum Known {
    /// The read with this number is in flight, and no event has come since it was sent.
    Pending(u64),
    /// The record, or `None` if it is absent.
    Found(Option<Arc<Stored>>),
}

/// A read whose records may be cached.
pub(super) struct Pending(BTreeMap<Key, u64>);

impl View {
    pub(super) fn new(events: Events, watched: Watched) -> Self {
        Self {
            inner: Mutex::default(),
            events,
            watched,
        }
    }

    /// Whether all of these are cached, and no event has reported a change.
    pub(super) fn knows(&self, keys: &BTreeSet<Key>) -> bool {
        let inner = self.inner();
        keys.iter()
            .all(|key| matches!(inner.records.get(key), Some(Known::Found(_))))
    }

    /// Those of the records that exist, as of a barrier that has completed. `None` if one of them
    /// changed.
    pub(super) async fn find(&self, keys: &BTreeSet<Key>) -> Option<BTreeMap<Key, Arc<Stored>>> {
        let (sender, reply) = oneshot::channel();
        self.events.send(sender).ok()?;
        reply.await.ok()?;
        let inner = self.inner();
        let mut found = BTreeMap::new();
        for key in keys {
            match inner.records.get(key)? {
                Known::Found(Some(stored)) => {
                    found.insert(key.clone(), Arc::clone(stored));
                }
                Known::Found(None) => {}
                Known::Pending(_) => return None,
            }
        }
        Some(found)
    }

    /// Marks these as being read. Call it before the request is sent.
    pub(super) fn begin_read(&self, keys: &BTreeSet<Key>) -> Pending {
        let mut inner = self.inner();
        if inner.records.len() + keys.len() > RECORDS_MAX {
            inner.clear();
        }
        if inner.is_over || keys.len() > RECORDS_MAX {
            return Pending(BTreeMap::new());
        }
        inner.pending += 1;
        let now = inner.pending;
        let number = |key: &Key| match inner.records.get(key) {
            // No event has come since the earlier read, so none has come since this one.
            Some(Known::Pending(number)) => *number,
            Some(Known::Found(_)) | None => now,
        };
        // Other keys get no events.
        let keys = keys.iter().filter(|key| self.watched.has(key));
        let pending: BTreeMap<Key, u64> = keys.map(|key| (key.clone(), number(key))).collect();
        for (key, number) in &pending {
            inner.put(key, Known::Pending(*number));
        }
        Pending(pending)
    }

    /// Caches the result of a read, except for records that changed meanwhile.
    pub(super) fn keep(&self, pending: Pending, found: &BTreeMap<Key, Arc<Stored>>) {
        let mut inner = self.inner();
        for (key, number) in pending.0 {
            let is_current =
                matches!(inner.records.get(&key), Some(Known::Pending(one)) if *one == number);
            if is_current {
                inner.put(&key, Known::Found(found.get(&key).cloned()));
            }
        }
        if inner.bytes > BYTES_MAX {
            inner.clear();
        }
    }

    /// Invalidates a record.
    pub(super) fn changed(&self, key: &Key) {
        self.inner().remove(key);
    }

    /// The connection broke, so no more events arrive.
    pub(super) fn end(&self) {
        let mut inner = self.inner();
        inner.clear();
        inner.is_over = true;
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    fn put(&mut self, key: &Key, known: Known) {
        self.remove(key);
        self.bytes += known.bytes();
        self.records.insert(key.clone(), known);
    }

    fn remove(&mut self, key: &Key) {
        if let Some(known) = self.records.remove(key) {
            self.bytes -= known.bytes();
        }
    }

    fn clear(&mut self) {
        self.records.clear();
        self.bytes = 0;
    }
}

impl Known {
    fn bytes(&self) -> usize {
        match self {
            Self::Found(Some(stored)) => stored.value.len(),
            Self::Found(None) | Self::Pending(_) => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::store::transaction::{TransactionId, Version};
    use doyen_core::time::Stamp;

    /// A view whose session has always processed all events.
    fn view() -> View {
        view_of(Watched::All)
    }

    fn view_of(watched: Watched) -> View {
        let (events, mut pending) = mpsc::unbounded_channel::<oneshot::Sender<()>>();
        tokio::spawn(async move {
            while let Some(sender) = pending.recv().await {
                let _ = sender.send(());
            }
        });
        View::new(events, watched)
    }

    fn keys(names: &[&str]) -> BTreeSet<Key> {
        names.iter().map(|name| Key::new(*name)).collect()
    }

    fn found(name: &str, value: &str) -> BTreeMap<Key, Arc<Stored>> {
        let stored = Stored {
            value: value.into(),
            version: Version(0),
            created: Stamp(1),
            modified: Stamp(1),
            written_by: TransactionId("t".to_owned()),
        };
        BTreeMap::from([(Key::new(name), Arc::new(stored))])
    }

    #[tokio::test]
    async fn caches_unchanged_and_absent_records() {
        let view = view();
        let both = keys(&["a", "b"]);
        assert!(!view.knows(&both));
        let pending = view.begin_read(&both);
        assert!(!view.knows(&both) && view.find(&both).await.is_none());
        view.keep(pending, &found("a", "1"));
        assert!(view.knows(&both));
        assert_eq!(view.find(&both).await, Some(found("a", "1")));
        view.changed(&Key::new("b"));
        assert!(!view.knows(&both) && view.knows(&keys(&["a"])));
        assert_eq!(view.find(&both).await, None);
    }

    #[tokio::test]
    async fn unwatched_record_is_never_cached() {
        let view = view_of(Watched::Part {
            records: vec![Key::new("a")],
            folder: Key::new("f"),
        });
        let all = keys(&["a", "b", "f/1"]);
        view.keep(view.begin_read(&all), &found("b", "1"));
        assert!(view.knows(&keys(&["a", "f/1"])) && !view.knows(&keys(&["b"])));
    }

    #[tokio::test]
    async fn concurrent_change_is_not_cached() {
        let view = view();
        let a = keys(&["a"]);
        let first = view.begin_read(&a);
        view.changed(&Key::new("a"));
        let second = view.begin_read(&a);
        view.keep(first, &found("a", "old"));
        assert!(!view.knows(&a), "the second read may find another one");
        let third = view.begin_read(&a);
        view.keep(second, &found("a", "new"));
        view.keep(third, &found("a", "newer, or the same"));
        assert_eq!(view.find(&a).await, Some(found("a", "new")));
    }

    #[tokio::test]
    async fn cleared_on_disconnect_and_overflow() {
        let view = view();
        let a = keys(&["a"]);
        let large = "x".repeat(BYTES_MAX + 1);
        view.keep(view.begin_read(&a), &found("a", &large));
        assert!(!view.knows(&a));
        for number in 0..=RECORDS_MAX {
            let name = number.to_string();
            view.keep(view.begin_read(&keys(&[&name])), &BTreeMap::new());
        }
        assert!(!view.knows(&keys(&["0"])) && view.knows(&keys(&[&RECORDS_MAX.to_string()])));
        let pending = view.begin_read(&a);
        view.end();
        view.keep(pending, &found("a", "1"));
        view.keep(view.begin_read(&a), &found("a", "1"));
        assert!(!view.knows(&a));
    }
}
