//! The rest of a body that a handler did not read.
//!
//! A connection that is closed with unread bytes is reset, and the reset may overtake the response. So
//! the rest is read and dropped, within limits. But reading makes hyper send `100 Continue` to a
//! client that waits for it; such a client must get the response first, so that it sends nothing.

use axum::body::{Body, Bytes};
use axum::http::header::{CONNECTION, EXPECT};
use axum::http::{HeaderValue, Request};
use axum::response::Response;
use http_body_util::BodyExt;
use hyper::body::{Body as _, Frame, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::oneshot;

const DRAIN_BYTES_MAX: usize = 64 * 1024 * 1024;
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Gets the body back if the client was never asked to send it.
pub(crate) struct UnreadBody(Option<oneshot::Receiver<Body>>);

/// Makes the body of a request safe to drop at any time.
pub(crate) fn watch(request: Request<Body>) -> (Request<Body>, UnreadBody) {
    if request.body().is_end_stream() {
        return (request, UnreadBody(None));
    }
    let waits = request.headers().contains_key(EXPECT);
    let (untouched, receiver) = waits.then(oneshot::channel).unzip();
    let request = request.map(|body| Body::new(DrainOnDrop { body, untouched }));
    (request, UnreadBody(receiver))
}

impl UnreadBody {
    pub(crate) fn finish(self, mut response: Response) -> Response {
        if let Some(body) = self.0.and_then(|mut receiver| receiver.try_recv().ok()) {
            // The client may send the body or not, so no further request can follow.
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(CONNECTION, close);
            // hyper writes the head of the response before it reads again.
            drain(body);
        }
        response
    }
}

struct DrainOnDrop {
    body: Body,
    /// Present while the client waits for `100 Continue`.
    untouched: Option<oneshot::Sender<Body>>,
}

impl hyper::body::Body for DrainOnDrop {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        self.untouched = None;
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if !matches!(frame, Some(Ok(_))) {
            self.body = Body::empty();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for DrainOnDrop {
    fn drop(&mut self) {
        let body = std::mem::take(&mut self.body);
        match self.untouched.take() {
            Some(sender) => sender.send(body).unwrap_or_else(drain),
            None => drain(body),
        }
    }
}

fn drain(mut body: Body) {
    let runtime = tokio::runtime::Handle::try_current();
    let Some(runtime) = runtime.ok().filter(|_| !body.is_end_stream()) else {
        return;
    };
    let reading = async move {
        let mut read = 0_usize;
        while read <= DRAIN_BYTES_MAX
            && let Some(Ok(frame)) = body.frame().await
        {
            read += frame.data_ref().map_or(0, Bytes::len);
        }
    };
    runtime.spawn(async { tokio::time::timeout(DRAIN_TIMEOUT, reading).await });
}
