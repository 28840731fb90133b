//! Requests that a task makes of its server's gateway. Oracles see them like those of clients.

use super::{StepResult, TaskEvent};
use crate::env::Env;
use crate::env::events::{Event, Pid};
use crate::env::executor::Executor;
use crate::trace::observation::Sink;
use doyen_core::input::{Command, RequestId};
use doyen_core::output::Answer;

impl<X: Executor, S: Sink> Env<X, S> {
    /// Sends the command of an open request. Its answer resumes the task that is suspended next.
    pub(super) fn ask_gateway(&mut self, pid: Pid, command: Command) {
        let tasks = self.tasks(pid);
        let step = tasks.steps;
        tasks
            .requests
            .extend(command.request().map(|request| (request, step)));
        self.queue
            .push(self.now, Event::Request(pid, Box::new(command)));
    }

    /// Resumes the task that waits for this request, if any. Without an answer its outcome is unknown.
    pub(in crate::env) fn request_ended(
        &mut self,
        pid: Pid,
        request: RequestId,
        answer: Option<&Answer>,
    ) {
        if let Some(step) = self.tasks(pid).requests.remove(&request) {
            let result = StepResult::Answer(answer.cloned().unwrap_or(Answer::Unknown));
            self.plan_task_event(pid, TaskEvent::Resume(step, result));
        }
    }
}
