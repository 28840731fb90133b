//! An application's output that waits for the stores. While it is full, the application waits.
//!
//! Long output is slowed to a quarter of `doyen.max-log-size` a second, so that a follower which
//! keeps up misses nothing. While a thread of a shared JVM waits, so do other jobs' threads that
//! print.

use doyen_stores::logs::log::note;
use doyen_stores::logs::log_writer::Batch;
use doyen_stores::logs::streams::{Loss, Stream};
use doyen_stores::logs::warnings::Warnings;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

const BYTES_MAX: usize = 8 << 20;
/// Space for output that cannot wait: reads in flight, notes, and what the pipes hold at the end.
const RESERVE_BYTES: usize = 3 << 20;
const CHUNK_BYTES: usize = 64 << 10;
/// What a chunk costs beside its content.
const CHUNK_OVERHEAD: usize = 64;
/// After this long without progress the oldest output is dropped: work must not stop for its log.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct OutputQueue(watch::Sender<State>);

struct State {
    chunks: VecDeque<(Stream, Vec<u8>)>,
    bytes: usize,
    /// Bytes that are missing before the first chunk.
    dropped: usize,
    taken_at: Instant,
    loss: Option<Loss>,
    warnings: Warnings,
}

impl Default for OutputQueue {
    fn default() -> Self {
        Self(watch::Sender::new(State {
            chunks: VecDeque::new(),
            bytes: 0,
            dropped: 0,
            taken_at: Instant::now(),
            loss: None,
            warnings: Warnings::default(),
        }))
    }
}

impl OutputQueue {
    /// Returns when more may be pushed.
    pub(super) async fn room(&self) {
        let mut changes = self.0.subscribe();
        loop {
            let deadline = match &*changes.borrow_and_update() {
                state if state.bytes < BYTES_MAX => return,
                state => state.taken_at + STALL_TIMEOUT,
            };
            if timeout_at(deadline, changes.changed()).await.is_err() {
                return;
            }
        }
    }

    pub(crate) fn push(&self, stream: Stream, bytes: &[u8]) {
        self.0.send_modify(|state| {
            state.bytes += bytes.len();
            match state.chunks.back_mut() {
                Some((last, chunk)) if *last == stream && chunk.len() < CHUNK_BYTES => {
                    chunk.extend_from_slice(bytes);
                }
                _ => {
                    state.bytes += CHUNK_OVERHEAD;
                    state.chunks.push_back((stream, bytes.to_vec()));
                }
            }
            while state.bytes > BYTES_MAX + RESERVE_BYTES
                && let Some((stream, chunk)) = state.pop()
            {
                state.dropped += chunk.len();
                if stream == Stream::Stdout {
                    state.loss.get_or_insert(Loss::StoreUnavailable);
                }
            }
        });
    }

    pub(super) fn warn(&self, text: &str) {
        self.0.send_modify(|state| state.warnings.add(text));
    }

    pub(crate) fn lose(&self, loss: Loss) {
        self.0
            .send_modify(|state| state.loss = state.loss.or(Some(loss)));
    }

    /// The oldest output, of about this size, and whether that was all.
    pub(crate) fn take(&self, bytes_max: usize) -> (Vec<(Stream, Vec<u8>)>, bool) {
        let mut chunks = Vec::new();
        let mut is_all = false;
        self.0.send_modify(|state| {
            state.taken_at = Instant::now();
            if let dropped @ 1.. = std::mem::take(&mut state.dropped) {
                let text = format!("{dropped} bytes are missing: {}", Loss::StoreUnavailable);
                chunks.push((Stream::Stderr, note(&text)));
            }
            let left = state.bytes.saturating_sub(bytes_max);
            while state.bytes > left {
                chunks.extend(state.pop());
            }
            is_all = state.chunks.is_empty();
        });
        (chunks, is_all)
    }

    /// Adds the warnings and the loss so far, which overtake the output that waits.
    pub(crate) fn annotate(&self, batch: &mut Batch) {
        let state = self.0.borrow();
        batch.loss = state.loss;
        batch.warnings.clone_from(&state.warnings);
    }
}

impl State {
    fn pop(&mut self) -> Option<(Stream, Vec<u8>)> {
        let (stream, chunk) = self.chunks.pop_front()?;
        self.bytes -= chunk.len() + CHUNK_OVERHEAD;
        Some((stream, chunk))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn full_queue_blocks_then_drops() {
        for (stream, loss) in [
            (Stream::Stdout, Some(Loss::StoreUnavailable)),
            (Stream::Stderr, None),
        ] {
            let queue = OutputQueue::default();
            let start = Instant::now();
            for _ in 0..12 {
                queue.room().await;
                queue.push(stream, &vec![0; 1 << 20]);
            }
            assert_eq!(start.elapsed().as_secs(), STALL_TIMEOUT.as_secs());
            let mut batch = Batch::default();
            queue.annotate(&mut batch);
            assert_eq!(batch.loss, loss);
            let (chunks, _) = queue.take(1);
            assert!(
                chunks[0]
                    .1
                    .starts_with(b"\n[doyen: 2097152 bytes are missing")
            );
        }
    }
}
