//! One connection of the store process.
//!
//! A client that stalls inside a request or its response is disconnected. One that is paused
//! between two requests is kept: it holds no lock, and may resume.

use super::events::{Events, Frame, PartWatch};
use super::frame::{
    Answer, FrameError, OPEN_MAX, RECEIVE_BYTES, REQUEST_BYTES_MAX, Request, encode, take,
};
use super::worker::{Idle, Job, Work};
use bytes::BytesMut;
use doyen_core::store::key::Key;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::{broadcast, mpsc, watch};
use tokio::time::{Instant, sleep_until};

/// No more requests are read while this many bytes are unwritten.
const OUT_BYTES_MAX: usize = 256 * 1024;
/// A client that stalls for this long inside a request, or before it has read the response, is
/// disconnected: its responses may hold gigabytes. Unread events are bounded, and do not count.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The parts of the store process that a connection uses.
pub(super) struct Serving {
    pub(super) hello: Frame,
    pub(super) jobs: mpsc::Sender<Job>,
    pub(super) idle: Idle,
    pub(super) events: broadcast::Receiver<Frame>,
    pub(super) watches: Arc<Events>,
    /// True once the process is stopping: received requests are answered, and no more are read.
    pub(super) stop: watch::Receiver<bool>,
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum Ended {
    #[error("{0}")]
    Socket(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("the database is closed")]
    Database,
    #[error("the client stalled for {STALL_TIMEOUT:?} during a request")]
    Stalled,
}

/// Since when a request has been waiting for its client.
#[derive(Default)]
struct Stall {
    since: Option<Instant>,
    has_unsent_response: bool,
}

impl Stall {
    /// Resolves when the client has stalled for too long. `is_held_up` means that an unanswered
    /// request waits for the client.
    fn expiry(&mut self, is_held_up: bool) -> impl Future<Output = ()> + use<> {
        let is_waiting = is_held_up || self.has_unsent_response;
        self.since = is_waiting.then(|| self.since.unwrap_or_else(Instant::now));
        let since = self.since;
        async move {
            match since {
                Some(since) => sleep_until(since + STALL_TIMEOUT).await,
                None => std::future::pending().await,
            }
        }
    }

    /// An event that merely fits into the socket's buffer does not show that the client is reading.
    fn wrote(&mut self, had_room: bool, unsent: &[u8]) {
        if self.has_unsent_response || !had_room {
            self.since = None;
        }
        self.has_unsent_response &= !unsent.is_empty();
    }
}

/// Serves one client until it disconnects or violates the protocol, or the process stops.
pub(super) async fn serve(mut stream: UnixStream, mut with: Serving) -> Result<(), Ended> {
    let (mut source, mut sink) = stream.split();
    // Has room for all open requests, so that the worker never waits for a connection.
    let (reply, mut answers) = mpsc::channel::<Vec<u8>>(OPEN_MAX + 1);
    let mut received = BytesMut::new();
    let mut out = BytesMut::from(&*with.hello);
    let mut open = 0;
    let mut stopping = *with.stop.borrow();
    let mut _part = None;
    let mut stall = Stall::default();
    loop {
        while open <= OPEN_MAX && out.len() < OUT_BYTES_MAX {
            let Some(request) = take(&mut received, REQUEST_BYTES_MAX)? else {
                break;
            };
            let (id, work) = match request {
                Request::Ping => {
                    out.extend_from_slice(&encode(&Answer::Pong, REQUEST_BYTES_MAX)?);
                    continue;
                }
                Request::Watch { keys } => {
                    _part = Some(watch_part(&mut out, keys, &mut with)?);
                    continue;
                }
                Request::Commit { id, transaction } => (id, Work::Commit(transaction)),
                Request::Read { id, query } => {
                    if let Some(answer) = with.idle.read(id, &query) {
                        push_answer(&mut out, &answer, &mut with.events)?;
                        stall.has_unsent_response = true;
                        continue;
                    }
                    (id, Work::Read(query))
                }
            };
            let reply = reply.clone();
            let job = Job { id, work, reply };
            with.jobs.send(job).await.map_err(|_| Ended::Database)?;
            open += 1;
        }
        if stopping && open == 0 && out.is_empty() {
            return Ok(());
        }
        if out.is_empty() {
            // Frees the memory of a large response.
            out = BytesMut::new();
        }
        received.reserve(RECEIVE_BYTES);
        let room = out.len() < OUT_BYTES_MAX;
        let stalled = stall.expiry((open > 0 && !room) || (open == 0 && !received.is_empty()));
        tokio::select! {
            biased;
            wrote = sink.write_buf(&mut out), if !out.is_empty() => {
                wrote?;
                stall.wrote(room, &out);
            }
            event = with.events.recv(), if room => push_event(&mut out, event)?,
            Some(answer) = answers.recv(), if room => {
                push_answer(&mut out, &answer, &mut with.events)?;
                stall.has_unsent_response = true;
                open -= 1;
            }
            _ = with.stop.changed(), if !stopping => stopping = true,
            read = source.read_buf(&mut received), if room && open <= OPEN_MAX && !stopping => {
                if read? == 0 {
                    return Ok(());
                }
                stall.since = None;
            }
            () = stalled => return Err(Ended::Stalled),
        }
    }
}

/// The new queue is there before the old one is emptied, so that no event is lost between them.
fn watch_part(out: &mut BytesMut, keys: Vec<Key>, with: &mut Serving) -> Result<PartWatch, Ended> {
    let (part, events) = with.watches.watch_part(keys);
    push_events(out, &mut with.events)?;
    with.events = events;
    Ok(part)
}

type Event = Result<Frame, broadcast::error::RecvError>;

fn next_event(events: &mut broadcast::Receiver<Frame>) -> Option<Event> {
    use broadcast::error::{RecvError, TryRecvError};
    match events.try_recv() {
        Ok(event) => Some(Ok(event)),
        Err(TryRecvError::Lagged(missed)) => Some(Err(RecvError::Lagged(missed))),
        Err(TryRecvError::Empty | TryRecvError::Closed) => None,
    }
}

/// A commit's event is written before every response that was produced after it.
fn push_answer(
    out: &mut BytesMut,
    answer: &[u8],
    events: &mut broadcast::Receiver<Frame>,
) -> Result<(), Ended> {
    push_events(out, events)?;
    out.extend_from_slice(answer);
    Ok(())
}

fn push_events(out: &mut BytesMut, events: &mut broadcast::Receiver<Frame>) -> Result<(), Ended> {
    while let Some(event) = next_event(events) {
        push_event(out, event)?;
    }
    Ok(())
}

fn push_event(out: &mut BytesMut, event: Event) -> Result<(), Ended> {
    match event {
        Ok(frame) => out.extend_from_slice(&frame),
        Err(broadcast::error::RecvError::Lagged(_)) => {
            out.extend_from_slice(&encode(&Answer::ChangedEverything, REQUEST_BYTES_MAX)?);
        }
        Err(broadcast::error::RecvError::Closed) => return Err(Ended::Database),
    }
    Ok(())
}
