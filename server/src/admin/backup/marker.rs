//! The mark of a restore that has not finished.
//!
//! It stands in the place of the `cluster` record, and is none. So no server of any release can
//! bootstrap a cluster in that store or join one, and a restore cannot begin where a server has. Its
//! version fences a restore that a later one has taken over from.

use doyen_core::identity::ClusterId;
use doyen_core::records::layout::cluster_key;
use doyen_core::store::transaction::Snapshot;
use serde::{Deserialize, Serialize};

/// What servers and backups say when they find the mark.
pub(crate) const UNFINISHED: &str = "the store holds a half-restored site: `doyen restore` is still \
     running, or was interrupted; wait for it, or run it again";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Marker {
    /// The cluster whose records are being written.
    pub(super) restoring: ClusterId,
}

impl Marker {
    /// The mark in a snapshot that asked for the `cluster` record.
    pub(crate) fn of(found: &Snapshot) -> Option<Self> {
        found.records.get(&cluster_key())?.value.read().ok()
    }
}
