//! The order in which drivers' operations reach the store: leases first, then one of each driver in
//! turn, within a window (rule V6).
//!
//! # Rules
//!
//! **V6** Relayed operations pass a window (A6), and count in the response time that admits new
//! requests (A2). Drivers take turns. One write of each driver's status goes first, and 16 of these
//! may exceed the window. An operation fails unsent if it has waited for `store-timeout`, if its
//! attempt would have over 384 open requests or 8 MiB of them, or if all attempts would have over
//! 64 MiB. An attempt's first request always fits.
//!
//! A driver keeps at most four reads in flight, and only one while its last 16 relayed operations
//! have failed. A server that has lost its watch notifies 16 drivers every 500 ms. Each driver also
//! reads its records every 10 s (B1).

use crate::identity::Incarnation;
use crate::input::Ticket;
use crate::load::{Access, Window};
use crate::planted::planted;
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The writes of drivers' statuses that may be in flight beyond the window.
const URGENT_MAX: usize = 16;
/// The reads of one driver in flight. The window tolerates a slower store than admission does, so a
/// driver that filled it with reads would have the server refuse its users.
const READS_MAX: usize = 4;
/// After this many failures in a row, a driver has one read in flight. A paused store works off
/// every read that has timed out before it serves anybody again.
const OUTAGE_FAILURES: usize = 16;

/// Whose turn an operation waits for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Turn {
    Urgent,
    Of(Incarnation),
}

#[derive(Clone, Debug)]
struct Entry<T> {
    item: T,
    access: Access,
    until: Time,
}

#[derive(Clone, Debug)]
pub(super) struct Queue<T> {
    window: Window,
    beyond_window: BTreeSet<Ticket>,
    /// The reads in flight that took a turn, with their drivers. The window limits their number.
    reads: BTreeMap<Ticket, Incarnation>,
    /// Operations that have failed since the store's last response.
    failures: usize,
    waiting: BTreeMap<Ticket, Entry<T>>,
    deadlines: BTreeSet<(Time, Ticket)>,
    /// These may still name an operation that has expired.
    urgent: VecDeque<Ticket>,
    flows: BTreeMap<Incarnation, VecDeque<Ticket>>,
    /// The drivers that have a flow, the next one first.
    turns: VecDeque<Incarnation>,
}

impl<T> Queue<T> {
    pub(super) fn new() -> Self {
        Self {
            window: Window::default(),
            beyond_window: BTreeSet::new(),
            reads: BTreeMap::new(),
            failures: 0,
            waiting: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            urgent: VecDeque::new(),
            flows: BTreeMap::new(),
            turns: VecDeque::new(),
        }
    }

    pub(super) fn push(
        &mut self,
        ticket: Ticket,
        turn: Turn,
        access: Access,
        until: Time,
        item: T,
    ) {
        let line = match turn {
            Turn::Urgent => &mut self.urgent,
            Turn::Of(driver) => self.flows.entry(driver).or_insert_with(|| {
                self.turns.push_back(driver);
                VecDeque::new()
            }),
        };
        drop_expired(line, &self.waiting);
        line.push_back(ticket);
        self.deadlines.insert((until, ticket));
        let waiting = Entry {
            item,
            access,
            until,
        };
        self.waiting.insert(ticket, waiting);
    }

    /// The next operation that may be sent.
    pub(super) fn pop(&mut self, now: Time) -> Option<(Ticket, T)> {
        if self.waiting.is_empty() {
            return None;
        }
        drop_expired(&mut self.urgent, &self.waiting);
        let is_beyond = !self.urgent.is_empty() && self.beyond_window.len() < URGENT_MAX;
        planted!(RelayWithoutWindow => let is_beyond = true);
        if !is_beyond && !self.window.has_room() {
            return None;
        }
        let ticket = self.urgent.pop_front().or_else(|| self.next_in_turn())?;
        let waiting = self.waiting.remove(&ticket)?;
        self.deadlines.remove(&(waiting.until, ticket));
        if is_beyond {
            self.beyond_window.insert(ticket);
        } else {
            self.window.sent(now, ticket, waiting.access);
        }
        Some((ticket, waiting.item))
    }

    /// An operation that has waited for too long.
    pub(super) fn pop_expired(&mut self, now: Time) -> Option<Ticket> {
        self.deadline().filter(|until| *until <= now)?;
        let (_, ticket) = self.deadlines.pop_first()?;
        self.waiting.remove(&ticket);
        Some(ticket)
    }

    pub(super) fn ended(
        &mut self,
        now: Time,
        ticket: Ticket,
        has_responded: bool,
        timeout: Duration,
    ) {
        self.beyond_window.remove(&ticket);
        self.reads.remove(&ticket);
        self.failures = if has_responded {
            0
        } else {
            self.failures.saturating_add(1)
        };
        self.window.ended(now, ticket, has_responded, timeout);
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.deadlines.first().map(|(until, _)| *until)
    }

    fn next_in_turn(&mut self) -> Option<Ticket> {
        let is_outage = self.failures >= OUTAGE_FAILURES;
        let reads_max = if is_outage { 1 } else { READS_MAX };
        for _ in 0..self.turns.len() {
            let driver = self.turns.pop_front()?;
            let mut flow = self.flows.remove(&driver).unwrap_or_default();
            drop_expired(&mut flow, &self.waiting);
            let is_read = flow
                .front()
                .is_some_and(|first| self.waiting[first].access == Access::Read);
            let reads = self.reads.values().filter(|reader| **reader == driver);
            let must_wait = is_read && reads.count() >= reads_max;
            planted!(RelayWithoutWindow => let must_wait = false);
            let next = flow.pop_front_if(|_| !must_wait);
            if let (Some(ticket), true) = (next, is_read) {
                self.reads.insert(ticket, driver);
            }
            if !flow.is_empty() {
                self.flows.insert(driver, flow);
                self.turns.push_back(driver);
            }
            if next.is_some() {
                return next;
            }
        }
        None
    }
}

fn drop_expired<T>(line: &mut VecDeque<Ticket>, waiting: &BTreeMap<Ticket, T>) {
    while line
        .pop_front_if(|ticket| !waiting.contains_key(ticket))
        .is_some()
    {}
}

#[cfg(debug_assertions)]
impl<T> Queue<T> {
    /// The operations that wait or are in flight.
    pub(super) fn operations(&self) -> usize {
        self.waiting.len() + self.beyond_window.len() + self.window.in_flight()
    }

    pub(super) fn check_invariants(&self) {
        assert_eq!(
            self.waiting.len(),
            self.deadlines.len(),
            "every wait has a timeout"
        );
        assert_eq!(
            self.flows.len(),
            self.turns.len(),
            "V6: every driver has one turn"
        );
        planted!(RelayWithoutWindow => return);
        assert!(self.beyond_window.len() <= URGENT_MAX);
        assert!(self.reads.len() <= self.window.in_flight());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_read_per_driver_in_outage() {
        let now = Time::ZERO;
        let timeout = Duration::from_secs(1);
        let mut queue = Queue::new();
        for number in 0..32 {
            let turn = Turn::Of(Incarnation(1));
            queue.push(Ticket(number), turn, Access::Read, now.after(timeout), ());
        }
        let rounds = [false, false, false, false, false, true, true].map(|has_responded| {
            let sent: Vec<_> = std::iter::from_fn(|| queue.pop(now)).collect();
            for (ticket, ()) in &sent {
                queue.ended(now, *ticket, has_responded, timeout);
            }
            sent.len()
        });
        assert_eq!(rounds, [4, 4, 4, 4, 1, 1, 4]);
    }
}
