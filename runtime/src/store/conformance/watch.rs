//! A watch yields `Everything` first, and then every client's changes (rule B1).

use super::{Dao, Scratch, committed};
use crate::platform::timeout;
use crate::store::Changes;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Change, Version};
use futures_util::StreamExt;
use std::time::Duration;

/// How long an event may take.
const EVENT: Duration = Duration::from_secs(5);

pub(super) async fn next(changes: &mut Changes, why: &str) -> Change {
    match timeout(EVENT, changes.next()).await {
        Ok(Some(change)) => change,
        Ok(None) => panic!("the watch ended: {why}"),
        Err(_) => panic!("no event within {EVENT:?}: {why}"),
    }
}

/// Waits for the event of this record; events may be merged into "everything".
pub(super) async fn expect_event(changes: &mut Changes, key: &Key) {
    let is_it = |change: &Change| match change {
        Change::Everything => true,
        Change::Record(changed) => changed == key,
    };
    let arrival = async { while !is_it(&next(changes, key.as_str()).await) {} };
    let arrival = timeout(EVENT, arrival).await;
    assert!(arrival.is_ok(), "no event of `{key}` within {EVENT:?}");
}

pub(super) async fn check_changes_of_others(client: &Dao, other: &Dao) {
    let at = Scratch::new("watch");
    let mut changes = other.watch().await;
    let first = next(&mut changes, "the first event").await;
    assert_eq!(first, Change::Everything, "the first event of a watch");
    let key = at.key("a");
    for _ in 0..5 {
        for step in [
            at.transaction().create(key.clone(), "1".into()),
            at.transaction().put(key.clone(), "2".into(), Version(0)),
            at.transaction().delete(key.clone(), Version(1)),
        ] {
            committed(client, step).await;
            expect_event(&mut changes, &key).await;
        }
    }
    let b = at.key("b");
    let c = at.key("c");
    let both = at
        .transaction()
        .create(b.clone(), "1".into())
        .create(c.clone(), "1".into());
    committed(client, both).await;
    // In any order, or merged.
    let mut waiting = vec![b, c];
    while !waiting.is_empty() {
        match next(&mut changes, "of a transaction of two records").await {
            Change::Everything => waiting.clear(),
            Change::Record(changed) => waiting.retain(|key| *key != changed),
        }
    }
}

pub(super) async fn check_every_watcher(client: &Dao, other: &Dao) {
    let at = Scratch::new("watchers");
    let mut watchers = Vec::new();
    for dao in [client, client, other] {
        let mut changes = dao.watch().await;
        next(&mut changes, "the first event").await;
        watchers.push(changes);
    }
    let key = at.key("a");
    committed(client, at.transaction().create(key.clone(), "1".into())).await;
    for changes in &mut watchers {
        expect_event(changes, &key).await;
    }
}
