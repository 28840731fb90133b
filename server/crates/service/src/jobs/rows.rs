//! Reads the rows of a query, one piece at a time. Decoding and encoding run off the async threads,
//! where a panic over a hostile piece is an error of its request.

use super::find_visible;
use crate::limits::{Pool, READ_TIMEOUT, Share};
use crate::{Error, Overload, Service};
use arrow_array::RecordBatch;
use arrow_schema::SchemaRef;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::identity::JobId;
use doyen_core::records::job::{JobRecord, JobState, Payload};
use doyen_core::records::job_kind::JobKind;
use doyen_core::records::rows::{PIECES_MAX, RowObjects};
use doyen_runtime::store::{BinaryDao, BinaryError};
use doyen_stores::rows::encoder::{CHUNK_BYTES, Encoder, Format};
use doyen_stores::rows::{IndexEntry, PIECE_BYTES_MAX, QueryResult, Storage, piece, values};
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// What a connection gets at once, and may buffer without a share of the memory.
const SENT_BYTES: usize = 64 * 1024;
const INDEX_BYTES_MAX: usize = 64 * PIECES_MAX as usize;

/// Rows take only a few of the blocking threads: logins and files need the others.
static THREADS: Semaphore = Semaphore::const_new(4);

/// Some rows of a result.
pub struct Rows {
    pub schema: SchemaRef,
    /// The rows of the whole result.
    pub row_count: u64,
    pub warnings: Vec<String>,
    /// Those that are still to be read.
    pub range: Range<u64>,
    job: JobId,
    /// The rest of the piece at the start of `range`, if that is loaded.
    loaded: Option<LoadedPiece>,
    /// `None` for a result in its job's record.
    pieces: Option<Pieces>,
}

struct LoadedPiece {
    batch: RecordBatch,
    memory: Option<Share>,
}

struct Pieces {
    job: JobId,
    objects: RowObjects,
    /// Each piece with the number of its first row.
    index: Vec<(u64, IndexEntry)>,
    binaries: Arc<dyn BinaryDao>,
    /// A reader gives its share back after each piece, so readers take turns.
    memory: Pool,
    reader: String,
    /// How long a response that has begun waits for memory.
    timeout: Duration,
}

/// Opens at most `limit` rows from `offset` on. The first piece is read at once, so that its errors
/// come before a response has begun.
pub async fn open(
    service: &Service,
    caller: &Caller,
    id: &str,
    offset: u64,
    limit: Option<u64>,
) -> Result<Rows, Error> {
    caller.require(Permission::JobsRead)?;
    let job = find_visible(service, caller, id).await?;
    let result = result_of(&job)?;
    let row_count = result.row_count;
    let end = offset.saturating_add(limit.unwrap_or(u64::MAX));
    let range = offset.min(row_count)..end.min(row_count);
    let (loaded, pieces) = match result.storage {
        Storage::Inline(text) => {
            let bytes = BASE64_STANDARD.decode(text);
            let bytes = bytes.map_err(|error| unreadable(&job.id, error))?;
            let batch = blocking(&job.id, move || piece::decode(bytes, row_count)).await?;
            (LoadedPiece::part(&batch, 0, &range, None), None)
        }
        Storage::Objects(objects) => {
            let pieces = Pieces::open(service, caller, &job.id, objects, row_count).await?;
            (pieces.load(&range, READ_TIMEOUT).await?, Some(pieces))
        }
    };
    Ok(Rows {
        schema: loaded.batch.schema(),
        row_count,
        warnings: result.warnings,
        range,
        job: job.id,
        loaded: Some(loaded),
        pieces,
    })
}

fn result_of(job: &JobRecord) -> Result<QueryResult, Error> {
    let id = &job.id;
    let status = job.status();
    match (&job.state, &job.result) {
        _ if job.kind() != JobKind::Query => Err(Error::not_found(format!(
            "job {id} is no query, so it has no rows; GET /jobs/{id} has its result"
        ))),
        (JobState::Finished, Some(Payload::Inline(text))) => {
            serde_json::from_str(text).map_err(|error| unreadable(id, error))
        }
        (JobState::Finished, _) => Err(unreadable(id, "its result is not that of a query")),
        (state, _) if state.is_final() => Err(Error::NoRows(format!(
            "query {id} has no rows: it has ended as {status}; GET /jobs/{id} says why"
        ))),
        _ => Err(Error::NoRows(format!(
            "query {id} is {status}: ask again when GET /jobs/{id} says FINISHED"
        ))),
    }
}

