//! How the site's processes reach the store: directly, or through core's relay.

use super::site::{CLUSTER, Machine, NodeId, SERVERS, Site};
use doyen_config::features::driver_access::DriverAccess;
use doyen_core::config::Times;
use doyen_core::identity::{Address, ClusterId};
use doyen_core::input::{Input, Ticket};
use doyen_core::jobs::driver::Heeded;
use doyen_core::jobs::relay::{
    AttemptId, LinkId, Relay, RelayOutput, Request, Response, Route, RouteOutput,
};
use doyen_core::records::layout::Layout;
use doyen_core::records::ownership::UploadPolicy;
use doyen_core::store::transaction::Change;
use doyen_core::time::Time;
use std::collections::BTreeMap;

type ToInput = Box<dyn FnOnce(Response) -> Input + Send>;

pub(super) struct ServerRelay {
    relay: Relay,
    /// Where each response goes.
    waiting: BTreeMap<Ticket, (NodeId, LinkId, Ticket)>,
}

impl ServerRelay {
    pub(super) fn new(layout: &Layout, times: &Times) -> Self {
        Self {
            relay: Relay::new(layout.clone(), times, UploadPolicy::default()),
            waiting: BTreeMap::new(),
        }
    }
}

/// The side of a driver that has access through servers.
pub(super) struct DriverStore {
    attempt: AttemptId,
    route: Route,
    link: Option<(LinkId, NodeId)>,
    waiting: BTreeMap<Ticket, ToInput>,
}

impl Site {
    pub(super) fn open_route(&mut self, driver: NodeId, attempt: AttemptId, servers: &[Address]) {
        let now = self.clock(driver);
        let store = DriverStore {
            route: Route::new(attempt.driver, self.config.times(), servers, &[], now),
            attempt,
            link: None,
            waiting: BTreeMap::new(),
        };
        self.driver_stores.insert(driver, store);
        self.with_route(driver, Route::step);
    }

    /// Closes the store connections from and to a process that has ended.
    pub(super) fn close_routes(&mut self, node: NodeId) {
        if let Some(DriverStore {
            attempt,
            link: Some((_, server)),
            ..
        }) = self.driver_stores.remove(&node)
        {
            return self.relays[server].relay.close(&attempt);
        }
        for driver in SERVERS..self.nodes.len() {
            if let Some(store) = self.driver_stores.get_mut(&driver)
                && let Some((link, _)) = store.link.take_if(|(_, server)| *server == node)
            {
                self.with_route(driver, |route, now| route.closed(now, link, "reset"));
            }
        }
    }

    pub(super) fn request(
        &mut self,
        node: NodeId,
        request: Request,
        to_input: impl FnOnce(Response) -> Input + Send + 'static,
    ) {
        let now = self.clock(node);
        if let Some(store) = self.driver_stores.get_mut(&node) {
            let ticket = store.route.request(now, request);
            store.waiting.insert(ticket, Box::new(to_input));
            return self.with_route(node, Route::step);
        }
        let role = if node < SERVERS { "server" } else { "driver" };
        self.operate((role, node), request, move |site, response| {
            site.deliver(node, to_input(response));
        });
    }

    pub(super) fn notify(&mut self, change: &Change) {
        for server in 0..self.relays.len() {
            self.deliver(server, Input::StoreChanged(change.clone()));
            self.with_relay(server, |relay, now| relay.changed(now, change));
        }
        if self.access == DriverAccess::Direct {
            for (context, driver) in self.drivers.clone() {
                if Heeded::new(&ClusterId::new(CLUSTER), &context).has(change) {
                    self.deliver(driver, Input::StoreChanged(change.clone()));
                }
            }
        }
    }

    pub(super) fn step_relay_or_route(&mut self, node: NodeId) {
        match node < SERVERS {
            true => self.with_relay(node, Relay::step),
            false => self.with_route(node, Route::step),
        }
    }

    /// Does nothing for a node without a route.
    pub(super) fn with_route(&mut self, driver: NodeId, call: impl FnOnce(&mut Route, Time)) {
        let now = self.clock(driver);
        let Some(DriverStore { route, .. }) = self.driver_stores.get_mut(&driver) else {
            return;
        };
        call(route, now);
        let outputs: Vec<_> = std::iter::from_fn(|| route.poll_output()).collect();
        let due = route.deadline();
        self.arm(driver, Machine::RelayOrRoute, due);
        for output in outputs {
            self.soon(move |site| site.carry_out_route(driver, output));
        }
    }

    fn carry_out_route(&mut self, driver: NodeId, output: RouteOutput) {
        let Some(store) = self.driver_stores.get_mut(&driver) else {
            return;
        };
        match output {
            RouteOutput::Connect(link, address) => {
                assert!(store.link.is_none(), "a driver has left a working server");
                let Some(&server) = self.alive.get(&address) else {
                    return self
                        .with_route(driver, |route, now| route.closed(now, link, "refused"));
                };
                store.link = Some((link, server));
                self.relays[server].relay.open(&store.attempt);
                self.with_route(driver, |route, now| route.connected(now, link));
            }
            RouteOutput::Send(ticket, request) => {
                let (link, server) = store.link.unwrap();
                let ServerRelay { relay, waiting } = &mut self.relays[server];
                let relayed = relay.request(self.now, &store.attempt, request);
                waiting.insert(relayed, (driver, link, ticket));
                self.with_relay(server, Relay::step);
            }
            RouteOutput::Complete(ticket, response) => {
                let to_input = store.waiting.remove(&ticket).unwrap();
                self.deliver(driver, to_input(response));
            }
            RouteOutput::Watching => self.deliver(driver, Input::StoreChanged(Change::Everything)),
            other => panic!("the site does not know {other:?}"),
        }
    }

    fn with_relay(&mut self, server: NodeId, call: impl FnOnce(&mut Relay, Time)) {
        if self.nodes[server].process.is_none() {
            return;
        }
        call(&mut self.relays[server].relay, self.now);
        while let Some(output) = self.relays[server].relay.poll_output() {
            self.carry_out_relay(server, output);
        }
        self.arm(
            server,
            Machine::RelayOrRoute,
            self.relays[server].relay.deadline(),
        );
    }

    fn carry_out_relay(&mut self, server: NodeId, output: RelayOutput) {
        let client = ("relay", server);
        match output {
            RelayOutput::Commit(ticket, transaction) => {
                self.operate(
                    client,
                    Request::Commit(transaction),
                    move |site, response| {
                        let outcome = response.into_commit();
                        site.with_relay(server, |relay, now| relay.committed(now, ticket, outcome));
                    },
                );
            }
            RelayOutput::Read(ticket, query) => {
                self.operate(client, Request::Read(query), move |site, response| {
                    let outcome = response.into_read();
                    site.with_relay(server, |relay, now| relay.was_read(now, ticket, outcome));
                });
            }
            RelayOutput::Respond(relayed, response) => {
                let (driver, link, ticket) = self.relays[server].waiting.remove(&relayed).unwrap();
                self.with_route(driver, |route, now| {
                    route.responded(now, link, ticket, response);
                });
            }
            RelayOutput::Notify(attempt, change) => {
                let driver = self.drivers[&attempt.context];
                // It stays behind the responses, which pass the route first.
                self.soon(move |site| site.deliver(driver, Input::StoreChanged(change)));
            }
            other => panic!("the site does not know {other:?}"),
        }
    }
}
