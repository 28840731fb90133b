//! Established connections, as TCP behaves between real hosts: in order, retransmitted after a partition,
//! and dropped after five seconds without an acknowledgement. No reset crosses a partition.

use super::Simulation;
use super::connection::{ACCEPTOR, ConnId, DIALLER, Frame, Lane};
use super::events::Event;
use crate::env::events::{Event as EnvEvent, Pid};
use crate::env::paths::{Path, Side, USER_TIMEOUT};
use crate::trace::observation::{NodeId, Sink};
use doyen_core::identity::Identity;
use doyen_core::input::{Input, LinkEvent};
use doyen_core::time::Time;
use doyen_core::wire::Message;
use std::time::Duration;

/// Keep-alive: a connection is probed after five idle seconds, and ends after two more without a
/// response.
const KEEPALIVE: Duration = Duration::from_secs(7);
const KEEPALIVE_IDLE: Duration = Duration::from_secs(5);
/// The max number of frames that wait for a peer. A peer that is further behind is disconnected.
const FRAMES_MAX: usize = 512;
/// How many old messages one `replay` fault delivers.
const REPLAYED_MAX: usize = 8;

/// Whether a message may pass on a link without proof (runtime/src/transport/hub.rs).
const fn passes_unproved(message: &Message) -> bool {
    matches!(
        message,
        Message::Contact { .. } | Message::ContactNack { .. }
    )
}

impl<S: Sink> Simulation<S> {
    /// Sends over the best link to that incarnation; drops the message when there is none.
    pub(super) fn send(&mut self, id: NodeId, to: &Identity, message: Message) {
        let Some(peer) = self.pids.get(&to.incarnation).copied() else {
            return;
        };
        let free = passes_unproved(&message);
        let links = self.nodes[id].runtime.links.iter();
        let best = links
            .filter(|link| link.peer == peer && (link.proved || free))
            .max_by_key(|link| (link.proved, link.end == DIALLER));
        if let Some(link) = best.copied() {
            self.keep_message(id, peer.node, &message);
            self.transmit(link.conn, link.end, Frame::Message(message));
        }
    }

    /// Sends a frame.
    pub(super) fn transmit(&mut self, id: ConnId, end: usize, frame: Frame) {
        let conn = &self.executor.conns[id];
        if !conn.ends[end].is_alive {
            return;
        }
        let from = side(conn, end);
        let to = side(conn, 1 - end);
        if conn.ends[end].sent.len() >= FRAMES_MAX {
            self.reset(id, end);
            return;
        }
        let latency = self.paths.latency(from, to);
        let now = self.now;
        let sender = &mut self.executor.conns[id].ends[end];
        sender.arrives = now.after(latency).max(sender.arrives);
        sender.sent.push_back(frame);
        if !sender.is_blocked {
            let at = sender.arrives;
            self.queue.plan(at, Event::Packet(id, end));
        }
    }

    /// The next frame that this end sent arrives at the other end, unless the path is blocked.
    pub(super) fn packet(&mut self, id: ConnId, end: usize) {
        let conn = &self.executor.conns[id];
        let from = side(conn, end);
        let to = side(conn, 1 - end);
        match self.paths.path(from, to) {
            Path::Drops => {
                self.executor.conns[id].ends[end].is_blocked = true;
                self.unacknowledged(id, end);
            }
            Path::Refuses => {
                self.executor.conns[id].ends[end].sent.clear();
                self.learn_closed(id, end);
            }
            Path::Open => self.gets_through(id, end, from, to),
        }
    }

    fn gets_through(&mut self, id: ConnId, end: usize, from: Side, to: Side) {
        let now = self.now;
        let back = self.paths.path(to, from);
        let conn = &mut self.executor.conns[id];
        if !conn.ends[1 - end].is_alive {
            // The other end is closed, so it responds with a reset if the path allows.
            conn.ends[end].sent.clear();
            if back == Path::Open {
                self.learn_closed(id, end);
            } else {
                self.unacknowledged(id, end);
            }
            return;
        }
        let Some(frame) = conn.ends[end].sent.pop_front() else {
            return;
        };
        conn.ends[1 - end].last_received = now;
        if back == Path::Open {
            conn.ends[end].last_received = now;
        } else {
            self.unacknowledged(id, end);
        }
        let receiver = self.executor.conns[id].ends[1 - end].pid.node;
        if self.nodes[receiver].is_paused() {
            let event = Event::Frame(id, 1 - end, Box::new(frame));
            self.nodes[receiver].defer(event);
        } else {
            self.received(id, 1 - end, frame);
        }
    }

