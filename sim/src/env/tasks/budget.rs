//! The accountant, which a server with a budget runs while it holds the singleton.

use super::{Progress, Running, StepResult, SystemResponse};
use crate::env::Env;
use crate::env::events::Pid;
use crate::env::executor::Executor;
use crate::trace::moved::move_result;
use crate::trace::observation::{Sink, TaskObservation};
use doyen_core::jobs::budget::{Accountant, Budget, BudgetRequest, BudgetResponse, Changes};
use doyen_core::records::job::Payload;
use doyen_core::records::layout::Layout;
use doyen_core::store::transaction::Change;
use std::collections::BTreeSet;
use std::time::Duration;

/// How often a server that is not the holder checks whether it has become the holder.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct BudgetTask {
    layout: Layout,
    budget: Budget,
    accountant: Option<Box<Accountant>>,
}

impl SystemResponse for BudgetResponse {
    fn of(result: StepResult) -> Option<Self> {
        match result {
            StepResult::Budget(response) => Some(response),
            _ => None,
        }
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    pub(super) fn start_accounting(&mut self, pid: Pid, layout: Layout) {
        let server = self.schedule.server_options.get(usize::from(pid.node.0));
        if let Some(budget) = server.and_then(|server| server.budget()) {
            let task = BudgetTask {
                layout,
                budget,
                accountant: None,
            };
            self.begin_round(pid, task);
        }
    }

    pub(in crate::env) fn notify_accountant(&mut self, pid: Pid, change: &Change) {
        if let Some(changes) = &mut self.tasks(pid).unmeasured {
            changes.add(change.clone());
        }
    }

    pub(super) fn resume_budget_task(
        &mut self,
        pid: Pid,
        mut task: BudgetTask,
        result: StepResult,
    ) {
        let accountant = task.accountant.as_deref_mut();
        match accountant.map(|accountant| self.advance_task(pid, accountant, result)) {
            Some(Progress::Waits) => {}
            Some(Progress::Requests(request)) => {
                let response = StepResult::Budget(self.serve_accountant(pid, request));
                let takes = self.nodes[pid.node].random.store.micros(500, 10_000);
                self.respond_later(pid, takes, response);
            }
            Some(Progress::Done(_)) | None => return self.begin_round(pid, task),
        }
        self.suspend(pid, Running::Budget(task));
    }

    fn begin_round(&mut self, pid: Pid, mut task: BudgetTask) {
        let changes = self.tasks(pid).unmeasured.take();
        if !self.is_holder(pid) {
            task.accountant = None;
            return self.start_task(pid, POLL_INTERVAL, Running::Budget(task));
        }
        let new = || {
            Box::new(Accountant::new(
                task.layout.clone(),
                task.budget,
                self.events,
            ))
        };
        task.accountant
            .get_or_insert_with(new)
            .notify(changes.unwrap_or_default());
        self.tasks(pid).unmeasured = Some(Changes::default());
        let round = TaskObservation::AccountingRound {
            node: pid.node,
            budget: task.budget,
            store: &self.store.model,
        };
        self.sink.task_seen(self.now, &round);
        self.start_task(pid, Duration::ZERO, Running::Budget(task));
    }

    fn serve_accountant(&mut self, pid: Pid, request: BudgetRequest) -> BudgetResponse {
        match request {
            _ if !self.store_is_open(pid.node) => BudgetResponse::Failed("unreachable".to_owned()),
            BudgetRequest::Subfolders(folder) => {
                let prefix = format!("{folder}/");
                let keys = self.store.model.records().map(|(key, _)| key);
                let inner =
                    keys.filter(|key| key.as_str().starts_with(&prefix) && !key.is_in(&folder));
                let folders: BTreeSet<_> = inner.filter_map(|key| key.folder()).collect();
                BudgetResponse::Subfolders(folders.into_iter().collect())
            }
            BudgetRequest::Move(jobs) => {
                let moved = jobs.into_iter().map(|(id, mut job)| {
                    if let Some(name) = move_result(&mut job) {
                        self.put_object(&name, id.as_str());
                    }
                    job
                });
                BudgetResponse::Moved(moved.collect())
            }
            other => unreachable!("the simulator does not know {other:?}"),
        }
    }

    /// The result of a job that stores no object. Under a budget it is large enough to be moved.
    pub(in crate::env) fn inline_result(&self) -> Payload {
        let repetitions = if self.schedule.has_budget() { 250 } else { 1 };
        Payload::Inline(format!("\"{}\"", "slept".repeat(repetitions)))
    }
}
