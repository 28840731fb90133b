//! `consistent_job_status`: what clients are told about a job fits together, at any server.
//!
//! | check | assumes |
//! | --- | --- |
//! | all answers show the same terminal state, error and result | nothing |
//! | a request after an answer with a terminal state gets no earlier state | nothing |
//! | a request after an acknowledgement finds the job | the history has not expired |
//! | a finished job has run, and no job has run more often than its `attempt` says | nothing |
//!
//! It needs only what clients asked and were told, and the runs of jobs. Rules B2, J2, J6.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::{Kind, kind};
use crate::oracle::support::report::ensure;
use crate::oracle::{Oracle, Violation};
use crate::schedule::model::Request;
use crate::trace::seen::{Deed, Seen};
use doyen_core::identity::JobId;
use doyen_core::input::RequestId;
use doyen_core::output::Answer;
use doyen_core::records::job::{JobRecord, JobState};
use doyen_core::time::Time;
use std::collections::BTreeMap;

const NAME: &str = "consistent_job_status";

/// The oracle `consistent_job_status`.
#[derive(Debug, Default)]
pub(crate) struct ConsistentJobStatus {
    /// When each open request was sent, and the job that it reads.
    requests: BTreeMap<RequestId, (Time, Option<JobId>)>,
    /// When a client was first told of each job.
    acknowledged: BTreeMap<JobId, Time>,
    /// The first terminal state that a client was told, and when.
    ends: BTreeMap<JobId, (Time, JobRecord)>,
    runs: BTreeMap<JobId, u32>,
}

impl Oracle for ConsistentJobStatus {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::CLIENT | kinds::DEED
    }

    fn seen(&mut self, at: Time, seen: &Seen<'_>, facts: &Facts) -> Result<(), Violation> {
        match *seen {
            Seen::Asked {
                request, what, job, ..
            } => {
                let read = job.filter(|_| matches!(what, Request::ReadJob { .. }));
                self.requests.insert(request, (at, read.cloned()));
            }
            Seen::Answered {
                request, answer, ..
            } => match answer {
                Some(Answer::JobAccepted(job) | Answer::JobDone(job)) => {
                    return self.told(at, request, job);
                }
                Some(Answer::JobNotFound) => return self.not_found(at, request, facts),
                _ => _ = self.requests.remove(&request),
            },
            Seen::Read {
                request,
                key,
                found: Some(found),
                ..
            } if matches!(kind(key), Kind::Job | Kind::Done) => {
                let job = found.and_then(|stored| stored.value.read::<JobRecord>().ok());
                return match job.filter(JobRecord::is_listed) {
                    Some(job) => self.told(at, request, &job),
                    None => self.not_found(at, request, facts),
                };
            }
            Seen::Deed {
                deed: Deed::JobStarted { job, .. },
                ..
            } => *self.runs.entry(job.clone()).or_default() += 1,
            _ => {}
        }
        Ok(())
    }
}

impl ConsistentJobStatus {
    fn told(&mut self, at: Time, request: RequestId, job: &JobRecord) -> Result<(), Violation> {
        let sent = self
            .requests
            .remove(&request)
            .map_or(Time::ZERO, |(sent, _)| sent);
        let (id, state) = (&job.id, &job.state);
        self.acknowledged.entry(id.clone()).or_insert(at);
        if let Some((since, end)) = self.ends.get(id) {
            let is_same = (state, &job.error, &job.result) == (&end.state, &end.error, &end.result);
            ensure!(
                NAME,
                at,
                is_same || (!state.is_final() && sent <= *since),
                "changed",
                "a client was told at {since} that job {id} had ended as {:?}, and now another end or \
                 state: {state:?}",
                end.state
            );
        } else if state.is_final() {
            let runs = self.runs.get(id).copied().unwrap_or_default();
            ensure!(
                NAME,
                at,
                runs > 0 || *state != JobState::Finished,
                "never ran",
                "a client was told that job {id} has finished, but its code never ran"
            );
            ensure!(
                NAME,
                at,
                runs <= job.attempt().unwrap_or(1),
                "attempts",
                "job {id} ran {runs} times, but its client was told of {} attempts",
                job.attempt().unwrap_or(1)
            );
            self.ends.insert(id.clone(), (at, job.clone()));
        }
        Ok(())
    }

    fn not_found(&mut self, at: Time, request: RequestId, facts: &Facts) -> Result<(), Violation> {
        let Some((sent, Some(job))) = self.requests.remove(&request) else {
            return Ok(());
        };
        let acknowledged = self.acknowledged.get(&job);
        ensure!(
            NAME,
            at,
            acknowledged.is_none_or(|since| sent <= *since) || facts.expired.contains(&job),
            "not found",
            "job {job} was not found, though a client had been told of it before"
        );
        Ok(())
    }
}
