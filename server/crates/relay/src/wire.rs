//! The frames of a connection for store access. Drivers outlive upgrades, so these only grow.
//!
//! ```text
//! driver                              server
//! Purpose::Records               ──►
//!                                ◄──  Event::Ready
//! (ticket, Request) …            ──►
//!                                ◄──  Event::Response and Event::Change, in any order
//!
//! Purpose::Object(access, name)  ──►
//!                                ◄──  Transfer::Ready, unless it is deleted
//! data …, Transfer::End          ──►  if it is stored
//!                                ◄──  data …, if it is read
//!                                ◄──  Transfer::End
//! ```
//!
//! Each object has a connection of its own, so no lease waits behind it. A frame is its length in
//! four bytes, one byte for its kind, and then JSON or data.

use bytes::Bytes;
use doyen_core::input::Ticket;
use doyen_core::jobs::relay::{ObjectAccess, Response};
use doyen_core::store::transaction::Change;
use doyen_runtime::transport::attempts::StoreConnection;
use futures_util::StreamExt;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;
use tokio_util::codec::{FramedRead, LengthDelimitedCodec};

/// The limits of a frame of a driver, and of a server.
pub(crate) const REQUEST_BYTES_MAX: usize = 4 << 20;
pub(crate) const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// The objects that one driver moves at once.
pub(crate) const TRANSFERS_PER_DRIVER: usize = 8;
/// How often a server sends [`Transfer::Working`].
pub(crate) const WORKING_INTERVAL: Duration = Duration::from_secs(1);
/// How long a frame that is due may take.
const FRAME_TIMEOUT: Duration = Duration::from_secs(10);
const DATA_BYTES_MAX: usize = 64 << 10;

const MESSAGE: u8 = 0;
const DATA: u8 = 1;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Purpose {
    Records,
    Object(ObjectAccess, String),
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Event {
    /// The watch is set. With how often the store has lost commits.
    Ready {
        losses: u64,
    },
    Response(Ticket, Response),
    Change(Change),
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Transfer {
    /// The server waits for a store, or for its turn. This distinguishes it from one that hangs.
    Working,
    Ready,
    End,
    /// Takes the place of any frame of the server.
    Failed(ObjectError),
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ObjectError {
    NotFound,
    Denied(String),
    /// The content is damaged or too large.
    Content(String),
    /// A server or a store is not reachable.
    Unreachable(String),
    /// The binary store is reachable, and may succeed next time.
    Transient(String),
    Lasting(String),
}

/// An error of the connection.
impl From<io::Error> for ObjectError {
    fn from(error: io::Error) -> Self {
        Self::Unreachable(error.to_string())
    }
}

pub(crate) enum Frame<T> {
    Message(T),
    Data(Bytes),
}

pub(crate) struct Reader(FramedRead<Box<dyn AsyncRead + Send + Unpin>, LengthDelimitedCodec>);

pub(crate) struct Writer(Box<dyn AsyncWrite + Send + Unpin>);

pub(crate) fn split(mut connection: StoreConnection, frame_bytes_max: usize) -> (Reader, Writer) {
    connection
        .reader
        .decoder_mut()
        .set_max_frame_length(frame_bytes_max);
    (Reader(connection.reader), Writer(connection.writer))
}

pub(crate) fn unexpected() -> io::Error {
    io::Error::other("the peer sent an unexpected frame")
}

impl Reader {
    /// The next message, whenever it comes.
    pub(crate) async fn message<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        match self.frame().await? {
            Frame::Message(message) => Ok(message),
            Frame::Data(_) => Err(unexpected()),
        }
    }

    /// The same, but the rest of it is due once it has begun.
    pub(crate) async fn request<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        if self.0.read_buffer().is_empty() {
            let first = self.0.get_mut().read_u8().await?;
            self.0.read_buffer_mut().extend_from_slice(&[first]);
        }
        timeout(FRAME_TIMEOUT, self.message()).await?
    }

    /// A frame that the peer must send now.
    pub(crate) async fn due<T: DeserializeOwned>(&mut self) -> io::Result<Frame<T>> {
        timeout(FRAME_TIMEOUT, self.frame()).await?
    }

    async fn frame<T: DeserializeOwned>(&mut self) -> io::Result<Frame<T>> {
        let closed = || io::Error::other("the connection was closed");
        let frame = match self.0.next().await.ok_or_else(closed)? {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Err(closed()),
            frame => frame?.freeze(),
        };
        match frame.split_first() {
            // The parser's message may quote a record.
            Some((&MESSAGE, json)) => serde_json::from_slice(json)
                .map(Frame::Message)
                .map_err(|_| unexpected()),
            Some((&DATA, [_, ..])) => Ok(Frame::Data(frame.slice(1..))),
            _ => Err(unexpected()),
        }
    }
}

impl Writer {
    pub(crate) async fn send(&mut self, message: &(impl Serialize + Sync)) -> io::Result<()> {
        self.frame(MESSAGE, &serde_json::to_vec(message)?).await
    }

    pub(crate) async fn data(&mut self, data: &[u8]) -> io::Result<()> {
        for piece in data.chunks(DATA_BYTES_MAX) {
            self.frame(DATA, piece).await?;
        }
        Ok(())
    }

    async fn frame(&mut self, kind: u8, body: &[u8]) -> io::Result<()> {
        let length = u32::try_from(body.len() + 1).map_err(io::Error::other)?;
        let frame = [&length.to_be_bytes()[..], &[kind], body].concat();
        let write = async {
            self.0.write_all(&frame).await?;
            self.0.flush().await
        };
        timeout(FRAME_TIMEOUT, write).await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_core::jobs::relay::Request;

    /// A running driver of any release sends and expects these texts.
    #[test]
    fn released_frames_keep_their_form() {
        fn same<T: Serialize + DeserializeOwned>(texts: &[&str]) {
            for text in texts {
                let read: T = serde_json::from_str(text).unwrap();
                assert_eq!(serde_json::to_string(&read).unwrap(), *text);
            }
        }
        same::<Purpose>(&[r#""records""#, r#"{"object":["put","a"]}"#]);
        same::<(Ticket, Request)>(&[
            r#"[1,{"read":{"keys":["a"],"folders":[],"pages":{"b":{"after":"","records":2}}}}]"#,
            r#"[2,{"commit":{"id":"t","operations":[{"op":"put","key":"a","value":"{}","version":3}]}}]"#,
        ]);
        same::<Event>(&[
            r#"{"ready":{"losses":0}}"#,
            r#"{"change":{"record":"a"}}"#,
            r#"{"response":[1,{"snapshot":{"records":{},"stamp":5}}]}"#,
            r#"{"response":[2,{"commit":{"refused":{"operation":1}}}]}"#,
            r#"{"response":[3,{"denied":"why"}]}"#,
            r#"{"response":[4,{"unavailable":"why"}]}"#,
        ]);
        same::<Transfer>(&[
            r#""working""#,
            r#""ready""#,
            r#""end""#,
            r#"{"failed":"not-found"}"#,
            r#"{"failed":{"unreachable":"why"}}"#,
        ]);
    }
}
