//! Selects the contexts that a step evaluates. Most contexts of a large site are simply running,
//! and a request about one of them must not cost a scan of all the others.

use super::{Contacts, Supervisor};
use crate::identity::{CallId, ContextId};
use crate::jobs::purpose::NodeHandle;
use crate::records::call::CallState;
#[cfg(debug_assertions)]
use crate::records::context::ContextState;
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The contexts to evaluate. Any change adds a context, and it stays until it is running.
#[derive(Clone, Debug, Default)]
pub(super) struct Agenda {
    contexts: BTreeSet<ContextId>,
    /// When each running context is evaluated again, by context and by time.
    due: BTreeMap<ContextId, Time>,
    timers: BTreeSet<(Time, ContextId)>,
    /// The contexts whose records are expected to change: all but those that are *resting*, which
    /// means running with a connected driver.
    active: BTreeSet<ContextId>,
    /// The last context that [`Self::next_active`] returned, if more follow.
    cursor: Option<ContextId>,
}

impl Agenda {
    pub(super) fn add(&mut self, context: &ContextId) {
        if !self.contexts.contains(context) {
            self.contexts.insert(context.clone());
            self.active.insert(context.clone());
            if let Some((context, at)) = self.due.remove_entry(context) {
                self.timers.remove(&(at, context));
            }
        }
    }

    /// Takes a context off the agenda until this time, or until it changes.
    pub(super) fn postpone(&mut self, context: &ContextId, until: Time) {
        if let Some(context) = self.contexts.take(context) {
            self.due.insert(context.clone(), until);
            self.timers.insert((until, context));
        }
    }

    /// The same for a resting context.
    pub(super) fn rest(&mut self, context: &ContextId, until: Time) {
        self.postpone(context, until);
        self.active.remove(context);
    }

    /// At most `count` active contexts. Repeated calls return all of them in turn.
    pub(super) fn next_active(&mut self, count: usize) -> Vec<ContextId> {
        let after = self.cursor.take().map_or(Bound::Unbounded, Bound::Excluded);
        let mut rest = self.active.range((after, Bound::Unbounded));
        let next: Vec<_> = rest.by_ref().take(count).cloned().collect();
        self.cursor = rest.next().and(next.last()).cloned();
        next
    }

    /// The contexts on the agenda, among which are all that are not running.
    pub(super) fn contexts(&self) -> impl Iterator<Item = &ContextId> {
        self.contexts.iter()
    }
}

impl Supervisor {
    pub(super) fn evaluate_agenda(&mut self, node: &mut NodeHandle<'_>, drivers: &Contacts) {
        let now = node.now();
        self.complete_agenda(now);
        #[cfg(debug_assertions)]
        if self.view.contexts.len() <= crate::invariants::SCANNED_MAX {
            let mut contexts = self.view.contexts.keys();
            assert!(
                contexts.all(|id| self.agenda.contexts.contains(id) || self.may_rest(id, drivers)),
                "a change of a resting context puts it on the agenda"
            );
        }
        for context in self.agenda.contexts.clone() {
            if self.reads.awaits_creation(&context) {
                continue;
            }
            if self.view.contexts.contains_key(&context) {
                self.evaluate(node, &context, drivers);
            } else if !self.may_appear(&context, now) {
                self.progress.remove(&context);
                self.agenda.contexts.remove(&context);
                self.agenda.active.remove(&context);
            }
        }
        if let Some(&(until, _)) = self.agenda.timers.first() {
            self.wake(until);
        }
    }

    fn complete_agenda(&mut self, now: Time) {
        let agenda = &mut self.agenda;
        while let Some((_, context)) = agenda.timers.first().filter(|(at, _)| now >= *at).cloned() {
            agenda.add(&context);
        }
        // A read may show an accepted call before the change of its context.
        for call in self.view.calls.accepted() {
            if let CallState::Accepted { context, .. } = &call.value.progress {
                agenda.add(context);
            }
        }
    }

    /// Whether a write or read in flight may still add this context to the view.
    fn may_appear(&self, context: &ContextId, now: Time) -> bool {
        let awaited = self.busy_calls.contains_key(&CallId::new(context.as_str()));
        let progress = self.progress.get(context);
        progress.is_some_and(|progress| {
            progress.commit.is_in_flight() || awaited || progress.is_placed_but_unread(now)
        })
    }

    #[cfg(debug_assertions)]
    fn may_rest(&self, id: &ContextId, drivers: &Contacts) -> bool {
        let context = self.view.contexts.get(id);
        let owner = self.view.owners.get(id);
        let owner = owner.and_then(|record| record.value.owner.as_ref());
        let contact = owner.and_then(|owner| drivers.get(owner.driver));
        context.is_some_and(|context| context.value.state == ContextState::Running)
            && (contact.is_some_and(|contact| contact.linked) || self.agenda.active.contains(id))
            && self
                .progress
                .get(id)
                .is_some_and(super::Progress::is_undisturbed)
    }
}

#[cfg(debug_assertions)]
impl Agenda {
    pub(super) fn knows(&self, context: &ContextId) -> bool {
        self.contexts.contains(context) || self.due.contains_key(context)
    }

    pub(super) fn check_invariants(&self) {
        assert_eq!(self.due.len(), self.timers.len());
        for (at, context) in &self.timers {
            assert_eq!(self.due.get(context), Some(at));
            assert!(!self.contexts.contains(context));
        }
        assert!(self.contexts.is_subset(&self.active));
        assert!(self.active.iter().all(|context| self.knows(context)));
    }
}
