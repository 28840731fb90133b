//! The field `progress` of a running job.

use crate::storage::logs::status::ProgressRecord;
use axum::body::Bytes;
use doyen_core::identity::JobId;
use doyen_core::records::transaction::Stored;

/// A job's report with its progress, if its context's record of progress has any.
pub(crate) fn add(report: Bytes, job: &str, record: Option<&Stored>) -> Bytes {
    // Clients poll this route, and most jobs are not in the record.
    let record = record.filter(|record| record.value.contains(job));
    let record = record.and_then(|record| record.value.read::<ProgressRecord>().ok());
    let progress = record.and_then(|mut record| record.jobs.remove(&JobId::new(job)));
    let progress = progress.and_then(|progress| serde_json::to_vec(&progress).ok());
    match (report.strip_suffix(b"}"), progress) {
        (Some(head), Some(progress)) => [head, b",\"progress\":", &progress, b"}"].concat().into(),
        _ => report,
    }
}
