//! The starts of the contexts that a server's configuration names.

use super::{Progress, Running, StepResult, SystemResponse};
use crate::env::Env;
use crate::env::clients::command;
use crate::env::events::Pid;
use crate::env::executor::Executor;
use crate::schedule::model::{At, Request, ScheduledRequest, Target};
use crate::trace::observation::{NodeId, Sink, TaskObservation};
use doyen_core::jobs::configured::{ConfiguredStart, CreateResponse};
use doyen_core::output::Answer;
use std::time::Duration;

/// Longer than a server's, to keep runs cheap.
const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(super) struct ConfiguredTask {
    start: ConfiguredStart,
    name: String,
    /// Its request waits until the server is a member.
    awaits_join: bool,
}

impl SystemResponse for CreateResponse {
    fn of(result: StepResult) -> Option<Self> {
        Answer::of(result).map(Self::Answered)
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// A new server reads its configuration.
    pub(in crate::env) fn plan_configured(&mut self, pid: Pid) {
        let node = pid.node;
        let names = &self.configured_contexts(node);
        if !names.is_empty() {
            self.sink.task_seen(
                self.now,
                &TaskObservation::ContextsConfigured { node, names },
            );
            self.start_configured(pid);
        }
    }

    pub(super) fn start_configured(&mut self, pid: Pid) {
        for name in self.configured_contexts(pid.node) {
            let task = ConfiguredTask {
                start: ConfiguredStart::default(),
                name,
                awaits_join: false,
            };
            self.start_task(pid, Duration::ZERO, Running::Configured(task));
        }
    }

    pub(super) fn resume_configured(
        &mut self,
        pid: Pid,
        mut task: ConfiguredTask,
        result: StepResult,
    ) {
        if task.awaits_join {
            return self.create_configured(pid, task);
        }
        match self.advance_task(pid, &mut task.start, result) {
            Progress::Waits => self.suspend(pid, Running::Configured(task)),
            Progress::Requests(_) => self.create_configured(pid, task),
            Progress::Done(outcome) => {
                let observation = TaskObservation::ConfiguredStartEnded {
                    node: pid.node,
                    name: &task.name,
                    outcome: &outcome,
                };
                self.sink.task_seen(self.now, &observation);
            }
        }
    }

    fn create_configured(&mut self, pid: Pid, mut task: ConfiguredTask) {
        task.awaits_join = !X::published_view(self, pid.node).is_some_and(|view| view.takes_calls);
        if task.awaits_join {
            return self.start_task(pid, JOIN_POLL_INTERVAL, Running::Configured(task));
        }
        let context = task.name.clone();
        let server = Target::Named(self.nodes[pid.node].name.clone());
        let ask = ScheduledRequest::new(At::default(), server, Request::CreateContext { context });
        let request = self.open(pid.node, &ask.what, None, None, None);
        let Some(command) = command(&ask, &ask.options(), &self.new_id(), request) else {
            unreachable!("a creation begins with a command");
        };
        self.ask_gateway(pid, command);
        self.suspend(pid, Running::Configured(task));
    }

    fn configured_contexts(&self, node: NodeId) -> Vec<String> {
        let server = self.schedule.server(&self.nodes[node].name);
        server
            .and_then(|server| server.contexts.clone())
            .unwrap_or_default()
    }
}
