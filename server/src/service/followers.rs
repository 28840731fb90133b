//! Logs, progress, events and named objects: the routes that show work from any server.

mod events;
mod log;
mod log_reader;
mod objects;
pub(super) mod progress;
mod transitions;

pub(crate) use events::events;
pub(crate) use log::{context_log, job_log};
pub(crate) use objects::{drop_object, list_objects};

use super::job_list::HistoryIndex;
use super::reply::{self, Failure};
use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderName, HeaderValue};
use axum::response::Response;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// For a router that is made without settings.
const FOLLOWERS_DEFAULT: usize = 512;
/// Seconds after which a follower that was refused may try again.
const FULL_RETRY: u32 = 5;

/// What the clients that watch work at one server share.
pub(crate) struct Observer {
    /// Followers must leave connections for other requests.
    slots: Arc<Semaphore>,
    stopped: watch::Receiver<bool>,
    logs: log_reader::LogCache,
    transitions: transitions::Transitions,
    pub(super) history: Arc<HistoryIndex>,
}

impl Observer {
    /// Long responses end when `stopped` becomes true.
    pub(crate) fn new(followers_max: usize, stopped: watch::Receiver<bool>) -> Self {
        Self {
            slots: Arc::new(Semaphore::new(followers_max)),
            stopped,
            logs: log_reader::LogCache::default(),
            transitions: transitions::Transitions::default(),
            history: Arc::default(),
        }
    }

    fn admit(&self) -> Result<Follower, Failure> {
        let Ok(slot) = Arc::clone(&self.slots).try_acquire_owned() else {
            let text = "too many clients follow logs and events at this server; try another one, \
                        or raise doyen.max-followers";
            return Err(reply::unavailable("ERROR", text, FULL_RETRY).into());
        };
        Ok(Follower {
            _slot: slot,
            stopped: self.stopped.clone(),
        })
    }
}

impl Default for Observer {
    fn default() -> Self {
        Self::new(FOLLOWERS_DEFAULT, watch::channel(false).1)
    }
}

/// The slot of a response without a known end.
struct Follower {
    _slot: OwnedSemaphorePermit,
    stopped: watch::Receiver<bool>,
}

impl Follower {
    /// Returns when the server shuts down.
    async fn stopped(&mut self) {
        if self.stopped.wait_for(|stopped| *stopped).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// A response that proxies pass on as it comes, and that browsers never take for HTML.
fn streamed(content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    let headers = [
        (CONTENT_TYPE, content_type),
        (CACHE_CONTROL, "no-store"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (HeaderName::from_static("x-accel-buffering"), "no"),
    ];
    let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
    response.headers_mut().extend(headers);
    response
}

fn held<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
