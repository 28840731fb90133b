//! `unique_livy_ids`: a request creates one batch, session or statement at most, under an id that nothing
//! had before.
//!
//! | check | assumes |
//! | --- | --- |
//! | no number is given twice, also after a deletion | nothing |
//! | no request creates two objects or statements | nothing |
//! | an acknowledged one was stored under the id that its client got; a refused object never is | nothing |
//! | no two objects hold one name; the counter's totals are those of the records | nothing |
//!
//! Rules L1, L4.

use super::objects::{Objects, added_statement};
use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::schedule::model::Request;
use crate::trace::describe;
use crate::trace::observation::{Observation, TaskObservation, Written};
use doyen_core::jobs::livy::OperationError;
use doyen_core::records::layout::Layout;
use doyen_core::records::livy::{CounterRecord, Kind, ObjectId};
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "unique_livy_ids";

/// An object, or a statement of it.
type Id = (ObjectId, Option<u32>);

/// The oracle `unique_livy_ids`.
#[derive(Debug, Default)]
pub(crate) struct UniqueLivyIds {
    objects: Objects,
    given: BTreeSet<Id>,
    /// What each request has created.
    created: BTreeMap<String, Id>,
    refused: BTreeSet<String>,
}

impl Oracle for UniqueLivyIds {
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
        let Some(change) = self.objects.apply(written) else {
            return Ok(());
        };
        if let (None, Some(object)) = (&change.before, change.after) {
            self.creates(at, object.token, (change.id, None))?;
        }
        if let Some((number, job)) = added_statement(written) {
            self.creates(at, job.to_string(), (change.id, Some(number)))?;
        }
        self.check_totals(at, change.id.kind, written, facts)
    }

    fn task_seen(&mut self, at: Time, observation: &TaskObservation<'_>, _: &Facts) -> CheckResult {
        let TaskObservation::LivyAnswered { id, what, outcome } = observation else {
            return Ok(());
        };
        let creates = matches!(
            what,
            Request::CreateBatch { .. } | Request::CreateSession { .. }
        );
        let reported = match outcome {
            Ok(report) if creates => Some((report.object.id, None)),
            Ok(report) if matches!(what, Request::PostStatement { .. }) => {
                let number = report.statements.first().map(|posted| posted.number);
                Some((report.object.id, number))
            }
            Err(error) if creates && *error != OperationError::Unknown => {
                self.refused.insert((*id).to_owned());
                None
            }
            _ => return Ok(()),
        };
        let stored = self.created.get(*id).copied();
        ensure!(
            NAME,
            at,
            reported == stored,
            "answer",
            "a request {} got {reported:?}, but it created {stored:?}",
            describe::request(what)
        );
        Ok(())
    }
}

impl UniqueLivyIds {
    fn creates(&mut self, at: Time, request: String, id: Id) -> CheckResult {
        let name = match id {
            (object, Some(number)) => format!("statement {number} of {object}"),
            (object, None) => object.to_string(),
        };
        ensure!(
            NAME,
            at,
            self.given.insert(id),
            "reused",
            "{name} was created a second time"
        );
        ensure!(
            NAME,
            at,
            !self.refused.contains(&request),
            "refused",
            "{name} was created by a request that had been refused"
        );
        ensure!(
            NAME,
            at,
            self.created.insert(request, id).is_none(),
            "twice",
            "{name} was created by a request that had created one before"
        );
        Ok(())
    }

    fn check_totals(
        &self,
        at: Time,
        kind: Kind,
        written: &Written<'_>,
        facts: &Facts,
    ) -> CheckResult {
        let objects = self
            .objects
            .0
            .values()
            .filter(|object| object.id.kind == kind);
        let mut names = BTreeSet::new();
        let mut holders = objects.clone().filter(|object| object.holds_name);
        ensure!(
            NAME,
            at,
            holders.all(|object| names.insert(&object.name)),
            "name",
            "two objects of the kind {} hold one name",
            kind.name()
        );
        let cluster = facts.records.cluster.as_ref();
        let key = cluster.map(|cluster| Layout::new(&cluster.value.id).livy_counter(kind));
        let counter = key.and_then(|key| written.store.get(&key)?.value.read().ok());
        let counter: CounterRecord = counter.unwrap_or_default();
        let bytes: usize = objects.clone().map(|object| object.starting_bytes).sum();
        ensure!(
            NAME,
            at,
            (counter.objects, counter.starting_bytes) == (objects.count(), bytes),
            "totals",
            "the counter of the kind {} does not match its records, so its limits are wrong",
            kind.name()
        );
        Ok(())
    }
}
