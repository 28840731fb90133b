//! Runs core's state machines as the runtime's host would. Outputs are carried out a little after
//! they were decided, so that a pause or a kill can fall in between.

use super::connection::{ACCEPTOR, ConnId, Conns, DIALLER, Lane, Link};
use super::dialler::Dialler;
use super::events::Event;
use super::heartbeats::Heartbeats;
use crate::env::Env;
use crate::env::clock::ClockChange;
use crate::env::events::{Event as EnvEvent, Pid};
use crate::env::executor::{Executor, PathChange};
use crate::env::lifecycle::ProcessSpec;
use crate::env::process::Process;
use crate::panics::caught;
use crate::schedule::model::{Fault, FaultKind, Schedule};
use crate::trace::observation::{Ended, NodeId, Observation, Sink};
use doyen_core::cluster::Watermark;
use doyen_core::identity::{Address, Identity};
use doyen_core::input::{Input, RequestId};
use doyen_core::output::{Output, StopReason};
use doyen_core::process::ClusterView;
use doyen_core::records::silent_drivers::SilentDrivers;
use doyen_core::time::Time;
use doyen_core::wire::Message;
use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::time::Duration;

/// A process in a busy loop is woken only this often.
const THROTTLE: Duration = Duration::from_millis(10);
/// The runtime publishes a new view at most this often (runtime/src/host/task.rs).
const VIEW_INTERVAL: Duration = Duration::from_millis(20);

/// An environment under the direct backend.
pub(super) type Simulation<S> = Env<EventLoop, S>;

/// The state of the direct backend that belongs to no single node.
pub(super) struct EventLoop {
    pub(super) conns: Conns,
    /// Whether the schedule has a `replay` fault.
    pub(super) records_messages: bool,
    /// Recent messages from one node to another, for that fault.
    pub(super) recorded: BTreeMap<(NodeId, NodeId), VecDeque<(Identity, Message)>>,
}

impl EventLoop {
    pub(super) fn new(schedule: &Schedule) -> Self {
        let replays = |fault: &Fault| matches!(fault.kind, FaultKind::Replay { .. });
        Self {
            conns: Conns::default(),
            records_messages: schedule.faults.iter().any(replays),
            recorded: BTreeMap::new(),
        }
    }
}

/// The model of the runtime around one process.
#[derive(Default)]
pub(super) struct Runtime {
    core: Option<Process>,
    /// The planned timer: when it is due, and when it fires.
    timer: Option<(Time, Time)>,
    /// The process has decided to stop, and takes no more input.
    is_stopping: bool,
    /// Whether it was ready when its view was last published.
    ready: Option<(Time, bool)>,
    /// Whether it knows the store's id. A new incarnation in the same process keeps it.
    pub(super) store_id: bool,
    pub(super) diallers: Vec<Dialler>,
    pub(super) links: Vec<Link>,
    pub(super) heartbeats: Heartbeats,
}

impl Executor for EventLoop {
    type Runtime = Runtime;
    type Event = Event;

    fn add_node(&mut self, _: &str, _: &Address) -> Runtime {
        Runtime::default()
    }

    fn handle_event<S: Sink>(env: &mut Env<Self, S>, event: Event) {
        match event {
            Event::Timer(pid) if env.is_living(pid) => env.timer_fires(pid),
            Event::Heartbeats(pid) if env.is_living(pid) => env.heartbeats(pid),
            Event::Timer(_) | Event::Heartbeats(_) => {}
            Event::DeferredTimer(pid) => env.wake(pid.node),
            Event::StoreId(pid) => env.ask_store_id(pid),
            Event::Packet(conn, end) => env.packet(conn, end),
            Event::Frame(conn, end, frame) => env.received(conn, end, *frame),
            Event::Closed(conn, end) => env.closed(conn, end),
            Event::AckTimeout(conn, end, since) => env.ack_timeout(conn, end, since),
            Event::Idle(conn, end) => env.idle(conn, end),
            Event::Dial(attempt) => env.dial(attempt),
            Event::Handshake(attempt, acceptor) => env.handshake(attempt, acceptor),
            Event::HandshakeDone(attempt, conn) => env.handshake_done(attempt, conn),
            Event::DialFailed(attempt, event) => env.dial_failed(attempt, event),
        }
    }

