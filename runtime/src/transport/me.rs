//! What this process sends in handshakes, shared by everything that dials or accepts.

use super::encryption::Tls;
use doyen_core::identity::{Identity, Role};
use doyen_core::jobs::relay::AttemptId;
use doyen_core::output::Credentials;

/// One edition of this process's identity and credentials. Every change makes a new edition, which
/// voids the handshakes that began under an older one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Me {
    /// Counts up with every change.
    pub(crate) edition: u64,
    /// The cluster's name in the configuration: a first check against wrong addresses.
    pub(crate) cluster_name: String,
    /// The store's id; `None` until the store has responded.
    pub(crate) store_id: Option<String>,
    /// This incarnation.
    pub(crate) identity: Identity,
    /// Server or driver.
    pub(crate) role: Role,
    /// What to prove; `None` before a cluster is known.
    pub(crate) credentials: Option<Credentials>,
    /// For a driver whose credentials are those of this attempt.
    pub(crate) attempt: Option<AttemptId>,
    /// How its connections are encrypted.
    pub(crate) tls: Tls,
}
