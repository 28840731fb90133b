//! Changes the records of binaries, data files and grants. Any server does so, without a fence.
//!
//! A [`Change`] reads, decides and commits. After a refusal or an unknown outcome it reads and
//! decides again, until its timeout.
//!
//! # Rules
//!
//! **O1** Records in the metadata store name objects in the binary store, and no transaction spans
//! both. So an object is stored before the record that names it, and deleted after it. The sweep
//! (O4) deletes the orphans that a failure leaves. Only a log's segments are deleted before their
//! record, once the log's job or context has left the history.
//!
//! **O2** Any server changes a binary or data file, under the versions that it read (W3). After an
//! unknown outcome it looks for its own write before it tries again (W4), so an upload is recorded
//! once and never on top of a later one. If a data file in doubt may have been deleted meanwhile,
//! its client gets an unknown outcome. An upload in doubt whose binary was deleted meanwhile is
//! decided again like a new one, with the check of the owner.
//!
//! The versions of a record start over when it is deleted. So where a name can be used again, a
//! second guard keeps a delayed commit from the next record:
//!
//! | record | guard |
//! | --- | --- |
//! | a binary, with its owner and grants | `binary-deletions`, which each deletion writes and nothing deletes |
//! | a context's name, a name in Livy, an idempotency key | the record of the context, session, job or operation that holds it, in the same transaction |
//! | a data file | none needed: its name has an upload time that only rises |
//! | a context's grants | none needed: they lie under the context's id |
//! | a user's uploads, a quota, the sessions of Spark Connect | none needed: they are never deleted |
//!
//! **O3** A binary is not deleted while a job that has not ended uses it. Its objects stay, since
//! another name or a new job may have the same content.

mod binaries;
mod connect_sessions;
mod data;
mod grants;
mod obsolete_grants;
mod owners;
mod single_removal;
mod uploads;

pub use grants::{GrantChange, Shareable};
pub use owners::Requester;

use crate::identity::JobId;
use crate::jobs::task::{Reply, Step, Task};
use crate::planted::planted;
use crate::records::data::DataRecord;
use crate::records::grants::GrantError;
use crate::records::job::BinaryVersion;
use crate::records::layout::Layout;
use crate::store::RecordError;
use crate::store::key::Key;
use crate::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Snapshot, Transaction, TransactionId,
};
use crate::time::{Stamp, Time};
use owners::{Effect, SameBinary};
use std::convert::Infallible;
use std::fmt::Debug;
use std::time::Duration;

/// The pause after a commit that failed or had an unknown outcome.
const COMMIT_RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// The pause after a read that failed.
const READ_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// A requested change of the catalog.
#[derive(Debug)]
pub struct Edit(Box<dyn Decide>);

/// The decisions of one kind of [`Edit`].
trait Decide: Debug + Send + Sync {
    /// The next read.
    fn query(&self, layout: &Layout) -> Query;

    /// Decides on the result of [`Self::query`]. `transaction` is empty.
    fn decide(
        &mut self,
        layout: &Layout,
        found: &Snapshot,
        transaction: Transaction,
    ) -> Result<Decision, ChangeError>;

    /// Notes that the last transaction had an unknown outcome: it may have committed, or still may.
    fn doubt(&mut self) {}
}

enum Decision {
    ReadMore,
    /// Commit this transaction, with the result to return if it succeeds.
    Commit(Transaction, Changed),
    Done(Changed),
}

/// The result of a change that is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Changed {
    /// The name that a new data file got.
    pub name: Option<String>,
    /// Objects that no record references any more, for the host to delete.
    pub released: Vec<String>,
}

/// Why a change was not made, or may not have been: see [`Change::is_in_doubt`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChangeError {
    /// Reads failed until the timeout.
    Unreadable(String),
    /// Commits failed until the timeout.
    Uncommitted(String),
    /// A record that it depends on is damaged.
    Damaged(String),
    /// There is no such object.
    NotFound,
    /// These jobs, each with its user, have the binary in their class path and have not ended.
    InUse(Vec<(JobId, String)>),
    /// The limit of data files is reached.
    Full,
    /// Only the owner or an administrator may make this change.
    NotOwner,
    /// The change of the grants is invalid.
    Grant(GrantError),
}

impl From<RecordError> for ChangeError {
    fn from(error: RecordError) -> Self {
        Self::Damaged(error.to_string())
    }
}

impl Edit {
    /// The maximum number of data files that one edit may delete, below the limit of a
    /// transaction's operations (W6).
    pub const DATA_FILES_MAX: usize = 100;

