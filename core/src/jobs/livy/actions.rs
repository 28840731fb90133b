//! The requests on an existing object.

use super::lifecycle::{self, DELETIONS_MAX, Next, heartbeat_slack};
use super::operation::{Decide, Decision, OperationError, check_size};
use super::report::{Report, State, Statement, StatementState};
use super::view::{JobStatus, ObjectView, ReadResult, Reader};
use super::writer::Writer;
use crate::planted::planted;
use crate::records::layout::Layout;
use crate::records::livy::{End, Kind, NUMBER_MAX, ObjectId, ObjectRecord, Outcome, PlannedJob};
use crate::store::own::encode;
use crate::store::transaction::{Query, Snapshot};
use std::ops::Range;
use std::time::Duration;

/// A client's request on an object.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// Reads it for a list. This does not count as a heartbeat.
    Look,
    /// Reads it with these statements, at most [`Self::STATEMENTS_MAX`]. This counts as a
    /// heartbeat.
    Get(Range<u32>),
    /// Like `Get`, without a heartbeat.
    Inspect(Range<u32>),
    /// Adds a statement to a session. An idle session submits its job in the same transaction.
    Post(PlannedJob),
    /// Cancels a statement, without waiting for its job's end. Has no effect on a statement that
    /// has ended or does not exist.
    Cancel(u32),
    /// Ends it, and waits until it is released.
    Stop,
    /// Like `Stop`, and then removes it.
    Delete,
}

impl Action {
    /// The maximum number of statements that one request reads: with their jobs they fit into a
    /// response of the store.
    pub const STATEMENTS_MAX: u32 = 16;
}

#[derive(Debug)]
pub(super) struct ActionRequest {
    action: Action,
    reader: Reader,
    /// The number of the statement that it tried to add last.
    last: Option<u32>,
    /// The statement number of the tries whose outcome is unknown. At most one of them commits.
    in_doubt: Option<u32>,
    /// The object as a stop or deletion saw it last.
    seen: Option<Box<Report>>,
}

type Decided = Result<Decision, OperationError>;

impl ActionRequest {
    pub(super) fn new(id: ObjectId, known: Option<ObjectRecord>, action: Action) -> Self {
        let mut reader = Reader::new(id, known);
        if let Action::Get(Range { start, end }) | Action::Inspect(Range { start, end }) = action {
            reader.statements = start..end.min(start.saturating_add(Action::STATEMENTS_MAX));
        }
        Self {
            action,
            reader,
            last: None,
            in_doubt: None,
            seen: None,
        }
    }

    fn post(
        &mut self,
        view: &ObjectView,
        writer: &mut Writer,
        mut report: Box<Report>,
        job: PlannedJob,
    ) -> Decided {
        let policy = writer.policy;
        let number = report.object.statements.next;
        if self.in_doubt.is_some_and(|tried| tried < number) {
            match report.statements.first() {
                Some(found) if found.planned.id == job.id => return Ok(Decision::Done(report)),
                Some(_) => self.in_doubt = None,
                None => return Err(OperationError::Unknown),
            }
        }
        if !matches!(report.state, State::Idle | State::Busy) {
            return Err(OperationError::NotReady(report.state));
        }
        let attempt = view.attempt().filter(|_| report.state == State::Idle);
        let record = &mut report.object;
        let max = policy.statements_waiting_max;
        let statements = &mut record.statements;
        if number > NUMBER_MAX || (attempt.is_none() && number - statements.submitted >= max) {
            let limit = format!("{max} statements are waiting in this session");
            return Err(OperationError::Full(limit));
        }
        // The last one that was submitted may still run.
        let kept_from = statements
            .submitted
            .saturating_sub(policy.statements_kept.max(1));
        let old = statements.first..kept_from.min(statements.first + DELETIONS_MAX);
        statements.first = old.start.max(old.end);
        statements.cancelled.retain(|other| *other >= old.end);
        statements.next = number + 1;
        if attempt.is_some() {
            (statements.submitted, record.job) = (number + 1, Some(job.id.clone()));
        }
        (record.active, record.heartbeat) = (view.now(), view.now());
        let key = writer.layout.livy_statement(record.id.number, number);
        let transaction = writer.replace(view, record).create(key, encode(&job));
        let mut transaction = writer.delete_statements(transaction, record.id.number, old);
        if let Some(attempt) = attempt {
            transaction = writer.submit(transaction, view, attempt, job.clone());
        }
        check_size(&transaction)?;
        self.last = Some(number);
        report.state = State::Busy;
        report.statements = vec![Statement {
            number,
            planned: job,
            state: StatementState::Waiting,
            job: None,
        }];
        Ok(Decision::Commit(transaction, Some(report)))
    }

