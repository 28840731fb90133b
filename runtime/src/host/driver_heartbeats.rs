//! Sets drivers' heartbeats aside while the host is behind, and keeps the newest of each driver.
//!
//! They would otherwise fill the inbox, so that servers' heartbeats are dropped and the store's
//! events starve. To core this is a network that delays and loses messages.

use crate::transport::listener::DRIVERS_MAX;
use doyen_core::identity::Incarnation;
use doyen_core::input::Input;
use doyen_core::wire::Message;
use std::collections::{BTreeMap, VecDeque};

/// The host counts as behind once this many transport events are queued.
const BACKLOG_MIN: usize = 32;
/// One in this many turns goes to a waiting heartbeat, however busy the host is.
const TURNS: u32 = 4;

#[derive(Default)]
pub(super) struct DriverHeartbeats {
    newest: BTreeMap<Incarnation, Input>,
    /// The drivers in `newest`, the one that has waited longest first.
    order: VecDeque<Incarnation>,
    turn: u32,
}

impl DriverHeartbeats {
    /// Returns the input unless it is set aside. `backlog` is the number of events queued behind
    /// it.
    pub(super) fn filter(&mut self, input: Input, backlog: usize) -> Option<Input> {
        let Input::Message {
            from,
            message: Message::DriverBeat { .. },
        } = &input
        else {
            return Some(input);
        };
        let driver = from.incarnation;
        if !self.newest.contains_key(&driver) {
            if (self.order.is_empty() && backlog < BACKLOG_MIN) || self.order.len() >= DRIVERS_MAX {
                return Some(input);
            }
            self.order.push_back(driver);
        }
        self.newest.insert(driver, input);
        None
    }

    /// Counts a turn of the host, and returns a waiting heartbeat if one is due.
    pub(super) fn take_turn(&mut self) -> Option<Input> {
        self.turn = (self.turn + 1) % TURNS;
        if self.turn == 0 { self.pop() } else { None }
    }

    pub(super) fn pop(&mut self) -> Option<Input> {
        self.newest.remove(&self.order.pop_front()?)
    }
}
