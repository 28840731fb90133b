//! One job server: a cluster node whose service is the gateway and the supervisor.

use super::agent::Agent;
use super::contacts::{Contacts, Heartbeat};
use super::gateway::Gateway;
use super::purpose::{GatewayOp, NodeHandle, Purpose};
use super::supervisor::Supervisor;
use crate::cluster::{Founding, Node, Pending, Service, Watermark};
use crate::config::ValidConfig;
use crate::identity::Identity;
use crate::input::{Command, Input};
use crate::load::Priority;
use crate::output::{Answer, Output};
use crate::records::silent_drivers::SilentDrivers;
use crate::store::transaction::{Change, CommitOutcome, ReadOutcome};
use crate::time::Time;
use crate::view::ClusterView;
use crate::wire::Message;

/// A job server.
#[derive(Clone, Debug)]
pub struct ServerProcess {
    pub(crate) node: Node<JobService>,
}

impl ServerProcess {
    /// A starting server.
    #[must_use]
    pub fn new(config: ValidConfig, identity: Identity, founding: Founding, now: Time) -> Self {
        let node = Node::new(config, identity, founding, JobService::default(), now);
        Self { node }
    }

    /// See [`Node::remember`].
    pub fn remember(&mut self, watermark: Watermark) {
        self.node.remember(watermark);
    }

    /// See [`Node::watermark`].
    #[must_use]
    pub const fn watermark(&self) -> &Watermark {
        self.node.watermark()
    }

    /// See [`Node::handle`].
    pub fn handle(&mut self, now: Time, input: Input) {
        self.node.handle(now, input);
    }

    /// See [`Node::poll_output`].
    pub fn poll_output(&mut self) -> Option<Output> {
        self.node.poll_output()
    }

    /// See [`Node::poll_timeout`].
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Time> {
        self.node.poll_timeout()
    }

    /// The list to store, if this server is the holder and has found a silent driver in its tenure.
    #[doc(hidden)]
    #[must_use]
    pub fn silent_drivers(&self) -> Option<&SilentDrivers> {
        self.node.service().supervisor.silent_drivers()
    }

    /// [`Node::view`], with the connected drivers after the servers.
    #[must_use]
    pub fn view(&self, now: Time) -> ClusterView {
        let mut view = self.node.view(now);
        view.members.extend(self.node.service().drivers.views());
        view
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct JobService {
    gateway: Gateway,
    supervisor: Supervisor,
    agent: Agent,
    pub(crate) drivers: Contacts,
}

impl JobService {
    fn message(&mut self, node: &mut NodeHandle<'_>, from: Identity, message: Message) -> bool {
        match message {
            Message::DriverBeat {
                sequence,
                context,
                context_name,
                owns,
                ..
            } => {
                if owns {
                    self.gateway.note_heartbeat(node, &context_name);
                }
                let driver = from.incarnation;
                let heartbeat = Heartbeat {
                    from,
                    sequence,
                    context,
                    context_name,
                    owns,
                };
                if self.drivers.heartbeat(node, heartbeat) {
                    let context = self.drivers.context_of(driver);
                    self.supervisor.drivers_changed(context);
                }
                true
            }
            Message::DriverSeen { driver } => {
                self.drivers.reported(node, &from, driver);
                true
            }
            Message::CallHint { call } => {
                self.supervisor.hinted(node, &call);
                false
            }
            Message::Placement(placement) if node.members().contains(&from) => {
                self.supervisor.responded(node, &from, &placement);
                self.agent.requested(node, from, *placement);
                false
            }
            // The other messages are for drivers or for the cluster layer.
            _ => false,
        }
    }

    fn command(&mut self, node: &mut NodeHandle<'_>, command: Command) {
        if let Command::KeepPools { pools } = command {
            return self.supervisor.set_pools(pools);
        }
        let is_new = !matches!(command, Command::Forget { .. });
        match command.request() {
            Some(request) if is_new && !node.is_member() => {
                let reason = "this server has not joined the cluster yet".to_owned();
                let answer = Answer::NotReady { reason };
                node.emit(Output::Answer { request, answer });
            }
            _ => self.gateway.accept(node, command, None),
        }
    }
}

impl Service for JobService {
    type Tag = Purpose;

    fn store_priority(tag: &Purpose) -> Priority {
        tag.priority()
    }

    fn acquired(&mut self, node: &mut NodeHandle<'_>) {
        self.supervisor.take_over(node);
    }

    fn released(&mut self) {
        self.supervisor.step_down();
    }

    fn committed(
        &mut self,
        node: &mut NodeHandle<'_>,
        pending: &Pending<Purpose>,
        outcome: &CommitOutcome,
    ) {
        match &pending.tag {
            Purpose::Gateway(op) => {
                let transaction = pending.transaction.as_ref();
                self.gateway
                    .committed(node, &self.drivers, op, transaction, outcome);
            }
            Purpose::Kill(request) => {
                let write = GatewayOp::Write(*request);
                self.gateway
                    .committed(node, &self.drivers, &write, None, outcome);
            }
            Purpose::SharedRead(_) => {}
            Purpose::Supervisor(op) => {
                self.supervisor.committed(node, op, pending, outcome);
                if matches!(outcome, CommitOutcome::Refused { operation: 0 }) {
                    // W1: the fence failed. Once a read confirms that, the tenure ends.
                    node.refresh();
                }
            }
        }
    }

    fn was_read(
        &mut self,
        node: &mut NodeHandle<'_>,
        pending: &Pending<Purpose>,
        outcome: &ReadOutcome,
    ) {
        match &pending.tag {
            Purpose::Gateway(op) => self
                .gateway
                .admission_was_read(node, *op.request(), outcome),
            Purpose::SharedRead(readers) => self.gateway.shared_was_read(node, readers, outcome),
            Purpose::Kill(request) => self.gateway.was_read(node, *request, outcome),
            Purpose::Supervisor(op) => self.supervisor.was_read(node, op, pending, outcome),
        }
    }

    fn changed(&mut self, node: &mut NodeHandle<'_>, change: &Change) {
        self.supervisor.changed(node, change);
        self.gateway.changed(node, change);
    }

    fn input(&mut self, node: &mut NodeHandle<'_>, input: Input) -> bool {
        match input {
            Input::Message { from, message } => return self.message(node, from, message),
            Input::Command(command) => self.command(node, command),
            Input::EffectReport(report) => {
                self.agent.reported(node, &report);
                self.supervisor.reported(node, &report);
            }
            _ => {}
        }
        false
    }

    fn disconnected(&mut self, peer: &Identity) {
        if self.drivers.disconnected(peer) {
            let context = self.drivers.context_of(peer.incarnation);
            self.supervisor.drivers_changed(context);
        }
    }

    fn resumed(&mut self, now: Time) {
        self.supervisor.restart_timers(now);
    }

    fn step(&mut self, node: &mut NodeHandle<'_>) {
        self.gateway.step(node);
        self.supervisor.step(node, &self.drivers);
    }

    fn deadline(&self) -> Option<Time> {
        let deadlines = [self.gateway.deadline(), self.supervisor.deadline()];
        deadlines.into_iter().flatten().min()
    }

    fn needs_step(&self) -> bool {
        self.supervisor.needs_step()
    }

    fn is_idle(&self) -> bool {
        self.gateway.len() == 0
    }

    fn stopping(&mut self, node: &mut NodeHandle<'_>) {
        self.gateway.refuse_all(
            node,
            "this server is leaving the cluster; retry on another server",
        );
    }
}
