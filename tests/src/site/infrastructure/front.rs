//! A proxy in front of the store, which can silence a client inside a commit.
//!
//! The store's end of that connection stays open and answers keep-alives, as behind a pooler.

use crate::hosts::Host;
use anyhow::Result;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, sink};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

/// Only a commit has one of these: a record for ZooKeeper, or for PostgreSQL the kind of an operation,
/// after its length.
const COMMIT_MARKS: [&str; 4] = ["doyen1 ", "\0\x06create", "\0\x03put", "\0\x06delete"];
/// The length of PostgreSQL's `Sync`.
const WITHHELD_BYTES: usize = 5;

#[derive(Debug, Default)]
pub(super) struct Front {
    shared: Arc<Shared>,
    listeners: JoinSet<()>,
}

#[derive(Debug, Default)]
struct Shared {
    /// The client whose next commit is cut short.
    victim: watch::Sender<Option<IpAddr>>,
    silenced: AtomicUsize,
    close_all: Notify,
}

impl Front {
    /// Forwards a new port of this host to a server of the store, and returns the port.
    pub(super) fn forward(&mut self, host: &Host, server: SocketAddr) -> Result<u16> {
        let listener = host.within(|| std::net::TcpListener::bind((host.address(), 0)))?;
        listener.set_nonblocking(true)?;
        let listener = TcpListener::from_std(listener)?;
        let port = listener.local_addr()?.port();
        let shared = Arc::clone(&self.shared);
        self.listeners.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(serve(client, server, Arc::clone(&shared)));
            }
        });
        Ok(port)
    }

    /// Withholds the end of the next commit from this host, and all that follows on its connection.
    pub(super) async fn silence_commit(&self, host: &Host, limit: Duration) -> Result<()> {
        self.shared.victim.send_replace(Some(host.address().into()));
        let is_taken = async || self.shared.victim.borrow().map_or(Ok(()), Err);
        crate::wait::until("the host sends a commit", limit, is_taken).await
    }

    /// The silenced connections that the store has not closed.
    pub(super) fn silenced(&self) -> usize {
        self.shared.silenced.load(Ordering::SeqCst)
    }

    /// Closes all other connections.
    pub(super) fn close_connections(&self) {
        self.shared.close_all.notify_waiters();
    }
}

async fn serve(mut client: TcpStream, server: SocketAddr, shared: Arc<Shared>) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let peer = client.peer_addr()?.ip();
    let (mut requests, mut to_client) = client.split();
    let (mut responses, mut to_server) = server.split();
    let until_silenced = async {
        let mut buffer = vec![0; 64 * 1024];
        loop {
            let length = requests.read(&mut buffer).await?;
            if length == 0 {
                return io::Result::Err(io::ErrorKind::UnexpectedEof.into());
            }
            let bytes = &buffer[..length];
            let take = |victim: &mut Option<IpAddr>| {
                victim
                    .take_if(|victim| *victim == peer && has_commit(bytes))
                    .is_some()
            };
            if shared.victim.send_if_modified(take) {
                return to_server.write_all(&bytes[..length - WITHHELD_BYTES]).await;
            }
            to_server.write_all(bytes).await?;
        }
    };
    tokio::select! {
        silenced = until_silenced => silenced?,
        _ = copy(&mut responses, &mut to_client) => return Ok(()),
        () = shared.close_all.notified() => return Ok(()),
    }
    shared.silenced.fetch_add(1, Ordering::SeqCst);
    let closed = copy(&mut responses, &mut sink()).await;
    shared.silenced.fetch_sub(1, Ordering::SeqCst);
    closed.map(drop)
}

fn has_commit(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    COMMIT_MARKS.iter().any(|mark| text.contains(mark))
}
