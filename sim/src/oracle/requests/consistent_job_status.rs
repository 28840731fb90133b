//! `consistent_job_status`: the answers about a job are consistent, at any server.
//!
//! | check | assumes |
//! | --- | --- |
//! | all answers show the same terminal state, error and result | for error and result, the job has not expired |
//! | a request after an answer with a terminal state gets no earlier state | nothing |
//! | a request after an acknowledgement finds the job | the history has not expired |
//! | a finished job has run, and no job has run more often than its `attempt` says | for `attempt`, the job has not expired |
//! | at most one job runs for an idempotency key | the key has not expired |
//!
//! It needs only the requests and answers of clients, and the runs of jobs. Rules B2, C5, J2, J6.

use crate::backend::Ran;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::{Kind, kind};
use crate::oracle::support::report::{ensure, list};
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::model::Request;
use crate::trace::moved::is_moved;
use crate::trace::observation::{Observation, PerformedEffect};
use doyen_core::identity::JobId;
use doyen_core::input::RequestId;
use doyen_core::output::Answer;
use doyen_core::records::job::{JobRecord, JobState};
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "consistent_job_status";

/// The oracle `consistent_job_status`.
#[derive(Debug, Default)]
pub(crate) struct ConsistentJobStatus {
    /// When each open request was sent, and the job that it reads.
    requests: BTreeMap<RequestId, (Time, Option<JobId>)>,
    /// When each job was first reported to a client.
    acknowledged: BTreeMap<JobId, Time>,
    /// The first terminal state that was reported to a client, and when.
    ends: BTreeMap<JobId, (Time, JobRecord)>,
    runs: BTreeMap<JobId, u32>,
    /// The job ids of the submissions with each idempotency key.
    keys: BTreeMap<String, BTreeSet<JobId>>,
}

impl Oracle for ConsistentJobStatus {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::CLIENT | kinds::PERFORMED
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match *observation {
            Observation::Asked {
                request,
                what,
                key,
                job,
                ..
            } => {
                let read = job.filter(|_| matches!(what, Request::ReadJob { .. }));
                self.requests.insert(request, (at, read.cloned()));
                if let (Request::Submit { .. }, Some(key), Some(job)) = (what, key, job) {
                    self.keys
                        .entry(key.to_owned())
                        .or_default()
                        .insert(job.clone());
                }
            }
            Observation::Answered {
                request, answer, ..
            } => match answer {
                Some(Answer::JobAccepted(job) | Answer::JobDone(job)) => {
                    return self.check_answer(at, request, job);
                }
                Some(Answer::JobNotFound) => return self.not_found(at, request, facts),
                _ => _ = self.requests.remove(&request),
            },
            Observation::Read {
                request,
                key,
                found: Some(found),
                ..
            } if matches!(kind(key), Kind::Job | Kind::Done) => {
                let job = found.and_then(|stored| stored.value.read::<JobRecord>().ok());
                return match job.filter(JobRecord::is_listed) {
                    Some(job) => self.check_answer(at, request, &job),
                    None => self.not_found(at, request, facts),
                };
            }
            Observation::Deed {
                deed: PerformedEffect::JobStarted { job, .. },
                ..
            } => *self.runs.entry(job.clone()).or_default() += 1,
            _ => {}
        }
        Ok(())
    }

    /// Checked last, so that an oracle that sees the cause of a second job reports it first.
    fn end(&mut self, at: Time, _: &Ran, facts: &Facts) -> CheckResult {
        for (key, jobs) in &self.keys {
            let has_run =
                |job: &&JobId| self.runs.contains_key(job) && !facts.expired.contains(job);
            let ran: Vec<_> = jobs.iter().filter(has_run).collect();
            ensure!(
                NAME,
                at,
                ran.len() <= 1,
                "two jobs",
                "several jobs ran for the idempotency key {key}: {}",
                list(ran)
            );
        }
        Ok(())
    }
}

