//! Which objects exist, and which of them users can still reach through a record.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::records::{Kind, kind};
use crate::trace::observation::{TaskObservation, Written};
use doyen_core::identity::{ContextId, JobId};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Stored;
use doyen_core::time::Time;
use std::collections::{BTreeMap, BTreeSet};

/// The objects and records of a run. It searches the text of records, and so shares nothing with the
/// sweep's own knowledge of them.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    pub(super) objects: BTreeSet<String>,
    /// Kept from the first object on: no record before that names one.
    pub(super) records: BTreeMap<Key, Stored>,
    /// When each request chose or stored an object, by object and request.
    pub(super) chosen: BTreeMap<String, Vec<(String, Time)>>,
}

/// The job of a log's record.
pub(super) fn job_of_log(key: &Key) -> Option<&str> {
    key.name().strip_suffix("-log")
}

/// Whether the history still has this job or context.
pub(super) fn is_in_history(id: &str, facts: &Facts) -> bool {
    let records = &facts.records;
    let job = JobId::new(id);
    let context = ContextId::new(id);
    records.jobs.contains_key(&job)
        || records.done.contains_key(&job)
        || records.contexts.contains_key(&context)
        || records.ended.contains_key(&context)
}

/// Whether this object is the content of a binary, which is named by its hash alone.
pub(super) fn is_binary(object: &str) -> bool {
    !object.contains('-')
}

/// The job and the run of an object that holds the rows of a query: `rows-<job>_<run>_<piece>`.
pub(super) fn query_of(object: &str) -> Option<(&str, &str)> {
    let mut parts = object.strip_prefix("rows-")?.split('_');
    parts.next().zip(parts.next())
}

/// Whether a user of this record needs the object.
pub(super) fn needs(key: &Key, stored: &Stored, object: &str, facts: &Facts) -> bool {
    if let Some(job) = job_of_log(key) {
        // The simulated driver names the transaction after the segment.
        return stored.written_by.0 == object && is_in_history(job, facts);
    }
    let is_used = match kind(key) {
        // A list of a user's uploads says who may use an object, and does not keep it (O4).
        Kind::Other if key.as_str().contains("/uploads/") => false,
        Kind::Context | Kind::Other => true,
        Kind::Job => {
            let job = facts.records.jobs.get(&JobId::new(key.name()));
            job.is_some_and(|job| !job.value.state.is_final())
        }
        // The history shows a job's configuration and result, and only the name of its binary.
        Kind::Done => !is_binary(object),
        _ => false,
    };
    let text = stored.value.as_str();
    if let Some((job, run)) = query_of(object) {
        return is_used && key.name() == job && text.contains(&format!(r#"run\":{run}"#));
    }
    // A hash also begins other names. In a context's settings its closing quote is escaped.
    let is_whole = |(at, _): (usize, &str)| text[at + object.len()..].starts_with(['"', '\\']);
    is_used && text.match_indices(object).any(is_whole)
}

impl Inventory {
    pub(super) fn is_in_use(&self) -> bool {
        !self.chosen.is_empty()
    }

    pub(super) fn observe(&mut self, at: Time, observation: &TaskObservation<'_>) {
        match observation {
            TaskObservation::ObjectStored { name, by }
            | TaskObservation::ObjectChosen { name, by } => {
                let uses = self.chosen.entry((*name).to_owned()).or_default();
                uses.push(((*by).to_owned(), at));
                if matches!(observation, TaskObservation::ObjectStored { .. }) {
                    self.objects.insert((*name).to_owned());
                }
            }
            TaskObservation::ObjectDeleted { name, .. } => _ = self.objects.remove(*name),
            TaskObservation::Store(written) => self.written(written),
            _ => {}
        }
    }

    pub(super) fn written(&mut self, written: &Written<'_>) {
        for key in written.changed.iter().filter(|_| !self.chosen.is_empty()) {
            let may_name = matches!(
                kind(key),
                Kind::Context | Kind::Job | Kind::Done | Kind::Other
            );
            match written.store.get(key).filter(|_| may_name) {
                Some(stored) => self.records.insert(key.clone(), stored.clone()),
                None => self.records.remove(key),
            };
        }
    }

    /// The records whose users need this object.
    pub(super) fn users<'a>(
        &'a self,
        object: &'a str,
        facts: &'a Facts,
    ) -> impl Iterator<Item = &'a Key> {
        let users = self
            .records
            .iter()
            .filter(move |(key, stored)| needs(key, stored, object, facts));
        users.map(|(key, _)| key)
    }
}
