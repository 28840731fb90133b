//! Reads and follows the log of a job or a context.
//!
//! With `from`, the content is exactly the log's bytes, so that a client can count them and resume at
//! any server. Without it the reader is a person, and notes in the text say what is missing.
//! Content that cannot be continued ends with an error: if it ends normally, it is whole.
//! One stream of an application never has notes: without `from`, incomplete standard output is an error.

mod follow;
pub(crate) mod lines;
mod report;
mod view;

pub use report::{OutputReport, output_report};
pub(super) use view::LogCache;
pub use view::{LogState, Owner};

use super::contexts::lookup;
use super::followers::Follower;
use super::grants::GrantWatch;
use super::{Error, Service, jobs};
use bytes::Bytes;
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::records::grants::Right;
use doyen_stores::logs::log::note;
use doyen_stores::logs::streams::{Loss, Stream};
use follow::Subscription;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use view::LogView;

/// After this long without the store, a follower is better off at another server.
const STORE_TIMEOUT: Duration = Duration::from_secs(30);

/// The part of a log that a client asks for.
#[derive(Clone, Copy)]
pub struct Range {
    /// Negative: counted from the end.
    pub from: Option<i64>,
    pub size: Option<u64>,
    pub follow: bool,
    /// `None` for the merged log. A stream has offsets of its own.
    pub stream: Option<Stream>,
}

/// A part of a log. All but its content is as of the time when it was opened.
pub struct Log {
    /// The offset of the content's first byte.
    pub offset: u64,
    /// The length of the whole log.
    pub end: u64,
    pub state: LogState,
    pub stream: Option<Stream>,
    /// Standard output has all output of a driver that does not separate it.
    pub is_mixed: bool,
    /// Of standard output.
    pub loss: Option<Loss>,
    pub content: BoxStream<'static, Result<Bytes, Error>>,
}

pub async fn of_job(
    service: &Arc<Service>,
    caller: &Caller,
    id: &str,
    range: Range,
) -> Result<Log, Error> {
    caller.require(Permission::JobsLog)?;
    let find = || jobs::find_visible(service, caller, id);
    let job = service
        .patiently(service.settings.short_timeout, find)
        .await?;
    let log = open(service, caller, Owner::Job(job.id), range).await?;
    let watch = || GrantWatch::new(caller, job.context, Right::See);
    Ok(log.while_granted(service, (!caller.may_access(&job.user)).then(watch)))
}

pub async fn of_context(
    service: &Arc<Service>,
    caller: &Caller,
    name: &str,
    range: Range,
) -> Result<Log, Error> {
    caller.require(Permission::ContextsLog)?;
    let find = || lookup::last_visible(service, caller, name);
    let (context, _) = service
        .patiently(service.settings.short_timeout, find)
        .await?;
    let log = open(service, caller, Owner::Context(context.id.clone()), range).await?;
    Ok(log.while_granted(
        service,
        GrantWatch::of_context(caller, &context, Right::See),
    ))
}

impl Log {
    fn while_granted(self, service: &Arc<Service>, watch: Option<GrantWatch>) -> Self {
        let Some(watch) = watch else {
            return self;
        };
        let content = watch.guard(Arc::clone(service), self.content);
        Self { content, ..self }
    }
}

async fn open(
    service: &Arc<Service>,
    caller: &Caller,
    owner: Owner,
    range: Range,
) -> Result<Log, Error> {
    let following = match range.follow {
        true => Some((
            service.extras.followers.admit(caller)?,
            Subscription::new(service, &owner)?,
        )),
        false => None,
    };
    let view = || view::view(service, &owner);
    let view = service
        .patiently(service.settings.short_timeout, view)
        .await?;
    let std::ops::Range { start, end } = view.kept(range.stream);
    let offset = match range.from.unwrap_or(0) {
        from if from < 0 => end.saturating_add_signed(from),
        from => from.unsigned_abs(),
    };
    let must_be_whole = range.from.is_none() && range.stream == Some(Stream::Stdout);
    if must_be_whole {
        require_whole(&view, offset)?;
    }
    let offset = offset.max(start);
    let state = view.state;
    let is_mixed = view.streams.is_mixed();
    let loss = view.streams.loss;
    let mut reader = Reader {
        service: Arc::clone(service),
        owner,
        view,
        offset,
        left: range.size.unwrap_or(u64::MAX),
        stop_at: if range.follow { u64::MAX } else { end },
        adds_notes: range.from.is_none() && range.stream.is_none(),
        stream: range.stream,
        must_be_whole,
        following,
    };
    let dropped = (reader.adds_notes && start > 0).then(|| dropped(start).slice(1..));
    // Until the first bytes are there, a failure is still an error of the request.
    let first = match offset < end {
        true => reader.next().await?,
        false => None,
    };
    let rest = stream::try_unfold(reader, |mut reader| async move {
        Ok(reader.next().await?.map(|bytes| (bytes, reader)))
    });
    let content = stream::iter(dropped.into_iter().chain(first).map(Ok));
    Ok(Log {
        offset,
        end,
        state,
        stream: range.stream,
        is_mixed,
        loss,
        content: content.chain(rest).boxed(),
    })
}

