//! Members and their statuses.

use super::Relation;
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

impl Member {
    /// Keeps the status of higher priority. The version text is unknown (empty) when a member is
    /// first known from the roster.
    pub(super) fn merge(&mut self, other: &Self) {
        self.status = self.status.max(other.status);
        if !other.version.is_empty() && other.version > self.version {
            self.version.clone_from(&other.version);
        }
    }

    #[inline]
    pub(super) fn relation(&self, other: &Self) -> Relation {
        if self == other {
            Relation::Same
        } else if self.identity == other.identity {
            Relation::by_order(&self.status, &other.status)
                .and(|| Relation::by_order(&self.version, &other.version))
        } else {
            Relation::Concurrent
        }
    }
}

impl PartialEq for Member {
    /// Members are compared for every gossip message. Comparing two empty strings can take longer
    /// than all the rest, because `memcmp` may do masked loads from their dangling pointers.
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        let no_version = self.version.is_empty() && other.version.is_empty();
        self.identity == other.identity
            && self.status == other.status
            && (no_version || self.version == other.version)
    }
}
