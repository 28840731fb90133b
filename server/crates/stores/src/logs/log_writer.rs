//! Appends to a stored log, and drops its beginning when it is too long.
//!
//! New output is first stored in the record itself. When that is too much it becomes a short
//! segment, which replaces the last ones unless they are far longer. So a log that grows slowly
//! leaves few objects, and each byte is written only a few times.

use super::SharedStores;
use super::log::{LineIndex, LogRecord, SEGMENT_BYTES, count_line_feeds, note};
use super::streams::{Loss, Stream, StreamIndex};
use super::warnings::Warnings;
use anyhow::bail;
use bytes::Bytes;
use doyen_core::records::context::IntentNumber;
use doyen_core::records::reports::Segment;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Version;
use futures_util::{StreamExt, stream};
use std::time::Duration;
use tokio::time::timeout;

/// The max output in the record of a log that is being written, and of one that stays as history.
const OPEN_TAIL_BYTES_MAX: usize = 4 * 1024;
const CLOSED_TAIL_BYTES_MAX: usize = 1024;
/// Each attempt leaves a short segment, and the record has a size limit.
const SEGMENTS_MAX: usize = 2_000;
/// A source that never runs dry still gets its record written after this many reads.
const READS_PER_ROUND_MAX: usize = 48;
const OBJECT_TIMEOUT: Duration = Duration::from_secs(30);
/// A job's end waits only briefly for its log, and an ended job without a record has an empty log.
/// So the first record waits no longer than this for its segments.
const FIRST_RECORD_WITHIN: Duration = Duration::from_millis(500);

/// The writer of one log, for one attempt. It touches no store until there is output, or a batch.
pub struct LogWriter {
    stores: SharedStores,
    owner: String,
    attempt: IntentNumber,
    bytes_max: u64,
    state: State,
    /// The record as it was last read or written.
    stored: LogRecord,
    /// Its version; the outer `None` after a commit that failed.
    version: Option<Option<Version>>,
    segments: Vec<Segment>,
    /// The line feeds before each of the last segments, and before `open_start`.
    segment_lines: Vec<u64>,
    open_lines: u64,
    /// The output from `open_start` on, which is in no full segment.
    open: Vec<u8>,
    open_start: u64,
    /// This much of `open` is in short segments.
    open_stored: usize,
    /// Segments to delete once the record no longer names them.
    obsolete: Vec<Segment>,
    /// Of an application, up to the end of `open`.
    streams: Option<StreamIndex>,
    warnings: Warnings,
}

/// The next output of an application, with its loss and its warnings so far.
#[derive(Default)]
pub struct Batch {
    pub chunks: Vec<(Stream, Vec<u8>)>,
    pub loss: Option<Loss>,
    pub warnings: Warnings,
    pub is_last: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// It is not known yet whether an earlier attempt left a log.
    New,
    Writing,
    /// A later attempt has taken over.
    Superseded,
}

impl LogWriter {
    pub fn new(stores: SharedStores, owner: String, attempt: IntentNumber, bytes_max: u64) -> Self {
        Self {
            stores,
            owner,
            attempt,
            bytes_max,
            state: State::New,
            stored: LogRecord::default(),
            version: None,
            segments: Vec::new(),
            segment_lines: Vec::new(),
            open_lines: 0,
            open: Vec::new(),
            open_start: 0,
            open_stored: 0,
            obsolete: Vec::new(),
            streams: None,
            warnings: Warnings::default(),
        }
    }

    /// Stores what `next` returns until that is empty, and then closes the log if `close` is set.
    /// Returns whether the source ran dry. After an error, call it again: nothing is lost or doubled.
    pub async fn ship(
        &mut self,
        mut next: impl FnMut() -> Vec<u8>,
        close: bool,
    ) -> anyhow::Result<bool> {
        if self.open.is_empty() {
            self.open = next();
        }
        if self.state == State::New && self.open.is_empty() {
            return Ok(true);
        }
        if self.version.is_none() {
            self.read_record().await?;
        }
        if self.state == State::Superseded {
            return Ok(true);
        }
        let mut dry = None;
        if self.version == Some(None) {
            let stored = timeout(FIRST_RECORD_WITHIN, self.store_segments(&mut next, close));
            dry = stored.await.ok();
            if dry.is_none() {
                self.write_record(false).await?;
            }
        }
        let dry = match dry {
            Some(dry) => dry,
            None => self.store_segments(next, close).await,
        };
        // Also without the binary store, readers get the beginning and learn that there is more.
        self.write_record(close && matches!(dry, Ok(true))).await?;
        dry
    }

    /// Stores a batch, and takes its chunks out. After an error, call it again with the same batch.
    pub async fn ship_batch(&mut self, batch: &mut Batch) -> anyhow::Result<()> {
        self.streams.get_or_insert_default();
        if self.state == State::New {
            self.read_record().await?;
        }
        let chunks = std::mem::take(&mut batch.chunks);
        if let (State::Writing, Some(streams)) = (self.state, &mut self.streams) {
            streams.trim(self.stored.start());
            streams.loss = streams.loss.or(batch.loss);
            for (stream, bytes) in chunks {
                streams.push(stream, bytes.len() as u64);
                self.open.extend(bytes);
            }
        }
        for text in batch.warnings.texts() {
            self.warnings.add(text);
        }
        self.ship(Vec::new, batch.is_last).await.map(drop)
    }

    fn key(&self) -> Key {
        self.stores.layout.log(&self.owner)
    }

