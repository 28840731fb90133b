//! One client's connection, and its links to drivers.
//!
//! Clients share no link. So one that does not read holds up nobody else, a driver knows whether it
//! has clients, and a link never outlives the driver that it was opened to.

use super::{IDLE_TIMEOUT_MAX, STREAMS_MAX, WINDOW_BYTES};
use crate::App;
use crate::http::access::Connection;
use crate::http::connections::{self, BusyGuard};
use axum::body::Body;
use axum::http::HeaderMap;
use doyen_auth::Identity;
use doyen_auth::caller::Caller;
use doyen_service::connect::OpenTunnel;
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
}

struct Slot {
    context: String,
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

    /// The caller's link to this context, and whether this call opened it.
    pub(super) async fn link(
        &self,
        caller: &Caller,
        context: &str,
        headers: &HeaderMap,
    ) -> Result<(Link, bool), Error> {
        let cell = self.slot(caller, context);
        let mut is_new = false;
        let open = || {
            is_new = true;
            Box::pin(self.open(caller, context, headers))
        };
        let link = cell.get_or_try_init(open).await?.clone();
        Ok((link, is_new))
    }

    fn slot(&self, caller: &Caller, context: &str) -> Arc<OnceCell<Link>> {
        let mut slots = lock(&self.links);
        slots.retain(|slot| match slot.link.get() {
            Some(link) => !link.sender.is_closed(),
            None => Arc::strong_count(&slot.link) > 1,
        });
        let is_same = |slot: &&Slot| slot.context == context && slot.identity == caller.identity;
        if let Some(slot) = slots.iter().find(is_same) {
            return Arc::clone(&slot.link);
        }
        if slots.len() == LINKS_MAX {
            slots.pop_front();
        }
        let link = Arc::default();
        slots.push_back(Slot {
            context: context.to_owned(),
            identity: caller.identity.clone(),
            link: Arc::clone(&link),
        });
        link
    }

    async fn open(
        &self,
        caller: &Caller,
        context: &str,
        headers: &HeaderMap,
    ) -> Result<Link, Error> {
        let tls = self.cluster_tls.as_ref();
        let OpenTunnel {
            tunnel,
            offer,
            watch,
        } = service::connect::open(&self.app.service, caller, context, tls).await?;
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
            Error::unavailable(format!("the driver of context {context} is gone: {error}"))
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
        Ok(Link { sender, offer })
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.app.connect.connections.fetch_sub(1, Relaxed);
    }
}
