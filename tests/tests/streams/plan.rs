//! What a seed stands for: the writes of one process, how it ends, and the pace of its reader.

use bytes::Bytes;
use fastrand::Rng;
use serde::Serialize;
use std::fs;
use std::path::Path;
use std::time::Duration;
use tokio::time::sleep;

/// Four times a pipe, and a whole segment of a log.
const WRITE_BITS_MAX: u32 = 18;
/// The disk keeps 8 MiB of a job's log, however far the store is behind.
const TOTAL_BYTES_MAX: usize = 7 << 20;
/// Two arguments, and more than a pipe holds.
const INPUT_BYTES_MAX: usize = 120_000;

pub(super) const STDOUT: u8 = 1;
pub(super) const STDERR: u8 = 2;

#[derive(Serialize)]
pub(super) struct Plan {
    pub(super) writes: Vec<Write>,
    /// The writer is killed right after its last write, if it is a process of its own.
    pub(super) is_killed: bool,
    /// What the writer must be sent.
    pub(super) input: String,
}

#[derive(Serialize)]
pub(super) struct Write {
    pub(super) descriptor: u8,
    #[serde(skip)]
    pub(super) bytes: Bytes,
    length: usize,
    /// Before it.
    pub(super) pause_us: u64,
}

/// Which bytes a path can carry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Alphabet {
    Binary,
    Letters,
}

/// How a reader takes its bytes.
pub(super) struct Pace {
    rng: Rng,
    /// The reader pauses after one of so many reads.
    pause_every: u32,
    pause_ms_max: u64,
}

/// From one byte to several buffers; each power of two is as likely, and so are its neighbours.
pub(super) fn size(rng: &mut Rng) -> usize {
    let power = 1 << rng.u32(0..=WRITE_BITS_MAX);
    match rng.u8(0..4) {
        0 => rng.usize(power - 1..=power + 1).max(1),
        _ => rng.usize(power / 2 + 1..=power),
    }
}

pub(super) fn letters(rng: &mut Rng, length: usize) -> String {
    // A block of a prime length is quick to repeat, and shows a lost or doubled buffer.
    let block: String = (0..length.min(1_009)).map(|_| rng.alphabetic()).collect();
    let mut text = block.repeat(length.div_ceil(1_009));
    text.truncate(length);
    text
}

impl Plan {
    /// Standard error is text, so that it can be found among a command's own lines.
    pub(super) fn new(rng: &mut Rng, alphabet: Alphabet) -> Self {
        let count = if rng.u8(0..20) == 0 { 200 } else { 40 };
        let pause_every = rng.u32(1..40);
        let error_every = rng.u32(2..40);
        // A heading wakes the reader, and a table that is larger than the pipe comes while it reads.
        let prints_tables = rng.u8(0..3) == 0;
        let mut writes = Vec::new();
        let mut total = 0;
        for number in 0..rng.usize(0..=count) {
            let (length, pause_us) = match (prints_tables, number % 2) {
                (true, 0) => (rng.usize(1..80), 2_000),
                (true, _) => (rng.usize(66_000..110_000), 8 << rng.u32(0..6)),
                _ if rng.u32(0..pause_every) == 0 => (size(rng), 8 << rng.u32(0..11)),
                _ => (size(rng), 0),
            };
            total += length;
            if total > TOTAL_BYTES_MAX {
                break;
            }
            let descriptor = if rng.u32(0..error_every) == 0 {
                STDERR
            } else {
                STDOUT
            };
            let mut bytes = letters(rng, length).into_bytes();
            if alphabet == Alphabet::Binary && descriptor == STDOUT {
                rng.fill(&mut bytes[length.saturating_sub(4_096)..]);
            }
            if alphabet == Alphabet::Binary && (prints_tables || rng.bool()) {
                bytes[length - 1] = b'\n';
            }
            writes.push(Write {
                descriptor,
                bytes: bytes.into(),
                length,
                pause_us,
            });
        }
        let input = size(rng).min(INPUT_BYTES_MAX);
        Self {
            writes,
            is_killed: rng.u8(0..4) == 0,
            input: letters(rng, input),
        }
    }

    /// Keeps the first writes that have so many bytes together.
    pub(super) fn truncate(&mut self, bytes_max: usize) {
        let mut total = 0;
        self.writes.retain(|write| {
            total += write.length;
            total <= bytes_max
        });
    }

    /// The writes to one descriptor, or all.
    pub(super) fn bytes(&self, descriptor: Option<u8>) -> Vec<u8> {
        let is_wanted = |write: &&Write| descriptor.is_none_or(|it| it == write.descriptor);
        let writes = self.writes.iter().filter(is_wanted);
        writes
            .map(|write| &write.bytes[..])
            .collect::<Vec<_>>()
            .concat()
    }

    /// For `mock.py`.
    pub(super) fn save(&self, folder: &Path) -> anyhow::Result<()> {
        fs::write(folder.join("plan"), serde_json::to_vec(self)?)?;
        Ok(fs::write(folder.join("bytes"), self.bytes(None))?)
    }
}

impl Pace {
    pub(super) fn new(rng: &mut Rng) -> Self {
        let (pause_every, pause_ms_max) = match rng.u8(0..3) {
            0 => (u32::MAX, 1),
            1 => (1, 3),
            _ => (30, 300),
        };
        Self {
            rng: rng.fork(),
            pause_every,
            pause_ms_max,
        }
    }

    pub(super) async fn after_read(&mut self) {
        if self.rng.u32(0..self.pause_every) == 0 {
            sleep(Duration::from_millis(self.rng.u64(1..=self.pause_ms_max))).await;
        }
    }
}

/// # Errors
/// Where they begin to differ.
pub(super) fn same(what: &str, found: &[u8], expected: &[u8]) -> anyhow::Result<()> {
    if found == expected {
        return Ok(());
    }
    let equal = found
        .iter()
        .zip(expected)
        .take_while(|(a, b)| a == b)
        .count();
    let rest = String::from_utf8_lossy(&found[equal..]);
    let found = found.len();
    anyhow::bail!(
        "{what} has {found} bytes of {}, and differs after {equal}: {rest:.200}",
        expected.len()
    )
}
