//! Runs core's [`Accountant`] at the singleton holder, and reads what it publishes at every server.
//!
//! A job keeps about 1.3 KB in the store, 0.7 KB more with an idempotency key, and up to 2 KB more
//! with a log, besides its error and summary. From half of the budget, payloads of 1 KiB or more
//! move to the binary store. The store can exceed its budget by the writes of a few seconds, and by
//! the results of accepted jobs. A new holder reads all records once, in the background; until then
//! the last size counts. A restore does not check the budget.

use super::sweep::layout_if_holder;
use crate::headroom::Headroom;
use doyen_core::identity::JobId;
use doyen_core::jobs::budget::{Accountant, Budget, BudgetRequest, BudgetResponse, Changes, Usage};
use doyen_core::records::job::JobRecord;
use doyen_core::records::layout::Layout;
use doyen_core::store::transaction::{Query, ReadOutcome};
use doyen_metadata::folders::FolderList;
use doyen_runtime::host::HostHandle;
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use doyen_stores::moved_payloads;
use doyen_support::task_runner::run_task;
use futures_util::{StreamExt, stream};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The store is not measured while a request runs. But a write to S3 may wait 20 s for the lock of
/// one that was interrupted.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(35);
/// A move begins no further job after this time.
const MOVE_TIME: Duration = Duration::from_secs(3);
/// HDFS charges a whole block to the quota for each open file.
const WRITES_AT_ONCE: usize = 4;
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

pub struct Accounting {
    pub budget: Budget,
    pub metadata: Arc<dyn MetaDataDao>,
    pub folders: Arc<dyn FolderList>,
    pub binaries: Arc<dyn BinaryDao>,
    pub handle: HostHandle,
    pub headroom: Headroom,
}

impl Accounting {
    pub async fn run(self) {
        let account = async {
            loop {
                sleep(POLL_INTERVAL).await;
                if let Some(layout) = layout_if_holder(&self.handle) {
                    self.account_while_holder(layout).await;
                }
            }
        };
        tokio::join!(self.follow_usage(), account);
    }

    async fn follow_usage(&self) {
        loop {
            let read = self.metadata.read(Query::keys([Usage::key()])).await;
            if let ReadOutcome::Snapshot(found) = read {
                self.headroom.set_usage(self.budget, Usage::of(&found));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn account_while_holder(&self, layout: Layout) {
        let mut watch = self.metadata.watch().await.fuse();
        // The first event says that the watch is set.
        watch.next().await;
        let (unique, _) = uuid::Uuid::new_v4().as_u64_pair();
        let mut accountant = Accountant::new(layout.clone(), self.budget, unique);
        let mut warned: Option<Instant> = None;
        while layout_if_holder(&self.handle).as_ref() == Some(&layout) {
            let mut changes = Changes::default();
            let listen = async {
                while let Some(change) = watch.next().await {
                    changes.add(change);
                }
            };
            let outcome = tokio::select! {
                biased;
                outcome = run_task(&mut accountant, &self.metadata, |it| self.respond(it)) => outcome,
                () = listen => return,
            };
            accountant.notify(changes);
            if let Err(error) = outcome
                && warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL)
            {
                warned = Some(Instant::now());
                tracing::warn!("{error}; retrying");
            }
        }
    }

    async fn respond(&self, request: BudgetRequest) -> BudgetResponse {
        match timeout(REQUEST_TIMEOUT, self.perform(request)).await {
            Ok(Ok(response)) => response,
            Ok(Err(error)) => BudgetResponse::Failed(error.to_string()),
            Err(_) => BudgetResponse::Failed(format!("no response within {REQUEST_TIMEOUT:?}")),
        }
    }

    async fn perform(&self, request: BudgetRequest) -> anyhow::Result<BudgetResponse> {
        Ok(match request {
            BudgetRequest::Subfolders(folder) => {
                BudgetResponse::Subfolders(self.folders.subfolders(&folder).await?)
            }
            BudgetRequest::Move(jobs) => BudgetResponse::Moved(self.move_some(jobs).await?),
            other => unreachable!("this server does not know {other:?}"),
        })
    }

    /// Returns the jobs before the first failure. A failure interrupts no other write.
    async fn move_some(&self, jobs: Vec<(JobId, JobRecord)>) -> anyhow::Result<Vec<JobRecord>> {
        let outcomes: Vec<_> = stream::iter(jobs)
            .take_until(sleep(MOVE_TIME))
            .map(|(id, job)| moved_payloads::store(&*self.binaries, id, job))
            .buffered(WRITES_AT_ONCE)
            .collect()
            .await;
        let mut outcomes = outcomes.into_iter();
        let first = outcomes
            .next()
            .inspect(|it| self.headroom.observe_write(it));
        let first = first.transpose()?;
        Ok(first
            .into_iter()
            .chain(outcomes.map_while(Result::ok))
            .collect())
    }
}
