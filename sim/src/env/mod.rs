//! The simulated environment: everything that surrounds the processes of a cluster. Both backends
//! run their processes in it, so a fault means the same in each.
//!
//! The environment runs no process and carries no packet. A backend does that, and implements the
//! trait in `executor.rs` for it.
//!
//! | module | holds |
//! | --- | --- |
//! | `executor` | what the environment needs from a backend |
//! | `events`, `phases` | the event queue, and the phases of a run |
//! | `node`, `lifecycle` | nodes, and how their processes start, pause, resume and end |
//! | `process` | the state machine of a process: Doyen's, or one with a user's service |
//! | `outputs` | carrying out what a process decided, and the crash points in between |
//! | `faults`, `targets`, `topology` | what each fault kind does, and to which nodes |
//! | [`paths`] | partitions, and slow or lossy links |
//! | [`store`] | the metadata store: latency, lost responses, watches, damage and its repair |
//! | [`hosts`], `launcher`, [`job_processes`], `leases` | machines, and the drivers and jobs on them |
//! | `relay` | drivers that reach the store through servers |
//! | `teardown` | the end of all processes on a host |
//! | `manager`, `objects` | the cluster manager with its workers, and the binary store |
//! | `tasks` | core's background tasks, which use those two; Livy's batches and sessions |
//! | `clients` | the requests and reads of the workload |
//! | `load` | clients that keep sending, and the admission of each server |
//! | `callbacks` | the task of each server that delivers callbacks, and their receivers |
//! | [`random`], [`clock`] | random streams, and the clock of each process |
//!
//! A new fault kind gets its behaviour in `Env::inject`, which matches every kind. If it needs a
//! new operation of `Executor`, no backend compiles without that.
//!
//! Latencies are plausible rather than measured, and jobs return only small results.

mod callbacks;
pub(crate) mod clients;
pub mod clock;
pub(crate) mod events;
pub(crate) mod executor;
mod faults;
pub mod hosts;
pub mod job_processes;
mod launcher;
mod leases;
pub(crate) mod lifecycle;
mod load;
mod manager;
pub(crate) mod node;
mod objects;
pub(crate) mod outputs;
pub mod paths;
pub(crate) mod phases;
pub(crate) mod process;
mod queries;
pub mod random;
mod relay;
pub mod store;
mod targets;
pub(crate) mod tasks;
mod teardown;
pub(crate) mod topology;

use crate::schedule::model::{LaunchFault, Schedule};
use crate::schedule::options::TypedSchedule;
use crate::schedule::settings::{address_of, config_of};
use crate::trace::observation::{NodeId, Observation, Phase, Sink};
use clients::Clients;
use doyen_core::cluster::Watermark;
use doyen_core::config::ValidConfig;
use doyen_core::identity::{Address, ClusterId, Identity, Incarnation, JobId, Role};
use doyen_core::records::layout::Layout;
use doyen_core::time::Time;
use events::{Pid, Queue};
use executor::Executor;
use faults::FaultState;
use hosts::{HostId, Hosts};
use load::LoadClients;
use manager::Manager;
use node::{Node, Nodes};
use objects::Objects;
use paths::Paths;
use process::{MakeMember, SERVICE};
use random::{Purpose, Random, Streams};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use store::capacity::StoreQueue;
use store::damage::Damage;
use store::distance::StoreDistance;
use store::{SimStore, StoreCall};

/// An error in the schedule or the simulator, not in the simulated system: exit code 3.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct HarnessFault(pub String);

/// The environment of one run.
pub(crate) struct Env<X: Executor, S> {
    pub(crate) executor: X,
    pub(crate) sink: S,
    pub(crate) now: Time,
    /// The number of events handled so far.
    pub(crate) events: u64,
    pub(crate) queue: Queue<X::Event>,
    pub(crate) nodes: Nodes<X>,
    /// The node and number of every incarnation so far.
    pub(crate) pids: BTreeMap<Incarnation, Pid>,
    pub(crate) paths: Paths,
    pub(crate) store: SimStore,
    pub(crate) clients: Clients,
    pub(crate) random_fault: Random,
    /// Whether a service manager restarts a server that exits with 75 or panics.
    pub(crate) is_supervised: bool,
    /// What servers run in place of the job server.
    pub(crate) service: Option<Arc<dyn MakeMember>>,
    schedule: Rc<TypedSchedule>,
    streams: Streams,
    random_ids: Random,
    /// Commits waiting in the socket buffers of processes that cannot reach the store.
    unsent: Vec<StoreCall>,
    /// Only if the schedule gives the store a capacity.
    store_queue: Option<StoreQueue>,
    store_distance: StoreDistance,
    damage: Damage,
    load: LoadClients,
    links: relay::Links,
    hosts: Hosts,
    /// Only if the schedule uses it.
    manager: Option<Manager>,
    /// The binary store; only if the schedule uses it.
    objects: Option<Objects>,
    /// Only if the schedule uses Livy's API.
    livy: Option<tasks::LivyClients>,
    /// What each job that is an SQL query does.
    queries: BTreeMap<JobId, queries::QueryPlan>,
    /// Whether any submission has a callback.
    has_callbacks: bool,
    /// How many more requests the receiver of each job's callback answers with an error.
    receivers: BTreeMap<JobId, u32>,
    /// Active launch faults: the fault's index, the server, and what goes wrong.
    launch_faults: Vec<(usize, NodeId, LaunchFault)>,
    /// Cache: the key layout of the last client read.
    layout: Option<(ClusterId, Layout)>,
    /// The state of each fault of the schedule.
    active: Vec<FaultState>,
    phase: Phase,
    /// Consecutive snapshots at which the cluster had converged.
    settled: u32,
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// The environment of a schedule, at time zero.
    ///
    /// # Errors
    /// A setting is unknown or invalid, two servers have the same name, or the service is missing.
    pub(crate) fn new(
        schedule: &Schedule,
        service: Option<Arc<dyn MakeMember>>,
        executor: X,
        sink: S,
    ) -> Result<Self, HarnessFault> {
        if let (Some(name), None) = (schedule.rest.get(SERVICE), &service) {
            return Err(HarnessFault(format!(
                "this schedule is for the service {name}, and doyen-sim contains only the job server: \
                 pass the file to `Simulation::replay` in a test of that service, or remove the key \
                 `{SERVICE}` to run its faults on the job server"
            )));
        }
        let mut env = Self::empty(schedule, executor, sink);
        env.service = service;
        for server in &schedule.servers {
            let config = config_of(schedule, Some(server));
            let config = config.map_err(|error| match error.name() {
                Some(name) => HarnessFault(format!("setting `{name}`: {error}")),
                None => HarnessFault(format!("settings of `{}`: {error}", server.name)),
            })?;
            let id = env.add_server(&server.name, address_of(&server.name), config)?;
            if let Some(container) = env.schedule.server_options[usize::from(id.0)].container() {
                env.hosts.make_container(env.nodes[id].host, container);
            }
        }
        if env.schedule.uses_manager() {
            let random = env.streams.stream(Purpose::Launch, u64::MAX, 0);
            env.manager = Some(Manager::new(&mut env.hosts, random));
        }
        env.plan();
        Ok(env)
    }

