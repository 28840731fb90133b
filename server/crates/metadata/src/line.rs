//! A store behind a single connection that reconnects indefinitely. A backend implements how to
//! dial, commit and read. Operations wait for the connection, up to their timeout. A late response
//! does not end a connection, but silence does.

use super::refusal::Refusal;
use crate::outage_log::OutageLog;
use async_trait::async_trait;
use doyen_core::load::{is_urgent_commit, is_urgent_read};
use doyen_core::store::model::over_bounds;
use doyen_core::store::transaction::{
    Change, CommitOutcome, Query, ReadOutcome, Snapshot, Transaction,
};
use doyen_runtime::store::{Changes, MetaDataDao};
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, broadcast, watch as state};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// A watcher that lags by more events than this gets [`Change::Everything`].
const EVENTS_MAX: usize = 1024;
/// How long one dial may take.
const DIAL_MAX: Duration = Duration::from_secs(10);
/// Operations in flight, unless the session has a [`Concurrency`]. More wait for their turn.
const OPERATIONS_MAX: usize = 32;
/// Extra operations in flight for heartbeats and leases, which do not wait for the others (rule
/// A6).
const URGENT_OPERATIONS_MAX: usize = 4;
/// A response may be missing for this many further timeouts, as long as others arrive.
const LATE_TIMEOUTS_MAX: u32 = 4;
/// Between two dials.
const PAUSE: Duration = Duration::from_millis(300);

/// How a store is dialled.
#[async_trait]
pub trait Dial: Send + Sync + 'static {
    /// The connection that operations run on.
    type Session: Session;

    /// The store's name in messages.
    const NAME: &'static str;

    /// The timeout of one store operation.
    fn store_call(&self) -> Duration;

    /// How long one dial may take: 10 s by default.
    fn dial_timeout(&self) -> Duration {
        DIAL_MAX
    }

    /// Connects once. The future is dropped after [`Dial::dial_timeout`]. The returned task drives
    /// the connection: it sends events to `changes`, and returns why it ended.
    ///
    /// # Errors
    ///
    /// The reason why no session was opened.
    async fn dial(
        &self,
        changes: &broadcast::Sender<Change>,
    ) -> Result<(Self::Session, JoinHandle<String>), String>;

    /// Reconnects after `previous` has ended. Override it to carry state from one connection to the
    /// next.
    ///
    /// # Errors
    ///
    /// The reason why no session was opened.
    async fn redial(
        &self,
        previous: &Self::Session,
        changes: &broadcast::Sender<Change>,
    ) -> Result<(Self::Session, JoinHandle<String>), String> {
        let _ = previous;
        self.dial(changes).await
    }
}

/// The operations of a store on one connection. The contract is that of [`MetaDataDao`], but
/// [`Line`] handles limits, timeouts and reconnects.
#[async_trait]
pub trait Session: Send + Sync + 'static {
    /// The store's id.
    fn store_id(&self) -> &str;

    /// Applies a transaction atomically.
    async fn commit(&self, transaction: &Transaction) -> CommitOutcome;

    /// Reads, and sees every commit that was acknowledged before.
    ///
    /// # Errors
    ///
    /// The reason why the read failed.
    async fn read(&self, query: &Query) -> Result<Snapshot, String>;

    /// What operators should know although the store works; `/readyz` shows it.
    fn warning(&self) -> Option<String> {
        None
    }

    /// If the store has lost commits, the reason why this process must not use it again. Called
    /// after a failed [`Dial::redial`]. `Some` ends the dialling and resolves
    /// [`Line::rolled_back`].
    fn rollback(&self) -> Option<String> {
        None
    }

    /// Logs the connection. Called for the first one, and after each failure that was logged.
    #[doc(hidden)]
    fn announce(&self) {}

    /// See [`MetaDataDao::losses`].
    #[doc(hidden)]
    fn losses(&self) -> u64 {
        0
    }

    /// For a session whose reads and commits do not wait for each other.
    #[doc(hidden)]
    fn concurrency(&self) -> Option<Concurrency> {
        None
    }
}

/// How many operations a session takes at once.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Concurrency {
    pub(crate) reads: usize,
    pub(crate) commits: usize,
}

