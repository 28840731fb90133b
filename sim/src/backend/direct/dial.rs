//! Connection attempts and handshakes, modelled on runtime/src/transport/dialler.rs and handshake.rs.

use super::Simulation;
use super::connection::{ACCEPTOR, Conn, ConnId, DIALLER, End, Lane, Link};
use super::dialler::{Dialler, State};
use super::events::{Attempt, Event};
use crate::env::events::Pid;
use crate::env::paths::{CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT, Path, Side};
use crate::trace::observation::{NodeId, Sink};
use doyen_core::identity::{Address, Identity};
use doyen_core::input::LinkEvent;
use doyen_core::time::Time;
use std::collections::BTreeSet;
use std::time::Duration;

const STORE_ID_RETRY: Duration = Duration::from_millis(100);
const DYING_ATTEMPTS_MAX: u32 = 4;
/// How long the report of a refusal waits for the peer's own connection to close.
const ORDER_WAIT: Duration = Duration::from_millis(20);
/// The packets that establish a connection: SYN, SYN+ACK.
const CONNECT_PACKETS: u32 = 2;
/// The further packets until the acceptor has a proof: two hellos, and the proof.
const HANDSHAKE_PACKETS: u32 = 3;

impl<S: Sink> Simulation<S> {
    /// Replaces the set of addresses that a lane dials.
    pub(super) fn set_dialled(&mut self, id: NodeId, lane: Lane, addresses: &BTreeSet<Address>) {
        let node = &self.nodes[id];
        let own = &node.identity.address;
        let gone: Vec<usize> = (0..node.runtime.diallers.len())
            .rev()
            .filter(|index| {
                let dialler = &node.runtime.diallers[*index];
                dialler.lane == lane && !addresses.contains(&dialler.address)
            })
            .collect();
        let known = |address: &Address| {
            let mut diallers = node.runtime.diallers.iter();
            diallers.any(|dialler| dialler.lane == lane && dialler.address == *address)
        };
        let new: Vec<Address> = addresses
            .iter()
            .filter(|address| *address != own && !known(address))
            .cloned()
            .collect();
        for index in gone {
            let dialler = self.nodes[id].runtime.diallers.remove(index);
            if let State::Up(conn, _) = dialler.state {
                self.end_own(conn, DIALLER);
            }
        }
        for address in new {
            let target = self.server_at(&address);
            let dialler = Dialler::new(lane, address, target);
            self.nodes[id].runtime.diallers.push(dialler);
            let index = self.nodes[id].runtime.diallers.len() - 1;
            self.begin(id, index, Duration::ZERO);
        }
    }

    /// A process asks the store for its id until it gets it; only then can it dial (rule F7).
    pub(super) fn ask_store_id(&mut self, pid: Pid) {
        if !self.is_living(pid) || self.defer_if_paused(pid, || Event::StoreId(pid)) {
            return;
        }
        if self.store_is_open(pid.node) {
            self.nodes[pid.node].runtime.store_id = true;
            self.reconnect_all(pid.node);
        } else {
            let at = self.now.after(STORE_ID_RETRY);
            self.queue.plan(at, Event::StoreId(pid));
        }
    }

    /// A process ends one of its connections. Core is notified if it was the last one to that peer.
    fn end_own(&mut self, conn: ConnId, end: usize) {
        if self.executor.conns[conn].ends[end].is_alive {
            self.reset(conn, end);
        } else {
            self.lose(conn, end, true);
        }
    }

    /// Begins an attempt after a pause.
    fn begin(&mut self, id: NodeId, index: usize, pause: Duration) {
        let delay = self.nodes[id].random.host.micros(5, 40);
        let at = self.now.after(pause).after(delay);
        let node = &mut self.nodes[id];
        let pid = node.pid;
        let ready = node.runtime.store_id;
        let proves = node.process.cluster.is_some();
        let dialler = &mut node.runtime.diallers[index];
        dialler.number = dialler.number.wrapping_add(1);
        dialler.dying = 0;
        let Some(to) = dialler.target else {
            return;
        };
        if !ready || (dialler.lane == Lane::Heartbeat && !proves) {
            dialler.state = State::Parked;
            return;
        }
        dialler.state = if pause.is_zero() {
            State::Trying
        } else {
            State::Waiting
        };
        let attempt = Attempt {
            from: pid,
            to,
            lane: dialler.lane,
            number: dialler.number,
            began: at,
            is_late: false,
        };
        self.queue.plan(at, Event::Dial(attempt));
    }

