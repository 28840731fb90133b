//! A proxy that makes a store small. The requests of all connections wait in one queue, and leave
//! it at a fixed rate. Responses and events pass at once.

use anyhow::{Result, bail};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

/// With more messages waiting, connections are not read.
const QUEUE_MAX: usize = 100_000;
const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// Timers fire late. The proxy makes up for so much, and saves no more capacity while it is idle.
const CATCH_UP: Duration = Duration::from_millis(20);
/// A request costs one unit, and one more for each so many bytes, so that a batch is not free.
const UNIT_BYTES: usize = 512;
const ZOOKEEPER_PING_XID: [u8; 4] = (-2_i32).to_be_bytes();

/// What clients speak, without TLS. It decides what counts as a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Protocol {
    /// A read or a commit.
    Embedded,
    /// Any packet but the handshake and pings. A `multi` is one.
    ZooKeeper,
    /// An executed statement.
    Postgres,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    Request,
    /// Waits in the queue, and costs only for its size.
    Free,
    /// The embedded store answers a ping whatever waits for its disk, and is killed if it does not.
    Immediate,
}

impl Protocol {
    async fn read(
        self,
        client: &mut (impl AsyncRead + Unpin),
        is_first: bool,
    ) -> Result<(Class, Vec<u8>)> {
        let mut bytes = Vec::new();
        if self == Self::Postgres && !is_first {
            bytes.push(client.read_u8().await?);
        }
        let length = client.read_u32().await?;
        bytes.extend(length.to_be_bytes());
        // PostgreSQL's length includes itself.
        let length = length.saturating_sub(if self == Self::Postgres { 4 } else { 0 }) as usize;
        if length > MESSAGE_BYTES_MAX {
            bail!("a message of {length} bytes");
        }
        let head = bytes.len();
        bytes.resize(head + length, 0);
        client.read_exact(&mut bytes[head..]).await?;
        let body = &bytes[head..];
        let class = match self {
            Self::Embedded if body == b"\"ping\"" => Class::Immediate,
            Self::Embedded if body.starts_with(b"{\"watch\"") => Class::Free,
            Self::ZooKeeper if is_first || body.starts_with(&ZOOKEEPER_PING_XID) => Class::Free,
            Self::Postgres if !matches!(bytes[0], b'E' | b'Q') => Class::Free,
            _ => Class::Request,
        };
        Ok((class, bytes))
    }
}

struct Message {
    class: Class,
    bytes: Vec<u8>,
    connection: mpsc::Sender<Vec<u8>>,
}

#[derive(Debug, Default)]
struct Gate {
    /// Held during a pause.
    pause: Mutex<()>,
    requests: AtomicU64,
    units: AtomicU64,
}

/// The proxy. Dropping it closes its connections.
#[derive(Debug)]
pub struct Throttle {
    gate: Arc<Gate>,
    queue: mpsc::Sender<Message>,
    tasks: JoinSet<()>,
}

impl Throttle {
    /// One that passes so many small requests a second, and does not listen yet.
    #[must_use]
    pub fn new(per_second: u32) -> Self {
        let (queue, waiting) = mpsc::channel(QUEUE_MAX);
        let gate = Arc::new(Gate::default());
        let mut tasks = JoinSet::new();
        let cost = Duration::from_secs(1) / per_second.max(1);
        tasks.spawn(dispatch(waiting, Arc::clone(&gate), cost));
        Self { gate, queue, tasks }
    }

    /// Listens on loopback for the clients of a store, and returns the address.
    ///
    /// # Errors
    /// No port is free.
    pub async fn listen(&mut self, protocol: Protocol, store: SocketAddr) -> Result<SocketAddr> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let queue = self.queue.clone();
        self.tasks.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let queue = queue.clone();
                tokio::spawn(async move {
                    let store = TcpStream::connect(store).await?;
                    client.set_nodelay(true)?;
                    store.set_nodelay(true)?;
                    relay(protocol, client, store, queue).await
                });
            }
        });
        Ok(address)
    }

    /// Takes over the path of a running embedded store's socket. Earlier connections bypass the
    /// proxy, and so does a store that starts later.
    ///
    /// # Errors
    /// There is no such socket.
    pub fn replace_socket(&mut self, socket: &Path) -> Result<()> {
        let store = socket.with_extension("store");
        let proxy = socket.with_extension("proxy");
        // The path never vanishes, or the store would create it again.
        fs::hard_link(socket, &store)?;
        let listener = UnixListener::bind(&proxy)?;
        fs::rename(proxy, socket)?;
        let queue = self.queue.clone();
        self.tasks.spawn(async move {
            while let Ok((client, _)) = listener.accept().await
                && let Ok(store) = UnixStream::connect(&store).await
            {
                tokio::spawn(relay(Protocol::Embedded, client, store, queue.clone()));
            }
        });
        Ok(())
    }

    /// The requests that have reached the store.
    #[must_use]
    pub fn requests(&self) -> u64 {
        self.gate.requests.load(Ordering::Relaxed)
    }

    /// The capacity that has been used, in small requests.
    #[must_use]
    pub fn units(&self) -> u64 {
        self.gate.units.load(Ordering::Relaxed)
    }

    /// Stops the queue for so long.
    pub async fn pause(&self, time: Duration) {
        let _paused = self.gate.pause.lock().await;
        sleep(time).await;
    }
}

async fn dispatch(mut queue: mpsc::Receiver<Message>, gate: Arc<Gate>, cost: Duration) {
    let mut due = Instant::now();
    while let Some(message) = queue.recv().await {
        drop(gate.pause.lock().await);
        let requests = u32::from(message.class == Class::Request);
        let units = requests + u32::try_from(message.bytes.len() / UNIT_BYTES).unwrap_or(0);
        if units > 0 && !message.connection.is_closed() {
            due = due.max(Instant::now() - CATCH_UP) + cost * units;
            sleep_until(due).await;
            gate.requests.fetch_add(requests.into(), Ordering::Relaxed);
            gate.units.fetch_add(units.into(), Ordering::Relaxed);
        }
        // What a closed connection has left is dropped.
        let _ = message.connection.send(message.bytes).await;
    }
}

async fn relay<S: AsyncRead + AsyncWrite>(
    protocol: Protocol,
    client: S,
    store: S,
    queue: mpsc::Sender<Message>,
) -> Result<()> {
    let (from_client, mut to_client) = tokio::io::split(client);
    let (mut from_store, mut to_store) = tokio::io::split(store);
    let (connection, mut passed) = mpsc::channel::<Vec<u8>>(QUEUE_MAX);
    let enqueue = async {
        let mut from_client = BufReader::new(from_client);
        let mut is_first = true;
        loop {
            let (class, bytes) = protocol.read(&mut from_client, is_first).await?;
            is_first = false;
            let connection = connection.clone();
            if class == Class::Immediate {
                let _ = connection.send(bytes).await;
            } else if let Ok(place) = queue.reserve().await {
                place.send(Message {
                    class,
                    bytes,
                    connection,
                });
            }
        }
    };
    let forward = async {
        while let Some(bytes) = passed.recv().await {
            to_store.write_all(&bytes).await?;
        }
        Ok(())
    };
    tokio::select! {
        biased;
        () = queue.closed() => Ok(()),
        ended = tokio::io::copy(&mut from_store, &mut to_client) => Ok(ended.map(drop)?),
        ended = forward => ended,
        ended = enqueue => ended,
    }
}
