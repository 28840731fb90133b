//! `no_lost_object`: nothing that a user can still reach is deleted.
//!
//! | check | assumes |
//! | --- | --- |
//! | a binary's versions, a data file's content, and the class paths of open jobs and contexts exist | see below |
//! | a job's configuration, result and log exist as long as the history has the job | the same |
//! | so do the rows of a finished query, however long it ran | nothing |
//! | the history keeps a job or context for `cleanup-after` | accurate store timestamps |
//!
//! A request may lose an object if it takes an hour from choosing the object to recording it. In a
//! simulation that hour is [`SEARCH_AGAIN_AFTER`]. A request records an object once, except for an
//! upload in doubt whose binary was deleted meanwhile (O2, O4).

use super::inventory::{Inventory, is_binary, is_in_history, job_of_log, needs, query_of};
use crate::env::tasks::SEARCH_AGAIN_AFTER;
use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::Change;
use crate::oracle::support::report::{ensure, or_none};
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::crash_point::LEAP;
use crate::trace::observation::{Observation, TaskObservation, Written};
use doyen_core::identity::ContextId;
use doyen_core::time::{Stamp, Time};
use std::collections::BTreeSet;

const NAME: &str = "no_lost_object";

/// The oracle `no_lost_object`.
#[derive(Debug, Default)]
pub(crate) struct NoLostObject {
    inventory: Inventory,
    /// The objects and requests that a record has joined.
    recorded: BTreeSet<(String, String)>,
    /// Objects that a request recorded too late.
    excused: BTreeSet<String>,
    /// The highest time that the store has shown.
    stamp: Stamp,
}

impl Oracle for NoLostObject {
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
        self.stamp = self.stamp.max(written.stamp);
        self.check_history(at, facts)?;
        self.inventory.written(written);
        self.check_records(at, written, facts)
    }

    fn task_seen(
        &mut self,
        at: Time,
        observation: &TaskObservation<'_>,
        facts: &Facts,
    ) -> CheckResult {
        self.inventory.observe(at, observation);
        match observation {
            TaskObservation::Store(written) => self.check_records(at, written, facts)?,
            TaskObservation::ObjectDeleted { node, name } if !self.excused.contains(*name) => {
                let user = self.inventory.users(name, facts).next();
                ensure!(
                    NAME,
                    at,
                    user.is_none(),
                    "deleted",
                    "{} deleted the object {name}, which `{}` needs",
                    facts.name_at(*node),
                    or_none(user)
                );
            }
            _ => {}
        }
        Ok(())
    }
}

impl NoLostObject {
    fn check_history(&self, at: Time, facts: &Facts) -> CheckResult {
        for change in &facts.changes {
            let (id, created) = match change {
                Change::Done(id, step) if step.after.is_none() => (
                    id.as_str(),
                    step.before.as_ref().map(|stored| stored.created),
                ),
                Change::Ended(id, step) if step.after.is_none() => (
                    id.as_str(),
                    step.before.as_ref().map(|stored| stored.created),
                ),
                _ => continue,
            };
            let due = created.map(|created| created.after(facts.times.cleanup_after));
            ensure!(
                NAME,
                at,
                facts.mixed || due <= Some(self.stamp.after(LEAP)),
                "history",
                "{id} was deleted from the history before cleanup-after"
            );
        }
        Ok(())
    }

    fn check_records(&mut self, at: Time, written: &Written<'_>, facts: &Facts) -> CheckResult {
        for key in written
            .changed
            .iter()
            .filter(|_| self.inventory.is_in_use())
        {
            let Some(stored) = self.inventory.records.get(key) else {
                ensure!(
                    NAME,
                    at,
                    job_of_log(key).is_none_or(|job| !is_in_history(job, facts)),
                    "log",
                    "{} deleted the log `{key}`, though the history has its job",
                    facts.name(written.by)
                );
                continue;
            };
            let named = self.inventory.chosen.iter();
            for (object, requests) in named.filter(|(object, _)| needs(key, stored, object, facts))
            {
                // A context from a spare does not have the id of its request.
                let context = facts.records.contexts.get(&ContextId::new(key.name()));
                let creation = context.map(|context| context.value.creation());
                let is_its = |id: &str| {
                    key.name().starts_with(id)
                        || creation.as_ref().is_some_and(|call| call.as_str() == id)
                        || stored.written_by.0.starts_with(id)
                        || object.contains(id)
                };
                for (id, chosen) in requests.iter().filter(|(id, _)| is_its(id)) {
                    let is_first = self.recorded.insert((object.clone(), id.clone()));
                    let is_upload = is_binary(object) && stored.written_by.0.starts_with(id);
                    let is_late = at.since(*chosen) >= SEARCH_AGAIN_AFTER;
                    if (is_first || is_upload) && is_late && query_of(object).is_none() {
                        self.excused.insert(object.clone());
                    }
                }
                ensure!(
                    NAME,
                    at,
                    self.inventory.objects.contains(object) || self.excused.contains(object),
                    "missing",
                    "`{key}` needs the object {object}, which was deleted"
                );
            }
        }
        Ok(())
    }
}
