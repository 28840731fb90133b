//! `job_admission`: a driver starts and queues only the jobs that it may.
//!
//! | check | assumes |
//! | --- | --- |
//! | a context runs no more jobs at once than it has slots (J2) | equal settings |
//! | a driver queues no more jobs than the limit; servers may exceed it (J2) | equal settings |
//! | a job whose kill the driver has read is not started (J2) | nothing |
//! | no job starts while another's result could not be stored; a refusal is no result (J4) | nothing |
//! | a job or kill that is reported to a client as in progress is in the store (J2, W4) | nothing |

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::{Change, Kind, kind};
use crate::oracle::support::report::{ensure, list, or_none};
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::model::Request;
use crate::trace::observation::{NodeId, Observation, PerformedEffect};
use doyen_core::identity::{Incarnation, JobId, Role};
use doyen_core::input::{EffectReport, Input, RequestId, Ticket};
use doyen_core::output::{Answer, Effect, Output};
use doyen_core::records::job::{JobRecord, JobState};
use doyen_core::store::transaction::{CommitOutcome, Operation, Transaction};
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "job_admission";

/// The oracle `job_admission`.
#[derive(Debug, Default)]
pub(crate) struct JobAdmission {
    running: BTreeMap<Incarnation, BTreeSet<JobId>>,
    kills: BTreeSet<RequestId>,
    /// Jobs that a driver has started, whatever their records say so far.
    started: BTreeSet<JobId>,
    /// Jobs that a driver is about to start.
    numbered: BTreeSet<JobId>,
    /// Jobs that the engine refused.
    invalid: BTreeSet<JobId>,
    /// Commits in flight that store a job's result.
    ends: BTreeMap<(NodeId, Ticket), JobId>,
    /// Jobs whose result a driver failed to store.
    unstored: BTreeSet<(NodeId, JobId)>,
    /// Jobs that were refused and removed.
    gone: BTreeSet<JobId>,
    /// Jobs that were queued by a server.
    by_servers: BTreeSet<JobId>,
    /// Commits that queue a job, and whose outcome the driver does not know.
    queueing: BTreeMap<(NodeId, Ticket), JobId>,
    /// Jobs whose driver queued another while such a commit of theirs was in flight. They may have
    /// got a slot and left the queue, which no write shows yet.
    overtaken: BTreeSet<JobId>,
}

