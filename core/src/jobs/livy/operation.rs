//! One request of a client: it reads, decides and commits, guarded by the versions that it read.
//! After a refusal, a failure or an unknown outcome it reads and decides again, until its timeout
//! (W3, W4).

use super::actions::{Action, ActionRequest};
use super::creation::{Creation, NewObject};
use super::report::{Report, State};
use super::writer::Writer;
use crate::jobs::sequence::{Host, Sequence};
use crate::records::layout::Layout;
use crate::records::livy::{ObjectId, ObjectRecord};
use crate::store::RecordError;
use crate::store::transaction::{
    CommitOutcome, Query, Snapshot, TRANSACTION_BYTES_MAX, Transaction,
};
use std::convert::Infallible;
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
pub(super) trait Decide {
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
pub type Operation = Sequence<Infallible, Infallible, Result<Report, OperationError>>;

impl Operation {
    /// Creates a batch or a session with one commit, from which any server can launch it.
    #[must_use]
    pub fn create(writer: Writer, object: NewObject, timeout: Duration) -> Self {
        Self::of(|host| run(host, writer, Creation::new(object), timeout))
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
        Self::of(|host| run(host, writer, ActionRequest::new(id, known, action), timeout))
    }
}

async fn run(
    host: Host<Operation>,
    mut writer: Writer,
    mut request: impl Decide,
    timeout: Duration,
) -> Result<Report, OperationError> {
    let deadline = host.now().after(timeout);
    let conflict = || "concurrent changes conflict".to_owned();
    // Whether one of its transactions has committed, or may have.
    let mut has_written = false;
    loop {
        let decision = match host.read(request.query(&writer.layout)).await {
            Ok(found) => Ok(request.decide(&found, &mut writer)?),
            Err(reason) => Err(reason),
        };
        let (reason, pause) = match decision {
            Err(reason) => (reason, Some(PAUSE)),
            Ok(Decision::ReadMore) => (conflict(), None),
            Ok(Decision::Pause) => (conflict(), Some(PAUSE)),
            Ok(Decision::Done(report)) => return Ok(*report),
            Ok(Decision::Commit(write, report)) => match (host.commit(write).await, report) {
                (CommitOutcome::Committed { .. }, Some(report)) => return Ok(*report),
                (CommitOutcome::Committed { .. }, None) => {
                    has_written = true;
                    continue;
                }
                (CommitOutcome::Refused { .. }, _) => (conflict(), Some(CONFLICT_PAUSE)),
                (CommitOutcome::NotSent { reason }, _) => (reason, Some(PAUSE)),
                (CommitOutcome::Unknown, _) => {
                    has_written = true;
                    request.doubt();
                    (String::new(), Some(CONFLICT_PAUSE))
                }
            },
        };
        if host.now() >= deadline {
            return Err(match (request.is_in_progress(), has_written) {
                (true, _) => OperationError::InProgress,
                (false, true) => OperationError::Unknown,
                (false, false) => OperationError::Unavailable(reason),
            });
        }
        if let Some(pause) = pause {
            host.wait(pause).await;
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
