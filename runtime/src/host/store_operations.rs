//! Store operations in flight. Each is a task with a timeout, and is answered exactly once.

use crate::platform::{Id, JoinSet, timeout};
use crate::store::MetaDataDao;
use doyen_core::input::{Input, Ticket};
use doyen_core::store::transaction::{CommitOutcome, Query, ReadOutcome, Transaction};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy)]
enum Kind {
    Commit,
    Read,
}

/// The store operations of one incarnation.
pub(super) struct StoreOperations {
    metadata: Arc<dyn MetaDataDao>,
    store_timeout: Duration,
    tasks: JoinSet<Input>,
    /// The ticket and kind of each task, to answer for one that panics.
    in_flight: HashMap<Id, (Ticket, Kind)>,
}

impl StoreOperations {
    pub(super) fn new(metadata: Arc<dyn MetaDataDao>, store_timeout: Duration) -> Self {
        Self {
            metadata,
            store_timeout,
            tasks: JoinSet::new(),
            in_flight: HashMap::new(),
        }
    }

    /// Drops all operations in flight. Their tickets mean nothing to the next incarnation.
    pub(super) fn forget(&mut self) {
        self.tasks = JoinSet::new();
        self.in_flight.clear();
    }

    /// Starts a commit. After a timeout its outcome is unknown (W4).
    pub(super) fn commit(&mut self, ticket: Ticket, transaction: Transaction) {
        let metadata = self.metadata.clone();
        let store_timeout = self.store_timeout;
        let task = self.tasks.spawn(async move {
            let answer = timeout(store_timeout, metadata.commit(transaction)).await;
            let outcome = answer.unwrap_or(CommitOutcome::Unknown);
            Input::Committed { ticket, outcome }
        });
        self.in_flight.insert(task.id(), (ticket, Kind::Commit));
    }

    /// Starts a read.
    pub(super) fn read(&mut self, ticket: Ticket, query: Query) {
        let metadata = self.metadata.clone();
        let store_timeout = self.store_timeout;
        let task = self.tasks.spawn(async move {
            let answer = timeout(store_timeout, metadata.read(query)).await;
            let outcome = answer.unwrap_or_else(|_| ReadOutcome::Failed {
                reason: format!("no answer within {} ms", store_timeout.as_millis()),
            });
            Input::Read { ticket, outcome }
        });
        self.in_flight.insert(task.id(), (ticket, Kind::Read));
    }

    /// The next response. Waits forever if no operation is in flight.
    pub(super) async fn next(&mut self) -> Input {
        loop {
            let Some(joined) = self.tasks.join_next_with_id().await else {
                return std::future::pending().await;
            };
            match joined {
                Ok((id, input)) => {
                    self.in_flight.remove(&id);
                    return input;
                }
                Err(error) => {
                    tracing::error!(%error, "a store operation panicked");
                    if let Some((ticket, kind)) = self.in_flight.remove(&error.id()) {
                        return died(ticket, kind);
                    }
                }
            }
        }
    }
}

fn died(ticket: Ticket, kind: Kind) -> Input {
    match kind {
        Kind::Commit => Input::Committed {
            ticket,
            outcome: CommitOutcome::Unknown,
        },
        Kind::Read => Input::Read {
            ticket,
            outcome: ReadOutcome::Failed {
                reason: "the store operation panicked".into(),
            },
        },
    }
}
