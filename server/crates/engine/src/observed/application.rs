//! A task that copies the output of one application to the shared stores.

use super::files::take_note;
use super::shipper::{INTERVAL, gives_up};
use crate::output::OutputQueue;
use doyen_stores::logs::log_writer::{Batch, LogWriter};
use doyen_stores::logs::streams::{Loss, Stream};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::{Instant, sleep_until};

const BATCH_BYTES: usize = 1 << 20;
/// Later output takes about this long to push standard output out of the log, so followers get all
/// of it.
const KEPT_FOR: Duration = Duration::from_secs(4);
/// How many switches between the two streams keep their order: a burst, and then some for each batch.
const CHANGES_BURST: usize = 1_024;
const CHANGES_PER_BATCH: usize = 4;

pub(super) struct ApplicationOutput {
    queue: Arc<OutputQueue>,
    log: PathBuf,
    /// How much of the log is kept; 0 for nothing.
    bytes_max: u64,
    taken: u64,
    changes_left: usize,
    last_stdout: Option<Instant>,
}

impl ApplicationOutput {
    pub(super) const fn new(queue: Arc<OutputQueue>, log: PathBuf, bytes_max: u64) -> Self {
        Self {
            queue,
            log,
            bytes_max,
            taken: 0,
            changes_left: CHANGES_BURST,
            last_stdout: None,
        }
    }

    /// Ships until the sender of `over` is dropped, and then the rest. The record is written at
    /// once, so that the next attempt and all readers can detect it if this driver dies.
    pub(super) async fn ship(mut self, mut writer: LogWriter, mut over: oneshot::Receiver<()>) {
        let mut batch = Batch::default();
        let mut is_all = false;
        let mut is_failing = false;
        let mut ended = None;
        loop {
            let mut next = Instant::now();
            if ended.is_none() && over.try_recv() != Err(TryRecvError::Empty) {
                ended = Some(next);
            }
            if !is_failing {
                is_all = self.take(&mut batch);
                batch.is_last = is_all && ended.is_some();
                next += self.pace(&batch);
            }
            self.queue.annotate(&mut batch);
            let outcome = writer.ship_batch(&mut batch).await;
            match &outcome {
                Ok(()) if batch.is_last => return,
                Err(reason) if gives_up(reason, ended, is_failing) => return,
                _ => is_failing = outcome.is_err(),
            }
            sleep_until(next).await;
            if is_failing || (is_all && ended.is_none()) {
                tokio::select! {
                    biased;
                    _ = &mut over, if ended.is_none() => ended = Some(Instant::now()),
                    () = tokio::time::sleep(INTERVAL) => {}
                }
            }
        }
    }

    /// Returns whether no more output waits.
    fn take(&mut self, batch: &mut Batch) -> bool {
        if let Some(note) = take_note(&self.log) {
            self.queue.push(Stream::Stderr, &note);
        }
        let size = match usize::try_from(self.bytes_max / 8) {
            Ok(size @ 1..BATCH_BYTES) => size,
            _ => BATCH_BYTES,
        };
        let (mut chunks, is_all) = self.queue.take(size);
        if chunks.iter().any(|(stream, _)| *stream == Stream::Stdout) {
            self.last_stdout = Some(Instant::now());
            if self.bytes_max == 0 {
                self.queue.lose(Loss::NotStored);
            }
        }
        // The record has room for a limited number of changes.
        let changes = chunks
            .windows(2)
            .filter(|pair| pair[0].0 != pair[1].0)
            .count();
        self.changes_left = (self.changes_left + CHANGES_PER_BATCH).min(CHANGES_BURST);
        match self.changes_left.checked_sub(changes) {
            Some(left) => self.changes_left = left,
            None => chunks.sort_by_key(|(stream, _)| *stream == Stream::Stderr),
        }
        if self.bytes_max > 0 {
            batch.chunks = chunks;
        }
        is_all
    }

    /// The min time between this batch and the next.
    fn pace(&mut self, batch: &Batch) -> Duration {
        let bytes: u64 = batch
            .chunks
            .iter()
            .map(|(_, chunk)| chunk.len() as u64)
            .sum();
        self.taken += bytes;
        let has_recent_stdout = self.last_stdout.is_some_and(|at| at.elapsed() < KEPT_FOR);
        match has_recent_stdout && self.taken > self.bytes_max / 4 {
            true => KEPT_FOR.mul_f64(bytes as f64 / self.bytes_max as f64),
            false => Duration::ZERO,
        }
    }
}
