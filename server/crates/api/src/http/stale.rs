//! Answers reads from an earlier response while the store is unavailable (rule B3).
//!
//! # Rules
//!
//! **B3** If the store does not respond to a client's read within one second, or within
//! `store-timeout` plus 200 ms if that is longer, the server repeats its last response and marks it
//! as stale.

use super::reply::{self, CacheableBody, Failure, Outcome};
use super::request::ApiRequest;
use crate::App;
use axum::body::Bytes;
use axum::http::uri::PathAndQuery;
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use doyen_service::Error;
use doyen_support::lock::lock;
use hashlink::LruCache;
use std::borrow::Cow;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// The age of a stale response, in seconds.
const STALE: HeaderName = HeaderName::from_static("doyen-stale");
/// The pause between two tries of a store that fails at once.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The maximum number of cached responses.
const ANSWERS_MAX: usize = 256;
/// The maximum size of a cached response; larger ones are not worth the memory.
const ANSWER_BYTES_MAX: usize = 512 * 1024;
/// The maximum size of the cache. An idle server stays below 20 MiB.
const ALL_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Runs a read. After `read-deadline` without the store, the response is this caller's last one for
/// the same URI. If there is none, it is a 503 after `short-timeout`.
pub(crate) async fn read<R>(app: &App, request: &ApiRequest, handler: impl Fn() -> R) -> Response
where
    R: Future<Output = Outcome>,
{
    let resource = &*resource_of(request);
    let start = Instant::now();
    loop {
        let reason = match handler().await {
            Ok(response) => return fresh(app, resource, response),
            Err(Failure::Service(Error::StoreUnavailable(reason))) => reason,
            Err(failure) => return failure.into_response(),
        };
        let waited = start.elapsed();
        if waited >= app.settings.read_deadline
            && let Some(response) = last(app, request)
        {
            tracing::debug!(resource, reason, "answering from an older read");
            return response;
        }
        if waited >= app.settings.short_timeout {
            return reply::of_error(Error::StoreUnavailable(reason));
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// This caller's last response for the same URI, marked as stale.
pub(crate) fn last(app: &App, request: &ApiRequest) -> Option<Response> {
    let (bytes, read_at) = app.answers.last(&resource_of(request))?;
    Some(stale(
        reply::json_bytes(StatusCode::OK, bytes),
        read_at.elapsed(),
    ))
}

fn resource_of(request: &ApiRequest) -> Cow<'_, str> {
    let uri = request.uri.path_and_query();
    request
        .caller
        .cache_key(uri.map_or("/", PathAndQuery::as_str))
}

/// Caches a successful response, and marks it as stale if this server is not a member (rule F8).
fn fresh(app: &App, resource: &str, response: Response) -> Response {
    if response.status() == StatusCode::OK
        && let Some(CacheableBody(bytes)) = response.extensions().get()
    {
        app.answers.remember(resource, bytes.clone());
    }
    let view = app.service.own_view();
    if view.ready {
        return response;
    }
    stale(
        response,
        Duration::from_millis(view.store_age_ms.unwrap_or(0)),
    )
}

fn stale(mut response: Response, age: Duration) -> Response {
    let seconds = age.as_millis().div_ceil(1_000).max(1);
    if let Ok(value) = HeaderValue::from_str(&seconds.to_string()) {
        response.headers_mut().insert(STALE, value);
    }
    response
}

/// Responses by resource. The one that was read longest ago is evicted first.
#[derive(Default)]
pub(crate) struct AnswerCache {
    inner: Mutex<Inner>,
}

struct Inner {
    /// Its limits are kept by [`AnswerCache::remember`], which counts the bytes of what it evicts.
    answers: LruCache<String, (Bytes, Instant)>,
    bytes: usize,
}

impl Default for Inner {
    fn default() -> Self {
        Self {
            answers: LruCache::new_unbounded(),
            bytes: 0,
        }
    }
}

impl AnswerCache {
    /// Remembers the last answer of a resource.
    pub(crate) fn remember(&self, resource: &str, answer: Bytes) {
        if resource.len() + answer.len() > ANSWER_BYTES_MAX {
            return;
        }
        let mut inner = self.lock();
        if let Some((known, at)) = inner.answers.get_mut(resource)
            && *known == answer
        {
            // The same bytes again: only their age is new.
            *at = Instant::now();
            return;
        }
        inner.bytes += resource.len() + answer.len();
        let entry = (answer, Instant::now());
        if let Some((replaced, _)) = inner.answers.insert(resource.to_owned(), entry) {
            inner.bytes -= resource.len() + replaced.len();
        }
        while inner.answers.len() > ANSWERS_MAX || inner.bytes > ALL_BYTES_MAX {
            let Some((oldest, (evicted, _))) = inner.answers.remove_lru() else {
                break;
            };
            inner.bytes -= oldest.len() + evicted.len();
        }
    }

    /// The last answer of a resource, and when it was read.
    pub(crate) fn last(&self, resource: &str) -> Option<(Bytes, Instant)> {
        self.lock().answers.peek(resource).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        lock(&self.inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cache_keeps_latest_within_limits() {
        let cache = AnswerCache::default();
        for number in 0..=ANSWERS_MAX {
            cache.remember(&format!("/jobs/{number}"), Bytes::from_static(b"{}"));
        }
        assert!(cache.last("/jobs/0").is_none());
        assert!(cache.last("/jobs/1").is_some());
        for number in 0..20 {
            let large = Bytes::from(vec![b' '; ANSWER_BYTES_MAX - 100]);
            cache.remember(&format!("/large/{number}"), large);
        }
        assert!(cache.lock().bytes <= ALL_BYTES_MAX);
        assert!(cache.last("/large/0").is_none() && cache.last("/large/19").is_some());
        cache.remember("/huge", Bytes::from(vec![b' '; ANSWER_BYTES_MAX + 1]));
        assert!(cache.last("/huge").is_none());
        cache.remember("/large/19", Bytes::from_static(b"{}"));
        let inner = cache.lock();
        let sizes = inner
            .answers
            .iter()
            .map(|(resource, (answer, _))| resource.len() + answer.len());
        assert_eq!(inner.bytes, sizes.sum::<usize>());
    }
}
