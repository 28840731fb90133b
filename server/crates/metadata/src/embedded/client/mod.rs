//! The client of the embedded store: one connection per process, which reconnects indefinitely.
//!
//! | when | a commit is | a read is |
//! | --- | --- | --- |
//! | not written before the timeout | `NotSent` | `Failed` |
//! | written, and the connection breaks | `Unknown` | sent again |
//! | written, no response in time | `Unknown` | `Failed` |

mod conversation;
#[cfg(test)]
mod tests;

use super::StoreError;
use super::folder::{StoreFolder, is_full};
use super::link::{Dialled, Dialler, pause};
use crate::refusal::Refusal;
use crate::watched::Watched;
use async_trait::async_trait;
use conversation::{Closed, Conversation};
use doyen_core::store::model::over_bounds;
use doyen_core::store::transaction::{Change, CommitOutcome, Query, ReadOutcome, Transaction};
use doyen_runtime::store::{Changes, MetaDataDao};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio::time::timeout;

/// The default timeout of one store operation.
const STORE_TIMEOUT: Duration = Duration::from_millis(800);
/// Capacity of the request queue. Further callers wait, up to their timeout.
const QUEUED_MAX: usize = 512;
/// A watcher that lags by more events than this gets [`Change::Everything`].
const EVENTS_MAX: usize = 1024;

/// The embedded store of a data directory. Clones share one connection.
#[derive(Clone, Debug)]
pub struct EmbeddedStore {
    operations: mpsc::Sender<Operation>,
    changes: broadcast::Sender<Change>,
    state: watch::Receiver<State>,
    refusal: Arc<Refusal>,
    folder: PathBuf,
    store_timeout: Duration,
}

/// The state of the connection.
#[derive(Clone, Debug)]
enum State {
    /// The store is unavailable.
    Unavailable {
        /// The reason, for users.
        reason: String,
    },
    /// Connected, and receiving events.
    Connected {
        /// The store's id.
        store_id: String,
    },
}

/// A request that is queued for the connection.
#[derive(Debug)]
enum Operation {
    Commit {
        transaction: Transaction,
        permit: Permit,
        answer: oneshot::Sender<CommitOutcome>,
    },
    Read {
        query: Query,
        answer: oneshot::Sender<ReadOutcome>,
    },
}

impl Operation {
    /// Whether the caller has stopped waiting.
    fn is_forgotten(&self) -> bool {
        match self {
            Self::Commit { answer, .. } => answer.is_closed(),
            Self::Read { answer, .. } => answer.is_closed(),
        }
    }

    /// Fails a request that cannot be written.
    fn refuse(self, reason: String) {
        match self {
            Self::Commit { answer, .. } => {
                let _ = answer.send(CommitOutcome::NotSent { reason });
            }
            Self::Read { answer, .. } => {
                let _ = answer.send(ReadOutcome::Failed { reason });
            }
        }
    }
}

/// Settles the race between a caller that times out and the connection that is about to write its
/// commit: the first to take the permit wins. This makes `NotSent` certain.
#[derive(Clone, Debug, Default)]
struct Permit(Arc<AtomicBool>);

impl Permit {
    fn take(&self) -> bool {
        !self.0.swap(true, Ordering::SeqCst)
    }

    /// Returns the permit: the connection has not written the commit after all.
    fn give_back(&self) {
        self.0.store(false, Ordering::SeqCst);
    }
}

impl EmbeddedStore {
    /// Opens the store of a data directory. Must be called on a tokio runtime with time and I/O.
    ///
    /// `program` is the `doyen` program, which is started as `doyen store` if no store process
    /// serves the directory. Returns before the store is connected, and reconnects indefinitely.
    ///
    /// # Errors
    ///
    /// The directory cannot hold a store: see [`StoreError`].
    pub fn open(data_dir: &Path, program: PathBuf) -> Result<Self, StoreError> {
        Self::open_watching(data_dir, program, Watched::All)
    }

    /// Like [`Self::open`], for a driver, which needs only some changes. An older store process
    /// sends all of them.
    #[doc(hidden)]
    pub fn open_watching(
        data_dir: &Path,
        program: PathBuf,
        watched: Watched,
    ) -> Result<Self, StoreError> {
        let folder = StoreFolder::open(data_dir)?;
        let program = match program.components().count() {
            // A bare name is looked up in PATH.
            1 => program,
            _ => std::path::absolute(&program)
                .map_err(StoreError::file(&program, "finding its absolute path"))?,
        };
        let (operations, waiting) = mpsc::channel(QUEUED_MAX);
        let changes = broadcast::Sender::new(EVENTS_MAX);
        let path = folder.path().to_owned();
        let dialler = Dialler::new(folder, program, watched != Watched::All);
        let (sender, state) = watch::channel(State::Unavailable {
            reason: dialler.reason.clone(),
        });
        let conversation = Conversation::new(waiting, changes.clone(), watched);
        tokio::spawn(stay_connected(dialler, conversation, sender));
        Ok(Self {
            operations,
            changes,
            state,
            refusal: Arc::new(Refusal::new("embedded")),
            folder: path,
            store_timeout: STORE_TIMEOUT,
        })
    }

