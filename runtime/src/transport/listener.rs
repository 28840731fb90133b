//! Accepts connections, within limits that an unauthenticated peer cannot exceed.

use super::attempts::{Accepted, StoreConnection};
use super::connection::{Connection, run, run_heartbeats};
use super::dialler::{is_driver, is_server_link};
use super::encryption::Dialler;
use super::handshake::accept;
use super::hello::{Failure, HANDSHAKE_TIMEOUT, Lane};
use super::hub::Hub;
use super::socket::prepare;
use super::table::Direction;
use crate::platform::{CloseFirst, TcpListener, TcpStream, sleep, spawn, timeout};
use doyen_core::identity::Identity;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

/// Connections from servers, including heartbeat lanes: four times what 16 servers need.
const SERVERS_MAX: usize = 128;
/// Connections from drivers: for each context one for heartbeats, one for records, and some for
/// objects.
pub(crate) const DRIVERS_MAX: usize = 65_536;
/// Unauthenticated connections.
const UNPROVED_MAX: usize = 64;
/// The longest that a member needs to authenticate. It counts pauses instead of time, since a
/// server that is busy with handshakes would otherwise end each one before its last step.
const PROVES_WITHIN_PAUSES: u64 = 20;
const PLACE_PAUSE: Duration = Duration::from_millis(10);
const ACCEPT_ERROR_PAUSE: Duration = Duration::from_millis(50);

/// Permits for connections. Drivers, however many, take none from servers.
struct Permits {
    servers: Arc<Semaphore>,
    drivers: Arc<Semaphore>,
}

impl Permits {
    /// A permit for this peer, if one is free.
    fn take(&self, peer: &Identity) -> Option<OwnedSemaphorePermit> {
        let of_its_kind = if is_driver(peer) {
            &self.drivers
        } else {
            &self.servers
        };
        of_its_kind.clone().try_acquire_owned().ok()
    }
}

/// Unauthenticated connections, oldest first, with their start. Cancelling a token ends its
/// connection.
#[derive(Default)]
struct Strangers {
    open: VecDeque<(CancellationToken, u64)>,
    /// How often the listener has waited for a free slot.
    pauses: u64,
}

impl Strangers {
    /// Waits for a free slot. A member authenticates within milliseconds, so a peer that stays
    /// silent for longer is evicted. Members that dial at the same time wait for each other.
    async fn place(&mut self, hub: &Hub) {
        loop {
            self.open.retain(|(token, _)| !token.is_cancelled());
            let Some((oldest, since)) = self
                .open
                .front()
                .filter(|_| self.open.len() >= UNPROVED_MAX)
            else {
                return;
            };
            if self.pauses - since >= PROVES_WITHIN_PAUSES {
                oldest.cancel();
                hub.quiet.warn(&format!(
                    "closed a connection to the cluster port: {UNPROVED_MAX} connections are still unauthenticated"
                ));
            } else {
                sleep(PLACE_PAUSE).await;
                self.pauses += 1;
            }
        }
    }

    fn admit(&mut self, hub: &Hub) -> CancellationToken {
        let newest = hub.root.child_token();
        self.open.push_back((newest.clone(), self.pauses));
        newest
    }
}

/// Accepts until the transport ends.
pub(crate) async fn listen(hub: Arc<Hub>, listener: TcpListener) {
    let _close_first = CloseFirst::listener(&listener);
    let permits = Arc::new(Permits {
        servers: Arc::new(Semaphore::new(SERVERS_MAX)),
        drivers: Arc::new(Semaphore::new(DRIVERS_MAX)),
    });
    let mut strangers = Strangers::default();
    loop {
        let next = async {
            strangers.place(&hub).await;
            listener.accept().await
        };
        let accepted = tokio::select! {
            biased;
            () = hub.closing.cancelled() => return,
            accepted = next => accepted,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // Out of descriptors, most likely; trying again at once would spin.
                hub.quiet
                    .warn(&format!("cannot accept on the cluster port: {error}"));
                sleep(ACCEPT_ERROR_PAUSE).await;
                continue;
            }
        };
        let stranger = strangers.admit(&hub);
        spawn(serve(hub.clone(), stream, from, permits.clone(), stranger));
    }
}

async fn serve(
    hub: Arc<Hub>,
    stream: TcpStream,
    from: SocketAddr,
    permits: Arc<Permits>,
    stranger: CancellationToken,
) {
    let _over = stranger.clone().drop_guard();
    let me = hub.me();
    let shake = async {
        prepare(&stream)?;
        // The handshake consumes the stream before it shows who has dialled.
        let close_first = CloseFirst::link(&stream);
        let (halves, dialler) = me.tls.accepted(stream).await?;
        let mut connection = accept(halves, &me).await?;
        if dialler == Dialler::Attempt && connection.attempt.is_none() {
            let reason = "it has neither a certificate nor a driver's credential";
            return Err(Failure::Rejected(reason.to_owned()));
        }
        if is_server_link(&connection.peer, connection.lane) {
            connection.close_first = Some(close_first);
        }
        Ok(connection)
    };
    let shaken = tokio::select! {
        biased;
        () = stranger.cancelled() => return,
        shaken = timeout(HANDSHAKE_TIMEOUT, shake) => shaken,
    };
    match shaken.unwrap_or(Err(Failure::TooLate)) {
        Ok(connection) => {
            // A link without proof keeps its slot, which limits the number of such links.
            let until = if connection.proved {
                stranger.cancel();
                hub.root.clone()
            } else {
                stranger
            };
            let Some(permit) = permits.take(&connection.peer) else {
                hub.quiet.warn(&format!(
                    "refused a connection of {}: at most {SERVERS_MAX} of servers and {DRIVERS_MAX} \
                     of drivers",
                    connection.peer
                ));
                return;
            };
            serve_established(&hub, connection, permit, &until).await;
        }
        // A starting process may dial before its first read, and drops a dial when it learns more.
        Err(failure) if failure.is_too_early() || failure.is_a_break() => {
            tracing::debug!(%from, "{failure}");
        }
        Err(failure) => hub.quiet.warn_of(
            &failure.to_string(),
            &format!("closed a connection from {from} to the cluster port: {failure}"),
        ),
    }
}

async fn serve_established(
    hub: &Hub,
    connection: Connection,
    permit: OwnedSemaphorePermit,
    until: &CancellationToken,
) {
    match connection.lane {
        Lane::Store => {
            let cluster = hub.me().credentials.as_ref().map(|own| own.cluster.clone());
            if let (Some(port), Some(cluster), Some(attempt)) =
                (&hub.port, cluster, connection.attempt)
            {
                let connection = StoreConnection {
                    reader: connection.reader,
                    writer: connection.writer,
                };
                let accepted = Accepted {
                    cluster,
                    attempt,
                    connection,
                    permit,
                };
                // Without a relay the connection is closed, and the driver tries another server.
                let _ = port.accepted.send(accepted).await;
            }
        }
        Lane::Beat => run_heartbeats(hub, connection, until).await,
        Lane::Main => {
            let peer = connection.peer.clone();
            let proved = connection.proved;
            let edition = connection.edition;
            let held = hub
                .enter(&peer, Direction::Accepted, proved, edition, until)
                .await;
            if let Some(held) = held {
                run(hub, connection, held).await;
            }
        }
    }
}
