//! Checks this server's ports, and the cluster ports of the other seed nodes.

use crate::admin::finding::Finding;
use doyen_config::Settings;
use doyen_core::identity::Address;
use doyen_runtime::own_name::listen_addresses;
use doyen_support::net::dial::{self, DialError};
use doyen_support::net::host;
use doyen_support::net::tls::cluster::{ClusterTlsSettings, explained};
use futures_util::future::join_all;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether a server could listen there now. The port is held only for a moment.
pub(super) async fn is_free(address: &Address) -> io::Result<bool> {
    match TcpListener::bind(resolve(address).await?.as_slice()).await {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == ErrorKind::AddrInUse => Ok(false),
        Err(error) => Err(error),
    }
}

pub(super) async fn peers(settings: &Settings, tls: Option<&ClusterTlsSettings>) -> Vec<Finding> {
    let own = &settings.cluster.address;
    let found = resolve(own).await;
    let is_local = found.is_ok_and(|found| is_loopback(&listen_addresses(own.host(), found)));
    let others = settings.cluster.seeds.iter().filter(|seed| *seed != own);
    join_all(others.map(|seed| peer(seed, own, is_local, tls))).await
}

/// `is_local` says that this server listens on loopback only.
async fn peer(
    peer: &Address,
    own: &Address,
    is_local: bool,
    tls: Option<&ClusterTlsSettings>,
) -> Finding {
    let found = match resolve(peer).await {
        Ok(found) => found,
        Err(error) => {
            let remedy = "correct spark.jobserver.ha.masters, or add the name to DNS";
            return Finding::failed("peer", error.to_string(), remedy);
        }
    };
    if is_local && !is_loopback(&found) {
        let evidence = format!("{own} is a loopback address, which {peer} cannot reach");
        let remedy = match host::is_loopback(own.host()) {
            true => {
                "use this host's name or network address instead: in \
                 akka.remote.netty.tcp.hostname, in spark.jobserver.ha.masters on every host, and \
                 in its certificate if it has one"
            }
            false => "give that name this host's network address in /etc/hosts or DNS",
        };
        return Finding::failed("peer", evidence, remedy);
    }
    let connected = dial::connect_to(peer.host(), &found, CONNECT_TIMEOUT).await;
    let why = match (connected, tls) {
        (Ok(stream), Some(tls)) => return secured(peer, stream, tls).await,
        (Ok(_), None) => return Finding::ok("peer", format!("{peer} accepts connections")),
        (Err(error), _) => error.cause().to_string(),
    };
    let remedy = "start that server; if it runs, open its cluster port in the firewall";
    Finding::warning("peer", format!("cannot connect to {peer}: {why}"), remedy)
}

/// Whether this server and its peer accept each other's certificates.
async fn secured(peer: &Address, stream: TcpStream, tls: &ClusterTlsSettings) -> Finding {
    let handshake = async {
        let encryption = tls.open().map_err(io::Error::other)?;
        let mut stream = encryption.connect(peer.host(), Box::new(stream)).await?;
        // In TLS 1.3 a refusal of our certificate follows the handshake. Otherwise the peer just closes.
        let _ = stream.shutdown().await;
        match stream.read_u8().await {
            Err(error) if error.kind() == ErrorKind::InvalidData => Err(explained(error)),
            _ => Ok(()),
        }
    };
    let Ok(result) = tokio::time::timeout(CONNECT_TIMEOUT, handshake).await else {
        let evidence = format!("{peer} does not answer the TLS handshake");
        return Finding::warning(
            "peer",
            evidence,
            "check whether that server is paused or overloaded",
        );
    };
    let Err(error) = result else {
        return Finding::ok("peer", format!("{peer} accepts connections with TLS"));
    };
    if error.kind() == ErrorKind::InvalidData {
        let remedy = "run `doyen config check` on both hosts, and give both the same \
                      doyen.cluster-tls.ca-file";
        return Finding::failed("peer", format!("TLS with {peer} fails: {error}"), remedy);
    }
    let evidence = format!("{peer} breaks off the TLS handshake: {error}");
    let remedy = "set doyen.cluster-tls on that server too";
    match tls.is_required {
        true => Finding::failed("peer", evidence, remedy),
        false => Finding::warning("peer", evidence, remedy),
    }
}

async fn resolve(address: &Address) -> Result<Vec<SocketAddr>, DialError> {
    dial::look_up(address.host(), address.port()).await
}

fn is_loopback(addresses: &[SocketAddr]) -> bool {
    addresses.iter().all(|address| address.ip().is_loopback())
}
