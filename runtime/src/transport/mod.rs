//! Authenticated TCP connections between members.
//!
//! Each connection has a task, which makes no decisions. All events go into one bounded channel, in
//! the order in which they happened. A peer that does not read is disconnected. If the host does
//! not read, the readers wait.

pub mod attempts;
mod connection;
mod dialler;
mod encryption;
#[cfg(all(feature = "fuzzing", not(madsim)))]
#[doc(hidden)]
pub mod fuzzing;
mod handshake;
mod hello;
mod hub;
pub(crate) mod listener;
mod me;
mod proof;
mod quiet;
mod socket;
mod table;

pub(crate) use dialler::{Hint, Pause, attempt};
pub use encryption::{Encryption, Stream};
pub(crate) use encryption::{ReadHalf, Tls, WriteHalf};
pub(crate) use handshake::codec;
pub(crate) use hello::Lane;
pub(crate) use me::Me;
pub use quiet::Quiet;

use crate::platform::{JoinSet, spawn, watch};
use attempts::Part;
use doyen_core::identity::{Address, Identity, Incarnation, Role};
use doyen_core::input::Input;
use doyen_core::output::Credentials;
use doyen_core::wire::Message;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// The initial settings of a transport.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransportConfig {
    /// The address on this host to listen on; `None` for a driver, which does not listen (E9).
    pub listen: Option<Address>,
    /// The cluster's name in the configuration; peers of another one are refused.
    pub cluster_name: String,
    /// The store's id (F7). If `None`, no peer is dialled or accepted until [`Transport::store_id`]
    /// sets it.
    pub store_id: Option<String>,
    /// The first incarnation.
    pub identity: Identity,
    /// Server or driver.
    pub role: Role,
}

/// An event of the transport.
#[derive(Clone, Debug, PartialEq)]
pub struct TransportEvent {
    /// The incarnation of this process that the event belongs to. A later one must not receive it.
    pub life: Incarnation,
    /// A message, a heartbeat or a link event.
    pub input: Input,
}

/// The cluster port cannot be listened on.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot listen on {address} for the cluster: {source}; \
     set `akka.remote.netty.tcp.hostname` to an address of this machine and \
     `akka.remote.netty.tcp.port` to a free port"
)]
pub struct BindError {
    /// The address.
    pub address: Address,
    /// The system's error.
    pub source: io::Error,
}

impl BindError {
    fn new(address: &Address, source: io::Error) -> Self {
        Self {
            address: address.clone(),
            source,
        }
    }
}

/// The connections of one process. Ends all of them when it is dropped.
pub struct Transport {
    hub: Arc<hub::Hub>,
    diallers: JoinSet<()>,
}

impl Transport {
    /// Starts the transport, and listens if an address is configured. Events go to `events`. While
    /// that is full, readers wait and heartbeats are dropped.
    ///
    /// # Errors
    ///
    /// The address is in use, or does not belong to this machine.
    pub async fn bind(
        config: TransportConfig,
        events: mpsc::Sender<TransportEvent>,
    ) -> Result<Self, BindError> {
        Self::bind_with(config, Tls::default(), Part::None, events).await
    }

    pub(crate) async fn bind_with(
        config: TransportConfig,
        tls: Tls,
        part: Part,
        events: mpsc::Sender<TransportEvent>,
    ) -> Result<Self, BindError> {
        let listener = match &config.listen {
            Some(address) => Some(socket::bind(address).await?),
            None => None,
        };
        let (port, attempt, credentials) = match part {
            Part::None => (None, None, None),
            Part::Server(port) => (Some(port), None, None),
            Part::Driver(own) => (None, Some(own.attempt), Some(own.proof)),
        };
        let me = Me {
            edition: 0,
            cluster_name: config.cluster_name,
            store_id: config.store_id,
            identity: config.identity,
            role: config.role,
            credentials,
            attempt,
            tls,
        };
        let hub = Arc::new(hub::Hub::new(me, port, events));
        if let Some(listener) = listener {
            spawn(listener::listen(hub.clone(), listener));
        }
        Ok(Self {
            hub,
            diallers: JoinSet::new(),
        })
    }

    /// Keeps connections to exactly these addresses. A broken connection is redialled at once, then
    /// with a backoff from 20 ms to a second; a driver first waits 0.1 to 0.9 s. Every failed
    /// attempt is reported.
    pub fn dial(&mut self, addresses: BTreeSet<Address>) {
        while self.diallers.try_join_next().is_some() {}
        for (address, token, wake) in self.hub.dialled(addresses) {
            let hub = self.hub.clone();
            self.diallers
                .spawn(dialler::keep_dialled(hub, address, token, wake));
        }
    }

    /// Sets the credentials. Links that used other credentials, or none, are reconnected.
    pub fn credentials(&self, credentials: Option<Credentials>) {
        self.hub.credentials(credentials);
    }

    /// Sets the store's id.
    pub fn store_id(&self, id: String) {
        self.hub.change(|me| me.store_id = Some(id));
    }

    /// Switches to a new incarnation. All links are reconnected, and no event of the old ones is
    /// reported under it. The credentials are cleared; the new incarnation sets its own.
    pub fn identity(&self, identity: Identity) {
        self.hub.change(|me| {
            me.identity = identity;
            me.credentials = None;
        });
    }

    /// Sends over an open connection to that incarnation, preferably one that this process dialled,
    /// or drops the message if there is none. Only contact messages pass without proof. A peer that
    /// is 256 frames behind is disconnected.
    pub fn send(&self, to: &Identity, message: &Message) {
        self.hub.send(to, message);
    }

    /// Subscribes to this process's identity and credentials, for the heartbeat thread.
    pub(crate) fn me(&self) -> watch::Receiver<Arc<Me>> {
        self.hub.me.subscribe()
    }

    /// Closes gracefully: stops accepting and dialling, and sends what is queued for up to `grace`.
    pub async fn close(self, grace: Duration) {
        self.hub.close(grace).await;
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        self.hub.root.cancel();
    }
}
