//! Routes changes to the connections that watch them. A host may have a thousand drivers, and a job
//! of one context must not wake the drivers of all the others.

use super::frame::{ANSWER_BYTES_MAX, Answer, encode};
use doyen_core::store::key::Key;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::broadcast;

/// An encoded frame, shared by all connections that it goes to.
pub(super) type Frame = Arc<[u8]>;

/// Up to this many changes are sent by key; more become "everything".
const CHANGES_MAX: usize = 512;
/// A connection that lags by more groups of events than this gets "everything".
const BEHIND_MAX: usize = 256;
/// The same for a connection that watches a part: each has a queue of its own.
const PART_BEHIND_MAX: usize = 64;

pub(super) struct Events {
    all: broadcast::Sender<Frame>,
    parts: Mutex<Parts>,
}

#[derive(Default)]
struct Parts {
    next: u64,
    /// The connections that watch each record or folder.
    watchers: BTreeMap<Key, BTreeSet<u64>>,
    queues: BTreeMap<u64, broadcast::Sender<Frame>>,
}

/// A watch of some records and folders. It ends when this is dropped.
pub(super) struct PartWatch {
    events: Arc<Events>,
    id: u64,
    keys: Vec<Key>,
}

impl Events {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self {
            all: broadcast::Sender::new(BEHIND_MAX),
            parts: Mutex::default(),
        })
    }

    pub(super) fn watch_all(&self) -> broadcast::Receiver<Frame> {
        self.all.subscribe()
    }

    /// Watches these records, and the records directly in the folders with these keys.
    pub(super) fn watch_part(
        self: &Arc<Self>,
        keys: Vec<Key>,
    ) -> (PartWatch, broadcast::Receiver<Frame>) {
        let (queue, frames) = broadcast::channel(PART_BEHIND_MAX);
        let mut parts = self.parts();
        let id = parts.next;
        parts.next += 1;
        parts.queues.insert(id, queue);
        for key in &keys {
            parts.watchers.entry(key.clone()).or_default().insert(id);
        }
        let events = Arc::clone(self);
        (PartWatch { events, id, keys }, frames)
    }

    /// Queues the changes of one group of commits for all their watchers.
    pub(super) fn publish(&self, changed: BTreeSet<Key>) {
        // Held to the end, so that a connection that narrows its watch now gets these in one of its
        // queues.
        let parts = self.parts();
        let mut by_watcher = BTreeMap::<u64, Vec<Key>>::new();
        for key in &changed {
            let in_folder = key.folder().and_then(|folder| parts.watchers.get(&folder));
            for id in parts
                .watchers
                .get(key)
                .into_iter()
                .chain(in_folder)
                .flatten()
            {
                by_watcher.entry(*id).or_default().push(key.clone());
            }
        }
        send(&self.all, changed.into_iter().collect());
        for (id, keys) in by_watcher {
            if let Some(queue) = parts.queues.get(&id) {
                send(queue, keys);
            }
        }
    }

    fn parts(&self) -> MutexGuard<'_, Parts> {
        self.parts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for PartWatch {
    fn drop(&mut self) {
        let mut parts = self.events.parts();
        parts.queues.remove(&self.id);
        for key in &self.keys {
            if let Some(watchers) = parts.watchers.get_mut(key) {
                watchers.remove(&self.id);
                if watchers.is_empty() {
                    parts.watchers.remove(key);
                }
            }
        }
    }
}

fn send(queue: &broadcast::Sender<Frame>, keys: Vec<Key>) {
    let answer = match keys.len() {
        0 => return,
        1..=CHANGES_MAX => Answer::Changed { keys },
        _ => Answer::ChangedEverything,
    };
    // Keys may be long; "everything" always fits.
    let frame = encode(&answer, ANSWER_BYTES_MAX)
        .or_else(|_| encode(&Answer::ChangedEverything, ANSWER_BYTES_MAX));
    if let Ok(frame) = frame {
        // There may be no receiver.
        let _ = queue.send(frame.into());
    }
}

#[cfg(test)]
mod tests {
    use super::super::frame::take;
    use super::*;
    use bytes::BytesMut;

    fn keys<T: FromIterator<Key>>(names: &[&str]) -> T {
        names.iter().map(|name| Key::new(*name)).collect()
    }

    /// The next event of a queue; "everything" has no keys.
    fn next_event(frames: &mut broadcast::Receiver<Frame>) -> Option<Vec<Key>> {
        let mut frame = BytesMut::from(&*frames.try_recv().ok()?);
        match take(&mut frame, ANSWER_BYTES_MAX).unwrap().unwrap() {
            Answer::Changed { keys } => Some(keys),
            Answer::ChangedEverything => Some(Vec::new()),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn partial_watch_gets_only_its_keys() {
        let events = Events::new();
        let mut all = events.watch_all();
        let (first, mut a) = events.watch_part(keys(&["cluster", "job/a"]));
        let (second, mut b) = events.watch_part(keys(&["cluster", "job/b"]));
        let changed = ["job/a/1", "job/a/deeper/2", "job/c/3"];
        events.publish(keys(&changed));
        assert_eq!(next_event(&mut all), Some(keys(&changed)));
        assert_eq!(next_event(&mut a), Some(keys(&["job/a/1"])));
        assert_eq!(next_event(&mut b), None);

        drop(first);
        let many = (0..CHANGES_MAX).map(|number| Key::new(format!("done/{number}")));
        events.publish(many.chain([Key::new("cluster")]).collect());
        assert_eq!(next_event(&mut all), Some(Vec::new()));
        assert_eq!(next_event(&mut b), Some(keys(&["cluster"])));

        drop(second);
        let parts = events.parts();
        assert!(parts.watchers.is_empty() && parts.queues.is_empty());
    }
}
