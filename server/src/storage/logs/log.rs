//! The stored form of a log: segments in the binary store, and the newest bytes in its record.
//!
//! A log is one sequence of bytes over all attempts, and an offset always means the same byte.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use doyen_core::records::Rest;
use doyen_core::records::context::IntentNumber;
use doyen_core::records::reports::Segment;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The size of a full segment.
pub(crate) const SEGMENT_BYTES: usize = 256 * 1024;

/// What is kept of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogRecord {
    /// The launch of the driver that wrote it last.
    pub(crate) attempt: IntentNumber,
    /// In order and without gaps, up to `tail_start`.
    pub(crate) segments: Vec<Segment>,
    pub(crate) tail_start: u64,
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    pub(crate) tail: Vec<u8>,
    /// That driver has stored all of its output.
    pub(crate) closed: bool,
    #[serde(flatten)]
    pub(crate) rest: Rest,
}

impl LogRecord {
    /// The offset of the first byte that is kept.
    pub(crate) fn start(&self) -> u64 {
        let first = self.segments.first();
        first.map_or(self.tail_start, |segment| segment.start)
    }

    /// The offset behind the last byte.
    pub(crate) fn end(&self) -> u64 {
        self.tail_start.saturating_add(self.tail.len() as u64)
    }
}

/// A line that Doyen adds to a log.
pub(crate) fn note(text: &str) -> Vec<u8> {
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
