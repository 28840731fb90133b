//! The state that all connections share: this process's identity, its event queue, and the table of
//! links.

use super::TransportEvent;
use super::attempts::AttemptPort;
use super::me::Me;
use super::quiet::Quiet;
use super::table::{Direction, Entry, Link, Table};
use crate::platform::{timeout, watch};
use bytes::Bytes;
use doyen_core::identity::{Address, Identity, Incarnation};
use doyen_core::input::{Input, LinkEvent};
use doyen_core::output::Credentials;
use doyen_core::wire::codec::encode_message;
use doyen_core::wire::{FRAME_BYTES_MAX, Message};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio_util::sync::CancellationToken;

/// Capacity of a link's send queue. A peer that falls further behind would get only stale messages,
/// so it is disconnected and sent the current state when it reconnects.
const QUEUE_FRAMES_MAX: usize = 256;
/// How long a refusal waits for the peer's own connection to end, so that `Down` comes before
/// `Refused`.
const ORDER_WAIT: Duration = Duration::from_millis(20);

/// Shared by all tasks of a transport.
pub(crate) struct Hub {
    /// The queue of all events. Its creator sets its capacity; readers wait while it is full.
    events: mpsc::Sender<TransportEvent>,
    /// The current edition, for subscribers.
    pub(crate) me: watch::Sender<Arc<Me>>,
    table: Mutex<Table>,
    /// Notified when a link is removed.
    gone: Notify,
    /// The number of running links.
    running: AtomicUsize,
    /// Ends accepting and dialling.
    pub(crate) closing: CancellationToken,
    /// Ends every task.
    pub(crate) root: CancellationToken,
    /// Warnings about garbage, refusals and caps.
    pub(crate) quiet: Quiet,
    /// Where a server passes on the store access of drivers.
    pub(crate) port: Option<AttemptPort>,
}

/// A link in the table, held by the task that runs it.
pub(crate) struct Held {
    id: u64,
    /// The peer's identity.
    pub(crate) peer: Identity,
    /// The incarnation of this process that opened it.
    pub(crate) incarnation: Incarnation,
    /// Whether membership was proved.
    pub(crate) proved: bool,
    /// What to send.
    pub(crate) queue: mpsc::Receiver<Bytes>,
    /// Ends the link.
    pub(crate) token: CancellationToken,
}

const fn event(incarnation: Incarnation, input: Input) -> TransportEvent {
    TransportEvent {
        life: incarnation,
        input,
    }
}

/// Whether a message may pass on a link without proof.
pub(crate) const fn passes_unproved(message: &Message) -> bool {
    matches!(
        message,
        Message::Contact { .. } | Message::ContactNack { .. }
    )
}

impl Hub {
    pub(crate) fn new(
        me: Me,
        port: Option<AttemptPort>,
        events: mpsc::Sender<TransportEvent>,
    ) -> Self {
        let root = CancellationToken::new();
        Self {
            events,
            me: watch::Sender::new(Arc::new(me)),
            table: Mutex::new(Table::default()),
            gone: Notify::new(),
            running: AtomicUsize::new(0),
            closing: root.child_token(),
            root,
            quiet: Quiet::default(),
            port,
        }
    }

    pub(crate) fn me(&self) -> Arc<Me> {
        self.me.borrow().clone()
    }

    pub(crate) fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reports an event, and waits for room if needed. The host drops events of older incarnations.
    pub(crate) async fn report(&self, incarnation: Incarnation, input: Input) {
        // The receiver is dropped only with the host.
        let _ = self.events.send(event(incarnation, input)).await;
    }

    /// Reports a heartbeat if there is room. Heartbeats never wait, and never block other events.
    pub(crate) fn report_heartbeat(&self, incarnation: Incarnation, input: Input) {
        let _ = self.events.try_send(event(incarnation, input));
    }

