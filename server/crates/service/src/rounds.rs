//! Reads that wait together share one round of the store (rule B2).

use super::shared_reads::{SharedReads, WAIT_MAX};
use doyen_core::store::transaction::{Query, ReadOutcome, Snapshot};
use doyen_runtime::store::MetaDataDao;
use doyen_support::lock::lock;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

/// Rounds under way at once, unless one is overdue: while one is answered the next one is on its way.
const ROUNDS_MAX: usize = 2;

/// Records that one round reads: an answer stays within what a store can give.
const KEYS_MAX: usize = 64;

/// What a round found, or why it did not.
type Found = Result<Arc<Snapshot>, Arc<str>>;

/// The store's records, for all requests of this server.
pub(super) struct Rounds {
    metadata: Arc<dyn MetaDataDao>,
    turns: Mutex<Turns>,
    large: SharedReads<Query, Found>,
}

/// A round that has not begun.
#[derive(Default)]
struct Round {
    query: Query,
    readers: Vec<oneshot::Sender<Found>>,
    /// When its first reader came.
    since: Option<Instant>,
}

/// When the next round begins.
#[derive(Default)]
struct Turns {
    next: Round,
    /// A task was started that will take it.
    called: bool,
    /// Rounds under way, and how many readers they have.
    rounds: usize,
    readers: usize,
}

impl Turns {
    /// At once when none is under way. Beside another one only with as many readers, or before it is full:
    /// small rounds cost the store as much as large ones.
    fn may_begin(&self) -> bool {
        let waiting = self.next.readers.len();
        let is_large = waiting >= self.readers || self.next.query.keys.len() >= KEYS_MAX / 2;
        let is_overdue = self.next.since.is_some_and(|at| at.elapsed() >= WAIT_MAX);
        waiting > 0 && (self.rounds == 0 || is_overdue || self.rounds < ROUNDS_MAX && is_large)
    }
}

/// The turn of a round that is under way.
struct Turn<'a> {
    rounds: &'a Rounds,
    readers: usize,
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut turns = self.rounds.turns();
        turns.rounds -= 1;
        turns.readers -= self.readers;
    }
}

impl Rounds {
    pub(super) fn new(metadata: Arc<dyn MetaDataDao>) -> Arc<Self> {
        Arc::new(Self {
            metadata,
            turns: Mutex::default(),
            large: SharedReads::default(),
        })
    }

    /// Reads these records, and perhaps others with them, in a round that begins after this call.
    pub(super) async fn read(self: &Arc<Self>, query: Query) -> Found {
        let are_keys = query.folders.is_empty() && query.pages.is_empty();
        let found = if are_keys && let Some(round) = self.join(&query) {
            self.wait_for(round).await
        } else {
            // It may be too large or take long, so only readers of the same records depend on it.
            let rounds = Arc::clone(self);
            self.large
                .join(query.clone(), async move { rounds.ask(query).await })
                .await
        };
        found.unwrap_or_else(|| Err("this server is shutting down".into()))
    }

    async fn wait_for(self: &Arc<Self>, mut round: oneshot::Receiver<Found>) -> Option<Found> {
        if let Ok(found) = timeout(WAIT_MAX, &mut round).await {
            return found.ok();
        }
        self.begin_if_due(&mut self.turns());
        round.await.ok()
    }

    fn turns(&self) -> MutexGuard<'_, Turns> {
        lock(&self.turns)
    }

    /// Has a place in the next round; `None` when that is full.
    fn join(self: &Arc<Self>, query: &Query) -> Option<oneshot::Receiver<Found>> {
        let mut turns = self.turns();
        if turns.next.query.keys.len() + query.keys.len() > KEYS_MAX {
            return None;
        }
        let (tell, told) = oneshot::channel();
        turns.next.query.add_keys(query.keys.iter().cloned());
        turns.next.readers.push(tell);
        turns.next.since.get_or_insert_with(Instant::now);
        self.begin_if_due(&mut turns);
        Some(told)
    }

    fn begin_if_due(self: &Arc<Self>, turns: &mut Turns) {
        if turns.may_begin() && !turns.called {
            turns.called = true;
            tokio::spawn(Arc::clone(self).run());
        }
    }

    /// Carries out rounds while one may begin.
    async fn run(self: Arc<Self>) {
        while let Some((round, _turn)) = self.take() {
            let found = self.ask(round.query).await;
            for reader in round.readers {
                // It may have given up.
                let _ = reader.send(found.clone());
            }
        }
    }

    fn take(&self) -> Option<(Round, Turn<'_>)> {
        let mut turns = self.turns();
        turns.called = false;
        let round = turns.may_begin().then(|| mem::take(&mut turns.next))?;
        let readers = round.readers.len();
        turns.rounds += 1;
        turns.readers += readers;
        drop(turns);
        let turn = Turn {
            rounds: self,
            readers,
        };
        Some((round, turn))
    }

    async fn ask(&self, query: Query) -> Found {
        match self.metadata.read(query).await {
            ReadOutcome::Snapshot(snapshot) => Ok(Arc::new(snapshot)),
            ReadOutcome::Failed { reason } => Err(reason.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::store::key::Key;

    #[test]
    fn a_round_begins_alone_or_beside_one_that_is_no_larger() {
        for (rounds, readers, waiting, keys, begins) in [
            (0, 0, 0, 0, false),
            (0, 0, 1, 1, true),
            (1, 3, 2, 2, false),
            (1, 3, 3, 1, true),
            (1, 64, 33, 33, true),
            (2, 6, 9, 9, false),
        ] {
            let mut turns = Turns {
                rounds,
                readers,
                ..Turns::default()
            };
            let waits = (0..waiting).map(|_| oneshot::channel().0);
            turns.next.readers.extend(waits);
            let keys = (0..keys).map(|number| Key::new(number.to_string()));
            turns.next.query.add_keys(keys);
            assert_eq!(turns.may_begin(), begins, "{rounds} {readers} {waiting}");
        }
    }
}
