//! Which bytes of an application's log are its standard output, and which its standard error.
//!
//! The log is stored merged, and this index is a field of its record, which earlier releases ignore.
//! Each stream has offsets of its own. Bytes that the index does not cover count as standard output.

use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The changes between the streams that a record keeps.
const RUNS_MAX: usize = 4_096;

/// The result of an application that was reported as finished before its log was stored. Without
/// it, a log that never gets a record would pass for an empty one.
pub const RESULT_BEFORE_LOG: &str = r#"{"exitCode":0,"logPending":true}"#;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    Stdout,
    Stderr,
}

impl Stream {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Stdout => "stdout",
            Self::Stderr => "stderr",
        }
    }

    const fn of_run(number: usize) -> Self {
        match number % 2 {
            0 => Self::Stdout,
            _ => Self::Stderr,
        }
    }
}

impl std::str::FromStr for Stream {
    type Err = ();

    fn from_str(name: &str) -> Result<Self, ()> {
        let mut all = [Self::Stdout, Self::Stderr].into_iter();
        all.find(|stream| stream.name() == name).ok_or(())
    }
}

/// Why bytes of standard output never reached the log. They have no offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
pub enum Loss {
    #[error("a store took no output for too long, and the driver's buffer was full")]
    StoreUnavailable,
    #[error("the site stores no logs: doyen.max-log-size is 0")]
    NotStored,
    #[error("the driver of an earlier attempt ended before it had stored the end")]
    EarlierAttempt,
    #[error(
        "a pool's thread that may work for other jobs has printed to the context's log; print on \
         the application's own threads, or run it without a context"
    )]
    SharedThread,
    #[error("the driver could not read all of it; see the context's log")]
    #[serde(other)]
    Other,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamIndex {
    /// The offset in the log at which `runs` begin, and the bytes of standard output before it.
    start: u64,
    stdout_before: u64,
    /// Lengths of standard output and standard error in turn.
    runs: Vec<u64>,
    /// A driver that keeps no index has written a part.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    mixed: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Loss>,
}

impl StreamIndex {
    pub(super) fn push(&mut self, stream: Stream, length: u64) {
        while self.runs.len().checked_sub(1).map(Stream::of_run) != Some(stream) {
            self.runs.push(0);
        }
        if let Some(last) = self.runs.last_mut() {
            *last = last.saturating_add(length);
        }
    }

    /// Forgets what lies before this offset of the log, and the oldest runs if there are too many.
    pub(super) fn trim(&mut self, start: u64) {
        let over = self.runs.len().saturating_sub(RUNS_MAX).next_multiple_of(2);
        for (number, run) in self.runs.iter_mut().enumerate() {
            let dropped = match number < over {
                true => *run,
                false => start.saturating_sub(self.start).min(*run),
            };
            *run -= dropped;
            self.start = self.start.saturating_add(dropped);
            if Stream::of_run(number) == Stream::Stdout {
                self.stdout_before = self.stdout_before.saturating_add(dropped);
            }
        }
        let empty = self.runs.iter().take_while(|run| **run == 0).count();
        self.runs.drain(..empty - empty % 2);
    }

    /// The index of exactly these bytes of the log.
    pub(super) fn fitted(mut self, kept: Range<u64>) -> Self {
        let mut left = kept.end.saturating_sub(self.start);
        for run in &mut self.runs {
            *run = left.min(*run);
            left -= *run;
        }
        while self.runs.pop_if(|run| *run == 0).is_some() {}
        if left > 0 {
            self.mixed = true;
            self.push(Stream::Stdout, left);
        }
        self.trim(kept.start);
        self
    }

    /// Whether standard output may have standard error and Doyen's notes in it.
    pub const fn is_mixed(&self) -> bool {
        self.mixed
    }

    /// What is kept of a stream, in its own offsets.
    pub fn kept(&self, stream: Stream) -> Range<u64> {
        let start = match stream {
            Stream::Stdout => self.stdout_before,
            Stream::Stderr => self.start.saturating_sub(self.stdout_before),
        };
        let length = self.spans(stream).map(|span| span.end - span.start).sum();
        start..start.saturating_add(length)
    }

    /// Where the log has this byte of a stream, and those that follow it without a break.
    pub fn locate(&self, stream: Stream, offset: u64) -> Option<Range<u64>> {
        let mut skip = offset.checked_sub(self.kept(stream).start)?;
        for span in self.spans(stream) {
            match skip.checked_sub(span.end - span.start) {
                Some(rest) => skip = rest,
                None => return Some(span.start + skip..span.end),
            }
        }
        None
    }

    fn spans(&self, stream: Stream) -> impl Iterator<Item = Range<u64>> {
        let mut end = self.start;
        self.runs
            .iter()
            .enumerate()
            .filter_map(move |(number, run)| {
                let start = end;
                end = end.saturating_add(*run);
                (Stream::of_run(number) == stream).then_some(start..end)
            })
    }
}

#[cfg(test)]
mod tests {
    use super::Stream::{Stderr, Stdout};
    use super::*;

    #[test]
    fn offsets_survive_trimming() {
        let log = [Stderr, Stdout, Stdout, Stderr, Stderr, Stdout, Stderr];
        let mut whole = StreamIndex::default();
        for stream in log {
            whole.push(stream, 1);
        }
        for kept in (0..=7).flat_map(|end| (0..=end).map(move |start| start..end)) {
            let index = whole.clone().fitted(kept.clone());
            assert!(!index.is_mixed());
            for stream in [Stdout, Stderr] {
                let places = (0..).zip(log).filter(|(_, of)| *of == stream);
                for (offset, (place, _)) in (0..).zip(places) {
                    let found = index.locate(stream, offset).map(|span| span.start);
                    assert_eq!(found, kept.contains(&place).then_some(place), "{kept:?}");
                }
            }
        }
    }

    #[test]
    fn released_log_is_mixed_output() {
        let mut index = StreamIndex::default();
        index.push(Stderr, 5);
        let index = index.fitted(7..20);
        assert!(index.is_mixed());
        assert_eq!((index.kept(Stdout), index.kept(Stderr)), (2..15, 5..5));
    }

    #[test]
    fn too_many_runs_trim_both_streams() {
        let mut index = StreamIndex::default();
        for number in 0..RUNS_MAX + 2 {
            index.push(Stream::of_run(number), 3);
        }
        index.trim(0);
        assert_eq!(index.runs.len(), RUNS_MAX);
        assert_eq!((index.kept(Stdout).start, index.kept(Stderr).start), (3, 3));
    }
}
