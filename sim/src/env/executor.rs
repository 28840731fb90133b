//! What the environment needs from a backend.
//!
//! Every fault is implemented once, in `faults`, in terms of these operations. None of them has a
//! default, so a backend that lacks one does not compile.

use super::Env;
use super::clock::ClockChange;
use super::events::{BackendEvent, Event, Pid};
use super::lifecycle::ProcessSpec;
use crate::trace::observation::{Ended, NodeId, Sink};
use doyen_core::cluster::Watermark;
use doyen_core::identity::Address;
use doyen_core::input::{Input, RequestId};
use doyen_core::output::Output;
use doyen_core::process::ClusterView;
use doyen_core::records::silent_drivers::SilentDrivers;

/// How the paths between nodes have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PathChange {
    /// Some paths no longer carry packets.
    Partitioned,
    /// Some paths carry packets again.
    Repaired,
    /// The latency or loss of some paths has changed.
    Quality,
}

/// Runs the processes of an [`Env`], and the connections between them.
pub(crate) trait Executor: Sized {
    /// The backend's state for one node.
    type Runtime;
    /// The backend's own events, which share the environment's queue.
    type Event: BackendEvent;

    /// Creates the state for a new node.
    fn add_node(&mut self, name: &str, address: &Address) -> Self::Runtime;

    /// Handles one of the backend's own events.
    fn handle_event<S: Sink>(env: &mut Env<Self, S>, event: Self::Event);

    /// Starts a process.
    fn start<S: Sink>(env: &mut Env<Self, S>, id: NodeId, spec: ProcessSpec);

    /// Gives an input to a process that is alive and not paused.
    fn deliver<S: Sink>(env: &mut Env<Self, S>, id: NodeId, input: Input);

    /// Carries out an output that concerns only the process or its connections.
    fn carry_out<S: Sink>(env: &mut Env<Self, S>, id: NodeId, output: Output);

    /// Suspends a process (SIGSTOP).
    fn pause<S: Sink>(env: &mut Env<Self, S>, id: NodeId);

    /// Resumes a process (SIGCONT), and passes the events that arrived meanwhile to
    /// [`Env::replay_backlog`].
    fn resume<S: Sink>(env: &mut Env<Self, S>, pid: Pid, backlog: Vec<Event<Self::Event>>);

    /// Releases what a process held, after it was killed or has stopped.
    fn end<S: Sink>(env: &mut Env<Self, S>, id: NodeId, how: &Ended);

    /// Whether the backend answers this client request even if its process ends.
    fn answers_request(&self, request: RequestId) -> bool;

    /// The clock of a node was changed.
    fn clock_changed<S: Sink>(env: &mut Env<Self, S>, id: NodeId, change: ClockChange);

    /// [`Env::paths`] was changed.
    fn paths_changed<S: Sink>(env: &mut Env<Self, S>, change: PathChange);

    /// Delivers old messages from one node to another again.
    fn replay_messages<S: Sink>(env: &mut Env<Self, S>, from: NodeId, to: NodeId);

    /// A process's view of the cluster right now.
    fn view<S: Sink>(env: &Env<Self, S>, id: NodeId) -> Option<ClusterView>;

    /// The watermark of a running server.
    fn watermark<S: Sink>(env: &Env<Self, S>, id: NodeId) -> Option<Watermark>;

    /// The drivers that a running server lists as silent.
    fn silent_drivers<S: Sink>(env: &Env<Self, S>, id: NodeId) -> Option<SilentDrivers>;

    /// The view that the process's HTTP layer sees, which may lag behind.
    fn published_view<S: Sink>(env: &Env<Self, S>, id: NodeId) -> Option<ClusterView>;

    /// Whether the process's HTTP layer considers it ready.
    fn is_ready<S: Sink>(env: &mut Env<Self, S>, id: NodeId) -> bool;
}