    fn start<S: Sink>(env: &mut Env<Self, S>, id: NodeId, spec: ProcessSpec) {
        let node = &mut env.nodes[id];
        node.runtime = Runtime {
            core: Some(spec.build(node.clock.read(env.now))),
            store_id: node.runtime.store_id || node.is_relayed(),
            heartbeats: Heartbeats::new(env.now),
            ..Runtime::default()
        };
        if !node.runtime.store_id {
            let at = env.now.after(node.random.store.micros(200, 1_000));
            env.queue.plan(at, Event::StoreId(node.pid));
        }
        env.drain(id);
    }

    fn deliver<S: Sink>(env: &mut Env<Self, S>, id: NodeId, input: Input) {
        env.handle(id, input);
    }

    fn carry_out<S: Sink>(env: &mut Env<Self, S>, id: NodeId, output: Output) {
        env.route_sees_output(id, &output);
        match output {
            Output::Send { to, message } => env.send(id, &to, message),
            Output::Dial { addresses } => env.set_dialled(id, Lane::Main, &addresses),
            Output::Beat(plan) => env.set_heartbeats(id, *plan),
            Output::Credentials(credentials) => {
                let cluster = credentials.map(|credentials| credentials.cluster);
                if env.nodes[id].process.cluster != cluster {
                    env.nodes[id].process.cluster = cluster;
                    env.reconnect_all(id);
                }
            }
            Output::Stop(StopReason::Reincarnate) => {
                env.stopped(id, StopReason::Reincarnate);
                env.start_incarnation(id);
            }
            Output::Stop(reason) => env.stopped(id, reason),
            other => unreachable!("the environment carries out {other:?}"),
        }
    }

    /// Nothing to do: every event for a paused process is deferred when it arrives.
    fn pause<S: Sink>(_: &mut Env<Self, S>, _: NodeId) {}

    fn resume<S: Sink>(env: &mut Env<Self, S>, pid: Pid, mut backlog: Vec<EnvEvent<Event>>) {
        match env.nodes[pid.node].random.host.below(3) {
            0 => backlog.sort_by_key(|event| priority(event, 0)),
            1 => backlog.sort_by_key(|event| priority(event, 5)),
            _ => {}
        }
        env.plan_heartbeats(pid.node);
        env.replay_backlog(pid, backlog);
        if env.is_living(pid) {
            env.set_timer(pid.node);
        }
    }

    fn end<S: Sink>(env: &mut Env<Self, S>, id: NodeId, how: &Ended) {
        let node = &mut env.nodes[id];
        node.runtime = Runtime {
            store_id: node.runtime.store_id && *how == Ended::Stopped(StopReason::Reincarnate),
            ..Runtime::default()
        };
        let pid = node.pid;
        for conn in (0..env.executor.conns.len()).map(ConnId) {
            for end in [DIALLER, ACCEPTOR] {
                if env.executor.conns[conn].ends[end].pid == pid {
                    env.close(conn, end);
                }
            }
        }
    }

    fn answers_request(&self, _: RequestId) -> bool {
        false
    }

    fn clock_changed<S: Sink>(env: &mut Env<Self, S>, id: NodeId, change: ClockChange) {
        // A timer that is planned already still fires, and finds that nothing is due.
        if change != ClockChange::Freeze(true) {
            env.nodes[id].runtime.timer = None;
            env.set_timer(id);
        }
    }

    fn paths_changed<S: Sink>(env: &mut Env<Self, S>, change: PathChange) {
        match change {
            PathChange::Partitioned => env.probe_partitioned(),
            PathChange::Repaired => env.retransmit_repaired(),
            // Each packet looks up the quality of its path.
            PathChange::Quality => {}
        }
    }

    fn replay_messages<S: Sink>(env: &mut Env<Self, S>, from: NodeId, to: NodeId) {
        env.replay_recorded(from, to);
    }

    fn view<S: Sink>(env: &Env<Self, S>, id: NodeId) -> Option<ClusterView> {
        env.view(id)
    }

    fn watermark<S: Sink>(env: &Env<Self, S>, id: NodeId) -> Option<Watermark> {
        env.nodes[id].runtime.core.as_ref()?.watermark()
    }

    fn silent_drivers<S: Sink>(env: &Env<Self, S>, id: NodeId) -> Option<SilentDrivers> {
        env.nodes[id].runtime.core.as_ref()?.silent_drivers()
    }

    fn published_view<S: Sink>(env: &Env<Self, S>, id: NodeId) -> Option<ClusterView> {
        env.view(id)
    }