/// Why an operation has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum LineError {
    #[error("not connected to {store} yet")]
    NotConnectedYet { store: &'static str },
    #[error("{reason}")]
    Disconnected { reason: String },
    #[error("too many operations are waiting for {store}")]
    Overloaded { store: &'static str },
    #[error("{store} did not answer within {timeout:?}")]
    Timeout {
        store: &'static str,
        timeout: Duration,
    },
}

/// The session, or why there is none.
type State<S> = Result<Arc<Linked<S>>, LineError>;

/// A session that can be abandoned.
struct Linked<S> {
    session: S,
    hangs: Notify,
    /// How many operations the store has carried out or refused.
    responses: AtomicU64,
    read_turns: Arc<Semaphore>,
    commit_turns: Arc<Semaphore>,
    urgent_turns: Arc<Semaphore>,
}

impl<S: Session> Linked<S> {
    fn new(session: S) -> Self {
        let turns = |count| Arc::new(Semaphore::new(count));
        let (read_turns, commit_turns) = match session.concurrency() {
            Some(Concurrency { reads, commits }) => (turns(reads), turns(commits)),
            None => {
                let shared = turns(OPERATIONS_MAX);
                (Arc::clone(&shared), shared)
            }
        };
        Self {
            session,
            hangs: Notify::new(),
            responses: AtomicU64::new(0),
            read_turns,
            commit_turns,
            urgent_turns: turns(URGENT_OPERATIONS_MAX),
        }
    }

    async fn commit(self: Arc<Self>, transaction: Transaction) -> CommitOutcome {
        let outcome = self.session.commit(&transaction).await;
        if let CommitOutcome::Committed { .. } | CommitOutcome::Refused { .. } = outcome {
            self.responses.fetch_add(1, Ordering::Relaxed);
        }
        outcome
    }

    /// Awaits an operation that has timed out, and abandons the session if it stays silent.
    async fn await_late(&self, mut operation: impl Future + Unpin, store_timeout: Duration) {
        for _ in 0..LATE_TIMEOUTS_MAX {
            let responses = self.responses.load(Ordering::Relaxed);
            let has_ended = timeout(store_timeout, &mut operation).await.is_ok();
            if self.responses.load(Ordering::Relaxed) == responses {
                break;
            }
            if has_ended {
                return;
            }
        }
        self.hangs.notify_one();
    }
}

/// An operation that was sent. If it times out or its caller leaves, a task takes over the
/// operation and its permit, because the store still has to work on it.
struct InFlight<S: Session, T: Send + 'static> {
    on: Arc<Linked<S>>,
    deadline: Instant,
    store_timeout: Duration,
    unfinished: Option<(BoxFuture<'static, T>, OwnedSemaphorePermit)>,
}

impl<S: Session, T: Send + 'static> Drop for InFlight<S, T> {
    fn drop(&mut self) {
        if let Some((mut operation, turn)) = self.unfinished.take()
            && !std::thread::panicking()
            && let Ok(runtime) = Handle::try_current()
        {
            let on = Arc::clone(&self.on);
            let Self {
                deadline,
                store_timeout,
                ..
            } = *self;
            runtime.spawn(async move {
                if timeout_at(deadline, &mut operation).await.is_err() {
                    on.await_late(operation, store_timeout).await;
                }
                drop(turn);
            });
        }
    }
}

