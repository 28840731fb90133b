//! Batches waiting transactions into one `multi`: a request costs ZooKeeper, and us, far more than
//! an operation in it.
//!
//! Each keeps its own outcome. The transactions of a `multi` share only guards, so the refusal of
//! one is correct whatever happens to the others, which are then sent one by one.

use super::multi::{self, Sent};
use super::session::Link;
use doyen_core::load::is_urgent_commit;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    CommitOutcome, Operation, TRANSACTION_BYTES_MAX, TRANSACTION_OPERATIONS_MAX, Transaction,
};
use futures_util::future::join_all;
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// Requests in flight: one is being processed while the next is in transit.
const UNDER_WAY: usize = 2;

/// The transactions that wait on one connection.
pub(super) struct Batcher {
    /// Limited by the permits that they hold.
    waiting: Mutex<VecDeque<Waiting>>,
    turns: Semaphore,
}

/// A transaction, and the channel for its outcome.
pub(super) struct Waiting {
    pub(super) transaction: Transaction,
    pub(super) answer: oneshot::Sender<CommitOutcome>,
    /// Held until ZooKeeper has responded, even if the caller times out first.
    pub(super) _permit: OwnedSemaphorePermit,
}

impl Default for Batcher {
    fn default() -> Self {
        Self {
            waiting: Mutex::default(),
            turns: Semaphore::new(UNDER_WAY),
        }
    }
}

impl Batcher {
    /// Queues a transaction, to be sent with the others that are waiting at its turn.
    pub(super) fn send(runtime: &tokio::runtime::Handle, link: Arc<Link>, commit: Waiting) {
        match is_urgent_commit(&commit.transaction) {
            true => link.batcher.waiting().push_front(commit),
            false => link.batcher.waiting().push_back(commit),
        }
        runtime.spawn(async move {
            // It is never closed.
            let _turn = link.batcher.turns.acquire().await;
            let group = next_group(&mut link.batcher.waiting());
            carry_out(&link, group).await;
        });
    }

    fn waiting(&self) -> std::sync::MutexGuard<'_, VecDeque<Waiting>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Takes the next transactions that may share a batch. Empty if an earlier turn took them.
fn next_group(waiting: &mut VecDeque<Waiting>) -> Vec<Waiting> {
    let mut footprint = Footprint::default();
    let mut group = Vec::new();
    while let Some(next) = waiting.front() {
        // It was not applied, but its caller has already reported it as unknown.
        let is_wanted = !next.answer.is_closed();
        if is_wanted && !footprint.admits(&next.transaction) {
            break;
        }
        group.extend(waiting.pop_front().filter(|_| is_wanted));
    }
    group
}

async fn carry_out(link: &Link, mut group: Vec<Waiting>) {
    if group.is_empty() {
        return;
    }
    match multi::commit(link, &transactions(&group)).await {
        Sent::All(outcome) => {
            for commit in group {
                commit.respond(outcome.clone());
            }
        }
        Sent::Without { index, outcome } => {
            group.remove(index).respond(outcome);
            join_all(group.into_iter().map(|commit| alone(link, commit))).await;
        }
    }
}

async fn alone(link: &Link, commit: Waiting) {
    let (Sent::All(outcome) | Sent::Without { outcome, .. }) =
        multi::commit(link, &[&commit.transaction]).await;
    commit.respond(outcome);
}

fn transactions(group: &[Waiting]) -> Vec<&Transaction> {
    group.iter().map(|commit| &commit.transaction).collect()
}

impl Waiting {
    fn respond(self, outcome: CommitOutcome) {
        // The caller may have timed out.
        let _ = self.answer.send(outcome);
    }
}

/// The records that the transactions of a batch guard or change.
#[derive(Default)]
struct Footprint {
    operations: usize,
    bytes: usize,
    written: BTreeSet<Key>,
    guarded: BTreeSet<Key>,
}

impl Footprint {
    /// Adds a transaction if it may join the batch, and returns whether it did. The first always
    /// may.
    fn admits(&mut self, transaction: &Transaction) -> bool {
        let operations = self.operations + transaction.operations.len();
        let bytes = self.bytes + transaction.encoded_bytes();
        let fits = operations <= TRANSACTION_OPERATIONS_MAX && bytes <= TRANSACTION_BYTES_MAX;
        let is_free = |operation: &Operation| {
            let key = operation.key();
            !self.written.contains(key) && (is_guard(operation) || !self.guarded.contains(key))
        };
        if self.operations > 0 && !(fits && transaction.operations.iter().all(is_free)) {
            return false;
        }
        for operation in &transaction.operations {
            let keys = match is_guard(operation) {
                true => &mut self.guarded,
                false => &mut self.written,
            };
            keys.insert(operation.key().clone());
        }
        (self.operations, self.bytes) = (operations, bytes);
        true
    }
}

/// Whether it leaves its record unchanged. The node that tests for absence is removed at once.
const fn is_guard(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::Check { .. } | Operation::CheckAbsent { .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::store::transaction::{TransactionId, Version};

    fn transaction() -> Transaction {
        Transaction::new(TransactionId("t".to_owned()))
    }

    /// How many of these are sent in the first batch.
    fn batch_size(all: Vec<Transaction>) -> usize {
        let permits = Arc::new(Semaphore::new(all.len()));
        let mut kept = Vec::new();
        let waiting = all.into_iter().map(|transaction| {
            let (answer, outcome) = oneshot::channel();
            kept.push(outcome);
            let permit = Arc::clone(&permits).try_acquire_owned().unwrap();
            Waiting {
                transaction,
                answer,
                _permit: permit,
            }
        });
        next_group(&mut waiting.collect()).len()
    }

    #[test]
    fn only_guards_are_shared() {
        let [a, b, c] = ["a", "b", "c"].map(Key::new);
        let check = || transaction().check(a.clone(), Version(1));
        let job = |key: &Key| check().create(key.clone(), "1".into());
        assert_eq!(batch_size(vec![job(&b), job(&c)]), 2);
        assert_eq!(batch_size(vec![job(&b), job(&b)]), 1);
        let writes_a = transaction().put_any(a.clone(), "2".into());
        assert_eq!(batch_size(vec![job(&b), writes_a.clone(), job(&c)]), 1);
        assert_eq!(batch_size(vec![writes_a, job(&c)]), 1);
        let absent = || transaction().check_absent(b.clone());
        assert_eq!(batch_size(vec![absent(), absent(), job(&b)]), 2);
        assert_eq!(batch_size(vec![job(&b), absent()]), 1);
    }

    /// The first transaction is always admitted.
    #[test]
    fn batch_stays_within_transaction_limits() {
        let large = |name: &str| {
            let value = "x".repeat(TRANSACTION_BYTES_MAX - 100);
            transaction().create(Key::new(name), value.into())
        };
        assert_eq!(batch_size(vec![large("a"), large("b")]), 1);
        let many = |name: &str| {
            (0..TRANSACTION_OPERATIONS_MAX).fold(transaction(), |all, number| {
                all.check_absent(Key::new(format!("{name}{number}")))
            })
        };
        assert_eq!(batch_size(vec![many("a"), many("b")]), 1);
    }

    #[test]
    fn abandoned_transaction_is_dropped() {
        let permits = Arc::new(Semaphore::new(1));
        let (answer, outcome) = oneshot::channel();
        drop(outcome);
        let permit = permits.try_acquire_owned().unwrap();
        let mut waiting = VecDeque::from([Waiting {
            transaction: transaction(),
            answer,
            _permit: permit,
        }]);
        assert!(next_group(&mut waiting).is_empty() && waiting.is_empty());
    }
}
