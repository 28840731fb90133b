//! What a driver asks of a server, and the responses.

use crate::store::key::Key;
use crate::store::transaction::{CommitOutcome, Query, ReadOutcome, Snapshot, Transaction};
use serde::{Deserialize, Serialize};

/// A store operation of a driver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Request {
    /// A transaction.
    Commit(Transaction),
    /// A query.
    Read(Query),
    /// Asks for the right to an object of the binary store. The host moves the bytes.
    Object(ObjectAccess, String),
}

/// What a driver does with an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum ObjectAccess {
    /// It reads the object.
    Get,
    /// It stores the object.
    Put,
    /// It deletes the object.
    Delete,
}

/// The outcome of a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Response {
    /// The outcome of a transaction.
    Commit(CommitOutcome),
    /// The result of a query.
    Snapshot(Snapshot),
    /// The driver may use the object.
    Allowed {
        /// The largest object that it may store under this name.
        bytes_max: u64,
    },
    /// Nothing was written. It may work later, or through another server.
    Unavailable(String),
    /// Nothing was written, and every server would say the same: the text of a [`Denial`].
    Denied(String),
}

/// Why an attempt may not do something.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Denial {
    /// A record or folder lies outside its scope.
    #[error("{:?} is not open to this driver", shown(.0.as_str()))]
    Record(Key),
    /// An object lies outside its scope.
    #[error("the object {:?} is not open to this driver", shown(.0))]
    Object(String),
    /// The transaction is none of those that drivers make.
    #[error("drivers make no transaction of this form")]
    Form,
    /// A query asks for more than drivers do.
    #[error("a driver may not read so much at once")]
    TooLarge,
    /// A record is damaged, or changes more than a driver may.
    #[error("a driver may not write this to `{key}`: {why}")]
    Content {
        /// The record.
        key: Key,
        /// What is wrong with it.
        why: &'static str,
    },
    /// The attempt has ended, or has not taken its context.
    #[error("this driver does not own its context")]
    NotOwner,
}

/// The beginning of a name that a driver has sent.
fn shown(name: &str) -> &str {
    name.split_at(name.floor_char_boundary(200)).0
}

impl Request {
    /// About the memory that it takes.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Commit(transaction) => transaction.encoded_bytes(),
            Self::Read(query) => query.keys.iter().map(|key| key.as_str().len()).sum(),
            Self::Object(_, name) => name.len(),
        }
    }
}

impl Response {
    /// The response to a transaction, as a store gives it.
    #[must_use]
    pub fn into_commit(self) -> CommitOutcome {
        match self {
            Self::Commit(outcome) => outcome,
            Self::Unavailable(reason) | Self::Denied(reason) => CommitOutcome::NotSent { reason },
            Self::Snapshot(_) | Self::Allowed { .. } => CommitOutcome::Unknown,
        }
    }

    /// The response to a query, as a store gives it.
    #[must_use]
    pub fn into_read(self) -> ReadOutcome {
        let reason = match self {
            Self::Snapshot(snapshot) => return ReadOutcome::Snapshot(snapshot),
            Self::Unavailable(reason) | Self::Denied(reason) => reason,
            Self::Commit(_) | Self::Allowed { .. } => "the server sent no records".to_owned(),
        };
        ReadOutcome::Failed { reason }
    }
}
