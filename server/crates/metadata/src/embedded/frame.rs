//! The protocol between the store process and its clients. A frame is a four-byte length, then
//! JSON.
//!
//! The store sends [`Answer::Hello`] first. A client writes requests only after that, so one that
//! dialled a stopping store has sent nothing. Requests are pipelined, and each response carries its
//! request's id.

use super::process::ProcessMark;
use bytes::{Buf, BytesMut};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{CommitOutcome, Query, ReadOutcome, Transaction};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The version of this protocol. A mismatch is refused with both numbers.
pub(super) const PROTOCOL: u32 = 1;
/// A transaction of 256 KiB whose every byte is escaped as six, and its operations' frames.
pub(super) const REQUEST_BYTES_MAX: usize = 2 * 1024 * 1024;
/// A full folder: 20,000 records of 1.6 KiB.
pub(super) const ANSWER_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The maximum number of open requests of a client. The store keeps reading beyond them, so that a
/// ping is always answered.
pub(super) const OPEN_MAX: usize = 127;

/// The largest buffer that is kept from one frame to the next.
const KEPT_BYTES_MAX: usize = 1024 * 1024;
/// The free space of a buffer before each receive. Most frames fit.
pub(super) const RECEIVE_BYTES: usize = 8 * 1024;

/// A client's request. The client chooses the ids, which are unique within a connection.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// Commits a transaction.
    Commit {
        /// The request's id.
        id: u64,
        /// The transaction.
        transaction: Transaction,
    },
    /// Reads records.
    Read {
        /// The request's id.
        id: u64,
        /// What to read.
        query: Query,
    },
    /// Checks that the store responds.
    Ping,
    /// Limits future events to these keys. It has no response, and is sent only to a store whose
    /// greeting offers it.
    Watch {
        /// The keys of records, and of folders whose records are watched.
        keys: Vec<Key>,
    },
}

/// A frame from the store: a response or an event.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Answer {
    /// The first frame of a connection; events follow from here on.
    Hello {
        /// See `PROTOCOL`.
        protocol: u32,
        /// The store's id.
        store_id: String,
        /// The store process.
        process: ProcessMark,
        /// Whether it accepts [`Request::Watch`]; a store of release 0.2 does not.
        #[serde(default)]
        watches_parts: bool,
    },
    /// The first and last frame of a connection that is not served.
    Refused {
        /// The reason, for users.
        reason: String,
    },
    /// The outcome of a commit.
    Committed {
        /// The request's id.
        id: u64,
        /// The outcome.
        outcome: CommitOutcome,
    },
    /// The outcome of a read.
    Read {
        /// The request's id.
        id: u64,
        /// The outcome.
        outcome: ReadOutcome,
    },
    /// The response to a ping.
    Pong,
    /// These records changed. The event precedes every response that was produced after the change.
    Changed {
        /// The keys of the records that changed.
        keys: Vec<Key>,
    },
    /// Events were lost, or are too many to list.
    ChangedEverything,
}

/// Why a frame is invalid. The connection cannot be used afterwards.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// Longer than allowed.
    #[error("a frame of {length} bytes is over the limit of {max}")]
    TooLong {
        /// Its length.
        length: usize,
        /// The limit.
        max: usize,
    },
    /// It cannot be decoded.
    #[error("malformed frame: {0}")]
    Malformed(#[from] serde_json::Error),
}

/// Encodes a value as a frame of at most `max` bytes.
pub fn encode<T: Serialize>(value: &T, max: usize) -> Result<Vec<u8>, FrameError> {
    let mut frame = vec![0; 4];
    serde_json::to_writer(&mut frame, value)?;
    let length = frame.len() - 4;
    match u32::try_from(length) {
        Ok(prefix) if length <= max => frame[..4].copy_from_slice(&prefix.to_be_bytes()),
        _ => return Err(FrameError::TooLong { length, max }),
    }
    Ok(frame)
}

/// Takes the next whole frame out of what was received.
pub fn take<T: DeserializeOwned>(
    received: &mut BytesMut,
    max: usize,
) -> Result<Option<T>, FrameError> {
    let Some(prefix) = received.first_chunk::<4>() else {
        return Ok(None);
    };
    let length = usize::try_from(u32::from_be_bytes(*prefix)).unwrap_or(usize::MAX);
    if length > max {
        return Err(FrameError::TooLong { length, max });
    }
    if received.len() < 4 + length {
        received.reserve(4 + length - received.len());
        return Ok(None);
    }
    received.advance(4);
    let frame = received.split_to(length);
    if length > KEPT_BYTES_MAX {
        // Copies the rest, so that the large buffer is freed with this frame.
        *received = BytesMut::from(&received[..]);
    }
    Ok(Some(serde_json::from_slice(&frame)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::store::transaction::{
        TRANSACTION_BYTES_MAX, TRANSACTION_OPERATIONS_MAX, TransactionId,
    };

    #[test]
    fn frames_survive_any_split() {
        let frame = encode(&Request::Ping, 100).unwrap();
        let mut received = BytesMut::new();
        for byte in frame.iter().chain(&frame) {
            let taken: Option<Request> = take(&mut received, 100).unwrap();
            assert!(taken.is_none() || received.is_empty());
            received.extend_from_slice(&[*byte]);
        }
        assert!(matches!(take(&mut received, 100), Ok(Some(Request::Ping))));
    }

    #[test]
    fn oversized_frame_is_refused_early() {
        let mut received = BytesMut::from(&101_u32.to_be_bytes()[..]);
        let taken = take::<Request>(&mut received, 100);
        assert!(matches!(
            taken,
            Err(FrameError::TooLong { length: 101, .. })
        ));
    }

    #[test]
    fn largest_transaction_fits_a_request() {
        let mut transaction = Transaction::new(TransactionId("1".to_owned()));
        for number in 1..TRANSACTION_OPERATIONS_MAX {
            transaction = transaction.check_absent(Key::new(number.to_string()));
        }
        let rest = TRANSACTION_BYTES_MAX - transaction.encoded_bytes() - 100;
        let transaction = transaction.create(Key::new("k"), "\u{1}".repeat(rest).into());
        assert!(doyen_core::store::model::over_bounds(&transaction).is_none());
        let request = Request::Commit {
            id: u64::MAX,
            transaction,
        };
        assert!(encode(&request, REQUEST_BYTES_MAX).is_ok());
    }
}