const ONLY_THE_END: &str = "only the end of a log is kept (doyen.max-log-size)";
pub(crate) const TRUNCATED: &str =
    "the driver ended before it had stored the end of this log, or a store did not take it";

/// Fails if a reader of standard output that has come to this offset cannot get all of it.
fn require_whole(view: &LogView, offset: u64) -> Result<(), Error> {
    let why = match view.streams.loss {
        Some(loss) => loss.to_string(),
        None if view.state == LogState::Truncated => TRUNCATED.to_owned(),
        None if offset < view.streams.kept(Stream::Stdout).start => ONLY_THE_END.to_owned(),
        None => return Ok(()),
    };
    Err(Error::not_found(format!(
        "the standard output is incomplete: {why}. Add from=0 to get what is kept"
    )))
}

fn dropped(bytes: u64) -> Bytes {
    note(&format!("{bytes} bytes were dropped here: {ONLY_THE_END}")).into()
}

/// It holds one segment at most, however long the log and however slow the client.
struct Reader {
    service: Arc<Service>,
    owner: Owner,
    view: Arc<LogView>,
    offset: u64,
    left: u64,
    stop_at: u64,
    adds_notes: bool,
    stream: Option<Stream>,
    must_be_whole: bool,
    following: Option<(Follower, Subscription)>,
}

impl Reader {
    async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        while self.left > 0 {
            if self.must_be_whole {
                require_whole(&self.view, self.offset)?;
            }
            let std::ops::Range { start, end } = self.view.kept(self.stream);
            if self.offset < start.min(self.stop_at) {
                return self.skip_to(start).map(Some);
            }
            if self.offset < end.min(self.stop_at) {
                match self.read().await? {
                    Some(bytes) => return Ok(Some(bytes)),
                    None => continue,
                }
            }
            if self.view.state != LogState::Open || self.following.is_none() {
                let is_truncated = self.view.state == LogState::Truncated;
                let adds_note = std::mem::take(&mut self.adds_notes) && is_truncated;
                return Ok(adds_note.then(|| note(TRUNCATED).into()));
            }
            self.wait().await?;
        }
        Ok(None)
    }

    /// The client has fallen behind what is kept.
    fn skip_to(&mut self, start: u64) -> Result<Bytes, Error> {
        if !self.adds_notes {
            let text = "that part of the log was dropped just now; ask again";
            return Err(Error::unavailable(text));
        }
        Ok(dropped(start - std::mem::replace(&mut self.offset, start)))
    }

    /// `None` if the view was out of date, and has been replaced.
    async fn read(&mut self) -> Result<Option<Bytes>, Error> {
        let service = &self.service;
        let owner = &self.owner;
        let span = match self.stream {
            Some(stream) => self.view.streams.locate(stream, self.offset),
            None => Some(self.offset..u64::MAX),
        };
        let span = span.filter(|span| span.start < self.view.record.end());
        let span = span.ok_or_else(|| view::damaged("the index of its streams does not fit it"))?;
        let Some(mut bytes) = view::bytes_at(service, owner, &self.view.record, span.start).await?
        else {
            let view = || view::view(service, owner);
            let view = service
                .patiently(service.settings.short_timeout, view)
                .await?;
            if view.record.end() < self.view.record.end() {
                return Err(Error::unavailable("the log was deleted just now"));
            }
            if view.record == self.view.record {
                let why = format!("the binary store lacks the part at offset {}", span.start);
                return Err(view::damaged(&why));
            }
            self.view = view;
            return Ok(None);
        };
        let wanted = self.left.min(self.stop_at - self.offset);
        let wanted = wanted.min(span.end - span.start);
        bytes.truncate(usize::try_from(wanted).unwrap_or(usize::MAX));
        self.offset += bytes.len() as u64;
        self.left -= bytes.len() as u64;
        Ok(Some(bytes))
    }

    /// Waits for the next view.
    async fn wait(&mut self) -> Result<(), Error> {
        let Some((follower, subscription)) = &mut self.following else {
            return Ok(());
        };
        let service = &self.service;
        let owner = &self.owner;
        let begun = Instant::now();
        let polled = async {
            while begun.elapsed() < STORE_TIMEOUT {
                if let Some(view) = subscription.next(service, owner).await {
                    return Some(view);
                }
            }
            None
        };
        let view = tokio::select! {
            biased;
            () = follower.stopped() => None,
            view = polled => view,
        };
        let unavailable =
            || Error::StoreUnavailable("the server stops, or has lost the store".into());
        self.view = view.ok_or_else(unavailable)?;
        Ok(())
    }
}
