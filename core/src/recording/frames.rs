//! The bytes of format 1.
//!
//! ```text
//! "doyen-recording 1\n"   frame: the header, as JSON   frame: a Batch   frame: a Batch …
//! frame = length, its complement, checksum (three little-endian u32), then the payload
//! ```
//!
//! The complement distinguishes a damaged length from a file that ends early. A field number keeps
//! its meaning.

use super::{Ending, FORMAT, MAGIC, ReplayError};
use prost::{Message, Oneof};
use std::io::{ErrorKind, Read};

/// The maximum number of digits in a format's number.
const FORMAT_DIGITS_MAX: usize = 9;
/// Each ending is written as its position here, from 1.
const ENDINGS: [Ending; 4] = [
    Ending::Closed,
    Ending::SizeLimit,
    Ending::SlowDisk,
    Ending::FullDisk,
];

#[derive(Clone, PartialEq, Message)]
pub(super) struct Batch {
    #[prost(message, repeated, tag = "1")]
    pub(super) entries: Vec<Entry>,
    /// Zero unless this is the last batch.
    #[prost(uint32, tag = "2")]
    pub(super) ending: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Entry {
    /// Since the previous entry, by the state machine's clock.
    #[prost(uint64, tag = "1")]
    pub(super) after_ns: u64,
    /// The wall clock in microseconds, if it did not advance as the other clock did.
    #[prost(uint64, optional, tag = "2")]
    pub(super) wall_us: Option<u64>,
    #[prost(oneof = "Body", tags = "3, 4, 5, 6")]
    pub(super) body: Option<Body>,
    #[prost(message, repeated, tag = "7")]
    pub(super) decisions: Vec<Decision>,
    #[prost(bool, tag = "8")]
    pub(super) is_interrupted: bool,
}

/// An input. Heartbeats and messages are in the wire format.
#[derive(Clone, PartialEq, Oneof)]
pub(super) enum Body {
    #[prost(bool, tag = "3")]
    Timeout(bool),
    #[prost(bytes = "vec", tag = "4")]
    Beat(Vec<u8>),
    #[prost(message, tag = "5")]
    Message(ReceivedMessage),
    #[prost(string, tag = "6")]
    Json(String),
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ReceivedMessage {
    #[prost(string, tag = "1")]
    pub(super) address: String,
    #[prost(fixed64, tag = "2")]
    pub(super) incarnation: u64,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) message: Vec<u8>,
}

/// What a recording keeps of an output.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Decision {
    #[prost(string, tag = "1")]
    pub(super) kind: String,
    #[prost(fixed32, tag = "2")]
    pub(super) digest: u32,
}

/// The 32-bit FNV-1a hash.
pub(super) fn checksum(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193)
    })
}

pub(super) fn ending_number(ending: Ending) -> u32 {
    let found = (1..).zip(ENDINGS).find(|(_, known)| *known == ending);
    found.map_or(0, |(number, _)| number)
}

pub(super) fn ending_of(number: u32) -> Option<Ending> {
    let found = (1..).zip(ENDINGS).find(|(known, _)| *known == number);
    found.map(|(_, ending)| ending)
}

pub(super) fn first_line() -> Vec<u8> {
    [MAGIC, format!("{FORMAT}\n").as_bytes()].concat()
}

pub(super) fn frame(payload: &[u8]) -> Vec<u8> {
    // A batch is far smaller: every input has a limit.
    let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
    let head = [length, !length, checksum(payload)].map(u32::to_le_bytes);
    [head.as_flattened(), payload].concat()
}

pub(super) fn read_first_line(source: &mut impl Read) -> Result<(), ReplayError> {
    for expected in MAGIC {
        if read(source, 1)?.ok_or(ReplayError::Empty)? != [*expected] {
            return Err(ReplayError::NotARecording);
        }
    }
    let mut digits = Vec::new();
    while !digits.ends_with(b"\n") && digits.len() <= FORMAT_DIGITS_MAX {
        digits.extend(read(source, 1)?.ok_or(ReplayError::Empty)?);
    }
    match String::from_utf8_lossy(&digits).trim_end().parse() {
        Ok(FORMAT) => Ok(()),
        Ok(other) => Err(ReplayError::Format(other)),
        Err(_) => Err(ReplayError::damaged("its first line names no format")),
    }
}

/// The payload of the next frame; `None` if the bytes end before it does.
pub(super) fn read_frame(source: &mut impl Read) -> Result<Option<Vec<u8>>, ReplayError> {
    let Some(head) = read(source, 12)? else {
        return Ok(None);
    };
    let (numbers, _) = head.as_chunks();
    let [length, complement, sum] = [0, 1, 2].map(|at| u32::from_le_bytes(numbers[at]));
    if complement != !length {
        return Err(ReplayError::damaged("a frame has an invalid length"));
    }
    match read(source, length)? {
        Some(payload) if checksum(&payload) != sum => {
            Err(ReplayError::damaged("a frame has the wrong checksum"))
        }
        payload => Ok(payload),
    }
}

/// Allocates only for bytes that are there, whatever `length` claims.
fn read(source: &mut impl Read, length: u32) -> Result<Option<Vec<u8>>, ReplayError> {
    let mut bytes = Vec::new();
    match source.take(length.into()).read_to_end(&mut bytes) {
        Ok(count) => Ok((u32::try_from(count) == Ok(length)).then_some(bytes)),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
        Err(error) => Err(ReplayError::damaged(error)),
    }
}
