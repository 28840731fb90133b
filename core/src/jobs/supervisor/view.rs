//! What the holder knows of calls, contexts, owners and lives: read whole at take-over, then kept
//! up to date by events and by its own commits.

use crate::identity::{CallId, ContextId};
use crate::records::call::CallRecord;
use crate::records::context::{ContextRecord, LifeRecord, OwnerRecord};
use crate::records::layout::Layout;
use crate::store::content::Record;
use crate::store::key::Key;
use crate::store::transaction::{Query, Snapshot, Stored, Version};
use crate::store::{RecordError, Versioned, decode};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Records as they were read, shared with whoever decides from them.
type Records<K, T> = BTreeMap<K, Arc<Versioned<T>>>;

/// The records that the holder decides from.
#[derive(Clone, Debug, Default)]
pub(super) struct View {
    pub(super) calls: Records<CallId, CallRecord>,
    pub(super) contexts: Records<ContextId, ContextRecord>,
    pub(super) owners: Records<ContextId, OwnerRecord>,
    pub(super) lives: Records<ContextId, LifeRecord>,
    /// The unclaimed spares among the contexts, so that a step need not look at all of those.
    pub(super) spares: BTreeSet<ContextId>,
}

impl View {
    /// The query that reads all of it.
    pub(super) fn query(layout: &Layout) -> Query {
        Query {
            folders: layout.decided_from().into_iter().cloned().collect(),
            ..Query::default()
        }
    }

    /// Whether a record is one of these.
    pub(super) fn holds(layout: &Layout, key: &Key) -> bool {
        let mut folders = layout.decided_from().into_iter();
        folders.any(|folder| key.is_in(folder))
    }

    /// All of it as it was read just now, and what of it cannot be read. What was known already
    /// is not decoded again.
    pub(super) fn of(mut old: Self, layout: &Layout, found: &Snapshot) -> (Self, Vec<RecordError>) {
        let mut fresh = Self::default();
        let mut errors = Vec::new();
        for (key, stored) in found.records.iter() {
            let taken = fresh.take(&mut old, layout, key, Some(stored));
            errors.extend(taken.err());
        }
        (fresh, errors)
    }

    /// Takes over one record as it is in the store now.
    pub(super) fn absorb(
        &mut self,
        layout: &Layout,
        key: &Key,
        stored: Option<&Stored>,
    ) -> Result<(), RecordError> {
        self.take(&mut Self::default(), layout, key, stored)
    }

    /// Whether a later write followed one that we learn of only now: the record is newer, or was there
    /// and is gone.
    pub(super) fn is_past(
        &self,
        layout: &Layout,
        key: &Key,
        wrote: Option<&Stored>,
        was_there: bool,
    ) -> bool {
        let context = ContextId::new(key.name());
        let [calls, contexts, owners, _] = layout.decided_from();
        let known = if key.is_in(calls) {
            version(&self.calls, &CallId::new(key.name()))
        } else if key.is_in(contexts) {
            version(&self.contexts, &context)
        } else if key.is_in(owners) {
            version(&self.owners, &context)
        } else {
            version(&self.lives, &context)
        };
        wrote.is_some_and(|wrote| known.map_or(was_there, |known| known > wrote.version))
    }

    fn take(
        &mut self,
        old: &mut Self,
        layout: &Layout,
        key: &Key,
        stored: Option<&Stored>,
    ) -> Result<(), RecordError> {
        let context = || ContextId::new(key.name());
        let [calls, contexts, owners, lives] = layout.decided_from();
        if key.is_in(calls) {
            let maps = (&mut self.calls, &mut old.calls);
            put(maps, CallId::new(key.name()), key, "a call", stored)
        } else if key.is_in(contexts) {
            let maps = (&mut self.contexts, &mut old.contexts);
            let (taken, id) = (put(maps, context(), key, "a context", stored), context());
            if (self.contexts.get(&id)).is_some_and(|known| known.value.is_spare()) {
                self.spares.insert(id);
            } else {
                self.spares.remove(&id);
            }
            taken
        } else if key.is_in(owners) {
            let maps = (&mut self.owners, &mut old.owners);
            put(maps, context(), key, "an owner", stored)
        } else if key.is_in(lives) {
            let maps = (&mut self.lives, &mut old.lives);
            put(maps, context(), key, "a driver's status", stored)
        } else {
            Ok(())
        }
    }

    /// The live context of a name.
    pub(super) fn named(&self, name: &str) -> Option<&Versioned<ContextRecord>> {
        self.contexts
            .values()
            .find(|context| context.value.name == name)
            .map(|context| &**context)
    }
}

fn version<K: Ord, T>(records: &Records<K, T>, id: &K) -> Option<Version> {
    records.get(id).map(|record| record.version)
}

/// Puts a record into the first of two maps, from the second one if that has this write of it.
fn put<K: Ord, T: Record>(
    (map, old): (&mut Records<K, T>, &mut Records<K, T>),
    id: K,
    key: &Key,
    what: &'static str,
    stored: Option<&Stored>,
) -> Result<(), RecordError> {
    let Some(stored) = stored else {
        map.remove(&id);
        return Ok(());
    };
    let known = old.remove(&id).filter(|known| known.is_of(stored));
    let record = known.map_or_else(|| decode(key, what, stored).map(Arc::new), Ok)?;
    map.insert(id, record);
    Ok(())
}
