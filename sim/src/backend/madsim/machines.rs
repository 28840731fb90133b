//! What the environment does to madsim's machines and the processes on them.

use super::adapters::{Mailbox, Note, Port, Shared};
use super::pending::{Pending, Why};
use super::recording::Recording;
use crate::env::Env;
use crate::env::clock::ClockChange;
use crate::env::events::{Event, Pid};
use crate::env::executor::{Executor, PathChange};
use crate::env::lifecycle::ProcessSpec;
use crate::env::paths::{Path, Quality, Side};
use crate::env::process::Process;
use crate::env::store::TIMED_OUT;
use crate::trace::observation::{Ended, NodeId, Observation, Sink};
use doyen_core::cluster::Watermark;
use doyen_core::identity::{Address, Identity};
use doyen_core::input::{Command, EffectReport, Input, RequestId, Ticket};
use doyen_core::jobs::relay::Route;
use doyen_core::output::{Answer, Output, StopReason};
use doyen_core::process::ClusterView;
use doyen_core::records::silent_drivers::SilentDrivers;
use doyen_core::store::transaction::{Change, CommitOutcome, ReadOutcome};
use doyen_core::time::Time;
use doyen_runtime::host::{HostHandle, HostParts, start};
use doyen_runtime::simulated::{self, Passage};
use madsim::runtime::Handle;
use madsim::task::JoinHandle;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use tokio::sync::{mpsc, oneshot};

/// An environment under the madsim backend.
pub(super) type Simulation<S> = Env<Machines, S>;

/// The state of the madsim backend that belongs to no single node.
pub(super) struct Machines {
    pub(super) mailbox: Arc<Mailbox>,
    /// The tasks that wait for the runtime's answer to a client.
    pub(super) requests: BTreeMap<RequestId, JoinHandle<()>>,
    pub(super) recording: Option<Recording>,
}

/// The machine of a node.
pub(super) struct Machine {
    id: madsim::task::NodeId,
    pub(super) process: Option<Running>,
}

/// The main task's side of a running process.
pub(super) struct Running {
    pub(super) port: Port,
    /// `None` until the runtime has started.
    pub(super) handle: Option<HostHandle>,
    /// Commands that came before that.
    pub(super) early_commands: Vec<Command>,
    pub(super) commits: BTreeMap<Ticket, oneshot::Sender<CommitOutcome>>,
    pub(super) reads: BTreeMap<Ticket, oneshot::Sender<ReadOutcome>>,
    pub(super) watchers: Vec<mpsc::UnboundedSender<Change>>,
    reports: mpsc::UnboundedSender<EffectReport>,
    pub(super) pending: Pending,
}

impl Executor for Machines {
    type Runtime = Machine;
    type Event = Infallible;

    fn add_node(&mut self, name: &str, address: &Address) -> Machine {
        let id = Handle::current().create_node().name(name).build().id();
        self.mailbox.net.add_host(id, address.host());
        Machine { id, process: None }
    }

    fn handle_event<S: Sink>(_: &mut Env<Self, S>, event: Infallible) {
        match event {}
    }

    fn start<S: Sink>(env: &mut Env<Self, S>, id: NodeId, spec: ProcessSpec) {
        let port = env.connect(id);
        env.set_paths();
        let node = &env.nodes[id];
        let machine = node.runtime.id;
        let config = node.config.clone();
        // A new process has a true clock, as in the environment.
        port.mailbox.net.drift(machine, 0);
        port.mailbox.net.freeze(machine, false);
        let maker = port.clone();
        let mut first = Some(spec);
        let service = env.service.clone();
        let make = move |identity: Identity, now: Time| {
            let random = identity.incarnation.0;
            let mut shared = maker.shared();
            let watermark = shared
                .core
                .as_ref()
                .and_then(Process::watermark)
                .unwrap_or_default();
            let next = || {
                ProcessSpec::server(config.clone(), identity, random, watermark, service.clone())
            };
            let spec = first.take().unwrap_or_else(next);
            shared.core = Some(spec.clone().build(now));
            shared.clock_start = maker
                .mailbox
                .net
                .clock(machine)
                .saturating_sub(now.as_nanos());
            maker.post(Note::Created(Box::new(spec), now));
            maker.clone()
        };
        let parts = HostParts {
            make: Box::new(make),
            address: node.identity.address.clone(),
            incarnation: Some(node.identity.incarnation),
            role: node.role,
            cluster_name: "simulated".to_owned(),
            metadata: Arc::new(port.clone()),
            launcher: Arc::new(port.clone()),
            store_call: match node.is_relayed() {
                true => Route::timeout(node.config.times()),
                false => node.config.times().store_timeout(),
            },
        };
        // After a kill, a madsim node runs no task until it is restarted.
        Handle::current().restart(machine);
        let machine = Handle::current().get_node(machine);
        machine.expect("nodes are never removed").spawn(async move {
            match start(parts).await {
                Ok((handle, stopped)) => {
                    port.post(Note::Started(handle));
                    if let Ok(reason) = stopped.await {
                        port.post(Note::Stopped(reason));
                    }
                }
                Err(error) => port.post(Note::Panicked(format!("cannot start: {error}"))),
            }
        });
    }

