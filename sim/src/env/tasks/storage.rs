//! The tasks that change binaries and data files, and those that delete what nothing needs.

use super::{Progress, Running, StepResult, TaskOperation};
use crate::env::Env;
use crate::env::events::Life;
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

/// What an hour is to a simulated sweep: no request that uses an object is meant to last so long.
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
    Sweep(Sweep),
    /// Between two folders of reports, with the last one.
    NextShard(Layout, u8),
    Reports(ReportCleanup, Layout, u8),
    /// With the id of its request.
    Change(Box<Charged<Change>>, String),
    /// A commit whose outcome does not matter.
    Report,
}

impl<X: Executor, S: Sink> Env<X, S> {
    pub(super) fn start_retention(&mut self, life: Life, layout: Layout) {
        let sweep = StorageTask::Sweep(Sweep::new(layout.clone(), policy()));
        self.start_task(life, Duration::ZERO, Running::Storage(sweep));
        let reports = StorageTask::NextShard(layout, 0);
        self.start_task(life, SHARD_INTERVAL, Running::Storage(reports));
    }

    /// Begins the change that a client requested, after the time that its upload takes.
    pub(in crate::env) fn start_change(
        &mut self,
        life: Life,
        layout: Layout,
        (edit, account): (Edit, Option<Account>),
        id: String,
        what: &Request,
    ) {
        let node = life.node;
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
        let change = self.charged(life, change, layout, account);
        let takes = self.preparation_time(node);
        self.start_task(
            life,
            takes,
            Running::Storage(StorageTask::Change(change, id)),
        );
    }

    /// A driver commits a report once.
    pub(in crate::env) fn commit_report(&mut self, node: NodeId, transaction: Transaction) {
        let life = self.nodes[node].life;
        let call = Call::Commit(self.next_call(life), transaction);
        self.call_store(node, call, Response::Delivered);
        self.suspend(life, Running::Storage(StorageTask::Report));
    }

    pub(super) fn resume_storage_task(
        &mut self,
        life: Life,
        task: StorageTask,
        result: StepResult,
    ) {
        let task = match task {
            StorageTask::Sweep(mut sweep) => {
                match self.advance_task(life, &mut sweep, result) {
                    Progress::Waits => {}
                    Progress::Requests(request) => self.request_of_storage(life, request),
                    Progress::Done(_) => {
                        self.respond_later(life, Duration::ZERO, StepResult::Resumed);
                    }
                }
                StorageTask::Sweep(sweep)
            }
            StorageTask::NextShard(layout, last) => {
                return self.clean_next_shard(life, layout, last);
            }
            StorageTask::Reports(mut cleanup, layout, shard) => {
                match self.advance_task(life, &mut cleanup, result) {
                    Progress::Waits => {}
                    Progress::Requests(request) => self.request_of_storage(life, request),
                    Progress::Done(_) => {
                        let next = Running::Storage(StorageTask::NextShard(layout, shard));
                        return self.start_task(life, SHARD_INTERVAL, next);
                    }
                }
                StorageTask::Reports(cleanup, layout, shard)
            }
            StorageTask::Change(mut change, id) => {
                if let Progress::Done(outcome) = self.advance_task(life, &mut *change, result) {
                    let outcome = outcome.unwrap_or_else(|refusal| match refusal.is_in_doubt {
                        true => Err(ChangeError::Uncommitted("a quota is full".to_owned())),
                        false => Err(ChangeError::Full),
                    });
                    return self.change_ended(life, &id, &outcome);
                }
                StorageTask::Change(change, id)
            }
            StorageTask::Report => return,
        };
        self.suspend(life, Running::Storage(task));
    }

    /// A server goes through all 256 folders in an hour; this skips those that never had a report.
    fn clean_next_shard(&mut self, life: Life, layout: Layout, last: u8) {
        let shard = self.next_shard(last).filter(|_| self.is_holder(life));
        let (after, task) = match shard {
            None => (SHARD_INTERVAL, StorageTask::NextShard(layout, last)),
            Some(shard) => {
                let id = TransactionId(self.new_id());
                let retention = self.nodes[life.node].config.times().cleanup_after;
                let cleanup = ReportCleanup::new(layout.clone(), shard, retention, id);
                (Duration::ZERO, StorageTask::Reports(cleanup, layout, shard))
            }
        };
        self.start_task(life, after, Running::Storage(task));
    }

    pub(super) fn is_holder(&self, life: Life) -> bool {
        let view = X::published_view(self, life.node);
        view.is_some_and(|view| view.holder == Some(view.identity))
    }

    fn request_of_storage(&mut self, life: Life, request: StorageRequest) {
        let step = self.tasks(life).steps;
        match request {
            StorageRequest::Delete(_) | StorageRequest::DeleteOlder(..) => {
                self.begin_operation(life, TaskOperation::Delete(step, request, self.now));
            }
            _ => self.call_storage(life, step, request, self.now, Response::Delivered),
        }
    }

    pub(super) fn call_storage(
        &mut self,
        life: Life,
        step: u64,
        request: StorageRequest,
        decided: Time,
        fate: Response,
    ) {
        let mut response = match request {
            StorageRequest::IsHolder => StorageResponse::IsHolder(self.is_holder(life)),
            _ if !self.store_is_open(life.node) => {
                StorageResponse::Failed("unreachable".to_owned())
            }
            StorageRequest::List(after) => self.list_objects(after.as_deref()),
            StorageRequest::Delete(name) => {
                StorageResponse::Deleted(self.delete_object(life.node, &name, Duration::ZERO))
            }
            // These seconds stand for a day, which no request takes to reach the store (O4).
            StorageRequest::DeleteOlder(..) if self.now.since(decided) >= policy().age_min => {
                StorageResponse::Failed("timed out".to_owned())
            }
            StorageRequest::DeleteOlder(name, age) => {
                StorageResponse::Deleted(self.delete_object(life.node, &name, age))
            }
            other => unreachable!("the binary store does not know {other:?}"),
        };
        if fate == Response::Lost {
            response = StorageResponse::Failed("no response".to_owned());
        }
        let takes = self.nodes[life.node].random.store.micros(500, 30_000);
        self.resume_step(life, step, takes, StepResult::Storage(response));
    }

    fn change_ended(&mut self, life: Life, id: &str, outcome: &Result<Changed, ChangeError>) {
        self.sink
            .task_seen(self.now, &TaskObservation::ChangeAnswered { id, outcome });
        if let Ok(changed) = outcome
            && !changed.released.is_empty()
        {
            self.begin_operation(life, TaskOperation::Release(changed.released.clone()));
        }
    }
}
