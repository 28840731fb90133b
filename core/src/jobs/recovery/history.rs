//! What a store says of its own past, and the record in which a site notes what it has dealt with
//! (rules F12, F13).

use crate::identity::ClusterId;
use crate::records::Rest;
use crate::store::key::Key;
use crate::store::own::encode;
use crate::store::transaction::{Operation, Snapshot};
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use std::fmt;

/// What a starting server knows beside the records.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// What the store says.
    pub history: StoreHistory,
    /// Whether the watermark with which this server has started names the cluster.
    pub is_remembered: bool,
}

/// What a store says of its own past. Only PostgreSQL says anything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreHistory {
    /// How often a process has found that the store had lost commits.
    pub losses: u64,
    /// When the last was found, unless the operator has cleared that report.
    pub found_at: Option<Stamp>,
    /// Which copy of the database this is.
    pub lineage: Option<Lineage>,
}

/// It changes when a standby is promoted, or a dump is loaded into another server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// PostgreSQL's system identifier; empty if the server does not report it.
    pub system: String,
    /// Its timeline.
    pub timeline: u32,
}

impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "timeline {} of system {}", self.timeline, self.system)
    }
}

/// The record `history`. It lies outside the cluster's folder, so no backup has it, and no older
/// release reads it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HistoryRecord {
    /// `None` before the bootstrap: the record is then that of the first cluster.
    pub(super) cluster: Option<ClusterId>,
    /// The store's losses when this cluster began.
    pub(super) losses: u64,
    /// Where the cluster's records were last written.
    pub(super) lineage: Option<Lineage>,
    /// The last time that commits may have been lost.
    pub(super) doubt: Option<Doubt>,
    #[serde(flatten)]
    pub(super) rest: Rest,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Doubt {
    pub(super) since: Stamp,
    pub(super) text: String,
}

pub(super) fn history_key() -> Key {
    Key::new("history")
}

impl HistoryRecord {
    pub(super) fn new(cluster: Option<ClusterId>, history: &StoreHistory) -> Self {
        Self {
            cluster,
            losses: history.losses,
            lineage: history.lineage.clone(),
            doubt: None,
            rest: Rest::new(),
        }
    }

    /// That of any cluster. A damaged one is written again, like a missing one.
    pub(super) fn read(found: &Snapshot) -> Option<Self> {
        found.records.get(&history_key())?.value.read().ok()
    }

    /// That of this cluster.
    pub(super) fn of(found: &Snapshot, cluster: &ClusterId) -> Option<Self> {
        Self::read(found).filter(|record| record.cluster.as_ref().is_none_or(|id| id == cluster))
    }

    /// Replaces the record that `found` shows.
    pub(super) fn write(&self, found: &Snapshot) -> Operation {
        let key = history_key();
        let value = encode(self);
        match found.records.get(&key).map(|old| old.version) {
            None => Operation::Create { key, value },
            version => Operation::Put {
                key,
                value,
                version,
            },
        }
    }
}

impl StoreHistory {
    /// F12: whether a loss was found since the cluster began. `store_heartbeat` is its last one.
    pub(super) fn has_new_loss(
        &self,
        record: Option<&HistoryRecord>,
        store_heartbeat: Stamp,
        now: Stamp,
    ) -> bool {
        match record {
            Some(record) => self.losses > record.losses,
            // The record was lost too, or the servers were of an older release, which went on after a
            // loss. A heartbeat from the future is that of a primary with another clock.
            None => (self.found_at)
                .is_some_and(|found_at| store_heartbeat <= found_at || store_heartbeat > now),
        }
    }
}