impl Rows {
    /// The rows in a format. Nothing is read ahead, and after an error the stream ends.
    pub fn encode(
        self,
        format: Format,
    ) -> Result<impl Stream<Item = Result<Bytes, Error>> + Send + use<>, Error> {
        let encoder = Encoder::begin(format, &self.schema, self.row_count);
        let encoder = encoder.map_err(|error| unreadable(&self.job, error))?;
        let chunks = stream::try_unfold(Some((self, encoder)), |state| async move {
            let Some((mut rows, encoder)) = state else {
                return Ok::<_, Error>(None);
            };
            let loaded = rows.next_piece().await?;
            let memory = loaded.memory.clone();
            let mut encoder = rows.write_some(loaded, encoder).await?;
            let encoded = encoder.take();
            if let Some(memory) = memory
                .as_ref()
                .filter(|_| encoded.len() > PIECE_BYTES_MAX as usize)
            {
                // Escapes have made one row larger than any piece.
                memory.correct(PIECE_BYTES_MAX as usize + encoded.len());
            }
            let chunks = in_chunks(encoded, memory);
            let state = (!rows.range.is_empty()).then_some((rows, encoder));
            Ok(Some((chunks, state)))
        });
        Ok(chunks.try_flatten())
    }

    /// The rows as text for people; `None` for a null.
    pub async fn cells(&mut self, characters: usize) -> Result<Vec<Vec<Option<String>>>, Error> {
        let mut table = Vec::new();
        while !self.range.is_empty() {
            let loaded = self.next_piece().await?;
            let batch = loaded.batch.clone();
            self.range.start += batch.num_rows() as u64;
            let cells = move || {
                let rows = (0..batch.num_rows()).map(|row| values::cells(&batch, row, characters));
                rows.collect::<Result<Vec<_>, _>>()
            };
            table.extend(blocking(&self.job, cells).await?);
        }
        Ok(table)
    }

    async fn write_some(
        &mut self,
        loaded: LoadedPiece,
        mut encoder: Encoder,
    ) -> Result<Encoder, Error> {
        let batch = loaded.batch.clone();
        let before = loaded.batch.num_rows();
        let is_last_piece = self.range.start + before as u64 == self.range.end;
        let write = move || {
            let left = encoder.write(&batch)?;
            if is_last_piece && left.is_none() {
                encoder.end()?;
            }
            Ok::<_, std::io::Error>((encoder, left))
        };
        let (encoder, left) = blocking(&self.job, write).await?;
        self.range.start += (before - left.as_ref().map_or(0, RecordBatch::num_rows)) as u64;
        self.loaded = left.map(|batch| LoadedPiece { batch, ..loaded });
        Ok(encoder)
    }

    async fn next_piece(&mut self) -> Result<LoadedPiece, Error> {
        let loaded = match (self.loaded.take(), &self.pieces) {
            (Some(loaded), _) => loaded,
            (None, Some(pieces)) => pieces.load(&self.range, pieces.timeout).await?,
            (None, None) => return Err(unreadable(&self.job, "rows are missing")),
        };
        match loaded.batch.schema() == self.schema {
            true => Ok(loaded),
            false => Err(unreadable(&self.job, "its pieces have different columns")),
        }
    }
}

/// Encoded rows keep their share of the memory until their reader has taken them.
fn in_chunks(
    encoded: Vec<u8>,
    memory: Option<Share>,
) -> impl Stream<Item = Result<Bytes, Error>> + Send {
    let starts = (0..encoded.len()).step_by(SENT_BYTES);
    let chunks = starts.map(move |start| {
        let _held = &memory;
        // A slice would keep the whole row in the connection's buffer.
        let end = encoded.len().min(start + SENT_BYTES);
        Ok(Bytes::copy_from_slice(&encoded[start..end]))
    });
    stream::iter(chunks)
}

