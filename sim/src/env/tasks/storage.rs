//! The tasks that change binaries and data files, and those that delete what nothing needs.

use super::{Progress, Running, StepResult, TaskOperation};
use crate::env::Env;
use crate::env::events::Pid;
use crate::env::executor::Executor;
use crate::env::outputs::Response;
use crate::env::store::Call;
use crate::schedule::model::Request;
use crate::trace::observation::{NodeId, Sink, TaskObservation};
use doyen_core::jobs::catalog::{Change, ChangeError, Changed, Edit};
use doyen_core::jobs::quota::Charged;
use doyen_core::jobs::retention::{
    ReportCleanup, StorageRequest, StorageResponse, Sweep, SweepPolicy,
};
use doyen_core::records::layout::Layout;
use doyen_core::records::quota::Account;
use doyen_core::store::transaction::{Transaction, TransactionId};
use doyen_core::time::Time;
use std::time::Duration;

/// Stands for the hour of a real sweep. No request that uses an object should last this long.
pub(crate) const SEARCH_AGAIN_AFTER: Duration = Duration::from_secs(3);
/// The pause between two folders of reports.
const SHARD_INTERVAL: Duration = Duration::from_secs(1);

/// Days pass in seconds, and pages are small, so that a short run has whole sweeps of several rounds.
fn policy() -> SweepPolicy {
    let mut policy = SweepPolicy::default();
    policy.age_min = Duration::from_secs(4);
    policy.search_again_after = SEARCH_AGAIN_AFTER;
    policy.start_delay = Duration::from_millis(500);
    policy.round_interval = Duration::from_millis(50);
    policy.retry_interval = Duration::from_secs(1);
    policy.sweep_interval = Duration::ZERO;
    policy.round_objects = 12;
    policy.page_records = 2;
    policy
}

#[derive(Debug)]
pub(super) enum StorageTask {
    Sweep(Box<Sweep>),
    /// Between two folders of reports, with the last one.
    NextShard(Layout, u8),
    Reports(ReportCleanup, Layout, u8),
    /// With the id of its request.
    Change(Box<Charged<Change>>, String),
    /// A commit whose outcome does not matter.
    Report,
}

impl<X: Executor, S: Sink> Env<X, S> {
    pub(super) fn start_retention(&mut self, pid: Pid, layout: Layout) {
        let sweep = StorageTask::Sweep(Box::new(Sweep::new(layout.clone(), policy())));
        self.start_task(pid, Duration::ZERO, Running::Storage(sweep));
        let reports = StorageTask::NextShard(layout, 0);
        self.start_task(pid, SHARD_INTERVAL, Running::Storage(reports));
    }

    /// Begins the change that a client requested, after the time that its upload takes.
    pub(in crate::env) fn start_change(
        &mut self,
        pid: Pid,
        layout: Layout,
        (edit, account): (Edit, Option<Account>),
        id: String,
        what: &Request,
    ) {
        let node = pid.node;
        self.sink.task_seen(
            self.now,
            &TaskObservation::ChangeRequested {
                node,
                id: &id,
                what,
            },
        );
        let timeout = self.nodes[node].config.times().operation_timeout();
        let change = Change::new(layout.clone(), edit, TransactionId(id.clone()), timeout);
        let change = self.charged(pid, change, layout, account);
        let takes = self.preparation_time(node);
        self.start_task(
            pid,
            takes,
            Running::Storage(StorageTask::Change(change, id)),
        );
    }

    /// A driver commits a report once.
    pub(in crate::env) fn commit_report(&mut self, node: NodeId, transaction: Transaction) {
        let pid = self.nodes[node].pid;
        let call = Call::Commit(self.next_call(pid), transaction);
        self.call_store(node, call, Response::Delivered);
        self.suspend(pid, Running::Storage(StorageTask::Report));
    }

