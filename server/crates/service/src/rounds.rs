//! Sends the reads of all requests to the store. [`KeyRounds`] decides which of them share a round,
//! and when it begins; the others go through [`SharedReads`].

use super::shared_reads::SharedReads;
use doyen_core::jobs::coalescing::{KeyRounds, Round, WAIT_MAX};
use doyen_core::store::transaction::{Query, ReadOutcome, Snapshot};
use doyen_core::time::Time;
use doyen_runtime::store::MetaDataDao;
use doyen_support::lock::lock;
use std::sync::{Arc, Mutex};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

/// The records that a round has read, or the store's error.
type ReadResult = Result<Arc<Snapshot>, Arc<str>>;
type Reader = oneshot::Sender<ReadResult>;

/// The store's records, for all requests of this server.
pub(super) struct Rounds {
    metadata: Arc<dyn MetaDataDao>,
    started: Instant,
    state: Mutex<State>,
    large: SharedReads<Query, ReadResult>,
}

#[derive(Default)]
struct State {
    rounds: KeyRounds<Reader>,
    /// A task was spawned that will take the next round.
    is_task_spawned: bool,
}

/// Ends a round when it is dropped, also by a panic.
struct InFlight<'a> {
    state: &'a Mutex<State>,
    readers: usize,
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        lock(self.state).rounds.end(self.readers);
    }
}

impl Rounds {
    pub(super) fn new(metadata: Arc<dyn MetaDataDao>) -> Arc<Self> {
        Arc::new(Self {
            metadata,
            started: Instant::now(),
            state: Mutex::default(),
            large: SharedReads::default(),
        })
    }

    /// Reads these records, and perhaps others with them, in a round that begins after this call.
    pub(super) async fn read(self: &Arc<Self>, query: Query) -> ReadResult {
        let result = if let Some(round) = self.join(&query) {
            self.wait_for(round).await
        } else {
            let rounds = Arc::clone(self);
            self.large
                .join(query.clone(), async move { rounds.send(query).await })
                .await
        };
        result.unwrap_or_else(|| Err("this server is shutting down".into()))
    }

    fn join(self: &Arc<Self>, query: &Query) -> Option<oneshot::Receiver<ReadResult>> {
        let (reader, result) = oneshot::channel();
        let mut state = lock(&self.state);
        state.rounds.join(self.now(), query, reader).ok()?;
        self.spawn_if_due(&mut state);
        Some(result)
    }

    async fn wait_for(
        self: &Arc<Self>,
        mut round: oneshot::Receiver<ReadResult>,
    ) -> Option<ReadResult> {
        if let Ok(result) = timeout(WAIT_MAX, &mut round).await {
            return result.ok();
        }
        self.spawn_if_due(&mut lock(&self.state));
        round.await.ok()
    }

    fn spawn_if_due(self: &Arc<Self>, state: &mut State) {
        if state.rounds.is_due(self.now()) && !state.is_task_spawned {
            state.is_task_spawned = true;
            tokio::spawn(Arc::clone(self).run());
        }
    }

    /// Sends rounds while one is due.
    async fn run(self: Arc<Self>) {
        while let Some((round, _in_flight)) = self.begin() {
            let result = self.send(round.query).await;
            for reader in round.readers {
                // It may have stopped waiting.
                let _ = reader.send(result.clone());
            }
        }
    }

    fn begin(&self) -> Option<(Round<Reader>, InFlight<'_>)> {
        let mut state = lock(&self.state);
        state.is_task_spawned = false;
        let round = state.rounds.begin(self.now())?;
        drop(state);
        let in_flight = InFlight {
            state: &self.state,
            readers: round.readers.len(),
        };
        Some((round, in_flight))
    }

    async fn send(&self, query: Query) -> ReadResult {
        match self.metadata.read(query).await {
            ReadOutcome::Snapshot(snapshot) => Ok(Arc::new(snapshot)),
            ReadOutcome::Failed { reason } => Err(reason.into()),
        }
    }

    fn now(&self) -> Time {
        Time::ZERO.after(self.started.elapsed())
    }
}
