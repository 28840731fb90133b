//! `no_dangling_records`: a record that leaves the history takes along the idempotency key or the
//! name that leads to it. Nothing else would ever delete those, and the store would fill up.
//!
//! Assumes nothing. Rule C5.

use crate::oracle::support::facts::Facts;
use crate::oracle::support::kinds;
use crate::oracle::support::records::{Kind, kind};
use crate::oracle::support::report::ensure;
use crate::oracle::{CheckResult, Oracle};
use crate::trace::observation::Observation;
use doyen_core::records::call::KeyObject;
use doyen_core::time::Time;

const NAME: &str = "no_dangling_records";

/// The oracle `no_dangling_records`.
#[derive(Debug, Default)]
pub(crate) struct NoDanglingRecords;

impl Oracle for NoDanglingRecords {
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
        let records = &facts.records;
        for key in written.changed {
            let is_deleted = || written.store.get(key).is_none();
            let mut keys = records.keys.values().map(|key| &key.value.object);
            let is_dangling = match kind(key) {
                Kind::Settled if is_deleted() => {
                    keys.any(|it| matches!(it, KeyObject::Call(id) if id.as_str() == key.name()))
                }
                Kind::Done if is_deleted() => {
                    keys.any(|it| matches!(it, KeyObject::Job(id) if id.as_str() == key.name()))
                }
                Kind::Ended if is_deleted() => records
                    .last_names
                    .values()
                    .any(|name| name.value.context.as_str() == key.name()),
                _ => false,
            };
            ensure!(
                NAME,
                at,
                !is_dangling,
                "left behind",
                "`{key}` was deleted, and a key or name that leads to it stays"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::support::history::{History, job_record, layout, server};
    use doyen_core::records::call::KeyRecord;
    use doyen_core::records::job::JobState;
    use doyen_core::store::encode;

    #[test]
    fn key_is_deleted_with_job() {
        for deletes_key in [false, true] {
            let mut history = History::cluster(NoDanglingRecords, Vec::new());
            let job = job_record("a", "j", JobState::Finished);
            let key = KeyRecord {
                request: String::new(),
                object: KeyObject::Job(job.id.clone()),
                rest: Default::default(),
            };
            let both = history
                .fenced()
                .create(layout().done(&job.id), encode(&job))
                .create(layout().idempotency("abcd"), encode(&key));
            let mut deletion = history
                .writes(&server(1, 1), &both)
                .fenced()
                .delete_any(layout().done(&job.id));
            if deletes_key {
                deletion = deletion.delete_any(layout().idempotency("abcd"));
            }
            assert_eq!(
                history.writes(&server(1, 1), &deletion).verdict().is_ok(),
                deletes_key
            );
        }
    }
}
