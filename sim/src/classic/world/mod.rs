//! The event loop of the baseline. It shares paths, topologies, clocks and random streams with
//! Doyen's [environment](crate::env), and restarts servers on the same terms.

mod contexts;
mod faults;
mod processes;
mod targets;

use super::Run;
use super::gossip::MemberId;
use super::log::{Entry, Log};
use super::settings::Settings;
use crate::availability::timeline::{Change, Timeline};
use crate::env::HarnessFault;
use crate::env::clock::Clock;
use crate::env::paths::Paths;
use crate::env::random::{Purpose, Random, Streams};
use crate::schedule::model::{At, Schedule};
use crate::schedule::settings::config_of;
use crate::trace::observation::NodeId;
use contexts::Operation;
use doyen_core::identity::Role;
use doyen_core::time::Time;
use faults::ActiveFault;
use processes::{Packet, Running};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

/// The servers that start before the first fault start this much earlier. Akka takes seconds to form
/// a cluster and Doyen milliseconds, and the first fault should meet a formed cluster in both.
const HEAD_START: Duration = Duration::from_secs(20);
/// How often a healed run is checked for being over.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// It is over after this many checks in a row at which nothing was left to happen.
const IDLE_CHECKS: u32 = 5;

#[derive(Debug)]
enum Event {
    Start(NodeId),
    Wake(NodeId),
    Arrive(Packet),
    /// Sends a packet again; the number of attempts so far.
    Retransmit(Packet, u32),
    Request(usize),
    /// Tries a context operation, up to this deadline.
    Operation(Operation, Time),
    FaultBegins(usize),
    FaultStep(usize, usize),
    FaultEnds(usize),
    Heal,
    /// The number of checks in a row at which the run was idle.
    IdleCheck(u32),
}

/// A server's address, or one driver.
struct Node {
    role: Role,
    /// The server on whose machine it runs.
    host: NodeId,
    settings: Settings,
    seeds: Vec<NodeId>,
    incarnations: u32,
    clock: Clock,
    running: Option<Running>,
}

pub(super) struct World<'a> {
    schedule: &'a Schedule,
    /// The schedule's time plus [`HEAD_START`].
    now: Time,
    /// Events by time, then by the order in which they were planned.
    queue: BTreeMap<(Time, u64), Event>,
    planned: u64,
    streams: Streams,
    /// For what faults and restarts leave to chance.
    random: Random,
    paths: Paths,
    /// The servers in the schedule's order, then the drivers.
    nodes: Vec<Node>,
    /// The metadata store, as far as it matters here: the last driver of each context.
    contexts: BTreeMap<String, NodeId>,
    /// The servers in the order in which they last started the singleton.
    singleton_hosts: Vec<NodeId>,
    faults: BTreeMap<usize, ActiveFault>,
    is_healed: bool,
    /// The links and store connections as the timeline has them.
    connectivity: Vec<Change>,
    timeline: Timeline,
    log: Log,
}

impl<'a> World<'a> {
    pub(super) fn new(schedule: &'a Schedule) -> Result<Self, HarnessFault> {
        let streams = Streams::new(schedule.seed, &schedule.seeds);
        let mut world = Self {
            schedule,
            now: Time::ZERO,
            queue: BTreeMap::new(),
            planned: 0,
            random: streams.stream(Purpose::Fault, 0, 0),
            paths: Paths::new(streams.clone()),
            streams,
            nodes: Vec::new(),
            contexts: BTreeMap::new(),
            singleton_hosts: Vec::new(),
            faults: BTreeMap::new(),
            is_healed: false,
            connectivity: Vec::new(),
            timeline: Timeline::new(schedule),
            log: Log::default(),
        };
        for (id, server) in world.servers().zip(&schedule.servers) {
            let config = config_of(schedule, Some(server))
                .map_err(|error| HarnessFault(format!("settings of `{}`: {error}", server.name)))?;
            let seeds = if server.seed_list.is_empty() {
                world.servers().collect()
            } else {
                let names = server.seed_list.iter();
                names.filter_map(|name| world.server_named(name)).collect()
            };
            let settings = Settings::of(config.get());
            world.add_node(server.name.clone(), Role::Server, id, settings, seeds);
        }
        world.connectivity = world.current_connectivity();
        world.plan_schedule();
        Ok(world)
    }

    /// Runs to the schedule's end, or until nothing more can happen.
    pub(super) fn run(mut self) -> Run {
        let end = world_time(self.schedule.phases.end);
        let mut events = 0;
        while let Some(((at, _), event)) = self.queue.pop_first()
            && at <= end
        {
            self.now = at;
            events += 1;
            self.handle(event);
        }
        Run {
            simulated: self.now.before(HEAD_START).since(Time::ZERO),
            timeline: self.timeline,
            log: self.log,
            events,
        }
    }

