//! Servers, stores and transactions of these tests.

use doyen::store::zookeeper::{ZooKeeperOptions, ZooKeeperStore};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    Change, CommitOutcome, Query, ReadOutcome, Snapshot, Stored, Transaction, TransactionId,
};
use doyen_runtime::store::{Changes, MetaDataDao};
use doyen_tests::services::zookeeper;
use futures_util::StreamExt;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Long enough for anything that is not broken, on a busy machine.
pub(crate) const SOON: Duration = Duration::from_secs(30);

/// So many servers of the current release.
pub(crate) async fn servers(count: usize) -> zookeeper::ZooKeeper {
    let servers = count;
    start(zookeeper::Options {
        servers,
        ..Default::default()
    })
    .await
}

pub(crate) async fn start(options: zookeeper::Options) -> zookeeper::ZooKeeper {
    let started = zookeeper::ZooKeeper::start(options, &mut |_| ()).await;
    started.unwrap_or_else(|error| panic!("no ZooKeeper: {error:#}"))
}

pub(crate) fn store(servers: &str, dir: &str) -> ZooKeeperStore {
    ZooKeeperStore::open(ZooKeeperOptions::new(servers, dir)).unwrap()
}

/// A store that waits long for answers: for promises, which hold on the busiest machine.
pub(crate) fn patient(servers: &str, dir: &str) -> ZooKeeperStore {
    let mut options = ZooKeeperOptions::new(servers, dir);
    options.store_call = Duration::from_secs(20);
    ZooKeeperStore::open(options).unwrap()
}

pub(crate) fn transaction(id: &str) -> Transaction {
    Transaction::new(TransactionId(id.to_owned()))
}

pub(crate) fn create(id: &str, key: &str) -> Transaction {
    transaction(id).create(Key::new(key), format!("{{\"by\":\"{id}\"}}").into())
}

/// Commits until it is done; says how long that took. Refused means done by an earlier try.
pub(crate) async fn commit_at_last(store: &ZooKeeperStore, key: &str) -> Duration {
    let start = Instant::now();
    let mut said = Vec::new();
    while start.elapsed() < SOON {
        match store.commit(create("at-last", key)).await {
            CommitOutcome::Committed { .. } | CommitOutcome::Refused { .. } => {
                return start.elapsed();
            }
            other => said.push(format!("{other:?}")),
        }
    }
    said.dedup();
    panic!("`{key}` not committed within {SOON:?}: {said:?}");
}

/// Reads until it is answered: on a busy machine a read may take longer than a call may.
pub(crate) async fn snapshot(store: &ZooKeeperStore, query: Query) -> Snapshot {
    let end = Instant::now() + Duration::from_secs(20);
    loop {
        match store.read(query.clone()).await {
            ReadOutcome::Snapshot(snapshot) => return snapshot,
            ReadOutcome::Failed { reason } => {
                assert!(Instant::now() < end, "no read within 20 s: {reason}");
            }
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

pub(crate) async fn record(store: &ZooKeeperStore, key: &str) -> Option<Arc<Stored>> {
    let key = Key::new(key);
    snapshot(store, Query::keys([key.clone()]))
        .await
        .records
        .get(&key)
        .cloned()
}

/// Waits for an event.
pub(crate) async fn wait_for_change(changes: &mut Changes, wanted: &Change) {
    let wait = async {
        while let Some(change) = changes.next().await {
            if change == *wanted {
                return;
            }
        }
        panic!("the watch ended");
    };
    let arrived = tokio::time::timeout(SOON, wait).await;
    assert!(arrived.is_ok(), "no {wanted:?} within {SOON:?}");
}

/// Commits through one store until the other's watch reports such a commit by its record.
pub(crate) async fn events_come(changes: &mut Changes, by: &ZooKeeperStore, folder: &str) {
    let start = Instant::now();
    let mut number = 0;
    while start.elapsed() < SOON {
        commit_at_last(by, &format!("{folder}/{number}")).await;
        number += 1;
        let wait = async {
            while let Some(change) = changes.next().await {
                if matches!(&change, Change::Record(key) if key.is_in(&Key::new(folder))) {
                    return;
                }
            }
            panic!("the watch ended");
        };
        if tokio::time::timeout(Duration::from_secs(2), wait)
            .await
            .is_ok()
        {
            return;
        }
    }
    panic!("no event of `{folder}` within {SOON:?}, after {number} commits");
}

/// Waits until no more events come for a moment: all events of a reported change have then arrived.
pub(crate) async fn drain(changes: &mut Changes) {
    while tokio::time::timeout(Duration::from_millis(300), changes.next())
        .await
        .is_ok()
    {}
}

/// The reason that a store gives for being unavailable, once it has this word. Each try writes a new
/// record, since one that succeeded would make the next fail.
pub(crate) async fn refused(store: &ZooKeeperStore, word: &str) -> String {
    let end = Instant::now() + Duration::from_secs(20);
    let mut last = String::new();
    for number in (0..).take_while(|_| Instant::now() < end) {
        match store.commit(create("x", &format!("x{number}"))).await {
            CommitOutcome::NotSent { reason } if reason.contains(word) => return reason,
            other => last = format!("{other:?}"),
        }
    }
    panic!("no reason with `{word}`; last: {last}");
}
