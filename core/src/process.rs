//! One process of the cluster, in either role: the interface that production and simulation drive.

pub use crate::view::{ClusterView, MemberView};

use crate::input::Input;
use crate::jobs::driver::DriverProcess;
use crate::jobs::server::ServerProcess;
use crate::output::Output;
use crate::planted::planted;
use crate::time::Time;

/// A server or a driver.
#[derive(Clone, Debug)]
pub enum Process {
    /// A job server.
    Server(Box<ServerProcess>),
    /// The driver of one context.
    Driver(Box<DriverProcess>),
}

impl Process {
    /// Handles one input. `now` never decreases. Drain `poll_output` before the next one.
    pub fn handle(&mut self, now: Time, input: Input) {
        planted!(Canary => panic!("the canary"));
        match self {
            Self::Server(server) => server.handle(now, input),
            Self::Driver(driver) => driver.handle(now, input),
        }
    }

    /// The next output to carry out; `None` when all are drained.
    pub fn poll_output(&mut self) -> Option<Output> {
        match self {
            Self::Server(server) => server.poll_output(),
            Self::Driver(driver) => driver.poll_output(),
        }
    }

    /// When it needs `Input::Timeout`, regardless of earlier inputs.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Time> {
        match self {
            Self::Server(server) => server.poll_timeout(),
            Self::Driver(driver) => driver.poll_timeout(),
        }
    }

    /// What it knows of the cluster.
    #[must_use]
    pub fn view(&self, now: Time) -> ClusterView {
        match self {
            Self::Server(server) => server.view(now),
            Self::Driver(driver) => driver.view(now),
        }
    }
}