    /// The dialler of an attempt, unless the attempt is outdated.
    fn dialler(&mut self, attempt: Attempt) -> Option<&mut Dialler> {
        if !self.is_living(attempt.from) {
            return None;
        }
        let diallers = &mut self.nodes[attempt.from.node].runtime.diallers;
        diallers.iter_mut().find(|dialler| {
            dialler.lane == attempt.lane
                && dialler.target == Some(attempt.to)
                && dialler.number == attempt.number
                && !matches!(dialler.state, State::Up(..))
        })
    }

    /// Defers an event if its process is paused, and returns whether it did.
    fn defer_if_paused(&mut self, pid: Pid, event: impl FnOnce() -> Event) -> bool {
        let held = self.is_living(pid) && self.nodes[pid.node].is_paused();
        if held {
            self.nodes[pid.node].defer(event());
        }
        held
    }

    /// An attempt begins: the first packet goes out.
    pub(super) fn dial(&mut self, mut attempt: Attempt) {
        if self.defer_if_paused(attempt.from, || Event::Dial(attempt)) {
            return;
        }
        attempt.began = self.now;
        let Some(dialler) = self.dialler(attempt) else {
            return;
        };
        dialler.state = State::Trying;
        let address = dialler.address.clone();
        let from = Side::of(attempt.from.node);
        let to = Side::of(attempt.to);
        let one_way = self.paths.latency(from, to);
        let now = self.now;
        if self.paths.path(from, to) == Path::Refuses {
            let event = Event::DialFailed(attempt, Some(Box::new(LinkEvent::Refused { address })));
            return self.queue.plan(now.after(one_way), event);
        }
        if !self.paths.is_open(from, to) {
            let event = Event::DialFailed(attempt, Some(Box::new(LinkEvent::Silent { address })));
            return self.queue.plan(now.after(CONNECT_TIMEOUT), event);
        }
        let target = &self.nodes[attempt.to];
        let connect = one_way.saturating_mul(CONNECT_PACKETS);
        let handshake = one_way.saturating_mul(HANDSHAKE_PACKETS);
        let silent = Some(Box::new(LinkEvent::Silent {
            address: address.clone(),
        }));
        let (at, event) = if connect >= CONNECT_TIMEOUT {
            let event = Event::DialFailed(attempt, silent);
            (now.after(CONNECT_TIMEOUT), event)
        } else if !target.is_alive() {
            let refused = Some(Box::new(LinkEvent::Refused { address }));
            (now.after(connect), Event::DialFailed(attempt, refused))
        } else if handshake >= HANDSHAKE_TIMEOUT {
            let event = Event::DialFailed(attempt, silent);
            (now.after(connect).after(HANDSHAKE_TIMEOUT), event)
        } else {
            // The handshake's timeout counts from here.
            attempt.began = now.after(connect);
            let event = Event::Handshake(attempt, target.pid);
            (attempt.began.after(handshake), event)
        };
        self.queue.plan(at, event);
    }

