//! The host of a driver's [`Route`].

use super::RelayEvent;
use super::links::{Caller, End, Frame, LinkIndex};
use crate::env::Env;
use crate::env::events::{Event, Pid};
use crate::env::executor::Executor;
use crate::env::outputs::Response as Fate;
use crate::env::paths::{CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT, Side};
use crate::env::store::{Call, CallId};
use crate::trace::observation::{NodeId, Sink, TaskObservation};
use doyen_core::identity::{Address, ClusterId};
use doyen_core::input::{Input, Ticket};
use doyen_core::jobs::driver::DriverLaunch;
use doyen_core::jobs::relay::{AttemptId, LinkId, Request, Route, RouteOutput};
use doyen_core::load::Access;
use doyen_core::output::Output;
use doyen_core::store::transaction::Change;
use doyen_core::time::Time;
use doyen_core::wire::Message;
use std::collections::BTreeMap;

pub(crate) struct RouteHost {
    pub(super) route: Route,
    cluster: ClusterId,
    attempt: AttemptId,
    link: Option<(LinkIndex, LinkId)>,
    /// The last server that it was connected to.
    server: Option<Address>,
    /// By the route's tickets.
    calls: BTreeMap<Ticket, (Access, Caller)>,
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// Gives a starting driver a route, if the server that launched it is configured so.
    pub(in crate::env) fn start_route(&mut self, id: NodeId, launch: &DriverLaunch) {
        let Some(attempt) = self.nodes[id].attempt else {
            return;
        };
        let launcher = &self.nodes[self.hosts[attempt].launcher].name;
        let server = self.schedule.server(launcher);
        if !server.is_some_and(|server| server.relays_drivers()) {
            return;
        }
        let node = &mut self.nodes[id];
        let pid = node.pid;
        let driver = launch.identity.incarnation;
        let config = node.config.get();
        let now = node.clock.read(self.now);
        // It proves its own credential from the start.
        node.process.cluster = Some(launch.cluster.clone());
        node.process.route = Some(Box::new(RouteHost {
            route: Route::new(driver, &config.times, &launch.servers, &config.seeds, now),
            cluster: launch.cluster.clone(),
            attempt: AttemptId::new(launch.context.clone(), launch.intent, driver),
            link: None,
            server: None,
            calls: BTreeMap::new(),
        }));
        self.sink
            .task_seen(self.now, &TaskObservation::RouteStarted { node: id });
        self.plan_relay(self.now, RelayEvent::Step(pid));
        self.plan_abuse(attempt);
    }

    /// Shows a driver's route the confirmations of its heartbeats.
    pub(crate) fn route_sees_input(&mut self, id: NodeId, input: &Input) {
        if let Input::Message { from, message } = input
            && matches!(message, Message::DriverHeard { .. })
            && self.nodes[id].is_relayed()
        {
            let event = RelayEvent::Confirmed(self.nodes[id].pid, from.address.clone());
            self.plan_relay(self.now, event);
        }
    }

    /// Shows a driver's route the servers that it dials.
    pub(crate) fn route_sees_output(&mut self, id: NodeId, output: &Output) {
        if let Output::Dial { addresses } = output
            && self.nodes[id].is_relayed()
        {
            let event = RelayEvent::Members(self.nodes[id].pid, addresses.clone());
            self.plan_relay(self.now, event);
        }
    }

    pub(in crate::env) fn call_route(&mut self, id: NodeId, call: Call, fate: Fate) {
        let pid = self.nodes[id].pid;
        let (id, access, request) = match call {
            Call::Commit(id, made) => (id, Access::Commit, Request::Commit(made)),
            Call::Read(id, query) => (id, Access::Read, Request::Read(query)),
            Call::Rest(..) | Call::Client(..) => unreachable!("no driver makes {call:?}"),
        };
        self.with_route(pid, |host, now| {
            let routed = host.route.request(now, request);
            host.calls.insert(routed, (access, Caller { id, fate }));
        });
    }

