//! `no_lost_job`: an acknowledged job reaches a terminal state in the store that matches its
//! engine's report, and every server can read it.
//!
//! | check | assumes |
//! | --- | --- |
//! | an acknowledged job never disappears before it expires; a refused and withdrawn one never returns | nothing |
//! | a reported result is stored before its driver records its own end | nothing |
//! | a reported result is stored within [`STORED`] | a quiet period; a server for a relayed driver |
//! | every acknowledged job ends | the faults end; see [`liveness`] |
//!
//! A job that is stored as refused needs no result for a failure that was reported after its
//! engine's end: its start came too late to run. Rules J2 to J5.

use super::callback_delivery::without_amendments;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::records::{Change, Kind, Transition, kind};
use crate::oracle::support::report::{ensure, or_none};
use crate::oracle::support::{kinds, liveness};
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::{NodeId, Observation, Phase};
use doyen_core::identity::{ContextId, Identity, JobId, Role};
use doyen_core::input::{Command, EffectReport, Input};
use doyen_core::output::{Answer, Effect, Output};
use doyen_core::records::context::{DriverPhase, LifeRecord};
use doyen_core::records::job::{JobRecord, JobState, Payload};
use doyen_core::store::transaction::Stored;
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NAME: &str = "no_lost_job";
/// From the engine's report to the record: two store operations, with slack.
const STORED: Duration = Duration::from_secs(15);

/// The oracle `no_lost_job`.
#[derive(Debug, Default)]
pub(crate) struct NoLostJob {
    acknowledged: BTreeSet<JobId>,
    open: BTreeSet<JobId>,
    reports: BTreeMap<(JobId, NodeId), Report>,
    /// Jobs that were refused and removed.
    withdrawn: BTreeSet<(ContextId, JobId)>,
    /// Drivers whose engine has ended, or that were asked to stop.
    ending: BTreeSet<NodeId>,
    /// Drivers that are stopping their engine, and cannot tell a job's own failure from the stop (J6).
    stopping: BTreeSet<NodeId>,
    /// A job that a recently started server could only read as stale in the final check.
    unsure: Option<JobId>,
}

/// The first result that one engine reported for a job.
#[derive(Debug)]
struct Report {
    node: NodeId,
    at: Time,
    result: Option<Payload>,
    /// The engine was still running.
    running: bool,
    /// It came with the engine's end, so the job may pass to the next attempt instead (J6).
    may_resume: bool,
}

impl Report {
    /// Whether the store still lacks what was reported of this unfinished job.
    fn is_missing_from(&self, job: &JobRecord) -> bool {
        let is_refused = matches!(job.state, JobState::Refused { .. });
        !is_refused || self.running || self.result.is_some()
    }
}

impl Oracle for NoLostJob {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::EFFECT | kinds::CLIENT | kinds::STORE | kinds::REPORT | kinds::COMMAND | kinds::VIEWS
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Answered {
                answer: Some(answer),
                ..
            } => self.answered(at, answer, facts),
            Observation::Input {
                node,
                input: Input::EffectReport(report),
                ..
            } => {
                self.reported(at, *node, report, facts);
                Ok(())
            }
            Observation::Output {
                node,
                output: Output::Effect(Effect::StopEngine),
            } => {
                self.stopping.insert(*node);
                Ok(())
            }
            Observation::Input {
                node,
                input: Input::Command(Command::Leave),
                ..
            } => {
                self.ending.insert(*node);
                Ok(())
            }
            Observation::Store(written) => {
                let writer = facts.process(written.by.incarnation);
                let driver = writer.filter(|process| process.role == Role::Driver);
                for change in &facts.changes {
                    match change {
                        Change::Job(id, step) => {
                            self.check_unfinished(at, id, step, written.by, facts)?;
                        }
                        Change::Life(id, step) => {
                            self.check_driver_end(at, id, step, written.by, facts)?;
                        }
                        Change::Done(id, step) => {
                            if let Some(record) = step.now() {
                                self.open.remove(id);
                                self.ended(at, id, record, driver.map(|process| process.node))?;
                            }
                        }
                        _ => {}
                    }
                }
                Ok(())
            }
            Observation::Read {
                node, key, found, ..
            } if kind(key) == Kind::Done && facts.phase.0 == Phase::Final => {
                self.was_read(at, *node, &JobId::new(key.name()), *found, facts)
            }
            Observation::Views { .. } => self.stored(at, facts),
            _ => Ok(()),
        }
    }

    fn is_settled(&self) -> bool {
        self.open.is_empty() && self.unsure.is_none()
    }

    fn waits_for(&self) -> Option<String> {
        if let Some(job) = &self.unsure {
            return Some(format!("job {job} could only be read as stale"));
        }
        let first = self.open.first()?;
        Some(format!("job {first} was acknowledged and has not ended"))
    }
}

