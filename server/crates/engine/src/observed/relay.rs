//! A driver's port for Spark Connect and Spark's UI. It relays the
//! [tunnels](doyen_support::net::tunnel) of servers to the JVM, which listens on loopback only.
//!
//! A server keeps a tunnel for Spark Connect for as long as its client is connected, so those count
//! as clients. A tunnel to the UI carries one request.

use super::pace::{Pace, Work};
use super::{Publication, Reports};
use crate::driver_launcher::DriverLauncher;
use anyhow::{Context as _, ensure};
use doyen_core::identity::{Address, Incarnation};
use doyen_core::input::EffectReport;
use doyen_core::records::cluster::{ClusterRecord, Secret};
use doyen_core::records::layout::cluster_key;
use doyen_runtime::own_name;
use doyen_runtime::transport::Encryption;
use doyen_stores::logs::endpoint::{EndpointRecord, endpoint_key};
use doyen_support::net::dial;
use doyen_support::net::host::is_loopback;
use doyen_support::net::port;
use doyen_support::net::tunnel::{
    self, HANDSHAKE_TIMEOUT, NoUi, Offer, Purpose, Tunnel, TunnelKey,
};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::copy_bidirectional_with_sizes;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Peers that have not proved the key yet; more wait in the kernel's queue.
const HANDSHAKES_MAX: usize = 64;
/// Each takes two file descriptors.
const TUNNELS_MAX: usize = 256;
const UI_REQUESTS_MAX: usize = 128;
const UI_REQUEST_TIMEOUT: Duration = Duration::from_secs(600);
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const BUFFER_BYTES: usize = 128 * 1024;
/// The pause after a failed accept or write to the store.
const PAUSE: Duration = Duration::from_millis(500);

/// How a driver accepts servers.
pub struct Relay {
    pub driver: Incarnation,
    /// The cluster ports of servers, beginning with the one that launched this driver.
    pub servers: Vec<Address>,
    pub serves_connect: bool,
    pub ports: RangeInclusive<u16>,
    pub tls: Option<Arc<dyn Encryption>>,
    /// For a driver that cannot read the cluster's secret.
    pub attempt_secret: Option<Secret>,
}

