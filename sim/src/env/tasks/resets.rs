//! Resets of contexts. The list of contexts and owners is read at the moment of the request.

use super::{Progress, Running, StepResult, SystemResponse};
use crate::env::Env;
use crate::env::clients::DELETION_TIMEOUT;
use crate::env::events::Pid;
use crate::env::executor::Executor;
use crate::schedule::model::Request;
use crate::schedule::users::Login;
use crate::trace::observation::{NodeId, Sink, TaskObservation};
use doyen_core::identity::CallId;
use doyen_core::input::{Command, NewCall};
use doyen_core::jobs::reset::{
    ContextStop, Deletion, DeletionResponse, NotEnded, Reset, ResetMode, ResetRequest,
    ResetResponse, StopPolicy,
};
use doyen_core::output::Answer;
use doyen_core::records::call::DeletionMode;
use doyen_core::records::context::ContextRecord;
use doyen_core::records::grants::{ContextGrants, Grantee};
use doyen_core::records::layout::Layout;
use doyen_core::store::transaction::Query;
use std::mem::take;
use std::time::Duration;

/// Shorter than a server's timeouts, so that runs reach them.
const STOP_TIMEOUT: Duration = Duration::from_secs(18);
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// A reset that waits for its stops.
#[derive(Debug)]
pub(super) struct OpenReset {
    reset: Reset,
    user: String,
    mode: ResetMode,
    queued: Vec<ContextStop>,
    running: usize,
    outcomes: Vec<Result<(), NotEnded>>,
}

#[derive(Debug)]
pub(super) struct StopTask {
    stop: ContextStop,
    /// The id of its reset.
    reset: String,
    user: String,
}

impl SystemResponse for DeletionResponse {
    fn of(result: StepResult) -> Option<Self> {
        Answer::of(result).map(Self::Answered)
    }
}

impl SystemResponse for ResetResponse {
    fn of(result: StepResult) -> Option<Self> {
        match result {
            StepResult::Reset(response) => Some(response),
            _ => None,
        }
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// Handles a reset. A server that cannot list the contexts refuses it without an observation.
    pub(in crate::env) fn request_reset(&mut self, node: NodeId, user: String, background: bool) {
        let pid = self.nodes[node].pid;
        let is_running = self.nodes[node].is_alive() && !self.nodes[node].is_paused();
        let can_list = is_running && self.store_is_open(node);
        let Some(layout) = self.layout_at(pid).filter(|_| can_list) else {
            return;
        };
        let id = self.new_id();
        let contexts = self.contexts_with_owners(&layout);
        let observation = TaskObservation::ResetRequested {
            node,
            id: &id,
            user: &user,
            contexts: &contexts,
        };
        self.sink.task_seen(self.now, &observation);
        let mode = match background {
            true => ResetMode::Background,
            false => ResetMode::Sync,
        };
        let policy = StopPolicy::new(layout, STOP_TIMEOUT, READ_TIMEOUT);
        let open = OpenReset {
            reset: Reset::new(&Login(user.clone()), &contexts, mode, &policy),
            user,
            mode,
            queued: Vec::new(),
            running: 0,
            outcomes: Vec::new(),
        };
        self.resume_reset(pid, id, open, StepResult::Resumed);
    }

    fn contexts_with_owners(&self, layout: &Layout) -> Vec<(ContextRecord, Grantee)> {
        let query = Query::default().with_folder(layout.contexts());
        let found = self.store.model.read(&query, self.store.stamp(self.now));
        let contexts = found.records.values().filter_map(|stored| {
            let context = stored.value.read::<ContextRecord>().ok()?;
            let owner = self
                .record::<ContextGrants>(&layout.context_grants(&context.id))
                .and_then(|shared| shared.grants.new_owner().cloned())
                .unwrap_or_else(|| Grantee::User(context.user.clone()));
            Some((context, owner))
        });
        contexts.collect()
    }

    fn resume_reset(&mut self, pid: Pid, id: String, mut open: OpenReset, result: StepResult) {
        match self.advance_task(pid, &mut open.reset, result) {
            Progress::Requests(ResetRequest::Stop(stops)) => {
                open.queued = stops;
                self.run_stops(pid, id, open);
            }
            Progress::Requests(ResetRequest::StartConfigured) => {
                self.start_configured(pid);
                self.resume_reset(pid, id, open, StepResult::Reset(ResetResponse::Starting));
            }
            Progress::Done(remaining) => {
                let observation = TaskObservation::ResetEnded {
                    node: pid.node,
                    id: &id,
                    mode: open.mode,
                    remaining: &remaining,
                };
                self.sink.task_seen(self.now, &observation);
            }
            Progress::Waits | Progress::Requests(_) => unreachable!("an unknown step of a reset"),
        }
    }

    fn run_stops(&mut self, pid: Pid, id: String, mut open: OpenReset) {
        while open.running < Reset::STOPS_AT_ONCE
            && let Some(stop) = open.queued.pop()
        {
            open.running += 1;
            let task = StopTask {
                stop,
                reset: id.clone(),
                user: open.user.clone(),
            };
            self.start_task(pid, Duration::ZERO, Running::Stop(Box::new(task)));
        }
        if open.running > 0 {
            self.tasks(pid).resets.insert(id, open);
        } else {
            let response = ResetResponse::Stopped(take(&mut open.outcomes));
            self.resume_reset(pid, id, open, StepResult::Reset(response));
        }
    }

    pub(super) fn resume_stop(&mut self, pid: Pid, mut task: Box<StopTask>, result: StepResult) {
        match self.advance_task(pid, &mut task.stop, result) {
            Progress::Waits => {}
            Progress::Requests(deletion) => self.delete_for_reset(pid, &task.user, deletion),
            Progress::Done(outcome) => {
                let Some(mut open) = self.tasks(pid).resets.remove(&task.reset) else {
                    unreachable!("a reset waits for all its stops");
                };
                open.running -= 1;
                open.outcomes.push(outcome);
                return self.run_stops(pid, task.reset, open);
            }
        }
        self.suspend(pid, Running::Stop(task));
    }

    fn delete_for_reset(&mut self, pid: Pid, user: &str, deletion: Deletion) {
        let Deletion { name, pin, .. } = deletion;
        let context = name.clone();
        let what = Request::DeleteContext { context };
        let request = self.open(pid.node, &what, None, None, None);
        let id = CallId::new(self.new_id());
        let call =
            NewCall::delete_context(id, user, name, DeletionMode::Graceful, DELETION_TIMEOUT);
        let call = call.for_reset().into();
        self.ask_gateway(pid, Command::Call { request, call }.pinned(Some(pin)));
    }
}
