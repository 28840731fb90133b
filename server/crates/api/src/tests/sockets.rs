//! Over real connections: streaming, limits and draining.

use super::support::World;
use crate::{ServeLimits, serve_with};
use doyen_core::identity::ContextId;
use doyen_core::output::Answer;
use doyen_core::records::call::CallOutcome;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

struct TestServer {
    at: SocketAddr,
    stop: oneshot::Sender<()>,
    task: JoinHandle<std::io::Result<()>>,
}

async fn start_server(world: &World, limits: ServeLimits) -> TestServer {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let at = listener.local_addr().unwrap();
    let (stop, stopped) = oneshot::channel();
    let router = world.router.clone();
    let task = tokio::spawn(serve_with(listener, router, limits, async {
        let _ = stopped.await;
    }));
    TestServer { at, stop, task }
}

async fn connect(server: &TestServer, head: &str) -> TcpStream {
    let mut stream = TcpStream::connect(server.at).await.unwrap();
    stream.write_all(head.as_bytes()).await.unwrap();
    stream
}

async fn read_all(mut stream: TcpStream) -> String {
    let mut text = Vec::new();
    let reading = stream.read_to_end(&mut text);
    tokio::time::timeout(Duration::from_secs(20), reading)
        .await
        .unwrap()
        .unwrap();
    String::from_utf8_lossy(&text).into_owned()
}

fn resident_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status
        .lines()
        .find(|line| line.starts_with("VmRSS:"))
        .unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

#[tokio::test]
async fn large_upload_takes_constant_memory() {
    const MIB: usize = 1024 * 1024;
    let world = World::with(|settings| settings.max_content_length = 256 << 20);
    world.objects.keep_max.store(1024, Ordering::SeqCst);
    let server = start_server(&world, ServeLimits::default()).await;
    let head = format!(
        "POST /binaries/big HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
         Content-Type: application/python-wheel\r\nContent-Length: {}\r\n\r\n",
        200 * MIB
    );
    let mut stream = connect(&server, &head).await;
    let mut piece = vec![b'x'; MIB];
    piece[..4].copy_from_slice(b"PK\x03\x04");
    let before = resident_kib();
    let mut peak = before;
    for _ in 0..200 {
        stream.write_all(&piece).await.unwrap();
        peak = peak.max(resident_kib());
    }
    let answer = read_all(stream).await;
    peak = peak.max(resident_kib());
    assert!(answer.starts_with("HTTP/1.1 201 "), "{answer}");
    assert_eq!(world.objects.counted.load(Ordering::SeqCst), 200 << 20);
    // Other tests run in this process: the limit leaves much room for them, and none for 200 MiB.
    assert!(peak - before < 128 * 1024, "grew by {} KiB", peak - before);
}

#[tokio::test]
async fn announced_oversize_refused_unread() {
    let world = World::new();
    let server = start_server(&world, ServeLimits::default()).await;
    let head = "POST /jobs HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
                Content-Length: 1000000000000\r\n\r\n";
    let mut stream = connect(&server, head).await;
    let mut answer = vec![0; 4096];
    let read = tokio::time::timeout(Duration::from_secs(5), stream.read(&mut answer)).await;
    let answer = String::from_utf8_lossy(&answer[..read.unwrap().unwrap()]).into_owned();
    assert!(answer.starts_with("HTTP/1.1 413 "), "{answer}");
    assert!(
        answer.contains("The request content was malformed:"),
        "{answer}"
    );
}

#[tokio::test]
async fn refused_sender_still_gets_response() {
    let world = World::with(|settings| settings.max_content_length = 1024);
    let server = start_server(&world, ServeLimits::default()).await;
    let head = "POST /binaries/b HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
                Content-Type: application/java-archive\r\nContent-Length: 8388608\r\n\r\n";
    let mut stream = connect(&server, head).await;
    stream.write_all(&vec![b'x'; 8 << 20]).await.unwrap();
    let answer = read_all(stream).await;
    assert!(answer.starts_with("HTTP/1.1 413 "), "{answer}");
}

#[tokio::test]
async fn idle_connections_are_closed() {
    let world = World::new();
    let limits = ServeLimits {
        idle_timeout: Duration::from_millis(100),
        ..ServeLimits::default()
    };
    let server = start_server(&world, limits).await;
    let start = Instant::now();
    for head in ["", "GET /jobs HTTP/1.1\r\nHost: loc"] {
        let answer = read_all(connect(&server, head).await).await;
        assert!(!answer.contains("200 OK"), "{answer}");
    }
    let kept = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n";
    let answer = read_all(connect(&server, kept).await).await;
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    assert!(start.elapsed() < Duration::from_secs(15));
}

