//! Reads an object with the records that it references.
//!
//! A read of several records is not a snapshot. So a record counts only if the object was known to
//! reference it before the read began, and a context or job that is found neither live nor ended is
//! read once more.

use crate::identity::{CallId, ContextId, Incarnation, JobId};
use crate::records::call::{CallOutcome, CallRecord, CallState};
use crate::records::context::{ContextRecord, ContextState, OwnerRecord};
use crate::records::job::JobRecord;
use crate::records::layout::Layout;
use crate::records::livy::{ObjectId, ObjectRecord, PlannedJob};
use crate::store::content::Record;
use crate::store::key::Key;
use crate::store::transaction::{Query, Snapshot, Version};
use crate::store::{RecordError, Versioned, decode};
use crate::time::Stamp;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::replace;
use std::ops::Range;

/// The reads of one object.
#[derive(Clone, Debug)]
pub(super) struct Reader {
    pub(super) id: ObjectId,
    /// Any earlier version of its record. If it still references the right records, one read is
    /// enough.
    pub(super) known: Option<ObjectRecord>,
    /// The statements that are read too, with their jobs.
    pub(super) statements: Range<u32>,
    statement_jobs: BTreeMap<u32, JobId>,
    has_missed: bool,
}

/// The result of one read.
pub(super) enum ReadResult {
    /// There is no such object.
    Absent,
    /// Another read is needed.
    Incomplete,
    Complete(Box<ObjectView>),
}

/// An object with its context and its last job. These two are not read for a released object.
pub(super) struct ObjectView {
    pub(super) object: Versioned<ObjectRecord>,
    pub(super) context: ContextStatus,
    pub(super) job: JobStatus,
    /// The operation that was to create its context, if that is settled and the object is starting.
    pub(super) creation: Option<CallRecord>,
    found: Snapshot,
}

pub(super) enum ContextStatus {
    /// Its creation is not decided yet, or took a spare that the object does not reference yet.
    Requested,
    /// Its creation was refused or has expired.
    Refused,
    Live(
        Versioned<ContextRecord>,
        Option<Box<Versioned<OwnerRecord>>>,
    ),
    Ended(ContextRecord),
    /// It has left the history.
    Gone,
}

pub(super) enum JobStatus {
    NotSubmitted,
    Live(Versioned<JobRecord>),
    Ended(JobRecord),
    /// It has left the history.
    Gone,
}

/// A driver that accepts jobs, and the versions that guard a job for it (J1).
#[derive(Clone, Copy)]
pub(super) struct Attempt {
    pub(super) driver: Incarnation,
    pub(super) context: Version,
    pub(super) owner: Version,
}

pub(super) fn find<T: Record>(
    found: &Snapshot,
    key: &Key,
    what: &'static str,
) -> Result<Option<Versioned<T>>, RecordError> {
    let stored = found.records.get(key);
    stored.map(|stored| decode(key, what, stored)).transpose()
}

impl Reader {
    pub(super) const fn new(id: ObjectId, known: Option<ObjectRecord>) -> Self {
        Self {
            id,
            known,
            statements: 0..0,
            statement_jobs: BTreeMap::new(),
            has_missed: false,
        }
    }

    pub(super) fn query(&self, layout: &Layout) -> Query {
        Query::keys(self.keys(layout))
    }

    /// Processes the result of [`Self::query`].
    pub(super) fn see(
        &mut self,
        layout: &Layout,
        found: &Snapshot,
    ) -> Result<ReadResult, RecordError> {
        let key = layout.livy_object(self.id);
        let Some(object) = find::<ObjectRecord>(found, &key, "a batch or session")? else {
            return Ok(ReadResult::Absent);
        };
        let requested = self.keys(layout);
        let before = self.known.replace(object.value.clone());
        for number in self.kept(&object.value) {
            let key = layout.livy_statement(self.id.number, number);
            if let Some(job) = find::<PlannedJob>(found, &key, "a statement")? {
                self.statement_jobs.insert(number, job.value.id);
            }
        }
        let has_same_driver = before.is_some_and(|before| before.driver == object.value.driver);
        let is_released = object.value.released.is_some();
        if !self.keys(layout).is_subset(&requested) || !(has_same_driver || is_released) {
            self.has_missed = false;
            return Ok(ReadResult::Incomplete);
        }
        let view = ObjectView::new(layout, object, found)?;
        let is_missed =
            matches!(view.context, ContextStatus::Gone) || matches!(view.job, JobStatus::Gone);
        if is_missed && !is_released && !replace(&mut self.has_missed, true) {
            return Ok(ReadResult::Incomplete);
        }
        self.has_missed = false;
        Ok(ReadResult::Complete(Box::new(view)))
    }

    /// The requested statements that the session still has.
    pub(super) fn kept(&self, record: &ObjectRecord) -> Range<u32> {
        let wanted = &self.statements;
        let kept = &record.statements;
        wanted.start.max(kept.first)..wanted.end.min(kept.next)
    }

    fn keys(&self, layout: &Layout) -> BTreeSet<Key> {
        let mut keys = BTreeSet::from([layout.livy_object(self.id)]);
        let Some(record) = &self.known else {
            return keys;
        };
        if record.starting_bytes > 0 || record.released.is_some() {
            keys.insert(layout.livy_counter(self.id.kind));
        }
        // For a released object, only the requested statements are read.
        let live = record.released.is_none().then_some(record);
        keys.extend(live.into_iter().flat_map(|live| context_keys(layout, live)));
        let upcoming = live.and_then(|live| live.statements.upcoming());
        let statements = upcoming.into_iter().chain(self.kept(record));
        keys.extend(statements.map(|number| layout.livy_statement(self.id.number, number)));
        let submitted = self.statement_jobs.range(..record.statements.submitted);
        let last = live.and_then(|live| live.job.as_ref());
        for job in submitted.map(|(_, job)| job).chain(last) {
            keys.extend([layout.job(&record.context, job), layout.done(job)]);
        }
        keys
    }
}

