//! Lets a new holder decide before it has read all contexts: it reads by name those that operations
//! wait for (rule S9).

use super::Supervisor;
use crate::identity::ContextId;
use crate::planted::planted;
use crate::records::call::{CallOperation, CallRecord, CallState};
use crate::records::context::NameRecord;
use crate::records::layout::Layout;
use crate::store::key::Key;
use crate::store::transaction::Stored;
use crate::store::{RecordError, decode};
use std::collections::BTreeSet;

/// What was looked up during the first pass. No name is taken in that time, so each is read once.
#[derive(Clone, Debug, Default)]
pub(super) struct Lookups {
    contexts: BTreeSet<ContextId>,
    names: BTreeSet<Key>,
    free_names: BTreeSet<Key>,
}

/// Whether the view has what the decision about a call needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lookup {
    Complete,
    /// The decision waits for a read.
    Pending,
}

impl Supervisor {
    /// Requests the records that the decision about this call still needs.
    pub(super) fn look_up(&mut self, layout: &Layout, call: &CallRecord) -> Lookup {
        if self.scan.is_complete() {
            return Lookup::Complete;
        }
        if let CallState::Accepted { context, .. } = &call.progress {
            return self.look_up_context(layout, context);
        }
        let name = call.operation.context_name();
        if let Some(id) = self.view.named(name).map(|known| known.value.id.clone()) {
            return self.look_up_context(layout, &id);
        }
        planted!(CountsContextsReadSoFar => return Lookup::Complete);
        let key = layout.context_name(name);
        if self.lookups.names.insert(key.clone()) {
            self.mark_changed(layout, key.clone());
        }
        // The limits, the choice of a spare and the placement depend on all contexts.
        let is_deletion = matches!(call.operation, CallOperation::DeleteContext { .. });
        match is_deletion && self.lookups.free_names.contains(&key) {
            true => Lookup::Complete,
            false => Lookup::Pending,
        }
    }

    fn look_up_context(&mut self, layout: &Layout, id: &ContextId) -> Lookup {
        if self.view.has_all_records(id) {
            return Lookup::Complete;
        }
        if self.lookups.contexts.insert(id.clone()) {
            self.mark_context(layout, id);
        }
        Lookup::Pending
    }

    /// Follows the record of a name to its context.
    pub(super) fn name_was_read(
        &mut self,
        layout: &Layout,
        key: &Key,
        stored: Option<&Stored>,
    ) -> Result<(), RecordError> {
        if let Some(stored) = stored {
            let name = decode::<NameRecord>(key, "a context's name", stored)?;
            self.mark_context(layout, &name.value.context);
        } else if !self.scan.is_complete() {
            self.lookups.free_names.insert(key.clone());
        }
        Ok(())
    }
}