    /// An environment with the schedule's seeds and store, but no nodes and no planned events.
    pub(crate) fn empty(schedule: &Schedule, executor: X, sink: S) -> Self {
        let typed = Rc::new(TypedSchedule::new(schedule));
        let streams = Streams::new(schedule.seed, &schedule.seeds);
        Self {
            executor,
            sink,
            now: Time::ZERO,
            events: 0,
            queue: Queue::default(),
            nodes: Nodes::default(),
            pids: BTreeMap::new(),
            paths: Paths::new(streams.clone()),
            store: SimStore::new(schedule.store),
            clients: Clients::default(),
            random_fault: streams.stream(Purpose::Fault, 0, 0),
            is_supervised: true,
            service: None,
            schedule: typed.clone(),
            random_ids: streams.stream(Purpose::Identity, u64::MAX, 0),
            store_queue: schedule.capacity().map(StoreQueue::new),
            store_distance: StoreDistance::new(schedule),
            load: LoadClients::new(
                schedule.loads(),
                streams.stream(Purpose::Client, u64::MAX, 0),
            ),
            streams,
            unsent: Vec::new(),
            damage: Damage::default(),
            links: relay::Links::default(),
            hosts: Hosts::default(),
            manager: None,
            objects: typed.uses_objects().then(Objects::default),
            livy: schedule
                .workload
                .iter()
                .any(|ask| ask.what.is_of_livy())
                .then(Default::default),
            has_callbacks: typed.has_callbacks(),
            receivers: BTreeMap::new(),
            queries: BTreeMap::new(),
            launch_faults: Vec::new(),
            layout: None,
            active: Vec::new(),
            phase: Phase::WarmUp,
            settled: 0,
        }
    }

    /// Adds a server on a machine of its own, without starting it.
    pub(crate) fn add_server(
        &mut self,
        name: &str,
        address: Address,
        config: ValidConfig,
    ) -> Result<NodeId, HarnessFault> {
        if self.named(name).is_some() {
            return Err(HarnessFault(format!("two servers are named `{name}`")));
        }
        let host = self.hosts.add(&format!("host-of-{name}"));
        let identity = Identity::new(address, Incarnation(0));
        Ok(self.add_node(name.to_owned(), Role::Server, config, host, identity))
    }

    fn add_node(
        &mut self,
        name: String,
        role: Role,
        config: ValidConfig,
        host: HostId,
        identity: Identity,
    ) -> NodeId {
        let runtime = self.executor.add_node(&name, &identity.address);
        let id = NodeId(self.nodes.len());
        self.paths.add();
        self.nodes.push(Node {
            id,
            name,
            role,
            config,
            host,
            attempt: None,
            watch_filter: None,
            watermark: Watermark::default(),
            random: node::NodeRandom::new(&self.streams, id),
            runtime,
            identity: Rc::new(identity),
            pid: Pid {
                node: id,
                number: 0,
            },
            clock: clock::Clock::new(self.now, Time::ZERO),
            answers_arrive: Time::ZERO,
            crash_points: outputs::CrashPoints::default(),
            task_crash_points: outputs::CrashPoints::default(),
            process: node::ProcessState::default(),
        });
        id
    }

    /// The server that listens at an address.
    pub(crate) fn server_at(&self, address: &Address) -> Option<NodeId> {
        let mut servers = self.nodes.servers();
        let found = servers.find(|node| node.identity.address == *address);
        found.map(|node| node.id)
    }

    /// Reports an observation to the sink.
    pub(crate) fn observe(&mut self, observation: &Observation<'_>) {
        self.sink.seen(self.now, observation);
    }
}
