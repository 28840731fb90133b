//! Pure functions that select the hours of history to scan, and the expired records in them.

use crate::identity::{ContextId, JobId, hour_of};
use crate::planted::planted;
use crate::records::call::{CallRecord, KeyObject};
use crate::records::context::ContextRecord;
use crate::records::job::{JobContextRecord, JobRecord, JobState};
use crate::records::layout::Layout;
use crate::records::long_lived::{LIFE_HOURS, LongLivedRecord};
use crate::records::orphans::payloads;
use crate::records::restore::last_written;
use crate::store::key::Key;
use crate::store::transaction::{Query, Snapshot, Stored, Version};
use crate::store::{RecordError, Versioned, decode};
use crate::time::Stamp;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3_600);

/// How far a far pass scans beyond the retention time, for records that earlier passes could not
/// read or delete.
pub(super) const FAR_HOURS: u64 = 60 * 24;
/// How far an hourly pass scans beyond the retention time. Records are stored under the hour of
/// their id, but expire by the time of their end.
const NEAR_HOURS: u64 = LIFE_HOURS + 2;
/// The page size for each folder: an hour may hold more records than fit one response.
pub(super) const PAGE_RECORDS: usize = 1_000;

/// The retention rules of one pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rules {
    /// The time, by the store's clock.
    pub(super) now: Stamp,
    /// How long records in a terminal state are kept.
    pub(super) keep: Duration,
    /// How long idempotency keys are kept after their object's end (C5).
    pub(super) grace: Duration,
}

/// A record to delete, or whose idempotency key to delete, with the linked records to read first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Item {
    /// The record to delete; `None` if it stays.
    pub(super) record: Option<(Key, Version)>,
    /// Its idempotency key, deleted only while it belongs to this object: a refused call freed its
    /// key, and another call may have taken it (C5).
    pub(super) key: Option<(Key, KeyObject)>,
    /// The name's last-context record, deleted only while it names this context.
    pub(super) last: Option<(Key, ContextId)>,
    /// The pointer to an imported job, deleted with the job.
    pub(super) pointer: Option<Key>,
    /// Objects of the binary store that the record owns.
    pub(super) objects: Vec<String>,
    /// The key that the record points to: the job of a `job-context`, or a long-lived record.
    pub(super) place: Option<Key>,
    /// The hour of history of that long-lived record, which must be deleted first.
    pub(super) hour: Option<u64>,
    /// A job that was refused in place.
    pub(super) job: Option<(Key, Version)>,
    /// A job that expires before its idempotency key.
    pub(super) expiry: Option<Expiry>,
    /// Whether this is an operation that changed nothing (C9).
    pub(super) is_refusal: bool,
}

/// Replaces a job's record with the part that its idempotency key needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Expiry {
    pub(super) record: (Key, Version),
    pub(super) rest: Box<JobRecord>,
    /// A callback that is pending needs the job's result.
    pub(super) callback: Key,
}

impl Item {
    /// The linked records, to be read before anything is decided.
    pub(super) fn links(&self) -> impl Iterator<Item = &Key> {
        let key = self.key.as_ref().map(|(key, _)| key);
        let last = self.last.as_ref().map(|(key, _)| key);
        let others = self.pointer.iter().chain(&self.place);
        let callback = self.expiry.as_ref().map(|expiry| &expiry.callback);
        key.into_iter().chain(last).chain(others).chain(callback)
    }
}

impl Rules {
    /// How long a job that was refused in place is left for its gateway to remove.
    fn refused_after(&self) -> Duration {
        HOUR.min(self.grace)
    }

    fn ago(&self, age: Duration) -> Stamp {
        let age = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        Stamp(self.now.0.saturating_sub(age))
    }

    fn has_expired(&self, stored: &Stored, after: Duration) -> bool {
        last_written(stored) <= self.ago(after)
    }

    /// The hours of a pass, newest first: those whose keys or records expired recently or, if
    /// `far`, all in which records may be left.
    pub(super) fn hours(&self, far: bool) -> VecDeque<u64> {
        let back = if far { FAR_HOURS } else { NEAR_HOURS };
        let keys = self.ago(self.grace.min(self.keep)).hour();
        let refused = self.ago(self.refused_after()).hour();
        let records = self.ago(self.keep).hour();
        let down_to = |hour: u64| hour.saturating_sub(back).max(1);
        let hours: BTreeSet<u64> = (down_to(keys)..=refused.max(keys))
            .chain(down_to(records)..=records)
            .filter(|hour| *hour > 0)
            .collect();
        hours.into_iter().rev().collect()
    }

