//! The latest writes of the cluster's records that a server has seen, and the damage that a read
//! shows against them (rule F9).
//!
//! # Rules
//!
//! **F9** A server keeps a *watermark*, also across restarts: the version and transaction of the
//! latest write that it has seen of each of the cluster's five records. The cluster is *damaged* in
//! two cases:
//!
//! - The store went back: a read lacks one of those writes, or shows a cluster that a repair has
//!   replaced.
//! - One of the records is missing. A missing `cluster` counts only if other records of a cluster
//!   remain; an empty store gets a new cluster (F3).
//!
//! A starting server forgets those writes if the store heartbeat is past its watermark, because the
//! site has then moved on without it. A driver exits if it reads its jobs together with a driver
//! status that lacks one of its own writes.

use crate::identity::ClusterId;
use crate::records::cluster::ClusterRecord;
use crate::records::layout::{Layout, cluster_key};
use crate::store::key::Key;
use crate::store::transaction::{Snapshot, TransactionId, Version};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// Other clusters are remembered too, since a server may return to their store.
const CLUSTERS_MAX: usize = 8;

/// How far a node has seen the store advance. A host keeps it from one incarnation to the next, so
/// that a store that went back meanwhile is noticed. An outdated watermark only notices less.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Watermark {
    /// The latest first.
    clusters: Vec<ClusterWrites>,
    /// The clusters that a repair has replaced. Only an old copy of the store has them.
    #[serde(default)]
    replaced: Vec<ClusterId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ClusterWrites {
    id: ClusterId,
    writes: BTreeMap<Key, (Version, TransactionId)>,
}

/// Why a cluster cannot go on in its store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Damage {
    /// One of the five records is missing.
    Missing(Key),
    /// A starting server cannot read `cluster`, which may be the marker of a repair (F11).
    Unreadable,
    /// A record lacks a write that we have seen. It has the version `found`.
    WentBack { key: Key, found: Version },
}

impl Watermark {
    pub(crate) const fn is_empty(&self) -> bool {
        self.clusters.is_empty()
    }

    /// Whether a server with this watermark has seen that cluster.
    #[doc(hidden)]
    #[must_use]
    pub fn remembers(&self, id: &ClusterId) -> bool {
        self.clusters.iter().any(|known| known.id == *id)
    }

    pub(super) fn latest_cluster(&self) -> Option<&ClusterId> {
        self.clusters.first().map(|known| &known.id)
    }

    /// Notes the records of this cluster in a read, or in our own commit.
    pub(super) fn raise(&mut self, id: &ClusterId, layout: &Layout, found: &Snapshot) {
        let mut known = match self.clusters.iter().position(|known| known.id == *id) {
            Some(index) => self.clusters.remove(index),
            None => ClusterWrites {
                id: id.clone(),
                writes: BTreeMap::new(),
            },
        };
        for key in layout.own().into_iter().chain([&cluster_key()]) {
            if let Some(stored) = found.records.get(key)
                && known
                    .writes
                    .get(key)
                    .is_none_or(|(version, _)| *version < stored.version)
            {
                let write = (stored.version, stored.written_by.clone());
                known.writes.insert(key.clone(), write);
            }
        }
        self.clusters.insert(0, known);
        self.clusters.truncate(CLUSTERS_MAX);
    }

    /// Forgets the writes of a cluster whose store heartbeat is past ours. If it lost some while we were
    /// stopped, it has run on without them for longer than they had taken, and a seal would prevent
    /// nothing. Its id stays, to find its records if `cluster` is lost.
    pub(super) fn forget_if_passed(&mut self, layout: &Layout, found: &Snapshot) {
        let key = layout.pulse();
        for known in &mut self.clusters {
            let versions = known.writes.get(&key).zip(found.records.get(&key));
            if versions.is_some_and(|((ours, _), stored)| stored.version > *ours) {
                known.writes.clear();
            }
        }
    }

    pub(super) fn note_repairs(&mut self, cluster: &ClusterRecord) {
        let former = cluster.former();
        if !former.is_empty() && !self.replaced.contains(&cluster.id) {
            self.replaced = former;
        }
    }

    /// Inspects a read of all five records, which began after everything that was noted (B2).
    pub(super) fn damage(
        &self,
        id: &ClusterId,
        layout: &Layout,
        found: &Snapshot,
    ) -> Option<Damage> {
        if self.replaced.contains(id) {
            let key = cluster_key();
            let found = found.records.get(&key)?.version;
            return Some(Damage::WentBack { key, found });
        }
        let known = self.clusters.iter().filter(|known| known.id == *id);
        for (key, (version, writer)) in known.flat_map(|known| &known.writes) {
            if let Some(stored) = found.records.get(key)
                && stored.version <= *version
                && stored.written_by != *writer
            {
                let key = key.clone();
                let found = stored.version;
                return Some(Damage::WentBack { key, found });
            }
        }
        let mut own = layout.own().into_iter();
        let missing = own.find(|key| !found.records.contains_key(*key));
        missing.cloned().map(Damage::Missing)
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing(key) => write!(
                f,
                "the cluster's record `{key}` is missing: it was deleted, or the store went back to \
                 an earlier state"
            ),
            Self::Unreadable => f.write_str(
                "the record `cluster` cannot be read: it is damaged, or a repair has not finished",
            ),
            Self::WentBack { key, .. } => write!(
                f,
                "the store went back to an earlier state: `{key}` lacks writes that this server \
                 has seen"
            ),
        }?;
        f.write_str("; run `doyen repair`")
    }
}
