//! One client's connection, and its links to drivers.
//!
//! Clients share no link. So one that does not read holds up nobody else, a driver knows whether it
//! has clients, and a link never outlives the driver that it was opened to.

use super::grpc::{Code, Status};
use super::{IDLE_TIMEOUT_MAX, STREAMS_MAX, WINDOW_BYTES};
use crate::App;
use crate::http::access::Connection;
use crate::http::connections::{self, BusyGuard};
use axum::body::Body;
use axum::http::HeaderMap;
use doyen_auth::Identity;
use doyen_auth::caller::Caller;
use doyen_core::identity::Incarnation;
use doyen_service::connect::OpenTunnel;
use doyen_service::contexts::personal;
use doyen_service::limits::{Pool, Share};
use doyen_service::{self as service, Error, Overload};
use doyen_support::lock::lock;
use doyen_support::net::tunnel::{Offer, ServerTls};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;

/// Pairs of context and login that one connection keeps links for. An evicted link finishes its calls.
const LINKS_MAX: usize = 16;
/// Sessions that a link knows to be its driver's. For another one, a call reads the store.
const SESSIONS_MAX: usize = 16;
/// Pings find a driver whose host is gone. The timeout allows for a long garbage collection.
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(30);
const FRAME_BYTES_MAX: u32 = 256 * 1024;

pub(super) struct Client {
    pub(super) app: Arc<App>,
    pub(super) connection: Connection,
    /// Cancelling it closes the connection and its links. Clients take that for `UNAVAILABLE`.
    pub(super) closed: CancellationToken,
    port_slot: Arc<connections::Slot>,
    clients: Pool,
    /// Its share of the limit on clients, charged to the user of its first call.
    admission: OnceLock<(Share, BusyGuard)>,
    cluster_tls: Option<ServerTls>,
    links: Mutex<VecDeque<Slot>>,
}

/// An HTTP/2 connection to Spark's service in one driver.
#[derive(Clone)]
pub(super) struct Link {
    pub(super) sender: SendRequest<Body>,
    pub(super) offer: Offer,
    driver: Incarnation,
    sessions: Arc<Mutex<VecDeque<String>>>,
}

/// Where a call goes.
#[derive(Clone, Copy)]
pub(super) struct Destination<'a> {
    /// `None` for the caller's personal context.
    pub(super) context: Option<&'a str>,
    pub(super) session: Option<&'a str>,
}

/// Why a call gets no link.
pub(super) enum NoLink {
    SessionEnded,
    Failed(Error),
}

impl From<Error> for NoLink {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

struct Slot {
    context: Option<String>,
    identity: Option<Arc<Identity>>,
    link: Arc<OnceCell<Link>>,
}

impl Client {
    pub(super) fn new(
        app: Arc<App>,
        connection: Connection,
        cluster_tls: Option<ServerTls>,
        port_slot: Arc<connections::Slot>,
        clients: Pool,
    ) -> Self {
        app.connect.connections.fetch_add(1, Relaxed);
        Self {
            app,
            connection,
            closed: CancellationToken::new(),
            port_slot,
            clients,
            admission: OnceLock::new(),
            cluster_tls,
            links: Mutex::default(),
        }
    }

    pub(super) fn admit(&self, caller: &Caller) -> Result<(), Error> {
        if self.admission.get().is_none() {
            let place = self
                .clients
                .try_take(caller.name(), 1)
                .ok_or(Overload::Requests.retry_after(1))?;
            self.admission
                .get_or_init(|| (place, self.port_slot.busy()));
        }
        Ok(())
    }

    pub(super) fn idle_timeout(&self) -> Duration {
        self.app.settings.idle_timeout.min(IDLE_TIMEOUT_MAX)
    }

    /// Returns if no call has passed the login within the idle timeout.
    pub(super) async fn never_admitted(&self) {
        tokio::time::sleep(self.idle_timeout()).await;
        if self.admission.get().is_some() {
            std::future::pending::<()>().await;
        }
    }

    /// Waits for a part of a request.
    pub(super) async fn unless_stalled<T>(
        &self,
        part: impl Future<Output = T>,
    ) -> Result<T, Status> {
        let limit = self.idle_timeout();
        tokio::time::timeout(limit, part).await.map_err(|_| {
            let seconds = limit.as_secs();
            Code::DeadlineExceeded.because(format!("the request has stalled for {seconds} s"))
        })
    }

