//! What happens to each record when a backup is restored. No I/O.
//!
//! A backup is read while the site runs, one folder after another, so it is not a snapshot. It is
//! read in the order of [`READ_FIRST`]: a record that moves meanwhile is then seen twice, but never
//! missed. A [`Survey`] of all records finds what was seen twice and what points to nothing. A
//! [`Restoration`] then maps each record to those of the new site.
//!
//! | in the backup | in the new site |
//! |---|---|
//! | cluster id, secret, members, singleton | new, so that no process of the original belongs to it |
//! | a job that has not ended | `ERROR`: the original may have run it since |
//! | a context that has not ended | ended, and by [`StartContexts`] a new one with its name, settings and grants |
//! | owners and driver statuses, processes that were declared lost | omitted |
//! | a call that is not settled | omitted, with its idempotency key |
//! | a pending callback | `FAILED`, unless [`Callbacks::Send`] |
//! | Livy's batches; its sessions | kept, and never launched; omitted |
//! | quotas | keep their members; the use is counted again |
//! | drained servers | omitted; a repair keeps them, since its hosts are the same |
//! | everything else, known or not | kept |

mod livy;
mod restoration;
mod survey;
#[cfg(test)]
mod tests;

pub use restoration::{Callbacks, Restoration, StartContexts};
pub use survey::{Contents, Survey};

use crate::store::content::Content;
use crate::store::transaction::{Stored, TransactionId};
use crate::time::Stamp;
use serde::{Deserialize, Serialize};

/// The folders that a backup reads before all others, in two steps: those that point to jobs and
/// calls, and then the jobs and contexts that have not ended. Each step lists its folders again.
pub const READ_FIRST: [&[&str]; 2] = [&["key", "callback", "imported"], &["job", "context"]];

pub(crate) const TRANSACTION_PREFIX: &str = "restore/";

/// A record in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SavedRecord {
    /// Its key, below the folder of its cluster.
    pub path: String,
    /// See [`last_written`].
    pub modified: Stamp,
    /// Its content.
    pub value: Content,
}

impl SavedRecord {
    /// A record at this path below the folder of its cluster.
    #[must_use]
    pub fn new(path: impl Into<String>, modified: Stamp, value: Content) -> Self {
        let path = path.into();
        Self {
            path,
            modified,
            value,
        }
    }

    /// The first part of its path, such as `done` or `binary`.
    #[must_use]
    pub fn kind(&self) -> &str {
        self.path.split('/').next().unwrap_or_default()
    }

    /// Its path without its name.
    #[must_use]
    pub fn folder(&self) -> &str {
        self.path.rsplit_once('/').map_or("", |(folder, _)| folder)
    }

    /// The last part of its path.
    #[must_use]
    pub fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }
}

/// The id of a transaction that restores records which were last written at or before `modified`.
/// A store stamps every write with its own time, so the id carries the original one.
#[must_use]
pub fn transaction_id(modified: Stamp, unique: u64) -> TransactionId {
    TransactionId(format!("{TRANSACTION_PREFIX}{}/{unique:x}", modified.0))
}

/// When a record was last written, not counting a restore or a move of its payloads (O7). Retention
/// is measured from then.
#[must_use]
pub fn last_written(stored: &Stored) -> Stamp {
    let restored = stored.written_by.0.strip_prefix(TRANSACTION_PREFIX);
    let millis = restored.and_then(|id| id.split_once('/')?.0.parse().ok());
    millis.map_or(stored.modified, Stamp)
}
