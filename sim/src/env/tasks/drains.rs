//! Requests to drain a server, and to undo that. A request that fails is not repeated.

use super::{Progress, Running, StepResult};
use crate::env::Env;
use crate::env::events::Pid;
use crate::env::executor::Executor;
use crate::schedule::model::{At, Request, ScheduledRequest};
use crate::schedule::settings::address_of;
use crate::trace::observation::{NodeId, Sink};
use doyen_core::jobs::drain::{DrainChange, DrainRequest, DrainTimeout};
use doyen_core::store::transaction::TransactionId;
use std::time::Duration;

impl<X: Executor, S: Sink> Env<X, S> {
    pub(in crate::env) fn request_drain(
        &mut self,
        node: NodeId,
        server: &str,
        ask: &ScheduledRequest,
    ) {
        let pid = self.nodes[node].pid;
        let is_alive = self.nodes[node].is_alive();
        let Some(layout) = self.layout_at(pid).filter(|_| is_alive) else {
            return;
        };
        let request = match ask.what {
            Request::Drain { timeout, .. } => DrainRequest::Drain {
                timeout: timeout
                    .map(At::duration)
                    .map_or(DrainTimeout::Cordon, DrainTimeout::Stated),
                user: ask.options().user(),
                reason: None,
            },
            _ => DrainRequest::Undo,
        };
        let id = TransactionId(self.new_id());
        let change = DrainChange::new(&layout, address_of(server).to_string(), request, id);
        self.start_task(pid, Duration::ZERO, Running::Drain(change));
    }

    pub(super) fn resume_drain(&mut self, pid: Pid, mut task: DrainChange, result: StepResult) {
        if matches!(self.advance_task(pid, &mut task, result), Progress::Waits) {
            self.suspend(pid, Running::Drain(task));
        }
    }
}