    pub(super) fn resume_storage_task(&mut self, pid: Pid, task: StorageTask, result: StepResult) {
        let task = match task {
            StorageTask::Sweep(mut sweep) => {
                match self.advance_task(pid, &mut *sweep, result) {
                    Progress::Waits => {}
                    Progress::Requests(request) => self.request_of_storage(pid, request),
                    Progress::Done(_) => {
                        self.respond_later(pid, Duration::ZERO, StepResult::Resumed);
                    }
                }
                StorageTask::Sweep(sweep)
            }
            StorageTask::NextShard(layout, last) => {
                return self.clean_next_shard(pid, layout, last);
            }
            StorageTask::Reports(mut cleanup, layout, shard) => {
                match self.advance_task(pid, &mut cleanup, result) {
                    Progress::Waits => {}
                    Progress::Requests(request) => self.request_of_storage(pid, request),
                    Progress::Done(_) => {
                        let next = Running::Storage(StorageTask::NextShard(layout, shard));
                        return self.start_task(pid, SHARD_INTERVAL, next);
                    }
                }
                StorageTask::Reports(cleanup, layout, shard)
            }
            StorageTask::Change(mut change, id) => {
                if let Progress::Done(outcome) = self.advance_task(pid, &mut *change, result) {
                    let outcome = outcome.unwrap_or_else(|refusal| match refusal.is_in_doubt {
                        true => Err(ChangeError::Uncommitted("a quota is full".to_owned())),
                        false => Err(ChangeError::Full),
                    });
                    return self.change_ended(pid, &id, &outcome);
                }
                StorageTask::Change(change, id)
            }
            StorageTask::Report => return,
        };
        self.suspend(pid, Running::Storage(task));
    }

    /// A server goes through all 256 folders in an hour; this skips those that never had a report.
    fn clean_next_shard(&mut self, pid: Pid, layout: Layout, last: u8) {
        let shard = self.next_shard(last).filter(|_| self.is_holder(pid));
        let (after, task) = match shard {
            None => (SHARD_INTERVAL, StorageTask::NextShard(layout, last)),
            Some(shard) => {
                let id = TransactionId(self.new_id());
                let retention = self.nodes[pid.node].config.times().cleanup_after;
                let cleanup = ReportCleanup::new(layout.clone(), shard, retention, id);
                (Duration::ZERO, StorageTask::Reports(cleanup, layout, shard))
            }
        };
        self.start_task(pid, after, Running::Storage(task));
    }

    pub(super) fn is_holder(&self, pid: Pid) -> bool {
        let view = X::published_view(self, pid.node);
        view.is_some_and(|view| view.holder == Some(view.identity))
    }

    fn request_of_storage(&mut self, pid: Pid, request: StorageRequest) {
        let step = self.tasks(pid).steps;
        match request {
            StorageRequest::Delete(_) | StorageRequest::DeleteOlder(..) => {
                self.begin_operation(pid, TaskOperation::Delete(step, request, self.now));
            }
            _ => self.call_storage(pid, step, request, self.now, Response::Delivered),
        }
    }

    pub(super) fn call_storage(
        &mut self,
        pid: Pid,
        step: u64,
        request: StorageRequest,
        decided: Time,
        fate: Response,
    ) {
        let mut response = match request {
            StorageRequest::IsHolder => StorageResponse::IsHolder(self.is_holder(pid)),
            _ if !self.store_is_open(pid.node) => StorageResponse::Failed("unreachable".to_owned()),
            StorageRequest::List(after) => self.list_objects(after.as_deref()),
            StorageRequest::Delete(name) => {
                StorageResponse::Deleted(self.delete_object(pid.node, &name, Duration::ZERO))
            }
            // These seconds stand for a day, which no request takes to reach the store (O4).
            StorageRequest::DeleteOlder(..) if self.now.since(decided) >= policy().age_min => {
                StorageResponse::Failed("timed out".to_owned())
            }
            StorageRequest::DeleteOlder(name, age) => {
                StorageResponse::Deleted(self.delete_object(pid.node, &name, age))
            }
            other => unreachable!("the binary store does not know {other:?}"),
        };
        if fate == Response::Lost {
            response = StorageResponse::Failed("no response".to_owned());
        }
        let takes = self.nodes[pid.node].random.store.micros(500, 30_000);
        self.resume_step(pid, step, takes, StepResult::Storage(response));
    }

    fn change_ended(&mut self, pid: Pid, id: &str, outcome: &Result<Changed, ChangeError>) {
        self.sink
            .task_seen(self.now, &TaskObservation::ChangeAnswered { id, outcome });
        if let Ok(changed) = outcome
            && !changed.released.is_empty()
        {
            self.begin_operation(pid, TaskOperation::Release(changed.released.clone()));
        }
    }
}
