//! How processes start, pause, resume and end.

use super::Env;
use super::clock::Clock;
use super::events::{Event, Pid};
use super::executor::Executor;
use super::node::ProcessState;
use super::paths::Side;
use super::process::{MakeMember, Process, ServerSpec};
use super::store::Watch;
use crate::trace::observation::{Ended, NodeId, Observation, Phase, Sink};
use doyen_core::cluster::{Founding, Watermark};
use doyen_core::config::ValidConfig;
use doyen_core::identity::{ClusterId, Identity, Incarnation};
use doyen_core::input::Command;
use doyen_core::jobs::driver::{DriverLaunch, DriverProcess};
use doyen_core::jobs::server::ServerProcess;
use doyen_core::output::{Answer, StopReason};
use doyen_core::process::Process as Doyen;
use doyen_core::records::cluster::Secret;
use doyen_core::time::Time;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long a service manager (systemd, monit) waits before a restart, in microseconds.
pub(crate) const RESTART_DELAY: (u64, u64) = (1_000_000, 1_500_000);
/// A process that wakes more often than this in one millisecond is in a busy loop.
const WAKES_PER_MILLI_MAX: u32 = 50;

/// The secret of every simulated cluster.
pub(crate) const SECRET: &str = "simulated";
/// The runtime's answer to waiting clients when its process stops.
const STOPPING: &str = "this process is stopping";

/// Everything that a process is created from.
#[derive(Clone, Debug)]
pub(crate) enum ProcessSpec {
    /// A job server, unless it has a user's service.
    Server(ServerSpec, Option<Arc<dyn MakeMember>>),
    Driver(ValidConfig, DriverLaunch),
}

impl ProcessSpec {
    /// A server. If it bootstraps a cluster, the cluster's id comes from `random`.
    pub(crate) fn server(
        config: ValidConfig,
        identity: Identity,
        random: u64,
        watermark: Watermark,
        service: Option<Arc<dyn MakeMember>>,
    ) -> Self {
        let founding = Founding {
            cluster: ClusterId::new(format!("{:08x}", random & 0xffff_ffff)),
            secret: Secret(SECRET.to_owned()),
        };
        let spec = ServerSpec {
            config,
            identity,
            founding,
            watermark,
        };
        Self::Server(spec, service)
    }

    pub(crate) const fn identity(&self) -> &Identity {
        match self {
            Self::Server(spec, _) => &spec.identity,
            Self::Driver(_, launch) => &launch.identity,
        }
    }