impl ConsistentJobStatus {
    fn check_answer(&mut self, at: Time, request: RequestId, job: &JobRecord) -> CheckResult {
        let (sent, read) = self.requests.remove(&request).unwrap_or((Time::ZERO, None));
        let id = &job.id;
        let state = &job.state;
        // A read also shows a job that was not acknowledged, and may yet be refused (rule J3).
        if read.is_none() || job.is_listed() {
            self.acknowledged.entry(id.clone()).or_insert(at);
        }
        // Over HTTP an acknowledgement says `STARTED`, even of a job that has ended.
        if read.is_none() && *state == JobState::Submitted {
            return Ok(());
        }
        if let Some((since, end)) = self.ends.get(id) {
            // Of a job that has expired before its key, a server reports only the state (rule C5).
            let has_same_outcome = job.error == end.error
                && (job.result == end.result || is_moved(job, end) || is_moved(end, job));
            let is_same = *state == end.state && (has_same_outcome || job.is_expired());
            ensure!(
                NAME,
                at,
                is_same || (!state.is_final() && sent <= *since),
                "changed",
                "at {since} job {id} was reported as {:?}, and now with {}",
                end.state,
                match *state == end.state {
                    true => "another result or error".to_owned(),
                    false => format!("the state {state:?}"),
                }
            );
        } else if state.is_final() {
            let runs = self.runs.get(id).copied().unwrap_or_default();
            ensure!(
                NAME,
                at,
                runs > 0 || *state != JobState::Finished,
                "never ran",
                "job {id} was reported as finished, but its code never ran"
            );
            ensure!(
                NAME,
                at,
                job.is_expired() || runs <= job.attempt().unwrap_or(1),
                "attempts",
                "job {id} ran {runs} times, but {} attempts were reported to its client",
                job.attempt().unwrap_or(1)
            );
            self.ends.insert(id.clone(), (at, job.clone()));
        }
        Ok(())
    }

