//! Selects the contexts that a step evaluates. Most contexts of a large site are simply running,
//! and a request about one of them must not cost a scan of all the others.

use super::{Contacts, Supervisor};
use crate::identity::{CallId, ContextId};
use crate::jobs::purpose::NodeHandle;
use crate::records::call::CallState;
use crate::records::context::ContextState;
use crate::time::Time;
use std::collections::BTreeSet;

/// The contexts to evaluate. Any change adds a context, and it stays until it is *resting*:
/// running, with its driver connected.
#[derive(Clone, Debug, Default)]
pub(super) struct Agenda {
    contexts: BTreeSet<ContextId>,
    /// Whether the next step also evaluates the resting contexts.
    has_all: bool,
    /// The earliest time at which the driver of a resting context can time out.
    rest_until: Option<Time>,
}

impl Agenda {
    pub(super) fn add(&mut self, context: &ContextId) {
        if !self.contexts.contains(context) {
            self.contexts.insert(context.clone());
        }
    }

    pub(super) const fn add_all(&mut self) {
        self.has_all = true;
    }

    pub(super) fn rest(&mut self, context: &ContextId, until: Time) {
        self.contexts.remove(context);
        self.rest_until = Some(self.rest_until.map_or(until, |known| known.min(until)));
    }
}

impl Supervisor {
    pub(super) fn evaluate_agenda(&mut self, node: &mut NodeHandle<'_>, drivers: &Contacts) {
        let now = node.now();
        self.complete_agenda(now);
        debug_assert!(
            (self.view.contexts.keys())
                .all(|id| self.agenda.contexts.contains(id) || self.may_rest(id, drivers)),
            "news of a resting context puts it on the agenda"
        );
        for context in self.agenda.contexts.clone() {
            if self.view.contexts.contains_key(&context) {
                self.evaluate(node, &context, drivers);
            } else if !self.may_appear(&context, now) {
                self.locals.remove(&context);
                self.agenda.contexts.remove(&context);
            }
        }
        if let Some(until) = self.agenda.rest_until {
            self.wake(until);
        }
    }

    fn complete_agenda(&mut self, now: Time) {
        let agenda = &mut self.agenda;
        if std::mem::take(&mut agenda.has_all) || agenda.rest_until.is_some_and(|at| now >= at) {
            agenda.rest_until = None;
            let all = self.view.contexts.keys().chain(self.locals.keys());
            all.for_each(|context| agenda.add(context));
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
        let local = self.locals.get(context);
        local.is_some_and(|local| local.busy || awaited || local.is_placed_but_unread(now))
    }

    fn may_rest(&self, id: &ContextId, drivers: &Contacts) -> bool {
        let (context, owner) = (self.view.contexts.get(id), self.view.owners.get(id));
        let owner = owner.and_then(|record| record.value.owner.as_ref());
        let contact = owner.and_then(|owner| drivers.get(owner.driver));
        context.is_some_and(|context| context.value.state == ContextState::Running)
            && contact.is_some_and(|contact| contact.linked)
            && (self.locals.get(id)).is_some_and(|local| !local.busy && local.over.is_none())
    }
}
