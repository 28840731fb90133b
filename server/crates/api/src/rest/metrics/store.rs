//! A metadata store that measures its reads and commits, for metrics and for the admission.

use super::failing_commits::FailingCommits;
use super::histogram::Histogram;
use async_trait::async_trait;
use doyen_core::load::Access;
use doyen_core::store::transaction::{CommitOutcome, Query, ReadOutcome, Transaction};
use doyen_runtime::store::{Changes, MetaDataDao};
use doyen_service::store_admission::StoreAdmission;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

/// The operations of one kind.
#[derive(Clone, Default)]
pub(crate) struct Operations {
    pub(crate) durations: Histogram,
    pub(crate) failures: u64,
}

#[derive(Default)]
pub(crate) struct StoreMeters {
    reads: Mutex<Operations>,
    commits: Mutex<Operations>,
    failing: FailingCommits,
}

impl StoreMeters {
    /// Each kind of operation with its name.
    pub(crate) fn read(&self) -> [(&'static str, Operations); 2] {
        [("read", &self.reads), ("commit", &self.commits)].map(|(name, meter)| {
            let meter = meter.lock().unwrap_or_else(PoisonError::into_inner);
            (name, meter.clone())
        })
    }
}

pub(crate) struct MeteredStore {
    pub(crate) store: Arc<dyn MetaDataDao>,
    pub(crate) meters: Arc<StoreMeters>,
    pub(crate) admission: Arc<StoreAdmission>,
}

fn record(meter: &Mutex<Operations>, start: Instant, has_failed: bool) {
    let mut meter = meter.lock().unwrap_or_else(PoisonError::into_inner);
    meter.durations.record(start.elapsed());
    meter.failures += u64::from(has_failed);
}

#[warn(clippy::missing_trait_methods, reason = "a wrapper forwards all")]
#[async_trait]
impl MetaDataDao for MeteredStore {
    async fn commit(&self, transaction: Transaction) -> CommitOutcome {
        let start = Instant::now();
        let mut call = self.admission.store_call(Access::Commit);
        let mut commit = self.meters.failing.begin_commit();
        let outcome = self.store.commit(transaction).await;
        // A refusal is a lost race between writers, not a failure of the store.
        let has_failed = matches!(
            outcome,
            CommitOutcome::Unknown | CommitOutcome::NotSent { .. }
        );
        call.has_responded = !has_failed;
        commit.has_failed = Some(has_failed);
        if matches!(outcome, CommitOutcome::Committed { .. }) {
            self.meters.failing.commit_succeeded();
        }
        record(&self.meters.commits, start, has_failed);
        outcome
    }

    async fn read(&self, query: Query) -> ReadOutcome {
        let start = Instant::now();
        let mut call = self.admission.store_call(Access::Read);
        let outcome = self.store.read(query).await;
        let has_failed = matches!(outcome, ReadOutcome::Failed { .. });
        call.has_responded = !has_failed;
        if !has_failed {
            self.meters.failing.read_succeeded();
        }
        record(&self.meters.reads, start, has_failed);
        outcome
    }

    async fn watch(&self) -> Changes {
        self.store.watch().await
    }

    async fn store_id(&self) -> Option<String> {
        self.store.store_id().await
    }

    fn losses(&self) -> Option<u64> {
        self.store.losses()
    }

    fn trouble(&self) -> Option<String> {
        self.store.trouble()
    }

    fn full_disk(&self) -> Option<String> {
        self.store.full_disk()
    }
}