    /// The query for an hour's first pages; further pages follow until the hour is read. It
    /// includes records in a terminal state only if any of them may have expired.
    pub(super) fn scan(&self, layout: &Layout, hour: u64) -> Query {
        let may_have_expired = hour <= self.ago(self.grace.min(self.keep)).hour();
        let finals = ["done", "ended", "settled", "long-lived"]
            .into_iter()
            .filter(|_| may_have_expired)
            .chain(["job-context"]);
        finals.fold(Query::default(), |query, what| {
            query.with_page(layout.hour(what, hour), PAGE_RECORDS)
        })
    }

    /// The expired items among an hour's records. Unreadable records are left in place, and the
    /// first one's error is returned.
    pub(super) fn expired(
        &self,
        layout: &Layout,
        hour: u64,
        found: &Snapshot,
    ) -> (VecDeque<Item>, Option<RecordError>) {
        let folder = |what: &str| layout.hour(what, hour);
        let done = folder("done");
        let ended = folder("ended");
        let settled = folder("settled");
        let places = folder("job-context");
        let long_lived = layout.long_lived(hour);
        let mut error = None;
        let mut items = VecDeque::new();
        for (key, stored) in found.records.iter() {
            let item = if key.is_in(&done) {
                decode(key, "a final job", stored).map(|job| self.job(layout, key, stored, job))
            } else if key.is_in(&ended) {
                decode(key, "a final context", stored).map(|c| self.context(layout, key, stored, c))
            } else if key.is_in(&settled) {
                decode(key, "a settled call", stored).map(|c| self.call(layout, key, stored, &c))
            } else if key.is_in(&places) {
                decode(key, "a job's context", stored).map(|p| self.place(layout, key, stored, &p))
            } else if key.is_in(&long_lived) {
                decode(key, "an index of long-lived records", stored)
                    .map(|l| self.long_lived(key, stored, l))
            } else {
                Ok(None)
            };
            match item {
                Ok(item) => items.extend(item),
                Err(damaged) => {
                    error.get_or_insert(damaged);
                }
            }
        }
        (items, error)
    }

    /// A record with an idempotency key is kept at least as long as the key, because nothing else
    /// references the key.
    fn item(
        &self,
        key: &Key,
        stored: &Stored,
        idempotency: Option<(Key, KeyObject)>,
    ) -> Option<Item> {
        let keep = if idempotency.is_some() {
            self.keep.max(self.grace)
        } else {
            self.keep
        };
        let gone = self.has_expired(stored, keep);
        let key_gone = idempotency.is_some() && self.has_expired(stored, self.grace);
        (gone || key_gone).then(|| Item {
            record: gone.then(|| (key.clone(), stored.version)),
            key: idempotency,
            ..Item::default()
        })
    }

    fn job(
        &self,
        layout: &Layout,
        key: &Key,
        stored: &Stored,
        job: Versioned<JobRecord>,
    ) -> Option<Item> {
        let job = job.value;
        if job.imported().is_some() {
            // An imported job's record was written after its end, and passes scan only the hours
            // near its end.
            let has_expired = job.ended.unwrap_or(job.started) <= self.ago(self.keep);
            return has_expired.then(|| Item {
                record: Some((key.clone(), stored.version)),
                pointer: Some(layout.imported(&job.id)),
                objects: objects(&job),
                ..Item::default()
            });
        }
        if let Some(written) = job.written_before_expiry() {
            return (written <= self.ago(self.grace)).then(|| Item {
                record: Some((key.clone(), stored.version)),
                key: job_key(layout, &job),
                ..Item::default()
            });
        }
        let Some(mut item) = self.item(key, stored, job_key(layout, &job)) else {
            return self.has_expired(stored, self.keep).then(|| Item {
                objects: objects(&job),
                expiry: Some(Expiry {
                    record: (key.clone(), stored.version),
                    callback: layout.callback(&job.id),
                    rest: Box::new(job.into_expired(last_written(stored))),
                }),
                ..Item::default()
            });
        };
        if item.record.is_some() {
            item.objects = objects(&job);
        }
        Some(item)
    }

    fn call(
        &self,
        layout: &Layout,
        key: &Key,
        stored: &Stored,
        call: &Versioned<CallRecord>,
    ) -> Option<Item> {
        if call.value.is_short_lived() && self.has_expired(stored, self.grace) {
            // Its key was deleted when it was settled.
            return Some(Item {
                record: Some((key.clone(), stored.version)),
                is_refusal: true,
                ..Item::default()
            });
        }
        let object = KeyObject::Call(call.value.id.clone());
        let digest = call.value.key.as_ref();
        let idempotency = digest.map(|digest| (layout.idempotency(digest), object));
        self.item(key, stored, idempotency)
    }

