//! Ends what runs on a host: one driver, all drivers, or a container with its main process.

use super::Env;
use super::executor::Executor;
use super::hosts::{AttemptId, HostId};
use crate::trace::observation::Sink;

impl<X: Executor, S: Sink> Env<X, S> {
    /// `kill -9`, also of a driver that has not started yet.
    pub(super) fn kill_driver(&mut self, id: AttemptId) {
        self.hosts[id].launch = None;
        match self.hosts[id].node {
            Some(node) => self.kill(node),
            None => self.hosts.forget_pid(id),
        }
    }

    /// Drivers and all that they started end at once.
    pub(super) fn kill_drivers_on(&mut self, host: HostId) {
        for id in (0..self.hosts.attempts.len()).map(AttemptId) {
            if self.hosts[id].host == host {
                self.kill_driver(id);
                self.sweep(id);
            }
        }
    }

    /// A server has exited. If it was the main process of a container, that ends too.
    pub(super) fn server_exited(&mut self, host: HostId) {
        if self.hosts.renew_container(host) {
            self.kill_drivers_on(host);
        }
    }
}