    fn not_found(&mut self, at: Time, request: RequestId, facts: &Facts) -> CheckResult {
        let Some((sent, Some(job))) = self.requests.remove(&request) else {
            return Ok(());
        };
        let acknowledged = self.acknowledged.get(&job);
        ensure!(
            NAME,
            at,
            acknowledged.is_none_or(|since| sent <= *since) || facts.expired.contains(&job),
            "not found",
            "job {job} was not found, though it had been reported to a client before"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, driver, job_record};
    use crate::schedule::model::At;
    use crate::trace::observation::NodeId;
    use doyen_core::records::job::{JobError, Payload};

    fn history() -> History {
        History::new(ConsistentJobStatus::default(), vec![])
    }

    fn send(history: &mut History, request: u64, what: &Request, key: Option<&str>, job: &str) {
        history.wait(1).sees(&Observation::Asked {
            node: NodeId(1),
            request: RequestId(request),
            what,
            key,
            job: Some(&JobId::new(job)),
            deadline: Time::from_millis(99_000),
        });
    }

    fn submit(history: &mut History, request: u64, key: Option<&str>, job: &str) {
        let what = Request::Submit {
            context: "c".into(),
            job: "x".into(),
            lasts: At(1),
            sync: false,
            fails: false,
            invalid: false,
            adhoc: false,
        };
        send(history, request, &what, key, job);
    }

    /// Sends a read of the job `j`.
    fn read(history: &mut History, request: u64) {
        send(
            history,
            request,
            &Request::ReadJob { job: "x".into() },
            None,
            "j",
        );
    }

    fn answer(history: &mut History, request: u64, answer: &Answer) {
        history.wait(1).sees(&Observation::Answered {
            node: NodeId(1),
            request: RequestId(request),
            answer: Some(answer),
        });
    }

    fn job(state: JobState) -> JobRecord {
        job_record("c", "j", state)
    }

    fn show(history: &mut History, request: u64, job: JobRecord) {
        answer(history, request, &Answer::JobAccepted(Box::new(job)));
    }

    fn run(history: &mut History, job: &str) {
        let job = JobId::new(job);
        let driver = driver(9).incarnation;
        history.performed_effect(109, &PerformedEffect::JobStarted { job, driver });
    }

    /// The rule that the history violates.
    fn broken(history: &mut History) -> Option<String> {
        let fingerprint = history.verdict().err()?.fingerprint;
        Some(fingerprint.replace("consistent_job_status/", ""))
    }

    #[test]
    fn concurrent_reads_show_same_end() {
        let end = || job(JobState::Error);
        let error = Some(JobError::new("", "no"));
        let result = Some(Payload::Inline("1".into()));
        for (second, rule) in [
            (end(), None),
            (job(JobState::Killed), Some("changed")),
            (JobRecord { error, ..end() }, Some("changed")),
            (JobRecord { result, ..end() }, Some("changed")),
        ] {
            let mut history = history();
            read(&mut history, 1);
            read(&mut history, 2);
            show(&mut history, 1, end());
            show(&mut history, 2, second);
            assert_eq!(broken(&mut history).as_deref(), rule);
        }
    }

    #[test]
    fn earlier_state_only_for_earlier_read() {
        for (request, rule) in [(2, None), (3, Some("changed"))] {
            let mut history = history();
            read(&mut history, 1);
            read(&mut history, 2);
            show(&mut history, 1, job(JobState::Killed));
            read(&mut history, 3);
            show(&mut history, request, job(JobState::Running));
            assert_eq!(broken(&mut history).as_deref(), rule);
        }
    }

    #[test]
    fn late_started_only_as_acknowledgement() {
        for (request, rule) in [(2, None), (3, Some("changed"))] {
            let mut history = history();
            read(&mut history, 1);
            show(&mut history, 1, job(JobState::Killed));
            submit(&mut history, 2, Some("k"), "repeat");
            read(&mut history, 3);
            show(&mut history, request, job(JobState::Submitted));
            assert_eq!(broken(&mut history).as_deref(), rule);
        }
    }

    #[test]
    fn acknowledged_job_found_until_expiry() {
        for (request, expired, rule) in [
            (2, false, None),
            (3, true, None),
            (3, false, Some("not found")),
        ] {
            let mut history = history();
            submit(&mut history, 1, None, "j");
            read(&mut history, 2);
            show(&mut history, 1, job(JobState::Submitted));
            history
                .facts
                .expired
                .extend(expired.then(|| JobId::new("j")));
            read(&mut history, 3);
            answer(&mut history, request, &Answer::JobNotFound);
            assert_eq!(broken(&mut history).as_deref(), rule);
        }
    }

    /// A finished job has run, but no more often than its attempts say.
    #[test]
    fn runs_match_reported_attempts() {
        for (state, runs, attempt, rule) in [
            (JobState::Error, 0, None, None),
            (JobState::Finished, 0, None, Some("never ran")),
            (JobState::Finished, 1, None, None),
            (JobState::Finished, 2, None, Some("attempts")),
            (JobState::Finished, 2, Some(2), None),
            (JobState::Killed, 3, Some(2), Some("attempts")),
        ] {
            let mut history = history();
            (0..runs).for_each(|_| run(&mut history, "j"));
            let mut job = job(state);
            job.rest
                .extend(attempt.map(|attempt: u32| ("attempt".to_owned(), attempt.into())));
            read(&mut history, 1);
            show(&mut history, 1, job);
            assert_eq!(broken(&mut history).as_deref(), rule);
        }
    }

    #[test]
    fn one_job_per_key() {
        for (key, second_run, expired, rule) in [
            ("k", "a", false, None),
            ("l", "b", false, None),
            ("k", "b", true, None),
            ("k", "b", false, Some("two jobs")),
        ] {
            let mut history = history();
            submit(&mut history, 1, Some("k"), "a");
            run(&mut history, "a");
            history
                .facts
                .expired
                .extend(expired.then(|| JobId::new("a")));
            submit(&mut history, 2, Some(key), "b");
            run(&mut history, second_run);
            assert_eq!(broken(&mut history).as_deref(), rule);
        }
    }
}
