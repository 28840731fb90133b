//! The service's store operations, which wait by priority for room in the window (rule A6). The
//! cluster's own operations do not pass through here.

use super::pending::{Operations, Pending};
use super::state::State;
use crate::input::Ticket;
use crate::load::{Access, Priority, Window};
use crate::store::transaction::{Query, Transaction};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// An operation waits for at most this many store timeouts.
const WAIT_TIMEOUTS_MAX: u32 = 4;

/// A service has one operation at a time for each request or context, which bounds this queue.
#[derive(Clone, Debug)]
pub(super) struct StoreQueue<T> {
    priority_of: fn(&T) -> Priority,
    window: Window,
    /// Oldest first; their `sent` is when they began to wait.
    waiting: BTreeMap<Priority, VecDeque<Pending<T>>>,
    sent: Operations<T>,
}

impl<T> StoreQueue<T> {
    pub(super) fn new(priority_of: fn(&T) -> Priority) -> Self {
        Self {
            priority_of,
            window: Window::default(),
            waiting: BTreeMap::new(),
            sent: Operations::new(),
        }
    }

    /// Sends a commit or a read, now or in its turn.
    pub(super) fn push(
        &mut self,
        state: &mut State,
        transaction: Option<Transaction>,
        query: Option<Query>,
        tag: T,
    ) {
        let priority = (self.priority_of)(&tag);
        let operation = Pending {
            tag,
            sent: state.now,
            epoch: state.epoch(),
            transaction,
            query,
        };
        let is_next = self.waiting.values().all(VecDeque::is_empty);
        if priority == Priority::Immediate || (is_next && self.window.has_room()) {
            self.send(state, operation);
        } else {
            self.waiting
                .entry(priority)
                .or_default()
                .push_back(operation);
        }
    }

    /// Removes the operation that this ticket answers, if it is one of the service's.
    pub(super) fn take(
        &mut self,
        state: &State,
        ticket: Ticket,
        has_responded: bool,
    ) -> Option<Box<Pending<T>>> {
        self.window.ended(
            state.now,
            ticket,
            has_responded,
            state.times().store_timeout(),
        );
        self.sent.take(ticket)
    }

    /// Removes the operations that will not be sent: all during an outage, those that were decided
    /// in an earlier epoch, and those that have waited for too long.
    pub(super) fn take_unsendable(&mut self, state: &State) -> Vec<Pending<T>> {
        let wait_max = state.times().store_timeout() * WAIT_TIMEOUTS_MAX;
        let is_unsendable = |operation: &mut Pending<T>| {
            !state.store.is_reachable()
                || operation.epoch != state.epoch()
                || state.now.since(operation.sent) > wait_max
        };
        let queues = self.waiting.values_mut();
        queues
            .flat_map(|queue| std::iter::from_fn(move || queue.pop_front_if(is_unsendable)))
            .collect()
    }

    /// Fills the window.
    pub(super) fn send_waiting(&mut self, state: &mut State) {
        while let Some(queue) = self.waiting.values_mut().find(|queue| !queue.is_empty())
            && self.window.has_room()
            && let Some(operation) = queue.pop_front()
        {
            self.send(state, operation);
        }
    }

    pub(super) fn distance(&self) -> Duration {
        self.window.distance()
    }

    pub(super) fn round_trip(&self) -> Duration {
        self.window.round_trip()
    }

    fn send(&mut self, state: &mut State, mut operation: Pending<T>) {
        let (ticket, access) = match operation.transaction.clone() {
            Some(transaction) => (state.outbox.commit(transaction), Access::Commit),
            None => {
                let query = operation.query.clone().unwrap_or_default();
                (state.outbox.read(query), Access::Read)
            }
        };
        if (self.priority_of)(&operation.tag) != Priority::Immediate {
            self.window.sent(state.now, ticket, access);
        }
        operation.sent = state.now;
        self.sent.insert(ticket, operation);
    }
}

#[cfg(debug_assertions)]
impl<T> StoreQueue<T> {
    pub(super) fn tags(&self) -> impl Iterator<Item = &T> {
        let all = self.waiting.values().flatten().chain(self.sent.iter());
        all.map(|operation| &operation.tag)
    }

    pub(super) fn check_invariants(&self) {
        let priorities = self.sent.iter().map(|sent| (self.priority_of)(&sent.tag));
        let counted = priorities.filter(|priority| *priority != Priority::Immediate);
        assert_eq!(counted.count(), self.window.in_flight());
        assert!(
            !self.waiting.contains_key(&Priority::Immediate),
            "A6: an immediate operation never waits"
        );
        let is_empty = self.waiting.values().all(VecDeque::is_empty);
        assert!(
            is_empty || self.window.is_full(),
            "A6: nothing waits beside room"
        );
    }
}