    async fn read_record(&mut self) -> anyhow::Result<()> {
        let found = self.stores.read::<LogRecord>(&self.key()).await?;
        self.version = Some(found.as_ref().map(|found| found.version));
        let exists = found.is_some();
        self.stored = found.map(|found| found.value).unwrap_or_default();
        if self.stored.attempt > self.attempt {
            self.state = State::Superseded;
        } else if self.state == State::New {
            self.state = State::Writing;
            if exists {
                self.continue_earlier_attempt();
            }
        }
        Ok(())
    }

    fn continue_earlier_attempt(&mut self) {
        let earlier = &self.stored;
        let note = note(match earlier.closed {
            true => "a new attempt begins",
            false => "a new attempt begins; the last output of the previous one may be lost",
        });
        if let Some(streams) = &mut self.streams {
            *streams = earlier.stream_index();
            streams.push(Stream::Stderr, note.len() as u64);
            if !earlier.closed {
                streams.loss.get_or_insert(Loss::EarlierAttempt);
            }
        }
        self.warnings.clone_from(&earlier.warnings);
        self.open = [&earlier.tail[..], &note, &self.open].concat();
        self.open_start = earlier.tail_start;
        self.segments.clone_from(&earlier.segments);
        let index = earlier.line_index();
        (self.segment_lines, self.open_lines) = (index.segments, index.tail);
    }

    async fn store_segments(
        &mut self,
        mut next: impl FnMut() -> Vec<u8>,
        close: bool,
    ) -> anyhow::Result<bool> {
        let mut is_dry = false;
        for _ in 0..READS_PER_ROUND_MAX {
            while self.open.len() >= SEGMENT_BYTES {
                self.store_open(0, SEGMENT_BYTES).await?;
                self.open_lines += count_line_feeds(&self.open[..SEGMENT_BYTES]);
                self.open.drain(..SEGMENT_BYTES);
                self.open_start += SEGMENT_BYTES as u64;
                self.open_stored = 0;
            }
            let output = next();
            is_dry = output.is_empty();
            if is_dry {
                break;
            }
            self.open.extend(output);
        }
        let tail_max = match close {
            true => CLOSED_TAIL_BYTES_MAX,
            false => OPEN_TAIL_BYTES_MAX,
        };
        if is_dry && self.open.len() - self.open_stored > tail_max {
            self.store_open(self.merge_start(), self.open.len()).await?;
        }
        Ok(is_dry)
    }

    /// Where in `open` a short segment begins that reaches its end. Each of those that stay is at
    /// least twice as long as the next.
    fn merge_start(&self) -> usize {
        let mut start = self.open_stored;
        for segment in self.segments.iter().rev() {
            let length = usize::try_from(segment.end - segment.start).unwrap_or(usize::MAX);
            if segment.start < self.open_start || length >= 2 * (self.open.len() - start) {
                break;
            }
            start -= length;
        }
        start
    }

    /// Stores the bytes of `open` from `start` to `length` as the last segment.
    async fn store_open(&mut self, start: usize, length: usize) -> anyhow::Result<()> {
        let segment = Segment::new(
            self.attempt,
            self.open_start + start as u64,
            self.open_start + length as u64,
        );
        let content = stream::iter([Ok(Bytes::copy_from_slice(&self.open[start..length]))]);
        let name = segment.object(&self.owner);
        let put = self.stores.binaries.put(&name, content.boxed());
        match timeout(OBJECT_TIMEOUT, put).await {
            Ok(stored) => stored.map_err(anyhow::Error::msg)?,
            Err(_) => bail!("the binary store did not respond in time"),
        };
        while let Some(replaced) = self.segments.pop_if(|last| last.start >= segment.start) {
            self.obsolete.push(replaced);
            self.segment_lines.pop();
        }
        let lines = self.open_lines + count_line_feeds(&self.open[..start]);
        self.segment_lines.push(lines);
        self.segments.push(segment);
        self.open_stored = length;
        while let [first, _, ..] = self.segments[..]
            && (segment.end - first.start > self.bytes_max || self.segments.len() > SEGMENTS_MAX)
        {
            self.obsolete.push(self.segments.remove(0));
        }
        let dropped = self.segment_lines.len().saturating_sub(self.segments.len());
        self.segment_lines.drain(..dropped);
        Ok(())
    }

    async fn write_record(&mut self, closed: bool) -> anyhow::Result<()> {
        let (stored, tail) = self.open.split_at(self.open_stored);
        let tail_start = self.open_start + self.open_stored as u64;
        let mut record = LogRecord {
            attempt: self.attempt,
            segments: self.segments.clone(),
            tail_start,
            lines: LineIndex {
                segments: self.segment_lines.clone(),
                tail: self.open_lines + count_line_feeds(stored),
                tail_start,
            },
            tail: tail[..tail.len().min(OPEN_TAIL_BYTES_MAX)].to_vec(),
            closed,
            streams: None,
            warnings: self.warnings.clone(),
            rest: self.stored.rest.clone(),
        };
        let kept = record.start()..record.end();
        record.streams = self.streams.clone().map(|streams| streams.fitted(kept));
        if record != self.stored {
            let read = self.version.take().flatten();
            self.version = Some(self.stores.write(&self.key(), read, Some(&record)).await?);
            self.stored = record;
        }
        for segment in std::mem::take(&mut self.obsolete) {
            // The sweep of the binary store finds what is left over.
            let name = segment.object(&self.owner);
            let _ = timeout(OBJECT_TIMEOUT, self.stores.binaries.delete(&name)).await;
        }
        Ok(())
    }
}
