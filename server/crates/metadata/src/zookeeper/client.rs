//! The client of the store in ZooKeeper. It limits the duration and the number of operations.
//!
//! | when | a commit is | a read is |
//! | --- | --- | --- |
//! | not sent before the timeout | `NotSent` | `Failed` |
//! | sent, and the connection breaks | `Unknown` | sent again |
//! | sent, no response in time | `Unknown` | `Failed` |

use super::batch::{Batcher, Waiting};
use super::clock::StoreClock;
use super::node::Root;
use super::read::{ReadError, read};
use super::session::{Folders, Link, Session, State};
use super::{Login, ZooKeeperError, ZooKeeperOptions};
use crate::refusal::Refusal;
use async_trait::async_trait;
use doyen_core::store::model::over_bounds;
use doyen_core::store::transaction::{Change, CommitOutcome, Query, ReadOutcome, Transaction};
use doyen_runtime::store::{Changes, MetaDataDao};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{io, thread};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Semaphore, broadcast, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout, timeout_at};

/// The maximum number of commits, and of reads, in flight. One whose caller has left counts until
/// ZooKeeper responds or the connection breaks, so this also limits the crate's queues.
const OPEN_MAX: usize = 256;
/// A watcher that lags by more events than this gets [`Change::Everything`].
const EVENTS_MAX: usize = 1024;
/// The pause before a read is retried on a connection that still counts as open.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The store in ZooKeeper. Clones share one session.
#[derive(Clone)]
pub struct ZooKeeperStore {
    state: watch::Receiver<State>,
    changes: broadcast::Sender<Change>,
    commits: Arc<Semaphore>,
    reads: Arc<Semaphore>,
    store_timeout: Duration,
    /// Carries out all operations. They share queues, so none may depend on its caller's thread.
    runtime: Handle,
    _user: mpsc::Sender<()>,
}

impl ZooKeeperStore {
    /// Opens the store. Must be called on a tokio runtime with time and I/O. Returns before
    /// ZooKeeper is connected, and reconnects indefinitely.
    ///
    /// # Errors
    ///
    /// The options are invalid: see [`ZooKeeperError`].
    pub fn open(options: ZooKeeperOptions) -> Result<Self, ZooKeeperError> {
        options.check()?;
        let root = Arc::new(Root::new(&options.dir)?);
        let (sender, state) = watch::channel(State::Unavailable {
            reason: format!("not connected to ZooKeeper at {} yet", options.servers),
        });
        let changes = broadcast::Sender::new(EVENTS_MAX);
        // Nothing is sent on it. It closes when the last clone is dropped.
        let (user, users) = mpsc::channel(1);
        let store_timeout = options.store_call;
        let session = Session {
            options,
            root,
            state: sender,
            changes: changes.clone(),
            clock: Arc::new(StoreClock::default()),
            folders: Arc::new(Folders::default()),
            refusal: Arc::new(Refusal::new("ZooKeeper")),
        };
        if session.options.login == Some(Login::Kerberos) {
            run_on_own_thread(session.run(users)).map_err(ZooKeeperError::Thread)?;
        } else {
            tokio::spawn(session.run(users));
        }
        Ok(Self {
            state,
            changes,
            commits: Arc::new(Semaphore::new(OPEN_MAX)),
            reads: Arc::new(Semaphore::new(OPEN_MAX)),
            store_timeout,
            runtime: Handle::current(),
            _user: user,
        })
    }

    /// Waits for the connection.
    pub(super) async fn link(&self) -> Option<Arc<Link>> {
        let mut state = self.state.clone();
        let connected = state.wait_for(|state| matches!(state, State::Connected(_)));
        match &*connected.await.ok()? {
            State::Connected(link) => Some(Arc::clone(link)),
            State::Unavailable { .. } => None,
        }
    }

    /// Why there was no response.
    fn no_answer(&self) -> String {
        self.trouble().unwrap_or_else(|| {
            let ms = self.store_timeout.as_millis();
            format!("ZooKeeper did not answer within {ms} ms")
        })
    }

    async fn read_at_last(&self, query: &Query, end: Instant) -> ReadOutcome {
        loop {
            let Some(link) = self.link().await else {
                return ReadOutcome::Failed {
                    reason: self.no_answer(),
                };
            };
            match read(&link, query).await {
                Ok(snapshot) => return ReadOutcome::Snapshot(snapshot),
                Err(ReadError::Refused(reason)) => return ReadOutcome::Failed { reason },
                Err(ReadError::Broken(reason)) if Instant::now() + RETRY_PAUSE >= end => {
                    return ReadOutcome::Failed { reason };
                }
                Err(ReadError::Broken(_)) => tokio::time::sleep(RETRY_PAUSE).await,
            }
        }
    }
}