    fn deliver<S: Sink>(env: &mut Env<Self, S>, id: NodeId, input: Input) {
        let is_relayed = env.nodes[id].is_relayed();
        let Some(process) = &mut env.nodes[id].runtime.process else {
            return;
        };
        // A receiver is gone when its call has timed out. The environment's own timeouts are not
        // passed on, so that those of the runtime are tested.
        match input {
            Input::Committed { ticket, outcome } => {
                let caller = process.commits.remove(&ticket);
                let late = outcome == CommitOutcome::Unknown && !is_relayed;
                if let (Some(caller), false) = (caller, late) {
                    let _ = caller.send(outcome);
                }
            }
            Input::Read { ticket, outcome } => {
                let late =
                    matches!(&outcome, ReadOutcome::Failed { reason } if reason == TIMED_OUT);
                if let (Some(caller), false) = (process.reads.remove(&ticket), late) {
                    let _ = caller.send(outcome);
                }
            }
            Input::StoreChanged(change) => {
                let watchers = &mut process.watchers;
                watchers.retain(|watcher| watcher.send(change.clone()).is_ok());
            }
            Input::EffectReport(report) => drop(process.reports.send(report)),
            Input::Command(command) => match &process.handle {
                Some(handle) => env.executor.command(&process.port, handle, command),
                None => process.early_commands.push(command),
            },
            other => unreachable!("only the runtime gives a process {other:?}"),
        }
    }

    /// Nothing to do: the runtime has carried these outputs out already. So a crash point can kill
    /// a process before it sends a message, but cannot delay the message.
    fn carry_out<S: Sink>(_: &mut Env<Self, S>, _: NodeId, _: Output) {}

    fn pause<S: Sink>(env: &mut Env<Self, S>, id: NodeId) {
        let machine = &mut env.nodes[id].runtime;
        Handle::current().pause(machine.id);
        if let Some(process) = &mut machine.process {
            process.pending.pause(env.now.as_nanos());
        }
    }

    fn resume<S: Sink>(env: &mut Env<Self, S>, pid: Pid, backlog: Vec<Event<Infallible>>) {
        let machine = &mut env.nodes[pid.node].runtime;
        Handle::current().resume(machine.id);
        if let Some(process) = &mut machine.process {
            process.pending.resume(env.now.as_nanos());
        }
        env.replay_backlog(pid, backlog);
    }

    fn end<S: Sink>(env: &mut Env<Self, S>, id: NodeId, how: &Ended) {
        for output in &env.release(id, how) {
            env.observe(&Observation::Lost { node: id, output });
        }
    }

    fn answers_request(&self, request: RequestId) -> bool {
        self.requests.contains_key(&request)
    }

    fn clock_changed<S: Sink>(env: &mut Env<Self, S>, id: NodeId, change: ClockChange) {
        let net = &env.executor.mailbox.net;
        let machine = env.nodes[id].runtime.id;
        match change {
            ClockChange::Drift(ppm) => net.drift(machine, ppm),
            ClockChange::Step(by) => net.step(machine, by),
            ClockChange::Freeze(frozen) => net.freeze(machine, frozen),
        }
    }

    fn paths_changed<S: Sink>(env: &mut Env<Self, S>, _: PathChange) {
        env.set_paths();
    }

    /// Cannot happen here: the real handshake and TCP deliver nothing of a closed connection.
    fn replay_messages<S: Sink>(_: &mut Env<Self, S>, _: NodeId, _: NodeId) {}

    fn view<S: Sink>(env: &Env<Self, S>, id: NodeId) -> Option<ClusterView> {
        let machine = &env.nodes[id].runtime;
        let shared = machine.process.as_ref()?.port.shared();
        let reading = env.executor.mailbox.net.clock(machine.id);
        let now = Time::from_nanos(reading.saturating_sub(shared.clock_start));
        Some(shared.core.as_ref()?.view(now))
    }

    fn watermark<S: Sink>(env: &Env<Self, S>, id: NodeId) -> Option<Watermark> {
        let shared = env.nodes[id].runtime.process.as_ref()?.port.shared();
        shared.core.as_ref()?.watermark()
    }

    fn silent_drivers<S: Sink>(env: &Env<Self, S>, id: NodeId) -> Option<SilentDrivers> {
        let shared = env.nodes[id].runtime.process.as_ref()?.port.shared();
        shared.core.as_ref()?.silent_drivers()
    }

    fn published_view<S: Sink>(env: &Env<Self, S>, id: NodeId) -> Option<ClusterView> {
        let handle = env.nodes[id].runtime.process.as_ref()?.handle.as_ref()?;
        Some(ClusterView::clone(&handle.view()))
    }

    fn is_ready<S: Sink>(env: &mut Env<Self, S>, id: NodeId) -> bool {
        Self::published_view(env, id).is_some_and(|view| view.ready)
    }
}

