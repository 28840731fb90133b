//! The state of an object as it is reported to a client.

use super::lifecycle;
use super::view::{ContextStatus, JobStatus, ObjectView};
use crate::records::context::ContextRecord;
use crate::records::job::{JobRecord, JobState};
use crate::records::layout::Layout;
use crate::records::livy::{End, Kind, ObjectRecord, Outcome, PlannedJob};
use crate::store::RecordError;
use std::ops::Range;

/// An object as a request found or left it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// Its record.
    pub object: ObjectRecord,
    /// Its state, which may be ahead of the record.
    pub state: State,
    /// Its context, from when that exists until the object is released.
    pub context: Option<ContextRecord>,
    /// The job that it submitted last, until it is released.
    pub job: Option<JobRecord>,
    /// Those of the requested statements that are kept, or the one that was posted.
    pub statements: Vec<Statement>,
}

/// The state of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// Its context starts, or the job of a batch has not begun.
    Starting,
    /// A session waits for a statement.
    Idle,
    /// A batch runs, or a statement of a session runs or waits.
    Busy,
    /// It was stopped or has expired, and its context or job still runs.
    Stopping,
    /// The terminal state.
    Ended(End),
}

/// A statement of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Statement {
    /// Its id.
    pub number: u32,
    /// Its job as it was posted.
    pub planned: PlannedJob,
    /// Its state.
    pub state: StatementState,
    /// Its job, from its submission until it leaves the history.
    pub job: Option<JobRecord>,
}

/// The state of a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatementState {
    /// It waits for earlier statements, or for a slot.
    Waiting,
    /// Its job runs.
    Running,
    /// Its job is being killed.
    Cancelling,
    /// It never ran, or its job was killed.
    Cancelled,
    /// Its job has finished or failed.
    Ended,
}

impl Report {
    /// The report of a released object, which needs no other record.
    #[must_use]
    pub fn of_released(object: &ObjectRecord) -> Option<Self> {
        let end = object.released.and(object.end.clone())?;
        Some(Self::new(object.clone(), State::Ended(end)))
    }

    pub(super) const fn new(object: ObjectRecord, state: State) -> Self {
        Self {
            object,
            state,
            context: None,
            job: None,
            statements: Vec::new(),
        }
    }

    pub(super) fn of(
        view: &ObjectView,
        layout: &Layout,
        statements: Range<u32>,
    ) -> Result<Self, RecordError> {
        let mut report = Self::new(view.object.value.clone(), state(view));
        report.context = match &view.context {
            ContextStatus::Live(context, _) => Some(context.value.clone()),
            ContextStatus::Ended(context) => Some(context.clone()),
            ContextStatus::Requested | ContextStatus::Refused | ContextStatus::Gone => None,
        };
        report.job = record_of(&view.job);
        for number in statements {
            report.statements.extend(statement(view, layout, number)?);
        }
        Ok(report)
    }
}

fn state(view: &ObjectView) -> State {
    let record = &view.object.value;
    if let Some(end) = lifecycle::end(view) {
        let is_requested = matches!(end.outcome, Outcome::Stopped | Outcome::Expired);
        return match is_requested && record.released.is_none() {
            true => State::Stopping,
            false => State::Ended(end),
        };
    }
    match (record.id.kind, &view.job) {
        (Kind::Batch, JobStatus::Live(job)) if job.value.state == JobState::Running => State::Busy,
        (Kind::Batch, _) => State::Starting,
        (Kind::Session, _) if record.driver.is_none() => State::Starting,
        (Kind::Session, _) if view.is_busy() => State::Busy,
        (Kind::Session, _) => State::Idle,
    }
}

fn record_of(job: &JobStatus) -> Option<JobRecord> {
    match job {
        JobStatus::Live(job) => Some(job.value.clone()),
        JobStatus::Ended(job) => Some(job.clone()),
        JobStatus::NotSubmitted | JobStatus::Gone => None,
    }
}

/// The report of one statement; `None` if it was deleted during the read.
fn statement(
    view: &ObjectView,
    layout: &Layout,
    number: u32,
) -> Result<Option<Statement>, RecordError> {
    let session = &view.object.value;
    let key = layout.livy_statement(session.id.number, number);
    let Some(planned) = view.get::<PlannedJob>(&key, "a statement")? else {
        return Ok(None);
    };
    let is_cancelled = session.statements.cancelled.contains(&number);
    let job = match number < session.statements.submitted && !is_cancelled {
        true => view.job_status(layout, &planned.value.id)?,
        false => JobStatus::NotSubmitted,
    };
    let state = match &job {
        JobStatus::NotSubmitted if is_cancelled => StatementState::Cancelled,
        JobStatus::NotSubmitted => StatementState::Waiting,
        JobStatus::Live(job) if job.value.kill => StatementState::Cancelling,
        JobStatus::Live(job) if job.value.state == JobState::Running => StatementState::Running,
        JobStatus::Live(_) => StatementState::Waiting,
        JobStatus::Ended(job) if job.state == JobState::Killed => StatementState::Cancelled,
        JobStatus::Ended(_) | JobStatus::Gone => StatementState::Ended,
    };
    Ok(Some(Statement {
        number,
        planned: planned.value,
        state,
        job: record_of(&job),
    }))
}