    /// The handshake reaches the acceptor.
    pub(super) fn handshake(&mut self, attempt: Attempt, acceptor: Pid) {
        let Some(dialler) = self.dialler(attempt) else {
            return;
        };
        let address = dialler.address.clone();
        let from = Side::of(attempt.from.node);
        let to = Side::of(attempt.to);
        let silent = Event::DialFailed(
            attempt,
            Some(Box::new(LinkEvent::Silent {
                address: address.clone(),
            })),
        );
        let too_late = attempt.began.after(HANDSHAKE_TIMEOUT).max(self.now);
        if !self.paths.is_open(from, to) {
            return self.queue.plan(too_late, silent);
        }
        let one_way = self.paths.latency(to, from);
        let back = self.now.after(one_way);
        if !self.is_living(acceptor) {
            return self.queue.plan(back, Event::DialFailed(attempt, None));
        }
        if self.nodes[acceptor.node].is_paused() {
            // Its kernel has accepted the connection, but the process does not respond.
            self.queue.plan(too_late, silent);
            let event = Event::Handshake(attempt, acceptor);
            return self.nodes[acceptor.node].defer(event);
        }
        let own = &self.nodes[attempt.from.node];
        let other = &self.nodes[acceptor.node];
        let proved = match (&own.process.cluster, &other.process.cluster) {
            _ if !other.runtime.store_id => Err(String::new()),
            (Some(our), Some(their)) if our == their => Ok(true),
            (Some(our), Some(their)) => Err(format!("it is of the cluster {their}, not {our}")),
            (None, None) if attempt.lane == Lane::Main => Ok(false),
            (None, _) | (_, None) => Err(String::new()),
        };
        match proved {
            Err(reason) if reason.is_empty() || own.process.cluster.is_none() => {
                self.queue.plan(back, silent);
            }
            Err(reason) => {
                let reason = format!("{address}: {reason}");
                let event = LinkEvent::Rejected { address, reason };
                self.queue
                    .plan(back, Event::DialFailed(attempt, Some(Box::new(event))));
            }
            Ok(proved) => self.accept(attempt, acceptor, proved, back),
        }
    }

    fn accept(&mut self, attempt: Attempt, acceptor: Pid, proved: bool, back: Time) {
        let now = self.now;
        let dialler_is = self.nodes[attempt.from.node].identity.clone();
        let acceptor_is = self.nodes[acceptor.node].identity.clone();
        let mut ends = [
            End::new(attempt.from, dialler_is, now),
            End::new(acceptor, acceptor_is, now),
        ];
        // The acceptor's frames arrive after its proof.
        ends[ACCEPTOR].arrives = back;
        let conn = self.executor.conns.add(Conn {
            lane: attempt.lane,
            proved,
            ends,
        });
        // The acceptor has finished its part, but its proof may arrive after the timeout.
        let limit = attempt.began.after(HANDSHAKE_TIMEOUT).max(now);
        let over = Attempt {
            is_late: back >= limit,
            ..attempt
        };
        self.queue
            .plan(back.min(limit), Event::HandshakeDone(over, conn));
        if attempt.lane == Lane::Main {
            self.enter_link(conn, ACCEPTOR);
            self.wake_dialler(acceptor.node, attempt.from.node);
        }
    }

    /// Adds a link. It silently replaces an older one of the same direction.
    fn enter_link(&mut self, conn: ConnId, end: usize) {
        let pid = self.executor.conns[conn].ends[end].pid;
        let peer = &self.executor.conns[conn].ends[1 - end];
        let peer_pid = peer.pid;
        let identity = peer.identity.clone();
        let proved = self.executor.conns[conn].proved;
        let node = &mut self.nodes[pid.node];
        let mut first = true;
        let mut replaced = Vec::new();
        node.runtime.links.retain(|link| {
            let is_old = link.peer == peer_pid && link.end == end;
            first &= link.peer != peer_pid;
            if is_old {
                replaced.push(link.conn);
            }
            !is_old
        });
        node.runtime.links.push(Link {
            peer: peer_pid,
            conn,
            end,
            proved,
        });
        for old in replaced {
            self.close(old, end);
        }
        if first {
            let peer = Identity::clone(&identity);
            self.report_link(pid, LinkEvent::Up { peer });
        }
    }

    /// A peer that connects is dialled without further pause.
    fn wake_dialler(&mut self, id: NodeId, peer: NodeId) {
        let mut diallers = self.nodes[id].runtime.diallers.iter();
        let waiting = diallers.position(|dialler| {
            dialler.lane == Lane::Main
                && dialler.target == Some(peer)
                && dialler.state == State::Waiting
        });
        if let Some(index) = waiting {
            self.begin(id, index, Duration::ZERO);
        }
    }

