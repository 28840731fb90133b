//! A Spark without a JVM, and a mock of its Connect service. Servers and drivers are real.

use super::grpc::{Body, framed, unfinished};
use bytes::Bytes;
use doyen_tests::fixtures::{Builder, Fixture};
use futures_util::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::{fs, io};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

/// Servers whose Spark is `mock_submit.py`, installed in this folder.
pub(super) fn options(folder: &Path, servers: usize) -> Builder {
    with_submit(folder, servers, include_str!("mock_submit.py"))
}

/// The same with another text of `spark-submit`.
pub(crate) fn with_submit(folder: &Path, servers: usize, submit: &str) -> Builder {
    install(folder, submit);
    Fixture::servers(servers)
        .env("SPARK_HOME", folder)
        .env("JAVA_HOME", folder)
        .settings(format!(
            "spark.context-settings.doyen.jvm-dir = {folder:?}\n"
        ))
}

/// Makes a folder look like Spark and Java.
pub(crate) fn install(folder: &Path, submit: &str) {
    for (path, text) in [
        ("bin/spark-submit", submit),
        ("bin/java", "#!/bin/sh\ntouch built.jar\n"),
        ("jars/spark-core_2.12-3.5.6.jar", ""),
    ] {
        let file = folder.join(path);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, text).unwrap();
        fs::set_permissions(file, fs::Permissions::from_mode(0o755)).unwrap();
    }
}

/// It echoes a request, unless its session is `endless`, `slow`, `half` or `reset`.
#[derive(Default)]
pub(crate) struct Service {
    /// The headers of each call whose request was complete.
    pub(super) calls: Mutex<Vec<HeaderMap>>,
    /// The bytes that `endless` has produced.
    pub(super) produced: AtomicUsize,
    connections: Mutex<JoinSet<hyper::Result<()>>>,
}

impl Service {
    /// Returns it with its port.
    pub(crate) async fn start() -> (Arc<Self>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port().to_string();
        let service = Arc::new(Self::default());
        let own = Arc::clone(&service);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let this = Arc::clone(&own);
                let calls = service_fn(move |request| Arc::clone(&this).answer(request));
                let builder = http2::Builder::new(TokioExecutor::new());
                let connection = builder.serve_connection(TokioIo::new(stream), calls);
                own.connections.lock().unwrap().spawn(connection);
            }
        });
        (service, port)
    }

    pub(super) fn break_connections(&self) {
        self.connections.lock().unwrap().abort_all();
    }

    pub(super) fn last_token(&self) -> String {
        let calls = self.calls.lock().unwrap();
        let token = &calls.last().unwrap()["doyen-token"];
        token.to_str().unwrap().to_owned()
    }

    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> io::Result<Response<Body>> {
        let (head, body) = request.into_parts();
        let bytes = body.collect().await.map_err(io::Error::other)?.to_bytes();
        self.calls.lock().unwrap().push(head.headers);
        let is = |session: &str| bytes[7..].starts_with(session.as_bytes());
        let body = if is("endless") {
            let message = Bytes::from(framed(&vec![0; 100_000]));
            let frames = stream::repeat_with(move || {
                self.produced.fetch_add(message.len(), Relaxed);
                Ok(Frame::data(message.clone()))
            });
            StreamBody::new(frames).boxed_unsync()
        } else if is("slow") {
            unfinished(framed(b"one message"))
        } else if is("half") {
            unfinished(framed(b"one message")[..9].to_vec())
        } else if is("reset") {
            return Err(io::Error::other("reset"));
        } else {
            let mut trailers = HeaderMap::new();
            trailers.insert("grpc-status", 0.into());
            let frames = [Frame::data(bytes), Frame::trailers(trailers)];
            StreamBody::new(stream::iter(frames.map(Ok))).boxed_unsync()
        };
        Ok(Response::new(body))
    }
}
