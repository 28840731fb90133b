//! One connection over TCP: two ends that learn of each other only by packets.

use crate::env::events::Pid;
use doyen_core::identity::Identity;
use doyen_core::time::Time;
use doyen_core::wire::{Beat, Message};
use std::collections::VecDeque;
use std::rc::Rc;

/// Names a connection of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ConnId(pub(super) u32);

/// What a connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    /// Messages, both ways.
    Main,
    /// Beats, from the dialler.
    Beat,
}

/// What is sent over a connection.
#[derive(Clone, Debug)]
pub(super) enum Frame {
    /// On the main lane.
    Message(Message),
    /// On the beat lane.
    Beat(Beat),
}

/// The dialler's end.
pub(super) const DIALLER: usize = 0;
/// The acceptor's end.
pub(super) const ACCEPTOR: usize = 1;

/// One end of a connection.
#[derive(Debug)]
pub(super) struct End {
    /// The life that this end belongs to.
    pub(super) pid: Pid,
    /// As its handshake said.
    pub(super) identity: Rc<Identity>,
    /// Its process holds it.
    pub(super) is_open: bool,
    /// Its kernel does: false once it was given up, reset or closed there.
    pub(super) is_alive: bool,
    /// What it sent and did not arrive yet, in order.
    pub(super) sent: VecDeque<Frame>,
    /// When the last of it arrives: nothing overtakes on one connection.
    pub(super) arrives: Time,
    /// When something last came from the other end.
    pub(super) heard: Time,
    /// Since when something that it sent is not acknowledged.
    pub(super) unacknowledged: Option<Time>,
    /// What it sent does not get through now.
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
            heard: now,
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

/// A connection as a process's table of links holds it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Link {
    /// Who is at the other end.
    pub(super) peer: Pid,
    /// Which connection.
    pub(super) conn: ConnId,
    /// Which end of it is this process's.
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
