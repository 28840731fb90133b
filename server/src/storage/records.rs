//! Decodes the records of a read for those who only show them.

use doyen_core::records::job::{JobError, JobRecord, JobState};
use doyen_core::store::content::Record;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Snapshot;
use doyen_core::store::{Versioned, decode};

/// The record under this key, if it is there and can be read; one that cannot is reported.
pub(crate) fn record<T: Record>(
    snapshot: &Snapshot,
    key: &Key,
    what: &'static str,
) -> Option<Versioned<T>> {
    let stored = snapshot.records.get(key)?;
    decode(key, what, stored)
        .inspect_err(|error| tracing::error!(%error, "skipping a record"))
        .ok()
}

/// The records of a folder; those that cannot be read are reported and left out.
pub(crate) fn records<T: Record>(snapshot: &Snapshot, folder: &Key, what: &'static str) -> Vec<T> {
    snapshot
        .in_folder(folder)
        .filter_map(|(key, _)| record(snapshot, key, what))
        .map(|versioned| versioned.value)
        .collect()
}

/// The error that a job shows; a killed one always has one.
pub(crate) fn error_of(job: &JobRecord) -> Option<JobError> {
    match &job.state {
        JobState::Submitted | JobState::Running | JobState::Finished => None,
        JobState::Refused { refusal } => Some(job.refused(refusal)),
        JobState::Error => job.error.clone(),
        JobState::Killed => job.error.clone().or_else(|| {
            Some(JobError::new(
                "spark.jobserver.JobManagerActor$JobKilledException",
                format!("Job {} killed", job.id),
            ))
        }),
    }
}
