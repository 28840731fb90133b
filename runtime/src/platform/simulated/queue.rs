//! The event queue, totally ordered by time and then by order of insertion.

use super::tcp::{ConnectionId, Side};
use std::collections::BTreeMap;
use std::task::Waker;

/// The time, and a sequence number.
pub(super) type Key = (u64, u64);

/// A scheduled event.
#[derive(Debug)]
pub(super) enum Event {
    /// A timer of a task.
    Wake(Waker),
    /// A SYN reaches the machine that was dialled.
    Syn(ConnectionId),
    /// The dialler's kernel retransmits the SYN, for the n-th time.
    SynRetry(ConnectionId, u32),
    /// The SYN-ACK reaches the dialler, which is then connected.
    SynAck(ConnectionId),
    /// A refusal reaches the dialler.
    Refused(ConnectionId),
    /// Bytes reach one side of a connection.
    Segment {
        /// The connection.
        id: ConnectionId,
        /// The receiver.
        to: Side,
        /// The offset of the first byte in the stream.
        first: u64,
        /// The length.
        bytes: u64,
        /// Whether the stream ends with this segment.
        fin: bool,
    },
    /// A reset reaches one side.
    Reset(ConnectionId, Side),
    /// One side's retransmission timer fires.
    Retry(ConnectionId, Side),
    /// One side's keepalive timer fires.
    Keepalive(ConnectionId, Side),
}

/// Scheduled events.
#[derive(Debug)]
pub(super) struct Queue {
    events: BTreeMap<Key, Event>,
    planned: u64,
}

impl Queue {
    pub(super) const fn new() -> Self {
        Self {
            events: BTreeMap::new(),
            planned: 0,
        }
    }

    /// Schedules an event, and returns the key that cancels it.
    pub(super) fn push(&mut self, at: u64, event: Event) -> Key {
        self.planned += 1;
        let key = (at, self.planned);
        self.events.insert(key, event);
        key
    }

    /// Cancels an event. `None` if it has already run.
    pub(super) fn remove(&mut self, key: Key) -> Option<Event> {
        self.events.remove(&key)
    }

    /// Replaces a timer's waker.
    pub(super) fn rewake(&mut self, key: Key, waker: &Waker) -> bool {
        match self.events.get_mut(&key) {
            Some(Event::Wake(old)) => {
                old.clone_from(waker);
                true
            }
            _ => false,
        }
    }

    /// When the next event happens.
    pub(super) fn next(&self) -> Option<u64> {
        self.events.first_key_value().map(|((at, _), _)| *at)
    }

    /// Takes the next event that happens at `now` or before.
    pub(super) fn pop(&mut self, now: u64) -> Option<Event> {
        let entry = self.events.first_entry()?;
        (entry.key().0 <= now).then(|| entry.remove())
    }
}