/// The records that show the state of an object's context.
pub(super) fn context_keys(layout: &Layout, record: &ObjectRecord) -> Vec<Key> {
    let id = &record.context;
    let mut keys = vec![layout.context(id), layout.owner(id), layout.ended(id)];
    if record.starting_bytes > 0 {
        let creation = CallId::new(id.as_str());
        keys.extend([layout.call(&creation), layout.settled(&creation)]);
    }
    keys.extend(super::revocation::grants_key(layout, record));
    keys.extend(record.stop_call.as_ref().map(|call| layout.call(call)));
    keys
}

impl ObjectView {
    fn new(
        layout: &Layout,
        object: Versioned<ObjectRecord>,
        found: &Snapshot,
    ) -> Result<Self, RecordError> {
        let mut view = Self {
            object,
            context: ContextStatus::Gone,
            job: JobStatus::Gone,
            creation: None,
            found: found.clone(),
        };
        let record = &view.object.value;
        if record.released.is_some() {
            return Ok(view);
        }
        let id = &record.context;
        let call = CallId::new(record.context.as_str());
        let creation = find::<CallRecord>(found, &layout.settled(&call), "a settled call")?;
        let creation = creation.map(|call| call.value);
        let ended = find::<ContextRecord>(found, &layout.ended(id), "a context")?;
        let context = match (ended, find(found, &layout.context(id), "a context")?) {
            (Some(ended), _) => ContextStatus::Ended(ended.value),
            (None, Some(live)) => {
                let owner = find(found, &layout.owner(id), "an owner")?;
                ContextStatus::Live(live, owner.map(Box::new))
            }
            _ if creation.as_ref().is_some_and(made_no_context) => ContextStatus::Refused,
            _ if view.has(&layout.call(&call))
                || creation.as_ref().and_then(spare_of).is_some() =>
            {
                ContextStatus::Requested
            }
            _ => ContextStatus::Gone,
        };
        let job = match &record.job {
            Some(job) => view.job_status(layout, job)?,
            None => JobStatus::NotSubmitted,
        };
        (view.context, view.job, view.creation) = (context, job, creation);
        Ok(view)
    }

    /// The store's time of the read.
    pub(super) const fn now(&self) -> Stamp {
        self.found.stamp
    }

    pub(super) fn has(&self, key: &Key) -> bool {
        self.found.records.contains_key(key)
    }

    pub(super) fn get<T: Record>(
        &self,
        key: &Key,
        what: &'static str,
    ) -> Result<Option<Versioned<T>>, RecordError> {
        find(&self.found, key, what)
    }

    pub(super) fn require<T: Record>(
        &self,
        key: &Key,
        what: &'static str,
    ) -> Result<Versioned<T>, RecordError> {
        self.get(key, what)?.ok_or_else(|| RecordError {
            key: key.to_string(),
            what,
            reason: "it is missing".to_owned(),
        })
    }

    /// The status of a job that was submitted.
    pub(super) fn job_status(&self, layout: &Layout, id: &JobId) -> Result<JobStatus, RecordError> {
        if let Some(done) = self.get::<JobRecord>(&layout.done(id), "a final job")? {
            return Ok(JobStatus::Ended(done.value));
        }
        let live = self.get::<JobRecord>(&layout.job(&self.object.value.context, id), "a job")?;
        Ok(match live {
            Some(job) if job.value.state.is_final() => JobStatus::Ended(job.value),
            Some(job) => JobStatus::Live(job),
            None => JobStatus::Gone,
        })
    }

    /// The driver of the object's context, if it accepts jobs and is the one that the object was
    /// launched with.
    pub(super) fn attempt(&self) -> Option<Attempt> {
        let ContextStatus::Live(context, Some(owner)) = &self.context else {
            return None;
        };
        let driver = owner.value.owner.as_ref()?.driver;
        let runs = context.value.state == ContextState::Running && context.value.ending.is_none();
        let is_ours = self.object.value.driver.is_none_or(|ours| ours == driver);
        (runs && is_ours).then_some(Attempt {
            driver,
            context: context.version,
            owner: owner.version,
        })
    }

    /// Whether one of the object's jobs runs or waits.
    pub(super) fn is_busy(&self) -> bool {
        matches!(self.job, JobStatus::Live(_)) || self.object.value.statements.upcoming().is_some()
    }
}

/// The spare that a settled creation got instead of a context with its own id (P2).
pub(super) fn spare_of(call: &CallRecord) -> Option<&ContextId> {
    let CallState::Settled {
        outcome:
            CallOutcome::ContextCreated { context } | CallOutcome::ContextFailed { context, .. },
    } = &call.progress
    else {
        return None;
    };
    (context.as_str() != call.id.as_str()).then_some(context)
}

fn made_no_context(call: &CallRecord) -> bool {
    !matches!(
        call.progress,
        CallState::Settled {
            outcome: CallOutcome::ContextCreated { .. } | CallOutcome::ContextFailed { .. }
        }
    )
}
