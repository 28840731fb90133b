//! The stored form of a log: segments in the binary store, and the newest bytes in its record.
//!
//! A log is one sequence of bytes over all attempts, and an offset always means the same byte.

use super::streams::StreamIndex;
use super::warnings::Warnings;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use doyen_core::records::Rest;
use doyen_core::records::context::IntentNumber;
use doyen_core::records::reports::Segment;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The size of a full segment.
pub const SEGMENT_BYTES: usize = 256 * 1024;

/// What is kept of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogRecord {
    /// The launch of the driver that wrote it last.
    pub attempt: IntentNumber,
    /// In order and without gaps, up to `tail_start`.
    pub segments: Vec<Segment>,
    pub tail_start: u64,
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    pub tail: Vec<u8>,
    /// That driver has stored all of its output.
    pub closed: bool,
    #[serde(default, skip_serializing_if = "LineIndex::is_empty")]
    pub lines: LineIndex,
    /// Only of an application. Readers use [`Self::stream_index`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub streams: Option<StreamIndex>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
    #[serde(flatten)]
    pub rest: Rest,
}

/// The line feeds before each part of a log, those of dropped parts included.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineIndex {
    /// Of the last segments: a driver before this index may have written the first ones.
    pub(crate) segments: Vec<u64>,
    pub(crate) tail: u64,
    /// The `tail_start` that it was made for. Such a driver may also have written on behind it.
    pub(crate) tail_start: u64,
}

impl LineIndex {
    const fn is_empty(&self) -> bool {
        self.tail_start == 0
    }
}

pub(super) fn count_line_feeds(bytes: &[u8]) -> u64 {
    bytes.iter().map(|byte| u64::from(*byte == b'\n')).sum()
}

impl LogRecord {
    /// Its index, if that is up to date. Otherwise lines count from the tail.
    pub(super) fn line_index(&self) -> LineIndex {
        let index = Some(&self.lines).filter(|index| index.tail_start == self.tail_start);
        index.cloned().unwrap_or_default()
    }

    /// The offset of each indexed segment and of the tail, with the line feeds before it.
    pub fn line_starts(&self) -> Vec<(u64, u64)> {
        let index = self.line_index();
        let offsets = self.segments.iter().rev().map(|segment| segment.start);
        let mut starts = vec![(self.tail_start, index.tail)];
        starts.extend(offsets.zip(index.segments.into_iter().rev()));
        starts.reverse();
        starts
    }

    /// The streams of all that is kept, whichever drivers wrote it.
    pub fn stream_index(&self) -> StreamIndex {
        let stored = self.streams.clone().unwrap_or_default();
        stored.fitted(self.start()..self.end())
    }

    /// The line feeds of the whole log.
    pub fn line_feeds(&self) -> u64 {
        self.line_index().tail + count_line_feeds(&self.tail)
    }

    /// The offset of the first byte that is kept.
    pub fn start(&self) -> u64 {
        let first = self.segments.first();
        first.map_or(self.tail_start, |segment| segment.start)
    }

    /// The offset behind the last byte.
    pub fn end(&self) -> u64 {
        self.tail_start.saturating_add(self.tail.len() as u64)
    }
}

/// A line that Doyen adds to a log.
pub fn note(text: &str) -> Vec<u8> {
    format!("\n[doyen: {text}]\n").into_bytes()
}

fn to_base64<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&BASE64_STANDARD.encode(bytes))
}

fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    let text = String::deserialize(deserializer)?;
    BASE64_STANDARD
        .decode(text)
        .map_err(serde::de::Error::custom)
}
