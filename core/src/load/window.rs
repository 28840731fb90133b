//! Limits the store operations that one process has in flight (rule A6).
//!
//! # Rules
//!
//! **A6** The store operations of gateway and supervisor pass a *window*, a limit with a target of
//! 400 ms. Kills go first, then what completes accepted work, then new work. `store-timeout` counts
//! from sending. A waiting operation fails unsent during an outage, in a new epoch, or after four
//! timeouts. A driver has a window for its commits about jobs, in which their ends go first. Store
//! heartbeats, challenges, membership and leases pass no window, and overtake the commits that wait
//! in the client of ZooKeeper or PostgreSQL.

use super::limit::{Access, Limit, Scope, Target};
use crate::input::Ticket;
use crate::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

/// The order in which store operations are sent when the window is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Priority {
    /// It is sent at once, and takes no place in the window. Its sender limits their number.
    Immediate,
    /// It stops work.
    Stop,
    /// It completes work that was accepted.
    Finish,
    /// It adds work.
    New,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Window {
    limit: Limit,
    in_flight: BTreeMap<Ticket, (Access, Time)>,
}

impl Window {
    /// Asks whether one more operation may be sent. A refusal counts as demand.
    pub(crate) fn has_room(&mut self) -> bool {
        let has_room = !self.is_full();
        if !has_room {
            self.limit.reached();
        }
        has_room
    }

    pub(crate) fn is_full(&self) -> bool {
        self.in_flight() >= self.limit.get()
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// What the store seems to take for an operation without load (rule A9).
    pub(crate) fn distance(&self) -> Duration {
        self.limit.distance()
    }

    /// What an operation has steadily taken of late. The baseline may never follow a longer distance
    /// if the number of operations in flight does not change.
    pub(crate) fn round_trip(&self) -> Duration {
        self.distance().max(self.limit.level_time())
    }

    pub(crate) fn sent(&mut self, now: Time, ticket: Ticket, access: Access) {
        self.in_flight.insert(ticket, (access, now));
    }

    /// An operation has its outcome. A quick failure is no sign of spare capacity.
    pub(crate) fn ended(
        &mut self,
        now: Time,
        ticket: Ticket,
        has_responded: bool,
        store_timeout: Duration,
    ) {
        let in_use = self.in_flight.len();
        let target = Target {
            timeout: store_timeout,
            scope: Scope::Window,
        };
        let Some((access, sent)) = self.in_flight.remove(&ticket) else {
            return;
        };
        match now.since(sent) {
            took if has_responded => self.limit.measure(access, took, target),
            took if took > target.near() => self.limit.timed_out(access),
            _ => return,
        }
        self.limit.adjust(now, target, in_use);
    }
}
