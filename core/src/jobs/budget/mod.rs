//! The byte budget of the metadata store (rules O6 and O7).
//!
//! The singleton holder runs an [`Accountant`], which publishes the store's size in one record. Every
//! server compares that with its [`Budget`]. Two accountants may run at once: all writes are guarded.
//!
//! The simulator does not cover the refusals of O6.
//!
//! # Rules
//!
//! **O6** With a budget, the holder reads all records once, and then those that change. It writes
//! their size into `usage`, with 400 bytes of overhead for each, but lowers that figure only once
//! it has read all. Each server refuses new work while `usage` is at its budget. A `usage` that is
//! ten minutes old counts as unknown and refuses nothing, since a holder of an older release would
//! never correct it.
//!
//! **O7** Once half of the budget is used, the holder moves the payloads of ended jobs to the
//! binary store, in the same form as large payloads. It then rewrites each record under the version
//! that it read, which needs no fence. The job's retention does not start over.

mod accountant;
mod ledger;
#[cfg(test)]
mod tests;

pub use accountant::{Accountant, BudgetRequest, BudgetResponse, RoundError};
pub use ledger::Changes;

use crate::records::job::Payload;
use crate::store::content::Content;
use crate::store::key::Key;
use crate::store::transaction::Snapshot;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A smaller payload is not worth an object.
const MOVED_BYTES_MIN: usize = 1_024;
/// A holder of an older release, or without a budget, never corrects the record.
const USAGE_VALID_FOR: Duration = Duration::from_secs(600);

/// The maximum number of bytes that the records may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget(pub u64);

/// How much of a budget is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Level {
    /// Less than half.
    Low,
    /// The payloads of ended jobs move to the binary store.
    Moving,
    /// Operators are warned.
    High,
    /// New work is refused.
    Full,
}

impl Budget {
    /// The level at this size.
    #[must_use]
    pub fn level(self, bytes: u64) -> Level {
        match bytes.saturating_mul(100) / self.0.max(1) {
            ..50 => Level::Low,
            50..80 => Level::Moving,
            80..100 => Level::High,
            100.. => Level::Full,
        }
    }
}

/// The published size of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Usage {
    /// The bytes of all records, with the store's overhead for each.
    pub bytes: u64,
}

impl Usage {
    /// Outside the cluster's folder, so that no backup carries it to another store.
    #[must_use]
    pub fn key() -> Key {
        Key::new("usage")
    }

    /// The usage in a read of [`Self::key`], unless nobody keeps it up to date.
    #[must_use]
    pub fn of(found: &Snapshot) -> Option<Self> {
        let stored = found.records.get(&Self::key())?;
        Self::if_current(&stored.value, stored.modified, found.stamp)
    }

    /// The same for the content of that record.
    #[must_use]
    pub fn if_current(record: &Content, modified: Stamp, now: Stamp) -> Option<Self> {
        let is_current = now < modified.after(USAGE_VALID_FOR);
        record.read().ok().filter(|_| is_current)
    }
}

/// The text of a payload that is worth moving to the binary store.
#[must_use]
pub fn movable(payload: &Payload) -> Option<&str> {
    match payload {
        Payload::Inline(text) if text.len() >= MOVED_BYTES_MIN => Some(text),
        Payload::Inline(_) | Payload::Object(_) => None,
    }
}
