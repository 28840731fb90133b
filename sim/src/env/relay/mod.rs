//! Drivers that reach the store through servers: core's `Route` and `Relay`, and what lies between
//! them. Both backends use this model of their hosts.
//!
//! | fault | effect on a relayed driver |
//! | --- | --- |
//! | a partition or a bad link between it and a server; a server's pause or death | hits its connection |
//! | a store fault of a server | hits the operations that this server relays |
//! | a store fault that names the driver | none: it has no connection to the store |
//! | a crash point at one of its commits | the commit is lost, late or unanswered, as with direct access |
//!
//! The production hosts, the proof of the credential and the transfer of objects are not simulated.

mod abuse;
mod drivers;
mod links;
mod servers;

pub(crate) use drivers::RouteHost;
pub(super) use links::Links;
pub(crate) use servers::RelayHost;

use super::Env;
use super::events::{Event, Pid};
use super::executor::Executor;
use super::hosts::AttemptId;
use crate::schedule::options::Abuse;
use crate::trace::observation::Sink;
use doyen_core::identity::Address;
use doyen_core::time::Time;
use links::{End, Frame, LinkIndex};
use std::collections::BTreeSet;
use std::time::Duration;

/// How often a deadline is checked while the process's clock is frozen.
const POLL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) enum RelayEvent {
    /// The oldest frame on its way to this end is due.
    Transmit(LinkIndex, End),
    /// A process reads a frame.
    Receive(Pid, LinkIndex, Box<Frame>),
    /// A driver's time for connecting is over.
    ConnectTimeout(Pid, LinkIndex),
    /// A deadline of a route or a relay.
    Step(Pid),
    /// A driver dials these servers.
    Members(Pid, BTreeSet<Address>),
    /// This server has confirmed a driver's heartbeat.
    Confirmed(Pid, Address),
    /// The credential of this attempt is misused.
    Abuse(AttemptId, Abuse),
}

impl RelayEvent {
    pub(super) const fn recipient(&self) -> Option<Pid> {
        match self {
            Self::Receive(pid, ..)
            | Self::ConnectTimeout(pid, _)
            | Self::Step(pid)
            | Self::Members(pid, _)
            | Self::Confirmed(pid, _) => Some(*pid),
            Self::Transmit(..) | Self::Abuse(..) => None,
        }
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    pub(super) fn relay_event(&mut self, event: RelayEvent) {
        match event {
            RelayEvent::Transmit(link, to) => self.transmit_frames(link, to),
            RelayEvent::Receive(pid, link, frame) => match self.nodes[pid.node].is_relayed() {
                true => self.driver_receives(pid, link, *frame),
                false => self.server_receives(pid, link, *frame),
            },
            RelayEvent::ConnectTimeout(pid, link) => self.connect_timeout(pid, link),
            RelayEvent::Step(pid) => {
                self.with_route(pid, |host, now| host.route.step(now));
                self.with_relay(pid, |host, now| host.relay.step(now));
            }
            RelayEvent::Members(pid, members) => {
                self.with_route(pid, |host, _| host.route.set_members(&members));
            }
            RelayEvent::Confirmed(pid, by) => {
                self.with_route(pid, |host, now| host.route.confirmed(now, &by));
            }
            RelayEvent::Abuse(attempt, abuse) => self.abuse(attempt, abuse),
        }
    }

    fn plan_relay(&mut self, at: Time, event: RelayEvent) {
        self.queue.push(at, Event::Relay(Box::new(event)));
    }

    /// Plans a step for this time of the process's clock, unless an earlier one is planned.
    fn plan_step(&mut self, pid: Pid, deadline: Option<Time>) {
        let Some(deadline) = deadline else { return };
        let node = &mut self.nodes[pid.node];
        let at = node.clock.when(deadline);
        let at = at.unwrap_or(self.now.after(POLL)).max(self.now);
        let planned = &mut node.process.relay_step;
        if *planned <= self.now || at < *planned {
            *planned = at;
            self.plan_relay(at, RelayEvent::Step(pid));
        }
    }
}
