//! The Spark Connect gateway: a gRPC proxy from clients to the drivers of their contexts.
//!
//! ```text
//! client ── HTTP/2 ──► gateway ══ tunnel ══► driver ── loopback ──► Spark's service in the JVM
//! ```
//!
//! It keeps nothing beyond a client's connection, so the client can reattach at any server. Messages
//! pass in pieces, as HTTP/2's flow control admits them; none is held whole.
//!
//! A call for a context that starts or restarts is held for `request-timeout`, and then gets
//! `UNAVAILABLE`, which clients retry for about ten minutes. A revoked or expired login closes its
//! connection within 5 s. So does the idle timeout, if a connection answers no ping or has no
//! admitted call. `X-Forwarded-For` is ignored on this port.
//!
//! A call that names no context goes to its caller's personal one. A call of a session that began in
//! another driver is refused, since Spark would go on in an empty session.
//!
//! The audit log has every refusal, the first call of a connection to a context, and each
//! `ExecutePlan`, `AddArtifacts`, `Interrupt`, `CloneSession` and `ReleaseSession`.

mod binding;
mod call;
mod client;
mod counters;
mod grpc;
mod session;
mod streams;

pub(crate) use counters::Counters;

use super::App;
use super::http::access::Connection;
use super::http::connections::{Connections, Slot};
use super::http::server::{HANDSHAKE_TIMEOUT, Peer};
use client::Client;
use doyen_service::limits::Pool;
use doyen_support::net::tls::https::Https;
use doyen_support::net::tunnel::ServerTls;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// Connections that have passed the login.
const CLIENTS_MAX: usize = 1_024;
/// All connections. Those that have not passed the login are displaced by newer ones.
const CONNECTIONS_MAX: usize = CLIENTS_MAX + 128;
/// Calls at once on one connection; the client queues further ones.
const STREAMS_MAX: u32 = 64;
/// How much of one call's messages may be on its way, in each direction.
const WINDOW_BYTES: u32 = 1 << 20;
/// Limits the HTTP port's idle timeout, which may be infinite.
const IDLE_TIMEOUT_MAX: Duration = Duration::from_secs(120);

/// A port whose requests go to drivers.
pub struct Port {
    pub listener: TcpListener,
    pub address: SocketAddr,
    /// TLS towards clients.
    pub https: Option<Https>,
    /// TLS towards drivers.
    pub cluster_tls: Option<ServerTls>,
}

/// What the REST API needs to reach the sessions in drivers.
pub(crate) struct Gateway {
    pub(crate) cluster_tls: Option<ServerTls>,
}

impl Gateway {
    pub(crate) fn of(port: &Port) -> Self {
        let cluster_tls = port.cluster_tls.clone();
        Self { cluster_tls }
    }
}

/// Serves until the process exits. Nothing is drained: clients reattach at another server.
pub(super) async fn serve(app: Arc<App>, port: Port) {
    let mut slots = Connections::new(CONNECTIONS_MAX);
    let clients = Pool::new(CLIENTS_MAX);
    let port = Arc::new(port);
    loop {
        let (stream, remote, slot) = slots.accept(&port.listener).await;
        let clients = clients.clone();
        let app = Arc::clone(&app);
        let port = Arc::clone(&port);
        tokio::spawn(async move {
            let served = Box::pin(greet(
                app,
                &port,
                stream,
                remote,
                Arc::clone(&slot),
                clients,
            ));
            if let Err(error) = slot.serve(served).await {
                tracing::debug!(%error, %remote, "a Spark Connect connection ended early");
            }
        });
    }
}

async fn greet(
    app: Arc<App>,
    port: &Port,
    stream: TcpStream,
    remote: SocketAddr,
    slot: Arc<Slot>,
    clients: Pool,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let bound = port.address;
    let client = |certificate| {
        let peer = Some(Peer { remote, bound });
        let connection = Connection {
            peer,
            certificate,
            abandoned: None,
        };
        Client::new(app, connection, port.cluster_tls.clone(), slot, clients)
    };
    let Some(https) = &port.https else {
        return converse(client(None), stream).await;
    };
    let (stream, certificate) = timeout(HANDSHAKE_TIMEOUT, https.accept(stream)).await??;
    converse(client(certificate.map(|own| own.common_name)), stream).await
}

/// Serves one connection. Pings find a client that has stopped, and keep proxies from timing out.
async fn converse(client: Client, stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
    let client = Arc::new(client);
    let _closes_tunnels = client.closed.clone().drop_guard();
    let calls = service_fn(|request| {
        let client = Arc::clone(&client);
        async move { Ok::<_, Infallible>(call::answer(client, request).await) }
    });
    let connection = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(4 * WINDOW_BYTES)
        .keep_alive_interval(client.idle_timeout() / 2)
        .keep_alive_timeout(client.idle_timeout() / 2)
        .serve_connection(TokioIo::new(stream), calls);
    tokio::select! {
        biased;
        () = client.closed.cancelled() => Ok(()),
        () = client.never_admitted() => Err(io::Error::other("no call was admitted in time")),
        served = connection => served.map_err(io::Error::other),
    }
}