    pub(super) fn driver_receives(&mut self, pid: Pid, link: LinkIndex, frame: Frame) {
        let current = self.route_host(pid).link;
        let Some((_, id)) = current.filter(|(current, _)| *current == link) else {
            return;
        };
        match frame {
            Frame::Welcome => self.with_route(pid, |host, now| host.route.connected(now, id)),
            Frame::Response(ticket, response) => self.with_route(pid, |host, now| {
                host.route.responded(now, id, ticket, response);
            }),
            Frame::Change(change) => self.give_input(pid, Input::StoreChanged(change)),
            Frame::Close => self.with_route(pid, |host, now| {
                host.route.closed(now, id, "the connection has ended");
            }),
            Frame::Hello(..) | Frame::Request(..) => unreachable!("no server sends {frame:?}"),
        }
    }

    pub(super) fn connect_timeout(&mut self, pid: Pid, link: LinkIndex) {
        if self.route_host(pid).route.server().is_none() {
            self.close_link(link, End::Driver);
            self.driver_receives(pid, link, Frame::Close);
        }
    }

    /// Calls the route of a process, if it has one, and carries out its outputs.
    pub(super) fn with_route(&mut self, pid: Pid, call: impl FnOnce(&mut RouteHost, Time)) {
        let node = &mut self.nodes[pid.node];
        let Some(host) = &mut node.process.route else {
            return;
        };
        call(host, node.clock.read(self.now));
        while let Some(output) = self.route_host(pid).route.poll_output() {
            self.carry_out_route(pid, output);
        }
        let deadline = self.route_host(pid).route.deadline();
        self.plan_step(pid, deadline);
    }

    fn carry_out_route(&mut self, pid: Pid, output: RouteOutput) {
        let host = self.route_host(pid);
        match output {
            RouteOutput::Connect(id, address) => self.connect_route(pid, id, &address),
            RouteOutput::Send(ticket, request) => {
                let (link, _) = host.link.expect("a route sends over a connection");
                let frame = Frame::Request(ticket, request, host.calls[&ticket].1);
                self.send_frame(link, End::Server, frame);
            }
            RouteOutput::Complete(routed, response) => {
                let call = host.calls.remove(&routed);
                let (access, caller) = call.expect("a request has one outcome");
                let CallId { owner, ticket } = caller.id;
                let input = if access == Access::Commit {
                    let outcome = response.into_commit();
                    Input::Committed { ticket, outcome }
                } else {
                    let outcome = response.into_read();
                    Input::Read { ticket, outcome }
                };
                let event = Event::RoutedAnswer(pid, owner, Box::new(input));
                self.queue.push(self.now, event);
            }
            RouteOutput::Watching => {
                let last = std::mem::replace(&mut host.server, host.route.server().cloned());
                if last.is_some() && last != host.server {
                    self.sink
                        .task_seen(self.now, &TaskObservation::RouteMoved { node: pid.node });
                }
                self.give_input(pid, Input::StoreChanged(Change::Everything));
            }
            other => unreachable!("{other:?} is not simulated"),
        }
    }

    fn connect_route(&mut self, pid: Pid, id: LinkId, address: &Address) {
        if let Some((old, _)) = self.route_host(pid).link.take() {
            self.close_link(old, End::Driver);
        }
        let Some(server) = self.server_at(address) else {
            return self.with_route(pid, |host, now| host.route.closed(now, id, "unknown host"));
        };
        let link = self.links.add(pid, self.nodes[server].pid);
        let host = self.route_host(pid);
        host.link = Some((link, id));
        let hello = Frame::Hello(host.cluster.clone(), host.attempt.clone());
        self.send_frame(link, End::Server, hello);
        let timeout = match self.paths.is_open(Side::of(pid.node), Side::of(server)) {
            true => HANDSHAKE_TIMEOUT,
            false => CONNECT_TIMEOUT,
        };
        let event = RelayEvent::ConnectTimeout(pid, link);
        self.plan_relay(self.now.after(timeout), event);
    }

    fn give_input(&mut self, pid: Pid, input: Input) {
        self.queue
            .push(self.now, Event::Input(pid, Box::new(input)));
    }

    fn route_host(&mut self, pid: Pid) -> &mut RouteHost {
        let host = self.nodes[pid.node].process.route.as_mut();
        host.expect("the driver has a route")
    }
}