    /// A frame is read by the process at this end.
    pub(super) fn received(&mut self, id: ConnId, end: usize, frame: Frame) {
        let conn = &self.executor.conns[id];
        let receiver = &conn.ends[end];
        if !receiver.is_open || !self.is_living(receiver.pid) {
            return;
        }
        let node = receiver.pid.node;
        let input = match frame {
            Frame::Heartbeat(heartbeat) => Input::Beat(heartbeat),
            Frame::Message(message) if conn.proved || passes_unproved(&message) => {
                let from = Identity::clone(&conn.ends[1 - end].identity);
                Input::Message { from, message }
            }
            Frame::Message(_) => return,
        };
        self.handle(node, input);
    }

    fn unacknowledged(&mut self, id: ConnId, end: usize) {
        let now = self.now;
        let sender = &mut self.executor.conns[id].ends[end];
        if sender.is_alive && sender.unacknowledged.is_none() {
            sender.unacknowledged = Some(now);
            let event = Event::AckTimeout(id, end, now);
            self.queue.plan(now.after(USER_TIMEOUT), event);
        }
    }

    /// Five seconds without an acknowledgement.
    pub(super) fn ack_timeout(&mut self, id: ConnId, end: usize, since: Time) {
        if self.executor.conns[id].ends[end].unacknowledged == Some(since) {
            self.reset(id, end);
        }
    }

    /// The kernel at this end sends a keep-alive probe.
    pub(super) fn idle(&mut self, id: ConnId, end: usize) {
        let conn = &self.executor.conns[id];
        let sender = &conn.ends[end];
        if !sender.is_alive || self.paths.is_open(side(conn, 0), side(conn, 1)) {
            return;
        }
        // Unacknowledged data serves as a probe, and has its own timeout.
        let asked = sender.unacknowledged.unwrap_or(sender.last_received);
        let due = asked.after(KEEPALIVE);
        if self.now >= due {
            self.reset(id, end);
        } else {
            self.queue.plan(due, Event::Idle(id, end));
        }
    }

    /// The kernel at this end aborts the connection. Its process learns of that, and so does the
    /// peer if the reset gets through.
    pub(super) fn reset(&mut self, id: ConnId, end: usize) {
        if self.executor.conns[id].ends[end].is_alive {
            self.announce_end(id, end);
            self.closed(id, end);
        }
    }

    /// The process of this end closes it, or dies.
    pub(super) fn close(&mut self, id: ConnId, end: usize) {
        if self.executor.conns[id].ends[end].is_alive {
            self.announce_end(id, end);
        }
        let sender = &mut self.executor.conns[id].ends[end];
        sender.is_alive = false;
        sender.is_open = false;
    }

    /// Sends the FIN or reset of this end, after its frames. A partition drops it.
    fn announce_end(&mut self, id: ConnId, end: usize) {
        let conn = &self.executor.conns[id];
        let from = side(conn, end);
        let to = side(conn, 1 - end);
        if conn.ends[1 - end].is_alive && self.paths.path(from, to) == Path::Open {
            let latency = self.paths.latency(from, to);
            let at = self
                .now
                .after(latency)
                .max(self.executor.conns[id].ends[end].arrives);
            self.queue.plan(at, Event::Closed(id, 1 - end));
        }
    }

    fn learn_closed(&mut self, id: ConnId, end: usize) {
        let conn = &self.executor.conns[id];
        let from = side(conn, end);
        let to = side(conn, 1 - end);
        let latency = self.paths.latency(to, from);
        self.queue
            .plan(self.now.after(latency), Event::Closed(id, end));
    }

    /// This end learns that the connection is over.
    pub(super) fn closed(&mut self, id: ConnId, end: usize) {
        let ending = &mut self.executor.conns[id].ends[end];
        ending.is_alive = false;
        ending.unacknowledged = None;
        ending.sent.clear();
        let node = ending.pid.node;
        if self.nodes[node].is_paused() {
            self.nodes[node].defer(Event::Closed(id, end));
        } else {
            self.lose(id, end, true);
        }
    }

    /// A process releases its end of a connection. With `reports`, core is notified if the
    /// incarnation is still alive.
    pub(super) fn lose(&mut self, id: ConnId, end: usize, reports: bool) {
        let ending = &mut self.executor.conns[id].ends[end];
        if !std::mem::replace(&mut ending.is_open, false) {
            return;
        }
        let pid = ending.pid;
        if !self.is_living(pid) {
            return;
        }
        let conn = &self.executor.conns[id];
        let lane = conn.lane;
        let peer = &conn.ends[1 - end];
        let peer_pid = peer.pid;
        let identity = peer.identity.clone();
        let node = &mut self.nodes[pid.node];
        if lane == Lane::Main {
            let before = node.runtime.links.len();
            node.runtime.links.retain(|link| link.conn != id);
            let was_there = node.runtime.links.len() < before;
            if reports && was_there && node.runtime.links.iter().all(|link| link.peer != peer_pid) {
                let peer = Identity::clone(&identity);
                self.report_link(pid, LinkEvent::Down { peer });
            }
        }
        if end == DIALLER {
            self.link_ended(pid, id);
        }
    }

