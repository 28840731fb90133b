//! Decodes the records of a read for code that only displays them.

use doyen_core::records::job::{JobError, JobRecord, JobState};
use doyen_core::store::content::Record;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Snapshot;
use doyen_core::store::{Versioned, decode};

/// The record under this key, if it is there and can be read; one that cannot is reported.
pub fn record<T: Record>(
    snapshot: &Snapshot,
    key: &Key,
    what: &'static str,
) -> Option<Versioned<T>> {
    let stored = snapshot.records.get(key)?;
    decode(key, what, stored)
        .inspect_err(|error| tracing::error!(%error, "skipping a record"))
        .ok()
}

/// The records of a folder; those that cannot be read are reported and skipped.
pub fn records<T: Record>(snapshot: &Snapshot, folder: &Key, what: &'static str) -> Vec<T> {
    snapshot
        .in_folder(folder)
        .filter_map(|(key, _)| record(snapshot, key, what))
        .map(|versioned| versioned.value)
        .collect()
}

/// The error that a job shows; a killed one always has one.
pub fn error_of(job: &JobRecord) -> Option<JobError> {
    match &job.state {
        JobState::Submitted | JobState::Running | JobState::Finished => None,
        JobState::Refused { refusal } => Some(job.refused(refusal)),
        JobState::Error => job.error.clone(),
        JobState::Killed => {
            let mut error = job.error.clone().unwrap_or_else(|| {
                let class = "spark.jobserver.JobManagerActor$JobKilledException";
                JobError::new(class, format!("Job {} killed", job.id))
            });
            let how = how_killed(&error.stack);
            error.message.extend(how.map(|how| format!(": {how}")));
            Some(error)
        }
    }
}

/// In plain words, the step of a kill that the `stack` of a killed job names.
pub fn how_killed(stack: &str) -> Option<&'static str> {
    Some(match stack.strip_prefix("rung: ")? {
        "not started" => "it had not started yet",
        "cancelled" => "it ended when its work was cancelled",
        "interrupted" => "it ended when it was interrupted",
        "terminated" => "it ended when it was asked to (SIGTERM)",
        "killed" => "it did not end when it was asked to, and was ended by force (SIGKILL)",
        _ => return None,
    })
}