impl NoLostJob {
    fn answered(&mut self, at: Time, answer: &Answer, facts: &Facts) -> CheckResult {
        let (Answer::JobAccepted(job) | Answer::JobDone(job)) = answer else {
            return Ok(());
        };
        self.acknowledged.insert(job.id.clone());
        // C5: a repeat gets the state of a job that has expired before its idempotency key.
        // `consistent_job_status` compares it with any final state that a client has seen.
        if job.is_expired() && job.state.is_final() && facts.expired.contains(&job.id) {
            return Ok(());
        }
        let done = facts.records.done.get(&job.id);
        let live = facts.records.jobs.get(&job.id);
        ensure!(
            NAME,
            at,
            done.is_some() || live.is_some(),
            "not stored",
            "job {} was acknowledged as {}, but is not in the store",
            job.id,
            job.state.name()
        );
        if done.is_none() {
            self.open.insert(job.id.clone());
        }
        let is_final = matches!(answer, Answer::JobDone(_));
        ensure!(
            NAME,
            at,
            !is_final
                || done
                    .is_some_and(|done| without_amendments(&done.value) == without_amendments(job)),
            "answer",
            "job {} was reported to have ended as {}, which differs from its stored result ({})",
            job.id,
            job.state.name(),
            or_none(done.map(|done| done.value.state.name()))
        );
        let validated = job.is_listed();
        ensure!(
            NAME,
            at,
            validated,
            "not validated",
            "job {} was acknowledged as {} before it was validated",
            job.id,
            job.state.name()
        );
        Ok(())
    }

    /// Checks a write or removal of an unfinished job.
    fn check_unfinished(
        &mut self,
        at: Time,
        id: &JobId,
        step: &Transition<JobRecord>,
        by: &Identity,
        facts: &Facts,
    ) -> CheckResult {
        let is_done = facts.records.done.contains_key(id);
        if let Some(record) = step.now() {
            let place = (record.context.clone(), id.clone());
            ensure!(
                NAME,
                at,
                !self.withdrawn.contains(&place),
                "comes again",
                "{by} recorded job {id} again after it was refused and withdrawn"
            );
            return Ok(());
        }
        if let Some(record) = step.was().filter(|_| !is_done) {
            let place = (record.context.clone(), id.clone());
            self.withdrawn.insert(place);
        }
        ensure!(
            NAME,
            at,
            !self.open.contains(id) || is_done,
            "vanished",
            "{by} removed job {id} after it was acknowledged"
        );
        Ok(())
    }

    /// Checks a driver's store heartbeat. After the last one the holder fails the open jobs, and
    /// any result not yet stored is lost.
    fn check_driver_end(
        &self,
        at: Time,
        context: &ContextId,
        step: &Transition<LifeRecord>,
        by: &Identity,
        facts: &Facts,
    ) -> CheckResult {
        let ended = |status: &LifeRecord| matches!(status.phase, DriverPhase::Ended { .. });
        let Some(process) = facts.process(by.incarnation) else {
            return Ok(());
        };
        if process.role != Role::Driver || !step.now().is_some_and(ended) {
            return Ok(());
        }
        let is_open = |id: &JobId, report: &Report| {
            let record = facts.records.jobs.get(id).map(|job| &job.value);
            record.is_some_and(|job| job.context == *context && report.is_missing_from(job))
        };
        let is_due = |report: &Report| report.node == process.node && !report.may_resume;
        let mut known = self.reports.iter().filter(|(_, report)| is_due(report));
        let left = known.find(|((id, _), report)| is_open(id, report));
        ensure!(
            NAME,
            at,
            left.is_none(),
            "left behind",
            "{} recorded its own end before the result of job {} (rule J4)",
            process.name,
            or_none(left.map(|((job, _), _)| job))
        );
        Ok(())
    }