    /// Reports a link event to a process, in the order of the changes to its table of links.
    pub(super) fn report_link(&mut self, pid: Pid, event: LinkEvent) {
        self.handle_event(EnvEvent::Input(pid, Box::new(Input::Link(event))));
    }

    /// After a partition, plans a keep-alive probe for each affected connection.
    pub(super) fn probe_partitioned(&mut self) {
        let now = self.now;
        for number in 0..self.executor.conns.len() {
            let id = ConnId(number);
            let conn = &self.executor.conns[id];
            let open = self.paths.is_open(side(conn, 0), side(conn, 1));
            if open || conn.is_over() {
                continue;
            }
            for end in [DIALLER, ACCEPTOR] {
                let ago = self.random_fault.up_to(KEEPALIVE_IDLE);
                let sender = &mut self.executor.conns[id].ends[end];
                let asked = Time::ZERO.after(now.since(Time::ZERO).saturating_sub(ago));
                sender.last_received = sender.last_received.max(asked);
                let due = sender.last_received.after(KEEPALIVE);
                self.queue.plan(due, Event::Idle(id, end));
            }
        }
    }

    /// After a repair, retransmits the waiting frames according to TCP's back-off.
    pub(super) fn retransmit_repaired(&mut self) {
        for number in 0..self.executor.conns.len() {
            let id = ConnId(number);
            if self.executor.conns[id].is_over() {
                continue;
            }
            for end in [DIALLER, ACCEPTOR] {
                self.retransmit(id, end);
            }
        }
    }

    fn retransmit(&mut self, id: ConnId, end: usize) {
        let now = self.now;
        let conn = &mut self.executor.conns[id];
        let from = side(conn, end);
        let to = side(conn, 1 - end);
        if self.paths.path(from, to) != Path::Open {
            return;
        }
        let back = self.paths.path(to, from) == Path::Open;
        let sender = &mut conn.ends[end];
        if std::mem::replace(&mut sender.is_blocked, false) {
            let at = retransmission(sender.unacknowledged.unwrap_or(now), now);
            sender.arrives = sender.arrives.max(at);
            for _ in 0..sender.sent.len() {
                self.queue.plan(at, Event::Packet(id, end));
            }
        }
        if back {
            sender.unacknowledged = None;
        }
        if !sender.is_alive && conn.ends[1 - end].is_alive {
            // The partition dropped its FIN or reset, so the peer's next packet or probe gets a
            // reset.
            let after = self.random_fault.micros(200_000, 5_000_000);
            self.queue
                .plan(now.after(after), Event::Closed(id, 1 - end));
        }
    }

    /// Delivers the oldest recorded messages again, as if from a connection that is gone.
    pub(super) fn replay_recorded(&mut self, from: NodeId, to: NodeId) {
        let pid = self.nodes[to].pid;
        let old = self
            .executor
            .recorded
            .get(&(from, to))
            .into_iter()
            .flatten();
        for (from, message) in old.take(REPLAYED_MAX).cloned() {
            let at = self.now.after(self.random_fault.micros(100, 5_000));
            let input = Box::new(Input::Message { from, message });
            self.queue.push(at, EnvEvent::Input(pid, input));
        }
    }

    /// Keeps a message for a later replay, if the schedule has one.
    fn keep_message(&mut self, from: NodeId, to: NodeId, message: &Message) {
        if !self.executor.records_messages {
            return;
        }
        let identity = Identity::clone(&self.nodes[from].identity);
        let kept = self.executor.recorded.entry((from, to)).or_default();
        if kept.len() >= 64 {
            kept.pop_front();
        }
        kept.push_back((identity, message.clone()));
    }
}

/// The side of an end.
pub(super) fn side(conn: &super::connection::Conn, end: usize) -> Side {
    Side::of(conn.ends[end].pid.node)
}

/// When TCP retransmits a packet that was first sent at `since`: 0.2, 0.6, 1.4, 3.0 or 6.2 s after
/// that.
fn retransmission(since: Time, now: Time) -> Time {
    let mut pause = Duration::from_millis(200);
    let mut at = since.after(pause);
    while at < now {
        pause = pause.saturating_mul(2);
        at = at.after(pause);
    }
    at
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retransmission_backs_off() {
        let ms = Time::from_millis;
        for (now, at) in [
            (0, 200),
            (200, 200),
            (201, 600),
            (1_000, 1_400),
            (3_001, 6_200),
        ] {
            assert_eq!(retransmission(ms(0), ms(now)), ms(at));
        }
    }
}
