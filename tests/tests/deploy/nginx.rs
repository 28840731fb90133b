//! The shipped configuration of nginx. `console::spark_ui` runs Spark's UI through it.

use super::{dying, kill_the_oldest_behind};
use doyen_tests::api::Api;
use doyen_tests::fixtures::{Fixture, TokenFile};
use doyen_tests::http::{Call, Client};
use doyen_tests::ports;
use doyen_tests::services::names::SilentPeer;
use doyen_tests::services::nginx::Nginx;
use doyen_tests::services::openid::{Provider, UserAgent, Vendor};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::timeout;

fn free_address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, ports::free(1).unwrap()[0]).into()
}

#[needs(Heavy, Nginx)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_server_goes_unnoticed() {
    kill_the_oldest_behind(async |address, servers, folder| {
        Nginx::start(address, servers, folder).await.unwrap()
    })
    .await;
}

#[needs(Nginx)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_keyed_posts_are_repeated() {
    let posts = Arc::default();
    let servers = [dying(&posts), dying(&posts)];
    let folder = tempfile::tempdir().unwrap();
    let address = free_address();
    let _proxy = Nginx::start(address, &servers, folder.path())
        .await
        .unwrap();
    let post = |bytes: usize| Call::post("/jobs", format!("{{{}}}", " ".repeat(bytes - 2)));
    let keyed = |bytes| post(bytes).header("idempotency-key", "k");
    for (call, expected) in [
        (post(2), 1),
        (keyed(2), 2),
        (keyed(999_999), 2),
        (keyed(1_000_000), 1),
        (keyed(2).header("authorization", "Negotiate AAAA"), 1),
    ] {
        assert_eq!(Client::new(address).call(call).await.unwrap().status, 502);
        assert_eq!(posts.swap(0, Ordering::SeqCst), expected);
    }
}

/// A server that keeps connections unless it is asked not to. Once its task is aborted, it accepts
/// none, and leaves those that it has open and unanswered.
async fn keeping_connections() -> (SocketAddr, JoinHandle<()>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let serve = async |stream: TcpStream, alive: Weak<()>| {
        let mut stream = BufReader::new(stream);
        let mut head = String::new();
        while !head.to_lowercase().contains("connection: close") {
            head.clear();
            while stream.read_line(&mut head).await? > 2 {}
            if head.is_empty() || alive.strong_count() == 0 {
                std::future::pending::<()>().await;
            }
            stream
                .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
                .await?;
        }
        std::io::Result::Ok(())
    };
    let task = tokio::spawn(async move {
        let alive = Arc::new(());
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            tokio::spawn(serve(stream, Arc::downgrade(&alive)));
        }
    });
    (address, task)
}

#[needs(Heavy, NewNginx)]
#[tokio::test]
async fn silent_host_delays_no_request() {
    let (healthy, _task) = keeping_connections().await;
    let (dying, task) = keeping_connections().await;
    let servers = [healthy, dying];
    let [http, ui] = [free_address(), free_address()];
    let folder = tempfile::tempdir().unwrap();
    let _proxy = Nginx::start_new((http, &servers), (ui, &servers), folder.path())
        .await
        .unwrap();
    let post_some = async || {
        for address in [http, ui].repeat(4) {
            let client = Client::new(address);
            let reply = timeout(
                Duration::from_secs(20),
                client.call(Call::post("/jobs", "")),
            )
            .await;
            assert_eq!(reply.unwrap().unwrap().status, 200);
        }
    };
    post_some().await;
    task.abort();
    task.await.unwrap_err();
    let _silent = SilentPeer::at(dying);
    post_some().await;
}

/// A server that answers 503, and counts its requests.
async fn refusing(requests: Arc<AtomicUsize>) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut head = String::new();
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            requests.fetch_add(1, Ordering::SeqCst);
            let code = if head.contains("/flood") {
                "overloaded"
            } else {
                "other"
            };
            let refusal = format!(
                "HTTP/1.1 503 Busy\r\ndoyen-error: {code}\r\nretry-after: 7\r\n\r\nno slots"
            );
            stream.write_all(refusal.as_bytes()).await.unwrap();
        }
    });
    address
}

/// They mark no server down, and an overload is not multiplied.
#[needs(Nginx)]
#[tokio::test]
async fn refusals_and_overload_are_contained() {
    let requests = Arc::new(AtomicUsize::new(0));
    let servers = [
        refusing(requests.clone()).await,
        refusing(requests.clone()).await,
    ];
    let folder = tempfile::tempdir().unwrap();
    let address = free_address();
    let _proxy = Nginx::start(address, &servers, folder.path())
        .await
        .unwrap();
    for (call, expected) in [
        (Call::post("/jobs", "").header("idempotency-key", "k"), 3),
        (Call::get("/jobs"), 3),
        (Call::post("/jobs", ""), 1),
        (Call::delete("/jobs/a"), 1),
    ] {
        let reply = Client::new(address).call(call).await.unwrap();
        assert_eq!((reply.status, reply.text().as_str()), (503, "no slots"));
        assert_eq!(requests.swap(0, Ordering::SeqCst), expected);
    }
    let reply = Client::new(address)
        .call(Call::get("/flood"))
        .await
        .unwrap();
    assert_eq!((reply.status, reply.code()), (503, "overloaded"));
    assert_eq!(reply.headers["retry-after"], "7");
    assert_eq!(requests.load(Ordering::SeqCst), 1);
}

#[needs(Nginx)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_requests_with_server_down() {
    let address = free_address();
    let console = format!("http://{address}");
    let provider = Provider::start(Vendor::Entra, &console).await;
    provider.set_groups(200);
    let tokens = TokenFile::new();
    let token = tokens.add("admin", &["*"]);
    let login = format!("Bearer {token}");
    let settings = format!(
        "{}\ndoyen.console-url = {console:?}\ndoyen.access.roles.analysts = [jobs]",
        provider.settings()
    );
    let cluster = Fixture::servers(1)
        .tokens(tokens)
        .bearer(&token)
        .settings(settings)
        .start()
        .await;
    let servers = [free_address(), cluster.server(0).http_address()];
    let _proxy = Nginx::start(address, &servers, cluster.path())
        .await
        .unwrap();
    let jobs_with = async |name, value: &str| {
        let call = Call::get("/jobs").header(name, value);
        Client::new(address).call(call).await.unwrap().status
    };

    let mut browser = UserAgent::default();
    browser.open(&format!("{console}/console/login")).await;
    let cookies = browser.cookies();
    assert_eq!(jobs_with("cookie", &cookies).await, 200);
    let page = browser.log_out(&console).await;
    assert!(page.text().contains("Logged out"), "{}", page.brief());
    assert_eq!(jobs_with("cookie", &cookies).await, 401);

    // The largest token of Windows, 48,000 bytes, reaches the server.
    let ticket = format!("Negotiate {}", "A".repeat(64_000));
    assert_eq!(jobs_with("authorization", &ticket).await, 401);

    let admin = Api::new(Client::new(address).authorized(&login));
    let script = format!("#!/bin/sh\n#{}\n", "x".repeat(3 << 20));
    for name in ["large", "a/b c"] {
        admin.upload_executable(name, script.clone()).await.unwrap();
    }
    assert_eq!(admin.get("/binaries/a%2Fb%20c").await.unwrap().status, 200);
}
