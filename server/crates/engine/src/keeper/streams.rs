//! The pipes of a child: its input, its output into a size-limited log, its answers.

use super::log::BoundedLog;
use super::protocol::{ANSWER_LINE_BYTES_MAX, ANSWER_LOST, Report};
use crate::pipe::{self, Chunks, KeepReading};
use doyen_stores::logs::log::note;
use std::fs::File;
use std::io::{self, Write};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::unix::pipe::{Receiver, Sender};
use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::timeout;
use tokio_stream::StreamExt;

/// How long the pipes of an ended child may stay open. Its descendants are killed by then.
const DRAIN: Duration = Duration::from_secs(2);

/// A task that reads one pipe of a child.
pub(super) struct Reader<T> {
    task: JoinHandle<T>,
    keep_reading: KeepReading,
}

impl<T: Send + 'static> Reader<T> {
    pub(super) fn spawn<F>(pipe: Receiver, read: impl FnOnce(Chunks) -> F) -> Self
    where
        F: Future<Output = T> + Send + 'static,
    {
        let (chunks, keep_reading) = pipe::chunks(pipe);
        let task = tokio::spawn(read(chunks));
        Self { task, keep_reading }
    }

    /// Call it when the child has ended. The task gets all that the child has written.
    pub(super) async fn finish(mut self) -> Result<T, JoinError> {
        if let Ok(outcome) = timeout(DRAIN, &mut self.task).await {
            return outcome;
        }
        drop(self.keep_reading);
        self.task.await
    }
}

/// Writes texts to a child until the channel closes or the child reads no more.
pub(super) async fn feed(mut pipe: Sender, mut texts: mpsc::Receiver<String>) {
    while let Some(text) = texts.recv().await {
        if pipe.write_all(text.as_bytes()).await.is_err() {
            return;
        }
    }
}

/// Copies a child's output into its log.
pub(super) async fn keep_log(mut output: Chunks, mut log: BoundedLog) -> BoundedLog {
    while let Some(chunk) = output.next().await {
        match chunk {
            Ok(bytes) => log.write(&bytes),
            Err(error) => log.write(&note(&format!("the rest cannot be read: {error}"))),
        }
    }
    log
}

/// Copies a child's answer into a file, up to `bytes_max`. Returns its whole length.
pub(super) async fn keep_answer(mut answer: Chunks, mut file: File, bytes_max: u64) -> u64 {
    let copy = async {
        let mut total: u64 = 0;
        while let Some(chunk) = answer.try_next().await? {
            let room = usize::try_from(bytes_max.saturating_sub(total)).unwrap_or(usize::MAX);
            file.write_all(&chunk[..chunk.len().min(room)])?;
            total = total.saturating_add(chunk.len() as u64);
        }
        io::Result::Ok(total)
    };
    copy.await.unwrap_or_else(|error| {
        tracing::error!(%error, "cannot keep the result of a job");
        ANSWER_LOST
    })
}

/// Reports each line that a child answers. One that cannot be read ends the channel.
pub(super) async fn report_lines(answers: Chunks, child: String, reports: mpsc::Sender<Report>) {
    let mut lines = pipe::lines(answers, ANSWER_LINE_BYTES_MAX);
    while let Some(line) = lines.next().await {
        let text = match line {
            Ok(text) => text,
            Err(error) => return tracing::error!(%error, "cannot read an event of {child}"),
        };
        let child = child.clone();
        if reports.send(Report::Line { child, text }).await.is_err() {
            return;
        }
    }
}
