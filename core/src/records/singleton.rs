//! The records of the singleton: `singleton`, `pulse`, `challenge`; and `split` (rules S, R4).

use crate::identity::Identity;
use crate::records::Rest;
use crate::records::cluster::Generation;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// The number of a tenure of the singleton. It is incremented each time the singleton moves.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Epoch(pub u64);

impl Epoch {
    /// The epoch after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The holder of the singleton.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SingletonRecord {
    /// The number of its tenure.
    pub epoch: Epoch,
    /// The incarnation that holds it.
    pub holder: Identity,
    /// What a newer release added.
    #[serde(flatten)]
    pub rest: Rest,
}

/// The holder's store heartbeat. Only the change of its version matters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PulseRecord {
    /// The epoch of the writer.
    pub epoch: Epoch,
    /// How often this holder has advanced it.
    pub count: u64,
    /// What a newer release added.
    #[serde(flatten)]
    pub rest: Rest,
}

/// A candidate's challenge, which a live holder answers by advancing `pulse` (S5).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChallengeRecord {
    /// The epoch that is challenged; a new epoch voids it.
    pub epoch: Epoch,
    /// The challenger; `None` before the first challenge.
    pub challenger: Option<Identity>,
    /// What a newer release added.
    #[serde(flatten)]
    pub rest: Rest,
}

/// The announcement of a partition that the split-brain resolver does not prefer (R4).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitRecord {
    /// The generation that the partition is about to replace.
    pub generation: Generation,
    /// The announcing member; `None` before the first announcement.
    pub writer: Option<Identity>,
    /// The members that the writer is connected with, itself included.
    pub connected: BTreeSet<Identity>,
    /// What a newer release added.
    #[serde(flatten)]
    pub rest: Rest,
}