    /// The handshake completes at the dialler.
    pub(super) fn handshake_done(&mut self, attempt: Attempt, conn: ConnId) {
        if self.defer_if_paused(attempt.from, || Event::HandshakeDone(attempt, conn)) {
            return;
        }
        let now = self.now;
        let from = Side::of(attempt.from.node);
        let to = Side::of(attempt.to);
        let open = self.paths.is_open(from, to) && !attempt.is_late;
        let alive = self.executor.conns[conn].ends[DIALLER].is_alive;
        let Some(dialler) = self.dialler(attempt) else {
            return self.close(conn, DIALLER);
        };
        if !open || !alive {
            let address = dialler.address.clone();
            let late = attempt.began.after(HANDSHAKE_TIMEOUT).max(now);
            let (at, event) = if alive {
                (late, Some(Box::new(LinkEvent::Silent { address })))
            } else {
                (now, None)
            };
            self.close(conn, DIALLER);
            return self.queue.plan(at, Event::DialFailed(attempt, event));
        }
        dialler.state = State::Up(conn, now);
        match attempt.lane {
            Lane::Main => self.enter_link(conn, DIALLER),
            Lane::Heartbeat => self.heartbeats_connected(attempt.from.node, attempt.to, conn),
        }
    }

    /// An attempt failed.
    pub(super) fn dial_failed(&mut self, attempt: Attempt, event: Option<Box<LinkEvent>>) {
        let held = event.clone();
        if self.defer_if_paused(attempt.from, || Event::DialFailed(attempt, held)) {
            return;
        }
        let now = self.now;
        let linked = self.nodes[attempt.from.node]
            .runtime
            .links
            .iter()
            .any(|link| link.peer.node == attempt.to);
        let Some(dialler) = self.dialler(attempt) else {
            return;
        };
        let event = match event {
            None if dialler.dying < DYING_ATTEMPTS_MAX => {
                let pause = Duration::from_millis(1 << dialler.dying);
                dialler.dying += 1;
                let again = Attempt {
                    began: now.after(pause),
                    ..attempt
                };
                return self.queue.plan(again.began, Event::Dial(again));
            }
            None => LinkEvent::Silent {
                address: dialler.address.clone(),
            },
            Some(event) => *event,
        };
        let is_refusal = matches!(event, LinkEvent::Refused { .. });
        if is_refusal && linked && now < attempt.began.after(ORDER_WAIT) {
            // If the peer connects meanwhile, a new attempt replaces this one.
            dialler.state = State::Waiting;
            let at = now.after(Duration::from_millis(1));
            return self
                .queue
                .plan(at, Event::DialFailed(attempt, Some(Box::new(event))));
        }
        let pause = dialler.next_pause();
        let lane = dialler.lane;
        let address = dialler.address.clone();
        if lane == Lane::Main {
            self.report_link(attempt.from, event);
        }
        self.begin_by_address(attempt.from.node, lane, &address, pause);
    }

    fn begin_by_address(&mut self, id: NodeId, lane: Lane, address: &Address, pause: Duration) {
        let mut diallers = self.nodes[id].runtime.diallers.iter();
        let index =
            diallers.position(|dialler| dialler.lane == lane && dialler.address == *address);
        if let Some(index) = index {
            self.begin(id, index, pause);
        }
    }

    /// A connection that this process dialled has ended.
    pub(super) fn link_ended(&mut self, pid: Pid, conn: ConnId) {
        let now = self.now;
        let node = &mut self.nodes[pid.node];
        let up = |dialler: &Dialler| matches!(dialler.state, State::Up(up, _) if up == conn);
        let Some(index) = node.runtime.diallers.iter().position(up) else {
            return;
        };
        let dialler = &mut node.runtime.diallers[index];
        let State::Up(_, made) = dialler.state else {
            return;
        };
        let pause = if dialler.after_break(made, now) {
            Duration::ZERO
        } else {
            dialler.next_pause()
        };
        if dialler.lane == Lane::Heartbeat {
            self.heartbeats_disconnected(pid.node, conn);
        }
        self.begin(pid.node, index, pause);
    }

    /// Reconnects after a process's credentials or store id have changed. Its existing links are
    /// reported as down.
    pub(super) fn reconnect_all(&mut self, id: NodeId) {
        let pid = self.nodes[id].pid;
        for number in 0..self.executor.conns.len() {
            let conn = ConnId(number);
            for end in [DIALLER, ACCEPTOR] {
                let ending = &self.executor.conns[conn].ends[end];
                if ending.pid == pid && ending.is_open {
                    self.end_own(conn, end);
                }
            }
        }
        for index in 0..self.nodes[id].runtime.diallers.len() {
            self.begin(id, index, Duration::ZERO);
        }
    }
}