    fn end(&mut self, view: &ObjectView, writer: &mut Writer, report: Box<Report>) -> Decided {
        let mut record = report.object.clone();
        let deletes = self.action == Action::Delete;
        if !deletes && record.released.is_some() {
            return Ok(Decision::Done(report));
        }
        self.seen = Some(report);
        if !self.is_in_progress() {
            let cause = if deletes {
                "it was deleted"
            } else {
                "it was stopped"
            };
            let end = lifecycle::end(view);
            if let Some(user) = writer
                .user
                .as_ref()
                .filter(|_| record.end.is_none() && end.is_none())
            {
                record.set_stopped_by(user);
            }
            record.end = end.or(Some(End::new(Outcome::Stopped, cause)));
            record.deleted |= deletes;
            return Ok(Decision::Commit(writer.replace(view, &record), None));
        }
        Ok(match lifecycle::next(view, writer, Duration::ZERO)? {
            Next::Commit(transaction) => Decision::Commit(transaction, None),
            Next::Wait | Next::Run(_) | Next::Rest(_) => Decision::Pause,
        })
    }
}

/// Stores a heartbeat, unless a recent one is there (L7).
fn get(view: &ObjectView, writer: &mut Writer, mut report: Box<Report>) -> Decision {
    let record = &mut report.object;
    let age = view.now().0.abs_diff(record.heartbeat.0);
    let is_due = record
        .timeouts
        .heartbeat_ms
        .is_some_and(|ms| age > heartbeat_slack(ms));
    if !is_due || record.end.is_some() {
        return Decision::Done(report);
    }
    record.heartbeat = view.now();
    Decision::Commit(writer.replace(view, record), Some(report))
}

fn cancel(
    view: &ObjectView,
    writer: &mut Writer,
    mut report: Box<Report>,
    number: u32,
) -> Decision {
    let record = &mut report.object;
    let statements = &mut record.statements;
    let is_waiting = (statements.submitted..statements.next).contains(&number);
    planted!(RunsCancelled => let is_waiting = false);
    if is_waiting && statements.cancelled.insert(number) {
        (record.active, record.heartbeat) = (view.now(), view.now());
        return Decision::Commit(writer.replace(view, record), Some(report));
    }
    let is_last = number.checked_add(1) == Some(statements.submitted);
    match &view.job {
        JobStatus::Live(job) if is_last && !job.value.kill => {
            let user = writer.user.clone();
            Decision::Commit(writer.kill(job, user.as_deref()), Some(report))
        }
        _ => get(view, writer, report),
    }
}

impl Decide for ActionRequest {
    fn query(&self, layout: &Layout) -> Query {
        self.reader.query(layout)
    }

    fn decide(&mut self, found: &Snapshot, writer: &mut Writer) -> Decided {
        let view = match self.reader.see(&writer.layout, found)? {
            ReadResult::Complete(view) => view,
            ReadResult::Incomplete => return Ok(Decision::ReadMore),
            ReadResult::Absent if self.in_doubt.is_some() => return Err(OperationError::Unknown),
            ReadResult::Absent => {
                let seen = self.seen.take().map(Decision::Done);
                return seen.ok_or(OperationError::NotFound);
            }
        };
        let statements = self.reader.kept(&view.object.value);
        let report = Box::new(Report::of(&view, &writer.layout, statements)?);
        match self.action.clone() {
            Action::Look | Action::Inspect(_) => Ok(Decision::Done(report)),
            Action::Get(_) => Ok(get(&view, writer, report)),
            Action::Post(_) if self.reader.id.kind != Kind::Session => {
                Err(OperationError::NotFound)
            }
            Action::Post(job) => self.post(&view, writer, report, job),
            Action::Cancel(number) => Ok(cancel(&view, writer, report, number)),
            Action::Stop | Action::Delete => self.end(&view, writer, report),
        }
    }

    fn doubt(&mut self) {
        planted!(PostsStatementAgain => return);
        if let Some(number) = self.last {
            (self.in_doubt, self.reader.statements) = (Some(number), number..number + 1);
        }
    }

    fn is_in_progress(&self) -> bool {
        self.seen.as_ref().is_some_and(|report| {
            report.object.end.is_some() && (report.object.deleted || self.action == Action::Stop)
        })
    }
}
