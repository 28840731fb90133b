//! `ordered_livy_runs`: a batch runs once, and a session's statements run once each, one at a time and in
//! their order.
//!
//! | check | assumes |
//! | --- | --- |
//! | the code of a batch or statement starts once at most | nothing |
//! | statements are submitted in order; only cancelled ones are skipped, and those never run | nothing |
//! | none starts while another of its session runs under the same driver | nothing |
//! | a batch ends without its job only if it was deleted, or its context failed or was refused | the history has not expired |
//! | a batch's outcome is that of its job | the same |
//! | every batch and statement runs, unless its object ends | the faults end |
//!
//! Rules L2 to L4, L8.

use super::objects::{ObjectChange, Objects, added_statement, clock_jumps};
use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::model::Request;
use crate::trace::observation::{Observation, PerformedEffect, TaskObservation};
use doyen_core::identity::{CallId, Incarnation, JobId};
use doyen_core::records::call::{CallOutcome, CallState};
use doyen_core::records::job::JobState;
use doyen_core::records::livy::{Kind, ObjectId, ObjectRecord, Outcome};
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "ordered_livy_runs";

/// The oracle `ordered_livy_runs`.
#[derive(Debug, Default)]
pub(crate) struct OrderedLivyRuns {
    objects: Objects,
    /// The job of each statement that waits, by session and number.
    waiting: BTreeMap<(ObjectId, u32), JobId>,
    submitted: BTreeMap<JobId, ObjectId>,
    started: BTreeSet<JobId>,
    /// The job of each statement, by its client's names of session and statement.
    posted: BTreeMap<(String, String), JobId>,
    /// Statements that a client asked to cancel, and those whose cancellation was acknowledged.
    cancelling: BTreeSet<JobId>,
    cancelled: BTreeSet<JobId>,
    deleting: BTreeSet<ObjectId>,
}

impl Oracle for OrderedLivyRuns {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE | kinds::PERFORMED
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Store(written) => {
                let Some(change) = self.objects.apply(written) else {
                    return Ok(());
                };
                let added = added_statement(written);
                self.waiting
                    .extend(added.map(|(number, job)| ((change.id, number), job)));
                self.changed(at, &change, facts)
            }
            Observation::Deed {
                deed: PerformedEffect::JobStarted { job, driver },
                ..
            } => self.starts(at, job, *driver, facts),
            _ => Ok(()),
        }
    }

    fn task_seen(&mut self, _: Time, observation: &TaskObservation<'_>, _: &Facts) -> CheckResult {
        let job_of = |what: &Request| match what {
            Request::CancelStatement { session, statement } => self
                .posted
                .get(&(session.clone(), statement.clone()))
                .cloned(),
            _ => None,
        };
        match *observation {
            TaskObservation::LivyRequested {
                what: Request::DeleteLivy { .. },
                object,
                ..
            } => self.deleting.extend(object),
            TaskObservation::LivyRequested { what, .. } => self.cancelling.extend(job_of(what)),
            TaskObservation::LivyAnswered {
                id,
                what:
                    Request::PostStatement {
                        session, statement, ..
                    },
                outcome: Ok(_),
            } => {
                self.posted
                    .insert((session.clone(), statement.clone()), JobId::new(id));
            }
            TaskObservation::LivyAnswered {
                what,
                outcome: Ok(_),
                ..
            } => self.cancelled.extend(job_of(what)),
            _ => {}
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        self.waits_for().is_none()
    }

    fn waits_for(&self) -> Option<String> {
        let mut live = self
            .objects
            .0
            .values()
            .filter(|object| object.end.is_none());
        live.find_map(|object| match object.statements.upcoming() {
            _ if object.driver.is_none() => Some(format!("{} was not launched", object.id)),
            Some(number) => Some(format!("statement {number} of {} waits", object.id)),
            None => None,
        })
    }
}

impl OrderedLivyRuns {
    fn changed(&mut self, at: Time, change: &ObjectChange, facts: &Facts) -> CheckResult {
        let (Some(before), Some(after), id) = (&change.before, &change.after, change.id) else {
            return Ok(());
        };
        if before.end.is_none() && id.kind == Kind::Batch {
            self.check_end(at, after, facts)?;
        }
        let Some(job) = after.job.as_ref().filter(|_| after.job != before.job) else {
            return Ok(());
        };
        self.submitted.insert(job.clone(), id);
        ensure!(
            NAME,
            at,
            before.end.is_none() && (id.kind == Kind::Session || before.job.is_none()),
            "submitted",
            "job {job} was submitted for {id}, which had ended or had a job"
        );
        if id.kind == Kind::Batch {
            return Ok(());
        }
        ensure!(
            NAME,
            at,
            !self.cancelled.contains(job),
            "cancelled",
            "job {job} of {id} was submitted after its statement had been cancelled"
        );
        let cancelling = &self.cancelling;
        let session = (id, 0)..=(id, u32::MAX);
        let mut waiting = self.waiting.range(session.clone());
        let next = waiting.find(|(_, other)| *other == job || !cancelling.contains(*other));
        let number = next
            .filter(|(_, other)| *other == job)
            .map(|((_, number), _)| *number);
        ensure!(
            NAME,
            at,
            number.is_some(),
            "order",
            "job {job} of {id} was submitted out of turn"
        );
        self.waiting
            .retain(|key, _| !session.contains(key) || Some(key.1) > number);
        Ok(())
    }

    fn check_end(&self, at: Time, batch: &ObjectRecord, facts: &Facts) -> CheckResult {
        let (Some(end), records) = (&batch.end, &facts.records) else {
            return Ok(());
        };
        let job = batch.job.as_ref().and_then(|job| records.done.get(job));
        let state = job.map(|job| &job.value.state);
        let call = records.settled.get(&CallId::new(batch.context.as_str()));
        let is_refused = call.is_some_and(|call| {
            matches!(
                call.value.progress,
                CallState::Settled {
                    outcome: CallOutcome::TooMany { .. }
                }
            )
        });
        let is_true = match end.outcome {
            Outcome::Stopped => self.deleting.contains(&batch.id),
            Outcome::Success => state == Some(&JobState::Finished),
            Outcome::Failure => state == Some(&JobState::Error),
            Outcome::Killed => state == Some(&JobState::Killed),
            Outcome::StartFailure => is_refused || records.ended.contains_key(&batch.context),
            Outcome::Expired => false,
        };
        ensure!(
            NAME,
            at,
            is_true || (clock_jumps(facts) && !facts.expired.is_empty()),
            "outcome",
            "{} ended as {:?} ({}), which its job and context contradict",
            batch.id,
            end.outcome,
            end.cause
        );
        Ok(())
    }

    fn starts(&mut self, at: Time, job: &JobId, driver: Incarnation, facts: &Facts) -> CheckResult {
        let Some(id) = self.submitted.get(job) else {
            return Ok(());
        };
        ensure!(
            NAME,
            at,
            self.started.insert(job.clone()),
            "twice",
            "job {job} of {id} ran twice"
        );
        let is_sibling = |other: &JobId| other != job && self.submitted.get(other) == Some(id);
        ensure!(
            NAME,
            at,
            !facts
                .runs
                .iter()
                .any(|(other, by)| *by == driver && is_sibling(other)),
            "overlap",
            "job {job} started while another statement of {id} ran"
        );
        Ok(())
    }
}