    /// Adds a link. `None` if its handshake used an outdated edition, or the transport is closing.
    pub(crate) async fn enter(
        &self,
        peer: &Identity,
        direction: Direction,
        proved: bool,
        edition: u64,
        parent: &CancellationToken,
    ) -> Option<Held> {
        // Reserved before the table is locked and used while it is: events have the table's order.
        let permit = self.events.reserve().await.ok()?;
        let mut table = self.table();
        let me = self.me();
        let over = parent.is_cancelled() || self.closing.is_cancelled();
        if me.edition != edition || over {
            return None;
        }
        let (sender, queue) = mpsc::channel(QUEUE_FRAMES_MAX);
        let token = parent.child_token();
        let link = Link {
            direction,
            proved,
            queue: sender,
            token: token.clone(),
        };
        self.running.fetch_add(1, Ordering::SeqCst);
        let Entry { id, first } = table.enter(peer, link);
        let incarnation = me.identity.incarnation;
        if first {
            permit.send(TransportEvent {
                life: incarnation,
                input: Input::Link(LinkEvent::Up { peer: peer.clone() }),
            });
        }
        if direction == Direction::Accepted {
            table.wake(&peer.address);
        }
        Some(Held {
            id,
            peer: peer.clone(),
            incarnation,
            proved,
            queue,
            token,
        })
    }

    /// Takes a link out of the table after it ended.
    pub(crate) async fn leave(&self, held: Held) {
        held.token.cancel();
        self.running.fetch_sub(1, Ordering::SeqCst);
        self.gone.notify_waiters();
        let permit = self.events.reserve().await;
        let mut table = self.table();
        // A link of an older incarnation is not in the table any more, and its end is no event.
        let last = table.leave(&held.peer, held.id);
        if let (true, Ok(permit)) = (last, permit) {
            permit.send(TransportEvent {
                life: held.incarnation,
                input: Input::Link(LinkEvent::Down { peer: held.peer }),
            });
        }
        drop(table);
        self.gone.notify_waiters();
    }

    /// Waits briefly until no incarnation at this address has a link.
    pub(crate) async fn wait_until_gone(&self, address: &Address) {
        let gone = async {
            loop {
                let notified = self.gone.notified();
                tokio::pin!(notified);
                notified.as_mut().enable();
                if !self.table().has_link_to(address) {
                    return;
                }
                notified.await;
            }
        };
        let _ = timeout(ORDER_WAIT, gone).await;
    }

    /// Stops accepting and dialling, and ends each link once its queue is empty.
    pub(crate) async fn close(&self, grace: Duration) {
        self.closing.cancel();
        self.table().drain();
        let gone = async {
            loop {
                let notified = self.gone.notified();
                tokio::pin!(notified);
                notified.as_mut().enable();
                if self.running.load(Ordering::SeqCst) == 0 {
                    return;
                }
                notified.await;
            }
        };
        let _ = timeout(grace, gone).await;
        self.root.cancel();
    }

    /// Sends over the best link to that incarnation; drops the message when there is none.
    pub(crate) fn send(&self, to: &Identity, message: &Message) {
        let free = passes_unproved(message);
        let Some((queue, token)) = self.table().best(to, free) else {
            tracing::trace!(%to, "no connection: message dropped");
            return;
        };
        let frame = encode_message(message);
        if frame.len() > FRAME_BYTES_MAX {
            tracing::error!(%to, bytes = frame.len(), max = FRAME_BYTES_MAX, "message too long");
            return;
        }
        match queue.try_send(Bytes::from(frame)) {
            Ok(()) | Err(mpsc::error::TrySendError::Closed(_)) => {}
            Err(mpsc::error::TrySendError::Full(_)) => {
                tracing::warn!(%to, frames = QUEUE_FRAMES_MAX, "peer does not read: disconnected");
                token.cancel();
            }
        }
    }

    /// Changes what this process sends in handshakes, and closes all links that used the old
    /// values.
    pub(crate) fn change(&self, change: impl FnOnce(&mut Me)) {
        let mut table = self.table();
        let old = self.me();
        let mut new = Me::clone(&old);
        change(&mut new);
        if new == *old {
            return;
        }
        new.edition = old.edition.saturating_add(1);
        let same_incarnation = new.identity == old.identity;
        self.me.send_replace(Arc::new(new));
        table.close_links(same_incarnation);
        table.wake_all();
    }

    pub(crate) fn credentials(&self, credentials: Option<Credentials>) {
        if let Some(port) = &self.port {
            port.set_secret(credentials.as_ref().map(|own| own.secret.clone()));
        }
        // A driver with an attempt's credential keeps it: it reads the `cluster` record without the
        // secret.
        if self.me().attempt.is_none() {
            self.change(|me| me.credentials = credentials);
        }
    }

    /// Sets the addresses to dial, and returns those that need a new task.
    pub(crate) fn dialled(
        &self,
        mut addresses: BTreeSet<Address>,
    ) -> Vec<(Address, CancellationToken, Arc<Notify>)> {
        addresses.remove(&self.me().identity.address);
        self.table().dialled(&addresses, &self.root)
    }
}
