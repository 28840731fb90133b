//! The state machine inside a simulated process: Doyen's own, or a member with a user's service.

use doyen_core::cluster::{Founding, Watermark};
use doyen_core::config::ValidConfig;
use doyen_core::identity::Identity;
use doyen_core::input::Input;
use doyen_core::output::Output;
use doyen_core::process::{ClusterView, Process as Doyen};
use doyen_core::records::silent_drivers::SilentDrivers;
use doyen_core::time::Time;
use std::fmt::Debug;
use std::sync::Arc;

/// The name of your own service, which runs in place of the job server. Only `Simulation::replay`
/// can run such a schedule.
pub(crate) const SERVICE: &str = "service";

/// The arguments of a starting server.
#[derive(Clone, Debug)]
pub(crate) struct ServerSpec {
    pub(crate) config: ValidConfig,
    pub(crate) identity: Identity,
    pub(crate) founding: Founding,
    pub(crate) watermark: Watermark,
}

/// Creates the members of a run with a user's service.
pub(crate) trait MakeMember: Debug + Send + Sync {
    fn make(self: Arc<Self>, spec: ServerSpec, now: Time) -> Box<dyn Member>;
}

/// A [`Node`](doyen_core::cluster::Node) with any service.
pub(crate) trait Member: Send {
    fn handle(&mut self, now: Time, input: Input);
    fn poll_output(&mut self) -> Option<Output>;
    fn poll_timeout(&self) -> Option<Time>;
    fn view(&self, now: Time) -> ClusterView;
    fn watermark(&self) -> &Watermark;
}

pub(crate) enum Process {
    Doyen(Doyen),
    Member(Box<dyn Member>),
}

impl Process {
    #[inline]
    pub(crate) fn handle(&mut self, now: Time, input: Input) {
        match self {
            Self::Doyen(process) => process.handle(now, input),
            Self::Member(member) => member.handle(now, input),
        }
    }

    #[inline]
    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        match self {
            Self::Doyen(process) => process.poll_output(),
            Self::Member(member) => member.poll_output(),
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        match self {
            Self::Doyen(process) => process.poll_timeout(),
            Self::Member(member) => member.poll_timeout(),
        }
    }

    pub(crate) fn view(&self, now: Time) -> ClusterView {
        match self {
            Self::Doyen(process) => process.view(now),
            Self::Member(member) => member.view(now),
        }
    }

    pub(crate) fn watermark(&self) -> Option<Watermark> {
        match self {
            Self::Doyen(Doyen::Server(server)) => Some(server.watermark().clone()),
            Self::Doyen(Doyen::Driver(_)) => None,
            Self::Member(member) => Some(member.watermark().clone()),
        }
    }

    pub(crate) fn silent_drivers(&self) -> Option<SilentDrivers> {
        match self {
            Self::Doyen(Doyen::Server(server)) => server.silent_drivers().cloned(),
            Self::Doyen(Doyen::Driver(_)) | Self::Member(_) => None,
        }
    }
}
