//! Seals a cluster whose store went back (rule F10).
//!
//! # Rules
//!
//! **F10** A store that went back would count its versions again, so fences that were lost would
//! become valid. A server that sees this *seals* the cluster: it deletes `singleton`, guarded by
//! the older version that it read, and then every `owner`. These are the records that fences name,
//! and nothing creates them again under this cluster's id.
//!
//! A member of a damaged cluster exits with 75, after its seal or after trying for 5 s. Any other
//! server neither joins nor bootstraps, answers from no record, and says why. A driver that sees
//! the store go back tries once to delete `singleton`; a relay refuses that.

use super::state::{Purpose, State};
use crate::planted::planted;
use crate::records::layout::Layout;
use crate::store::key::Key;
use crate::store::transaction::{Query, Snapshot, Version};
use crate::time::Time;

/// The owners that one transaction deletes (W6).
const OWNERS_MAX: usize = 100;

/// Adds what a seal needs to a read of the cluster's records.
pub(super) fn with_owners(query: Query, layout: &Layout) -> Query {
    query.with_page(layout.owners(), OWNERS_MAX)
}

/// A seal in progress.
#[derive(Clone, Debug, Default)]
pub(super) struct Seal {
    /// When the first of the consecutive reads that showed the damage was answered.
    since: Option<Time>,
}

impl Seal {
    /// Whether reads must include the owners.
    pub(super) const fn has_begun(&self) -> bool {
        self.since.is_some()
    }

    /// Takes the next step after a read in which `older` is the record that went back. Returns
    /// whether a member may stop: the seal is complete, or the store does not take it.
    pub(super) fn advance(
        &mut self,
        state: &mut State,
        layout: &Layout,
        found: &Snapshot,
        older: (Key, Version),
    ) -> bool {
        planted!(RollbackUnsealed => return true);
        let singleton = layout.singleton();
        let owners = layout.owners();
        let has_singleton = found.records.contains_key(&singleton);
        let has_fences = has_singleton || found.in_folder(&owners).next().is_some();
        if !has_fences && self.has_begun() {
            return true;
        }
        let since = *self.since.get_or_insert(state.now);
        let is_committing = state
            .operations
            .iter()
            .any(|sent| matches!(sent.tag, Purpose::Seal));
        if has_fences && !is_committing {
            let mut seal = state.outbox.transaction();
            // The guard makes the store confirm the read, which may have been stale.
            seal = match has_singleton {
                true => seal.check(older.0, older.1).delete_any(singleton),
                false => seal.check_absent(singleton),
            };
            for (owner, _) in found.in_folder(&owners) {
                seal = seal.delete_any(owner.clone());
            }
            state.commit(seal, Purpose::Seal);
        }
        state.now.since(since) >= state.times().unreachable_after()
    }
}
