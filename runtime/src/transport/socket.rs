//! Opens, binds and configures sockets.

use super::BindError;
use crate::dial::{DialError, LOOKUP_TIMEOUT, Step};
use crate::own_name::listen_addresses;
use crate::platform::{
    TcpListener, TcpStream, Tuning, is_outdated, listen, lookup_host, timeout, tune,
};
use doyen_core::identity::Address;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// The timeout of one dial.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const TUNING: Tuning = Tuning {
    // A partition stalls a connection for at most this long, since a new dial does not inherit
    // TCP's backoff.
    user_timeout: Duration::from_secs(5),
    keepalive_idle: Duration::from_secs(5),
    keepalive_interval: Duration::from_secs(2),
    keepalive_probes: 3,
};
const BACKLOG: u32 = 1_024;
/// After these errors at a peer's last address, no other address is tried.
const ENDS: [io::ErrorKind; 2] = [io::ErrorKind::ConnectionRefused, io::ErrorKind::TimedOut];

/// Sets `TCP_NODELAY`, and the timeouts that end a connection to a dead machine.
pub(crate) fn prepare(stream: &TcpStream) -> io::Result<()> {
    tune(stream, &TUNING)
}

/// Dials an address. `hint` is where it was last reached, and is tried first, without a look-up.
///
/// # Errors
///
/// `ConnectionRefused` only if every address of the name refused. `TimedOut` if one did not respond
/// within a second, and no other succeeded.
pub(crate) async fn connect(address: &Address, hint: Option<SocketAddr>) -> io::Result<TcpStream> {
    let stream = connect_any(address, hint).await?;
    prepare(&stream)?;
    Ok(stream)
}

/// Awaits `work` with a timeout.
async fn within<T>(limit: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let done = timeout(limit, work).await;
    done.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

async fn connect_any(address: &Address, hint: Option<SocketAddr>) -> io::Result<TcpStream> {
    let failed = |error| io::Error::from(DialError::new(Step::Connect, address, error));
    if let Some(hint) = hint {
        // The name may point to another machine by now, but a refusal at the address where the peer
        // was last reached is the proof of its death (S4).
        match connect_one(hint).await {
            Err(error) if !ENDS.contains(&error.kind()) => {}
            done => return done.map_err(failed),
        }
    }
    let mut worst: Option<io::Error> = None;
    let names = lookup_host((address.host(), address.port()));
    let found = within(LOOKUP_TIMEOUT, names).await;
    for target in found.map_err(|error| DialError::new(Step::LookUp, address.host(), error))? {
        match connect_one(target).await {
            Ok(stream) => return Ok(stream),
            // The peer may have moved since, so a refusal there proves nothing.
            Err(error) if hint != Some(target) && is_outdated(address.host(), target) => {
                worst = Some(io::Error::other(format!(
                    "{error}, at its last known address"
                )));
            }
            Err(error) => {
                let keep = worst
                    .as_ref()
                    .is_some_and(|w| w.kind() != io::ErrorKind::ConnectionRefused);
                if !keep {
                    worst = Some(error);
                }
            }
        }
    }
    Err(worst.map_or_else(|| io::Error::other("the name has no address"), failed))
}

async fn connect_one(target: SocketAddr) -> io::Result<TcpStream> {
    let stream = within(CONNECT_TIMEOUT, TcpStream::connect(target)).await?;
    // A dial whose source and target port are the same connects to itself: nothing listens there.
    if stream.local_addr()? == stream.peer_addr()? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    Ok(stream)
}

fn warn_of_loopback(address: &Address, target: SocketAddr) {
    let is_name = address.host() != "localhost" && address.host().parse::<IpAddr>().is_err();
    if is_name && target.ip().is_unspecified() {
        tracing::warn!(
            "{address} is on loopback in this machine's /etc/hosts, so the cluster's port is open on \
             all addresses: to keep it local, set akka.remote.netty.tcp.hostname = 127.0.0.1"
        );
    } else if is_name && target.ip().is_loopback() {
        tracing::warn!(
            "{address} is {} on this machine, so no other host reaches this server: give that \
             name this host's network address in /etc/hosts or DNS",
            target.ip()
        );
    }
}

/// Listens on this address, or on all if `/etc/hosts` hides it.
pub(crate) async fn bind(address: &Address) -> Result<TcpListener, BindError> {
    let error = |source: io::Error| BindError::new(address, source);
    let mut last = io::Error::other("the host name has no address");
    let found = lookup_host((address.host(), address.port())).await;
    for target in listen_addresses(address.host(), found.map_err(error)?) {
        match listen(target, BACKLOG) {
            Ok(listener) => {
                warn_of_loopback(address, target);
                return Ok(listener);
            }
            Err(source) => last = source,
        }
    }
    Err(error(last))
}
