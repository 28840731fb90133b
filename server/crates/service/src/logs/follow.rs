//! When a followed log is read again: at once when the store reports a write of it or its owner's
//! end, and else at an interval. The followers of a log share its reads, and all share one watch.

use super::view::{LogView, Owner, view};
use crate::{Error, Service};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Change;
use doyen_support::lock::lock;
use futures_util::{StreamExt, stream};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout};

/// A store may lose notifications, and a log is declared truncated without any.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct FollowedLogs {
    /// Each log under its own key, and under that of its owner's terminal record.
    by_key: BTreeMap<Key, Weak<FollowedLog>>,
    is_watched: bool,
}

#[derive(Default)]
struct FollowedLog {
    /// Counts the store's notifications.
    changes: watch::Sender<u64>,
    last: Mutex<Option<LastRead>>,
}

struct LastRead {
    /// As counted before the read.
    changes: u64,
    ended: Instant,
    /// `None` if it failed.
    view: Option<Arc<LogView>>,
}

/// One client's share in a followed log.
pub(super) struct Subscription {
    log: Arc<FollowedLog>,
    changes: watch::Receiver<u64>,
}

impl Subscription {
    pub(super) fn new(service: &Arc<Service>, owner: &Owner) -> Result<Self, Error> {
        let layout = service.layout()?;
        let end = match owner {
            Owner::Job(id) => layout.done(id),
            Owner::Context(id) => layout.ended(id),
        };
        let mut followed = lock(&service.logs.followed);
        followed.by_key.retain(|_, log| log.strong_count() > 0);
        let known = followed.by_key.get(&end).and_then(Weak::upgrade);
        let log = known.unwrap_or_default();
        for key in [end, layout.log(owner.id())] {
            followed.by_key.insert(key, Arc::downgrade(&log));
        }
        if !std::mem::replace(&mut followed.is_watched, true) {
            let task = count_changes(Arc::clone(service));
            service.extras.tasks.spawn("followed logs", task);
        }
        let changes = log.changes.subscribe();
        Ok(Self { log, changes })
    }

    /// Waits for the next view; `None` while the store is unavailable.
    pub(super) async fn next(&mut self, service: &Service, owner: &Owner) -> Option<Arc<LogView>> {
        let _ = timeout(POLL_INTERVAL, self.changes.changed()).await;
        let wanted = *self.changes.borrow_and_update();
        let mut last = self.log.last.lock().await;
        if let Some(last) = &*last
            && last.changes >= wanted
            && last.ended.elapsed() < POLL_INTERVAL
        {
            return last.view.clone();
        }
        let changes = *self.changes.borrow_and_update();
        let view = view(service, owner).await.ok();
        *last = Some(LastRead {
            changes,
            ended: Instant::now(),
            view: view.clone(),
        });
        view
    }
}

/// Runs while any log is followed.
async fn count_changes(service: Arc<Service>) {
    let mut changes = service.metadata.watch().await.chain(stream::pending());
    loop {
        let change = timeout(POLL_INTERVAL, changes.next()).await;
        let mut followed = lock(&service.logs.followed);
        if let Ok(Some(Change::Record(key))) = change
            && let Some(log) = followed.by_key.get(&key).and_then(Weak::upgrade)
        {
            log.changes.send_modify(|count| *count += 1);
        }
        if followed.by_key.values().all(|log| log.strong_count() == 0) {
            *followed = FollowedLogs::default();
            return;
        }
    }
}
