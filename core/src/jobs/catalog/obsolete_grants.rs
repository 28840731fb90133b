//! Finds the obsolete grants of ended contexts. They are deleted when another context is first
//! shared.

use crate::identity::ContextId;
use crate::records::grants::ContextGrants;
use crate::records::layout::Layout;
use crate::store::key::Key;
use crate::store::transaction::{Query, Snapshot};

/// How many of the oldest shared contexts are checked for their end.
const SHARED_READ_MAX: usize = 500;
/// The maximum number of records to delete, below the limit of a transaction's operations (W6).
const DELETED_MAX: usize = 64;
/// The maximum number of contexts to look up in the history, where records may be large.
const HISTORY_READ_MAX: usize = 8;

/// The stage of the search, named after its next read.
#[derive(Debug, Default)]
pub(super) enum ObsoleteGrants {
    #[default]
    Idle,
    Folder,
    /// Reads driver statuses: they are small, and exist as long as their context is live.
    Statuses(Candidates),
    History(Candidates),
}

#[derive(Debug, Default)]
pub(super) struct Candidates {
    /// Contexts whose grants end with them.
    shared: Vec<ContextId>,
    /// Contexts whose grants still control who may read them in the history.
    transferred: Vec<ContextId>,
}

impl ObsoleteGrants {
    pub(super) fn query(&self, layout: &Layout, own_keys: [Key; 2]) -> Query {
        let own_keys = own_keys.into_iter();
        match self {
            Self::Idle => Query::keys(own_keys),
            Self::Folder => {
                Query::keys(own_keys).with_page(layout.shared_contexts(), SHARED_READ_MAX)
            }
            Self::Statuses(all) => {
                let ids = all.shared.iter().chain(&all.transferred);
                Query::keys(own_keys.chain(ids.map(|id| layout.life(id))))
            }
            Self::History(all) => {
                Query::keys(own_keys.chain(all.transferred.iter().map(|id| layout.ended(id))))
            }
        }
    }

    /// Takes the result of [`Self::query`]. Returns the records to delete, or `None` to read more.
    pub(super) fn see(&mut self, layout: &Layout, found: &Snapshot) -> Option<Vec<Key>> {
        let is_absent = |key: Key| !found.records.contains_key(&key);
        let obsolete = match std::mem::take(self) {
            Self::Idle => {
                *self = Self::Folder;
                return None;
            }
            Self::Folder => {
                *self = Self::Statuses(Candidates::in_folder(layout, found));
                return None;
            }
            Self::Statuses(mut all) => {
                all.shared.retain(|id| is_absent(layout.life(id)));
                all.transferred.retain(|id| is_absent(layout.life(id)));
                all.transferred.truncate(HISTORY_READ_MAX);
                if !all.transferred.is_empty() {
                    *self = Self::History(all);
                    return None;
                }
                all
            }
            Self::History(mut all) => {
                all.transferred.retain(|id| is_absent(layout.ended(id)));
                all
            }
        };
        let ids = obsolete.transferred.iter().chain(&obsolete.shared);
        let keys = ids.map(|id| layout.context_grants(id));
        Some(keys.take(DELETED_MAX).collect())
    }
}

impl Candidates {
    fn in_folder(layout: &Layout, found: &Snapshot) -> Self {
        let mut all = Self::default();
        for (key, stored) in found.in_folder(&layout.shared_contexts()) {
            let record = stored.value.read::<ContextGrants>();
            let list = match record.is_ok_and(|record| record.grants.new_owner().is_some()) {
                true => &mut all.transferred,
                false => &mut all.shared,
            };
            list.push(ContextId::new(key.name()));
        }
        all
    }
}
