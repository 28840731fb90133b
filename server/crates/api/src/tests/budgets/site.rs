//! Core's servers and drivers with one store, in simulated time and without faults.
//!
//! The store answers all waiting operations in one round. The clock is paused while anything waits,
//! so periodic work never mixes with a request's. Each event inherits the cause of the one that
//! made it.

use super::relay::{DriverStore, ServerRelay};
use super::table::Counts;
use doyen_config::features::driver_access::DriverAccess;
use doyen_core::cluster::{Founding, Secret};
use doyen_core::config::{Config, ValidConfig};
use doyen_core::identity::{Address, ClusterId, ContextId, Identity, Incarnation};
use doyen_core::input::{Command, Input, LinkEvent, RequestId};
use doyen_core::jobs::relay::Request;
use doyen_core::jobs::server::ServerProcess;
use doyen_core::output::{Answer, BeatPlan, ClusterEvent, Output};
use doyen_core::process::{ClusterView, Process};
use doyen_core::records::layout::Layout;
use doyen_core::store::model::StoreModel;
use doyen_core::store::transaction::Change;
use doyen_core::time::{Stamp, Time};
use doyen_core::wire::Message;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// The first nodes are the servers.
pub(super) const SERVERS: usize = 3;
pub(super) const CLUSTER: &str = "budgets";
pub(super) const TICK: Duration = Duration::from_millis(1);

pub(super) type NodeId = usize;
type Event = (Cause, Box<dyn FnOnce(&mut Site) + Send>);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    Periodic,
    /// The measurement that began at this time.
    Measurement(Time),
}

/// The state machines of a node that have a timer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Machine {
    Process,
    RelayOrRoute,
}

#[derive(Default)]
struct Timer {
    due: Option<Time>,
    /// When it would be due without the measurement.
    periodic: Option<Time>,
}

pub(super) struct Node {
    pub(super) identity: Identity,
    /// `None` after its end.
    pub(super) process: Option<Process>,
    /// How far its clock is ahead of the site's.
    ahead: Duration,
    timers: [Timer; 2],
    dials: BTreeSet<Address>,
    links: BTreeSet<NodeId>,
    heartbeats: BeatPlan,
    view: Option<Arc<ClusterView>>,
}

pub(super) struct Site {
    pub(super) config: ValidConfig,
    pub(super) access: DriverAccess,
    pub(super) layout: Layout,
    pub(super) now: Time,
    pub(super) began: Stamp,
    pub(super) store: StoreModel,
    pub(super) nodes: Vec<Node>,
    pub(super) alive: BTreeMap<Address, NodeId>,
    pub(super) drivers: BTreeMap<ContextId, NodeId>,
    pub(super) relays: Vec<ServerRelay>,
    pub(super) driver_stores: BTreeMap<NodeId, DriverStore>,
    pub(super) watchers: Vec<mpsc::UnboundedSender<Change>>,
    /// Of the event that is being handled; between events, `measured`.
    pub(super) cause: Cause,
    pub(super) measured: Cause,
    pub(super) counts: Counts,
    /// The first operations of the measurement, to explain a failure.
    pub(super) trace: Vec<String>,
    /// The server that last finished a take-over.
    pub(super) holder: Option<NodeId>,
    events: VecDeque<Event>,
    round: Vec<Event>,
    timers: BTreeMap<(Time, NodeId, Machine), Cause>,
    clients: BTreeMap<RequestId, oneshot::Sender<Answer>>,
    /// Numbers requests and heartbeats.
    sequence: u64,
}

pub(super) fn server_address(server: NodeId) -> Address {
    Address::new(format!("server-{server}"), 2552)
}

impl Site {
    pub(super) fn start(access: DriverAccess) -> Self {
        let mut config = Config::new(vec![server_address(0)]);
        config.limits.contexts_max = 2_000;
        let mut site = Self {
            config: config.validate().unwrap(),
            access,
            layout: Layout::new(&ClusterId::new(CLUSTER)),
            now: Time::ZERO,
            // The service puts the wall clock into ids.
            began: doyen_support::time::now(),
            store: StoreModel::new(),
            nodes: Vec::new(),
            alive: BTreeMap::new(),
            drivers: BTreeMap::new(),
            relays: Vec::new(),
            driver_stores: BTreeMap::new(),
            watchers: Vec::new(),
            cause: Cause::Periodic,
            measured: Cause::Periodic,
            counts: Counts::default(),
            trace: Vec::new(),
            holder: None,
            events: VecDeque::new(),
            round: Vec::new(),
            timers: BTreeMap::new(),
            clients: BTreeMap::new(),
            sequence: 0,
        };
        (0..SERVERS).for_each(|server| site.start_server(server));
        site
    }

