//! `GET /jobs/<id>/log` and `GET /contexts/<name>/log`.
//!
//! With `from`, the body is exactly the log's bytes, so that a client can count them and resume at
//! any server. Without it the reader is a person, and notes in the text say what is missing.
//! A response that cannot be continued is aborted: one that ends normally is whole.

use super::log_reader::{self, LogState, LogView, Owner, POLL_INTERVAL, SharedView};
use super::{Follower, streamed};
use crate::api::access::owners::Named;
use crate::api::reply;
use crate::api::reply::{Failure, Outcome};
use crate::api::request::{Asked, Params};
use crate::api::{App, contexts, jobs};
use crate::storage::logs::log::note;
use axum::body::{Body, Bytes};
use axum::http::{HeaderName, HeaderValue};
use futures_util::{StreamExt, stream};
use std::io;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const OFFSET: HeaderName = HeaderName::from_static("doyen-log-offset");
const END: HeaderName = HeaderName::from_static("doyen-log-end");
const STATE: HeaderName = HeaderName::from_static("doyen-log-state");

/// After so long without the store, a follower is better off at another server.
const STORE_PATIENCE: Duration = Duration::from_secs(30);

pub(crate) async fn job_log(app: &Arc<App>, id: &str, asked: &Asked) -> Outcome {
    let range = Range::of(&asked.query)?;
    let found = app.patiently(app.settings.short_timeout, || jobs::find(app, id));
    match found.await? {
        Some(job) => respond(app, Owner::Job(job.id), range).await,
        None => Ok(jobs::no_such_job(id)),
    }
}

pub(crate) async fn context_log(app: &Arc<App>, named: &Named<'_>, asked: &Asked) -> Outcome {
    let range = Range::of(&asked.query)?;
    let found = app.patiently(app.settings.short_timeout, || named.find(app));
    match found.await? {
        Some((context, _)) => respond(app, Owner::Context(context.id), range).await,
        None => Ok(contexts::unknown(named.name())),
    }
}

/// The part of a log that a client asks for.
#[derive(Clone, Copy)]
struct Range {
    /// Negative: counted from the end.
    from: Option<i64>,
    size: Option<u64>,
    follow: bool,
}

impl Range {
    fn of(query: &Params) -> Result<Self, Failure> {
        Ok(Self {
            from: number(
                query,
                "from",
                "a byte offset, negative to count from the end",
            )?,
            size: number(query, "size", "a number of bytes")?,
            follow: query.boolean("follow")?.unwrap_or(false),
        })
    }
}

fn number<T: FromStr>(query: &Params, name: &str, what: &str) -> Result<Option<T>, Failure> {
    let refuse = |text| reply::bad_parameter(name, &format!("'{text}' is not {what}")).into();
    let parse = |text| T::from_str(text).map_err(|_| refuse(text));
    query.get(name).map(parse).transpose()
}

async fn respond(app: &Arc<App>, owner: Owner, range: Range) -> Outcome {
    let observer = &app.services.observer;
    let following = match range.follow {
        true => Some((observer.admit()?, observer.logs.follow(&owner))),
        false => None,
    };
    let view = || log_reader::view(app, &owner);
    let view = app.patiently(app.settings.short_timeout, view).await?;
    let (start, end) = (view.record.start(), view.record.end());
    let offset = match range.from.unwrap_or(0) {
        from if from < 0 => end.saturating_add_signed(from),
        from => from.unsigned_abs(),
    };
    let offset = offset.max(start);
    let state = match view.state {
        LogState::Open => "open",
        LogState::Complete => "complete",
        LogState::Truncated => "truncated",
    };
    let mut reader = Reader {
        app: Arc::clone(app),
        owner,
        view,
        offset,
        left: range.size.unwrap_or(u64::MAX),
        stop_at: if range.follow { u64::MAX } else { end },
        adds_notes: range.from.is_none(),
        following,
    };
    let dropped = (reader.adds_notes && start > 0).then(|| dropped(start).slice(1..));
    // Until the first bytes are there, a failure can still have its status.
    let first = match offset < end {
        true => reader.next().await?,
        false => None,
    };
    let rest = stream::try_unfold(reader, |mut reader| async move {
        match reader.next().await {
            Ok(bytes) => Ok(bytes.map(|bytes| (bytes, reader))),
            Err(_) => Err(io::Error::other("the log cannot be continued here")),
        }
    });
    let body = stream::iter(dropped.into_iter().chain(first).map(Ok)).chain(rest);
    let mut response = streamed("text/plain; charset=UTF-8", Body::from_stream(body));
    response.headers_mut().extend([
        (OFFSET, HeaderValue::from(offset)),
        (END, HeaderValue::from(end)),
        (STATE, HeaderValue::from_static(state)),
    ]);
    Ok(response)
}

fn dropped(bytes: u64) -> Bytes {
    let why = "only the end of a log is kept (doyen.max-log-size)";
    note(&format!("{bytes} bytes were dropped here: {why}")).into()
}

/// One response. It holds one segment at most, however long the log and however slow the client.
struct Reader {
    app: Arc<App>,
    owner: Owner,
    view: Arc<LogView>,
    offset: u64,
    left: u64,
    stop_at: u64,
    adds_notes: bool,
    following: Option<(Follower, Arc<SharedView>)>,
}

impl Reader {
    async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        while self.left > 0 {
            let (start, end) = (self.view.record.start(), self.view.record.end());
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
                let text = "the driver ended before it had stored the end of this log";
                return Ok(adds_note.then(|| note(text).into()));
            }
            self.wait().await?;
        }
        Ok(None)
    }

    /// The client has fallen behind what is kept.
    fn skip_to(&mut self, start: u64) -> Result<Bytes, Failure> {
        if !self.adds_notes {
            let text = "that part of the log was dropped just now; ask again";
            return Err(reply::unavailable("ERROR", text, 1).into());
        }
        Ok(dropped(start - std::mem::replace(&mut self.offset, start)))
    }

    /// `None` if the view was out of date, and has been replaced.
    async fn read(&mut self) -> Result<Option<Bytes>, Failure> {
        let (app, owner) = (&self.app, &self.owner);
        let Some(mut bytes) =
            log_reader::bytes_at(app, owner, &self.view.record, self.offset).await?
        else {
            let view = || log_reader::view(app, owner);
            let view = app.patiently(app.settings.short_timeout, view).await?;
            if view.record.end() < self.view.record.end() {
                return Err(reply::unavailable("ERROR", "the log was deleted just now", 1).into());
            }
            if view.record == self.view.record {
                let why = format!("the binary store lacks the part at offset {}", self.offset);
                return Err(log_reader::damaged(&why));
            }
            self.view = view;
            return Ok(None);
        };
        let wanted = self.left.min(self.stop_at - self.offset);
        bytes.truncate(usize::try_from(wanted).unwrap_or(usize::MAX));
        self.offset += bytes.len() as u64;
        self.left -= bytes.len() as u64;
        Ok(Some(bytes))
    }

    /// Waits for the next view.
    async fn wait(&mut self) -> Result<(), Failure> {
        let Some((follower, shared)) = &mut self.following else {
            return Ok(());
        };
        let (app, owner, begun) = (&self.app, &self.owner, Instant::now());
        let polled = async {
            while begun.elapsed() < STORE_PATIENCE {
                sleep(POLL_INTERVAL).await;
                if let Some(view) = log_reader::poll(app, owner, shared).await {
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
        let away = || Failure::StoreAway("the server stops, or has lost the store".into());
        self.view = view.ok_or_else(away)?;
        Ok(())
    }
}
