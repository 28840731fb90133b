//! What this server remembers: the last answers to reads, for while the store is unavailable
//! (rule B3), and where jobs lie.

use crate::storage::logs::status::progress_key;
use axum::body::Bytes;
use doyen_core::identity::{ContextId, JobId};
use doyen_core::records::Versioned;
use doyen_core::records::key::{Key, Layout};
use doyen_core::records::transaction::Stored;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// The most answers that are remembered.
const ANSWERS_MAX: usize = 256;
/// The most bytes of one remembered answer; larger ones are not worth the memory.
const ANSWER_BYTES_MAX: usize = 512 * 1024;
/// The most bytes of all remembered answers: a server at rest is below 20 MiB.
const ALL_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Answers by resource; the one that was written longest ago goes first.
#[derive(Default)]
pub(crate) struct AnswerCache {
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    answers: BTreeMap<String, (Bytes, Instant)>,
    /// Resources in the order in which they came.
    order: VecDeque<String>,
    bytes: usize,
}

impl AnswerCache {
    /// Remembers the last answer of a resource.
    pub(crate) fn remember(&self, resource: &str, answer: Bytes) {
        if resource.len() + answer.len() > ANSWER_BYTES_MAX {
            return;
        }
        let mut inner = self.lock();
        if let Some((known, at)) = inner.answers.get_mut(resource)
            && known.as_ptr() == answer.as_ptr()
            && known.len() == answer.len()
        {
            // The same bytes again: only their age is new.
            *at = Instant::now();
            return;
        }
        inner.remove(resource);
        inner.order.retain(|one| one != resource);
        inner.bytes += resource.len() + answer.len();
        inner
            .answers
            .insert(resource.to_owned(), (answer, Instant::now()));
        inner.order.push_back(resource.to_owned());
        while inner.answers.len() > ANSWERS_MAX || inner.bytes > ALL_BYTES_MAX {
            let Some(oldest) = inner.order.pop_front() else {
                break;
            };
            inner.remove(&oldest);
        }
    }

    /// The last answer of a resource, and when it was read.
    pub(crate) fn last(&self, resource: &str) -> Option<(Bytes, Instant)> {
        self.lock().answers.get(resource).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    fn remove(&mut self, resource: &str) {
        if let Some((answer, _)) = self.answers.remove(resource) {
            self.bytes -= resource.len() + answer.len();
        }
    }
}

/// How many jobs' places are remembered.
const PLACES_MAX: usize = 2_048;

/// Where a job lies while it is not final, and what was last said of it.
pub(crate) struct JobPlace {
    /// The key of its record.
    pub(crate) live: Key,
    /// The key of its context's record of progress.
    pub(crate) progress: Key,
    /// The report of the live record, with the write that it was made from.
    report: Mutex<Option<Versioned<Bytes>>>,
}

impl JobPlace {
    pub(crate) fn new(layout: &Layout, context: &ContextId, job: &JobId) -> Self {
        Self {
            live: layout.job(context, job),
            progress: progress_key(layout, context),
            report: Mutex::default(),
        }
    }

    /// The report of this record, if it was made already.
    pub(crate) fn report_of(&self, stored: &Stored) -> Option<Bytes> {
        let report = self.report.lock().unwrap_or_else(PoisonError::into_inner);
        let report = report.as_ref().filter(|report| report.is_of(stored));
        report.map(|report| report.value.clone())
    }

    /// Keeps the report that was made from this record.
    pub(crate) fn keep_report(&self, report: Bytes, stored: &Stored) {
        let report = Versioned {
            value: report,
            version: stored.version,
            created: stored.created,
            modified: stored.modified,
            written_by: stored.written_by.clone(),
        };
        *self.report.lock().unwrap_or_else(PoisonError::into_inner) = Some(report);
    }
}

/// The places of jobs that were asked for: whoever polls a job need not look for it each time.
#[derive(Default)]
pub(crate) struct JobPlaces(Mutex<BTreeMap<String, Arc<JobPlace>>>);

impl JobPlaces {
    /// The place of a job, which never changes; `None` when it is not remembered.
    pub(crate) fn of(&self, job: &str) -> Option<Arc<JobPlace>> {
        self.lock().get(job).cloned()
    }

    /// Forgets the place of a job that is there no more.
    pub(crate) fn forget(&self, job: &str) {
        self.lock().remove(job);
    }

    /// Remembers a place; the first id, which is the oldest, goes when there are too many.
    pub(crate) fn remember(&self, job: &str, place: &Arc<JobPlace>) {
        let mut places = self.lock();
        if places.contains_key(job) {
            return;
        }
        places.insert(job.to_owned(), Arc::clone(place));
        if places.len() > PLACES_MAX {
            places.pop_first();
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Arc<JobPlace>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::identity::ClusterId;
    use doyen_core::records::transaction::{TransactionId, Version};
    use doyen_core::time::Stamp;

    #[test]
    fn a_report_stands_until_its_record_is_written_again() {
        let layout = Layout::new(&ClusterId::new("c"));
        let place = JobPlace::new(&layout, &ContextId::new("x"), &JobId::new("j"));
        let mut stored = Stored {
            value: "{}".into(),
            version: Version(0),
            created: Stamp(1),
            modified: Stamp(1),
            written_by: TransactionId("t/1".to_owned()),
        };
        assert_eq!(place.report_of(&stored), None);
        let report = Bytes::from_static(b"{}");
        place.keep_report(report.clone(), &stored);
        assert_eq!(place.report_of(&stored), Some(report));
        (stored.version, stored.written_by) = (Version(1), TransactionId("t/2".to_owned()));
        assert_eq!(place.report_of(&stored), None);
    }

    #[test]
    fn it_keeps_the_latest_answers_within_its_bounds() {
        let cache = AnswerCache::default();
        for number in 0..=ANSWERS_MAX {
            cache.remember(&format!("/jobs/{number}"), Bytes::from_static(b"{}"));
        }
        assert!(cache.last("/jobs/0").is_none());
        assert!(cache.last("/jobs/1").is_some());
        for number in 0..20 {
            let large = Bytes::from(vec![b' '; ANSWER_BYTES_MAX - 100]);
            cache.remember(&format!("/large/{number}"), large);
        }
        assert!(cache.lock().bytes <= ALL_BYTES_MAX);
        assert!(cache.last("/large/0").is_none() && cache.last("/large/19").is_some());
        cache.remember("/huge", Bytes::from(vec![b' '; ANSWER_BYTES_MAX + 1]));
        assert!(cache.last("/huge").is_none());
        let inner = cache.lock();
        assert_eq!(inner.order.len(), inner.answers.len());
    }
}
