//! `clean_livy_ends`: nothing keeps running for a batch or session that is gone, and none goes too
//! early or stays for ever.
//!
//! | check | assumes |
//! | --- | --- |
//! | when an object is released, its own context has ended and is not requested, and its jobs have ended | nothing |
//! | only a released object is removed; an acknowledged deletion has removed it | nothing |
//! | a session expires by its heartbeat only if no request was answered within the timeout | the store's clock does not jump |
//! | it expires as idle only if no statement runs or waits | nothing |
//! | what has ended, lost its driver or has a timeout is released, and then removed | the faults end; for the removal, no jump |
//!
//! Rules L5 to L8.

use super::objects::{ObjectChange, Objects, clock_jumps};
use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::model::Request;
use crate::trace::observation::{Observation, TaskObservation};
use doyen_core::identity::CallId;
use doyen_core::jobs::livy::State;
use doyen_core::records::livy::{Kind, ObjectId, ObjectRecord, Outcome, Timeouts};
use doyen_core::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

const NAME: &str = "clean_livy_ends";
/// The store's clock counts whole milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

/// The oracle `clean_livy_ends`.
#[derive(Debug, Default)]
pub(crate) struct CleanLivyEnds {
    objects: Objects,
    /// When each request was made.
    requested: BTreeMap<String, Time>,
    /// When the last request was made that found the session alive.
    heartbeats: BTreeMap<ObjectId, Time>,
    awaited: Option<String>,
}

impl Oracle for CleanLivyEnds {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        let Observation::Store(written) = observation else {
            return Ok(());
        };
        let change = self.objects.apply(written);
        self.awaited = self
            .objects
            .0
            .values()
            .find_map(|object| awaited(object, facts));
        change.map_or(Ok(()), |change| self.changed(at, &change, facts))
    }

    fn task_seen(&mut self, at: Time, observation: &TaskObservation<'_>, _: &Facts) -> CheckResult {
        match *observation {
            TaskObservation::LivyRequested { id, .. } => {
                _ = self.requested.insert(id.to_owned(), at);
            }
            TaskObservation::LivyAnswered {
                what: Request::DeleteLivy { .. },
                outcome: Ok(report),
                ..
            } => ensure!(
                NAME,
                at,
                !self.objects.0.contains_key(&report.object.id),
                "not deleted",
                "the deletion of {} was acknowledged, but it exists",
                report.object.id
            ),
            TaskObservation::LivyAnswered {
                id,
                what: Request::ReadLivy { .. } | Request::PostStatement { .. },
                outcome: Ok(report),
            } if matches!(report.state, State::Starting | State::Idle | State::Busy) => {
                let last = self.heartbeats.entry(report.object.id).or_default();
                *last = self.requested.get(id).map_or(*last, |made| *made.max(last));
            }
            _ => {}
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        self.awaited.is_none()
    }

    fn waits_for(&self) -> Option<String> {
        self.awaited.clone()
    }
}

/// What has yet to happen to an object, without another request.
fn awaited(object: &ObjectRecord, facts: &Facts) -> Option<String> {
    let owner = facts.records.owners.get(&object.context);
    let driver = owner.and_then(|owner| Some(owner.value.owner.as_ref()?.driver));
    let what = if object.released.is_some() {
        (object.deleted || !clock_jumps(facts)).then_some("removed")?
    } else if object.end.is_some() || object.id.kind == Kind::Batch || object.driver != driver {
        "released"
    } else {
        (object.timeouts != Timeouts::default()).then_some("expired")?
    };
    Some(format!("{} was not {what}", object.id))
}

fn has_live_job(object: &ObjectRecord, facts: &Facts) -> bool {
    let job = object.job.as_ref();
    job.is_some_and(|job| facts.records.jobs.contains_key(job))
}

impl CleanLivyEnds {
    fn changed(&self, at: Time, change: &ObjectChange, facts: &Facts) -> CheckResult {
        let (Some(before), id) = (&change.before, change.id) else {
            return Ok(());
        };
        let Some(after) = &change.after else {
            let is_released = before.released.is_some();
            ensure!(
                NAME,
                at,
                is_released,
                "removed",
                "{id} was removed before it was released"
            );
            return Ok(());
        };
        ensure!(
            NAME,
            at,
            before.end.is_none() || before.end == after.end,
            "end changed",
            "{id} got another end"
        );
        if before.released.is_none() && after.released.is_some() {
            let records = &facts.records;
            let context = &after.context;
            let call = records.calls.get(&CallId::new(context.as_str()));
            let is_requested = call.is_some() && !records.ended.contains_key(context);
            let mut live = records.contexts.values().map(|live| &live.value);
            let has_context = is_requested
                || live.any(|live| {
                    live.id == *context || live.creation().as_str() == context.as_str()
                });
            ensure!(
                NAME,
                at,
                !(has_live_job(after, facts) || (after.owns_context && has_context)),
                "runs on",
                "{id} was released while its job or its context {context} had not ended"
            );
        }
        let has_expired = after
            .end
            .as_ref()
            .is_some_and(|end| end.outcome == Outcome::Expired);
        match before.end.is_none() && has_expired {
            true => self.check_expiry(at, before, facts),
            false => Ok(()),
        }
    }

    fn check_expiry(&self, at: Time, session: &ObjectRecord, facts: &Facts) -> CheckResult {
        let id = session.id;
        let timeouts = session.timeouts;
        let is_busy = has_live_job(session, facts) || session.statements.upcoming().is_some();
        let silence = self
            .heartbeats
            .get(&id)
            .map(|last| at.since(*last) + ROUNDING);
        let has_lapsed = timeouts.heartbeat_ms.is_some_and(|timeout| {
            let timeout = Duration::from_millis(timeout);
            silence.is_none_or(|silence| silence >= timeout) || clock_jumps(facts)
        });
        ensure!(
            NAME,
            at,
            has_lapsed || (timeouts.idle_ms.is_some() && !is_busy),
            "expired",
            "{id} expired, though it was busy or had a recent heartbeat"
        );
        Ok(())
    }
}
