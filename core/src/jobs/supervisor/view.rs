//! The holder's view of calls, contexts, owners and driver statuses. `reads` keeps it current.

use super::known_calls::KnownCalls;
use crate::identity::{CallId, ContextId};
use crate::records::context::{ContextRecord, LifeRecord, OwnerRecord};
use crate::records::layout::Layout;
use crate::store::content::Record;
use crate::store::key::Key;
use crate::store::transaction::{Query, Snapshot, Stored, Version};
use crate::store::{RecordError, Versioned, decode};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// Records as they were read, shared with the code that decides from them.
type Records<K, T> = BTreeMap<K, Arc<Versioned<T>>>;

/// The records that the holder decides from.
#[derive(Clone, Debug, Default)]
pub(super) struct View {
    pub(super) calls: KnownCalls,
    pub(super) contexts: Records<ContextId, ContextRecord>,
    pub(super) owners: Records<ContextId, OwnerRecord>,
    pub(super) lives: Records<ContextId, LifeRecord>,
    /// The contexts that are unclaimed spares, so that a step need not scan all contexts.
    pub(super) spares: BTreeSet<ContextId>,
}

impl View {
    /// The query that reads all contexts.
    pub(super) fn query(layout: &Layout) -> Query {
        Query {
            folders: [layout.contexts(), layout.owners(), layout.lives()].into(),
            ..Query::default()
        }
    }

    /// Whether a key belongs to the view.
    pub(super) fn holds(layout: &Layout, key: &Key) -> bool {
        let mut folders = layout.decided_from().into_iter();
        folders.any(|folder| key.is_in(folder))
    }

    /// Replaces the contexts with the result of [`Self::query`], and returns the errors of
    /// unreadable records. Unchanged records are not decoded again.
    pub(super) fn replace_contexts(
        &mut self,
        layout: &Layout,
        found: &Snapshot,
    ) -> Vec<RecordError> {
        let mut old = std::mem::take(self);
        self.calls = std::mem::take(&mut old.calls);
        let calls = layout.calls();
        (found.records.iter())
            .filter(|(key, _)| !key.is_in(&calls))
            .filter_map(|(key, stored)| self.take(&mut old, layout, key, Some(stored)).err())
            .collect()
    }

    /// Like `replace_contexts`, for a page of `call/` that covers these names.
    pub(super) fn replace_calls(
        &mut self,
        layout: &Layout,
        names: &Range<&str>,
        found: &Snapshot,
    ) -> Vec<RecordError> {
        let gone: Vec<CallId> = (self.calls.ids_from(names.start))
            .take_while(|id| id.as_str() < names.end)
            .filter(|id| !found.records.contains_key(&layout.call(id)))
            .cloned()
            .collect();
        gone.iter().for_each(|id| self.calls.remove(id));
        (found.in_folder(&layout.calls()))
            .filter_map(|(key, stored)| self.take_call(key, Some(stored)).err())
            .collect()
    }

    fn take_call(&mut self, key: &Key, stored: Option<&Stored>) -> Result<(), RecordError> {
        let id = CallId::new(key.name());
        let both = self.calls.get(&id).zip(stored);
        if both.is_some_and(|(known, stored)| known.is_of(stored)) {
            return Ok(());
        }
        self.calls.remove(&id);
        if let Some(stored) = stored {
            self.calls
                .insert(id, Arc::new(decode(key, "a call", stored)?));
        }
        Ok(())
    }

    /// Updates one record to its current stored value.
    pub(super) fn absorb(
        &mut self,
        layout: &Layout,
        key: &Key,
        stored: Option<&Stored>,
    ) -> Result<(), RecordError> {
        self.take(&mut Self::default(), layout, key, stored)
    }

    /// Whether a write that we learn of late is already outdated: the view's record is newer, or it
    /// existed and has been deleted.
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
            (self.calls.get(&CallId::new(key.name()))).map(|call| call.version)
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
            self.take_call(key, stored)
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

    /// The live context with this name.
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

/// Puts a record into `map`. Reuses the decoded record in `old` if it is of the same write.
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
