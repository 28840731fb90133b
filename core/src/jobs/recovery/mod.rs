//! The one recovery from a lost history (rules F11 to F13): the records move to a new cluster, in which
//! no job runs again and no id, epoch or fence is used twice.
//!
//! | task | run by | takes the records from |
//! | --- | --- | --- |
//! | [`Restore`] | `doyen restore` | a backup |
//! | [`Repair`] | `doyen repair` | the damaged cluster in the same store |
//! | [`Guard`] | every server that starts | the same, if the store itself shows a loss |
//!
//! What becomes of each record is decided in [`crate::records::restore`]. A [`Marker`] stands in the
//! place of the `cluster` record from the first step to the last, so each task may die at any step.

mod guard;
mod history;
mod marker;
mod problems;
mod repair;
mod restore;
mod site;
mod target;
#[cfg(test)]
mod tests;

pub use guard::Guard;
pub use history::{Evidence, Lineage, StoreHistory};
pub use marker::Marker;
pub use problems::{PROBLEMS_MAX, Problems};
pub use repair::{Copied, Repair, RepairOptions, Repaired};
pub use restore::{Backup, Restore, Restored};
pub use site::{FolderWalk, saved};

use crate::cluster::Founding;
use crate::identity::ClusterId;
use crate::jobs::sequence::Sequence;
use crate::records::restore::SavedRecord;
use crate::store::key::Key;
use std::time::Duration;

/// Any of the three tasks.
pub type Recovery<Outcome> = Sequence<Request, Response, Outcome>;

/// What a task needs beside the store's reads and commits.
#[derive(Clone, Debug)]
pub enum Request {
    /// The folders with records, from this one down.
    Folders(Key),
    /// The id and secret of a new cluster, and a random number.
    Draw,
    /// What the binary store lacks of the objects that these records name.
    MissingObjects(Vec<SavedRecord>),
    /// The backup's next records. The host restores the objects before them.
    Records,
    /// What the store and this server know of this cluster's past, or of any cluster's.
    Evidence(Option<ClusterId>),
    /// A message for operators. The response is [`Response::Noted`].
    Report(Report),
}

/// The response to the [`Request`] of the same name.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the requests are described")]
pub enum Response {
    Folders(Result<Vec<Key>, String>),
    Drawn(Founding, u64),
    MissingObjects(Vec<String>),
    /// `None` at the end of the backup.
    Records(Result<Option<Vec<SavedRecord>>, String>),
    /// `None` while the store is not connected.
    Evidence(Option<Evidence>),
    Noted,
}

/// What a task reports to its host.
#[derive(Clone, Debug)]
pub enum Report {
    /// This activity has passed so many more records.
    Progress(&'static str, usize),
    /// The store has failed three times in a row, for this reason.
    Retrying(String),
    /// Why the server does not serve yet.
    Waiting(String),
    /// The server has repaired the site.
    Repaired(Box<Repaired>),
    /// The server may change the roster and keep its watermark from now on.
    Admitted,
    /// The store may have lost commits. Operators are warned for this long.
    InDoubt(String, Duration),
}

/// Why a restore or repair has not finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Nothing was written.
    Refused(String),
    /// Its marker is in the store, unless another task has taken over.
    Interrupted(String),
}
