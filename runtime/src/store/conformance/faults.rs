//! Under any fault, every reported outcome is true, and watchers learn that they missed events
//! (rules W4, B1).

use super::watch::{expect_event, next};
use super::{Dao, Scratch, committed};
use crate::platform::{sleep, timeout};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{CommitOutcome, Query, ReadOutcome, TransactionId};
use futures_util::StreamExt;
use futures_util::future::{Either, select};
use std::pin::pin;
use std::time::Duration;

/// How soon after the last fault the store must respond again, on a busy machine.
const BACK_WITHIN: Duration = Duration::from_secs(60);
/// After this long without an event, no more are expected.
const QUIET: Duration = Duration::from_secs(1);
/// Between two writes.
const PAUSE: Duration = Duration::from_millis(2);
/// Records per query.
const AT_ONCE: usize = 50;

/// A write, and its reported outcome.
struct Write {
    key: Key,
    id: TransactionId,
    outcome: CommitOutcome,
}

/// Checks a store under faults. `make` returns a new client of the same store. `disturb` breaks the
/// store or the network to it, in as many ways as it can, and repairs it at the end.
///
/// # Panics
///
/// If the store violates the contract, or does not recover within a minute.
pub async fn check_faults(make: impl Fn() -> Dao, disturb: impl Future<Output = ()>) {
    let writer = make();
    let watcher = make();
    let at = Scratch::new("faults");
    committed(
        &writer,
        at.transaction().create(at.key("first"), "1".into()),
    )
    .await;
    let mut changes = watcher.watch().await;
    next(&mut changes, "the first event").await;

    let mut writes = Vec::new();
    let mut disturb = pin!(disturb);
    loop {
        let writing = pin!(write(&writer, &at, writes.len()));
        match select(&mut disturb, writing).await {
            Either::Left(((), writing)) => {
                writes.push(writing.await);
                break;
            }
            Either::Right((done, _)) => writes.push(done),
        }
    }
    let back = async {
        loop {
            let done = write(&writer, &at, writes.len()).await;
            let is_back = matches!(done.outcome, CommitOutcome::Committed { .. });
            writes.push(done);
            if is_back {
                return;
            }
        }
    };
    let back = timeout(BACK_WITHIN, back).await;
    assert!(
        back.is_ok(),
        "no commit within {BACK_WITHIN:?} of the last fault"
    );
    // Discards the events that the faults caused.
    while timeout(QUIET, changes.next()).await.is_ok() {}
    let last = at.key("last");
    committed(&writer, at.transaction().create(last.clone(), "1".into())).await;
    expect_event(&mut changes, &last).await;
    for some in writes.chunks(AT_ONCE) {
        are_true(&watcher, some).await;
    }
}

async fn write(dao: &Dao, at: &Scratch, number: usize) -> Write {
    sleep(PAUSE).await;
    let key = at.key(&number.to_string());
    let transaction = at.transaction().create(key.clone(), "1".into());
    let id = transaction.id.clone();
    let outcome = dao.commit(transaction).await;
    Write { key, id, outcome }
}

/// Compares the reported outcomes with the store's contents.
async fn are_true(dao: &Dao, writes: &[Write]) {
    let query = Query::keys(writes.iter().map(|write| write.key.clone()));
    let read = async {
        loop {
            if let ReadOutcome::Snapshot(found) = dao.read(query.clone()).await {
                return found;
            }
            sleep(PAUSE).await;
        }
    };
    let Ok(found) = timeout(BACK_WITHIN, read).await else {
        panic!("no read within {BACK_WITHIN:?} of the last fault");
    };
    for Write { key, id, outcome } in writes {
        let by = found.records.get(key).map(|stored| &stored.written_by);
        let is_true = match outcome {
            CommitOutcome::Committed { .. } => by == Some(id),
            // Only its own writer may be found there (W4).
            CommitOutcome::Unknown => by.is_none_or(|by| by == id),
            CommitOutcome::NotSent { .. } => by.is_none(),
            // Nobody else writes here.
            CommitOutcome::Refused { .. } => false,
        };
        assert!(
            is_true,
            "{id:?} was reported as {outcome:?}, and `{key}` is of {by:?}"
        );
    }
}