/// The kind of operation that needs a permit.
#[derive(Clone, Copy)]
enum Request<'a> {
    Commit(&'a Transaction),
    Read(&'a Query),
}

/// A metadata store whose callers share one connection.
pub struct Line<S> {
    state: state::Receiver<State<S>>,
    rollback: state::Receiver<Option<String>>,
    changes: broadcast::Sender<Change>,
    refusal: Refusal,
    store_timeout: Duration,
    name: &'static str,
}

impl<S: Session> Line<S> {
    /// Starts to connect, and reconnects until this is dropped. Must be called on a tokio runtime
    /// with time and I/O. Returns before the store is connected.
    pub fn open<D: Dial<Session = S>>(dial: D) -> Self {
        let (sender, state) = state::channel(Err(LineError::NotConnectedYet { store: D::NAME }));
        let changes = broadcast::Sender::new(EVENTS_MAX);
        let store_timeout = dial.store_call();
        let (rolled_back, rollback) = state::channel(None);
        let connected = stay_connected(dial, sender, changes.clone());
        tokio::spawn(async move { rolled_back.send(connected.await) });
        Self {
            state,
            rollback,
            changes,
            refusal: Refusal::new(D::NAME),
            store_timeout,
            name: D::NAME,
        }
    }

    /// Resolves, with the reason, when the store has lost commits while this process used it. All
    /// operations fail from then on, and the process should exit: its memory is ahead of the store.
    pub fn rolled_back(&self) -> impl Future<Output = String> + Send + use<S> {
        // Holding the state itself would keep the connection open after the store is dropped.
        let mut rollback = self.rollback.clone();
        async move {
            let reason = rollback.wait_for(Option::is_some).await;
            let Ok(Some(reason)) = reason.map(|reason| reason.clone()) else {
                return std::future::pending().await;
            };
            reason
        }
    }

    /// Applies a function to the current session, if there is one.
    pub(crate) fn with_session<T>(&self, look: impl FnOnce(&S) -> T) -> Option<T> {
        Some(look(&self.state.borrow().as_ref().ok()?.session))
    }

    /// Waits for the session, up to the timeout.
    async fn linked(&self) -> State<S> {
        let mut state = self.state.clone();
        let _ = timeout(self.store_timeout, state.wait_for(Result::is_ok)).await;
        state.borrow().clone()
    }

    /// Waits for the session, and for a permit to run one operation on it.
    async fn turn(
        &self,
        request: Request<'_>,
    ) -> Result<(Arc<Linked<S>>, OwnedSemaphorePermit), LineError> {
        let on = self.linked().await?;
        let (turns, is_urgent) = match request {
            Request::Commit(transaction) => (&on.commit_turns, is_urgent_commit(transaction)),
            Request::Read(query) => (&on.read_turns, is_urgent_read(query)),
        };
        if is_urgent && let Ok(turn) = Arc::clone(&on.urgent_turns).try_acquire_owned() {
            return Ok((on, turn));
        }
        match timeout(self.store_timeout / 2, Arc::clone(turns).acquire_owned()).await {
            Ok(Ok(turn)) => Ok((on, turn)),
            _ => Err(LineError::Overloaded { store: self.name }),
        }
    }

    /// Runs a custom read on the session, with the permit that this query would get.
    pub(crate) async fn read_with<T, R>(&self, query: Query, read: R) -> Result<T, String>
    where
        T: Send + 'static,
        R: for<'a> FnOnce(&'a S, &'a Query) -> BoxFuture<'a, Result<T, String>> + Send + 'static,
    {
        let turn = self.turn(Request::Read(&query)).await;
        let (on, turn) = turn.map_err(|error| error.to_string())?;
        let linked = Arc::clone(&on);
        let operation = async move {
            let found = read(&linked.session, &query).await?;
            linked.responses.fetch_add(1, Ordering::Relaxed);
            Ok(found)
        };
        let response = self.answer(on, turn, operation).await;
        response.map_err(|error| error.to_string())?
    }

    /// The response to an operation, if it comes in time.
    async fn answer<T: Send + 'static>(
        &self,
        on: Arc<Linked<S>>,
        turn: OwnedSemaphorePermit,
        operation: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, LineError> {
        let deadline = Instant::now() + self.store_timeout;
        let mut guard = InFlight {
            on,
            deadline,
            store_timeout: self.store_timeout,
            unfinished: None,
        };
        let (operation, _) = guard.unfinished.insert((Box::pin(operation), turn));
        let response = timeout_at(deadline, operation).await;
        if response.is_ok() {
            guard.unfinished = None;
        }
        response.map_err(|_| LineError::Timeout {
            store: self.name,
            timeout: self.store_timeout,
        })
    }
}

#[async_trait]
impl<S: Session> MetaDataDao for Line<S> {
    async fn commit(&self, transaction: Transaction) -> CommitOutcome {
        if let Some(reason) = over_bounds(&transaction) {
            return CommitOutcome::NotSent { reason };
        }
        match self.turn(Request::Commit(&transaction)).await {
            Err(error) => CommitOutcome::NotSent {
                reason: error.to_string(),
            },
            Ok((on, turn)) => {
                let answer = self
                    .answer(Arc::clone(&on), turn, on.commit(transaction))
                    .await;
                let outcome = answer.unwrap_or(CommitOutcome::Unknown);
                self.refusal.note(&outcome);
                outcome
            }
        }
    }

    async fn read(&self, query: Query) -> ReadOutcome {
        let found = self.read_with(query, |session, query| session.read(query));
        match found.await {
            Ok(snapshot) => ReadOutcome::Snapshot(snapshot),
            Err(reason) => ReadOutcome::Failed { reason },
        }
    }

    async fn watch(&self) -> Changes {
        super::watch(&self.changes, || self.state.borrow().is_ok())
    }

    async fn store_id(&self) -> Option<String> {
        Some(self.linked().await.ok()?.session.store_id().to_owned())
    }

    fn losses(&self) -> Option<u64> {
        self.with_session(S::losses)
    }

    fn trouble(&self) -> Option<String> {
        match &*self.state.borrow() {
            Ok(linked) => self.refusal.reason().or_else(|| linked.session.warning()),
            Err(error) => Some(error.to_string()),
        }
    }
}

/// Reconnects until the store is dropped. Returns the reason if it has lost commits.
async fn stay_connected<D: Dial>(
    dial: D,
    sender: state::Sender<State<D::Session>>,
    changes: broadcast::Sender<Change>,
) -> Option<String> {
    let mut previous: Option<Arc<Linked<D::Session>>> = None;
    let mut log = OutageLog::default();
    while !sender.is_closed() {
        let dialling = match &previous {
            Some(previous) => dial.redial(&previous.session, &changes),
            None => dial.dial(&changes),
        };
        let reason = match timeout(dial.dial_timeout(), dialling).await {
            Err(_) => format!("no connection within {:?}", dial.dial_timeout()),
            Ok(Err(reason)) => reason,
            Ok(Ok((session, mut carrier))) => {
                if log.connected() {
                    session.announce();
                }
                let linked = previous.insert(Arc::new(Linked::new(session)));
                let _ = sender.send_replace(Ok(Arc::clone(linked)));
                // There may be no watcher.
                let _ = changes.send(Change::Everything);
                let reason = tokio::select! {
                    biased;
                    () = sender.closed() => None,
                    ended = &mut carrier => Some(ended.unwrap_or_default()),
                    () = linked.hangs.notified() => Some("an operation timed out".to_owned()),
                };
                carrier.abort();
                reason?
            }
        };
        if let Some(reason) = previous.as_ref().and_then(|last| last.session.rollback()) {
            let _ = sender.send_replace(Err(LineError::Disconnected {
                reason: reason.clone(),
            }));
            return Some(reason);
        }
        let reason = format!("{} is unavailable: {reason}", D::NAME);
        if log.failed(&reason) {
            tracing::warn!("{reason}");
        }
        let _ = sender.send_replace(Err(LineError::Disconnected { reason }));
        sleep(PAUSE).await;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::records::layout::cluster_key;
    use doyen_core::store::transaction::TransactionId;
    use doyen_runtime::store::conformance::check_metadata;
    use doyen_runtime::store::memory::MemoryStore;
    use futures_util::StreamExt;
    use std::future::pending;
    use std::sync::atomic::AtomicU32;

    /// An in-memory store behind a connection, and how many more operations get no response.
    #[derive(Clone, Default)]
    struct Far {
        store: MemoryStore,
        hangs: Arc<AtomicU32>,
        delay: Duration,
    }

    struct FarSession {
        far: Far,
        id: String,
    }

    impl FarSession {
        async fn hang(&self) {
            if !self.far.delay.is_zero() {
                sleep(self.far.delay).await;
            }
            let left = |left: u32| left.checked_sub(1);
            let hangs = &self.far.hangs;
            if hangs
                .try_update(Ordering::SeqCst, Ordering::SeqCst, left)
                .is_ok()
            {
                pending::<()>().await;
            }
        }
    }

    #[async_trait]
    impl Session for FarSession {
        fn store_id(&self) -> &str {
            &self.id
        }

        async fn commit(&self, transaction: &Transaction) -> CommitOutcome {
            self.hang().await;
            self.far.store.commit(transaction.clone()).await
        }

        async fn read(&self, query: &Query) -> Result<Snapshot, String> {
            self.hang().await;
            match self.far.store.read(query.clone()).await {
                ReadOutcome::Snapshot(snapshot) => Ok(snapshot),
                ReadOutcome::Failed { reason } => Err(reason),
            }
        }
    }

    #[async_trait]
    impl Dial for Far {
        type Session = FarSession;
        const NAME: &'static str = "far";

        fn store_call(&self) -> Duration {
            Duration::from_secs(5)
        }

        async fn dial(
            &self,
            changes: &broadcast::Sender<Change>,
        ) -> Result<(FarSession, JoinHandle<String>), String> {
            let far = self.clone();
            let changes = changes.clone();
            let id = far.store.store_id().await.ok_or("no id")?;
            let mut events = far.store.watch().await;
            let carrier = tokio::spawn(async move {
                while let Some(change) = events.next().await {
                    let _ = changes.send(change);
                }
                "it was closed".to_owned()
            });
            Ok((FarSession { far, id }, carrier))
        }
    }

    #[tokio::test]
    async fn passes_the_conformance_suite() {
        let far = Far::default();
        check_metadata(|| Arc::new(Line::open(far.clone()))).await;
    }

    #[tokio::test(start_paused = true)]
    async fn queued_operations_keep_the_connection() {
        let line = Line::open(Far::default());
        let answered = line.read(Query::default()).await;
        assert!(matches!(answered, ReadOutcome::Snapshot(_)));
        let all = u32::try_from(OPERATIONS_MAX).unwrap();
        let on = line.linked().await.unwrap();
        let busy = on.read_turns.acquire_many(all).await.unwrap();
        let refused = line.read(Query::default()).await;
        assert!(matches!(refused, ReadOutcome::Failed { reason } if reason.contains("too many")));
        assert_eq!(line.trouble(), None);
        let roster =
            Transaction::new(TransactionId("t".into())).put_any(cluster_key(), "{}".into());
        assert_eq!(
            line.commit(roster).await,
            CommitOutcome::Refused { operation: 0 },
            "an urgent commit reaches the store"
        );
        drop(busy);
        let answered = line.read(Query::default()).await;
        assert!(matches!(answered, ReadOutcome::Snapshot(_)));
    }

    #[tokio::test(start_paused = true)]
    async fn unanswered_operation_causes_reconnect() {
        let far = Far::default();
        let line = Line::open(far.clone());
        assert!(matches!(
            line.watch().await.next().await,
            Some(Change::Everything)
        ));
        let mut changes = line.watch().await;
        assert!(matches!(changes.next().await, Some(Change::Everything)));

        far.hangs.store(1, Ordering::SeqCst);
        let unanswered = line.read(Query::default()).await;
        assert!(matches!(unanswered, ReadOutcome::Failed { reason } if reason.contains("5s")));
        // Events may have been lost between the two connections.
        assert!(matches!(changes.next().await, Some(Change::Everything)));
        let answered = line.read(Query::default()).await;
        assert!(matches!(answered, ReadOutcome::Snapshot(_)));
        assert_eq!(line.trouble(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn late_operation_keeps_permit_and_connection() {
        let line = Line::open(Far {
            delay: Duration::from_secs(9),
            ..Far::default()
        });
        let first = line.linked().await.unwrap();
        let late = line.read(Query::default()).await;
        assert!(matches!(late, ReadOutcome::Failed { .. }));
        assert_eq!(first.read_turns.available_permits(), OPERATIONS_MAX - 1);
        sleep(Duration::from_secs(60)).await;
        assert_eq!(first.read_turns.available_permits(), OPERATIONS_MAX);
        assert!(Arc::ptr_eq(&first, &line.linked().await.unwrap()));
    }

    #[tokio::test(start_paused = true)]
    async fn hung_session_is_abandoned_in_time() {
        // All operations hang, or only one.
        for (hangs, seconds) in [(u32::MAX, 10), (1, 25)] {
            let far = Far::default();
            far.hangs.store(hangs, Ordering::SeqCst);
            let line = Line::open(far);
            line.store_id().await.unwrap();
            let began = Instant::now();
            let reads = async {
                for _ in 0..60 {
                    line.read(Query::default()).await;
                    sleep(Duration::from_secs(1)).await;
                }
            };
            let mut state = line.state.clone();
            tokio::select! {
                biased;
                _ = state.wait_for(Result::is_err) => assert_eq!(began.elapsed().as_secs(), seconds),
                () = reads => panic!("the session was kept"),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn abandoned_operation_still_detects_hang() {
        let far = Far::default();
        far.hangs.store(1, Ordering::SeqCst);
        let line = Line::open(far);
        let first = line.linked().await.unwrap();
        let abandoned = timeout(Duration::from_secs(1), line.read(Query::default())).await;
        assert!(abandoned.is_err());
        assert_eq!(first.read_turns.available_permits(), OPERATIONS_MAX - 1);
        sleep(Duration::from_secs(10)).await;
        assert!(!Arc::ptr_eq(&first, &line.linked().await.unwrap()));
    }
}