    /// The caller's link to the driver of this session, and whether this call opened it.
    pub(super) async fn link(
        &self,
        caller: &Caller,
        to: Destination<'_>,
        headers: &HeaderMap,
    ) -> Result<(Link, bool), NoLink> {
        let cell = self.slot(caller, to.context);
        let mut is_new = false;
        let open = || {
            is_new = true;
            Box::pin(self.open(caller, to, headers))
        };
        let link = cell.get_or_try_init(open).await?.clone();
        if let Some(session) = to.session {
            Box::pin(self.bind(caller, to.context, session, &link)).await?;
        }
        Ok((link, is_new))
    }

    async fn bind(
        &self,
        caller: &Caller,
        context: Option<&str>,
        session: &str,
        link: &Link,
    ) -> Result<(), NoLink> {
        if lock(&link.sessions).iter().any(|known| known == session) {
            return Ok(());
        }
        let context = context.map_or_else(|| personal::name(caller), str::to_owned);
        let of = &self.app.service;
        if !service::connect_sessions::bind(of, caller, &context, session, link.driver).await? {
            return Err(NoLink::SessionEnded);
        }
        let mut sessions = lock(&link.sessions);
        sessions.truncate(SESSIONS_MAX - 1);
        sessions.push_front(session.to_owned());
        Ok(())
    }

    fn slot(&self, caller: &Caller, context: Option<&str>) -> Arc<OnceCell<Link>> {
        let mut slots = lock(&self.links);
        slots.retain(|slot| match slot.link.get() {
            Some(link) => !link.sender.is_closed(),
            None => Arc::strong_count(&slot.link) > 1,
        });
        let is_same =
            |slot: &&Slot| slot.context.as_deref() == context && slot.identity == caller.identity;
        if let Some(slot) = slots.iter().find(is_same) {
            return Arc::clone(&slot.link);
        }
        if slots.len() == LINKS_MAX {
            slots.pop_front();
        }
        let link = Arc::default();
        slots.push_back(Slot {
            context: context.map(str::to_owned),
            identity: caller.identity.clone(),
            link: Arc::clone(&link),
        });
        link
    }

    async fn open(
        &self,
        caller: &Caller,
        to: Destination<'_>,
        headers: &HeaderMap,
    ) -> Result<Link, NoLink> {
        let OpenTunnel {
            tunnel,
            offer,
            driver,
            watch,
        } = self.dial(caller, to).await?;
        let handshake = Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .initial_stream_window_size(WINDOW_BYTES)
            // Results that the client does not read must not block its other calls.
            .initial_connection_window_size(STREAMS_MAX * WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES_MAX)
            .keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT)
            .keep_alive_while_idle(true)
            .handshake(TokioIo::new(tunnel));
        let (sender, serving) = handshake.await.map_err(|error| {
            Error::unavailable(format!("the context's driver is gone: {error}"))
        })?;
        let app = Arc::clone(&self.app);
        let closed = self.closed.clone();
        let caller = caller.clone();
        let headers = headers.clone();
        let connection = self.connection.clone();
        tokio::spawn(async move {
            let revoked = async {
                match &watch {
                    Some(watch) => watch.revoked(&app.service).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = closed.cancelled() => {}
                _ = serving => {}
                _ = revoked => closed.cancel(),
                () = app.extras.access.logged_out(&caller, &headers, &connection) => closed.cancel(),
            }
        });
        Ok(Link {
            sender,
            offer,
            driver,
            sessions: Arc::default(),
        })
    }

    async fn dial(&self, caller: &Caller, to: Destination<'_>) -> Result<OpenTunnel, NoLink> {
        let of = &self.app.service;
        let tls = self.cluster_tls.as_ref();
        if let Some(context) = to.context {
            return Ok(service::connect::open(of, caller, context, tls).await?);
        }
        if !service::connect::start_personal(of, caller, to.session).await? {
            return Err(NoLink::SessionEnded);
        }
        match service::connect::open(of, caller, &personal::name(caller), tls).await {
            // It has just ended. The client's next try makes another, or learns of its session's end.
            Err(Error::NotFound(missing)) => Err(Error::unavailable(missing.message).into()),
            opened => Ok(opened?),
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.app.connect.connections.fetch_sub(1, Relaxed);
    }
}
