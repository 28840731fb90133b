//! A gRPC client that can also send what Spark's clients do not.

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::http2::{self, SendRequest};
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::io;
use std::net::SocketAddr;
use tokio::net::TcpStream;

pub(crate) type Body = UnsyncBoxBody<Bytes, io::Error>;

/// One connection, which closes when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Channel {
    sender: SendRequest<Body>,
    headers: Vec<(&'static str, String)>,
}

/// How a call ended.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) code: u8,
    pub(super) message: String,
    pub(super) bytes: Vec<u8>,
}

impl Channel {
    pub(crate) async fn open(gateway: SocketAddr) -> Self {
        let stream = TokioIo::new(TcpStream::connect(gateway).await.unwrap());
        let handshake = http2::handshake(TokioExecutor::new(), stream);
        let (sender, connection) = handshake.await.unwrap();
        tokio::spawn(connection);
        let headers = Vec::new();
        Self { sender, headers }
    }

    pub(crate) fn with(&self, name: &'static str, value: &str) -> Self {
        let mut channel = self.clone();
        channel.headers.push((name, value.to_owned()));
        channel
    }

    pub(super) fn of(&self, token: &str) -> Self {
        self.with("authorization", &format!("Bearer {token}"))
    }

    pub(crate) async fn begin(&self, method: &str, body: Body) -> Response<Incoming> {
        let uri = format!("http://localhost/spark.connect.SparkConnectService/{method}");
        let mut request = Request::post(uri).header("content-type", "application/grpc");
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        let mut sender = self.sender.clone();
        let response = sender.send_request(request.body(body).unwrap());
        response.await.unwrap()
    }

    pub(super) async fn send(&self, method: &str, body: Body) -> Answer {
        Answer::read(self.begin(method, body).await).await.unwrap()
    }

    /// A call with one message for this session.
    pub(super) async fn call(&self, method: &str, session: &str) -> Answer {
        self.send(method, whole(request(session))).await
    }

    /// Starts a query, and returns when its first bytes have come.
    pub(super) async fn execute(&self, session: &str) -> Response<Incoming> {
        let mut response = self.begin("ExecutePlan", whole(request(session))).await;
        let first = response.body_mut().frame().await;
        assert!(first.unwrap().unwrap().is_data());
        response
    }
}

impl Answer {
    pub(super) async fn read(response: Response<Incoming>) -> hyper::Result<Self> {
        let (head, body) = response.into_parts();
        let body = body.collect().await?;
        let status: &HeaderMap = body.trailers().unwrap_or(&head.headers);
        let text = |name| status.get(name).map_or("", |value| value.to_str().unwrap());
        Ok(Self {
            code: text("grpc-status").parse().unwrap(),
            message: text("grpc-message").to_owned(),
            bytes: body.to_bytes().to_vec(),
        })
    }

    #[track_caller]
    pub(super) fn is(&self, code: u8, words: &str) {
        let Self { message, .. } = self;
        assert!(
            self.code == code && message.contains(words),
            "status {}: {message}",
            self.code
        );
    }
}

pub(crate) fn framed(content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len()).unwrap();
    [&[0], &length.to_be_bytes()[..], content].concat()
}

/// A message with only a `session_id`.
pub(super) fn request(session: &str) -> Vec<u8> {
    let length = u8::try_from(session.len()).unwrap();
    framed(&[&[0x0a, length], session.as_bytes()].concat())
}

pub(super) fn whole(bytes: Vec<u8>) -> Body {
    let body = Full::new(Bytes::from(bytes));
    body.map_err(|never| match never {}).boxed_unsync()
}

/// These bytes, and then neither more nor an end.
pub(super) fn unfinished(bytes: Vec<u8>) -> Body {
    let first = stream::iter([Ok(Frame::data(Bytes::from(bytes)))]);
    StreamBody::new(first.chain(stream::pending())).boxed_unsync()
}
