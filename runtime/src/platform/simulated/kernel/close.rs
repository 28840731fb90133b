//! How connections end: gracefully, by a reset, or by a timeout.

use super::super::paths::Fate;
use super::super::queue::Event;
use super::super::tcp::*;
use super::State;
use std::io;

impl State {
    /// Fails one side without notifying the other.
    pub(in super::super) fn break_end(
        &mut self,
        id: ConnectionId,
        side: Side,
        error: io::ErrorKind,
    ) {
        if let Some(connection) = self.connections.get_mut(&id) {
            let key = connection
                .end_mut(side)
                .forget(Some(error), &mut self.woken);
            if let Some(key) = key {
                self.queue.remove(key);
            }
            self.sweep(id);
        }
    }

    /// Sends a reset to a side. It is lost in a partition.
    pub(in super::super) fn reset(&mut self, id: ConnectionId, to: Side) {
        let Some(connection) = self.connections.get(&id) else {
            return;
        };
        let target = connection.end(to).host;
        let source = connection.end(to.other()).host;
        let earliest = connection.end(to.other()).last_arrival;
        if let Fate::Arrives(after) = self.packet(source, target) {
            let at = self.now.saturating_add(after).max(earliest);
            self.queue.push(at, Event::Reset(id, to));
        }
    }

    pub(in super::super) fn was_reset(&mut self, id: ConnectionId, side: Side) {
        let refused = side == Side::Dialler
            && self
                .connections
                .get(&id)
                .is_some_and(|connection| connection.dialler.stage == Stage::Opening);
        let error = if refused {
            io::ErrorKind::ConnectionRefused
        } else {
            io::ErrorKind::ConnectionReset
        };
        self.break_end(id, side, error);
    }

    /// The process closes its side: gracefully, or with a reset if bytes are unread.
    pub(in super::super) fn close(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let end = connection.end_mut(side);
        // A dead process's sockets were closed for it already.
        if !std::mem::take(&mut end.held) {
            return;
        }
        match end.stage {
            Stage::Open if end.input.is_empty() => {
                end.stage = Stage::Orphan;
                self.finish(id, side);
            }
            Stage::Open => self.abort(id, side),
            // A late SYN-ACK will find no socket.
            Stage::Opening => {
                self.connections.remove(&id);
            }
            Stage::Orphan | Stage::Gone => {}
        }
        self.sweep(id);
    }

    /// Ends a side, and sends a reset to the other.
    pub(in super::super) fn abort(&mut self, id: ConnectionId, side: Side) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.end_mut(side).held = false;
            self.reset(id, side.other());
            self.break_end(id, side, io::ErrorKind::ConnectionReset);
        }
    }

    /// Shuts down this side's writing.
    pub(in super::super) fn finish(&mut self, id: ConnectionId, side: Side) {
        if let Some(connection) = self.connections.get_mut(&id) {
            let end = connection.end_mut(side);
            if matches!(end.stage, Stage::Open | Stage::Orphan) && !end.fin_wanted {
                end.fin_wanted = true;
                self.transmit(id, side);
            }
        }
    }
}
