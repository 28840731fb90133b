//! The events of the direct backend: timers, packets and handshakes.

use super::connection::{ConnId, Frame, Lane};
use crate::env::events::{BackendEvent, Pid};
use crate::trace::observation::NodeId;
use doyen_core::input::LinkEvent;
use doyen_core::time::Time;

/// One attempt to connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Attempt {
    pub(super) from: Pid,
    pub(super) to: NodeId,
    pub(super) lane: Lane,
    /// Counts the dialler's attempts; the events of an earlier one are ignored.
    pub(super) number: u32,
    pub(super) began: Time,
    /// Whether the acceptor's proof arrives after the handshake's timeout.
    pub(super) is_late: bool,
}

/// An event of the direct backend. The `usize` after a connection names one of its two ends.
#[derive(Debug)]
pub(super) enum Event {
    /// The timer of a process fires.
    Timer(Pid),
    /// It fired while the process was paused.
    DeferredTimer(Pid),
    /// A process asks the store for its id.
    StoreId(Pid),
    /// The next frame that this end sent arrives at the other.
    Packet(ConnId, usize),
    /// A paused process reads a frame from its socket buffer.
    Frame(ConnId, usize, Box<Frame>),
    /// This end learns that the connection is closed.
    Closed(ConnId, usize),
    /// This end has waited for an acknowledgement since that time.
    AckTimeout(ConnId, usize, Time),
    /// This end sends a keep-alive probe.
    Idle(ConnId, usize),
    /// A dialler begins an attempt.
    Dial(Attempt),
    /// The handshake reaches this incarnation of the acceptor.
    Handshake(Attempt, Pid),
    /// The handshake completes at the dialler.
    HandshakeDone(Attempt, ConnId),
    /// An attempt failed; `None` if the connection broke during the handshake.
    DialFailed(Attempt, Option<Box<LinkEvent>>),
    /// The heartbeat thread of a process wakes up.
    Heartbeats(Pid),
}

impl BackendEvent for Event {
    fn order(&self) -> (u16, u8) {
        match self {
            Self::Packet(..)
            | Self::Frame(..)
            | Self::Closed(..)
            | Self::AckTimeout(..)
            | Self::Idle(..) => (0, 7),
            Self::Dial(attempt)
            | Self::HandshakeDone(attempt, _)
            | Self::DialFailed(attempt, _) => (attempt.from.node.0, 8),
            Self::Handshake(attempt, _) => (attempt.to.0, 9),
            Self::StoreId(pid) => (pid.node.0, 10),
            Self::Timer(pid) | Self::DeferredTimer(pid) => (pid.node.0, 12),
            Self::Heartbeats(pid) => (pid.node.0, 13),
        }
    }
}