    fn reported(&mut self, at: Time, node: NodeId, report: &EffectReport, facts: &Facts) {
        let (job, result) = match report {
            EffectReport::JobFinished { job, result } => (job, Some(result.clone())),
            EffectReport::JobFailed { job, .. } | EffectReport::JobKilled { job, .. } => {
                (job, None)
            }
            EffectReport::EngineEnded { .. } => {
                self.ending.insert(node);
                return;
            }
            _ => return,
        };
        let running = !self.ending.contains(&node);
        let is_interrupted = match report {
            EffectReport::JobFailed { error, .. } => {
                error.error_class == "doyen.EngineEnded" || self.stopping.contains(&node)
            }
            other => matches!(other, EffectReport::JobKilled { .. }),
        };
        let record = facts.records.jobs.get(job).map(|job| &job.value);
        // `policy_compliance` judges what follows the failure of a supervised application.
        if matches!(report, EffectReport::JobFailed { .. })
            && record.is_some_and(|job| job.supervision().is_some())
        {
            return;
        }
        let resumes =
            record.is_some_and(|job| !job.sync && facts.restart_policy(&job.context).is_some());
        self.reports.entry((job.clone(), node)).or_insert(Report {
            may_resume: resumes && (is_interrupted || !running),
            node,
            at,
            result,
            running,
        });
    }

    fn ended(
        &mut self,
        at: Time,
        id: &JobId,
        record: &JobRecord,
        driver: Option<NodeId>,
    ) -> CheckResult {
        let report = driver.and_then(|node| self.reports.remove(&(id.clone(), node)));
        self.reports.retain(|(job, _), _| job != id);
        let result = report.as_ref().and_then(|report| report.result.as_ref());
        match record.state {
            JobState::Finished => ensure!(
                NAME,
                at,
                record.result.as_ref() == result && result.is_some(),
                "wrong end",
                "job {id} is stored as finished, with a result that its engine did not report"
            ),
            JobState::Killed => ensure!(
                NAME,
                at,
                record.kill,
                "wrong end",
                "job {id} is stored as killed without a request to kill it"
            ),
            JobState::Error
            | JobState::Refused { .. }
            | JobState::Submitted
            | JobState::Running => {
                let finished =
                    result.is_some() && report.as_ref().is_some_and(|report| report.running);
                let large = record
                    .error
                    .as_ref()
                    .is_some_and(|error| error.error_class == "doyen.RecordTooLarge");
                ensure!(
                    NAME,
                    at,
                    !finished || large,
                    "wrong end",
                    "job {id} is stored as {}, though its engine reported that it finished",
                    record.state.name()
                );
            }
        }
        Ok(())
    }

    /// In the final check every server shows every acknowledged job. One that just started may mark
    /// its read as stale.
    fn was_read(
        &mut self,
        at: Time,
        node: NodeId,
        id: &JobId,
        found: Option<Option<&Stored>>,
        facts: &Facts,
    ) -> CheckResult {
        if !self.acknowledged.contains(id) || facts.expired.contains(id) {
            return Ok(());
        }
        if found.is_none() && !facts.calm_for(liveness::membership_limit(facts)) {
            self.unsure = Some(id.clone());
            return Ok(());
        }
        let process = facts.last_at_node(node);
        ensure!(
            NAME,
            at,
            matches!(found, Some(Some(_))),
            "not readable",
            "job {id} cannot be read at {}: {}",
            process.map_or("", |process| process.name.as_str()),
            if found.is_some() {
                "it is not found"
            } else {
                "the read is stale or failed"
            }
        );
        Ok(())
    }

