//! The harness must fail for a store that takes its lock before it has the whole commit.

use super::gate::{Cut, Gate};
use super::harness::{Role, Site, enumerate};
use super::operations::{Attempt, Client};
use super::protocol::Protocol;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;

/// Two messages.
const COMMIT: &[u8; 10] = b"\0\0\0\x01a\0\0\0\x01b";

struct Store<const SLACK_MS: u64>(SocketAddr, Arc<Mutex<()>>);

struct Committer(SocketAddr);

impl<const SLACK_MS: u64> Site for Store<SLACK_MS> {
    type Client = Committer;
    const SLACK: Duration = Duration::from_millis(SLACK_MS);

    fn open(&self, gate: &mut Gate, _: Role, _: &str) -> Committer {
        Committer(gate.tcp(self.0, Protocol::Frames))
    }

    fn closes_within(&self, _: &Cut) -> Option<Duration> {
        Some(Duration::ZERO)
    }

    async fn has_released(&self, _: Instant) -> Attempt {
        self.1
            .try_lock()
            .map(drop)
            .map_err(|error| error.to_string())
    }
}

impl Client for Committer {
    type Operation = ();
    const OPERATIONS: &'static [((), &'static str)] = &[((), "commit")];

    async fn prepare(&self, (): ()) -> Attempt {
        Ok(())
    }

    async fn run(&self, (): ()) -> Attempt {
        self.work().await
    }

    async fn work(&self) -> Attempt {
        let commit = async {
            let mut stream = TcpStream::connect(self.0).await?;
            stream.write_all(COMMIT).await?;
            stream.read_u8().await
        };
        commit.await.map(drop).map_err(|error| error.to_string())
    }
}

async fn serve(mut stream: TcpStream, lock: Arc<Mutex<()>>) -> io::Result<()> {
    stream.read_exact(&mut [0; 5]).await?;
    let _locked = lock.lock().await;
    stream.read_exact(&mut [0; 5]).await?;
    stream.write_u8(1).await
}

/// The failures of a store that closes each connection after `lifetime`.
async fn failures<const SLACK_MS: u64>(lifetime: Duration) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let store = Store::<SLACK_MS>(listener.local_addr().unwrap(), Arc::default());
    let lock = Arc::clone(&store.1);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(tokio::time::timeout(
                lifetime,
                serve(stream, Arc::clone(&lock)),
            ));
        }
    });
    enumerate("a faulty store", &store).await.join("\n")
}

#[needs(Heavy)]
#[tokio::test]
async fn harness_reports_timed_out_stall() {
    let failures = failures::<60_000>(Duration::from_secs(10)).await;
    assert!(failures.contains("others wait for a timeout"), "{failures}");
}

#[tokio::test]
async fn the_harness_reports_each_broken_promise() {
    let failures = failures::<400>(Duration::MAX).await;
    let cuts = [
        "0-FirstByte",
        "0-AllButLastByte",
        "0-Whole",
        "1-FirstByte",
        "1-AllButLastByte",
    ];
    let promises = ["another client", "a rival", "is closed", "is released"];
    for expected in cuts.into_iter().chain(promises) {
        assert!(failures.contains(expected), "no {expected} in {failures}");
    }
}
