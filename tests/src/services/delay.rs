//! A TCP proxy that makes a server distant: it delays responses, and limits no rate.

use anyhow::Result;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

const CHUNK_BYTES: usize = 64 * 1024;
/// With more chunks on their way, the server is not read.
const CHUNKS_MAX: usize = 4_096;

/// The proxy. Dropping it closes its connections.
#[derive(Debug)]
pub struct Delay {
    /// Where it listens on loopback.
    pub port: u16,
    round_trip: watch::Sender<Duration>,
    _listener: JoinSet<()>,
}

impl Delay {
    /// A proxy in front of this port of loopback, at first without a delay.
    ///
    /// # Errors
    /// No port is free.
    pub async fn start(port: u16) -> Result<Self> {
        let server = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let port = listener.local_addr()?.port();
        let (round_trip, delay) = watch::channel(Duration::ZERO);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(serve(client, server, delay.clone()));
            }
        });
        Ok(Self {
            port,
            round_trip,
            _listener: task,
        })
    }

    /// Adds this time to every round trip from now on, and up to a millisecond for the timer.
    pub fn set(&self, round_trip: Duration) {
        self.round_trip.send_replace(round_trip);
    }
}

async fn serve(
    mut client: TcpStream,
    server: SocketAddr,
    delay: watch::Receiver<Duration>,
) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut requests, mut to_client) = client.split();
    let (mut responses, mut to_server) = server.split();
    let (queue, mut chunks) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_MAX);
    let receive = async move {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Ok(length @ 1..) = responses.read(&mut buffer).await {
            let due = Instant::now() + *delay.borrow();
            if queue.send((due, buffer[..length].to_vec())).await.is_err() {
                break;
            }
        }
    };
    let deliver = async move {
        while let Some((due, chunk)) = chunks.recv().await {
            if due > Instant::now() {
                sleep_until(due).await;
            }
            to_client.write_all(&chunk).await?;
        }
        io::Result::Ok(())
    };
    tokio::select! {
        biased;
        ended = copy(&mut requests, &mut to_server) => ended.map(drop),
        ((), ended) = async { tokio::join!(receive, deliver) } => ended,
    }
}
