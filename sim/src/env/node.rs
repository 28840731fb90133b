//! A node: the place where processes run one after another, and the state of the current one.

use super::callbacks::Sender;
use super::clock::Clock;
use super::events::{Event, Pid};
use super::executor::Executor;
use super::hosts::{AttemptId, HostId};
use super::load::AdmissionHost;
use super::outputs::CrashPoints;
use super::random::{Purpose, Random, Streams};
use super::relay::{RelayHost, RouteHost};
use super::store::Watch;
use super::tasks::Tasks;
use crate::trace::observation::NodeId;
use doyen_core::cluster::Watermark;
use doyen_core::config::ValidConfig;
use doyen_core::identity::{ClusterId, Identity, Role};
use doyen_core::jobs::driver::WatchFilter;
use doyen_core::output::Output;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Change;
use doyen_core::time::Time;
use std::collections::VecDeque;
use std::rc::Rc;

/// The random streams of a node.
#[derive(Debug)]
pub(crate) struct NodeRandom {
    pub(crate) identity: Random,
    pub(crate) host: Random,
    pub(crate) clock: Random,
    pub(crate) store: Random,
    pub(crate) launch: Random,
    pub(crate) engine: Random,
    pub(crate) client: Random,
}

impl NodeRandom {
    pub(super) fn new(streams: &Streams, id: NodeId) -> Self {
        let stream = |purpose| streams.stream(purpose, u64::from(id.0), 0);
        Self {
            identity: stream(Purpose::Identity),
            host: stream(Purpose::Host),
            clock: stream(Purpose::Clock),
            store: stream(Purpose::Store),
            launch: stream(Purpose::Launch),
            engine: stream(Purpose::Engine),
            client: stream(Purpose::Client),
        }
    }
}

/// A server's address, or one driver.
pub(crate) struct Node<X: Executor> {
    pub(crate) id: NodeId,
    /// `s1`, or `driver-of(c1)#2`.
    pub(crate) name: String,
    pub(crate) role: Role,
    pub(crate) config: ValidConfig,
    pub(crate) host: HostId,
    /// The launch attempt of a driver.
    pub(crate) attempt: Option<AttemptId>,
    /// The store changes that a driver watches; a server watches all.
    pub(crate) watch_filter: Option<WatchFilter>,
    /// The watermark in a server's data folder.
    pub(super) watermark: Watermark,
    pub(crate) random: NodeRandom,
    /// The backend's state.
    pub(crate) runtime: X::Runtime,
    /// The identity of the current or last process.
    pub(crate) identity: Rc<Identity>,
    pub(crate) pid: Pid,
    pub(crate) clock: Clock,
    /// When the last response of the store arrives.
    pub(crate) answers_arrive: Time,
    pub(crate) crash_points: CrashPoints,
    /// Those that count the operations of background tasks.
    pub(super) task_crash_points: CrashPoints,
    pub(crate) process: ProcessState<X::Event>,
}

/// The state that is reset with every new incarnation.
pub(crate) struct ProcessState<E> {
    /// Whether a process exists, paused or not.
    pub(crate) is_alive: bool,
    /// How many faults keep it paused.
    pub(crate) pauses: u32,
    pub(crate) paused_at: Time,
    /// Events that arrived while it was paused.
    pub(crate) backlog: Vec<Event<E>>,
    /// Outputs that are not carried out yet.
    pub(crate) outputs: VecDeque<Output>,
    /// Whether an [`Event::CarryOut`] is queued for them.
    pub(crate) is_carry_out_planned: bool,
    /// The cluster that it has credentials of.
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) watch: Watch,
    pub(crate) callbacks: Sender,
    /// Its other background tasks.
    pub(crate) tasks: Tasks,
    /// The admission of a server, in a run with a load.
    pub(crate) host: Option<Box<AdmissionHost>>,
    /// Of a server, once a driver has connected to it for the store.
    pub(crate) relay: Option<Box<RelayHost>>,
    /// Of a driver that reaches the store through servers.
    pub(crate) route: Option<Box<RouteHost>>,
    /// When the next step of either is planned.
    pub(crate) relay_step: Time,
    /// A millisecond, and the number of timer wake-ups in it.
    pub(crate) wakes: (u64, u32),
    /// Whether it was caught in a busy loop.
    pub(crate) spins: bool,
}

impl<E> Default for ProcessState<E> {
    fn default() -> Self {
        Self {
            is_alive: false,
            pauses: 0,
            paused_at: Time::ZERO,
            backlog: Vec::new(),
            outputs: VecDeque::new(),
            is_carry_out_planned: false,
            cluster: None,
            watch: Watch::new(Time::ZERO),
            callbacks: Sender::default(),
            tasks: Tasks::default(),
            host: None,
            relay: None,
            route: None,
            relay_step: Time::ZERO,
            wakes: (0, 0),
            spins: false,
        }
    }
}

impl<X: Executor> Node<X> {
    /// Whether a process exists here, paused or not.
    pub(crate) const fn is_alive(&self) -> bool {
        self.process.is_alive
    }

    /// Whether its process is paused by SIGSTOP, or its machine is suspended.
    pub(crate) const fn is_paused(&self) -> bool {
        self.process.pauses > 0
    }

    /// Whether it is a driver that reaches the store through servers.
    pub(crate) const fn is_relayed(&self) -> bool {
        self.process.route.is_some()
    }

    /// Keeps one of the backend's events until the paused process resumes.
    pub(crate) fn defer(&mut self, event: X::Event) {
        self.process.backlog.push(Event::Backend(event));
    }

    /// Whether its process watches this record.
    pub(crate) fn watches(&self, key: &Key) -> bool {
        let has = |filter: &WatchFilter| filter.has(&Change::Record(key.clone()));
        self.watch_filter.as_ref().is_none_or(has)
    }
}

/// All nodes, by id.
pub(crate) struct Nodes<X: Executor>(Vec<Node<X>>);

impl<X: Executor> Default for Nodes<X> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<X: Executor> Nodes<X> {
    pub(super) fn len(&self) -> u16 {
        u16::try_from(self.0.len()).unwrap_or(u16::MAX)
    }

    pub(super) fn push(&mut self, node: Node<X>) {
        self.0.push(node);
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = NodeId> + use<X> {
        (0..self.len()).map(NodeId)
    }

    pub(crate) fn iter(&self) -> std::slice::Iter<'_, Node<X>> {
        self.0.iter()
    }

    pub(crate) fn servers(&self) -> impl Iterator<Item = &Node<X>> {
        self.iter().filter(|node| node.role == Role::Server)
    }
}

impl<X: Executor> std::ops::Index<NodeId> for Nodes<X> {
    type Output = Node<X>;

    fn index(&self, id: NodeId) -> &Node<X> {
        &self.0[usize::from(id.0)]
    }
}

impl<X: Executor> std::ops::IndexMut<NodeId> for Nodes<X> {
    fn index_mut(&mut self, id: NodeId) -> &mut Node<X> {
        &mut self.0[usize::from(id.0)]
    }
}
