//! Submissions with a callback, or with a configuration in the binary store. For any other, core's
//! [`Submission`] only passes the job on.
//!
//! The simulated client gets the gateway's answer at once; a real one gets it after the clean-up.

use super::{Progress, Running, StepResult, SystemResponse};
use crate::env::Env;
use crate::env::events::Pid;
use crate::env::executor::Executor;
use crate::trace::observation::{Sink, TaskObservation};
use doyen_core::identity::JobId;
use doyen_core::input::{Command, RequestId};
use doyen_core::jobs::callback::CallbackWriter;
use doyen_core::jobs::submission::{Answered, Submission};
use doyen_core::output::Answer;
use doyen_core::records::callback::CallbackRecord;
use doyen_core::store::transaction::{CommitOutcome, TransactionId};
use std::time::Duration;

/// The default of a server's `short-timeout`.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct SubmissionTask {
    submission: Submission,
    request: RequestId,
    job: JobId,
    command: Command,
    has_store_errors: bool,
}

impl SystemResponse for Answer {
    fn of(result: StepResult) -> Option<Self> {
        match result {
            StepResult::Answer(answer) => Some(answer),
            _ => None,
        }
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// A submission arrives. With a callback, its receiver answers `errors` requests with an error.
    pub(super) fn start_submission(&mut self, pid: Pid, command: Command, errors: Option<u32>) {
        let Command::Submit { request, job } = command.unpinned() else {
            unreachable!("{command:?} is no submission");
        };
        let mut callback = None;
        if let Some(errors) = errors {
            let Some(layout) = self.layout_at(pid) else {
                return self.refuse_submission(*request);
            };
            self.receivers.insert(job.id.clone(), errors);
            self.sink.task_seen(
                self.now,
                &TaskObservation::CallbackRequested { job: &job.id },
            );
            callback = Some(CallbackWriter::new(
                &layout,
                &job.id,
                CallbackRecord::new("url", "url"),
                TransactionId(format!("submission/{}", job.id)),
                self.nodes[pid.node].config.times().operation_timeout(),
                CLEANUP_TIMEOUT,
            ));
        }
        let task = SubmissionTask {
            submission: Submission::new(job, callback),
            request: *request,
            job: job.id.clone(),
            command,
            has_store_errors: false,
        };
        self.resume_submission(pid, Box::new(task), StepResult::Resumed);
    }

    pub(super) fn resume_submission(
        &mut self,
        pid: Pid,
        mut task: Box<SubmissionTask>,
        result: StepResult,
    ) {
        task.has_store_errors |= matches!(
            result,
            StepResult::Committed(CommitOutcome::Unknown | CommitOutcome::NotSent { .. })
        );
        match self.advance_task(pid, &mut task.submission, result) {
            Progress::Waits => {}
            Progress::Requests(_) => {
                // A server drops the request of a client that has hung up.
                if self
                    .clients
                    .request_mut(task.request)
                    .is_none_or(|asked| asked.is_over)
                {
                    return;
                }
                self.ask_gateway(pid, task.command.clone());
            }
            Progress::Done(Err(_)) => return self.refuse_submission(task.request),
            Progress::Done(Ok(answered)) => return self.submission_ended(pid, &task, &answered),
        }
        self.suspend(pid, Running::Submission(task));
    }

    fn submission_ended(&mut self, pid: Pid, task: &SubmissionTask, answered: &Answered) {
        self.delete_objects(pid.node, answered.released.as_slice());
        let observation = TaskObservation::SubmissionEnded {
            job: &task.job,
            answer: &answered.answer,
            has_store_errors: task.has_store_errors || !self.store_is_open(pid.node),
        };
        self.sink.task_seen(self.now, &observation);
    }

    fn refuse_submission(&mut self, request: RequestId) {
        let reason = "the callback cannot be stored".to_owned();
        self.answered(request, Some(&Answer::NotReady { reason }));
    }
}