impl Oracle for JobAdmission {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        let store = kinds::STORE | kinds::COMMIT | kinds::COMMITTED;
        kinds::PERFORMED | kinds::EFFECT | kinds::REPORT | kinds::CLIENT | store
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Deed { deed: effect, .. } => self.done(at, effect, facts),
            Observation::Output { node, output } => match output {
                Output::Commit {
                    ticket,
                    transaction,
                } => {
                    self.sends(*node, *ticket, transaction);
                    Ok(())
                }
                Output::Effect(Effect::StartJob { job }) => self.starts(at, *node, job, facts),
                _ => Ok(()),
            },
            Observation::Input {
                node,
                input: Input::Committed { ticket, outcome },
                ..
            } => {
                self.answered(*node, *ticket, outcome);
                Ok(())
            }
            Observation::Input {
                input: Input::EffectReport(EffectReport::JobRefused { job, .. }),
                ..
            } => {
                self.invalid.insert(job.clone());
                Ok(())
            }
            Observation::Asked {
                request,
                what: Request::Kill { .. },
                ..
            } => {
                self.kills.insert(*request);
                Ok(())
            }
            Observation::Answered {
                request,
                answer: Some(Answer::JobWaiting { job }),
                ..
            } => self.waits(at, *request, job, facts),
            Observation::Store(written) => {
                let writer = facts.process(written.by.incarnation);
                let is_server = writer.is_some_and(|process| process.role == Role::Server);
                for change in &facts.changes {
                    if let Change::Job(id, step) = change {
                        let was_queued = step.was().is_some_and(|job| job.queued);
                        match step.now() {
                            Some(job) if is_server && job.queued && !was_queued => {
                                self.by_servers.insert(id.clone());
                            }
                            Some(job) => self.queued(at, job, facts)?,
                            None => {
                                self.gone.insert(id.clone());
                            }
                        }
                    }
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

impl JobAdmission {
    fn sends(&mut self, node: NodeId, ticket: Ticket, transaction: &Transaction) {
        let ends = |operation: &&Operation| {
            matches!(operation, Operation::Create { .. }) && kind(operation.key()) == Kind::Done
        };
        for operation in &transaction.operations {
            if let Operation::Put { key, value, .. } = operation
                && kind(key) == Kind::Job
                && let Ok(job) = value.read::<JobRecord>()
            {
                // A job has its slot from when its driver numbers it (J6).
                if job.attempt().is_some() {
                    self.numbered.insert(job.id);
                } else if is_queued(&job) {
                    let others = self.queueing.iter();
                    let others = others.filter(|((by, _), id)| *by == node && **id != job.id);
                    self.overtaken.extend(others.map(|(_, id)| id.clone()));
                    self.queueing.insert((node, ticket), job.id);
                }
            }
        }
        if let Some(done) = transaction.operations.iter().find(ends) {
            let job = JobId::new(done.key().name());
            self.ends.insert((node, ticket), job);
        }
    }

    fn answered(&mut self, node: NodeId, ticket: Ticket, outcome: &CommitOutcome) {
        if *outcome != CommitOutcome::Unknown {
            self.queueing.remove(&(node, ticket));
        }
        let failed = matches!(
            outcome,
            CommitOutcome::Unknown | CommitOutcome::NotSent { .. }
        );
        if let Some(job) = self.ends.remove(&(node, ticket))
            && failed
            && self.started.contains(&job)
            && !self.invalid.contains(&job)
        {
            self.unstored.insert((node, job));
        }
    }

    fn starts(&mut self, at: Time, node: NodeId, job: &JobRecord, facts: &Facts) -> CheckResult {
        ensure!(
            NAME,
            at,
            !job.kill,
            "killed before",
            "job {} was started, though its driver had read the request to kill it",
            job.id
        );
        let blocks = |(at, blocked): &&(NodeId, JobId)| {
            *at == node && facts.records.jobs.contains_key(blocked)
        };
        let blocks = self.unstored.iter().find(blocks);
        ensure!(
            NAME,
            at,
            blocks.is_none(),
            "blocked",
            "job {} was started while the result of job {} could not be stored (rule J4)",
            job.id,
            or_none(blocks.map(|(_, job)| job))
        );
        self.started.insert(job.id.clone());
        Ok(())
    }

    fn done(&mut self, at: Time, effect: &PerformedEffect, facts: &Facts) -> CheckResult {
        match effect {
            PerformedEffect::JobStarted { job, driver } => {
                let running = self.running.entry(*driver).or_default();
                running.insert(job.clone());
                let slots = usize::try_from(facts.limits.jobs_per_context).unwrap_or(usize::MAX);
                ensure!(
                    NAME,
                    at,
                    running.len() <= slots || facts.mixed,
                    "too many",
                    "{driver} runs the jobs {} at once, but its context has {slots} slots",
                    list(running.iter())
                );
            }
            PerformedEffect::JobEnded { job, driver } => {
                if let Some(running) = self.running.get_mut(driver) {
                    running.remove(job);
                }
            }
            PerformedEffect::DriverStarted { .. }
            | PerformedEffect::EngineStarted { .. }
            | PerformedEffect::EngineEnded { .. }
            | PerformedEffect::Killed { .. }
            | PerformedEffect::Verified { .. } => {}
        }
        Ok(())
    }

    fn waits(&self, at: Time, request: RequestId, job: &JobId, facts: &Facts) -> CheckResult {
        let over = facts.records.done.contains_key(job) || self.gone.contains(job);
        let live = facts.records.jobs.get(job);
        ensure!(
            NAME,
            at,
            over || live.is_some(),
            "not written",
            "job {job} was reported as in progress, but it was never recorded"
        );
        let kills = self.kills.contains(&request);
        ensure!(
            NAME,
            at,
            over || !kills || live.is_some_and(|job| job.value.kill),
            "kill not written",
            "job {job} was reported as being killed, but the kill is not recorded"
        );
        Ok(())
    }

    /// Checks the number of jobs that a driver has queued.
    fn queued(&self, at: Time, written: &JobRecord, facts: &Facts) -> CheckResult {
        let waits = |job: &JobRecord| {
            let waits = is_queued(job) && !self.numbered.contains(&job.id);
            waits && !self.started.contains(&job.id) && !self.by_servers.contains(&job.id)
        };
        if !waits(written) {
            return Ok(());
        }
        let jobs = facts.records.jobs.values().map(|job| &job.value);
        let jobs = jobs.filter(|job| job.context == written.context);
        let count = jobs.clone().filter(|job| waits(job)).count();
        let is_overtaken = |job: &&JobRecord| waits(job) && self.overtaken.contains(&job.id);
        let overtaken = jobs.clone().filter(is_overtaken).count();
        let has_slot = |job: &&JobRecord| {
            let got_slot = self.numbered.contains(&job.id) || self.started.contains(&job.id);
            got_slot && !self.invalid.contains(&job.id)
        };
        let slots = usize::try_from(facts.limits.jobs_per_context).unwrap_or(usize::MAX);
        let free_slots = slots.saturating_sub(jobs.filter(has_slot).count());
        let max = usize::try_from(facts.limits.queued_per_context).unwrap_or(usize::MAX);
        ensure!(
            NAME,
            at,
            count.saturating_sub(overtaken.min(free_slots)) <= max || facts.mixed,
            "queue",
            "context {} has {count} queued jobs; the limit is {max}",
            written.context
        );
        Ok(())
    }
}

fn is_queued(job: &JobRecord) -> bool {
    job.queued && job.state == JobState::Submitted && !job.kill
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, driver, job_record, layout, server};
    use doyen_core::identity::ContextId;
    use doyen_core::store::encode;
    use doyen_core::time::Stamp;

    fn history() -> History {
        let mut history = History::cluster(JobAdmission::default(), vec![]);
        history.facts.limits.jobs_per_context = 2;
        history.facts.limits.queued_per_context = 1;
        history.creates_context(&server(1, 1), "a");
        history.launches(1, "a", 1, 1);
        history.takes_context(1, "a");
        history.creates_job(&server(2, 1), "a", "j");
        history
    }

    fn performed_effect(job: &str, begins: bool) -> PerformedEffect {
        let job = JobId::new(job);
        let driver = driver(1).incarnation;
        if begins {
            PerformedEffect::JobStarted { job, driver }
        } else {
            PerformedEffect::JobEnded { job, driver }
        }
    }

    #[test]
    fn running_jobs_limited_by_slots() {
        let mut history = history();
        history
            .performed_effect(101, &performed_effect("j", true))
            .performed_effect(101, &performed_effect("k", true));
        history
            .performed_effect(101, &performed_effect("j", false))
            .performed_effect(101, &performed_effect("l", true));
        assert_eq!(history.verdict(), Ok(()));
        history.performed_effect(101, &performed_effect("m", true));
        assert_eq!(history.fails(), "job_admission/too many");
    }

    #[test]
    fn killed_job_is_not_started() {
        for kill in [false, true] {
            let mut history = history();
            let mut job = job_record("a", "j", JobState::Submitted);
            job.kill = kill;
            let job = Box::new(job);
            history.output(101, &Output::Effect(Effect::StartJob { job }));
            assert_eq!(history.verdict().is_ok(), !kill);
        }
    }

    #[test]
    fn unstored_result_blocks_starts() {
        for good in [true, false] {
            let mut history = history();
            let start = |job| {
                let job = Box::new(job_record("a", job, JobState::Submitted));
                Output::Effect(Effect::StartJob { job })
            };
            history.output(101, &start("j"));
            let done = layout().done(&JobId::new("j"));
            let end = history.transaction().create(done, String::new().into());
            let outcome = if good {
                CommitOutcome::Refused { operation: 0 }
            } else {
                CommitOutcome::Unknown
            };
            let ticket = Ticket(1);
            history.sends(101, &end);
            history.input(101, &Input::Committed { ticket, outcome });
            history.output(101, &start("k"));
            assert_eq!(history.verdict().is_ok(), good);
        }
    }

    fn queues(history: &mut History, job: &str) -> Transaction {
        let mut record = job_record("a", job, JobState::Submitted);
        record.queued = true;
        let key = layout().job(&ContextId::new("a"), &JobId::new(job));
        history.transaction().put_any(key, encode(&record))
    }

    /// The driver learns that its last write was committed.
    fn answer(history: &mut History) {
        let outcome = CommitOutcome::Committed { stamp: Stamp(1) };
        let ticket = Ticket(1);
        history.input(101, &Input::Committed { ticket, outcome });
    }

    #[test]
    fn queued_jobs_are_limited() {
        let mut history = history();
        history.creates_job(&server(2, 1), "a", "k");
        for (job, good) in [("j", true), ("k", false)] {
            let queue = queues(&mut history, job);
            answer(history.writes(&driver(1), &queue));
            assert_eq!(history.verdict().is_ok(), good, "{job}");
        }
    }

    /// A job may leave the queue unseen only while the write that queues it is in flight.
    #[test]
    fn overtaken_job_may_leave_queue() {
        for is_answered in [false, true] {
            let mut history = history();
            history.creates_job(&server(2, 1), "a", "k");
            let first = queues(&mut history, "j");
            let second = queues(&mut history, "k");
            history.writes(&driver(1), &first);
            if is_answered {
                answer(&mut history);
            }
            history.writes(&driver(1), &second);
            assert_eq!(history.verdict().is_ok(), !is_answered);
        }
    }

    #[test]
    fn jobs_queued_by_servers_are_exempt() {
        let mut history = history();
        for job in ["k", "l", "m"] {
            let mut record = job_record("a", job, JobState::Submitted);
            record.queued = true;
            let key = layout().job(&ContextId::new("a"), &JobId::new(job));
            let queue = history.transaction().create(key, encode(&record));
            history.writes(&server(2, 1), &queue);
        }
        assert_eq!(history.verdict(), Ok(()));
    }

    #[test]
    fn reported_progress_is_stored() {
        let kill = Request::Kill { job: "j".into() };
        let asks = |history: &mut History, what: &Request, job: &str| {
            let answer = Answer::JobWaiting {
                job: JobId::new(job),
            };
            let node = NodeId(2);
            let request = RequestId(1);
            history.sees(&Observation::Asked {
                node,
                request,
                what,
                key: None,
                job: None,
                deadline: Time::ZERO,
            });
            history.sees(&Observation::Answered {
                node,
                request,
                answer: Some(&answer),
            });
        };
        let read = Request::ReadJob { job: "j".into() };
        let mut good = history();
        asks(&mut good, &read, "j");
        assert_eq!(good.verdict(), Ok(()));
        let mut unwritten = history();
        asks(&mut unwritten, &read, "k");
        assert_eq!(unwritten.fails(), "job_admission/not written");
        let mut forgotten = history();
        asks(&mut forgotten, &kill, "j");
        assert_eq!(forgotten.fails(), "job_admission/kill not written");
    }
}
