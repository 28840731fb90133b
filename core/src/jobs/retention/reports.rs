//! Deletes the logs and other reports of jobs and contexts that have left the history.

use super::{StorageRequest, StorageResponse};
use crate::identity::{ContextId, JobId, hour_of};
use crate::jobs::task::{Reply, Step, Task};
use crate::planted::planted;
use crate::records::cluster::ClusterRecord;
use crate::records::job::JobRecord;
use crate::records::layout::{Layout, cluster_key};
use crate::records::reports::{LogSegments, owner_of_report};
use crate::store::key::Key;
use crate::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Snapshot, Stored, Transaction, TransactionId, Version,
};
use crate::time::{Stamp, Time};
use std::time::Duration;

/// The reports per read. Each needs four more records for its owner, which may be large.
const PAGE_RECORDS: usize = 16;
/// A ZooKeeper read can miss both the live and the ended record of an owner that is just ending.
const OWNER_READS: u8 = 2;

/// Cleans one of the 256 folders of reports. It ends with the number of deleted records.
#[derive(Clone, Debug)]
pub struct ReportCleanup {
    layout: Layout,
    folder: Key,
    retention: Duration,
    id: TransactionId,
    /// The read of the next page.
    page: Option<Query>,
    /// The old reports of this page whose owner was not found so far.
    orphans: Vec<Report>,
    owner_reads_left: u8,
    deleted: usize,
}

#[derive(Clone, Debug)]
struct Report {
    key: Key,
    version: Version,
    segments: Vec<String>,
}

/// Why a cleanup ended early.
#[derive(Debug, thiserror::Error)]
enum CleanupError {
    #[error("a record was changed meanwhile")]
    Conflict,
    #[error("the store did not respond in time")]
    Timeout,
    #[error("{0}")]
    Store(String),
}

type Next = Step<StorageRequest, Result<usize, String>>;

impl ReportCleanup {
    /// `retention` is how long the history is kept; `id` names the task's transactions.
    #[must_use]
    pub fn new(layout: Layout, shard: u8, retention: Duration, id: TransactionId) -> Self {
        let folder = layout.reports(shard);
        Self {
            page: Some(Query::default().with_page(folder.clone(), PAGE_RECORDS)),
            layout,
            folder,
            retention,
            id,
            orphans: Vec::new(),
            owner_reads_left: 0,
            deleted: 0,
        }
    }

    /// Processes a page. Reports are sorted by the age of their owners, so the first recent one
    /// ends the task.
    fn take_page(&mut self, found: &Snapshot) {
        let retention = u64::try_from(self.retention.as_millis()).unwrap_or(u64::MAX);
        let newest_hour = Stamp(found.stamp.0.saturating_sub(retention)).hour();
        self.page = self.page.take().and_then(|page| page.next_pages(found));
        for (key, stored) in found.in_folder(&self.folder) {
            let owner = owner_of_report(key);
            if hour_of(owner).unwrap_or(0) > newest_hour {
                self.page = None;
                continue;
            }
            let log = stored.value.read::<LogSegments>().unwrap_or_default();
            self.orphans.push(Report {
                key: key.clone(),
                version: stored.version,
                segments: log.segments.iter().map(|one| one.object(owner)).collect(),
            });
        }
        self.owner_reads_left = OWNER_READS;
    }

    fn take_owners(&mut self, found: &Snapshot) {
        let is_ours = |cluster: ClusterRecord| Layout::new(&cluster.id) == self.layout;
        let cluster = found.records.get(&cluster_key());
        if cluster.is_some_and(|stored| !stored.value.read().is_ok_and(is_ours)) {
            // A repair moves the owners to another cluster, which needs the same segments (F11).
            self.orphans.clear();
        }
        let has_owner = |report: &Report| {
            let places = owner_keys(&self.layout, report);
            planted!(DeletesKeptLog => return found.records.contains_key(&places[0]));
            let is_expired = |stored: &Stored| {
                stored
                    .value
                    .read()
                    .is_ok_and(|job: JobRecord| job.is_expired())
            };
            let mut owners = places.iter().filter_map(|key| found.records.get(key));
            owners.any(|stored| !is_expired(stored))
        };
        self.orphans.retain(|report| !has_owner(report));
        self.owner_reads_left = self.owner_reads_left.saturating_sub(1);
    }

    fn advance(&mut self) -> Next {
        if self.owner_reads_left > 0 && !self.orphans.is_empty() {
            let keys = self
                .orphans
                .iter()
                .flat_map(|one| owner_keys(&self.layout, one));
            return Step::Read(Query::keys(keys.chain([cluster_key()])));
        }
        self.owner_reads_left = 0;
        let Some(report) = self.orphans.last_mut() else {
            return self
                .page
                .clone()
                .map_or(Step::Done(Ok(self.deleted)), Step::Read);
        };
        // Delete the segments before their record, so that an interrupted cleanup finds them again.
        if let Some(segment) = report.segments.pop() {
            return Step::Request(StorageRequest::Delete(segment));
        }
        let id = TransactionId(format!("{}/{}", self.id.0, self.deleted));
        Step::Commit(Transaction::new(id).delete(report.key.clone(), report.version))
    }

    fn take(&mut self, reply: Reply<StorageResponse>) -> Result<(), CleanupError> {
        match reply {
            Reply::Read(ReadOutcome::Snapshot(found)) if self.owner_reads_left > 0 => {
                self.take_owners(&found);
            }
            Reply::Read(ReadOutcome::Snapshot(found)) => self.take_page(&found),
            Reply::Committed(CommitOutcome::Committed { .. }) => {
                self.orphans.pop();
                self.deleted = self.deleted.saturating_add(1);
            }
            Reply::Committed(CommitOutcome::Refused { .. }) => return Err(CleanupError::Conflict),
            Reply::Committed(CommitOutcome::Unknown) => return Err(CleanupError::Timeout),
            Reply::Read(ReadOutcome::Failed { reason })
            | Reply::Committed(CommitOutcome::NotSent { reason })
            | Reply::Response(StorageResponse::Failed(reason)) => {
                return Err(CleanupError::Store(reason));
            }
            Reply::Resumed | Reply::Response(_) => {}
        }
        Ok(())
    }
}

/// The keys under which a report's job or context may be stored.
fn owner_keys(layout: &Layout, report: &Report) -> [Key; 4] {
    let owner = owner_of_report(&report.key);
    let job = JobId::new(owner);
    let context = ContextId::new(owner);
    [
        layout.job_context(&job),
        layout.done(&job),
        layout.context(&context),
        layout.ended(&context),
    ]
}

impl Task for ReportCleanup {
    type Request = StorageRequest;
    type Response = StorageResponse;
    type Outcome = Result<usize, String>;

    fn next(&mut self, _: Time, reply: Reply<StorageResponse>) -> Next {
        match self.take(reply) {
            Ok(()) => self.advance(),
            Err(error) => Step::Done(Err(error.to_string())),
        }
    }
}