    fn start_server(&mut self, server: NodeId) {
        let identity = Identity::new(server_address(server), Incarnation(1 + server as u64));
        let founding = Founding {
            cluster: ClusterId::new(CLUSTER),
            secret: Secret("secret".into()),
        };
        let process = ServerProcess::new(self.config.clone(), identity.clone(), founding, self.now);
        self.relays
            .push(ServerRelay::new(&self.layout, self.config.times()));
        self.add(identity, Process::Server(Box::new(process)), Duration::ZERO);
        let deadline = self.now.after(Duration::from_secs(60));
        while !self.view(server).takes_calls {
            assert!(self.now < deadline, "{:?}", self.view(server));
            self.step();
            self.refresh_views();
        }
    }

    pub(super) fn add(&mut self, identity: Identity, process: Process, ahead: Duration) {
        let node = self.nodes.len();
        self.alive.insert(identity.address.clone(), node);
        self.nodes.push(Node {
            identity,
            process: Some(process),
            ahead,
            timers: Default::default(),
            dials: BTreeSet::new(),
            links: BTreeSet::new(),
            heartbeats: BeatPlan::default(),
            view: None,
        });
        self.soon(move |site| site.drain(node));
        // A watch begins with this.
        self.deliver(node, Input::StoreChanged(Change::Everything));
    }

    /// Ends a process as `kill -9` does.
    pub(super) fn kill(&mut self, node: NodeId) {
        self.nodes[node].process = None;
        let peer = self.nodes[node].identity.clone();
        self.alive.remove(&peer.address);
        for other in mem::take(&mut self.nodes[node].links) {
            self.nodes[other].links.remove(&node);
            self.deliver(other, Input::Link(LinkEvent::Down { peer: peer.clone() }));
            if self.nodes[other].dials.contains(&peer.address) {
                self.dial(other, peer.address.clone());
            }
        }
        self.close_routes(node);
    }

    pub(super) fn send_request(
        &mut self,
        server: NodeId,
        command: impl FnOnce(RequestId) -> Command,
    ) -> oneshot::Receiver<Answer> {
        self.sequence += 1;
        let request = RequestId(self.sequence);
        let (client, answer) = oneshot::channel();
        self.clients.insert(request, client);
        self.deliver(server, Input::Command(command(request)));
        answer
    }

    /// Counts what has this cause, from now on; with `Periodic`, everything.
    pub(super) fn measure(&mut self, cause: Cause) {
        self.cause = cause;
        self.measured = cause;
        self.counts = Counts::default();
        self.trace.clear();
        for timer in self.nodes.iter_mut().flat_map(|node| &mut node.timers) {
            timer.periodic = timer.due;
        }
    }

    /// Handles the waiting events; without any, one round of the store; without that, a tick.
    pub(super) fn step(&mut self) {
        if self.is_quiet() {
            self.tick();
        } else if self.events.is_empty() {
            let before = self.counts.operations;
            for (cause, operation) in mem::take(&mut self.round) {
                self.cause = cause;
                operation(self);
            }
            self.counts.round_trips += usize::from(self.counts.operations > before);
        }
        while let Some((cause, event)) = self.next_timeout().or_else(|| self.events.pop_front()) {
            self.cause = cause;
            event(self);
        }
        self.cause = self.measured;
    }

    pub(super) fn is_quiet(&self) -> bool {
        self.events.is_empty() && self.round.is_empty()
    }

    pub(super) fn view(&mut self, server: NodeId) -> Arc<ClusterView> {
        let Node { view, process, .. } = &mut self.nodes[server];
        let make = || Arc::new(process.as_ref().unwrap().view(self.now));
        Arc::clone(view.get_or_insert_with(make))
    }

    pub(super) fn refresh_views(&mut self) {
        let servers = self.nodes.iter_mut().take(SERVERS);
        for server in servers.filter(|server| server.process.is_some()) {
            server.view = None;
        }
    }

    pub(super) fn clock(&self, node: NodeId) -> Time {
        self.now.after(self.nodes[node].ahead)
    }

    pub(super) fn soon(&mut self, event: impl FnOnce(&mut Self) + Send + 'static) {
        self.events.push_back((self.cause, Box::new(event)));
    }

    pub(super) fn in_next_round(&mut self, event: impl FnOnce(&mut Self) + Send + 'static) {
        self.round.push((self.cause, Box::new(event)));
    }

    pub(super) fn deliver(&mut self, node: NodeId, input: Input) {
        self.soon(move |site| site.handle(node, input));
    }

