//! The production platform: tokio and the kernel.

mod alarm;
mod close_order;
pub(super) mod resolver;

use super::Tuning;
use rustix::net::sockopt;
use rustix::time::{ClockId, clock_gettime};
use std::io;
use std::net::SocketAddr;
use tokio::net::TcpSocket;

pub(crate) use alarm::Alarm;
pub(crate) use close_order::CloseFirst;
pub(crate) use tokio::net::{TcpListener, TcpStream};
pub(crate) use tokio::spawn;
pub(crate) use tokio::sync::watch;
pub(crate) use tokio::task::coop::consume_budget;
pub(crate) use tokio::task::yield_now;
pub(crate) use tokio::task::{Id, JoinHandle, JoinSet};
pub(crate) use tokio::time::{sleep, timeout};

/// Nanoseconds of `CLOCK_BOOTTIME`, which includes suspends.
pub(crate) fn boot_nanos() -> u64 {
    let now = clock_gettime(ClockId::Boottime);
    let seconds = u64::try_from(now.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(now.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(1_000_000_000).saturating_add(nanos)
}

/// The addresses of a name; its last ones while the name servers are slow or down.
pub(crate) async fn lookup_host((host, port): (&str, u16)) -> io::Result<Vec<SocketAddr>> {
    resolver::SITE_NAMES.look_up(host, port).await
}

/// Whether no recent look-up has confirmed this result of [`lookup_host`].
pub(crate) fn is_outdated(host: &str, address: SocketAddr) -> bool {
    resolver::SITE_NAMES.is_outdated(host, address.ip())
}

/// Sets `TCP_NODELAY`, and the timeouts that end a connection to a dead machine.
pub(crate) fn tune(stream: &TcpStream, tuning: &Tuning) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, tuning.keepalive_idle)?;
    sockopt::set_tcp_keepintvl(stream, tuning.keepalive_interval)?;
    sockopt::set_tcp_keepcnt(stream, tuning.keepalive_probes)?;
    let user_timeout = u32::try_from(tuning.user_timeout.as_millis()).unwrap_or(u32::MAX);
    sockopt::set_tcp_user_timeout(stream, user_timeout)?;
    Ok(())
}

/// Listens on exactly this address.
pub(crate) fn listen(target: SocketAddr, backlog: u32) -> io::Result<TcpListener> {
    let socket = match target {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // A server that was killed leaves connections in TIME_WAIT; its successor must not wait.
    socket.set_reuseaddr(true)?;
    socket.bind(target)?;
    socket.listen(backlog)
}

/// Runs work on a dedicated thread with its own event loop.
pub(crate) struct DedicatedThread {
    thread: Option<std::thread::JoinHandle<()>>,
}

impl DedicatedThread {
    /// Starts the thread.
    ///
    /// # Errors
    ///
    /// The thread or its event loop cannot be created.
    pub(crate) fn start(
        name: &str,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let thread = std::thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || {
                runtime.block_on(work);
                // Does not wait for blocking tasks, which may hang.
                runtime.shutdown_background();
            })?;
        Ok(Self {
            thread: Some(thread),
        })
    }
}

impl Drop for DedicatedThread {
    /// Joins the thread. The owner must have signalled it to stop.
    fn drop(&mut self) {
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Waits for the peer's first bytes, and returns whether it has closed the connection since.
pub(crate) async fn is_abandoned(stream: &TcpStream) -> bool {
    let ready = stream.ready(tokio::io::Interest::READABLE).await;
    ready.is_ok_and(tokio::io::Ready::is_read_closed)
}