impl LoadedPiece {
    /// The rows in `range` of a piece that begins with the row `first`.
    fn part(batch: &RecordBatch, first: u64, range: &Range<u64>, memory: Option<Share>) -> Self {
        let [start, end] = [range.start, range.end].map(|row| {
            let row = usize::try_from(row.saturating_sub(first));
            row.unwrap_or(usize::MAX).min(batch.num_rows())
        });
        Self {
            batch: batch.slice(start, end - start),
            memory,
        }
    }
}

impl Pieces {
    async fn open(
        service: &Service,
        caller: &Caller,
        job: &JobId,
        objects: RowObjects,
        row_count: u64,
    ) -> Result<Self, Error> {
        let text = read(
            &*service.binaries,
            job,
            &objects.index(job),
            INDEX_BYTES_MAX,
        )
        .await?;
        let entries = blocking(job, move || {
            serde_json::from_slice::<Vec<IndexEntry>>(&text)
        });
        let mut index = Vec::new();
        let mut rows = 0;
        for entry in entries.await? {
            index.push((rows, entry));
            rows += u64::from(entry.rows);
        }
        let is_too_large = index.iter().any(|(_, entry)| entry.bytes > PIECE_BYTES_MAX);
        if rows != row_count || index.is_empty() || is_too_large {
            return Err(unreadable(job, "its index is damaged"));
        }
        Ok(Self {
            job: job.clone(),
            objects,
            index,
            binaries: Arc::clone(&service.binaries),
            memory: service.limits.memory.clone(),
            reader: caller.owner().to_owned(),
            timeout: service.limits.timeout,
        })
    }

    /// The first rows of a range; for an empty range, none with the schema.
    async fn load(&self, range: &Range<u64>, timeout: Duration) -> Result<LoadedPiece, Error> {
        let after = self
            .index
            .partition_point(|(first, _)| *first <= range.start);
        let (first, entry) = self.index[after - 1];
        let number = u32::try_from(after - 1).unwrap_or(u32::MAX);
        let job = &self.job;
        let name = self.objects.piece(&self.job, number);
        // The piece, and its encoded form.
        let share = 2 * entry.bytes as usize + CHUNK_BYTES;
        let memory = self.memory.take(Some(&self.reader), share, timeout).await;
        let memory = memory.ok_or(Overload::Memory.retry_after(1))?;
        let bytes = read(&*self.binaries, job, &name, entry.bytes as usize).await?;
        let decode = move || match IndexEntry::of(&bytes, entry.rows) == entry {
            true => piece::decode(bytes, entry.rows.into()).map_err(|why| format!("{name}: {why}")),
            false => Err(format!("the object {name} is damaged")),
        };
        let batch = blocking(job, decode).await?;
        Ok(LoadedPiece::part(&batch, first, range, Some(memory)))
    }
}

async fn read(
    binaries: &dyn BinaryDao,
    job: &JobId,
    name: &str,
    bytes_max: usize,
) -> Result<Vec<u8>, Error> {
    let failed = |error: BinaryError| match error {
        BinaryError::Backend(_) => Error::StoreUnavailable(error.to_string()),
        BinaryError::NotFound(_) | BinaryError::Content(_) => unreadable(job, error),
    };
    let mut content = binaries.get(name).await.map_err(failed)?;
    let mut bytes = Vec::new();
    while let Some(part) = content.next().await {
        let part = part.map_err(failed)?;
        if bytes.len() + part.len() > bytes_max {
            return Err(unreadable(job, format!("the object {name} is damaged")));
        }
        bytes.extend_from_slice(&part);
    }
    Ok(bytes)
}

async fn blocking<T: Send + 'static, E: Display + Send + 'static>(
    job: &JobId,
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, Error> {
    let thread = THREADS.acquire().await;
    let work = move || {
        let _thread = thread;
        work()
    };
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done.map_err(|error| unreadable(job, error)),
        Err(error) => Err(unreadable(job, error)),
    }
}

fn unreadable(job: &JobId, reason: impl Display) -> Error {
    tracing::error!(%job, %reason, "the rows of a query cannot be read");
    Error::Internal(format!("the rows of job {job} cannot be read: {reason}"))
}