/// Runs a session on its own thread, which the Kerberos library blocks while it waits for a ticket.
fn run_on_own_thread(session: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let thread = thread::Builder::new().name("zookeeper".to_owned());
    thread.spawn(move || runtime.block_on(session)).map(drop)
}

/// The crate's own check comes too late: after the first attempt to connect.
pub(super) fn check_servers(servers: &str) -> Result<(), ZooKeeperError> {
    let bad = |reason: &str| ZooKeeperError::Servers {
        servers: servers.to_owned(),
        reason: reason.to_owned(),
    };
    let hosts = servers.split_once('/').map_or(servers, |(hosts, _)| hosts);
    for server in hosts.split(',') {
        let (host, port) = server
            .rsplit_once(':')
            .ok_or_else(|| bad(&format!("`{server}` has no port")))?;
        if host.is_empty() || host.contains(char::is_whitespace) {
            return Err(bad(&format!("`{server}` has no host")));
        }
        if port.parse::<u16>().ok().is_none_or(|port| port == 0) {
            return Err(bad(&format!("`{port}` is not a port")));
        }
    }
    match servers.split_once('/') {
        Some((_, chroot)) if chroot.is_empty() || chroot.ends_with('/') || chroot.contains(',') => {
            Err(bad("the chroot must be a path after the last server"))
        }
        _ => Ok(()),
    }
}

#[async_trait]
impl MetaDataDao for ZooKeeperStore {
    async fn commit(&self, transaction: Transaction) -> CommitOutcome {
        if let Some(reason) = over_bounds(&transaction) {
            return CommitOutcome::NotSent { reason };
        }
        let is_sent = Arc::new(AtomicBool::new(false));
        let call = async {
            let permit = Arc::clone(&self.commits).acquire_owned().await.ok()?;
            let link = self.link().await?;
            let (answer, outcome) = oneshot::channel();
            is_sent.store(true, Ordering::SeqCst);
            let waiting = Waiting {
                transaction,
                answer,
                _permit: permit,
            };
            Batcher::send(&self.runtime, link, waiting);
            outcome.await.ok()
        };
        match timeout(self.store_timeout, call).await {
            Ok(Some(outcome)) => outcome,
            Ok(None) | Err(_) if is_sent.load(Ordering::SeqCst) => CommitOutcome::Unknown,
            Ok(None) | Err(_) => CommitOutcome::NotSent {
                reason: self.no_answer(),
            },
        }
    }

    async fn read(&self, query: Query) -> ReadOutcome {
        let end = Instant::now() + self.store_timeout;
        let call = async {
            let permit = Arc::clone(&self.reads).acquire_owned().await.ok()?;
            let (answer, outcome) = oneshot::channel();
            let store = self.clone();
            self.runtime.spawn(async move {
                let mut answer = answer;
                let outcome = tokio::select! {
                    biased;
                    outcome = store.read_at_last(&query, end) => Some(outcome),
                    () = store.forgotten(&mut answer) => None,
                };
                if let Some(outcome) = outcome {
                    let _ = answer.send(outcome);
                }
                drop(permit);
            });
            outcome.await.ok()
        };
        match timeout_at(end, call).await {
            Ok(Some(outcome)) => outcome,
            Ok(None) | Err(_) => ReadOutcome::Failed {
                reason: self.no_answer(),
            },
        }
    }

    async fn watch(&self) -> Changes {
        crate::watch(&self.changes, || {
            matches!(*self.state.borrow(), State::Connected(_))
        })
    }

    async fn store_id(&self) -> Option<String> {
        let link = timeout(self.store_timeout, self.link()).await.ok()??;
        Some(link.store_id.clone())
    }

    fn trouble(&self) -> Option<String> {
        match &*self.state.borrow() {
            State::Unavailable { reason } => Some(reason.clone()),
            State::Connected(link) => link.refusal.reason(),
        }
    }
}

impl ZooKeeperStore {
    /// Waits until a read's caller has left, and the connection that may still carry its requests
    /// has ended. Until then the read counts against the limit.
    async fn forgotten(&self, answer: &mut oneshot::Sender<ReadOutcome>) {
        answer.closed().await;
        let mut state = self.state.clone();
        let _ = state
            .wait_for(|state| matches!(state, State::Unavailable { .. }))
            .await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_connection_string_gets_example() {
        for good in ["z:1", "z1:2181,z2:2181", "10.0.0.1:2181/a/b", "[::1]:2181"] {
            check_servers(good).unwrap();
        }
        for bad in [
            "",
            "z",
            "z:x",
            "z:0",
            ":1",
            "z:1,",
            "z:1/",
            "z:1/a/",
            "z:1/a,y:2",
            "a b:1",
        ] {
            let error = check_servers(bad).unwrap_err().to_string();
            assert!(error.contains("z1:2181,z2:2181"), "{error}");
        }
    }
}
