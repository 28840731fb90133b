//! The steps around the gateway's write of a job (rule K1): its callback is stored first, and what
//! a job that was not taken leaves behind is removed afterwards.
//!
//! # Rules
//!
//! **K1** A callback's record is committed before its job is submitted; if that fails for
//! `operation-timeout`, the submission is refused. If the job is not taken, or the answer names
//! another request's job (C5), the server deletes the job's stored configuration. It also deletes
//! the callback's record, or adds the error of a failed validation to it, and tries that for
//! `short-timeout`. After an `unknown` answer both stay. A record that has had no job for an hour
//! is deleted, guarded by the absence of the job's records.

use crate::identity::JobId;
use crate::input::NewJob;
use crate::jobs::callback::CallbackWriter;
use crate::jobs::sequence::{Host, Sequence};
use crate::output::Answer;
use crate::planted::planted;
use crate::records::job::{JobRefusal, Payload};

/// Hand the job to the gateway, and respond with its answer. A task requests this once at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Submit;

/// The result of a submission that has reached the gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Answered {
    /// The gateway's answer, for the client.
    pub answer: Answer,
    /// The object with the configuration of a job that was not taken, for the host to delete.
    pub released: Option<String>,
}

/// The task that submits one job. It fails with the store's error if the callback cannot be stored.
pub type Submission = Sequence<Submit, Answer, Result<Answered, String>>;

impl Submission {
    /// The job's configuration must be stored already.
    #[must_use]
    pub fn new(job: &NewJob, callback: Option<CallbackWriter>) -> Self {
        let config_object = match &job.config {
            Payload::Object(name) => Some(name.clone()),
            Payload::Inline(_) => None,
        };
        Self::of(|host| submit(host, job.id.clone(), config_object, callback))
    }
}

async fn submit(
    host: Host<Submission>,
    job: JobId,
    config_object: Option<String>,
    mut callback: Option<CallbackWriter>,
) -> Result<Answered, String> {
    if let Some(callback) = &mut callback {
        callback.create(&host).await?;
    }
    let answer = host.request(Submit).await;
    let is_refused = !may_be_taken(&job, &answer);
    if is_refused && let Some(callback) = &mut callback {
        // As in spark-jobserver, only a failed validation is reported to the callback.
        let error = match &answer {
            Answer::JobRefused(JobRefusal::ValidationFailed { error }) => Some(error.clone()),
            _ => None,
        };
        planted!(ValidationNotReported => let error = None);
        // A callback that cannot be cleaned up now expires later.
        let _ = callback.refuse(&host, error).await;
    }
    let released = config_object.filter(|_| is_refused);
    Ok(Answered { answer, released })
}

/// Whether a job of this id exists or may still appear. A repeat under an idempotency key is
/// answered with the job of the first request.
fn may_be_taken(id: &JobId, answer: &Answer) -> bool {
    planted!(CleansUpInDoubt if *answer == Answer::Unknown => return false);
    planted!(RepeatKeepsCallback if matches!(answer, Answer::JobAccepted(_)) => return true);
    match answer {
        Answer::JobAccepted(job) | Answer::JobDone(job) => job.id == *id,
        Answer::JobWaiting { job } => job == id,
        Answer::Unknown => true,
        Answer::Call(_)
        | Answer::CallInProgress { .. }
        | Answer::TooMany { .. }
        | Answer::NotReady { .. }
        | Answer::KeyMismatch
        | Answer::ContextNotFound
        | Answer::JobNotFound
        | Answer::JobRefused(_)
        | Answer::QuotaExceeded(_) => false,
    }
}
