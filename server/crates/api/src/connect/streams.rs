//! The two directions of a call that is passed on.

use super::binding::Binding;
use super::client::{Client, Link};
use super::counters::CountedCall;
use super::grpc::{Code, Framing, Status, code_in};
use super::session::Requests;
use axum::body::Body;
use bytes::Bytes;
use doyen_service::limits::Share;
use futures_util::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use std::convert::Infallible;
use std::error::Error as _;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

/// What both directions share.
#[derive(Clone)]
pub(super) struct Exchange {
    client: Arc<Client>,
    /// The login is checked again for as long as the link has a holder.
    pub(super) link: Link,
    /// Why the gateway has reset the stream to the driver.
    refusal: Arc<OnceLock<Status>>,
    /// For the messages that flow control lets in.
    _memory: Share,
}

impl Exchange {
    pub(super) fn new(client: Arc<Client>, link: Link, memory: Share) -> Self {
        let refusal = Arc::default();
        Self {
            client,
            link,
            refusal,
            _memory: memory,
        }
    }

    /// The client's messages, bound to its login.
    pub(super) fn requests(&self, body: Requests, binding: Binding) -> Body {
        let start = (self.clone(), body, binding);
        Body::from_stream(stream::try_unfold(start, |mut state| async move {
            let (exchange, body, binding) = &mut state;
            match exchange.next_request(body, binding).await {
                Ok(bytes) => Ok(bytes.map(|bytes| (bytes, state))),
                Err(status) => Err(exchange.refusal.get_or_init(|| status).clone()),
            }
        }))
    }

    /// The driver's messages and its status.
    pub(super) fn responses(self, body: Incoming, call: CountedCall) -> Body {
        let start = Some((self, body, Framing::default(), call));
        let frames = stream::unfold(start, |state| async move {
            let (exchange, mut body, mut framing, call) = state?;
            let trailers = match body.frame().await {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(bytes) => {
                        exchange.pass(&bytes, &mut framing);
                        let state = Some((exchange, body, framing, call));
                        return Some((Ok::<_, Infallible>(Frame::data(bytes)), state));
                    }
                    Err(frame) => frame.into_trailers().unwrap_or_default(),
                },
                Some(Err(error)) => exchange.failure(&error).trailers(),
                None => lost().trailers(),
            };
            call.end(code_in(&trailers).unwrap_or(Code::Internal as u8));
            if !framing.is_between_messages() {
                // A status within a message would be a protocol error, which clients do not retry.
                exchange.client.closed.cancel();
                std::future::pending::<()>().await;
            }
            Some((Ok(Frame::trailers(trailers)), None))
        });
        Body::new(StreamBody::new(frames))
    }

    /// The status for an error of the stream to the driver.
    pub(super) fn failure(&self, error: &hyper::Error) -> Status {
        if let Some(refusal) = self.refusal.get() {
            return refusal.clone();
        }
        let cause = error.source().and_then(|cause| cause.downcast_ref());
        let reset = cause.filter(|cause: &&h2::Error| cause.is_reset() && cause.is_remote());
        match reset.and_then(h2::Error::reason) {
            None | Some(h2::Reason::REFUSED_STREAM) => lost(),
            // Spark is still there, and would reset a retry too.
            Some(reason) => Code::Cancelled.because(format!(
                "Spark has reset the call ({reason}); see the context's log"
            )),
        }
    }

    async fn next_request(
        &self,
        body: &mut Requests,
        binding: &mut Binding,
    ) -> Result<Option<Vec<u8>>, Status> {
        let mut bytes = Bytes::from(std::mem::take(&mut body.start));
        if bytes.is_empty() {
            let frame = self.client.unless_stalled(body.rest.frame()).await?;
            let frame = frame.transpose();
            let frame = frame.map_err(|_| Code::Cancelled.because("the client has left"))?;
            let Some(data) = frame.and_then(|frame| frame.into_data().ok()) else {
                return binding.finish().map(|()| None);
            };
            bytes = data;
        }
        let counters = &self.client.app.connect;
        counters
            .request_bytes
            .fetch_add(bytes.len() as u64, Relaxed);
        binding.rewrite(&bytes).map(Some)
    }

    fn pass(&self, bytes: &Bytes, framing: &mut Framing) {
        let counters = &self.client.app.connect;
        counters
            .response_bytes
            .fetch_add(bytes.len() as u64, Relaxed);
        let mut rest = &bytes[..];
        while framing.next(&mut rest).is_some() {}
    }
}

fn lost() -> Status {
    Code::Unavailable.because("the connection to the context's driver is lost")
}
