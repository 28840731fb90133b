//! The session of a call, and what its client gets once that has ended with its driver.

use super::binding::Binding;
use super::grpc::{Code, Method, Status, field};
use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Response};
use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;

/// It is the first field of every request and of the responses to a release.
const SESSION_ID: u8 = 1;
/// The flag and the length of a message.
const PREFIX_BYTES: usize = 5;
/// With this class in an error, the client of Spark 4 makes a new session at the next `getOrCreate`.
const ERROR_CLASS: &str = "INVALID_HANDLE.SESSION_CHANGED";

/// A call's body, of which the beginning has been read.
pub(super) struct Requests {
    pub(super) start: Vec<u8>,
    pub(super) rest: Incoming,
}

#[derive(Debug, PartialEq, Eq)]
enum Start<'a> {
    Incomplete,
    Session(&'a str),
    /// No client of Spark sends this, and Spark judges it.
    Other,
}

impl Requests {
    /// Reads as far as the id of the session. It does not wait for a message that is too large.
    pub(super) async fn begin(mut rest: Incoming, binding: &Binding) -> Result<Self, Status> {
        let mut start = Vec::new();
        while Start::of(&start) == Start::Incomplete
            && let Some(frame) = rest.frame().await
        {
            let frame = frame.map_err(|_| Code::Cancelled.because("the client has left"))?;
            start.extend(frame.into_data().unwrap_or_default());
            if let Some([0, length @ ..]) = start.first_chunk::<PREFIX_BYTES>() {
                binding.new_length(u32::from_be_bytes(*length))?;
            }
        }
        Ok(Self { start, rest })
    }

    pub(super) fn session(&self) -> Option<&str> {
        match Start::of(&self.start) {
            Start::Session(id) => Some(id),
            Start::Incomplete | Start::Other => None,
        }
    }
}

impl<'a> Start<'a> {
    fn of(bytes: &'a [u8]) -> Self {
        let Some(([is_compressed, length @ ..], message)) =
            bytes.split_first_chunk::<PREFIX_BYTES>()
        else {
            return Self::Incomplete;
        };
        let length = u32::from_be_bytes(*length) as usize;
        match *message {
            _ if *is_compressed != 0 || length < 2 => Self::Other,
            [] | [_] => Self::Incomplete,
            [tag, size @ 1..0x80, ref rest @ ..]
                if tag == (SESSION_ID << 3) | 2 && usize::from(size) + 2 <= length =>
            {
                match rest.get(..size.into()) {
                    Some(id) if id.iter().all(u8::is_ascii_graphic) => {
                        str::from_utf8(id).map_or(Self::Other, Self::Session)
                    }
                    Some(_) => Self::Other,
                    None => Self::Incomplete,
                }
            }
            _ => Self::Other,
        }
    }
}

pub(super) fn ended() -> Status {
    Code::FailedPrecondition.because(format!(
        "[{ERROR_CLASS}] The session has ended, since its context has restarted or ended. Its \
         temporary views, cached data and settings are gone, and a write that was in progress may \
         have taken effect. Call spark.stop(), and create a new session; if the URL has a session_id, \
         change that."
    ))
}

/// The status [`ended`] as Spark sends its errors. What was to be released is gone, so that succeeds.
pub(super) fn response_after_end(method: Option<Method>, id: &str) -> Response<Body> {
    let status = ended();
    let mut response = status.response();
    if method.is_some_and(|method| method.name.starts_with("Release")) {
        let message = field(SESSION_ID, id.as_bytes());
        let length = u32::try_from(message.len()).unwrap_or_default();
        let framed = Bytes::from([&[0], &length.to_be_bytes()[..], &message].concat());
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", HeaderValue::from(0));
        let body = Full::new(framed).with_trailers(std::future::ready(Some(Ok(trailers))));
        for name in ["grpc-status", "grpc-message"] {
            response.headers_mut().remove(name);
        }
        return response.map(|_| Body::new(body));
    }
    if let Ok(details) = BASE64_STANDARD_NO_PAD.encode(details(&status)).try_into() {
        response
            .headers_mut()
            .insert("grpc-status-details-bin", details);
    }
    response
}

/// A `google.rpc.Status` with one `ErrorInfo`.
fn details(status: &Status) -> Vec<u8> {
    let entry = |key: &str, value: &str| {
        field(
            3,
            &[field(1, key.as_bytes()), field(2, value.as_bytes())].concat(),
        )
    };
    let info = [
        field(1, b"org.apache.spark.SparkSQLException"),
        field(2, b"org.apache.spark"),
        entry("errorClass", ERROR_CLASS),
        entry("classes", r#"["org.apache.spark.SparkException"]"#),
    ];
    let any = [
        field(1, b"type.googleapis.com/google.rpc.ErrorInfo"),
        field(2, &info.concat()),
    ];
    let code = vec![1 << 3, status.code as u8];
    let message = field(2, status.message.as_bytes());
    [code, message, field(3, &any.concat())].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_is_found_once_it_is_whole() {
        let request = b"\0\0\0\0\x07\x0a\x03abc\x20\x01";
        for length in 0..=request.len() {
            let expected = match length {
                ..10 => Start::Incomplete,
                _ => Start::Session("abc"),
            };
            assert_eq!(Start::of(&request[..length]), expected, "{length}");
        }
    }

    #[test]
    fn other_requests_are_not_awaited() {
        for request in [
            &b"\0\0\0\0\0"[..],
            b"\x01\0\0\0\x07",
            b"\0\0\0\0\x07\x12\x03",
            b"\0\0\0\0\x04\x0a\x03",
            b"\0\0\0\0\x05\x0a\x03a\nc",
            b"\0\0\0\x01\0\x0a\x80",
        ] {
            assert_eq!(Start::of(request), Start::Other, "{request:x?}");
        }
    }
}