impl Relay {
    /// Publishes the port, and serves it until the driver exits.
    pub(super) async fn run(
        &self,
        launcher: &Arc<DriverLauncher>,
        publication: &Publication,
        pace: &Pace,
        reports: Reports,
    ) {
        let listener = self.listen().await;
        let address = match &listener {
            Ok(listener) => listener.local_addr().map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        match &address {
            Ok(address) => tracing::info!(%address, "listening for Spark Connect gateways"),
            Err(error) => tracing::warn!(error, "cannot listen for Spark Connect gateways"),
        }
        let record = EndpointRecord {
            attempt: publication.attempt,
            driver: self.driver,
            address,
            has_tls: self.tls.is_some(),
            has_attempt_secret: self.attempt_secret.is_some(),
            serves_ui: launcher.view().proxies_ui(),
        };
        let key = loop {
            match publish(publication, &record, self.attempt_secret.as_ref()).await {
                Ok(key) => break Arc::new(key),
                Err(reason) => tracing::debug!(
                    reason = reason.to_string(),
                    "cannot store the Spark Connect port yet"
                ),
            }
            sleep(PAUSE).await;
        };
        if let Ok(listener) = listener {
            self.serve(listener, &key, launcher, pace, reports).await;
        }
    }

    async fn listen(&self) -> io::Result<TcpListener> {
        let ip = self.own_address().await?;
        let mut error = io::Error::from(io::ErrorKind::AddrInUse);
        for port in self.ports.clone() {
            match port::listen((ip, port)).await {
                Ok(listener) => return Ok(listener),
                Err(refusal) => error = refusal,
            }
        }
        Err(io::Error::other(format!(
            "no port of doyen.connect.driver-ports is free on {ip}: {error}"
        )))
    }

    /// The address from which this host reaches the servers: loopback if all are on loopback.
    async fn own_address(&self) -> io::Result<IpAddr> {
        let mut loopback = None;
        for server in &self.servers {
            if is_loopback(server.host()) {
                return Ok(server.host().parse().unwrap_or(Ipv4Addr::LOCALHOST.into()));
            }
            let found = dial::look_up(server.host(), server.port()).await;
            let found = found.unwrap_or_default();
            match found.iter().copied().find_map(source_towards) {
                Some(own) if own_name::is_on_loopback(server.host(), &found) => {
                    loopback = Some(own);
                }
                Some(own) => return Ok(own),
                None => {}
            }
        }
        loopback.ok_or_else(|| io::Error::other("this host has no route to any server"))
    }

    /// Whether one more client of Spark Connect is served.
    fn admit(&self, clients: usize) -> anyhow::Result<()> {
        let off = "its driver was started without doyen.connect.port; create the context again";
        ensure!(self.serves_connect, off);
        ensure!(
            clients < TUNNELS_MAX,
            "it has {TUNNELS_MAX} connections already"
        );
        Ok(())
    }

    async fn serve(
        &self,
        listener: TcpListener,
        key: &Arc<TunnelKey>,
        launcher: &Arc<DriverLauncher>,
        pace: &Pace,
        reports: Reports,
    ) {
        let mut handshakes = JoinSet::new();
        let mut tunnels = JoinSet::new();
        let mut requests = JoinSet::new();
        let mut work: Option<Work<'_>> = None;
        loop {
            tokio::select! {
                biased;
                Some(_) = tunnels.join_next() => {}
                Some(_) = requests.join_next() => {}
                Some(shaken) = handshakes.join_next() => match shaken {
                    Ok(Some((tunnel, Purpose::Connect))) => {
                        let admitted = self.admit(tunnels.len()).map(|()| Arc::clone(launcher));
                        tunnels.spawn(relay(tunnel, admitted));
                    }
                    Ok(Some((tunnel, Purpose::Stop))) => {
                        pace.note_activity();
                        if requests.len() < 2 * UI_REQUESTS_MAX {
                            requests.spawn(stop(tunnel, Arc::clone(launcher)));
                        }
                    }
                    Ok(Some((tunnel, Purpose::Ui))) => {
                        let port = match requests.len() < UI_REQUESTS_MAX {
                            true => launcher.view().ui_port(),
                            false => Err(NoUi::Busy),
                        };
                        requests.spawn(relay_ui(tunnel, port));
                    }
                    Ok(None) | Err(_) => {}
                },
                accepted = listener.accept(), if handshakes.len() < HANDSHAKES_MAX => {
                    match accepted {
                        Ok((stream, peer)) => {
                            let key = Arc::clone(key);
                            let tls = self.tls.clone();
                            handshakes.spawn(handshake(stream, peer, key, tls));
                        }
                        Err(_) => sleep(PAUSE).await,
                    }
                }
            }
            let has_clients = !tunnels.is_empty();
            if has_clients != work.is_some() {
                work = has_clients.then(|| pace.begin_work());
                let _ = reports
                    .send(EffectReport::ClientsChanged { has_clients })
                    .await;
            }
        }
    }
}

/// Connecting a UDP socket only asks the routing table; nothing is sent.
fn source_towards(server: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(server).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Stores the record, unless a later attempt has stored its own. Returns this driver's key.
async fn publish(
    publication: &Publication,
    record: &EndpointRecord,
    attempt_secret: Option<&Secret>,
) -> anyhow::Result<TunnelKey> {
    let Publication {
        stores, context, ..
    } = publication;
    let tunnel_key = match attempt_secret {
        Some(secret) => TunnelKey::of_attempt(secret, context, record.driver),
        None => {
            let cluster = stores.read::<ClusterRecord>(&cluster_key()).await?;
            let secret = cluster.context("the store has no cluster")?.value.secret;
            TunnelKey::derive(&secret, context, record.driver)
        }
    };
    let key = endpoint_key(&stores.layout, context);
    let stored = stores.read::<EndpointRecord>(&key).await?;
    if stored
        .as_ref()
        .is_none_or(|stored| stored.value.attempt <= record.attempt)
    {
        let version = stored.map(|stored| stored.version);
        stores.write(&key, version, Some(record)).await?;
    }
    Ok(tunnel_key)
}

async fn handshake(
    stream: TcpStream,
    peer: SocketAddr,
    key: Arc<TunnelKey>,
    tls: Option<Arc<dyn Encryption>>,
) -> Option<(Tunnel, Purpose)> {
    let accepted = timeout(
        HANDSHAKE_TIMEOUT,
        tunnel::accept(stream, &key, tls.as_ref()),
    );
    let accepted = accepted.await.unwrap_or_else(|late| Err(late.into()));
    accepted
        .inspect_err(|error| tracing::debug!(%error, %peer, "refused a Spark Connect peer"))
        .ok()
}

async fn relay(
    mut tunnel: Tunnel,
    launcher: anyhow::Result<Arc<DriverLauncher>>,
) -> io::Result<()> {
    let started = match launcher {
        // If the JVM is gone, the server tries again and finds out why.
        Ok(launcher) => launcher
            .start_connect()
            .await
            .ok_or(io::ErrorKind::NotConnected)?,
        Err(why) => Err(why.to_string()),
    };
    let service = match started {
        Ok(service) => service,
        Err(why) => return tunnel::send(&mut tunnel, &Err::<Offer, _>(why)).await,
    };
    let jvm = TcpStream::connect((Ipv4Addr::LOCALHOST, service.port)).await?;
    tunnel::send(&mut tunnel, &Ok::<_, String>(service.offer)).await?;
    join(tunnel, jvm).await
}

async fn stop(mut tunnel: Tunnel, launcher: Arc<DriverLauncher>) -> io::Result<()> {
    let exchange = async {
        tunnel::send(&mut tunnel, &()).await?;
        let request = tunnel::receive(&mut tunnel).await?;
        let is_found = launcher.stop_in_connect(&request).await;
        tunnel::send(&mut tunnel, &is_found.unwrap_or(false)).await
    };
    timeout(STOP_TIMEOUT, exchange).await?
}

async fn relay_ui(mut tunnel: Tunnel, port: Result<u16, NoUi>) -> io::Result<()> {
    let jvm = async { connect_to_ui(port?).await }.await;
    tunnel::send(&mut tunnel, &jvm.as_ref().map(drop)).await?;
    let jvm = jvm.map_err(io::Error::other)?;
    timeout(UI_REQUEST_TIMEOUT, join(tunnel, jvm)).await?
}

/// Spark listens with a backlog of 1, and the kernel repeats a dropped SYN only after seconds.
async fn connect_to_ui(port: u16) -> Result<TcpStream, NoUi> {
    const INTERVAL: Duration = Duration::from_millis(50);
    const TRIES: usize = 400;
    for _ in 0..TRIES {
        if let Ok(outcome) =
            timeout(INTERVAL, TcpStream::connect((Ipv4Addr::LOCALHOST, port))).await
        {
            return outcome.map_err(|_| NoUi::NoSpark);
        }
    }
    Err(NoUi::Busy)
}

/// Relays until both sides have closed, so that neither loses the other's last bytes.
async fn join(mut tunnel: Tunnel, mut jvm: TcpStream) -> io::Result<()> {
    jvm.set_nodelay(true)?;
    let copied = copy_bidirectional_with_sizes(&mut tunnel, &mut jvm, BUFFER_BYTES, BUFFER_BYTES);
    copied.await.map(drop)
}
