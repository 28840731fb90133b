//! How the baseline's processes start, run, pause and end, and how their messages travel.

use super::{Event, World};
use crate::availability::timeline::{Change, Exit, Singleton};
use crate::classic::gossip::MemberId;
use crate::classic::log::{Entry, Happening, StopReason};
use crate::classic::process::{Message, Output, Process};
use crate::env::clock::Clock;
use crate::env::lifecycle::RESTART_DELAY;
use crate::env::paths::{Path, Side};
use crate::env::random::Purpose;
use crate::trace::observation::NodeId;
use doyen_core::identity::Role;
use doyen_core::time::Time;
use std::mem::take;
use std::time::Duration;

/// Akka sends everything over TCP, so a short partition delays a message and does not lose it. This
/// is the first retransmission timeout; each further one is twice as long.
const RETRANSMIT_AFTER: Duration = Duration::from_millis(200);
/// The last retransmission is 12.6 s after the first attempt.
const RETRANSMISSIONS_MAX: u32 = 6;
/// How often a start is tried again while the machine is suspended.
const START_RETRY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Packet {
    from: MemberId,
    to: MemberId,
    message: Message,
}

/// A process, and what its operating system holds for it.
pub(super) struct Running {
    pub(super) process: Process,
    pauses: u32,
    /// What arrived during a pause.
    backlog: Vec<Packet>,
    /// The time of the [`Event::Wake`] that counts; others are outdated.
    wake_at: Option<Time>,
}

