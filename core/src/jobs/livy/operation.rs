//! One request of a client: it reads, decides and commits, guarded by the versions that it read.
//! After a refusal, a failure or an unknown outcome it reads and decides again, until its timeout
//! (W3, W4).

use super::actions::{Acting, Action};
use super::creation::{Creation, NewObject};
use super::report::{Report, State};
use super::writer::Writer;
use crate::jobs::task::{Reply, Step, Task};
use crate::records::layout::Layout;
use crate::records::livy::{ObjectId, ObjectRecord};
use crate::store::RecordError;
use crate::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Snapshot, TRANSACTION_BYTES_MAX, Transaction,
};
use crate::time::Time;
use std::convert::Infallible;
use std::fmt::Debug;
use std::time::Duration;

/// The pause after a commit that conflicted or had an unknown outcome.
const CONFLICT_PAUSE: Duration = Duration::from_millis(2);
/// The pause after a failure of the store, and between two reads of an object that is stopping.
const PAUSE: Duration = Duration::from_millis(50);
/// A record grows by this much at most after its creation, and must still fit into a transaction.
const GROWTH_BYTES: usize = 32 * 1024;

/// Why a request was not carried out. Nothing was changed, unless the variant says otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OperationError {
    /// There is no such object.
    NotFound,
    /// Another object has the name.
    NameTaken,
    /// This limit is reached.
    Full(String),
    /// The request does not fit into a transaction.
    TooLarge,
    /// A session in this state accepts no statement.
    NotReady(State),
    /// The stop or deletion is stored, and still in progress.
    InProgress,
    /// The store failed until the timeout.
    Unavailable(String),
    /// The request may have been carried out, or may yet be.
    Unknown,
    /// A record that it depends on is damaged.
    Damaged(String),
}

impl From<RecordError> for OperationError {
    fn from(error: RecordError) -> Self {
        Self::Damaged(error.to_string())
    }
}

/// The decisions of one kind of request.
pub(super) trait Decide: Debug + Send + Sync {
    /// The next read.
    fn query(&self, layout: &Layout) -> Query;

    /// Decides on the result of [`Self::query`].
    fn decide(&mut self, found: &Snapshot, writer: &mut Writer)
    -> Result<Decision, OperationError>;

    /// Notes that the last transaction had an unknown outcome: it may have committed, or still may.
    fn doubt(&mut self);

    /// Whether the request is stored, and only waits.
    fn is_in_progress(&self) -> bool {
        false
    }
}

pub(super) enum Decision {
    ReadMore,
    /// Read again after a pause.
    Pause,
    /// Commit this transaction, then return the report. Without a report, read again.
    Commit(Transaction, Option<Box<Report>>),
    Done(Box<Report>),
}

/// The task that carries out one request, with retries.
#[derive(Debug)]
pub struct Operation {
    writer: Writer,
    request: Box<dyn Decide>,
    timeout: Duration,
    deadline: Option<Time>,
    /// The outcome if the transaction in flight commits.
    pending: Option<Box<Report>>,
    /// Whether one of its transactions has committed, or may have.
    has_written: bool,
}

type Next = Step<Infallible, Result<Report, OperationError>>;

impl Operation {
    /// Creates a batch or a session with one commit, from which any server can launch it.
    #[must_use]
    pub fn create(writer: Writer, object: NewObject, timeout: Duration) -> Self {
        Self::new(writer, Box::new(Creation::new(object)), timeout)
    }

    /// Acts on an object. `known` is any earlier version of its record, and saves a read.
    #[must_use]
    pub fn on(
        writer: Writer,
        id: ObjectId,
        known: Option<ObjectRecord>,
        action: Action,
        timeout: Duration,
    ) -> Self {
        Self::new(writer, Box::new(Acting::new(id, known, action)), timeout)
    }

    fn new(writer: Writer, request: Box<dyn Decide>, timeout: Duration) -> Self {
        Self {
            writer,
            request,
            timeout,
            deadline: None,
            pending: None,
            has_written: false,
        }
    }

    fn read(&self) -> Next {
        Step::Read(self.request.query(&self.writer.layout))
    }

    /// Continues with `next`, or fails for this reason if the timeout has passed.
    fn unless_late(&self, is_late: bool, reason: &str, next: Next) -> Next {
        Step::Done(Err(match is_late {
            false => return next,
            true if self.request.is_in_progress() => OperationError::InProgress,
            true if self.has_written => OperationError::Unknown,
            true => OperationError::Unavailable(reason.to_owned()),
        }))
    }

    fn decide(&mut self, found: &Snapshot, is_late: bool) -> Next {
        let conflict = "concurrent changes conflict";
        match self.request.decide(found, &mut self.writer) {
            Ok(Decision::ReadMore) => self.unless_late(is_late, conflict, self.read()),
            Ok(Decision::Pause) => self.unless_late(is_late, conflict, Step::Wait(PAUSE)),
            Ok(Decision::Commit(transaction, report)) => {
                self.pending = report;
                Step::Commit(transaction)
            }
            Ok(Decision::Done(report)) => Step::Done(Ok(*report)),
            Err(error) => Step::Done(Err(error)),
        }
    }

    fn committed(&mut self, outcome: CommitOutcome, is_late: bool) -> Next {
        let (reason, pause) = match (outcome, self.pending.take()) {
            (CommitOutcome::Committed { .. }, Some(report)) => return Step::Done(Ok(*report)),
            (CommitOutcome::Committed { .. }, None) => {
                self.has_written = true;
                return self.read();
            }
            (CommitOutcome::Refused { .. }, _) => {
                ("concurrent changes conflict".to_owned(), CONFLICT_PAUSE)
            }
            (CommitOutcome::NotSent { reason }, _) => (reason, PAUSE),
            (CommitOutcome::Unknown, _) => {
                self.has_written = true;
                self.request.doubt();
                (String::new(), CONFLICT_PAUSE)
            }
        };
        self.unless_late(is_late, &reason, Step::Wait(pause))
    }
}

impl Task for Operation {
    type Request = Infallible;
    type Response = Infallible;
    type Outcome = Result<Report, OperationError>;

    fn next(&mut self, now: Time, reply: Reply<Infallible>) -> Next {
        let is_late = now >= *self.deadline.get_or_insert(now.after(self.timeout));
        match reply {
            Reply::Resumed => self.read(),
            Reply::Read(outcome) => match outcome {
                ReadOutcome::Snapshot(found) => self.decide(&found, is_late),
                ReadOutcome::Failed { reason } => {
                    self.unless_late(is_late, &reason, Step::Wait(PAUSE))
                }
            },
            Reply::Committed(outcome) => self.committed(outcome, is_late),
        }
    }
}

/// Refuses a client's input if a later transaction with it might be too large (W6).
pub(super) fn check_size(transaction: &Transaction) -> Result<(), OperationError> {
    match transaction.encoded_bytes() + GROWTH_BYTES > TRANSACTION_BYTES_MAX {
        true => Err(OperationError::TooLarge),
        false => Ok(()),
    }
}
