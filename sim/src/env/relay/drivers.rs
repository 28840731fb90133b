//! The host of a driver's [`Route`].

use super::RelayEvent;
use super::links::{Caller, End, Frame, LinkIndex};
use crate::env::Env;
use crate::env::events::{Event, Life};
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
        let life = node.life;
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
        self.plan_relay(self.now, RelayEvent::Step(life));
        self.plan_abuse(attempt);
    }

    /// Shows a driver's route the confirmations of its heartbeats.
    pub(crate) fn route_sees_input(&mut self, id: NodeId, input: &Input) {
        if let Input::Message { from, message } = input
            && matches!(message, Message::DriverHeard { .. })
            && self.nodes[id].is_relayed()
        {
            let event = RelayEvent::Confirmed(self.nodes[id].life, from.address.clone());
            self.plan_relay(self.now, event);
        }
    }

    /// Shows a driver's route the servers that it dials.
    pub(crate) fn route_sees_output(&mut self, id: NodeId, output: &Output) {
        if let Output::Dial { addresses } = output
            && self.nodes[id].is_relayed()
        {
            let event = RelayEvent::Members(self.nodes[id].life, addresses.clone());
            self.plan_relay(self.now, event);
        }
    }

    pub(in crate::env) fn call_route(&mut self, id: NodeId, call: Call, fate: Fate) {
        let life = self.nodes[id].life;
        let (id, access, request) = match call {
            Call::Commit(id, made) => (id, Access::Commit, Request::Commit(made)),
            Call::Read(id, query) => (id, Access::Read, Request::Read(query)),
            Call::Rest(..) | Call::Client(..) => unreachable!("no driver makes {call:?}"),
        };
        self.with_route(life, |host, now| {
            let routed = host.route.request(now, request);
            host.calls.insert(routed, (access, Caller { id, fate }));
        });
    }

    pub(super) fn driver_receives(&mut self, life: Life, link: LinkIndex, frame: Frame) {
        let current = self.route_host(life).link;
        let Some((_, id)) = current.filter(|(current, _)| *current == link) else {
            return;
        };
        match frame {
            Frame::Welcome => self.with_route(life, |host, now| host.route.connected(now, id)),
            Frame::Response(ticket, response) => self.with_route(life, |host, now| {
                host.route.responded(now, id, ticket, response);
            }),
            Frame::Change(change) => self.give_input(life, Input::StoreChanged(change)),
            Frame::Close => self.with_route(life, |host, now| {
                host.route.closed(now, id, "the connection has ended");
            }),
            Frame::Hello(..) | Frame::Request(..) => unreachable!("no server sends {frame:?}"),
        }
    }

    pub(super) fn connect_timeout(&mut self, life: Life, link: LinkIndex) {
        if self.route_host(life).route.server().is_none() {
            self.close_link(link, End::Driver);
            self.driver_receives(life, link, Frame::Close);
        }
    }

    /// Calls the route of a process, if it has one, and carries out its outputs.
    pub(super) fn with_route(&mut self, life: Life, call: impl FnOnce(&mut RouteHost, Time)) {
        let node = &mut self.nodes[life.node];
        let Some(host) = &mut node.process.route else {
            return;
        };
        call(host, node.clock.read(self.now));
        while let Some(output) = self.route_host(life).route.poll_output() {
            self.carry_out_route(life, output);
        }
        let deadline = self.route_host(life).route.deadline();
        self.plan_step(life, deadline);
    }

    fn carry_out_route(&mut self, life: Life, output: RouteOutput) {
        let host = self.route_host(life);
        match output {
            RouteOutput::Connect(id, address) => self.connect_route(life, id, &address),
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
                let event = Event::RoutedAnswer(life, owner, Box::new(input));
                self.queue.push(self.now, event);
            }
            RouteOutput::Watching => {
                let last = std::mem::replace(&mut host.server, host.route.server().cloned());
                if last.is_some() && last != host.server {
                    self.sink
                        .task_seen(self.now, &TaskObservation::RouteMoved { node: life.node });
                }
                self.give_input(life, Input::StoreChanged(Change::Everything));
            }
            other => unreachable!("{other:?} is not simulated"),
        }
    }

    fn connect_route(&mut self, life: Life, id: LinkId, address: &Address) {
        if let Some((old, _)) = self.route_host(life).link.take() {
            self.close_link(old, End::Driver);
        }
        let Some(server) = self.server_at(address) else {
            return self.with_route(life, |host, now| host.route.closed(now, id, "unknown host"));
        };
        let link = self.links.add(life, self.nodes[server].life);
        let host = self.route_host(life);
        host.link = Some((link, id));
        let hello = Frame::Hello(host.cluster.clone(), host.attempt.clone());
        self.send_frame(link, End::Server, hello);
        let timeout = match self.paths.is_open(Side::of(life.node), Side::of(server)) {
            true => HANDSHAKE_TIMEOUT,
            false => CONNECT_TIMEOUT,
        };
        let event = RelayEvent::ConnectTimeout(life, link);
        self.plan_relay(self.now.after(timeout), event);
    }

    fn give_input(&mut self, life: Life, input: Input) {
        self.queue
            .push(self.now, Event::Input(life, Box::new(input)));
    }

    fn route_host(&mut self, life: Life) -> &mut RouteHost {
        let host = self.nodes[life.node].process.route.as_mut();
        host.expect("the driver has a route")
    }
}