impl World<'_> {
    /// Starts a new incarnation, unless one is running.
    pub(super) fn start(&mut self, id: NodeId) {
        if self.process(id).is_some() {
            return;
        }
        if self.paths.is_asleep(Side::of(id)) {
            return self.plan_after(START_RETRY, Event::Start(id));
        }
        let now = self.now;
        let seeds = self.seeds_of(id);
        let incarnation = self.node(id).incarnations + 1;
        let random = self
            .streams
            .stream(Purpose::Host, id.0.into(), incarnation.into());
        let member = MemberId {
            node: id,
            incarnation,
        };
        let node = self.node_mut(id);
        node.incarnations = incarnation;
        node.clock = Clock::new(now, Time::ZERO);
        node.running = Some(Running {
            process: Process::new(member, node.role, &seeds, node.settings, random),
            pauses: 0,
            backlog: Vec::new(),
            wake_at: None,
        });
        self.report(id, Happening::Started);
        self.set_timer(id);
    }

    /// Ends a process. A service manager restarts a server that has shut itself down.
    pub(super) fn stop(&mut self, id: NodeId, reason: StopReason) {
        if self.node_mut(id).running.take().is_none() {
            return;
        }
        self.report(id, Happening::Stopped(reason));
        if reason != StopReason::Killed && self.node(id).role == Role::Server {
            let delay = self.random.micros(RESTART_DELAY.0, RESTART_DELAY.1);
            self.plan_after(delay, Event::Start(id));
        }
    }

    /// SIGSTOP. Each pause needs its own [`Self::resume`].
    pub(super) fn pause(&mut self, id: NodeId) -> Option<MemberId> {
        let running = self.node_mut(id).running.as_mut()?;
        running.pauses += 1;
        running.wake_at = None;
        let member = running.process.id;
        if running.pauses == 1 {
            self.report(id, Happening::Paused(true));
        }
        Some(member)
    }

    pub(super) fn resume(&mut self, member: MemberId) {
        let Some(running) = self.running_mut(member) else {
            return;
        };
        running.pauses -= 1;
        if running.pauses == 0 {
            let backlog = take(&mut running.backlog);
            self.report(member.node, Happening::Paused(false));
            backlog.into_iter().for_each(|packet| self.arrive(packet));
            self.set_timer(member.node);
        }
    }

    pub(super) fn wake(&mut self, id: NodeId) {
        let now = self.now;
        let running = self.node_mut(id).running.as_mut();
        if running
            .and_then(|running| running.wake_at.take_if(|at| *at == now))
            .is_some()
        {
            self.step(id, Process::handle_timeout);
        }
    }

    pub(super) fn arrive(&mut self, packet: Packet) {
        match self.running_mut(packet.to) {
            Some(running) if running.pauses > 0 => running.backlog.push(packet),
            Some(_) => self.step(packet.to.node, |process, now| {
                process.handle_message(now, packet.from, packet.message);
            }),
            None => {}
        }
    }

    /// Sends a packet again, unless its connection has ended with one of its processes.
    pub(super) fn retransmit(&mut self, packet: Packet, attempts: u32) {
        if self.running_mut(packet.from).is_some() && self.running_mut(packet.to).is_some() {
            self.transmit(packet, attempts);
        }
    }

    /// Sends a packet if both directions of its path are open, as TCP needs.
    fn transmit(&mut self, packet: Packet, attempts: u32) {
        let from = Side::of(packet.from.node);
        let to = Side::of(packet.to.node);
        match (self.paths.path(from, to), self.paths.path(to, from)) {
            (Path::Open, Path::Open) => {
                let latency = self.paths.latency(from, to);
                self.plan_after(latency, Event::Arrive(packet));
            }
            (Path::Refuses, _) | (_, Path::Refuses) => {}
            _ if attempts < RETRANSMISSIONS_MAX => {
                let delay = RETRANSMIT_AFTER * (1 << attempts);
                self.plan_after(delay, Event::Retransmit(packet, attempts + 1));
            }
            _ => {}
        }
    }

    /// Gives a process an input at its own clock's time, and carries out its outputs.
    pub(super) fn step(&mut self, id: NodeId, input: impl FnOnce(&mut Process, Time)) {
        let now = self.node(id).clock.read(self.now);
        let Some(Running { process, .. }) = &mut self.node_mut(id).running else {
            return;
        };
        input(process, now);
        let from = process.id;
        for output in take(&mut process.outputs) {
            match output {
                Output::Send(to, message) => {
                    if let Some(to) = self.process(to).map(|process| process.id) {
                        self.transmit(Packet { from, to, message }, 0);
                    }
                }
                Output::Report(Happening::Stopped(reason)) => return self.stop(id, reason),
                Output::Report(happening) => self.report(id, happening),
            }
        }
        self.set_timer(id);
    }

    /// Plans the next wake-up of a process by its clock.
    pub(super) fn set_timer(&mut self, id: NodeId) {
        let now = self.now;
        let node = self.node_mut(id);
        let Some(running) = node.running.as_mut().filter(|running| running.pauses == 0) else {
            return;
        };
        let due = node.clock.when(running.process.next_timeout());
        let at = due.map(|due| due.max(now));
        if std::mem::replace(&mut running.wake_at, at) != at
            && let Some(at) = at
        {
            self.plan_at(at, Event::Wake(id));
        }
    }

    /// The node's process, paused or not.
    pub(super) fn process(&self, id: NodeId) -> Option<&Process> {
        Some(&self.node(id).running.as_ref()?.process)
    }

    /// Whether the node has a process that is not paused.
    pub(super) fn is_responsive(&self, id: NodeId) -> bool {
        let running = self.node(id).running.as_ref();
        running.is_some_and(|running| running.pauses == 0)
    }

    fn running_mut(&mut self, member: MemberId) -> Option<&mut Running> {
        let running = self.node_mut(member.node).running.as_mut();
        running.filter(|running| running.process.id == member)
    }

    /// Logs what happened, and puts what concerns a server into the timeline.
    fn report(&mut self, id: NodeId, happening: Happening) {
        self.log(Entry::Process(id, happening));
        let subject = match happening {
            Happening::Downs(member) if self.running_mut(member).is_some() => member.node,
            Happening::Downs(_) => return,
            _ => id,
        };
        if self.node(subject).role != Role::Server {
            return;
        }
        let server = usize::from(subject.0);
        let change = match happening {
            Happening::Started => Change::Started(server),
            Happening::Stopped(StopReason::Killed) => Change::Stopped(server, Exit::Other),
            Happening::Stopped(_) => Change::Stopped(server, Exit::Downed),
            Happening::Paused(paused) => Change::Paused(server, paused),
            Happening::Up => Change::Joined(server),
            Happening::Downs(_) => Change::Downed(server),
            Happening::Singleton(true) => {
                self.singleton_hosts.retain(|host| *host != id);
                self.singleton_hosts.push(id);
                Change::Believes(server, Singleton::Serving)
            }
            Happening::Singleton(false) => Change::Believes(server, Singleton::NotHeld),
            Happening::FormedCluster | Happening::Suspects(..) | Happening::Removes(_) => return,
        };
        self.record(change);
    }
}