    fn context(
        &self,
        layout: &Layout,
        key: &Key,
        stored: &Stored,
        context: Versioned<ContextRecord>,
    ) -> Option<Item> {
        planted!(KeepsEndedContexts => return None);
        let mut item = self.item(key, stored, None)?;
        let last = layout.last_context(&context.value.name);
        item.last = Some((last, context.value.id));
        Some(item)
    }

    fn place(
        &self,
        layout: &Layout,
        key: &Key,
        stored: &Stored,
        place: &Versioned<JobContextRecord>,
    ) -> Option<Item> {
        // A job's id consists of letters, digits and dashes, so its name in the path equals the id.
        let job = JobId::new(key.name());
        self.has_expired(stored, self.refused_after())
            .then(|| Item {
                record: Some((key.clone(), stored.version)),
                place: Some(layout.job(&place.value.context, &job)),
                ..Item::default()
            })
    }

    /// An index entry is deleted after the record that it points to, which a scan of that record's
    /// hour finds.
    fn long_lived(
        &self,
        key: &Key,
        stored: &Stored,
        named: Versioned<LongLivedRecord>,
    ) -> Option<Item> {
        let place = named.value.record;
        self.has_expired(stored, self.keep).then(|| Item {
            record: Some((key.clone(), stored.version)),
            hour: hour_of(place.name()),
            place: Some(place),
            ..Item::default()
        })
    }

    /// Decides about a pointer once its target was read. A pointer without a target is deleted, and
    /// so is a `job-context` with its job if the job was refused long ago. `None` means that it
    /// stays.
    pub(super) fn placed(&self, layout: &Layout, item: &Item, found: &Snapshot) -> Option<Item> {
        let place = item.place.clone()?;
        let Some(stored) = found.records.get(&place) else {
            return Some(item.clone());
        };
        if item.hour.is_some() {
            return None;
        }
        let job = decode::<JobRecord>(&place, "a job", stored).ok()?.value;
        let refused = matches!(job.state, JobState::Refused { .. });
        planted!(WaitingIsRefused if job.state == JobState::Submitted => let refused = true);
        (refused && self.has_expired(stored, self.refused_after())).then(|| Item {
            record: item.record.clone(),
            key: job_key(layout, &job),
            job: Some((place, stored.version)),
            objects: objects(&job),
            ..Item::default()
        })
    }
}

fn job_key(layout: &Layout, job: &JobRecord) -> Option<(Key, KeyObject)> {
    let object = KeyObject::Job(job.id.clone());
    let digest = job.key.as_ref()?;
    Some((layout.idempotency(digest), object))
}

/// A job's objects, up to a limit. The sweep deletes the rest of a very large result.
fn objects(job: &JobRecord) -> Vec<String> {
    const OBJECTS_MAX: usize = 8_192;
    payloads(job).take(OBJECTS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 24;

    fn rules(keep_hours: u64) -> Rules {
        Rules {
            now: Stamp(472_222 * 3_600_000 + 60_000),
            keep: HOUR.saturating_mul(u32::try_from(keep_hours).unwrap()),
            grace: HOUR * 24,
        }
    }

    #[test]
    fn far_and_near_pass_ranges() {
        for (keep, far, newest, oldest, count) in [
            (72, false, 1, 78, 30 + 7),
            (72, true, 1, 72 + 60 * DAY, 72 + 60 * DAY),
            (1, false, 1, 7, 7),
            (0, false, 0, 6, 7),
            // Records are found even if they are kept for longer than a far pass looks back.
            (200 * DAY, true, 1, 260 * DAY, 24 + 2 * 60 * DAY + 1),
        ] {
            let rules = rules(keep);
            let hours = rules.hours(far);
            let ago = |hour: Option<&u64>| rules.now.hour() - hour.unwrap();
            let seen = (
                ago(hours.front()),
                ago(hours.back()),
                u64::try_from(hours.len()).unwrap(),
            );
            assert_eq!(seen, (newest, oldest, count), "keep {keep} far {far}");
        }
    }

    #[test]
    fn unread_clock_has_no_hours() {
        let rules = Rules {
            now: Stamp(0),
            ..rules(1)
        };
        assert_eq!(rules.hours(true), VecDeque::new());
    }

    #[test]
    fn only_expired_hours_read_history() {
        let layout = Layout::new(&crate::identity::ClusterId::new("k"));
        let rules = rules(72);
        let hour = rules.now.hour();
        assert_eq!(rules.scan(&layout, hour - 23).pages.len(), 1);
        assert_eq!(rules.scan(&layout, hour - 24).pages.len(), 5);
    }
}
