//! Members and their statuses.

use crate::identity::Identity;
use serde::{Deserialize, Serialize};

/// The status of a member; a removed one is absent.
///
/// Ordered by merge priority: the higher of two statuses wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Status {
    /// Waits to be admitted to the roster.
    Joining,
    /// Joining while the cluster has not converged. Reserved for arbitration by gossip.
    WeaklyUp,
    /// In the roster.
    Up,
    /// About to leave.
    Leaving,
    /// Ready to be removed from the roster.
    Exiting,
    /// Downed by a split-brain resolver. Reserved for arbitration by gossip.
    Down,
}

impl Status {
    /// Whether a member of this status is in the roster.
    #[must_use]
    pub const fn is_listed(self) -> bool {
        match self {
            Self::Joining | Self::WeaklyUp => false,
            Self::Up | Self::Leaving | Self::Exiting | Self::Down => true,
        }
    }
}

/// A member.
#[derive(Clone, Debug, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its address, and which incarnation of it.
    pub identity: Identity,
    /// Its status.
    pub status: Status,
    /// Its program's version, for users.
    pub version: String,
}

impl PartialEq for Member {
    /// Members are compared for every gossip message. Comparing two empty strings can take longer
    /// than all the rest, because `memcmp` may do masked loads from their dangling pointers.
    fn eq(&self, other: &Self) -> bool {
        let no_version = self.version.is_empty() && other.version.is_empty();
        self.identity == other.identity
            && self.status == other.status
            && (no_version || self.version == other.version)
    }
}
