//! Finds the record of a job, which moves when the job ends.

use crate::reads::{damaged, first_record};
use crate::{Error, Service};
use doyen_core::identity::{ContextId, JobId};
use doyen_core::records::imported::ImportedRecord;
use doyen_core::records::job::{JobContextRecord, JobRecord};
use doyen_core::records::layout::Layout;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Query, Snapshot, Stored};
use doyen_core::store::{Versioned, decode};
use doyen_stores::logs::status::progress_key;
use doyen_support::lock::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

const PLACES_MAX: usize = 2_048;

/// The keys of a live job, and what was last read from them.
pub(super) struct JobPlace<T = super::Job> {
    live: Key,
    /// The key of its context's record of progress.
    progress: Key,
    decoded: Mutex<Option<Versioned<Arc<T>>>>,
}

impl<T> JobPlace<T> {
    fn new(layout: &Layout, context: &ContextId, job: &JobId) -> Self {
        Self {
            live: layout.job(context, job),
            progress: progress_key(layout, context),
            decoded: Mutex::default(),
        }
    }

    /// The job, if it was decoded from this version of its record.
    pub(super) fn cached(&self, stored: &Stored) -> Option<Arc<T>> {
        let decoded = lock(&self.decoded);
        let decoded = decoded.as_ref().filter(|job| job.is_of(stored));
        decoded.map(|job| Arc::clone(&job.value))
    }

    pub(super) fn cache(&self, job: Arc<T>, stored: &Stored) {
        *lock(&self.decoded) = Some(Versioned {
            value: job,
            version: stored.version,
            created: stored.created,
            modified: stored.modified,
            written_by: stored.written_by.clone(),
        });
    }
}

/// The places of the jobs that clients poll, by id, so that a poll is one read.
#[derive(Default)]
pub(crate) struct JobPlaces(Mutex<BTreeMap<String, Arc<JobPlace>>>);

impl JobPlaces {
    fn remember(&self, job: &str, place: &Arc<JobPlace>) {
        let mut places = lock(&self.0);
        if !places.contains_key(job) {
            places.insert(job.to_owned(), Arc::clone(place));
        }
        if places.len() > PLACES_MAX {
            // Ids begin with their time, so this is the oldest.
            places.pop_first();
        }
    }
}

/// A job as the store holds it.
pub(super) struct LocatedJob {
    key: Key,
    pub(super) stored: Arc<Stored>,
    /// A read on the way to it that asked for its callback too.
    pub(super) read: Option<Arc<Snapshot>>,
    /// Only if it is live.
    pub(super) place: Option<Arc<JobPlace>>,
    /// The record of its context's progress, if it is live and there is one.
    pub(super) progress: Option<Arc<Stored>>,
}

impl LocatedJob {
    fn done(key: Key, stored: &Arc<Stored>) -> Self {
        Self {
            key,
            read: None,
            stored: Arc::clone(stored),
            place: None,
            progress: None,
        }
    }

    /// `None` if the job has expired.
    pub(super) fn decode(&self) -> Result<Option<JobRecord>, Error> {
        let job = decode::<JobRecord>(&self.key, "a job", &self.stored);
        let job = job.map_err(|error| damaged(&error))?.value;
        Ok(Some(job).filter(|job| !job.is_expired()))
    }
}

/// The record of a job that has ended wins over the live one.
pub(super) async fn locate(service: &Service, id: &str) -> Result<Option<LocatedJob>, Error> {
    let mut place = lock(&service.places.0).get(id).cloned();
    let mut read = None;
    if place.is_none() {
        let layout = service.layout()?;
        let job = JobId::new(id);
        let context_key = layout.job_context(&job);
        let done = layout.done(&job);
        let query = Query::keys([context_key.clone(), done.clone(), layout.callback(&job)]);
        let first = service.read(query).await?;
        if let Some(stored) = first.records.get(&done) {
            let mut found = LocatedJob::done(done, stored);
            found.read = Some(first);
            return Ok(Some(found));
        }
        let found = first_record::<JobContextRecord>(&first, &[context_key], "a job's context")?;
        place = found.map(|found| Arc::new(JobPlace::new(&layout, &found.value.context, &job)));
        read = Some(first);
    }
    if let Some(place) = place {
        let keys = [place.live.clone(), place.progress.clone()];
        let second = service.read(Query::keys(keys)).await?;
        if let Some(stored) = second.records.get(&place.live) {
            service.places.remember(id, &place);
            return Ok(Some(LocatedJob {
                key: place.live.clone(),
                read,
                stored: Arc::clone(stored),
                progress: second.records.get(&place.progress).cloned(),
                place: Some(place),
            }));
        }
        lock(&service.places.0).remove(id);
    }
    // A job that ended meanwhile was missed in both places.
    let layout = service.layout()?;
    let job = JobId::new(id);
    let mut done = layout.done(&job);
    let imported = layout.imported(&job);
    let mut last = service
        .read(Query::keys([done.clone(), imported.clone()]))
        .await?;
    if let Some(pointer) = first_record::<ImportedRecord>(&last, &[imported], "an imported job")? {
        done = pointer.value.record;
        last = service.read(Query::keys([done.clone()])).await?;
    }
    let stored = last.records.get(&done);
    Ok(stored.map(|stored| LocatedJob::done(done.clone(), stored)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::identity::ClusterId;
    use doyen_core::store::transaction::{TransactionId, Version};
    use doyen_core::time::Stamp;

    #[test]
    fn cached_until_rewritten() {
        let layout = Layout::new(&ClusterId::new("c"));
        let place = JobPlace::new(&layout, &ContextId::new("x"), &JobId::new("j"));
        let mut stored = Stored {
            value: "{}".into(),
            version: Version(0),
            created: Stamp(1),
            modified: Stamp(1),
            written_by: TransactionId("t/1".to_owned()),
        };
        assert_eq!(place.cached(&stored), None);
        let report = Arc::new("decoded");
        place.cache(report.clone(), &stored);
        assert_eq!(place.cached(&stored), Some(report));
        (stored.version, stored.written_by) = (Version(1), TransactionId("t/2".to_owned()));
        assert_eq!(place.cached(&stored), None);
    }
}