    /// Creates the process; `now` is the time on its own clock.
    pub(crate) fn build(self, now: Time) -> Process {
        match self {
            Self::Server(spec, Some(service)) => Process::Member(service.make(spec, now)),
            Self::Server(spec, None) => {
                let mut server = ServerProcess::new(spec.config, spec.identity, spec.founding, now);
                server.remember(spec.watermark);
                Process::Doyen(Doyen::Server(Box::new(server)))
            }
            Self::Driver(config, launch) => {
                let driver = DriverProcess::new(config, launch, now);
                Process::Doyen(Doyen::Driver(Box::new(driver)))
            }
        }
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// Called each second and when a server stops, so a killed one leaves an outdated watermark.
    pub(super) fn save_watermark(&mut self, id: NodeId) {
        if let Some(watermark) = X::watermark(self, id) {
            self.nodes[id].watermark = watermark;
        }
    }

    /// Starts the server of a node, unless it is running.
    pub(crate) fn start_server(&mut self, id: NodeId) {
        if self.nodes[id].is_alive() {
            return;
        }
        if self.paths.is_asleep(Side::of(id)) {
            let again = self.now.after(Duration::from_millis(100));
            return self.queue.push(again, Event::Start(id));
        }
        self.reset_clock(id);
        self.start_incarnation(id);
    }

    /// Gives a new process a clock of its own.
    pub(super) fn reset_clock(&mut self, id: NodeId) {
        let offset = self.nodes[id].random.clock.micros(0, 50_000);
        self.nodes[id].clock = Clock::new(self.now, Time::ZERO.after(offset));
    }

    /// Starts a new incarnation of a server.
    pub(crate) fn start_incarnation(&mut self, id: NodeId) {
        let node = &mut self.nodes[id];
        let address = node.identity.address.clone();
        let identity = Identity::new(address, Incarnation(node.random.identity.next()));
        let random = node.random.identity.next();
        let spec = ProcessSpec::server(
            node.config.clone(),
            identity,
            random,
            node.watermark.clone(),
            self.service.clone(),
        );
        self.start_process(id, spec);
    }

    pub(super) fn start_process(&mut self, id: NodeId, spec: ProcessSpec) {
        self.begin_incarnation(id, spec.identity().clone());
        if let ProcessSpec::Driver(_, launch) = &spec {
            self.start_route(id, launch);
        }
        X::start(self, id, spec);
    }

    /// Registers a new incarnation at a node.
    pub(crate) fn begin_incarnation(&mut self, id: NodeId, identity: Identity) {
        let now = self.now;
        let node = &mut self.nodes[id];
        node.pid.number = node.pid.number.wrapping_add(1);
        node.identity = Rc::new(identity);
        node.process = ProcessState {
            is_alive: true,
            watch: Watch::new(now),
            ..ProcessState::default()
        };
        self.pids.insert(node.identity.incarnation, node.pid);
        let observation = Observation::Began {
            node: id,
            name: &node.name,
            identity: &node.identity,
            role: node.role,
        };
        self.sink.seen(now, &observation);
        let delay = node.random.store.micros(300, 1_500);
        self.queue.push(now.after(delay), Event::Watch(node.pid));
        if node.attempt.is_none() {
            self.plan_tasks(self.nodes[id].pid);
            self.plan_guard(self.nodes[id].pid);
            self.plan_pools(id);
            self.plan_configured(self.nodes[id].pid);
            self.plan_search(self.nodes[id].pid);
        }
    }

    /// A server gives core its pools once it has resolved their templates.
    fn plan_pools(&mut self, id: NodeId) {
        let node = &mut self.nodes[id];
        let server = self.schedule.server(&node.name);
        if let Some(pool) = server.and_then(|server| server.pool()) {
            let at = self.now.after(node.random.host.micros(10_000, 1_000_000));
            let command = Box::new(Command::KeepPools { pools: vec![pool] });
            self.queue.push(at, Event::Request(node.pid, command));
        }
    }

    /// Whether this incarnation is the one that is alive at its node.
    pub(crate) fn is_living(&self, pid: Pid) -> bool {
        let node = &self.nodes[pid.node];
        node.is_alive() && node.pid == pid
    }

    /// `kill -9`: outputs that were not carried out yet are lost.
    pub(crate) fn kill(&mut self, id: NodeId) {
        if !self.nodes[id].is_alive() {
            return;
        }
        for output in &std::mem::take(&mut self.nodes[id].process.outputs) {
            self.observe(&Observation::Lost { node: id, output });
        }
        self.end_incarnation(id, &Ended::Killed);
    }

    /// A process has panicked.
    pub(crate) fn panicked(&mut self, id: NodeId, message: &str) {
        self.observe(&Observation::Panicked { node: id, message });
        self.kill(id);
        self.restart_later(id);
    }

    /// A process has stopped itself. After [`StopReason::Reincarnate`] the backend starts the next
    /// incarnation.
    pub(crate) fn stopped(&mut self, id: NodeId, reason: StopReason) {
        let (restarts, text) = match reason {
            StopReason::Reincarnate => (false, "this server begins a new life"),
            StopReason::LeftOut { .. } | StopReason::ClusterChanged { .. } => (true, STOPPING),
            // After the heal every server should run, also one that was still leaving.
            StopReason::Left => (self.phase == Phase::Converge, STOPPING),
            StopReason::DriverDone | StopReason::DriverFenced { .. } => (false, STOPPING),
        };
        let answer = Answer::NotReady {
            reason: text.to_owned(),
        };
        self.answer_all(id, Some(&answer));
        self.save_watermark(id);
        self.end_incarnation(id, &Ended::Stopped(reason));
        if restarts {
            self.restart_later(id);
        }
    }

    /// The service manager restarts a server.
    pub(super) fn restart_later(&mut self, id: NodeId) {
        if self.is_supervised && self.nodes[id].attempt.is_none() {
            let (min, max) = RESTART_DELAY;
            let delay = self.nodes[id].random.host.micros(min, max);
            self.queue.push(self.now.after(delay), Event::Start(id));
        }
    }

    fn end_incarnation(&mut self, id: NodeId, how: &Ended) {
        let process = &mut self.nodes[id].process;
        process.is_alive = false;
        process.pauses = 0;
        process.outputs.clear();
        process.backlog.clear();
        X::end(self, id, how);
        self.close_links(self.nodes[id].pid);
        let observation = Observation::Ended {
            node: id,
            identity: &self.nodes[id].identity,
            how,
        };
        self.sink.seen(self.now, &observation);
        self.answer_all(id, None);
        self.driver_ended(id);
        if self.nodes[id].attempt.is_none() && *how != Ended::Stopped(StopReason::Reincarnate) {
            self.server_exited(self.nodes[id].host);
        }
    }

    /// SIGSTOP, or the machine is suspended. Each pause needs its own [`Self::resume`].
    pub(crate) fn pause(&mut self, id: NodeId) {
        let process = &mut self.nodes[id].process;
        if !process.is_alive {
            return;
        }
        process.pauses = process.pauses.saturating_add(1);
        if process.pauses == 1 {
            process.paused_at = self.now;
            self.observe(&Observation::Paused {
                node: id,
                paused: true,
            });
            X::pause(self, id);
        }
    }

    /// SIGCONT, if the incarnation is still alive.
    pub(crate) fn resume(&mut self, pid: Pid) {
        let id = pid.node;
        if !self.is_living(pid) || !self.nodes[id].is_paused() {
            return;
        }
        self.nodes[id].process.pauses -= 1;
        if self.nodes[id].is_paused() {
            return;
        }
        self.observe(&Observation::Paused {
            node: id,
            paused: false,
        });
        self.plan_carry_out(id, |_| Duration::ZERO);
        let mut backlog = std::mem::take(&mut self.nodes[id].process.backlog);
        self.expire_store_calls(id, &mut backlog);
        X::resume(self, pid, backlog);
    }

    /// Handles the events that arrived during a pause. Those after a new pause wait again.
    pub(crate) fn replay_backlog(&mut self, pid: Pid, backlog: Vec<Event<X::Event>>) {
        let mut backlog = backlog.into_iter();
        while self.is_living(pid) && !self.nodes[pid.node].is_paused() {
            let Some(event) = backlog.next() else { return };
            self.handle_event(event);
        }
        if self.is_living(pid) {
            self.nodes[pid.node].process.backlog.extend(backlog);
        }
    }

    /// Counts a timer wake-up of a process, and reports a busy loop once.
    pub(crate) fn count_wake(&mut self, id: NodeId) {
        let millis = self.now.as_millis();
        let process = &mut self.nodes[id].process;
        process.wakes = match process.wakes {
            (at, count) if at == millis => (at, count.saturating_add(1)),
            _ => (millis, 1),
        };
        if process.wakes.1 > WAKES_PER_MILLI_MAX && !process.spins {
            process.spins = true;
            self.observe(&Observation::Spins { node: id });
        }
    }
}
