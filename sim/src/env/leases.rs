//! The keeper's count of its driver's lease (rules E4, E7). A keeper keeps running while its driver
//! is paused. It shares the driver's clock, and is paused only when the machine is suspended.

use super::Env;
use super::events::{EngineStep, Event};
use super::executor::Executor;
use super::hosts::AttemptId;
use super::paths::Side;
use crate::trace::observation::{NodeId, Sink};
use doyen_core::time::Time;
use std::time::Duration;

/// The interval for checking an expiry whose time is unknown, because the clock is frozen or the
/// machine is suspended.
const POLL: Duration = Duration::from_millis(100);
/// A lease that lasts longer than any run needs no timer.
const HORIZON: Duration = Duration::from_secs(86_400);

impl<X: Executor, S: Sink> Env<X, S> {
    pub(super) fn renew_lease(&mut self, node: NodeId, until: Time) {
        let Some(id) = self.nodes[node].attempt else {
            return;
        };
        // A fault may deliver effects out of order, which the keeper's socket does not.
        if self.hosts[id].lease < Some(until) {
            self.hosts[id].lease = Some(until);
            self.check_lease(id, until);
        }
    }

    /// Whether the keeper would start an engine.
    pub(super) fn has_lease(&self, id: AttemptId) -> bool {
        let attempt = &self.hosts[id];
        let now = attempt
            .node
            .map(|node| self.nodes[node].clock.read(self.now));
        attempt.lease > now
    }

    /// Kills the engine if the lease that lasts `until` has expired and was not renewed.
    pub(super) fn check_lease(&mut self, id: AttemptId, until: Time) {
        let attempt = &self.hosts[id];
        let is_current = attempt.lease == Some(until) && attempt.is_alive();
        let Some(node) = attempt.node.filter(|_| is_current) else {
            return;
        };
        if !self.has_lease(id) && !self.paths.is_asleep(Side::of(node)) {
            return self.lease_expires(id);
        }
        let due = self.nodes[node]
            .clock
            .when(until)
            .filter(|at| *at > self.now);
        let due = due.unwrap_or(self.now.after(POLL));
        if due.since(self.now) < HORIZON {
            self.queue
                .push(due, Event::Engine(id, EngineStep::LeaseDue(until)));
        }
    }
}
