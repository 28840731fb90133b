//! Group commit: the commits that wait in one process share a statement, and so a flush.
//!
//! A commit is sent at once if no batch is in flight. Otherwise it waits for that batch's response,
//! or, if the server is distant, until the server has probably finished it. Batches in flight are
//! on one connection, so commits keep their order.

use super::Primary;
use super::connect::Connection;
use super::side::SideConnection;
use super::write::{BatchResult, Writer};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    CommitOutcome, Operation, Query, Snapshot, TRANSACTION_BYTES_MAX, Transaction,
};
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until};

/// Each is a subtransaction. With 64 the snapshots on a standby overflow their cache and get slower,
/// and with 65 those on the primary.
const BATCH_TRANSACTIONS_MAX: usize = 63;
const BATCH_BYTES_MAX: usize = 4 * TRANSACTION_BYTES_MAX;
/// One batch in flight, and one that fills.
pub(super) const COMMITS_MAX: usize = 2 * BATCH_TRANSACTIONS_MAX;
/// Without a response, at most this many batches are sent within one store timeout.
const BATCHES_PER_TIMEOUT: u32 = 16;

/// The commit queue of one session.
pub(super) struct Batcher {
    queue: mpsc::Sender<Request>,
    shared: Arc<Shared>,
}

struct Shared {
    /// The commits whose outcome is not known, in order.
    pending: watch::Sender<VecDeque<Arc<Commit>>>,
    side: SideConnection,
    store_timeout: Duration,
}

struct Commit {
    transaction: Transaction,
    queued: Instant,
    is_on_side_connection: AtomicBool,
}

type Request = (Arc<Commit>, oneshot::Sender<CommitOutcome>);

impl Batcher {
    /// Its task ends with the connection.
    pub(super) fn start(connection: &Connection, writer: Writer, primary: Primary) -> Self {
        let (queue, requests) = mpsc::channel(COMMITS_MAX);
        let shared = Arc::new(Shared {
            pending: watch::Sender::default(),
            side: SideConnection::new(connection),
            store_timeout: connection.login.store_timeout,
        });
        let task = Arc::clone(&shared);
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = task.send_batches(requests, Arc::new(writer)) => {
                    primary.reconnect("the outcome of a commit is unknown");
                }
                () = primary.close.closed() => {}
                never = Box::pin(task.side.maintain(&primary)) => match never {},
            }
        });
        Self { queue, shared }
    }

    pub(super) async fn commit(&self, transaction: &Transaction) -> CommitOutcome {
        let commit = Arc::new(Commit {
            transaction: transaction.clone(),
            queued: Instant::now(),
            is_on_side_connection: AtomicBool::new(false),
        });
        let (reply, outcome) = oneshot::channel();
        let Ok(place) = self.queue.reserve().await else {
            return CommitOutcome::Unknown;
        };
        // Under one lock, so that both queues have the same order.
        self.shared.pending.send_modify(|pending| {
            pending.push_back(Arc::clone(&commit));
            place.send((commit, reply));
        });
        outcome.await.unwrap_or(CommitOutcome::Unknown)
    }

    /// Waits for commits that have been pending for about a timeout: a store that finishes no
    /// commit must not look available.
    pub(super) async fn before_read(&self) -> Result<(), String> {
        if self.shared.pending.borrow().is_empty() {
            return Ok(());
        }
        self.shared.side.note_overlap();
        let overdue = self.shared.store_timeout - self.shared.slack();
        self.wait_for(|commit| commit.queued.elapsed() >= overdue)
            .await
    }

    /// Waits for the responses to commits that the snapshot may show. Only the connection of a
    /// commit learns that it became visible because its wait for the standby was cancelled.
    pub(super) async fn after_read(&self, query: &Query, found: &Snapshot) -> Result<(), String> {
        self.wait_for(|commit| {
            commit.is_on_side_connection.load(Ordering::SeqCst)
                && may_show(&commit.transaction, query, found)
        })
        .await
    }

    async fn wait_for(&self, is_awaited: impl Fn(&Commit) -> bool) -> Result<(), String> {
        let mut pending = self.shared.pending.subscribe();
        let last = pending
            .borrow()
            .iter()
            .rfind(|commit| is_awaited(commit))
            .cloned();
        let Some(last) = last else {
            return Ok(());
        };
        tokio::select! {
            biased;
            _ = pending.wait_for(|all| !all.iter().any(|commit| Arc::ptr_eq(commit, &last))) => Ok(()),
            () = self.queue.closed() => Err("the connection was closed during a commit".to_owned()),
        }
    }
}

