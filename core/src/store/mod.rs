//! The store as the state machines see it: versioned JSON records, guarded transactions, and a model
//! of what every backend must do. It knows no particular record; those are in [`crate::records`].

pub mod content;
pub(crate) mod health;
pub mod key;
pub mod model;
pub(crate) mod own;
pub mod transaction;

use content::{Content, Record};
use transaction::{Stored, Version};

/// A record that this release cannot read: written by another program, or damaged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("record `{key}` cannot be read as {what}: {reason}")]
pub struct RecordError {
    /// The record's key.
    pub key: String,
    /// The expected kind of record.
    pub what: &'static str,
    /// The parser's error.
    pub reason: String,
}

/// A record's content together with the metadata that guards need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Versioned<T> {
    /// The content.
    pub value: T,
    /// The version that was read.
    pub version: Version,
    /// When the record was created, by the store's clock.
    pub created: crate::time::Stamp,
    /// When it was last written, by the store's clock.
    pub modified: crate::time::Stamp,
    /// The transaction that wrote it last (W4).
    pub written_by: transaction::TransactionId,
}

impl<T> Versioned<T> {
    /// Whether `stored` is the same write of the record, so that it need not be decoded again.
    #[must_use]
    pub fn is_of(&self, stored: &Stored) -> bool {
        self.version == stored.version
            && self.modified == stored.modified
            && self.created == stored.created
            && self.written_by == stored.written_by
    }
}

/// Reads a record's content.
///
/// # Errors
/// The record's key, what was expected and the parser's reason.
pub fn decode<T: Record>(
    key: &key::Key,
    what: &'static str,
    stored: &Stored,
) -> Result<Versioned<T>, RecordError> {
    let error = |e: serde_json::Error| RecordError {
        key: key.to_string(),
        what,
        reason: e.to_string(),
    };
    let value = stored.value.read().map_err(error)?;
    Ok(Versioned {
        value,
        version: stored.version,
        created: stored.created,
        modified: stored.modified,
        written_by: stored.written_by.clone(),
    })
}

/// Serialises a record.
///
/// # Panics
/// If JSON cannot hold it, or it does not read back. [`Content::try_of`] returns that as an error.
#[must_use]
#[track_caller]
pub fn encode<T: Record>(record: &T) -> Content {
    Content::of(record)
}
