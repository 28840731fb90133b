//! A proxy for all connections of one client, which silences it at a chosen message.
//!
//! From then on nothing is sent to the servers or read from them. The connections stay open, and the
//! kernel answers keepalive probes, as it does for a paused process or a pooler.

use super::protocol::Protocol;
use procfs::net::TcpState;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::{AsFd, OwnedFd};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, UnixListener, UnixStream};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;

const BUFFER_BYTES: u32 = 128 << 10;

/// What the server gets of the client's last message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    FirstByte,
    AllButLastByte,
    Whole,
}

/// Where a client was silenced.
pub(super) struct Cut {
    pub(super) part: Part,
    /// The beginning of the last message.
    pub(super) message: Vec<u8>,
    socket: OwnedFd,
}

struct Shared {
    /// How many more messages pass whole, and what passes of the next.
    plan: Mutex<Option<(usize, Part)>>,
    cut: watch::Sender<Option<Arc<Cut>>>,
}

/// Its connections end when it is dropped.
pub(super) struct Gate {
    shared: Arc<Shared>,
    /// The test's runtime, which outlives the client's.
    runtime: Handle,
    listeners: JoinSet<()>,
    folder: Option<TempDir>,
}

impl Gate {
    pub(super) fn new() -> Self {
        Self {
            shared: Arc::new(Shared {
                plan: Mutex::default(),
                cut: watch::Sender::new(None),
            }),
            runtime: Handle::current(),
            listeners: JoinSet::new(),
            folder: None,
        }
    }

    /// Returns the address under which the client reaches this server.
    pub(super) fn tcp(&mut self, server: SocketAddr, protocol: Protocol) -> SocketAddr {
        let _entered = self.runtime.enter();
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let listener: TcpListener = socket.listen(64).unwrap();
        let address = listener.local_addr().unwrap();
        let shared = Arc::clone(&self.shared);
        self.listeners.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                let shared = Arc::clone(&shared);
                connections.spawn(async move {
                    let socket = TcpSocket::new_v4()?;
                    // Otherwise it grows until it holds any unread response.
                    socket.set_recv_buffer_size(BUFFER_BYTES)?;
                    let server = socket.connect(server).await?;
                    server.set_nodelay(true)?;
                    client.set_nodelay(true)?;
                    shared.carry(client, server, protocol).await
                });
            }
        });
        address
    }

    /// Returns a data directory through which the client reaches the embedded store of this one.
    pub(super) fn embedded(&mut self, data_dir: PathBuf) -> PathBuf {
        let _entered = self.runtime.enter();
        let own = self.folder.insert(tempfile::tempdir().unwrap()).path();
        std::fs::create_dir(own.join("store")).unwrap();
        let listener = UnixListener::bind(own.join("store/socket")).unwrap();
        let shared = Arc::clone(&self.shared);
        self.listeners.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                if let Ok(server) = UnixStream::connect(data_dir.join("store/socket")).await {
                    connections.spawn(Arc::clone(&shared).carry(client, server, Protocol::Frames));
                }
            }
        });
        own.to_owned()
    }

    /// Lets so many more messages pass, and then this part of the next.
    pub(super) fn arm(&self, messages: usize, part: Part) {
        *self.shared.plan.lock().unwrap() = Some((messages, part));
    }

    pub(super) async fn silenced(&self) -> Arc<Cut> {
        self.shared.silenced().await
    }
}

impl Shared {
    async fn silenced(&self) -> Arc<Cut> {
        let mut cuts = self.cut.subscribe();
        let cut = cuts.wait_for(Option::is_some).await.unwrap();
        Arc::clone(cut.as_ref().unwrap())
    }

    /// Counts a message. If it is the last one, returns the part that passes.
    fn count(&self) -> Option<Part> {
        let mut plan = self.plan.lock().unwrap();
        let (left, part) = plan.take()?;
        *plan = left.checked_sub(1).map(|left| (left, part));
        plan.is_none().then_some(part)
    }

    async fn carry<S: AsyncRead + AsyncWrite + AsFd>(
        self: Arc<Self>,
        client: S,
        server: S,
        protocol: Protocol,
    ) -> io::Result<()> {
        let socket = server.as_fd().try_clone_to_owned()?;
        let (mut from_client, mut to_client) = tokio::io::split(client);
        let (mut from_server, mut to_server) = tokio::io::split(server);
        tokio::select! {
            biased;
            _ = self.silenced() => {}
            last = self.requests(&mut from_client, &mut to_server, protocol) => {
                let (part, message) = last?;
                self.cut.send_replace(Some(Arc::new(Cut { part, message, socket })));
            }
            ended = responses(&mut from_server, &mut to_client, protocol) => return ended,
        }
        std::future::pending().await
    }

    /// Passes messages on, and returns the last one.
    async fn requests(
        &self,
        client: &mut (impl AsyncRead + Unpin),
        server: &mut (impl AsyncWrite + Unpin),
        protocol: Protocol,
    ) -> io::Result<(Part, Vec<u8>)> {
        let mut received = bytes::BytesMut::new();
        loop {
            while let Some(length) = protocol.message_length(&received) {
                let message = received.split_to(length);
                let part = self.count();
                let passing = match part {
                    Some(Part::FirstByte) => 1,
                    Some(Part::AllButLastByte) => length - 1,
                    Some(Part::Whole) | None => length,
                };
                server.write_all(&message[..passing]).await?;
                if let Some(part) = part {
                    return Ok((part, message[..length.min(100)].to_vec()));
                }
            }
            received.reserve(BUFFER_BYTES as usize);
            if client.read_buf(&mut received).await? == 0 {
                // A writer of HDFS still reads its acknowledgements.
                server.shutdown().await?;
                return std::future::pending().await;
            }
        }
    }
}

async fn responses(
    server: &mut (impl AsyncRead + Unpin),
    client: &mut (impl AsyncWrite + Unpin),
    protocol: Protocol,
) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES as usize];
    while let length @ 1.. = server.read(&mut buffer).await? {
        protocol.redirect(&mut buffer[..length]);
        client.write_all(&buffer[..length]).await?;
    }
    Ok(())
}

impl Cut {
    /// Whether the server has closed the connection. Reads nothing, which would let it go on.
    pub(super) fn is_closed(&self) -> bool {
        let mut polled = [PollFd::new(&self.socket, PollFlags::RDHUP)];
        if poll(&mut polled, Some(&Timespec::default())) == Ok(1) {
            return true;
        }
        // TCP's end of the stream waits behind an unread response, so look at the server's socket.
        let unread = rustix::io::ioctl_fionread(&self.socket).unwrap();
        let stream = std::net::TcpStream::from(self.socket.try_clone().unwrap());
        let (Ok(own), Ok(server), 32_768..) = (stream.local_addr(), stream.peer_addr(), unread)
        else {
            return false;
        };
        let tables = [
            procfs::net::tcp().unwrap(),
            procfs::net::tcp6().unwrap_or_default(),
        ];
        !tables.iter().flatten().any(|socket| {
            socket.local_address.port() == server.port()
                && socket.remote_address.port() == own.port()
                && socket.state == TcpState::Established
        })
    }
}