impl Shared {
    /// Returns when an outcome is unknown, or the session is dropped.
    async fn send_batches(&self, mut requests: mpsc::Receiver<Request>, main: Arc<Writer>) {
        let mut in_flight = FuturesOrdered::new();
        let mut side: Option<Arc<Writer>> = None;
        let mut service_time = Duration::ZERO;
        let mut last_sent = Instant::now();
        loop {
            let is_idle = in_flight.is_empty();
            let may_send = is_idle || side.is_none() || self.side.writer().is_some();
            let due = last_sent + service_time + self.slack();
            let next = async {
                if !is_idle {
                    sleep_until(due).await;
                }
                requests.recv().await
            };
            tokio::select! {
                biased;
                Some((batch, result)) = in_flight.next() => {
                    let BatchResult { outcomes, service_time: latest } = result;
                    if outcomes.contains(&CommitOutcome::Unknown) {
                        return;
                    }
                    // A decaying maximum: a batch that is sent too early costs an extra flush.
                    service_time = latest.max(service_time * 7 / 8).min(self.store_timeout);
                    self.reply(batch, outcomes);
                    if in_flight.is_empty() {
                        side = None;
                    }
                }
                first = next, if may_send => {
                    let Some(first) = first else { return };
                    if is_idle {
                        side = self.side.writer();
                    }
                    let batch = gather(first, &mut requests);
                    for (commit, _) in &batch {
                        commit.is_on_side_connection.store(side.is_some(), Ordering::SeqCst);
                    }
                    in_flight.push_back(send(Arc::clone(side.as_ref().unwrap_or(&main)), batch));
                    last_sent = Instant::now();
                }
            }
        }
    }

    fn reply(&self, batch: Vec<Request>, outcomes: Vec<CommitOutcome>) {
        self.pending
            .send_modify(|pending| drop(pending.drain(..batch.len())));
        for ((_, reply), outcome) in batch.into_iter().zip(outcomes) {
            // The caller may be gone.
            let _ = reply.send(outcome);
        }
    }

    fn slack(&self) -> Duration {
        self.store_timeout / BATCHES_PER_TIMEOUT
    }
}

fn gather(first: Request, requests: &mut mpsc::Receiver<Request>) -> Vec<Request> {
    let mut bytes = first.0.transaction.encoded_bytes();
    let mut batch = vec![first];
    while batch.len() < BATCH_TRANSACTIONS_MAX
        && bytes + TRANSACTION_BYTES_MAX <= BATCH_BYTES_MAX
        && let Ok(request) = requests.try_recv()
    {
        bytes += request.0.transaction.encoded_bytes();
        batch.push(request);
    }
    batch
}

async fn send(writer: Arc<Writer>, batch: Vec<Request>) -> (Vec<Request>, BatchResult) {
    let transactions: Vec<_> = batch
        .iter()
        .map(|(commit, _)| &commit.transaction)
        .collect();
    let result = writer.commit_batch(&transactions).await;
    (batch, result)
}

/// Whether the response to a query may depend on a write of this transaction.
fn may_show(transaction: &Transaction, query: &Query, found: &Snapshot) -> bool {
    let is_listed = |key: &Key| {
        let mut folders = query.folders.iter().chain(query.pages.keys());
        folders.any(|folder| key.is_in(folder))
    };
    transaction
        .operations
        .iter()
        .any(|operation| match operation {
            Operation::Check { .. } | Operation::CheckAbsent { .. } => false,
            Operation::Create { key, .. } | Operation::Put { key, .. } => {
                let stored = found.records.get(key);
                stored.is_some_and(|stored| stored.written_by == transaction.id)
            }
            Operation::Delete { key, .. } => {
                !found.records.contains_key(key) && (query.keys.contains(key) || is_listed(key))
            }
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::store::model::StoreModel;
    use doyen_core::store::transaction::TransactionId;
    use doyen_core::time::Stamp;

    #[test]
    fn only_dependent_read_waits() {
        let new = |id: &str| Transaction::new(TransactionId(id.to_owned()));
        let [folder, old, fresh] = ["f", "f/old", "f/fresh"].map(Key::new);
        let queries = [
            Query::default(),
            Query::keys([old.clone()]),
            Query::keys([fresh.clone()]),
            Query::default().with_folder(folder.clone()),
            Query::default().with_page(folder, 9),
        ];
        for transaction in [
            new("t").check_absent(fresh.clone()),
            new("t").create(fresh, "2".into()),
            new("t").put_any(old.clone(), "2".into()),
            new("t").delete_any(old.clone()),
        ] {
            for query in &queries {
                let mut model = StoreModel::new();
                let _ = model.commit(&new("first").create(old.clone(), "1".into()), Stamp(0));
                let before = model.read(query, Stamp(0));
                let _ = model.commit(&transaction, Stamp(0));
                let after = model.read(query, Stamp(0));
                assert!(!may_show(&transaction, query, &before));
                assert_eq!(may_show(&transaction, query, &after), before != after);
            }
        }
    }
}
