//! Livy's records in the store, rebuilt from its commits.

use crate::oracle::support::facts::Facts;
use crate::schedule::model::FaultKind;
use crate::trace::observation::Written;
use doyen_core::identity::JobId;
use doyen_core::records::livy::{Kind, ObjectId, ObjectRecord, PlannedJob};
use doyen_core::store::key::Key;
use std::collections::BTreeMap;

/// The batches and sessions that exist.
#[derive(Debug, Default)]
pub(super) struct Objects(pub(super) BTreeMap<ObjectId, ObjectRecord>);

/// What one commit did to an object.
pub(super) struct ObjectChange {
    pub(super) id: ObjectId,
    pub(super) before: Option<ObjectRecord>,
    pub(super) after: Option<ObjectRecord>,
}

fn id_of(key: &Key) -> Option<ObjectId> {
    let (folder, number) = key.as_str().rsplit_once('/')?;
    let kind = folder.rsplit_once("/livy-")?.1;
    let kind = Kind::ALL.into_iter().find(|other| other.name() == kind)?;
    Some(kind.id(number.parse().ok()?))
}

impl Objects {
    /// A transaction changes one object at most.
    pub(super) fn apply(&mut self, written: &Written<'_>) -> Option<ObjectChange> {
        if !is_of_livy(written) {
            return None;
        }
        let (key, id) = written
            .changed
            .iter()
            .find_map(|key| Some((key, id_of(key)?)))?;
        let after = written.store.get(key);
        let after = after.and_then(|stored| stored.value.read::<ObjectRecord>().ok());
        let before = match &after {
            Some(record) => self.0.insert(id, record.clone()),
            None => self.0.remove(&id),
        };
        Some(ObjectChange { id, before, after })
    }
}

fn is_of_livy(written: &Written<'_>) -> bool {
    written.transaction.id.0.starts_with("livy/")
}

/// The number and the job of the statement that a commit added.
pub(super) fn added_statement(written: &Written<'_>) -> Option<(u32, JobId)> {
    written.changed.iter().find_map(|key| {
        let stored = written.store.get(key);
        let stored = stored.filter(|_| key.as_str().contains("/livy-statement/"))?;
        let job = stored.value.read::<PlannedJob>().ok()?;
        Some((key.name().parse().ok()?, job.id))
    })
}

/// Whether the store's clock jumps in this run, so that its times say nothing of real ones.
pub(super) fn clock_jumps(facts: &Facts) -> bool {
    facts
        .faults
        .iter()
        .any(|fault| matches!(fault, FaultKind::StampStep { .. }))
}