    fn is_ready<S: Sink>(env: &mut Env<Self, S>, id: NodeId) -> bool {
        if let Some((at, ready)) = env.nodes[id].runtime.ready
            && env.now.since(at) < VIEW_INTERVAL
        {
            return ready;
        }
        let ready = env.view(id).is_some_and(|view| view.ready);
        env.nodes[id].runtime.ready = Some((env.now, ready));
        ready
    }
}

impl<S: Sink> Simulation<S> {
    pub(super) fn view(&self, id: NodeId) -> Option<ClusterView> {
        let node = &self.nodes[id];
        let core = node.runtime.core.as_ref()?;
        Some(core.view(node.clock.read(self.now)))
    }

    /// Gives one input to a process that is not paused.
    pub(super) fn handle(&mut self, id: NodeId, mut input: Input) {
        self.route_sees_input(id, &input);
        let node = &mut self.nodes[id];
        let (Some(core), false) = (&mut node.runtime.core, node.runtime.is_stopping) else {
            return;
        };
        let clock = node.clock.read(self.now);
        let observation = Observation::Input {
            node: id,
            clock,
            input: &input,
        };
        self.sink.seen(self.now, &observation);
        // An input is large: it is moved only once, when the process takes it.
        match caught(|| core.handle(clock, mem::replace(&mut input, Input::Timeout))) {
            Ok(()) => self.drain(id),
            Err(panic) => self.panicked(id, &panic.to_string()),
        }
    }

    /// Collects a process's outputs, and plans when they are carried out.
    fn drain(&mut self, id: NodeId) {
        let node = &mut self.nodes[id];
        let Some(core) = &mut node.runtime.core else {
            return;
        };
        while let Some(output) = core.poll_output() {
            let observation = Observation::Output {
                node: id,
                output: &output,
            };
            self.sink.seen(self.now, &observation);
            node.runtime.is_stopping |= matches!(output, Output::Stop(_));
            if !matches!(output, Output::Event(_)) {
                node.process.outputs.push_back(output);
            }
        }
        // Sometimes another thread delays it.
        self.plan_carry_out(id, |random| match random.host.below(64) {
            0 => random.host.micros(100, 2_000),
            _ => random.host.micros(5, 60),
        });
        self.set_timer(id);
    }

    /// Plans the timer that a process wants next, unless an earlier one is planned.
    fn set_timer(&mut self, id: NodeId) {
        let now = self.now;
        let node = &mut self.nodes[id];
        let due = node.runtime.core.as_ref().and_then(Process::poll_timeout);
        let Some(due) = due.and_then(|due| node.clock.when(due)) else {
            return;
        };
        let due = if node.process.spins {
            due.max(now.after(THROTTLE))
        } else {
            due.max(now)
        };
        if node
            .runtime
            .timer
            .is_some_and(|(planned, _)| planned <= due)
        {
            return;
        }
        // The runtime's timers count whole milliseconds, rounded up.
        let fires = due.after(node.random.host.micros(20, 1_100));
        node.runtime.timer = Some((due, fires));
        self.queue.plan(fires, Event::Timer(node.pid));
    }

    fn timer_fires(&mut self, pid: Pid) {
        let node = &mut self.nodes[pid.node];
        if node
            .runtime
            .timer
            .is_none_or(|(_, fires)| fires != self.now)
        {
            return;
        }
        node.runtime.timer = None;
        if node.is_paused() {
            node.defer(Event::DeferredTimer(pid));
        } else {
            self.wake(pid.node);
        }
    }

    fn wake(&mut self, id: NodeId) {
        let node = &self.nodes[id];
        let due = node.runtime.core.as_ref().and_then(Process::poll_timeout);
        if due.is_none_or(|due| due > node.clock.read(self.now)) {
            return self.set_timer(id);
        }
        self.count_wake(id);
        self.handle(id, Input::Timeout);
    }
}

/// The order in which the runtime takes waiting inputs: store responses, links and messages, store
/// changes, effect reports, the timer, requests (runtime/src/host/task.rs). The timer may also come
/// first, while the others are still being read from their sockets.
fn priority(event: &EnvEvent<Event>, timer: u8) -> u8 {
    match event {
        EnvEvent::Backend(Event::DeferredTimer(_)) => timer,
        EnvEvent::StoreAnswer(..) => 1,
        EnvEvent::Changes(..) | EnvEvent::Watch(_) | EnvEvent::Backend(Event::StoreId(_)) => 3,
        EnvEvent::Input(_, input) if matches!(**input, Input::EffectReport(_)) => 4,
        EnvEvent::Request(..) | EnvEvent::ClientRead(..) => 6,
        _ => 2,
    }
}
