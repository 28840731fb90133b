//! A query, as the driver follows it: the JVM makes pieces of rows, and this stores them.
//!
//! The JVM writes one piece to a file when it is asked for one, so a slow store holds the query
//! back. The driver makes that file, in a folder in which the engine's account can replace nothing.
//!
//! A result of up to about 12 KB is kept in the job's record, and a larger one in the binary store.
//! `doyen.sql.max-result-size` holds both for Spark's form of the rows, with 8 bytes or more for
//! each value, and for Arrow's.

use super::command::{Attempt, Command, QueryTask};
use super::host::Host;
use super::jvm_job;
use crate::base::EngineBase;
use crate::driver_setup::ResultStore;
use crate::job::{JobControl, JobEnd, JobFiles, raised};
use crate::paths::write_private;
use crate::store_wait::{Output, StoreWait};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use doyen_auth::engine_user::{Access, share};
use doyen_config::context_settings::result_limit;
use doyen_core::identity::JobId;
use doyen_core::records::job::{INLINE_BYTES_MAX, JobError, JobRecord};
use doyen_core::records::rows::{PIECES_MAX, RowObjects};
use doyen_stores::rows::{IndexEntry, PIECE_BYTES_MAX, QueryResult, Storage};
use doyen_support::text::cut;
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, TryStreamExt};
use serde_json::json;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

const UPLOADS_AT_ONCE: usize = 4;
/// With these limits a result always fits into its job's record, which core relies on.
const WARNINGS_MAX: usize = 10;
const WARNING_CHARS_MAX: usize = 200;
/// A character takes up to six bytes of JSON.
const WARNING_BYTES_MAX: usize = 6 * WARNING_CHARS_MAX;

/// One run of a query.
struct Run<'a> {
    host: &'a Host,
    job: &'a JobId,
    store: &'a Arc<dyn ResultStore>,
    files: &'a JobFiles,
    file: PathBuf,
    bytes_max: u64,
    number: u64,
    /// The pieces that may be in the store.
    uploads: AtomicU32,
}

struct Piece {
    bytes: Bytes,
    entry: IndexEntry,
    is_last: bool,
    warnings: Vec<String>,
}

pub(super) async fn run(
    host: &Host,
    base: &EngineBase,
    job: &JobRecord,
    files: &JobFiles,
    control: JobControl,
    running: impl AsyncFnOnce(),
) -> JobEnd {
    let run = match Run::prepare(host, base, &job.id, files) {
        Ok(run) => run,
        Err(error) => return JobEnd::io("the query cannot be prepared", &error),
    };
    let task = Command::RunQuery(QueryTask {
        attempt: Attempt::of(job),
        main_class: &job.main_class,
        config: &files.config,
        result: &files.result,
        piece: &run.file,
        piece_bytes_max: PIECE_BYTES_MAX,
        bytes_max: run.bytes_max,
        too_large: result_limit::exceeded(run.bytes_max),
        user: &job.user,
    });
    let kept = run
        .follow(&task, control, running)
        .await
        .and_then(|result| {
            let written = fs::write(&files.result, json!(result).to_string());
            written.map_err(|error| JobEnd::io_after_start("the result cannot be written", &error))
        });
    let _ = fs::remove_file(&run.file);
    match kept {
        Ok(()) => JobEnd::Returned,
        Err(end) => {
            run.remove_objects();
            end
        }
    }
}

