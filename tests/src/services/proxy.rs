//! A TCP proxy that can hang, lose answers and cut: what a network does to a connection.

use anyhow::Result;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// What the proxy does with the traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// Forwards everything.
    Open,
    /// Forwards requests at 100 kB a second for each connection.
    Slow,
    /// Forwards requests and drops responses.
    LosesAnswers,
    /// Accepts connections and bytes, and forwards nothing.
    Hangs,
    /// Closes connections, and new ones at once.
    Cut,
}

/// A proxy in front of one address, on a port of loopback; it ends when dropped.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    server: watch::Sender<SocketAddr>,
    way: watch::Sender<Way>,
    sent: Arc<AtomicU64>,
    task: tokio::task::JoinHandle<()>,
}

impl Proxy {
    /// A proxy in front of the server of this address.
    ///
    /// # Errors
    /// No port is free.
    pub async fn start(server: SocketAddr) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let (way, ways) = watch::channel(Way::Open);
        let sent = Arc::new(AtomicU64::new(0));
        let count = Arc::clone(&sent);
        let (server, servers) = watch::channel(server);
        let task = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let server = *servers.borrow();
                tokio::spawn(serve(client, server, ways.clone(), Arc::clone(&count)));
            }
        });
        Ok(Self {
            address,
            server,
            way,
            sent,
            task,
        })
    }

    /// Where it listens.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Applies from now on, to existing connections too.
    pub fn set(&self, way: Way) {
        self.way.send_replace(way);
    }

    /// For new connections.
    pub fn point_to(&self, server: SocketAddr) {
        self.server.send_replace(server);
    }

    /// The bytes that were forwarded to the server so far.
    #[must_use]
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::SeqCst)
    }

    /// Injects each fault in turn, and is open again at the end.
    pub async fn disturb(&self) {
        for way in [Way::LosesAnswers, Way::Cut, Way::Hangs, Way::LosesAnswers] {
            self.set(way);
            tokio::time::sleep(Duration::from_millis(700)).await;
            // What was swallowed or held is lost with its connection.
            self.set(Way::Cut);
            tokio::time::sleep(Duration::from_millis(50)).await;
            self.set(Way::Open);
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
        self.way.send_replace(Way::Cut);
    }
}

async fn serve(
    mut client: TcpStream,
    server: SocketAddr,
    mut ways: watch::Receiver<Way>,
    sent: Arc<AtomicU64>,
) {
    let Ok(mut server) = TcpStream::connect(server).await else {
        return;
    };
    let mut up = vec![0; 64 * 1024];
    let mut down = vec![0; 64 * 1024];
    loop {
        let way = *ways.borrow_and_update();
        if way == Way::Cut {
            return;
        }
        tokio::select! {
            biased;
            changed = ways.changed() => if changed.is_err() {
                return;
            },
            read = client.read(&mut up), if way != Way::Hangs => {
                let Ok(bytes @ 1..) = read else { return };
                if server.write_all(&up[..bytes]).await.is_err() {
                    return;
                }
                sent.fetch_add(u64::try_from(bytes).unwrap_or(0), Ordering::SeqCst);
                if way == Way::Slow {
                    tokio::time::sleep(Duration::from_micros(10 * bytes as u64)).await;
                }
            }
            read = server.read(&mut down), if way != Way::Hangs => {
                let Ok(bytes @ 1..) = read else { return };
                if way != Way::LosesAnswers && client.write_all(&down[..bytes]).await.is_err() {
                    return;
                }
            }
        }
    }
}
