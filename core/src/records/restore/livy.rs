//! Livy's objects in a restore.
//!
//! # Rules
//!
//! **L9** A restore keeps batches but never launches them, and ends those without a job. It omits
//! sessions, and does not start their contexts again. It raises each counter by one million, past
//! the numbers that the original may have given since. Two restores of one backup give the same
//! numbers.

use super::SavedRecord;
use crate::identity::ContextId;
use crate::records::layout::Layout;
use crate::records::livy::{CounterRecord, End, Kind, NumberRecord, ObjectRecord, Outcome};
use crate::store::content::Content;
use crate::store::key::Key;
use crate::store::own::encode;
use crate::time::Stamp;
use std::collections::{BTreeMap, BTreeSet};

/// The numbers that a restore skips.
const SKIPPED: u32 = 1_000_000;
/// A store may go back to one copy twice, and the site has given numbers in between. So a repair skips
/// one more for each of these milliseconds of the copy's age, up to a limit.
const MILLIS_PER_NUMBER: u64 = 100;
const SKIPPED_FOR_AGE_MAX: u32 = 100_000_000;

/// What the Livy records of a backup show when taken together.
#[derive(Clone, Debug, Default)]
pub(super) struct LivySurvey {
    counters: BTreeMap<Kind, CounterRecord>,
    batches: usize,
    /// By name, the newest batch that holds it. A backup may have seen it pass to another one.
    names: BTreeMap<String, u32>,
    session_contexts: BTreeSet<ContextId>,
    /// The last store heartbeat, which dates the copy.
    heartbeat: Option<Stamp>,
}

pub(super) fn is_of_livy(record: &SavedRecord) -> bool {
    matches!(
        record.kind(),
        "livy-counter" | "livy-batch" | "livy-session" | "livy-name" | "livy-statement"
    )
}

impl LivySurvey {
    pub(super) fn see(&mut self, record: &SavedRecord) {
        match record.kind() {
            "livy-counter" => {
                let kind = Kind::ALL
                    .into_iter()
                    .find(|kind| kind.name() == record.name());
                if let (Some(kind), Ok(saved)) = (kind, record.value.read::<CounterRecord>()) {
                    let counter = self.counters.entry(kind).or_default();
                    (counter.next, counter.rest) = (counter.next.max(saved.next), saved.rest);
                }
            }
            "pulse" => self.heartbeat = Some(record.modified),
            "livy-batch" | "livy-session" => {
                if let Ok(object) = record.value.read::<ObjectRecord>() {
                    self.see_object(object);
                }
            }
            _ => {}
        }
    }

    fn see_object(&mut self, object: ObjectRecord) {
        let counter = self.counters.entry(object.id.kind).or_default();
        counter.next = counter.next.max(object.id.number.saturating_add(1));
        match object.id.kind {
            Kind::Batch => {
                self.batches += 1;
                if let Some(name) = object.name.filter(|_| object.holds_name) {
                    let newest = self.names.entry(name).or_default();
                    *newest = object.id.number.max(*newest);
                }
            }
            Kind::Session if object.owns_context => {
                self.session_contexts.insert(object.context);
            }
            Kind::Session => {}
        }
    }

    /// Whether a context belongs to a session, and so is useless in the new site.
    pub(super) fn is_of_session(&self, context: &ContextId) -> bool {
        self.session_contexts.contains(context)
    }

    /// The records to restore for one Livy record.
    pub(super) fn place(&self, layout: &Layout, record: &SavedRecord) -> Vec<(Key, Content)> {
        let batch = record.value.read::<ObjectRecord>().ok();
        let Some(mut batch) = batch.filter(|_| record.kind() == "livy-batch") else {
            return Vec::new();
        };
        // The job of any other batch has ended, or ends with the restore.
        if batch.job.is_none() && batch.end.is_none() {
            let cause = "This site was restored from a backup in which the batch had not started. It \
                         may have run in the original site, and is not run here";
            batch.end = Some(End::new(Outcome::Failure, cause));
        }
        (batch.planned, batch.starting_bytes) = (None, 0);
        let number = batch.id.number;
        let name = batch
            .name
            .as_ref()
            .filter(|name| self.names.get(*name) == Some(&number));
        let name = name.map(|name| layout.livy_name(Kind::Batch, name));
        batch.holds_name = name.is_some();
        let name = name.map(|key| (key, encode(&NumberRecord { number })));
        name.into_iter()
            .chain([(layout.livy_object(batch.id), encode(&batch))])
            .collect()
    }

    /// The counters of the new site, also those that the original may have begun since. `repaired`
    /// is the time of a repair.
    pub(super) fn counters(&self, layout: &Layout, repaired: Option<Stamp>) -> Vec<(Key, Content)> {
        let age = repaired.zip(self.heartbeat);
        let age = age.map_or(0, |(now, heartbeat)| now.0.saturating_sub(heartbeat.0));
        let for_age = u32::try_from(age / MILLIS_PER_NUMBER).unwrap_or(u32::MAX);
        let skipped = SKIPPED.saturating_add(for_age.min(SKIPPED_FOR_AGE_MAX));
        let counters = Kind::ALL.into_iter().map(|kind| {
            let saved = self.counters.get(&kind).cloned().unwrap_or_default();
            let counter = CounterRecord {
                next: saved.next.saturating_add(skipped),
                objects: if kind == Kind::Batch { self.batches } else { 0 },
                ..saved
            };
            (layout.livy_counter(kind), encode(&counter))
        });
        counters.collect()
    }
}