    fn stored(&self, at: Time, facts: &Facts) -> CheckResult {
        if self.reports.is_empty() || !facts.calm_for(STORED) {
            return Ok(());
        }
        let has_server = facts
            .servers()
            .any(|server| at.since(server.began) >= STORED);
        for ((id, _), report) in self.reports.iter().filter(|(_, report)| !report.may_resume) {
            let can_store = facts.at_node(report.node).is_some()
                && (has_server || !facts.relayed.contains(&report.node));
            let record = facts.records.jobs.get(id);
            let is_open = record.is_some_and(|job| report.is_missing_from(&job.value));
            ensure!(
                NAME,
                at,
                !(can_store && is_open) || at.since(report.at) < STORED,
                "not stored in time",
                "the result of job {id} was reported {:.3?} ago and is not stored",
                at.since(report.at)
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{
        History, driver, driver_status, job_record, layout, server,
    };
    use doyen_core::input::RequestId;
    use doyen_core::records::job::JobError;

    fn cluster() -> History {
        let mut history = History::cluster(NoLostJob::default(), vec![]);
        history.creates_context(&server(1, 1), "a");
        history.launches(1, "a", 1, 1);
        history.takes_context(1, "a");
        history.creates_job(&server(2, 1), "a", "j");
        history.moves_job(1, "a", "j", JobState::Running);
        history
    }

    fn answers(history: &mut History, answer: &Answer) {
        history.sees(&Observation::Answered {
            node: NodeId(2),
            request: RequestId(1),
            answer: Some(answer),
        });
    }

    fn accepted(state: JobState) -> Answer {
        Answer::JobAccepted(Box::new(job_record("a", "j", state)))
    }

    #[test]
    fn acknowledged_job_is_awaited() {
        let mut history = cluster();
        answers(&mut history, &accepted(JobState::Running));
        assert!(!history.is_settled());
        history.moves_job(1, "a", "j", JobState::Error);
        assert!(history.is_settled());
        assert_eq!(history.verdict(), Ok(()));
    }

    #[test]
    fn vanished_or_unvalidated_job() {
        let mut history = cluster();
        answers(&mut history, &accepted(JobState::Running));
        let job = JobId::new("j");
        let key = layout().job(&doyen_core::identity::ContextId::new("a"), &job);
        let gone = history.transaction().delete_any(key);
        history.writes(&server(2, 1), &gone);
        assert_eq!(history.fails(), "no_lost_job/vanished");
        let mut history = cluster();
        answers(&mut history, &accepted(JobState::Submitted));
        assert_eq!(history.fails(), "no_lost_job/not validated");
    }

    #[test]
    fn withdrawn_job_never_returns() {
        let mut history = cluster();
        let id = ContextId::new("a");
        let job = JobId::new("j");
        history.creates_job(&server(2, 1), "a", "k");
        let gone = history
            .transaction()
            .delete_any(layout().job(&id, &job))
            .delete_any(layout().job_context(&job));
        history.writes(&server(2, 1), &gone);
        assert_eq!(history.verdict(), Ok(()));
        history.creates_job(&server(2, 1), "a", "j");
        assert_eq!(history.fails(), "no_lost_job/comes again");
    }

    #[test]
    fn unreported_end_is_violation() {
        for state in [JobState::Finished, JobState::Killed] {
            let mut history = cluster();
            history.moves_job(1, "a", "j", state);
            assert_eq!(history.fails(), "no_lost_job/wrong end");
        }
    }

    /// A server that had no time to learn of the job is excused.
    #[test]
    fn finally_readable_at_every_server() {
        for (quiet, settled, good) in [(1_000, false, true), (200_000, true, false)] {
            let mut history = cluster();
            answers(&mut history, &accepted(JobState::Running));
            history.moves_job(1, "a", "j", JobState::Error);
            history.begins(3, 2).phase(Phase::Final).wait(quiet);
            let key = layout().done(&JobId::new("j"));
            let read = |found| Observation::Read {
                node: NodeId(3),
                request: RequestId(2),
                key: &key,
                found,
            };
            history.sees(&read(None));
            assert_eq!(
                (history.is_settled(), history.verdict().is_ok()),
                (settled, good)
            );
            let mut history = cluster();
            answers(&mut history, &accepted(JobState::Running));
            history.phase(Phase::Final).sees(&read(Some(None)));
            assert_eq!(history.fails(), "no_lost_job/not readable");
        }
    }

    fn reports_the_end(history: &mut History) {
        let report = EffectReport::JobFailed {
            job: JobId::new("j"),
            error: JobError::new("", String::new()),
        };
        history.input(101, &Input::EffectReport(report));
    }

    #[test]
    fn reported_end_stored_in_time() {
        let mut history = cluster();
        reports_the_end(&mut history);
        history.wait(20_000).looks();
        assert_eq!(history.fails(), "no_lost_job/not stored in time");
    }

    #[test]
    fn result_stored_before_driver_end() {
        for (stored, good) in [(true, true), (false, false)] {
            let mut history = cluster();
            reports_the_end(&mut history);
            if stored {
                history.moves_job(1, "a", "j", JobState::Error);
            }
            let ended = DriverPhase::Ended {
                orderly: true,
                error: None,
            };
            let key = layout().life(&ContextId::new("a"));
            let last = history
                .transaction()
                .put_any(key, driver_status(Some(1), ended, 9));
            history.writes(&driver(1), &last);
            assert_eq!(history.verdict().is_ok(), good);
        }
    }
}
