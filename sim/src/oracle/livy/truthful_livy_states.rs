//! `truthful_livy_states`: what a client is told of a batch, a session or a statement was true at
//! some time during its request.
//!
//! | check | assumes |
//! | --- | --- |
//! | a session with its own context fails only if that context has lost the session's driver, or stops | nothing |
//! | an object that exists is found | nothing |
//! | an idle session has no statement to run; a busy object had one, or its job | nothing |
//! | a statement has ended only if its job has, and otherwise that had not ended before the request | nothing |
//!
//! Rules L4, L5.

use super::objects::Objects;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::report::ensure;
use crate::oracle::{Oracle, Violation};
use crate::schedule::model::Request;
use crate::trace::seen::{Seen, TaskSeen};
use doyen_core::identity::JobId;
use doyen_core::jobs::livy::{OperationError, Report, State, StatementState};
use doyen_core::records::context::ContextState;
use doyen_core::records::job::JobState;
use doyen_core::records::livy::{Kind, ObjectId, ObjectRecord, Outcome};
use doyen_core::time::Time;
use std::collections::BTreeMap;

const NAME: &str = "truthful_livy_states";

/// The oracle `truthful_livy_states`.
#[derive(Debug, Default)]
pub(crate) struct TruthfulLivyStates {
    objects: Objects,
    /// The unanswered requests about an object, with their times.
    requests: BTreeMap<String, (ObjectId, Time)>,
}

impl Oracle for TruthfulLivyStates {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE
    }

    fn seen(&mut self, at: Time, seen: &Seen<'_>, facts: &Facts) -> Result<(), Violation> {
        if let Seen::Store(written) = seen
            && let Some(change) = self.objects.apply(written)
            && let Some(object) = &change.after
        {
            let has_failed =
                (object.end.as_ref()).is_some_and(|end| end.outcome == Outcome::Failure);
            let is_session = object.id.kind == Kind::Session && object.owns_context;
            ensure!(
                NAME,
                at,
                !(is_session && has_failed && has_its_driver(object, facts)),
                "failure",
                "{} failed, though its driver runs on",
                object.id
            );
        }
        Ok(())
    }

    fn task_seen(&mut self, at: Time, seen: &TaskSeen<'_>, facts: &Facts) -> Result<(), Violation> {
        match *seen {
            TaskSeen::LivyRequested {
                id,
                object: Some(object),
                ..
            } => _ = self.requests.insert(id.to_owned(), (object, at)),
            TaskSeen::LivyAnswered { id, what, outcome } => {
                match (self.requests.remove(id), outcome) {
                    (Some((object, _)), Err(OperationError::NotFound)) => ensure!(
                        NAME,
                        at,
                        !self.objects.0.contains_key(&object),
                        "not found",
                        "{object} exists, and was not found"
                    ),
                    (Some((_, sent)), Ok(report)) if matches!(what, Request::ReadLivy { .. }) => {
                        check_report(at, sent, report, facts)?;
                    }
                    _ => {}
                }
            }
            _ => {}
        }
        Ok(())
    }
}

fn has_its_driver(session: &ObjectRecord, facts: &Facts) -> bool {
    let context = facts.records.contexts.get(&session.context);
    context.is_some_and(|context| context.value.state == ContextState::Running)
        && session
            .driver
            .is_some_and(|driver| facts.is_current(driver))
}

fn check_report(at: Time, sent: Time, report: &Report, facts: &Facts) -> Result<(), Violation> {
    let records = &facts.records;
    let is_live =
        |job: &JobId| (records.jobs.get(job)).is_some_and(|job| !job.value.state.is_final());
    let had_ended = |job: &JobId| records.done.get(job).is_some_and(|job| job.since < sent);
    let object = &report.object;
    let has_more = object.statements.upcoming().is_some();
    let is_true = match report.state {
        State::Idle => {
            object.driver.is_some() && !has_more && !object.job.as_ref().is_some_and(is_live)
        }
        State::Busy => has_more || object.job.as_ref().is_some_and(|job| !had_ended(job)),
        State::Starting => object.id.kind == Kind::Batch || object.driver.is_none(),
        State::Stopping | State::Ended(_) => true,
    };
    ensure!(
        NAME,
        at,
        is_true,
        "state",
        "{} was reported as {:?}, which the store contradicts",
        object.id,
        report.state
    );
    for statement in &report.statements {
        let job = &statement.planned.id;
        let was_killed = (records.done.get(job)).map(|job| job.value.state == JobState::Killed);
        let is_true = match statement.state {
            StatementState::Waiting | StatementState::Running | StatementState::Cancelling => {
                !had_ended(job)
            }
            StatementState::Cancelled => !is_live(job) && was_killed != Some(false),
            StatementState::Ended => !is_live(job) && was_killed != Some(true),
        };
        ensure!(
            NAME,
            at,
            is_true,
            "statement",
            "statement {} of {} was reported as {:?}, which its job contradicts",
            statement.number,
            object.id,
            statement.state
        );
    }
    Ok(())
}
