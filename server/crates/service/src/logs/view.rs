//! Reads logs from the shared stores. Clients that read the same log share the reads.

use super::follow::FollowedLogs;
use crate::{Error, Service, jobs};
use bytes::Bytes;
use doyen_core::identity::{ContextId, JobId};
use doyen_core::records::context::{ContextRecord, ContextState};
use doyen_core::records::job::{JobRecord, JobRefusal, JobState, Payload};
use doyen_core::records::reports::Segment;
use doyen_core::store::decode;
use doyen_core::store::transaction::Query;
use doyen_core::time::Stamp;
use doyen_runtime::store::BinaryError;
use doyen_stores::logs::log::{LogRecord, SEGMENT_BYTES};
use doyen_stores::logs::streams::{RESULT_BEFORE_LOG, Stream, StreamIndex};
use doyen_stores::records::record;
use doyen_support::lock::lock;
use futures_util::TryStreamExt;
use hashlink::LruCache;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::timeout;

/// How long after the end of a job or context its driver may still be storing the log.
const CLOSE_GRACE_MS: u64 = 10_000;
const SEGMENTS_CACHED: usize = 8;
const SEGMENT_READS_MAX: usize = 8;
const SEGMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// Whose log it is.
#[derive(Clone)]
pub enum Owner {
    Job(JobId),
    Context(ContextId),
}

