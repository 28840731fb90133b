//! Connections of drivers that have only the credential of their attempt (rule V1).
//!
//! The credential is derived from the cluster's secret, so any server can verify it and none stores
//! it. It takes the secret's place in the handshake, in which both sides prove it.

use super::dialler::{DialError, Hint, attempt};
use super::hello::Lane;
use super::me::Me;
use super::{Encryption, ReadHalf, Tls, WriteHalf};
use doyen_core::identity::{Address, ClusterId, Role};
use doyen_core::jobs::relay::AttemptId;
use doyen_core::output::Credentials;
use doyen_core::records::cluster::Secret;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_util::codec::{FramedRead, LengthDelimitedCodec};

pub use super::proof::attempt_secret;

/// How many authenticated connections are queued for the relay. Further ones wait in their own
/// tasks.
const WAITING_MAX: usize = 64;

/// What a driver has in place of the cluster's secret.
#[derive(Clone, Debug)]
pub struct AttemptCredential {
    pub(super) attempt: AttemptId,
    pub(super) proof: Credentials,
}

/// A process's role in relayed store access.
#[derive(Clone, Default)]
#[non_exhaustive]
pub enum Part {
    /// It opens the store itself, and relays for no other process.
    #[default]
    None,
    /// It is a server, and passes drivers' connections to this port.
    Server(AttemptPort),
    /// It is a driver with this credential.
    Driver(AttemptCredential),
}

/// A connection for store access, after its handshake. Each frame has a four-byte length prefix.
#[non_exhaustive]
pub struct StoreConnection {
    /// Frames from the peer.
    pub reader: FramedRead<ReadHalf, LengthDelimitedCodec>,
    /// Bytes to the peer.
    pub writer: WriteHalf,
}

/// A store connection that a server has accepted.
#[non_exhaustive]
pub struct Accepted {
    /// The server's cluster.
    pub cluster: ClusterId,
    /// The attempt whose credential was proved. It may have ended.
    pub attempt: AttemptId,
    /// The connection.
    pub connection: StoreConnection,
    /// Counts it against the limit of drivers' connections.
    pub permit: OwnedSemaphorePermit,
}

/// Issues the credentials of a server's drivers, and passes their connections on. Cheap to clone.
#[derive(Clone)]
pub struct AttemptPort {
    secret: Arc<Mutex<Option<Secret>>>,
    pub(super) accepted: mpsc::Sender<Accepted>,
}

/// Opens a driver's connections for store access.
pub struct StoreDialler(Me);

impl AttemptCredential {
    /// `secret` is what [`AttemptPort::issue`] has returned.
    #[must_use]
    pub const fn new(cluster: ClusterId, attempt: AttemptId, secret: Secret) -> Self {
        let proof = Credentials { cluster, secret };
        Self { attempt, proof }
    }
}

impl AttemptPort {
    /// Returns a port, and the receiver of its connections.
    #[must_use]
    pub fn open() -> (Self, mpsc::Receiver<Accepted>) {
        let (accepted, connections) = mpsc::channel(WAITING_MAX);
        let secret = Arc::default();
        (Self { secret, accepted }, connections)
    }

    /// The secret of an attempt.
    ///
    /// # Errors
    /// The server has not read the cluster's secret yet.
    pub fn issue(&self, attempt: &AttemptId) -> io::Result<Secret> {
        let secret = self.secret.lock().unwrap_or_else(PoisonError::into_inner);
        let issued = secret
            .as_ref()
            .map(|secret| attempt_secret(secret, attempt));
        issued.ok_or_else(|| io::Error::other("this server knows no cluster yet"))
    }

    pub(super) fn set_secret(&self, secret: Option<Secret>) {
        *self.secret.lock().unwrap_or_else(PoisonError::into_inner) = secret;
    }
}

impl StoreDialler {
    /// For a driver in the cluster of this name.
    #[must_use]
    pub fn new(
        cluster_name: String,
        credential: AttemptCredential,
        encryption: Option<Arc<dyn Encryption>>,
    ) -> Self {
        Self(Me {
            edition: 0,
            cluster_name,
            store_id: Some(String::new()),
            identity: credential.attempt.identity(),
            role: Role::Driver,
            credentials: Some(credential.proof),
            attempt: Some(credential.attempt),
            tls: Tls(encryption),
        })
    }

    /// Connects to a server's cluster port, within the limits of any other connection there.
    ///
    /// # Errors
    /// The server is not reachable, or one side refuses the other.
    pub async fn dial(&self, server: &Address) -> io::Result<StoreConnection> {
        match attempt(&self.0, server, Lane::Store, &mut Hint::default()).await {
            Ok(made) => Ok(StoreConnection {
                reader: made.reader,
                writer: made.writer,
            }),
            Err(DialError::Refused) => Err(io::ErrorKind::ConnectionRefused.into()),
            Err(DialError::Silent(why) | DialError::Rejected(why)) => Err(io::Error::other(why)),
        }
    }
}
