//! The mark of a restore or repair that has not finished.
//!
//! It stands in the place of the `cluster` record, and is none. So no server of any release can
//! bootstrap a cluster in that store or join one, and a restore cannot begin where a server has. Its
//! version fences a task that a later one has taken over from.

use crate::identity::ClusterId;
use crate::records::Rest;
use crate::records::layout::cluster_key;
use crate::store::transaction::Snapshot;
use serde::{Deserialize, Serialize};

/// The content of that mark.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Marker {
    /// The cluster whose records are being written.
    pub(super) restoring: ClusterId,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) repair: Option<RepairPlan>,
}

/// What a repair needs to go on after an interruption.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct RepairPlan {
    /// The cluster whose records are moved.
    pub(super) from: ClusterId,
    /// Another cluster that the `cluster` record named. It loses only its fences.
    pub(super) displaced: Option<ClusterId>,
    /// What a newer release added to the `cluster` record.
    pub(super) fields: Rest,
    /// Whether the copy is whole, so that the old records may be gone.
    pub(super) is_copied: bool,
    /// What the copy found.
    pub(super) problems: Vec<String>,
    /// Set while servers carry it out. A person's repair waits for a person.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) automatic: Option<AutomaticRepair>,
}

/// A repair that a server has begun. That server writes the marker again as its heartbeat.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct AutomaticRepair {
    pub(super) cause: String,
    /// How often a server has taken over.
    pub(super) take_overs: u32,
}

impl Marker {
    /// The mark in a snapshot that asked for the `cluster` record.
    #[must_use]
    pub fn of(found: &Snapshot) -> Option<Self> {
        found.records.get(&cluster_key())?.value.read().ok()
    }

    /// Whether it is that of a repair, and not of a restore.
    #[must_use]
    pub const fn is_repair(&self) -> bool {
        self.repair.is_some()
    }

    /// Whether servers finish it without a person.
    #[must_use]
    pub fn is_automatic(&self) -> bool {
        self.automatic().is_some()
    }

    /// What servers and commands say when they find the mark.
    #[must_use]
    pub fn unfinished(&self) -> &'static str {
        match (self.is_repair(), self.is_automatic()) {
            (false, _) => {
                "the store holds a half-restored site: `doyen restore` is still running, or was \
                 interrupted; wait for it, or run it again"
            }
            (true, false) => {
                "the store holds a half-repaired site: `doyen repair` is still running, or was \
                 interrupted; wait for it, or run it again"
            }
            (true, true) => {
                "the store holds a half-repaired site, which its servers are repairing; wait for \
                 them, or run `doyen repair`"
            }
        }
    }

    pub(super) fn automatic(&self) -> Option<&AutomaticRepair> {
        self.repair.as_ref()?.automatic.as_ref()
    }
}
