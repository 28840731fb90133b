//! Connections, open requests and followers.

use super::{SmallServer, assert_overloaded, expect};
use doyen_tests::fixtures::{SOON, cluster_with, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::ports;
use doyen_tests::running::Fault;
use rustix::process::{Resource, getrlimit, setrlimit};
use std::net::Ipv4Addr;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

/// No connection ends by itself during a test.
const PATIENT: &str = "akka.http.server.idle-timeout = 1h\n";

fn allow_connections() {
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.current.max(Some(8_192).min(files.maximum));
    setrlimit(Resource::Nofile, files).unwrap();
}

pub(super) async fn status(stream: &mut TcpStream) -> u16 {
    let mut line = [0; "HTTP/1.1 200".len()];
    tokio::time::timeout(SOON, stream.read_exact(&mut line))
        .await
        .unwrap()
        .unwrap();
    String::from_utf8_lossy(&line[9..]).parse().unwrap()
}

/// The server is paused, and so accepts none of them.
#[tokio::test]
async fn burst_of_connections_is_queued() {
    let mut ports = ports::free(2).unwrap();
    let ui = ports[0];
    let connect = ports[1];
    let settings = format!("doyen.spark-ui.port = {ui}\ndoyen.connect.port = {connect}");
    let mut cluster = cluster_with(1, &settings).await;
    ports.push(cluster.server(0).http_address().port());
    cluster.fault(0, Fault::Stop).unwrap();
    for port in ports {
        for number in 0..1_024 {
            let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port));
            let stream = tokio::time::timeout(SOON, stream).await;
            assert!(matches!(stream, Ok(Ok(_))), "{port}: {number}: {stream:?}");
        }
    }
    cluster.fault(0, Fault::Continue).unwrap();
    stop_clean(cluster, &[]).await;
}

#[tokio::test]
async fn idle_connections_yield_to_probes() {
    allow_connections();
    let site = SmallServer::start(PATIENT).await;
    let mut follower = site.stall("GET /events", 0).await;
    assert_eq!(status(&mut follower).await, 200);
    let mut idle = Vec::new();
    for _ in 0..2_300 {
        let mut stream = site.stall("GET /livez", 0).await;
        assert_eq!(status(&mut stream).await, 200);
        idle.push(stream);
    }
    tokio::time::timeout(SOON, idle[0].read_to_end(&mut Vec::new()))
        .await
        .unwrap()
        .unwrap();
    while let Ok(read) = follower.try_read(&mut [0; 1024]) {
        assert!(read > 0, "the follower was displaced");
    }
}

#[tokio::test]
async fn one_user_cannot_take_all() {
    allow_connections();
    let site = SmallServer::start(&format!("{PATIENT}doyen.max-followers = 8")).await;
    let mut open = Vec::new();
    for number in 0..8 {
        let mut stream = site.stall("GET /events", 0).await;
        assert_eq!(
            status(&mut stream).await,
            if number < 6 { 200 } else { 503 }
        );
        open.push(stream);
    }
    let follow = Call::new(hyper::Method::HEAD, "/events");
    expect(&site.bob, follow, 200).await;
    for number in 0..1_100 {
        open.push(site.stall("POST /jobs", 10).await);
        if number % 50 == 0 {
            // A new connection, so that the kernel's queue has been emptied.
            assert_eq!(status(&mut site.stall("GET /livez", 0).await).await, 200);
        }
    }
    for path in ["/jobs", "/batches", "/console/jobs"] {
        assert_overloaded(&site.alice.get(path).await.unwrap());
        expect(&site.bob, Call::get(path), 200).await;
    }
    expect(&site.alice, Call::delete("/jobs/unknown"), 404).await;
    for poll in ["/batches/0", "/batches/0/state", "/batches/0/log"] {
        expect(&site.alice, Call::get(poll), 404).await;
    }
    assert_overloaded(&site.alice.get("/jobs").await.unwrap());
    let ready = expect(&site.alice, Call::get("/readyz"), 200).await.text();
    assert!(ready.contains("for the cause requests"), "{ready}");
}
