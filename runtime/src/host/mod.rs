//! The process host: the one task that owns a [`Process`](doyen_core::process::Process), feeds it
//! inputs and carries out its outputs.
//!
//! ```text
//! leave, store responses, links and messages, store changes, effect reports, timer, requests
//!        │ one at a time, in that order of urgency
//!        ▼
//!    handle ─► poll_output … None ─► sockets, heartbeats, store operations, launches, answers
//! ```
//!
//! Connections, store operations, launches and heartbeats run in other tasks, which send inputs.
//! Core needs no lock.

mod decider;
mod driver_heartbeats;
mod events;
mod feeders;
mod handle;
mod store_operations;
mod task;

pub use decider::Decider;
#[doc(hidden)]
pub use feeders::watch_store;
pub use handle::HostHandle;

use crate::beat::BeatThread;
use crate::clock::Clock;
use crate::launcher::Launcher;
use crate::platform::{JoinHandle, spawn};
use crate::store::MetaDataDao;
use crate::transport::attempts::Part;
use crate::transport::{BindError, Encryption, Tls, Transport, TransportConfig};
use doyen_core::identity::{Address, Identity, Incarnation, Role};
use doyen_core::output::StopReason;
use doyen_core::time::Time;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Capacity of the queue of messages, heartbeats and link events for core. When it is full, readers
/// wait, which slows the peers down, and heartbeats are dropped. At 10,000 inputs a second it
/// drains within one store timeout.
const INBOX_EVENTS_MAX: usize = 4_096;

/// Creates the process for an incarnation. The host chooses the incarnation's id.
pub type MakeProcess<D> = Box<dyn FnMut(Identity, Time) -> D + Send>;

/// The arguments of [`start`].
pub struct HostParts<D> {
    /// Creates the process: once at the start, and again for each new incarnation (F2).
    pub make: MakeProcess<D>,
    /// The address on this host that a server listens on. For a driver, its host name and port 0.
    pub address: Address,
    /// The first incarnation's id, which a driver gets from its launcher. Random if `None`, as it
    /// is for every later incarnation.
    pub incarnation: Option<Incarnation>,
    /// Servers listen, drivers only dial.
    pub role: Role,
    /// The cluster's name in the configuration.
    pub cluster_name: String,
    /// The metadata store.
    pub metadata: Arc<dyn MetaDataDao>,
    /// Carries out effects.
    pub launcher: Arc<dyn Launcher>,
    /// The timeout of one store operation (`doyen.times.store-timeout`).
    pub store_call: Duration,
}

/// Why a host cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The cluster port cannot be listened on.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The heartbeat thread cannot be started.
    #[error("cannot start the heartbeat thread: {0}")]
    Beat(std::io::Error),
    /// The system provides no random numbers for an incarnation's id.
    #[error("cannot get random numbers from the system: {0}")]
    Random(getrandom::Error),
}

/// Starts a process, and returns its handle and its task. When the process stops, the task answers
/// pending requests, sends queued messages, and returns the reason.
///
/// # Errors
///
/// The cluster port is in use, or the system provides no thread or no random numbers. Nothing is
/// left running.
pub async fn start<D: Decider>(
    parts: HostParts<D>,
) -> Result<(HostHandle, JoinHandle<StopReason>), StartError> {
    start_with(parts, None).await
}

/// Like [`start`], with TLS between members if `encryption` is given.
///
/// # Errors
///
/// As [`start`].
pub async fn start_with<D: Decider>(
    parts: HostParts<D>,
    encryption: Option<Arc<dyn Encryption>>,
) -> Result<(HostHandle, JoinHandle<StopReason>), StartError> {
    start_as(parts, encryption, Part::None).await
}

/// Like [`start_with`], for a server that relays store access or a driver that uses the relay.
///
/// # Errors
///
/// As [`start`].
#[doc(hidden)]
pub async fn start_as<D: Decider>(
    mut parts: HostParts<D>,
    encryption: Option<Arc<dyn Encryption>>,
    part: Part,
) -> Result<(HostHandle, JoinHandle<StopReason>), StartError> {
    let identity = match parts.incarnation {
        Some(incarnation) => Identity::new(parts.address.clone(), incarnation),
        None => fresh_identity(&parts.address).map_err(StartError::Random)?,
    };
    let clock = match parts.role == Role::Driver {
        true => Clock::of_driver(identity.incarnation),
        false => Clock::start(),
    };
    let (events, transport_events) = mpsc::channel(INBOX_EVENTS_MAX);
    let config = TransportConfig {
        listen: (parts.role == Role::Server).then(|| parts.address.clone()),
        cluster_name: parts.cluster_name.clone(),
        store_id: None,
        identity: identity.clone(),
        role: parts.role,
    };
    let transport = Transport::bind_with(config, Tls(encryption), part, events).await?;
    let heartbeats = BeatThread::start(&transport).map_err(StartError::Beat)?;
    let process = (parts.make)(identity.clone(), clock.now());
    let (task, inbox, handle) = task::Task::new(
        parts,
        process,
        task::Outlets {
            clock,
            identity,
            transport,
            heartbeats,
        },
        transport_events,
    );
    Ok((handle, spawn(task.run(inbox))))
}

/// A new incarnation of this address.
fn fresh_identity(address: &Address) -> Result<Identity, getrandom::Error> {
    let incarnation = Incarnation(getrandom::u64()?);
    Ok(Identity::new(address.clone(), incarnation))
}
