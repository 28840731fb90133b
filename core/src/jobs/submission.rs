//! The steps around the gateway's write of a job (rule K1): its callback is stored first, and what
//! a job that was not taken leaves behind is removed afterwards.

use crate::identity::JobId;
use crate::input::NewJob;
use crate::jobs::callback::CallbackWriter;
use crate::jobs::task::{Reply, Step, Task};
use crate::output::Answer;
use crate::planted::planted;
use crate::records::job::{JobRefusal, Payload};
use crate::time::Time;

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
#[derive(Debug)]
pub struct Submission {
    job: JobId,
    config_object: Option<String>,
    callback: Option<CallbackWriter>,
    /// The result, while the callback is cleaned up.
    answered: Option<Answered>,
}

type Next = Step<Submit, Result<Answered, String>>;

impl Submission {
    /// The job's configuration must be stored already.
    #[must_use]
    pub fn new(job: &NewJob, callback: Option<CallbackWriter>) -> Self {
        Self {
            job: job.id.clone(),
            config_object: match &job.config {
                Payload::Object(name) => Some(name.clone()),
                Payload::Inline(_) => None,
            },
            callback,
            answered: None,
        }
    }

    /// Whether a job of this id exists or may still appear. A repeat under an idempotency key is
    /// answered with the job of the first request.
    fn may_be_taken(&self, answer: &Answer) -> bool {
        planted!(CleansUpInDoubt if *answer == Answer::Unknown => return false);
        planted!(RepeatKeepsCallback if matches!(answer, Answer::JobAccepted(_)) => return true);
        match answer {
            Answer::JobAccepted(job) | Answer::JobDone(job) => job.id == self.job,
            Answer::JobWaiting { job } => *job == self.job,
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

    fn clean_up(&mut self, now: Time, answer: Answer) -> Next {
        if self.may_be_taken(&answer) {
            let released = None;
            return Step::Done(Ok(Answered { answer, released }));
        }
        if let Some(callback) = &mut self.callback {
            // As in spark-jobserver, only a failed validation is reported to the callback.
            let error = match &answer {
                Answer::JobRefused(JobRefusal::ValidationFailed { error }) => Some(error.clone()),
                _ => None,
            };
            planted!(ValidationNotReported => let error = None);
            callback.refuse(error);
        }
        let released = self.config_object.take();
        self.answered = Some(Answered { answer, released });
        self.write(now)
    }

    fn write(&mut self, now: Time) -> Next {
        match &mut self.callback {
            Some(callback) => Step::Commit(callback.transaction(now)),
            None => self.written(Ok(())),
        }
    }

    fn written(&mut self, result: Result<(), String>) -> Next {
        match (self.answered.take(), result) {
            // A callback that cannot be cleaned up now expires later.
            (Some(answered), _) => Step::Done(Ok(answered)),
            (None, Ok(())) => Step::Request(Submit),
            (None, Err(reason)) => Step::Done(Err(reason)),
        }
    }
}

impl Task for Submission {
    type Request = Submit;
    type Response = Answer;
    type Outcome = Result<Answered, String>;

    fn next(&mut self, now: Time, reply: Reply<Answer>) -> Next {
        match (reply, &self.callback) {
            (Reply::Response(answer), _) => self.clean_up(now, answer),
            (Reply::Committed(outcome), Some(callback)) => match callback.result(now, outcome) {
                Some(result) => self.written(result),
                None => Step::Wait(CallbackWriter::RETRY_INTERVAL),
            },
            _ => self.write(now),
        }
    }
}
