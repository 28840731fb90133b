//! An HTTP server on loopback whose answers a test computes.

use bytes::Bytes;
use doyen_tests::http::Call;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// It ends when it is dropped.
pub(crate) struct Stub {
    pub(crate) address: SocketAddr,
    calls: Arc<Mutex<Vec<String>>>,
    task: JoinHandle<()>,
}

impl Stub {
    /// `answer` gives status and body. A call has the headers `authorization` and `content-type`.
    pub(crate) async fn start<Answer: Future<Output = (u16, Vec<u8>)> + Send + 'static>(
        answer: impl Fn(Call) -> Answer + Clone + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let calls = Arc::default();
        let seen: Arc<Mutex<Vec<String>>> = Arc::clone(&calls);
        let service = service_fn(move |request: Request<Incoming>| {
            let answer = answer.clone();
            let seen = Arc::clone(&seen);
            async move {
                let (head, body) = request.into_parts();
                let mut call = Call::new(head.method, head.uri.to_string());
                call.body = body.collect().await?.to_bytes();
                let header = |name| head.headers.get(name)?.to_str().ok();
                for name in ["authorization", "content-type"] {
                    call.headers
                        .extend(header(name).map(|value| (name, value.to_owned())));
                }
                let login = header("authorization").unwrap_or_default();
                seen.lock().unwrap().push(format!("{} {login}", call.path));
                let (status, body) = answer(call).await;
                let response = Response::builder().status(status);
                Ok::<_, hyper::Error>(response.body(Full::new(Bytes::from(body))).unwrap())
            }
        });
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let stream = TokioIo::new(stream);
                tokio::spawn(http1::Builder::new().serve_connection(stream, service.clone()));
            }
        });
        Self {
            address,
            calls,
            task,
        }
    }

    /// The path and the `Authorization` of each request so far.
    pub(crate) fn calls(&self) -> Vec<String> {
        self.calls.lock().unwrap().clone()
    }
}

impl Drop for Stub {
    fn drop(&mut self) {
        self.task.abort();
    }
}
