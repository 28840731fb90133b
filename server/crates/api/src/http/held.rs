//! A response body that holds a guard until the client has received it.

use axum::body::{Body, Bytes};
use hyper::body::{Frame, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// A connection takes a frame of any size into its buffer, so it gets copies of at most this size.
const FRAME_BYTES_MAX: usize = 64 * 1024;

pub(crate) fn until_sent(body: Body, guard: impl Send + Unpin + 'static) -> Body {
    Body::new(BodyWithGuard {
        body,
        rest: Bytes::new(),
        _guard: guard,
    })
}

struct BodyWithGuard<G> {
    body: Body,
    /// What is left of a large frame.
    rest: Bytes,
    _guard: G,
}

impl<G: Unpin> hyper::body::Body for BodyWithGuard<G> {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                Some(Ok(frame))
                    if frame
                        .data_ref()
                        .is_some_and(|data| data.len() > FRAME_BYTES_MAX) =>
                {
                    self.rest = frame.into_data().unwrap_or_default();
                }
                other => return Poll::Ready(other),
            }
        }
        let length = self.rest.len().min(FRAME_BYTES_MAX);
        let part = Bytes::copy_from_slice(&self.rest.split_to(length));
        Poll::Ready(Some(Ok(Frame::data(part))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let length = self.body.size_hint().exact();
        length.map_or_else(SizeHint::new, |length| {
            SizeHint::with_exact(length + self.rest.len() as u64)
        })
    }
}