impl Machines {
    /// Gives a command to a runtime, as its HTTP layer or signal handler would.
    fn command(&mut self, port: &Port, handle: &HostHandle, command: Command) {
        let (pin, command) = match command {
            Command::Pinned { context, command } => (Some(context), *command),
            command => (None, command),
        };
        let (account, command) = match command {
            Command::Charged { account, command } => (Some(*account), *command),
            command => (None, command),
        };
        let request = match &command {
            Command::Pinned { .. } | Command::Charged { .. } => {
                unreachable!("a command has one pin and one account")
            }
            Command::Leave => return handle.leave(),
            Command::KeepPools { pools } => {
                let handle = handle.clone();
                let pools = pools.clone();
                madsim::task::spawn(async move { handle.keep_pools(pools).await });
                return;
            }
            Command::Forget { request } => {
                // The runtime notices that nobody waits any more.
                return self
                    .requests
                    .remove(request)
                    .iter()
                    .for_each(JoinHandle::abort);
            }
            Command::Call { request, .. }
            | Command::Submit { request, .. }
            | Command::KillJobAs { request, .. }
            | Command::KillJob { request, .. } => *request,
        };
        let port = port.clone();
        let handle = handle.clone();
        let task = madsim::task::spawn(async move {
            let own = RequestId(handle.next_request());
            port.shared().requests.insert(own, request);
            let answer = match (command, account) {
                (Command::Call { call, .. }, Some(to)) => handle.call_charged(*call, to).await,
                (Command::Call { call, .. }, None) => handle.call_pinned(*call, pin).await,
                (Command::Submit { job, .. }, Some(to)) => {
                    handle.submit_charged(*job, pin, to).await
                }
                (Command::Submit { job, .. }, None) => handle.submit_pinned(*job, pin).await,
                (Command::KillJob { job, .. }, _) => handle.kill(job).await,
                (Command::KillJobAs { job, user, .. }, _) => handle.kill_as(job, user).await,
                _ => unreachable!("the others have no answer"),
            };
            // A handle says `NotReady` for a process that is gone; a real client sees a reset.
            let is_reset = port.shared().is_killed && matches!(answer, Answer::NotReady { .. });
            port.post(Note::Answer(request, (!is_reset).then(|| Box::new(answer))));
        });
        self.requests.insert(request, task);
    }
}

impl<S: Sink> Simulation<S> {
    /// Connects a new process at a node to the environment.
    pub(super) fn connect(&mut self, id: NodeId) -> Port {
        let (reports, receiver) = mpsc::unbounded_channel();
        let shared = Shared {
            reports: Some(receiver),
            ..Shared::default()
        };
        let port = Port {
            node: id,
            mailbox: self.executor.mailbox.clone(),
            shared: Arc::new(Mutex::new(shared)),
        };
        self.nodes[id].runtime.process = Some(Running {
            port: port.clone(),
            handle: None,
            early_commands: Vec::new(),
            commits: BTreeMap::new(),
            reads: BTreeMap::new(),
            watchers: Vec::new(),
            reports,
            pending: Pending::default(),
        });
        port
    }

    /// Ends an incarnation, and returns the outputs that its runtime never began.
    pub(super) fn release(&mut self, id: NodeId, how: &Ended) -> Vec<Output> {
        let machine = &mut self.nodes[id].runtime;
        let Some(process) = &mut machine.process else {
            return Vec::new();
        };
        let unbegun = process.pending.close(self.now.as_nanos());
        if let Some(recording) = &mut self.executor.recording {
            for (output, why) in &unbegun {
                match why {
                    Why::Lost => recording.lost(id, output),
                    Why::Forgotten => recording.forgotten(id, output),
                }
            }
            recording.ended(id);
        }
        // A new incarnation runs in the same process.
        if *how != Ended::Stopped(StopReason::Reincarnate) {
            process.port.shared().is_killed = *how == Ended::Killed;
            self.executor.mailbox.net.process_ended(machine.id);
            Handle::current().kill(machine.id);
            machine.process = None;
        }
        unbegun.into_iter().map(|(output, _)| output).collect()
    }

    /// Copies the environment's paths to the simulated kernels.
    fn set_paths(&self) {
        for from in self.nodes.iter() {
            for to in self.nodes.iter().filter(|to| to.id != from.id) {
                let path = self.kernel_path(Side::of(from.id), Side::of(to.id));
                let from = from.identity.address.host();
                let to = to.identity.address.host();
                self.executor.mailbox.net.path(from, to, |old| *old = path);
            }
        }
    }

    fn kernel_path(&self, from: Side, to: Side) -> simulated::Path {
        let passage = match self.paths.path(from, to) {
            Path::Open => Passage::Open,
            Path::Drops => Passage::Cut,
            Path::Refuses => Passage::Reject,
        };
        let mut path = simulated::Path {
            passage,
            ..simulated::Path::default()
        };
        for quality in self.paths.qualities(from, to) {
            // TCP hides duplicates and reordering, and these kernels lose packets singly.
            let Quality {
                latency,
                jitter,
                loss,
                burst: _,
                duplicate: _,
                reorder: _,
            } = quality;
            path.shortest = path.shortest.saturating_add(latency);
            path.longest = path.longest.saturating_add(latency).saturating_add(jitter);
            path.lost_per_mille = path.lost_per_mille.max(loss);
        }
        path
    }
}
