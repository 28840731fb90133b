//! The parts of gRPC over HTTP/2 that the gateway speaks itself: methods, framing and statuses.

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue, Response};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

pub(super) const MEDIA_TYPE: HeaderValue = HeaderValue::from_static("application/grpc");
const SERVICE: &str = "/spark.connect.SparkConnectService/";
const STATUS: &str = "grpc-status";
/// Clients refuse metadata above 8 KiB, and an escaped character takes up to 12 bytes.
const MESSAGE_CHARS_MAX: usize = 600;
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// A method of Spark Connect.
#[derive(Clone, Copy)]
pub(super) struct Method {
    pub(super) name: &'static str,
    /// Whether each call gets a line in the audit log.
    pub(super) is_audited: bool,
}

/// The methods of Spark 3.5 to 4.3. Each takes its user from `user_context`, field 2, and from nowhere
/// else; check that in the method's handler before you add one.
const METHODS: [(&str, bool); 12] = [
    ("AddArtifacts", true),
    ("AnalyzePlan", false),
    ("ArtifactStatus", false),
    ("CloneSession", true),
    ("Config", false),
    ("ExecutePlan", true),
    ("FetchErrorDetails", false),
    ("GetStatus", false),
    ("Interrupt", true),
    ("ReattachExecute", false),
    ("ReleaseExecute", false),
    ("ReleaseSession", true),
];

impl Method {
    pub(super) fn ends_work(self) -> bool {
        matches!(self.name, "Interrupt" | "ReleaseExecute" | "ReleaseSession")
    }

    pub(super) fn at(path: &str) -> Option<Self> {
        let wanted = path.strip_prefix(SERVICE)?;
        let (name, is_audited) = METHODS.into_iter().find(|(name, _)| *name == wanted)?;
        Some(Self { name, is_audited })
    }
}

/// The status codes that the gateway sends. Clients retry only `Unavailable`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Code {
    Cancelled = 1,
    InvalidArgument = 3,
    DeadlineExceeded = 4,
    NotFound = 5,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    Unauthenticated = 16,
}

impl Code {
    pub(super) fn because(self, message: impl Into<String>) -> Status {
        Status {
            code: self,
            message: message.into(),
        }
    }
}

/// The end of a call that failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct Status {
    pub(super) code: Code,
    pub(super) message: String,
}

impl Status {
    pub(super) fn trailers(&self) -> HeaderMap {
        let message: String = self.message.chars().take(MESSAGE_CHARS_MAX).collect();
        let message = utf8_percent_encode(&message, ESCAPED).to_string();
        let mut trailers = HeaderMap::new();
        trailers.insert(STATUS, (self.code as u16).into());
        if let Ok(message) = message.try_into() {
            trailers.insert("grpc-message", message);
        }
        trailers
    }

    /// A response without messages.
    pub(super) fn response(&self) -> Response<Body> {
        let mut response = Response::new(Body::empty());
        *response.headers_mut() = self.trailers();
        response.headers_mut().insert(CONTENT_TYPE, MEDIA_TYPE);
        response
    }
}

/// The status code in these headers or trailers.
pub(super) fn code_in(headers: &HeaderMap) -> Option<u8> {
    headers.get(STATUS)?.to_str().ok()?.parse().ok()
}

/// A protobuf field of the wire type 2: a string or a message.
pub(super) fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = vec![(number << 3) | 2];
    let mut length = content.len();
    while length >= 0x80 {
        bytes.push(length.to_le_bytes()[0] | 0x80);
        length >>= 7;
    }
    bytes.push(length.to_le_bytes()[0]);
    bytes.extend_from_slice(content);
    bytes
}

/// Follows the messages of a stream: each has a flag, its length in four bytes, and its content.
#[derive(Default)]
pub(super) struct Framing {
    prefix: [u8; 5],
    prefix_bytes: usize,
    content_left: usize,
}

pub(super) enum Piece<'a> {
    Prefix { is_compressed: bool, length: u32 },
    Content(&'a [u8]),
}

impl Framing {
    /// Takes the next piece from the input; `None` when that is used up.
    pub(super) fn next<'a>(&mut self, input: &mut &'a [u8]) -> Option<Piece<'a>> {
        if self.content_left > 0 && !input.is_empty() {
            let content = input.split_off(..self.content_left.min(input.len()))?;
            self.content_left -= content.len();
            return Some(Piece::Content(content));
        }
        while self.prefix_bytes < self.prefix.len() {
            self.prefix[self.prefix_bytes] = *input.split_off_first()?;
            self.prefix_bytes += 1;
        }
        let [flag, length @ ..] = self.prefix;
        let length = u32::from_be_bytes(length);
        (self.prefix_bytes, self.content_left) = (0, length as usize);
        Some(Piece::Prefix {
            is_compressed: flag != 0,
            length,
        })
    }

    pub(super) const fn is_between_messages(&self) -> bool {
        self.prefix_bytes == 0 && self.content_left == 0
    }
}