impl Owner {
    pub(super) fn id(&self) -> &str {
        match self {
            Self::Job(id) => id.as_str(),
            Self::Context(id) => id.as_str(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogState {
    /// More may come.
    Open,
    Complete,
    /// Nothing more comes, and the driver did not store the end.
    Truncated,
}

/// A log at one moment.
pub(super) struct LogView {
    pub(super) record: LogRecord,
    pub(super) state: LogState,
    pub(super) streams: StreamIndex,
}

impl LogView {
    /// The offsets of what is kept of a stream, or of the merged log.
    pub(super) fn kept(&self, stream: Option<Stream>) -> Range<u64> {
        let merged = self.record.start()..self.record.end();
        stream.map_or(merged, |stream| self.streams.kept(stream))
    }
}

/// How a job or context ended.
#[derive(Clone, Copy, Default)]
struct End {
    /// Not before the store got it: an outage that has delayed it has delayed the log too.
    at: Stamp,
    /// Its driver may have died with output that it had not stored.
    was_abrupt: bool,
}

pub(crate) struct LogCache {
    pub(super) followed: Mutex<FollowedLogs>,
    /// The segments that were asked for last, by name.
    segments: Mutex<LruCache<String, Arc<OnceCell<Bytes>>>>,
    reads: Semaphore,
}

impl Default for LogCache {
    fn default() -> Self {
        Self {
            followed: Mutex::default(),
            segments: Mutex::new(LruCache::new(SEGMENTS_CACHED)),
            reads: Semaphore::new(SEGMENT_READS_MAX),
        }
    }
}

impl LogCache {
    fn segment(&self, name: &str) -> Arc<OnceCell<Bytes>> {
        let mut segments = lock(&self.segments);
        let cell = segments.peek(name).cloned().unwrap_or_default();
        segments.insert(name.to_owned(), Arc::clone(&cell));
        cell
    }
}

/// The owner is read first: a log that is closed after its owner's end cannot be opened again.
pub(super) async fn view(service: &Service, owner: &Owner) -> Result<Arc<LogView>, Error> {
    let end = match owner {
        Owner::Job(id) => match jobs::find_stamped(service, id.as_str()).await? {
            Some((job, stored)) => end_of_job(&job, stored),
            None => Some(End::default()),
        },
        Owner::Context(id) => end_of_context(service, id).await?,
    };
    let key = service.layout()?.log(owner.id());
    let snapshot = service.read(Query::keys([key.clone()])).await?;
    let stored = snapshot.records.get(&key);
    let log = stored.map(|stored| decode::<LogRecord>(&key, "a log", stored));
    let log = log
        .transpose()
        .map_err(|error| damaged(&error.to_string()))?;
    let is_recent = |at: Stamp| snapshot.stamp.0.saturating_sub(at.0) < CLOSE_GRACE_MS;
    let state = match (end, &log) {
        (None, _) => LogState::Open,
        (Some(end), None) if end.was_abrupt => LogState::Truncated,
        (Some(_), None) => LogState::Complete,
        (Some(_), Some(log)) if log.value.closed => LogState::Complete,
        (Some(end), Some(log)) if is_recent(end.at.max(log.modified)) => LogState::Open,
        (Some(_), Some(_)) => LogState::Truncated,
    };
    let record = log.map(|log| log.value).unwrap_or_default();
    let streams = record.stream_index();
    Ok(Arc::new(LogView {
        record,
        state,
        streams,
    }))
}

fn end_of_job(job: &JobRecord, stored: Stamp) -> Option<End> {
    let lost = || job.refused(&JobRefusal::ContextGone).message;
    let was_lost = || {
        job.error
            .as_ref()
            .is_some_and(|error| error.message == lost())
    };
    let was_early = matches!(&job.result, Some(Payload::Inline(text)) if text == RESULT_BEFORE_LOG);
    job.state.is_final().then(|| End {
        at: stored.max(job.ended.unwrap_or_default()),
        was_abrupt: was_early || (job.state == JobState::Error && !job.never_ran && was_lost()),
    })
}

async fn end_of_context(service: &Service, id: &ContextId) -> Result<Option<End>, Error> {
    let layout = service.layout()?;
    let live = layout.context(id);
    let ended = layout.ended(id);
    let snapshot = service.read(Query::keys([live.clone()])).await?;
    if snapshot.records.contains_key(&live) {
        return Ok(None);
    }
    let snapshot = service.read(Query::keys([ended.clone()])).await?;
    let context = record::<ContextRecord>(&snapshot, &ended, "a context");
    Ok(Some(context.map_or_else(End::default, |context| {
        End {
            at: context
                .modified
                .max(context.value.ended.unwrap_or_default()),
            was_abrupt: context.value.state != ContextState::Finished,
        }
    })))
}

/// The bytes from `offset` to the end of their segment. `None` if the segment has been deleted, which
/// a later view explains.
pub(super) async fn bytes_at(
    service: &Service,
    owner: &Owner,
    log: &LogRecord,
    offset: u64,
) -> Result<Option<Bytes>, Error> {
    let skip = |start: u64| usize::try_from(offset.saturating_sub(start)).unwrap_or(usize::MAX);
    if offset >= log.tail_start {
        let bytes = log.tail.get(skip(log.tail_start)..);
        return Ok(bytes.map(Bytes::copy_from_slice));
    }
    let mut segments = log.segments.iter();
    let Some(segment) = segments.find(|segment| (segment.start..segment.end).contains(&offset))
    else {
        return Ok(None);
    };
    let name = segment.object(owner.id());
    let cell = service.logs.segment(&name);
    let read = cell.get_or_try_init(|| load(service, &name, segment));
    match timeout(SEGMENT_TIMEOUT, read).await {
        Ok(Ok(bytes)) => Ok(Some(bytes.slice(skip(segment.start)..))),
        Ok(Err(BinaryError::NotFound(_))) => Ok(None),
        Ok(Err(BinaryError::Content(why))) => Err(damaged(&why)),
        Ok(Err(error)) => Err(Error::StoreUnavailable(error.to_string())),
        Err(_) => Err(Error::StoreUnavailable(
            "the binary store did not respond in time".into(),
        )),
    }
}

async fn load(service: &Service, name: &str, segment: &Segment) -> Result<Bytes, BinaryError> {
    let _turn = service.logs.reads.acquire().await;
    let length = usize::try_from(segment.end - segment.start).unwrap_or(usize::MAX);
    let mut bytes = Vec::with_capacity(length.min(SEGMENT_BYTES));
    let mut content = service.binaries.get(name).await?;
    while bytes.len() <= SEGMENT_BYTES
        && let Some(piece) = content.try_next().await?
    {
        bytes.extend_from_slice(&piece);
    }
    if bytes.len() != length {
        let why = format!("its object `{name}` does not have {length} bytes");
        return Err(BinaryError::Content(why));
    }
    Ok(bytes.into())
}

pub(super) fn damaged(why: &str) -> Error {
    let text = format!("the stored log is damaged: {why}");
    tracing::error!("{text}");
    Error::Internal(text)
}