    fn plan_schedule(&mut self) {
        let schedule = self.schedule;
        for (id, server) in self.servers().zip(&schedule.servers) {
            let early = Time::ZERO.after(server.start.duration());
            if early < self.timeline.from {
                self.plan_at(early, Event::Start(id));
            } else {
                self.plan_at(world_time(server.start), Event::Start(id));
            }
        }
        for (index, request) in schedule.workload.iter().enumerate() {
            self.plan_at(world_time(request.at), Event::Request(index));
        }
        for (index, fault) in schedule.faults.iter().enumerate() {
            self.plan_at(world_time(fault.at), Event::FaultBegins(index));
            if let Some(until) = fault.until {
                self.plan_at(world_time(until), Event::FaultEnds(index));
            }
        }
        self.plan_at(world_time(schedule.phases.heal), Event::Heal);
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Start(id) => self.start(id),
            Event::Wake(id) => self.wake(id),
            Event::Arrive(packet) => self.arrive(packet),
            Event::Retransmit(packet, attempts) => self.retransmit(packet, attempts),
            Event::Request(index) => self.request(index),
            Event::Operation(operation, deadline) => self.operate(operation, deadline),
            Event::FaultBegins(index) => self.begin_fault(index),
            Event::FaultStep(index, step) => self.fault_step(index, step),
            Event::FaultEnds(index) => self.end_fault(index),
            Event::Heal => self.heal(),
            Event::IdleCheck(IDLE_CHECKS) => self.queue.clear(),
            Event::IdleCheck(checks) => {
                let checks = if self.is_idle() { checks + 1 } else { 0 };
                self.plan_after(IDLE_CHECK_INTERVAL, Event::IdleCheck(checks));
            }
        }
    }

    /// Ends every fault, and starts every server whose start time has passed.
    fn heal(&mut self) {
        self.is_healed = true;
        let schedule = self.schedule;
        (0..schedule.faults.len()).for_each(|index| self.end_fault(index));
        for (id, server) in self.servers().zip(&schedule.servers) {
            if server.start <= schedule.phases.heal {
                self.start(id);
            }
        }
        self.plan_after(IDLE_CHECK_INTERVAL, Event::IdleCheck(0));
    }

    /// Whether only heartbeats and gossip are left, in clusters whose members agree.
    fn is_idle(&self) -> bool {
        let is_routine = |event: &Event| matches!(event, Event::Wake(_) | Event::Arrive(_));
        let running = self.nodes.iter().filter_map(|node| node.running.as_ref());
        let mut processes = running.map(|running| &running.process);
        self.queue.values().all(is_routine)
            && processes.all(|process| {
                let agrees = |member: &MemberId| {
                    let other = self.process(member.node);
                    other.and_then(|other| other.view().compare(process.view()))
                        == Some(Ordering::Equal)
                };
                process.is_idle() && process.view().members.keys().all(agrees)
            })
    }

    fn add_node(
        &mut self,
        name: String,
        role: Role,
        host: NodeId,
        settings: Settings,
        seeds: Vec<NodeId>,
    ) {
        self.paths.add();
        self.log.names.push(name);
        self.nodes.push(Node {
            role,
            host,
            settings,
            seeds,
            incarnations: 0,
            clock: Clock::new(self.now, Time::ZERO),
            running: None,
        });
    }

    fn plan_at(&mut self, at: Time, event: Event) {
        self.planned += 1;
        self.queue.insert((at, self.planned), event);
    }

    fn plan_after(&mut self, delay: Duration, event: Event) {
        self.plan_at(self.now.after(delay), event);
    }

    fn record(&mut self, change: Change) {
        self.timeline.record(self.now.before(HEAD_START), change);
    }

    fn log(&mut self, entry: Entry) {
        let has_begun = self.now >= world_time(At(0));
        let at = has_begun.then(|| self.now.before(HEAD_START));
        self.log.entries.push((at, entry));
    }

    fn node_mut(&mut self, id: NodeId) -> &mut Node {
        &mut self.nodes[usize::from(id.0)]
    }

    fn node(&self, id: NodeId) -> &Node {
        &self.nodes[usize::from(id.0)]
    }

    fn node_ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (0..=u16::MAX).map(NodeId).take(self.nodes.len())
    }

    fn servers(&self) -> impl Iterator<Item = NodeId> + use<> {
        (0..=u16::MAX).map(NodeId).take(self.schedule.servers.len())
    }

    fn server_named(&self, name: &str) -> Option<NodeId> {
        let mut servers = self.servers().zip(&self.schedule.servers);
        servers.find_map(|(id, server)| (server.name == name).then_some(id))
    }
}

fn world_time(at: At) -> Time {
    Time::ZERO.after(HEAD_START + at.duration())
}