impl<'a> Run<'a> {
    fn prepare(
        host: &'a Host,
        base: &'a EngineBase,
        job: &'a JobId,
        files: &'a JobFiles,
    ) -> io::Result<Self> {
        let bytes_max = base.job_settings().result_limit();
        let bytes_max = bytes_max.map_err(io::Error::other)?;
        // Readers of JSON keep 53 bits.
        let number = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))? >> 11;
        let file = files.result.with_extension("rows");
        write_private(&file, b"")?;
        share(&file, Access::Use)?;
        Ok(Self {
            host,
            job,
            store: &base.setup.results,
            files,
            file,
            bytes_max,
            number,
            uploads: AtomicU32::new(0),
        })
    }

    /// Returns when the job's thread has ended and its rows are stored.
    async fn follow(
        &self,
        task: &Command<'_>,
        mut control: JobControl,
        running: impl AsyncFnOnce(),
    ) -> Result<QueryResult, JobEnd> {
        let ended = jvm_job::run(
            self.host,
            self.job,
            task,
            self.files,
            control.clone(),
            running,
        );
        let mut ended = pin!(ended);
        let mut stored = pin!(self.store_rows());
        // Order matters: the JVM must have the job before it is asked for a piece.
        tokio::select! {
            biased;
            end = &mut ended => match end {
                JobEnd::Returned => tokio::select! {
                    biased;
                    () = raised(&mut control.kill) => Err(JobEnd::Killed("cancelled")),
                    result = stored => result,
                },
                other => Err(other),
            },
            result = &mut stored => {
                if result.is_err() {
                    self.host.send(&Command::Kill { job: self.job });
                }
                match (result, ended.await) {
                    (Ok(result), JobEnd::Returned) => Ok(result),
                    (Err(end), _) | (_, end) => Err(end),
                }
            }
        }
    }

    async fn store_rows(&self) -> Result<QueryResult, JobEnd> {
        let mut piece = self.next_piece().await?;
        if let Some(result) = inline(&piece)
            && u64::from(piece.entry.bytes) <= self.bytes_max
        {
            return Ok(result);
        }
        let mut uploads = FuturesUnordered::new();
        let mut index = Vec::new();
        let mut bytes = 0;
        let warnings = loop {
            bytes += u64::from(piece.entry.bytes);
            let number = self.uploads.fetch_add(1, Ordering::Relaxed);
            if bytes > self.bytes_max || number >= PIECES_MAX {
                let message = result_limit::exceeded(self.bytes_max.min(bytes));
                return Err(JobError::new("doyen.QueryFailed", message).into());
            }
            index.push(piece.entry);
            uploads.push(self.put(self.objects().piece(self.job, number), piece.bytes));
            if piece.is_last {
                break piece.warnings;
            }
            if uploads.len() >= UPLOADS_AT_ONCE {
                uploads.try_next().await?;
            }
            let mut next = pin!(self.next_piece());
            piece = loop {
                tokio::select! {
                    biased;
                    Some(stored) = uploads.next() => stored?,
                    piece = &mut next => break piece?,
                }
            };
        };
        let objects = self.objects();
        let text = json!(index).to_string();
        uploads.push(self.put(objects.index(self.job), text.into()));
        while uploads.try_next().await?.is_some() {}
        Ok(QueryResult {
            row_count: index.iter().map(|entry| u64::from(entry.rows)).sum(),
            warnings,
            storage: Storage::Objects(objects),
        })
    }

    async fn next_piece(&self) -> Result<Piece, JobEnd> {
        let Some(written) = self.host.next_piece(self.job).await else {
            return Err(JobEnd::with_engine(&self.host.ended().await, ""));
        };
        let path = self.file.clone();
        let rows = written.rows;
        let read = tokio::task::spawn_blocking(move || {
            let mut bytes = Vec::new();
            let file = File::open(path)?;
            file.take(u64::from(PIECE_BYTES_MAX) + 1)
                .read_to_end(&mut bytes)?;
            match IndexEntry::of(&bytes, rows) {
                entry if entry.bytes <= PIECE_BYTES_MAX => Ok((bytes, entry)),
                _ => Err(io::Error::other("it is too large")),
            }
        });
        let read = read.await.unwrap_or_else(|error| Err(error.into()));
        let (bytes, entry) =
            read.map_err(|error| JobEnd::io_after_start("a piece cannot be read", &error))?;
        let warnings = written.warnings.iter().take(WARNINGS_MAX);
        Ok(Piece {
            bytes: bytes.into(),
            entry,
            is_last: written.is_last,
            warnings: warnings.map(|text| truncated(text)).collect(),
        })
    }

    /// A kill drops this future.
    async fn put(&self, name: String, bytes: Bytes) -> Result<(), JobError> {
        let mut wait = StoreWait::new(Output::Rows, self.files);
        let failed = |why| JobError::new("doyen.QueryFailed", format!("the query ran, but {why}"));
        while let Err(error) = self.store.put(&name, bytes.clone()).await {
            tracing::warn!(job = %self.job, %error, "cannot store the rows of a query yet");
            tokio::time::sleep(wait.pause_after(&error).map_err(failed)?).await;
        }
        Ok(())
    }

    fn objects(&self) -> RowObjects {
        RowObjects::new(self.number, self.uploads.load(Ordering::Relaxed))
    }

    /// The sweep deletes what this misses.
    fn remove_objects(&self) {
        let objects = self.objects();
        let job = self.job.clone();
        let store = Arc::clone(self.store);
        if objects.pieces == 0 {
            return;
        }
        tokio::spawn(async move {
            for name in objects.names(&job) {
                if let Err(error) = store.remove(&name).await {
                    return tracing::warn!(%job, %error, "cannot delete the rows of a failed query");
                }
            }
        });
    }
}

fn truncated(warning: &str) -> String {
    match json!(warning).to_string().len() <= WARNING_BYTES_MAX {
        true => warning.to_owned(),
        false => cut(warning, WARNING_CHARS_MAX),
    }
}

/// The result, if this is its only piece and fits into the job's record.
fn inline(piece: &Piece) -> Option<QueryResult> {
    let is_small = piece.is_last && piece.bytes.len() <= INLINE_BYTES_MAX;
    let result = is_small.then(|| QueryResult {
        row_count: piece.entry.rows.into(),
        warnings: piece.warnings.clone(),
        storage: Storage::Inline(BASE64_STANDARD.encode(&piece.bytes)),
    });
    result.filter(|result| json!(result).to_string().len() <= INLINE_BYTES_MAX)
}
