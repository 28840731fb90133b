//! Ports that many clients connect to.

use std::io;
use tokio::net::{TcpListener, ToSocketAddrs};

/// The connections that may wait to be accepted; `net.core.somaxconn` may allow fewer. The kernel
/// ignores any further one, whose client tries again after a second, by when a proxy has given up.
const BACKLOG: i32 = 4_096;

/// Listens on the first of these addresses that can be bound.
///
/// # Errors
/// That of the last address.
pub async fn listen(addresses: impl ToSocketAddrs) -> io::Result<TcpListener> {
    let listener = TcpListener::bind(addresses).await?;
    // Tokio's own backlog is 128.
    rustix::net::listen(&listener, BACKLOG)?;
    Ok(listener)
}
