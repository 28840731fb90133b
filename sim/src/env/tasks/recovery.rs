//! Each server's guard, if the schedule has a loss that is detected. Every server remembers the site.

use super::{Progress, Running, StepResult, SystemResponse};
use crate::env::Env;
use crate::env::events::Pid;
use crate::env::executor::Executor;
use crate::trace::observation::Sink;
use doyen_core::jobs::recovery::{Evidence, Guard, Report, Request, Response};
use std::time::Duration;

impl SystemResponse for Response {
    fn of(result: StepResult) -> Option<Self> {
        match result {
            StepResult::Recovery(response) => Some(*response),
            _ => None,
        }
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    pub(in crate::env) fn plan_guard(&mut self, pid: Pid) {
        if (self.schedule.fault_options.iter()).any(|options| options.is_detected()) {
            self.start_task(pid, Duration::ZERO, Running::Guard(Guard::guard()));
        }
    }

    pub(super) fn resume_guard(&mut self, pid: Pid, mut task: Guard, result: StepResult) {
        let response = match self.advance_task(pid, &mut task, result) {
            Progress::Done(()) => return,
            Progress::Waits => None,
            Progress::Requests(Request::Evidence(cluster)) => {
                Some(Response::Evidence(Some(Evidence {
                    history: self.damage.history.clone(),
                    is_remembered: cluster.is_some(),
                })))
            }
            Progress::Requests(Request::Report(Report::Admitted)) => {
                self.tasks(pid).is_admitted = true;
                Some(Response::Noted)
            }
            Progress::Requests(request) => Some(self.respond_to_recovery(request)),
        };
        if let Some(response) = response {
            let result = StepResult::Recovery(Box::new(response));
            self.respond_later(pid, Duration::ZERO, result);
        }
        self.suspend(pid, Running::Guard(task));
    }
}
