//! Carries out the store calls and effects of background tasks, and the crash points at them.

use super::TaskEvent;
use super::applications::ManagerEffect;
use crate::env::Env;
use crate::env::events::{Event, Pid};
use crate::env::executor::Executor;
use crate::env::outputs::{CrashPoint, Response};
use crate::env::store::{Call, StoreFault};
use crate::schedule::crash_point::{CountedOperation, CrashAction};
use crate::trace::observation::{Sink, TaskObservation};
use doyen_core::identity::JobId;
use doyen_core::jobs::application::executors::Executors;
use doyen_core::jobs::callback::Subject;
use doyen_core::jobs::retention::StorageRequest;
use doyen_core::time::Time;

/// What a task does outside its process. All but `Store` are effects.
#[derive(Debug)]
pub(crate) enum TaskOperation {
    Store(Call),
    /// The step with this number deletes an object, as decided at this time.
    Delete(u64, StorageRequest, Time),
    /// Deletes the objects that a change of the catalog has released.
    Release(Vec<String>),
    /// The step with this number submits or kills something at the cluster manager.
    Manager(u64, ManagerEffect),
    /// Kills the executors of an earlier attempt.
    KillExecutors(Executors),
    /// Sends the request of a callback.
    Post(JobId, Subject),
}

impl TaskOperation {
    const fn doing(&self) -> CountedOperation<'_> {
        match self {
            Self::Store(Call::Commit(_, transaction)) => CountedOperation::Commit(transaction),
            Self::Store(_) => CountedOperation::Read,
            _ => CountedOperation::Effect,
        }
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// Carries out an operation, unless it reaches a crash point. That fires in an event of its own,
    /// so the caller's process is still running when this returns.
    pub(in crate::env) fn begin_operation(&mut self, pid: Pid, operation: TaskOperation) {
        let points = &mut self.nodes[pid.node].task_crash_points;
        match points.count(operation.doing()) {
            None => self.perform(pid, operation, Response::Delivered),
            Some(point) => self.plan_task_event(pid, TaskEvent::CrashPoint(operation, point)),
        }
    }

    pub(in crate::env) fn plan_task_event(&mut self, pid: Pid, event: TaskEvent) {
        self.queue.push(self.now, Event::Task(pid, Box::new(event)));
    }

    pub(super) fn trigger_in_task(
        &mut self,
        pid: Pid,
        operation: TaskOperation,
        point: CrashPoint,
    ) {
        let node = pid.node;
        let fault = point.fault;
        // Another crash point may have paused the process until after this one's end.
        if !self.is_active(fault) {
            return self.perform(pid, operation, Response::Delivered);
        }
        self.sink
            .task_seen(self.now, &TaskObservation::CrashPointReached { node });
        match point.what {
            CrashAction::StoreLost => {
                self.break_store(
                    fault,
                    vec![node],
                    StoreFault::Unavailable { refuses: false },
                );
            }
            CrashAction::CommitsFail => {
                self.break_store(fault, vec![node], StoreFault::CommitsLost);
            }
            _ => {}
        }
        match (point.what, operation) {
            (CrashAction::KillBefore, _) => {}
            (CrashAction::PauseBefore, operation) => {
                self.plan_task_event(pid, TaskEvent::Perform(operation));
            }
            (CrashAction::ActLate, TaskOperation::Store(call)) => {
                self.delay_call(node, call, fault);
            }
            (CrashAction::Never, TaskOperation::Store(call)) => {
                self.time_out(&self.unanswered_call(node, call));
            }
            (CrashAction::ActLate, effect) => self.delay_effect(pid, effect, fault),
            (CrashAction::LoseAnswer, operation) => self.perform(pid, operation, Response::Lost),
            (CrashAction::StampLeaps, commit @ TaskOperation::Store(Call::Commit(..))) => {
                self.perform(pid, commit, Response::ClockAhead);
            }
            (_, operation) => self.perform(pid, operation, Response::Delivered),
        }
        match point.what {
            CrashAction::KillBefore | CrashAction::KillAfter => {
                self.kill(node);
                self.restart_after(fault, node);
            }
            CrashAction::PauseBefore | CrashAction::PauseAfter => self.pause_during(fault, node),
            _ => {}
        }
    }

    pub(super) fn perform(&mut self, pid: Pid, operation: TaskOperation, response: Response) {
        match operation {
            TaskOperation::Store(call) => self.send_store_call(pid.node, call, response),
            TaskOperation::Delete(step, request, decided) => {
                self.call_storage(pid, step, request, decided, response);
            }
            TaskOperation::Release(names) => self.delete_objects(pid.node, &names),
            TaskOperation::Manager(step, effect) => self.call_manager(pid, step, effect, response),
            TaskOperation::KillExecutors(executors) => self.kill_executors(&executors),
            TaskOperation::Post(job, subject) => self.post_callback(pid, job, &subject, response),
        }
    }
}