    /// Adds a version, whose object is stored, to a binary.
    #[must_use]
    pub fn upload_binary(name: String, version: BinaryVersion) -> Self {
        let upload = binaries::Upload::new(name, version);
        SameBinary::around(Box::new(upload), Effect::Keeps)
    }

    /// Deletes all versions of a binary. Their objects stay: another name, or a job that was
    /// submitted meanwhile, may have the same content.
    #[must_use]
    pub fn delete_binary(name: String) -> Self {
        SameBinary::around(Box::new(binaries::Deletion::new(name)), Effect::Deletes)
    }

    /// Records a data file whose object is stored. Its name is the prefix in `file.name` with the
    /// upload's time, which `instant` writes as `2024-03-05T09:10:11.120Z`.
    #[must_use]
    pub fn add_data_file(file: DataRecord, instant: fn(Stamp) -> String) -> Self {
        Self(Box::new(data::Addition::new(file, instant)))
    }

    /// Deletes data files, given by key and object.
    #[must_use]
    pub fn delete_data_files(files: Vec<(Key, String)>) -> Self {
        Self(Box::new(data::Removal(files)))
    }
}

/// The task that carries out one [`Edit`], with retries.
#[derive(Debug)]
pub struct Change {
    layout: Layout,
    edit: Edit,
    id: TransactionId,
    timeout: Duration,
    deadline: Option<Time>,
    decisions: u32,
    /// The outcome if the transaction in flight commits.
    pending: Changed,
    is_in_doubt: bool,
}

type Next = Step<Infallible, Result<Changed, ChangeError>>;

impl Change {
    /// `id` must be unique; the ids of its transactions are `<id>/<number>`.
    #[must_use]
    pub fn new(layout: Layout, edit: Edit, id: TransactionId, timeout: Duration) -> Self {
        Self {
            layout,
            edit,
            id,
            timeout,
            deadline: None,
            decisions: 0,
            pending: Changed::default(),
            is_in_doubt: false,
        }
    }

    /// Whether a commit had an unknown outcome, so that the change may be made despite an error.
    #[must_use]
    pub const fn is_in_doubt(&self) -> bool {
        self.is_in_doubt
    }

    fn read(&self) -> Next {
        Step::Read(self.edit.0.query(&self.layout))
    }

    fn decide(&mut self, found: &Snapshot) -> Next {
        self.decisions = self.decisions.saturating_add(1);
        let id = TransactionId(format!("{}/{}", self.id.0, self.decisions));
        match self
            .edit
            .0
            .decide(&self.layout, found, Transaction::new(id))
        {
            Ok(Decision::ReadMore) => self.read(),
            Ok(Decision::Commit(transaction, changed)) => {
                self.pending = changed;
                Step::Commit(transaction)
            }
            Ok(Decision::Done(changed)) => Step::Done(Ok(changed)),
            Err(error) => Step::Done(Err(error)),
        }
    }

    /// The reason to try again; `None` if it committed.
    fn failure(&mut self, outcome: CommitOutcome) -> Option<String> {
        Some(match outcome {
            CommitOutcome::Committed { .. } => return None,
            CommitOutcome::Refused { .. } => "concurrent changes conflict".to_owned(),
            CommitOutcome::NotSent { reason } => reason,
            CommitOutcome::Unknown => {
                planted!(UnknownIsChanged => return None);
                self.is_in_doubt = true;
                self.edit.0.doubt();
                "the outcome of the commit is unknown".to_owned()
            }
        })
    }
}

impl Task for Change {
    type Request = Infallible;
    type Response = Infallible;
    type Outcome = Result<Changed, ChangeError>;

    fn next(&mut self, now: Time, reply: Reply<Infallible>) -> Next {
        let is_late = now >= *self.deadline.get_or_insert(now.after(self.timeout));
        match reply {
            Reply::Resumed => self.read(),
            Reply::Read(outcome) => match outcome {
                ReadOutcome::Snapshot(found) => self.decide(&found),
                ReadOutcome::Failed { reason } if is_late => {
                    Step::Done(Err(ChangeError::Unreadable(reason)))
                }
                ReadOutcome::Failed { .. } => Step::Wait(READ_RETRY_INTERVAL),
            },
            Reply::Committed(outcome) => match self.failure(outcome) {
                None => Step::Done(Ok(std::mem::take(&mut self.pending))),
                Some(why) if is_late => Step::Done(Err(ChangeError::Uncommitted(why))),
                Some(_) => Step::Wait(COMMIT_RETRY_INTERVAL),
            },
        }
    }
}

#[cfg(test)]
mod tests;