/// A connection over the limit waits until the busy one has finished its request.
#[tokio::test]
async fn busy_connection_gives_way() {
    let world = World::new();
    let limits = ServeLimits {
        connections_max: 1,
        ..ServeLimits::default()
    };
    let server = start_server(&world, limits).await;
    let first = connect(
        &server,
        "DELETE /contexts/etl HTTP/1.1\r\nHost: localhost\r\n\r\n",
    )
    .await;
    called(&world).await;
    let mut byte = [0; 1];
    let close = "GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    let mut second = connect(&server, close).await;
    let early = tokio::time::timeout(Duration::from_millis(1_300), second.read(&mut byte)).await;
    assert!(
        early.is_err(),
        "the second one is not served beside the first"
    );
    let context = ContextId::new("x");
    world.will_answer(Answer::Call(CallOutcome::ContextStopped { context }));
    world.gateway.wake.notify_waiters();
    let answer = read_all(first).await;
    assert!(answer.contains("Context stopped") && answer.contains("connection: close"));
    assert!(read_all(second).await.contains("200 OK"));
}

/// Waits until the gateway has a call.
async fn called(world: &World) {
    let end = Instant::now() + Duration::from_secs(20);
    while world.gateway.calls.lock().unwrap().is_empty() {
        assert!(Instant::now() < end, "no call came");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn shutdown_finishes_open_requests() {
    let world = World::new();
    let server = start_server(&world, ServeLimits::default()).await;
    let idle = connect(&server, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n").await;
    let begun = connect(
        &server,
        "DELETE /contexts/etl HTTP/1.1\r\nHost: localhost\r\n\r\n",
    )
    .await;
    called(&world).await;
    server.stop.send(()).unwrap();
    assert!(read_all(idle).await.contains("SUCCESS"));
    assert!(!server.task.is_finished());
    let context = ContextId::new("x");
    // The call waits already: its answer is put where the next one waits.
    world.will_answer(Answer::Call(CallOutcome::ContextStopped { context }));
    world.gateway.wake.notify_waiters();
    let answer = read_all(begun).await;
    assert!(answer.contains("Context stopped"), "{answer}");
    server.task.await.unwrap().unwrap();
    assert!(TcpStream::connect(server.at).await.is_err());
}

#[tokio::test]
async fn drain_has_a_timeout() {
    let world = World::new();
    let limits = ServeLimits {
        drain: Duration::from_millis(100),
        ..ServeLimits::default()
    };
    let server = start_server(&world, limits).await;
    let begun = connect(
        &server,
        "DELETE /contexts/etl HTTP/1.1\r\nHost: localhost\r\n\r\n",
    )
    .await;
    called(&world).await;
    server.stop.send(()).unwrap();
    server.task.await.unwrap().unwrap();
    assert_eq!(read_all(begun).await, "");
}

#[tokio::test]
async fn continue_only_for_wanted_body() {
    let world = World::new();
    let server = start_server(&world, ServeLimits::default()).await;
    for (headers, status) in [
        (
            "Content-Type: application/x-executable\r\nContent-Length: 40000000",
            "413",
        ),
        ("Content-Length: 5", "415"),
        ("Origin: https://other.example\r\nContent-Length: 5", "403"),
        (
            "Content-Type: application/x-executable\r\nContent-Length: 5",
            "100",
        ),
    ] {
        let head = format!(
            "POST /binaries/b HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\n{headers}\r\n\r\n"
        );
        let mut first = [0; 12];
        let mut stream = connect(&server, &head).await;
        stream.read_exact(&mut first).await.unwrap();
        assert_eq!(
            String::from_utf8_lossy(&first),
            format!("HTTP/1.1 {status}")
        );
        if status != "100" {
            stream.shutdown().await.unwrap();
            assert!(read_all(stream).await.contains("connection: close"));
        }
    }
}

#[tokio::test]
async fn head_announces_the_length_of_get() {
    let world = World::new();
    let server = start_server(&world, ServeLimits::default()).await;
    for (line, length) in [("HEAD /binaries", 2), ("POST /binaries?_method=HEAD", 0)] {
        let head = format!("{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        let answer = read_all(connect(&server, &head).await).await;
        assert!(
            answer.contains(&format!("content-length: {length}\r\n")),
            "{answer}"
        );
        assert!(answer.ends_with("\r\n\r\n"), "{answer}");
    }
}

#[tokio::test]
async fn oversized_head_is_431() {
    let world = World::new();
    let server = start_server(&world, ServeLimits::default()).await;
    for (bytes, status) in [(63 * 1024, "200"), (64 * 1024, "431")] {
        let filler = "x".repeat(bytes);
        let head = format!("GET /healthz HTTP/1.1\r\nHost: localhost\r\nX: {filler}");
        let mut stream = connect(&server, &head).await;
        if status == "200" {
            stream.write_all(b"\r\n\r\n").await.unwrap();
        }
        let mut first = [0; 12];
        stream.read_exact(&mut first).await.unwrap();
        assert_eq!(
            String::from_utf8_lossy(&first),
            format!("HTTP/1.1 {status}")
        );
    }
}
