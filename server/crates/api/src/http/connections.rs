//! The connections of a port. When it is full, the one that has been idle longest makes room.
//!
//! Addresses play no part, because behind a proxy all clients have the same one. Busy connections
//! cannot fill the port: their requests have lower limits, which are shared among users.

use doyen_support::lock::lock;
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// The time that a client has for its handshake and its request before it can be displaced.
const IDLE_MIN: Duration = Duration::from_secs(1);
/// The pause after a failed accept, and between two searches for an idle connection.
const PAUSE: Duration = Duration::from_millis(100);

type Table = Arc<Mutex<BTreeMap<u64, Activity>>>;

pub(crate) struct Connections {
    slots: Arc<Semaphore>,
    table: Table,
    last_id: u64,
    /// A new connection waits, and no other is idle.
    is_crowded: Arc<AtomicBool>,
}

struct Activity {
    requests: usize,
    idle_since: Instant,
    displaced: CancellationToken,
}

/// The place of one connection.
pub(crate) struct Slot {
    id: u64,
    table: Table,
    displaced: CancellationToken,
    is_crowded: Arc<AtomicBool>,
    _permit: OwnedSemaphorePermit,
}

/// While it lives, its connection is not displaced.
pub(crate) struct BusyGuard(Arc<Slot>);

impl Connections {
    pub(crate) fn new(connections_max: usize) -> Self {
        Self {
            slots: Arc::new(Semaphore::new(connections_max)),
            table: Table::default(),
            last_id: 0,
            is_crowded: Arc::default(),
        }
    }

    /// Cancelling this may close a connection that waits for room.
    pub(crate) async fn accept(
        &mut self,
        listener: &TcpListener,
    ) -> (TcpStream, SocketAddr, Arc<Slot>) {
        loop {
            match listener.accept().await {
                Ok((stream, remote)) => return (stream, remote, self.slot().await),
                Err(error)
                    if Errno::from_io_error(&error) == Some(Errno::MFILE) && self.displace() =>
                {
                    tokio::task::yield_now().await;
                }
                Err(error) => {
                    tracing::warn!(%error, "a connection could not be accepted");
                    sleep(PAUSE).await;
                }
            }
        }
    }

    async fn slot(&mut self) -> Arc<Slot> {
        let permit = loop {
            if self.slots.available_permits() == 0 && !self.displace() {
                self.is_crowded.store(true, Relaxed);
            }
            if let Ok(Ok(permit)) = timeout(PAUSE, Arc::clone(&self.slots).acquire_owned()).await {
                break permit;
            }
        };
        self.is_crowded.store(false, Relaxed);
        self.last_id += 1;
        let displaced = CancellationToken::new();
        let activity = Activity {
            requests: 0,
            idle_since: Instant::now(),
            displaced: displaced.clone(),
        };
        lock(&self.table).insert(self.last_id, activity);
        Arc::new(Slot {
            id: self.last_id,
            table: Arc::clone(&self.table),
            displaced,
            is_crowded: Arc::clone(&self.is_crowded),
            _permit: permit,
        })
    }

    /// Returns whether there was an idle connection to close.
    fn displace(&self) -> bool {
        let mut table = lock(&self.table);
        let idle = table.iter().filter(|(_, activity)| activity.requests == 0);
        let oldest = idle.map(|(id, activity)| (activity.idle_since, *id)).min();
        let oldest = oldest.filter(|(since, _)| since.elapsed() >= IDLE_MIN);
        let Some(activity) = oldest.and_then(|(_, id)| table.remove(&id)) else {
            return false;
        };
        activity.displaced.cancel();
        true
    }
}

impl Slot {
    pub(crate) fn busy(self: &Arc<Self>) -> BusyGuard {
        if let Some(activity) = lock(&self.table).get_mut(&self.id) {
            activity.requests += 1;
        }
        BusyGuard(Arc::clone(self))
    }

    /// Serves the connection until it ends or is displaced.
    pub(crate) async fn serve(
        &self,
        connection: impl Future<Output = std::io::Result<()>>,
    ) -> std::io::Result<()> {
        tokio::select! {
            biased;
            () = self.displaced.cancelled() => Err(std::io::Error::other("idle at a full port")),
            served = connection => served,
        }
    }
}

impl BusyGuard {
    /// Whether the connection should end after this request. Clients that poll are never idle for long.
    pub(super) fn must_give_way(&self) -> bool {
        self.0.is_crowded.load(Relaxed)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        lock(&self.table).remove(&self.id);
    }
}

impl Drop for BusyGuard {
    fn drop(&mut self) {
        if let Some(activity) = lock(&self.0.table).get_mut(&self.0.id) {
            activity.requests -= 1;
            activity.idle_since = Instant::now();
        }
    }
}
