//! The accept loop: it limits the number of connections and their idle time, and drains them at
//! shutdown.

use super::admission::HoldsPlace;
use super::connections::{Connections, Slot};
use super::held;
use super::stall::WriteTimeout;
use axum::Router;
use axum::body::Body;
use axum::http::header::{CONNECTION, HeaderValue};
use doyen_support::net::tls::https::{ClientCertificate, Https};
use futures_util::TryFutureExt;
use hyper::Request;
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tower::ServiceExt;

/// The maximum size of a request's head, which is held before any login. The crate `http` allows no
/// longer URL.
const HEAD_BYTES_MAX: usize = 64 * 1024;
/// The time that a client has for its TLS handshake.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const NOT_TLS: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n\
    content-length: 34\r\n\r\nThis port uses TLS: use https://.\n";

/// The two ends of a request's connection; an extension of every request.
#[derive(Clone, Copy, Debug)]
pub struct Peer {
    /// The client's address.
    pub remote: SocketAddr,
    /// Where the server listens.
    pub bound: SocketAddr,
}

/// The limits of the accept loop.
#[derive(Clone, Copy, Debug)]
pub struct ServeLimits {
    /// Connections at once; a further one displaces an idle one, or waits.
    pub connections_max: usize,
    /// The timeout for an idle connection, for a request's head, and for a client that stops
    /// reading a response (`akka.http.server.idle-timeout`).
    pub idle_timeout: Duration,
    /// How long open requests may continue after shutdown.
    pub drain: Duration,
}

impl Default for ServeLimits {
    fn default() -> Self {
        Self {
            connections_max: 1024,
            idle_timeout: Duration::from_secs(60),
            drain: Duration::from_secs(10),
        }
    }
}

/// Serves until `shutdown`, then finishes open requests, within the default limits.
///
/// # Errors
/// The listener has no address.
pub async fn serve(
    listener: TcpListener,
    router: Router,
    shutdown: impl Future<Output = ()> + Send,
) -> std::io::Result<()> {
    serve_with(listener, router, ServeLimits::default(), shutdown).await
}

/// Serves until `shutdown`, then finishes open requests, within these limits.
///
/// # Errors
/// The listener has no address.
pub async fn serve_with(
    listener: TcpListener,
    router: Router,
    limits: ServeLimits,
    shutdown: impl Future<Output = ()> + Send,
) -> std::io::Result<()> {
    serve_on(listener, None, router, limits, shutdown).await
}

/// The same, with TLS if `https` is given.
pub async fn serve_on(
    listener: TcpListener,
    https: Option<Https>,
    router: Router,
    limits: ServeLimits,
    shutdown: impl Future<Output = ()> + Send,
) -> std::io::Result<()> {
    let bound = listener.local_addr()?;
    let mut slots = Connections::new(limits.connections_max);
    let (closing, closed) = watch::channel(false);
    let mut connections = JoinSet::new();
    let mut shutdown = std::pin::pin!(shutdown);
    loop {
        let (stream, remote, slot) = tokio::select! {
            biased;
            () = &mut shutdown => break,
            accepted = slots.accept(&listener) => accepted,
        };
        while connections.try_join_next().is_some() {}
        // Responses are small, and must not wait for acknowledgements.
        let _ = stream.set_nodelay(true);
        let peer = Peer { remote, bound };
        let connection = Connection {
            router: router.clone(),
            peer,
            idle: limits.idle_timeout,
            closed: closed.clone(),
            slot: Arc::clone(&slot),
        };
        let https = https.clone();
        connections.spawn(async move {
            let served = match https {
                None => slot.serve(Box::pin(connection.serve(stream, None))).await,
                Some(https) => {
                    slot.serve(Box::pin(connection.serve_tls(&https, stream)))
                        .await
                }
            };
            if let Err(error) = served {
                tracing::debug!(%error, %remote, "a connection ended early");
            }
        });
    }
    drop(listener);
    let drained = async {
        closing.send_replace(true);
        while connections.join_next().await.is_some() {}
    };
    if tokio::time::timeout(limits.drain, drained).await.is_err() {
        tracing::warn!("open requests were aborted: they did not finish within the drain timeout");
        connections.shutdown().await;
    }
    Ok(())
}

/// What an accepted connection is served with.
struct Connection {
    router: Router,
    peer: Peer,
    idle: Duration,
    closed: watch::Receiver<bool>,
    slot: Arc<Slot>,
}

impl Connection {
    async fn serve_tls(self, https: &Https, mut stream: TcpStream) -> std::io::Result<()> {
        let handshake = async {
            let mut first = [0];
            if stream.peek(&mut first).await? == 1 && first[0].is_ascii_uppercase() {
                stream.write_all(NOT_TLS).await?;
                stream.shutdown().await?;
                // Closing with an unread request would reset the connection and lose the response.
                let mut rest = stream.take(HEAD_BYTES_MAX as u64);
                tokio::io::copy(&mut rest, &mut tokio::io::sink()).await?;
                return Err(std::io::Error::other("plain HTTP on a TLS port"));
            }
            https.accept(stream).await
        };
        let (stream, client) = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await??;
        self.serve(stream, client).await
    }

    /// Serves until the connection ends. After `closed` it only finishes the open request.
    async fn serve(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        client: Option<ClientCertificate>,
    ) -> std::io::Result<()> {
        let Self {
            router,
            peer,
            idle,
            mut closed,
            slot,
        } = self;
        let service = hyper::service::service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(peer);
            if let Some(client) = &client {
                request.extensions_mut().insert(client.clone());
            }
            let busy = slot.busy();
            router
                .clone()
                .oneshot(request.map(Body::new))
                .map_ok(|mut response| {
                    if busy.must_give_way() {
                        response
                            .headers_mut()
                            .insert(CONNECTION, HeaderValue::from_static("close"));
                    }
                    let is_stream = response.body().size_hint().exact().is_none();
                    match is_stream || response.extensions().get::<HoldsPlace>().is_some() {
                        true => response.map(|body| held::until_sent(body, busy)),
                        false => response,
                    }
                })
        });
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(idle)
            .max_buf_size(HEAD_BYTES_MAX)
            .serve_connection(TokioIo::new(WriteTimeout::new(stream, idle)), service);
        let mut connection = std::pin::pin!(connection);
        tokio::select! {
            biased;
            _ = closed.wait_for(|closed| *closed) => connection.as_mut().graceful_shutdown(),
            done = connection.as_mut() => return done.map_err(std::io::Error::other),
        }
        connection.await.map_err(std::io::Error::other)
    }
}
