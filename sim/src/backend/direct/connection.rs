//! One connection over TCP: two ends that learn of each other only by packets.

use crate::env::events::Pid;
use doyen_core::identity::Identity;
use doyen_core::time::Time;
use doyen_core::wire::{Beat, Message};
use std::collections::VecDeque;
use std::rc::Rc;

/// The index of a connection in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ConnId(pub(super) u32);

/// What a connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    /// Messages, both ways.
    Main,
    /// Heartbeats, from the dialler.
    Heartbeat,
}

/// What is sent over a connection.
#[derive(Clone, Debug)]
pub(super) enum Frame {
    /// On the main lane.
    Message(Message),
    /// On the heartbeat lane.
    Heartbeat(Beat),
}

/// The dialler's end.
pub(super) const DIALLER: usize = 0;
/// The acceptor's end.
pub(super) const ACCEPTOR: usize = 1;

/// One end of a connection.
#[derive(Debug)]
pub(super) struct End {
    /// The incarnation that this end belongs to.
    pub(super) pid: Pid,
    /// Its identity in the handshake.
    pub(super) identity: Rc<Identity>,
    /// Its process holds it.
    pub(super) is_open: bool,
    /// Its kernel holds it: false after a timeout, a reset or a close at this end.
    pub(super) is_alive: bool,
    /// The frames that it sent and that have not arrived yet, in order.
    pub(super) sent: VecDeque<Frame>,
    /// When the last of them arrives. Frames on one connection keep their order.
    pub(super) arrives: Time,
    /// When a packet last arrived from the other end.
    pub(super) last_received: Time,
    /// Since when it has waited for an acknowledgement.
    pub(super) unacknowledged: Option<Time>,
    /// Its packets are being dropped.
    pub(super) is_blocked: bool,
}

impl End {
    pub(super) fn new(pid: Pid, identity: Rc<Identity>, now: Time) -> Self {
        Self {
            pid,
            identity,
            is_open: true,
            is_alive: true,
            sent: VecDeque::new(),
            arrives: now,
            last_received: now,
            unacknowledged: None,
            is_blocked: false,
        }
    }
}

/// A connection.
#[derive(Debug)]
pub(super) struct Conn {
    /// What it carries.
    pub(super) lane: Lane,
    /// Whether membership was proved on it.
    pub(super) proved: bool,
    /// Dialler and acceptor.
    pub(super) ends: [End; 2],
}

impl Conn {
    /// Whether neither end needs it any more.
    pub(super) fn is_over(&self) -> bool {
        self.ends.iter().all(|end| !end.is_alive && !end.is_open)
    }
}

/// An entry in a process's table of links.
#[derive(Clone, Copy, Debug)]
pub(super) struct Link {
    /// The process at the other end.
    pub(super) peer: Pid,
    /// Its connection.
    pub(super) conn: ConnId,
    /// This process's end of that connection.
    pub(super) end: usize,
    /// Whether membership was proved.
    pub(super) proved: bool,
}

/// Every connection so far, by id.
#[derive(Debug, Default)]
pub(super) struct Conns(Vec<Conn>);

impl Conns {
    pub(super) fn len(&self) -> u32 {
        u32::try_from(self.0.len()).unwrap_or(u32::MAX)
    }

    pub(super) fn add(&mut self, conn: Conn) -> ConnId {
        let id = ConnId(self.len());
        self.0.push(conn);
        id
    }
}

impl std::ops::Index<ConnId> for Conns {
    type Output = Conn;

    fn index(&self, id: ConnId) -> &Conn {
        &self.0[id.0 as usize]
    }
}

impl std::ops::IndexMut<ConnId> for Conns {
    fn index_mut(&mut self, id: ConnId) -> &mut Conn {
        &mut self.0[id.0 as usize]
    }
}
