//! The queue of a store with a limited capacity. A call costs its time also if its sender has timed out.

use super::{Call, StoreCall};
use crate::env::Env;
use crate::env::events::Event;
use crate::env::executor::Executor;
use crate::schedule::load::Capacity;
use crate::trace::observation::Sink;
use doyen_core::records::drain::is_drains;
use doyen_core::store::model::StoreModel;
use doyen_core::time::{Stamp, Time};
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct StoreQueue {
    capacity: Capacity,
    busy_until: Time,
    /// The cost of the calls that arrived while the store was paused.
    backlog: Duration,
}

impl StoreQueue {
    pub(crate) const fn new(capacity: Capacity) -> Self {
        Self {
            capacity,
            busy_until: Time::ZERO,
            backlog: Duration::ZERO,
        }
    }

    fn cost(&self, call: &Call, model: &StoreModel) -> Duration {
        let records = match call {
            Call::Commit(_, transaction) => transaction.operations.len(),
            Call::Read(_, query) | Call::Rest(_, query, _) | Call::Client(_, query) => {
                // As in `torn`, released schedules keep their timing.
                let keys = query.keys.iter().filter(|key| !is_drains(key));
                model.read(query, Stamp(0)).records.len().max(keys.count())
            }
        };
        let records = u32::try_from(records).unwrap_or(u32::MAX);
        self.capacity.request.duration() + self.capacity.record.duration() * records
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// Puts a call into the store's queue, or returns it if it need not wait there.
    pub(super) fn enqueue(&mut self, mut call: StoreCall) -> Option<StoreCall> {
        let node = call.pid.node;
        if self.store_queue.is_none() || std::mem::replace(&mut call.was_queued, true) {
            return Some(call);
        }
        let is_open = self.store_is_open(node);
        let queue = self.store_queue.as_mut()?;
        let cost = queue.cost(&call.what, &self.store.model);
        if !is_open {
            if self.store.outage(node) == Some(false) {
                queue.backlog += cost;
            }
            return Some(call);
        }
        let work = cost + std::mem::take(&mut queue.backlog);
        queue.busy_until = queue.busy_until.max(self.now).after(work);
        let at = queue.busy_until;
        self.deliver_at(at, call);
        None
    }

    /// Lets a call reach the store at that time. A commit does so also if nobody waits for it any more.
    pub(super) fn deliver_at(&mut self, at: Time, mut call: StoreCall) {
        if at > call.sent.after(self.timeout_of(&call)) {
            self.time_out(&call);
            if !matches!(call.what, Call::Commit(..)) {
                return;
            }
            call.is_late = true;
        }
        self.queue.push(at, Event::Store(Box::new(call)));
    }
}
