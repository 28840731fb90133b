//! The context operations that the holder has read, indexed so that no step scans all of them.

use crate::identity::CallId;
use crate::records::call::{CallRecord, CallState};
use crate::store::Versioned;
use crate::time::Stamp;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

pub(super) type Call = Arc<Versioned<CallRecord>>;

#[derive(Clone, Debug, Default)]
pub(super) struct KnownCalls {
    records: BTreeMap<CallId, Call>,
    accepted: BTreeSet<CallId>,
    /// Open with time left, in order of arrival.
    open: BTreeSet<CallId>,
    /// The same operations by deadline.
    deadlines: BTreeSet<(Stamp, CallId)>,
    /// Open, and past their deadline.
    overdue: BTreeSet<(Stamp, CallId)>,
}

impl KnownCalls {
    pub(super) fn insert(&mut self, id: CallId, call: Call) {
        self.remove(&id);
        match call.value.progress {
            CallState::Open => {
                self.open.insert(id.clone());
                self.deadlines.insert((call.deadline(), id.clone()));
            }
            CallState::Accepted { .. } => {
                self.accepted.insert(id.clone());
            }
            CallState::Settled { .. } => {}
        }
        self.records.insert(id, call);
    }

    pub(super) fn remove(&mut self, id: &CallId) {
        if let Some(call) = self.records.remove(id) {
            let entry = (call.deadline(), id.clone());
            self.accepted.remove(id);
            self.open.remove(id);
            self.deadlines.remove(&entry);
            self.overdue.remove(&entry);
        }
    }

    /// Reclassifies operations as open or overdue by the store's clock, which may also step back
    /// (C4).
    pub(super) fn set_time(&mut self, reached: Stamp) {
        while let Some((_, id)) = self.deadlines.first().filter(|(at, _)| *at <= reached) {
            self.open.remove(id);
            self.overdue.extend(self.deadlines.pop_first());
        }
        while let Some((_, id)) = self.overdue.last().filter(|(at, _)| *at > reached) {
            self.open.insert(id.clone());
            self.deadlines.extend(self.overdue.pop_last());
        }
    }

    pub(super) fn get(&self, id: &CallId) -> Option<&Call> {
        self.records.get(id)
    }

    pub(super) fn ids_from(&self, first: &str) -> impl Iterator<Item = &CallId> {
        self.records.range(CallId::new(first)..).map(|(id, _)| id)
    }

    pub(super) fn accepted(&self) -> impl Iterator<Item = &Call> {
        self.accepted.iter().filter_map(|id| self.get(id))
    }

    pub(super) fn overdue(&self) -> impl Iterator<Item = &Call> {
        self.overdue.iter().filter_map(|(_, id)| self.get(id))
    }

    /// Returns the next open operation with time left after `cursor`, and advances `cursor` to it.
    pub(super) fn next_open(&self, cursor: &mut Bound<CallId>) -> Option<Call> {
        let id = self.open.range((cursor.clone(), Bound::Unbounded)).next()?;
        *cursor = Bound::Excluded(id.clone());
        self.get(id).cloned()
    }

    pub(super) fn is_accepted(&self, id: &CallId) -> bool {
        self.accepted.contains(id)
    }

    pub(super) fn open_count(&self) -> usize {
        self.open.len()
    }

    pub(super) fn overdue_count(&self) -> usize {
        self.overdue.len()
    }

    /// The operations that count against `calls-max`. Overdue ones do not count.
    pub(super) fn live_count(&self) -> usize {
        self.open.len().saturating_add(self.accepted.len())
    }
}

#[cfg(debug_assertions)]
impl KnownCalls {
    pub(super) fn check_invariants(&self) {
        assert_eq!(self.open.len(), self.deadlines.len());
        if self.records.len() > crate::invariants::SCANNED_MAX {
            return;
        }
        let states = self.records.values().map(|call| &call.value.progress);
        let open = states.clone().filter(|state| **state == CallState::Open);
        assert_eq!(open.count(), self.open.len() + self.overdue.len());
        let accepted = states.filter(|state| matches!(state, CallState::Accepted { .. }));
        assert_eq!(accepted.count(), self.accepted.len());
    }
}
