//! The rows of a query: how they are stored, and the formats in which they are read.
//!
//! Rows lie in pieces of about a mebibyte, each an Arrow stream of the schema and one batch. A small
//! result has its one piece in the job's record. Otherwise the pieces are objects of the binary
//! store, with an index that says which rows each has.

pub mod encoder;
pub mod piece;
#[cfg(test)]
mod tests;
pub mod values;

use doyen_core::records::rows::RowObjects;
use serde::{Deserialize, Serialize};

/// A piece is larger than a mebibyte only if it is one row.
pub const PIECE_BYTES_MAX: u32 = 16 * 1024 * 1024;

/// The result of a job that is a query.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct QueryResult {
    pub row_count: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    pub storage: Storage,
}

/// Where the pieces are. Core reads `objects` too.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Storage {
    /// The only piece, in Base64.
    Inline(String),
    Objects(RowObjects),
}

/// What the index, a JSON array, says of one piece.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexEntry {
    pub rows: u32,
    pub bytes: u32,
    pub(crate) crc: u32,
}

impl IndexEntry {
    pub fn of(piece: &[u8], rows: u32) -> Self {
        let mut crc = flate2::Crc::new();
        crc.update(piece);
        Self {
            rows,
            bytes: crc.amount(),
            crc: crc.sum(),
        }
    }
}
