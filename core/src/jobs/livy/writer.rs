//! Builds the transactions that write an object's record together with context operations (C1) and
//! jobs (J1).

use super::Policy;
use super::view::{Attempt, ObjectView};
use crate::identity::{CallId, JobId, derived_id};
use crate::records::Rest;
use crate::records::call::{CallOperation, CallRecord, CallState, Origin};
use crate::records::job::{JobContextRecord, JobRecord};
use crate::records::layout::Layout;
use crate::records::livy::{CounterRecord, Kind, ObjectRecord, PlannedJob};
use crate::store::own::encode;
use crate::store::transaction::{Transaction, TransactionId, Version};
use crate::store::{RecordError, Versioned};
use crate::time::Stamp;
use std::mem::take;
use std::ops::Range;

/// The transaction builder of one task.
#[derive(Clone, Debug)]
pub struct Writer {
    pub(super) layout: Layout,
    pub(super) policy: Policy,
    /// The user whose request it carries out.
    pub(super) user: Option<String>,
    id: TransactionId,
    count: u64,
}

impl Writer {
    /// `id` must be unique. The ids of the task's transactions are `<id>/<number>`, and those of
    /// its context operations are derived from it.
    #[must_use]
    pub const fn new(layout: Layout, policy: Policy, id: TransactionId) -> Self {
        Self {
            layout,
            policy,
            user: None,
            id,
            count: 0,
        }
    }

    /// Attributes this writer to a user's request. The jobs that it kills record the user.
    #[must_use]
    pub fn for_user(mut self, user: &str) -> Self {
        self.user = Some(user.to_owned());
        self
    }

    pub(super) fn transaction(&mut self) -> Transaction {
        self.count += 1;
        Transaction::new(TransactionId(format!("{}/{}", self.id.0, self.count)))
    }

    /// A UUID of version 7.
    pub(super) fn fresh_id(&mut self, now: Stamp) -> String {
        self.count += 1;
        derived_id(now.0, &format!("{}/{}", self.id.0, self.count))
    }

    /// A transaction that replaces the object's record, guarded by the version that was read (L2).
    pub(super) fn replace(&mut self, view: &ObjectView, record: &ObjectRecord) -> Transaction {
        let key = self.layout.livy_object(record.id);
        self.transaction()
            .put(key, encode(record), view.object.version)
    }

    /// Like `replace`, and the object no longer counts as starting.
    pub(super) fn replace_started(
        &mut self,
        view: &ObjectView,
        mut record: ObjectRecord,
    ) -> Result<Transaction, RecordError> {
        let bytes = take(&mut record.starting_bytes);
        let transaction = self.replace(view, &record);
        if bytes == 0 {
            return Ok(transaction);
        }
        self.count_down(transaction, view, |counter| {
            counter.starting_bytes = counter.starting_bytes.saturating_sub(bytes);
        })
    }

    pub(super) fn count_down(
        &self,
        transaction: Transaction,
        view: &ObjectView,
        change: impl FnOnce(&mut CounterRecord),
    ) -> Result<Transaction, RecordError> {
        let key = self.layout.livy_counter(view.object.value.id.kind);
        let mut counter = view.require::<CounterRecord>(&key, "a counter")?;
        change(&mut counter.value);
        Ok(transaction.put(key, encode(&counter.value), counter.version))
    }

    /// Adds the operation that creates the object's context.
    pub(super) fn create_context(
        &self,
        transaction: Transaction,
        record: &ObjectRecord,
        settings: String,
    ) -> Transaction {
        let (origin, adhoc) = match record.id.kind {
            Kind::Batch => (Origin::LivyBatch, true),
            Kind::Session => (Origin::LivySession, false),
        };
        let operation = CallOperation::CreateContext {
            name: record.context_name.clone(),
            settings,
            adhoc,
        };
        let id = CallId::new(record.context.as_str());
        self.open(transaction, &self.call(id, record, origin, operation))
    }

    /// Adds the operation that stops the object's context, and no later context of that name (C7).
    pub(super) fn stop_context(
        &self,
        transaction: Transaction,
        record: &ObjectRecord,
        id: CallId,
    ) -> Transaction {
        let name = record.context_name.clone();
        let operation = CallOperation::DeleteContext { name };
        let mut call = self.call(id, record, Origin::LivyStop, operation);
        call.set_pin(&record.context);
        if let Some(user) = record.stopped_by() {
            call.set_stopped_by(user);
        }
        self.open(transaction, &call)
    }

    /// Adds a job. It is queued from the start: its client was answered already, so it waits for a
    /// slot and is never refused (J2). A session's jobs are synchronous, so no later driver repeats
    /// them (J6).
    pub(super) fn submit(
        &self,
        transaction: Transaction,
        view: &ObjectView,
        attempt: Attempt,
        job: PlannedJob,
    ) -> Transaction {
        let layout = &self.layout;
        let object = &view.object.value;
        let context = object.context.clone();
        let name = object.context_name.clone();
        let record = JobRecord {
            class_path: job.class_path,
            config: job.config,
            sync: object.id.kind == Kind::Session,
            user: object.owner.clone(),
            queued: true,
            ..JobRecord::new(job.id, context.clone(), name, job.main_class, view.now())
        };
        let id: &JobId = &record.id;
        transaction
            .check(layout.owner(&context), attempt.owner)
            .check(layout.context(&context), attempt.context)
            .create(layout.job(&context, id), encode(&record))
            .create(
                layout.job_context(id),
                encode(&JobContextRecord { context }),
            )
    }

    /// A transaction that asks the driver to kill a job.
    pub(super) fn kill(&mut self, job: &Versioned<JobRecord>, user: Option<&str>) -> Transaction {
        let mut record = job.value.clone();
        record.request_kill(user);
        let key = self.layout.job(&record.context, &record.id);
        self.transaction().put(key, encode(&record), job.version)
    }

    /// Adds the deletion of these statements. Their records are never replaced.
    pub(super) fn delete_statements(
        &self,
        transaction: Transaction,
        session: u32,
        numbers: Range<u32>,
    ) -> Transaction {
        numbers.fold(transaction, |transaction, number| {
            transaction.delete(self.layout.livy_statement(session, number), Version(0))
        })
    }

    fn call(
        &self,
        id: CallId,
        record: &ObjectRecord,
        origin: Origin,
        operation: CallOperation,
    ) -> CallRecord {
        CallRecord {
            id,
            user: record.owner.clone(),
            route: origin.route().to_owned(),
            key: None,
            deadline_ms: u64::try_from(self.policy.call_timeout.as_millis()).unwrap_or(u64::MAX),
            operation,
            progress: CallState::Open,
            rest: Rest::new(),
        }
    }

    fn open(&self, transaction: Transaction, call: &CallRecord) -> Transaction {
        transaction
            .check_absent(self.layout.settled(&call.id))
            .create(self.layout.call(&call.id), encode(call))
    }
}
