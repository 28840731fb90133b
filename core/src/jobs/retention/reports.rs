//! Deletes the logs and other reports of jobs and contexts that have left the history.

use super::{StorageRequest, StorageResponse};
use crate::identity::{ContextId, JobId, hour_of};
use crate::jobs::sequence::{Host, Sequence};
use crate::planted::planted;
use crate::records::cluster::ClusterRecord;
use crate::records::job::JobRecord;
use crate::records::layout::{Layout, cluster_key};
use crate::records::reports::{LogSegments, Segment, owner_of_report};
use crate::store::key::Key;
use crate::store::transaction::{
    CommitOutcome, Query, Snapshot, Stored, Transaction, TransactionId, Version,
};
use crate::time::Stamp;
use std::time::Duration;

/// The reports per read. Each needs four more records for its owner, which may be large.
const PAGE_RECORDS: usize = 16;
/// A ZooKeeper read can miss both the live and the ended record of an owner that is just ending.
const OWNER_READS: u8 = 2;

/// Cleans one of the 256 folders of reports. It ends with the number of deleted records.
pub type ReportCleanup = Sequence<StorageRequest, StorageResponse, Result<usize, String>>;

struct Report {
    key: Key,
    version: Version,
    segments: Vec<String>,
}

impl Report {
    fn new(key: &Key, stored: &Stored) -> Self {
        let log = stored.value.read::<LogSegments>().unwrap_or_default();
        let object = |segment: &Segment| segment.object(owner_of_report(key));
        Self {
            key: key.clone(),
            version: stored.version,
            segments: log.segments.iter().map(object).collect(),
        }
    }
}

impl ReportCleanup {
    /// `retention` is how long the history is kept; `id` names the task's transactions.
    #[must_use]
    pub fn new(layout: Layout, shard: u8, retention: Duration, id: TransactionId) -> Self {
        Self::of(|host| clean_up(host, layout, shard, retention, id))
    }
}

async fn clean_up(
    host: Host<ReportCleanup>,
    layout: Layout,
    shard: u8,
    retention: Duration,
    id: TransactionId,
) -> Result<usize, String> {
    let folder = layout.reports(shard);
    let retention = u64::try_from(retention.as_millis()).unwrap_or(u64::MAX);
    let mut page = Some(Query::default().with_page(folder.clone(), PAGE_RECORDS));
    let mut deleted = 0;
    while let Some(query) = page {
        let found = host.read(query.clone()).await?;
        let newest_hour = Stamp(found.stamp.0.saturating_sub(retention)).hour();
        page = query.next_pages(&found);
        let mut old = Vec::new();
        for (key, stored) in found.in_folder(&folder) {
            if hour_of(owner_of_report(key)).unwrap_or(0) > newest_hour {
                // Reports are sorted by the age of their owners, so no later page has an old one.
                page = None;
            } else {
                old.push(Report::new(key, stored));
            }
        }
        for report in orphans(&host, &layout, old).await?.into_iter().rev() {
            delete(&host, report, TransactionId(format!("{}/{deleted}", id.0))).await?;
            deleted += 1;
        }
    }
    Ok(deleted)
}

/// Those of the reports whose job or context has left the history.
async fn orphans(
    host: &Host<ReportCleanup>,
    layout: &Layout,
    mut reports: Vec<Report>,
) -> Result<Vec<Report>, String> {
    for _ in 0..OWNER_READS {
        if reports.is_empty() {
            break;
        }
        let keys = reports.iter().flat_map(|report| owner_keys(layout, report));
        let query = Query::keys(keys.chain([cluster_key()]));
        let found = host.read(query).await?;
        let is_ours = |cluster: ClusterRecord| Layout::new(&cluster.id) == *layout;
        let cluster = found.records.get(&cluster_key());
        if cluster.is_some_and(|stored| !stored.value.read().is_ok_and(is_ours)) {
            // A repair moves the owners to another cluster, which needs the same segments (F11).
            reports.clear();
        }
        reports.retain(|report| !has_owner(layout, report, &found));
    }
    Ok(reports)
}

/// Deletes the segments before their record, so that an interrupted cleanup finds them again.
async fn delete(
    host: &Host<ReportCleanup>,
    report: Report,
    id: TransactionId,
) -> Result<(), String> {
    for segment in report.segments.into_iter().rev() {
        if let StorageResponse::Failed(why) = host.request(StorageRequest::Delete(segment)).await {
            return Err(why);
        }
    }
    let deletion = Transaction::new(id).delete(report.key, report.version);
    match host.commit(deletion).await {
        CommitOutcome::Committed { .. } => Ok(()),
        CommitOutcome::Refused { .. } => Err("a record was changed meanwhile".to_owned()),
        CommitOutcome::Unknown => Err("the store did not respond in time".to_owned()),
        CommitOutcome::NotSent { reason } => Err(reason),
    }
}

fn has_owner(layout: &Layout, report: &Report, found: &Snapshot) -> bool {
    let places = owner_keys(layout, report);
    planted!(DeletesKeptLog => return found.records.contains_key(&places[0]));
    let mut owners = places.iter().filter_map(|key| found.records.get(key));
    owners.any(|stored| {
        !stored
            .value
            .read()
            .is_ok_and(|job: JobRecord| job.is_expired())
    })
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
