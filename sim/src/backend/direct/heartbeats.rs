//! The heartbeat thread of a process. It repeats core's last heartbeat on its own connections, and
//! stops when core has not renewed it for 500 ms (runtime/src/beat.rs; rule S6).

use super::Simulation;
use super::connection::{ConnId, DIALLER, Frame, Lane};
use super::events::Event;
use crate::env::events::{Event as EnvEvent, Pid};
use crate::env::paths::{BeatFate, Side};
use crate::trace::observation::{NodeId, Sink};
use doyen_core::identity::Address;
use doyen_core::input::Input;
use doyen_core::output::BeatPlan;
use doyen_core::time::Time;
use doyen_core::wire::Beat;
use std::time::Duration;

/// A heartbeat that core has not renewed for this long is no longer repeated (S6).
const STALE_AFTER: Duration = Duration::from_millis(500);

/// A recipient of heartbeats.
#[derive(Debug)]
struct Target {
    address: Address,
    node: Option<NodeId>,
    interval: Duration,
    conn: Option<ConnId>,
    next: Time,
}

/// The state of the thread.
#[derive(Debug, Default)]
pub(super) struct Heartbeats {
    beat: Option<Beat>,
    /// By the process's own clock.
    renewed: Time,
    sequence: u64,
    targets: Vec<Target>,
    due: Option<Time>,
    /// When the process started. Heartbeats are due at multiples of their interval from then.
    began: Time,
}

impl Heartbeats {
    /// The thread of a process that begins now.
    pub(super) fn new(began: Time) -> Self {
        Self {
            began,
            ..Self::default()
        }
    }
}

impl<S: Sink> Simulation<S> {
    /// Sets a new plan, or renews the current one.
    pub(super) fn set_heartbeats(&mut self, id: NodeId, plan: BeatPlan) {
        let now = self.now;
        let node = &mut self.nodes[id];
        node.runtime.heartbeats.renewed = node.clock.read(now);
        node.runtime.heartbeats.beat = plan.beat;
        let same = node.runtime.heartbeats.targets.len() == plan.targets.len()
            && node
                .runtime
                .heartbeats
                .targets
                .iter()
                .zip(&*plan.targets)
                .all(|(old, (address, interval))| {
                    old.interval == *interval && old.address == *address
                });
        if same {
            return;
        }
        let mut old = std::mem::take(&mut node.runtime.heartbeats.targets);
        for (address, interval) in &*plan.targets {
            let kept = old.iter().position(|target| target.address == *address);
            let target = match kept {
                Some(index) if old[index].interval == *interval => old.remove(index),
                // It keeps its connection, and gets a heartbeat at once.
                Some(index) => Target {
                    interval: *interval,
                    next: now,
                    ..old.remove(index)
                },
                None => Target {
                    address: address.clone(),
                    node: self.server_at(address),
                    interval: *interval,
                    conn: None,
                    next: now,
                },
            };
            self.nodes[id].runtime.heartbeats.targets.push(target);
        }
        let all = plan.targets.keys().cloned().collect();
        self.set_dialled(id, Lane::Heartbeat, &all);
        self.plan_heartbeats(id);
    }

    /// A heartbeat connection is established. The first heartbeat is sent at once.
    pub(super) fn heartbeats_connected(&mut self, id: NodeId, to: NodeId, conn: ConnId) {
        let now = self.now;
        let mut targets = self.nodes[id].runtime.heartbeats.targets.iter_mut();
        if let Some(target) = targets.find(|target| target.node == Some(to)) {
            target.conn = Some(conn);
            target.next = now;
        }
        self.plan_heartbeats(id);
    }

    /// A heartbeat connection has ended.
    pub(super) fn heartbeats_disconnected(&mut self, id: NodeId, conn: ConnId) {
        let mut targets = self.nodes[id].runtime.heartbeats.targets.iter_mut();
        if let Some(target) = targets.find(|target| target.conn == Some(conn)) {
            target.conn = None;
        }
    }

    /// Plans the next heartbeat, unless it is planned already.
    pub(super) fn plan_heartbeats(&mut self, id: NodeId) {
        let now = self.now;
        let node = &mut self.nodes[id];
        let targets = node
            .runtime
            .heartbeats
            .targets
            .iter()
            .filter(|target| target.conn.is_some());
        // A heartbeat that became due during a pause is due now.
        let next = targets.map(|target| target.next.max(now)).min();
        if let Some(next) = next
            && node.runtime.heartbeats.due.is_none_or(|due| next < due)
        {
            node.runtime.heartbeats.due = Some(next);
            let pid = node.pid;
            self.queue.plan(next, Event::Heartbeats(pid));
        }
    }

    /// The thread wakes up, and sends a heartbeat to each target that is due.
    pub(super) fn heartbeats(&mut self, pid: Pid) {
        let now = self.now;
        let node = &mut self.nodes[pid.node];
        if node.runtime.heartbeats.due != Some(now) {
            return;
        }
        node.runtime.heartbeats.due = None;
        if node.is_paused() {
            return;
        }
        let reading = node.clock.read(now);
        let fresh = reading.since(node.runtime.heartbeats.renewed) <= STALE_AFTER;
        let began = node.runtime.heartbeats.began;
        let mut sent: [Option<(ConnId, NodeId)>; 8] = [None; 8];
        let mut count = 0;
        for target in &mut node.runtime.heartbeats.targets {
            let (Some(conn), Some(to)) = (target.conn, target.node) else {
                continue;
            };
            if target.next > now || count == sent.len() {
                continue;
            }
            target.next = next_on_grid(began, now, target.interval);
            if fresh {
                sent[count] = Some((conn, to));
                count += 1;
            }
        }
        for (conn, to) in sent.into_iter().flatten() {
            self.send_heartbeat(pid.node, conn, to);
        }
        self.plan_heartbeats(pid.node);
    }

    fn send_heartbeat(&mut self, id: NodeId, conn: ConnId, to: NodeId) {
        let heartbeats = &mut self.nodes[id].runtime.heartbeats;
        let Some(heartbeat) = &mut heartbeats.beat else {
            return;
        };
        heartbeats.sequence = heartbeats.sequence.saturating_add(1);
        heartbeat.sequence = heartbeats.sequence;
        let heartbeat = heartbeat.clone();
        match self.paths.beat_fate(Side::of(id), Side::of(to)) {
            BeatFate::Once => self.transmit(conn, DIALLER, Frame::Heartbeat(heartbeat)),
            BeatFate::Twice(by) => {
                self.transmit(conn, DIALLER, Frame::Heartbeat(heartbeat.clone()));
                self.deliver_late(to, by, heartbeat);
            }
            BeatFate::Late(by) => self.deliver_late(to, by, heartbeat),
            BeatFate::Lost => {}
        }
    }

    /// Delivers a heartbeat out of order to the current incarnation at a node.
    fn deliver_late(&mut self, to: NodeId, by: Duration, heartbeat: Beat) {
        if self.nodes[to].is_alive() {
            let event = EnvEvent::Input(self.nodes[to].pid, Box::new(Input::Beat(heartbeat)));
            self.queue.push(self.now.after(by), event);
        }
    }
}

/// The next multiple of the interval since `began`, so that targets with equal intervals share
/// their wake-ups.
fn next_on_grid(began: Time, now: Time, interval: Duration) -> Time {
    let age = Time::ZERO.after(now.since(began));
    let next = age.next(interval.max(Duration::from_millis(1)));
    began.after(next.since(Time::ZERO))
}
