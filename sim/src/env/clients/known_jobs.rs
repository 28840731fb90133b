//! What clients know of the jobs that they submitted, by their own names for them.

use crate::schedule::model::Request;
use doyen_core::identity::JobId;
use doyen_core::output::Answer;
use std::collections::BTreeMap;

/// The job ids that clients have received.
#[derive(Clone, Debug, Default)]
pub(crate) struct KnownJobs {
    /// Jobs that were accepted.
    pub(crate) taken: BTreeMap<String, JobId>,
    /// Jobs that are in progress, accepted or not. A client that has stopped waiting can still kill
    /// them.
    in_progress: BTreeMap<String, JobId>,
}

impl KnownJobs {
    /// Records the answer to the submission of the job with this name.
    pub(crate) fn on_answer(&mut self, name: &str, answer: &Answer) {
        match answer {
            Answer::JobAccepted(job) | Answer::JobDone(job) => {
                self.taken.insert(name.to_owned(), job.id.clone());
            }
            Answer::JobWaiting { job } => {
                self.in_progress.insert(name.to_owned(), job.clone());
            }
            _ => {}
        }
    }

    /// The job that a client reads or kills; `None` if it never received its id.
    pub(crate) fn asked_for(&self, what: &Request) -> Option<&JobId> {
        match what {
            Request::ReadJob { job } => self.taken.get(job),
            Request::Kill { job } => self.taken.get(job).or_else(|| self.in_progress.get(job)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_job_can_be_killed() {
        let mut known = KnownJobs::default();
        let job = JobId::new("j");
        known.on_answer("a", &Answer::JobWaiting { job: job.clone() });
        let kill = Request::Kill { job: "a".into() };
        let read = Request::ReadJob { job: "a".into() };
        assert_eq!(known.asked_for(&kill), Some(&job));
        assert_eq!(known.asked_for(&read), None);
    }
}