    /// Sets the timeout of one store operation (`doyen.times.store-timeout`).
    #[must_use]
    pub fn with_store_call(mut self, store_timeout: Duration) -> Self {
        self.store_timeout = store_timeout;
        self
    }

    /// Why there was no response.
    fn no_answer(&self) -> String {
        self.trouble().unwrap_or_else(|| {
            let ms = self.store_timeout.as_millis();
            format!("the embedded store did not answer within {ms} ms")
        })
    }
}

#[async_trait]
impl MetaDataDao for EmbeddedStore {
    async fn commit(&self, transaction: Transaction) -> CommitOutcome {
        if let Some(reason) = over_bounds(&transaction) {
            return CommitOutcome::NotSent { reason };
        }
        let permit = Permit::default();
        let (answer, outcome) = oneshot::channel();
        let operation = Operation::Commit {
            transaction,
            permit: permit.clone(),
            answer,
        };
        let call = async {
            self.operations.send(operation).await.ok()?;
            outcome.await.ok()
        };
        match timeout(self.store_timeout, call).await {
            Ok(Some(outcome)) => {
                self.refusal.note(&outcome);
                outcome
            }
            Ok(None) | Err(_) if permit.take() => CommitOutcome::NotSent {
                reason: self.no_answer(),
            },
            Ok(None) | Err(_) => CommitOutcome::Unknown,
        }
    }

    async fn read(&self, query: Query) -> ReadOutcome {
        let (answer, outcome) = oneshot::channel();
        let call = async {
            self.operations
                .send(Operation::Read { query, answer })
                .await
                .ok()?;
            outcome.await.ok()
        };
        match timeout(self.store_timeout, call).await {
            Ok(Some(outcome)) => outcome,
            Ok(None) | Err(_) => ReadOutcome::Failed {
                reason: self.no_answer(),
            },
        }
    }

    async fn watch(&self) -> Changes {
        crate::watch(&self.changes, || {
            matches!(*self.state.borrow(), State::Connected { .. })
        })
    }

    async fn store_id(&self) -> Option<String> {
        let mut state = self.state.clone();
        let connected = state.wait_for(|state| matches!(state, State::Connected { .. }));
        match &*timeout(self.store_timeout, connected).await.ok()?.ok()? {
            State::Connected { store_id } => Some(store_id.clone()),
            State::Unavailable { .. } => None,
        }
    }

    fn full_disk(&self) -> Option<String> {
        let folder = self.folder.display();
        is_full(&self.folder)
            .then(|| format!("the embedded store's disk is full: free some space for `{folder}`"))
    }

    fn trouble(&self) -> Option<String> {
        match &*self.state.borrow() {
            State::Unavailable { reason } => {
                Some(format!("the embedded store is unavailable: {reason}"))
            }
            State::Connected { .. } => self.refusal.reason(),
        }
    }
}

/// Connects and reconnects until the last clone of the client is dropped.
async fn stay_connected(
    mut dialler: Dialler,
    mut conversation: Conversation,
    sender: watch::Sender<State>,
) {
    while !conversation.is_unused() {
        let link = match dialler.dial().await {
            Dialled::Link(link) => *link,
            Dialled::Later(later) => {
                let reason = dialler.reason.clone();
                sender.send_replace(State::Unavailable { reason });
                conversation.drop_forgotten();
                pause(later).await;
                continue;
            }
        };
        let process = link.process.clone();
        sender.send_replace(State::Connected {
            store_id: link.store_id.clone(),
        });
        conversation.changed(Change::Everything);
        let closed = conversation.run(link, || dialler.spares(&process)).await;
        let reason = closed.to_string();
        if matches!(closed, Closed::Hung) {
            dialler.kill(&process, &reason);
        }
        if !matches!(closed, Closed::Unused) {
            tracing::info!("the embedded store is unavailable: {reason}");
        }
        dialler.reason.clone_from(&reason);
        sender.send_replace(State::Unavailable { reason });
        conversation.settle();
    }
}