    /// A timer belongs to the measurement if that has made it fire sooner.
    pub(super) fn arm(&mut self, node: NodeId, machine: Machine, due: Option<Time>) {
        let due = due.map(|due| due.before(self.nodes[node].ahead));
        let timer = &mut self.nodes[node].timers[machine as usize];
        if due == timer.due {
            return;
        }
        if let Some(old) = mem::replace(&mut timer.due, due) {
            self.timers.remove(&(old, node, machine));
        }
        if self.cause != self.measured {
            timer.periodic = due;
        }
        if let Some(due) = due {
            let is_sooner = timer.periodic.is_none_or(|periodic| due < periodic);
            let cause = if is_sooner {
                self.cause
            } else {
                Cause::Periodic
            };
            self.timers.insert((due, node, machine), cause);
            if !is_sooner {
                timer.periodic = Some(due);
            }
        }
    }

    fn next_timeout(&mut self) -> Option<Event> {
        let first = self.timers.first_entry();
        let first = first.filter(|first| first.key().0 <= self.now)?;
        let ((_, node, machine), cause) = first.remove_entry();
        self.nodes[node].timers[machine as usize].due = None;
        let ring = move |site: &mut Self| match machine {
            Machine::Process => site.handle(node, Input::Timeout),
            Machine::RelayOrRoute => site.step_relay_or_route(node),
        };
        Some((cause, Box::new(ring)))
    }

    fn tick(&mut self) {
        self.now = self.now.after(TICK);
        self.cause = Cause::Periodic;
        if self
            .now
            .before(TICK)
            .next(self.config.times().heartbeat_interval())
            == self.now
        {
            (0..self.relays.len()).for_each(|server| self.send_heartbeats(server));
        }
    }

    fn handle(&mut self, node: NodeId, input: Input) {
        if let Input::Message {
            from,
            message: Message::DriverHeard { .. },
        } = &input
        {
            self.with_route(node, |route, now| route.confirmed(now, &from.address));
        }
        let now = self.clock(node);
        if let Some(process) = &mut self.nodes[node].process {
            process.handle(now, input);
            self.drain(node);
        }
    }

    fn drain(&mut self, node: NodeId) {
        while let Some(output) = self.nodes[node]
            .process
            .as_mut()
            .and_then(Process::poll_output)
        {
            self.carry_out(node, output);
        }
        let due = self.nodes[node]
            .process
            .as_ref()
            .and_then(Process::poll_timeout);
        self.arm(node, Machine::Process, due);
    }

    fn carry_out(&mut self, node: NodeId, output: Output) {
        match output {
            Output::Send { to, message } => {
                if let Some(&to) = self.alive.get(&to.address) {
                    let from = self.nodes[node].identity.clone();
                    self.deliver(to, Input::Message { from, message });
                }
            }
            Output::Dial { addresses } => {
                self.with_route(node, |route, _| route.set_members(&addresses));
                let old = mem::replace(&mut self.nodes[node].dials, addresses.clone());
                for address in addresses.difference(&old) {
                    self.dial(node, address.clone());
                }
            }
            Output::Beat(plan) => self.nodes[node].heartbeats = *plan,
            Output::Commit {
                ticket,
                transaction,
            } => {
                self.request(node, Request::Commit(transaction), move |response| {
                    let outcome = response.into_commit();
                    Input::Committed { ticket, outcome }
                });
            }
            Output::Read { ticket, query } => {
                self.request(node, Request::Read(query), move |response| {
                    let outcome = response.into_read();
                    Input::Read { ticket, outcome }
                });
            }
            Output::Effect(effect) => self.begin(node, effect),
            Output::Answer { request, answer } => {
                let _ = self.clients.remove(&request).unwrap().send(answer);
            }
            Output::Event(ClusterEvent::OfficeReady { .. }) => {
                self.holder = Some(node);
                self.refresh_views();
            }
            Output::Stop(_) => self.kill(node),
            Output::Credentials(_) | Output::Event(_) => {}
        }
    }

    fn dial(&mut self, node: NodeId, address: Address) {
        let Some(&server) = self.alive.get(&address) else {
            return self.deliver(node, Input::Link(LinkEvent::Refused { address }));
        };
        for (here, there) in [(node, server), (server, node)] {
            if self.nodes[here].links.insert(there) {
                let peer = self.nodes[there].identity.clone();
                self.deliver(here, Input::Link(LinkEvent::Up { peer }));
            }
        }
    }

    fn send_heartbeats(&mut self, server: NodeId) {
        let plan = self.nodes[server].heartbeats.clone();
        let Some(mut heartbeat) = plan.beat.filter(|_| self.nodes[server].process.is_some()) else {
            return;
        };
        self.sequence += 1;
        heartbeat.sequence = self.sequence;
        for address in plan.targets.keys() {
            if let Some(&target) = self.alive.get(address) {
                self.deliver(target, Input::Beat(heartbeat.clone()));
            }
        }
    }
}
