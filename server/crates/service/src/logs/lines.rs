//! Reads a stored log as numbered lines. The numbers stay when the log's beginning is dropped.

use super::view::{self, LogState, LogView, Owner};
use crate::{Error, Service};
use std::ops::Range;
use std::sync::Arc;

/// A longer line is cut.
const LINE_BYTES_MAX: usize = 64 * 1024;
/// A read ends early after this many bytes. Ten lines always fit.
const READ_BYTES_MAX: usize = 10 * LINE_BYTES_MAX;
/// What an empty line counts against that limit.
const LINE_OVERHEAD: usize = size_of::<String>();

/// The lines of a log at one moment. The last one counts once it is whole, or the log has ended.
pub(crate) struct Lines {
    owner: Owner,
    view: Arc<LogView>,
    /// The offset of each segment and of the tail, with the line feeds before it.
    starts: Vec<(u64, u64)>,
    total: u64,
}

impl Lines {
    pub(crate) async fn open(service: &Service, owner: Owner) -> Result<Self, Error> {
        let view = view::view(service, &owner).await?;
        let record = &view.record;
        let starts = record.line_starts();
        let mut total = record.line_feeds();
        if view.state != LogState::Open && record.end() > 0 {
            let last = bytes_at(service, &owner, &view, record.end() - 1).await?;
            total += u64::from(last[..] != *b"\n");
        }
        Ok(Self {
            owner,
            view,
            starts,
            total,
        })
    }

    /// The state of a log, without a read of the binary store.
    pub(crate) async fn state_of(service: &Service, owner: &Owner) -> Result<LogState, Error> {
        Ok(view::view(service, owner).await?.state)
    }

    pub(crate) fn state(&self) -> LogState {
        self.view.state
    }

    /// Dropped lines count too.
    pub(crate) const fn total(&self) -> u64 {
        self.total
    }

    /// Those of these lines that are kept, with the number of the first. A note stands for the last line
    /// that was dropped. The result may end early, if it is very large.
    pub(crate) async fn read(
        &self,
        service: &Service,
        wanted: Range<u64>,
    ) -> Result<(u64, Vec<String>), Error> {
        let (kept_from, dropped) = self.starts.first().copied().unwrap_or_default();
        let first = wanted.start.max(dropped).min(wanted.end);
        // A line begins behind a line feed, which lies in the last part that has fewer before it.
        let start = self.starts.iter().rfind(|(_, before)| *before < first);
        let (mut offset, mut number) = start.copied().unwrap_or((kept_from, dropped));
        let mut lines = Vec::new();
        let mut line = Line::default();
        let mut bytes_read = 0;
        let end = self.view.record.end();
        while number < wanted.end && offset < end && bytes_read < READ_BYTES_MAX {
            let bytes = bytes_at(service, &self.owner, &self.view, offset).await?;
            offset += bytes.len() as u64;
            for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
                if bytes_read >= READ_BYTES_MAX {
                    break;
                }
                let text = piece.strip_suffix(b"\n");
                let is_wanted = number >= first;
                if is_wanted && number < wanted.end {
                    line.push(text.unwrap_or(piece));
                    if text.is_some() {
                        bytes_read += line.bytes.len() + LINE_OVERHEAD;
                        lines.push(std::mem::take(&mut line).into_text());
                    }
                }
                number += u64::from(text.is_some());
            }
        }
        if offset >= end
            && bytes_read < READ_BYTES_MAX
            && (first..wanted.end.min(self.total)).contains(&number)
        {
            lines.push(line.into_text());
        }
        if let Some(partial) = lines
            .first_mut()
            .filter(|_| kept_from > 0 && first == dropped)
        {
            *partial = format!(
                "[doyen: {} lines were dropped here: only the end of a log is kept \
                 (doyen.max-log-size)]",
                dropped + 1
            );
        }
        Ok((first, lines))
    }
}

/// Not empty, for an offset within the log.
async fn bytes_at(
    service: &Service,
    owner: &Owner,
    view: &LogView,
    offset: u64,
) -> Result<bytes::Bytes, Error> {
    let bytes = view::bytes_at(service, owner, &view.record, offset).await?;
    // The driver has replaced the segment by a longer one.
    let replaced = || Error::unavailable("a part of the log is missing from the binary store");
    bytes.filter(|bytes| !bytes.is_empty()).ok_or_else(replaced)
}

#[derive(Default)]
struct Line {
    bytes: Vec<u8>,
    cut: usize,
}

impl Line {
    fn push(&mut self, piece: &[u8]) {
        let (kept, cut) = piece.split_at(piece.len().min(LINE_BYTES_MAX - self.bytes.len()));
        self.bytes.extend_from_slice(kept);
        self.cut += cut.len();
    }

    fn into_text(self) -> String {
        let text = String::from_utf8_lossy(&self.bytes);
        match self.cut {
            0 => text.strip_suffix('\r').unwrap_or(&text).to_owned(),
            cut => format!("{text} [doyen: {cut} more bytes of this line are not shown]"),
        }
    }
}
