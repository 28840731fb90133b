//! `eventual_deletion`: everything that has expired is deleted in the end.
//!
//! | check | assumes |
//! | --- | --- |
//! | an object that no record needs is deleted | the faults end |
//! | jobs, contexts and context operations leave the history after `cleanup-after`; operations, and jobs with a pending callback, within a day | accurate clocks; the faults end before the first clean-up of the history; the next one is an hour later |
//! | the log of a job goes after the job | the faults end |
//!
//! It checks only runs that use the binary store.

use super::inventory::{Inventory, is_in_history, job_of_log};
use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::{Kind, kind};
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::fairness::FIRST_CLEANUP;
use crate::trace::observation::{Observation, Phase, TaskObservation};
use doyen_core::identity::hour_of;
use doyen_core::time::{Stamp, Time};
use std::collections::BTreeMap;
use std::time::Duration;

const NAME: &str = "eventual_deletion";
const DAY: Duration = Duration::from_secs(24 * 3_600);
/// The history is deleted by whole hours.
const HOUR: Duration = Duration::from_secs(3_600);

/// The oracle `eventual_deletion`.
#[derive(Debug, Default)]
pub(crate) struct EventualDeletion {
    inventory: Inventory,
    /// The store's time at the last commit.
    stamp: Stamp,
    healed: Option<Time>,
    /// When the outcome of its callback was added to a job, which is kept from then on.
    amended: BTreeMap<String, Stamp>,
    /// When an operation was last written: a failed creation is rewritten when its key is freed.
    settled: BTreeMap<String, Stamp>,
    /// Something that should be gone, as of the last sample.
    left: Option<String>,
}

impl Oracle for EventualDeletion {
    fn name(&self) -> &'static str {
        NAME
    }

    fn listens(&self) -> u32 {
        kinds::STORE | kinds::VIEWS | kinds::PHASE
    }

    fn seen(&mut self, at: Time, observation: &Observation<'_>, facts: &Facts) -> CheckResult {
        match observation {
            Observation::Store(written) => {
                self.stamp = written.stamp;
                self.inventory.written(written);
                let calls = written
                    .changed
                    .iter()
                    .filter(|key| kind(key) == Kind::Settled);
                self.settled
                    .extend(calls.map(|key| (key.name().to_owned(), written.stamp)));
            }
            Observation::Phase(Phase::Converge) => self.healed = Some(at),
            Observation::Views { .. }
                if self.inventory.is_in_use() && facts.phase.0 == Phase::Converge =>
            {
                self.left = self
                    .expired_history(facts)
                    .or_else(|| self.expired_log(facts))
                    .or_else(|| self.unneeded_object(facts));
            }
            _ => {}
        }
        Ok(())
    }

    fn task_seen(&mut self, at: Time, observation: &TaskObservation<'_>, _: &Facts) -> CheckResult {
        self.inventory.observe(at, observation);
        if let TaskObservation::Store(written) = observation {
            let jobs = written.changed.iter().filter(|key| kind(key) == Kind::Done);
            self.amended
                .extend(jobs.map(|key| (key.name().to_owned(), written.stamp)));
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        self.left.is_none()
    }

    fn waits_for(&self) -> Option<String> {
        self.left
            .as_ref()
            .map(|what| format!("{what} is not deleted"))
    }
}

impl EventualDeletion {
    fn expired_history(&self, facts: &Facts) -> Option<String> {
        if !facts.true_times() || self.healed?.since(Time::ZERO) >= FIRST_CLEANUP {
            return None;
        }
        let has_callback = |job: &str| {
            let mut keys = self.inventory.records.keys();
            keys.any(|key| key.name() == job && key.as_str().contains("/callback/"))
        };
        let records = &facts.records;
        let jobs = records
            .done
            .iter()
            .map(|(id, job)| ("job", id.as_str(), job.created));
        let contexts = records
            .ended
            .iter()
            .map(|(id, context)| ("context", id.as_str(), context.created));
        let calls = records.settled.iter().map(|(id, call)| {
            let written = self.settled.get(id.as_str()).unwrap_or(&call.created);
            ("operation", id.as_str(), *written)
        });
        let mut all = jobs.chain(contexts).chain(calls);
        let (what, id, _) = all.find(|(what, id, created)| {
            let since = self.amended.get(*id).unwrap_or(created).after(HOUR);
            let may_stay = *what == "operation" || has_callback(id);
            since.after(facts.times.cleanup_after) < self.stamp
                && (!may_stay || since.after(DAY) < self.stamp)
        })?;
        Some(format!("the expired {what} {id}"))
    }

    fn expired_log(&self, facts: &Facts) -> Option<String> {
        let is_expired = |job: &&str| {
            let began = Stamp(hour_of(job).unwrap_or_default() * 3_600_000);
            began.after(facts.times.cleanup_after + HOUR) < self.stamp && !is_in_history(job, facts)
        };
        let mut logs = self.inventory.records.keys().filter_map(job_of_log);
        let job = logs.find(is_expired).filter(|_| !facts.mixed)?;
        Some(format!("the log of the deleted job {job}"))
    }

    /// An object of a refused job, or of a log without a job, goes after their records.
    fn unneeded_object(&self, facts: &Facts) -> Option<String> {
        let inventory = &self.inventory;
        let is_named = |object: &&String| {
            let mut records = inventory.records.iter();
            records.any(|(key, stored)| {
                let is_open = key.as_str().contains("/job/") || job_of_log(key).is_some();
                is_open
                    && (stored.value.contains(object.as_str()) || stored.written_by.0 == **object)
            })
        };
        let is_awaited = |object: &&String| {
            facts
                .records
                .places
                .keys()
                .any(|job| object.contains(job.as_str()))
        };
        let mut unneeded = inventory
            .objects
            .iter()
            .filter(|object| inventory.users(object, facts).next().is_none());
        let object = unneeded.find(|object| !is_named(object) && !is_awaited(object))?;
        Some(format!("the unreferenced object {object}"))
    }
}
