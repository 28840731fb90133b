//! Clients, the console and the shipped proxy add no load to servers that answer `overloaded`.

use super::support::User;
use doyen_tests::browser::Browser;
use doyen_tests::cli::Background;
use doyen_tests::fixtures::SOON;
use doyen_tests::http::{Call, Client};
use doyen_tests::needs::Need;
use doyen_tests::program::root;
use doyen_tests::services::haproxy::HaProxy;
use doyen_tests::{ports, wait};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Instant;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

const PAGE: &str = "<!doctype html><p id=live><p id=outage><script src=/console.js></script>";

/// Three servers that refuse the first requests to any of them, and then find nothing.
struct Mock {
    servers: Vec<SocketAddr>,
    refusals: usize,
    retry_after: u64,
    requests: Mutex<Vec<Instant>>,
}

impl Mock {
    async fn start(refusals: usize, retry_after: u64) -> Arc<Self> {
        let mut listeners = Vec::new();
        for _ in 0..3 {
            listeners.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
        }
        let mock = Arc::new(Self {
            servers: listeners.iter().map(|l| l.local_addr().unwrap()).collect(),
            refusals,
            retry_after,
            requests: Mutex::default(),
        });
        for listener in listeners {
            let mock = Arc::clone(&mock);
            tokio::spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    tokio::spawn(Arc::clone(&mock).serve(stream));
                }
            });
        }
        mock
    }

    async fn serve(self: Arc<Self>, stream: TcpStream) -> std::io::Result<()> {
        let mut stream = BufReader::new(stream);
        let mut head = String::new();
        while stream.read_line(&mut head).await? > 2 {}
        let (status, body) = match head.split(' ').nth(1) {
            None | Some("/readyz" | "/livez" | "/favicon.ico") => ("200 OK".to_owned(), ""),
            Some("/console.js") => (
                "200 OK".to_owned(),
                include_str!("../../../server/crates/api/src/console/console.js"),
            ),
            Some(_) if head.contains("text/html") => ("200 OK".to_owned(), PAGE),
            Some(_) => self.answer(),
        };
        let length = body.len();
        let response = format!(
            "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        stream.write_all(response.as_bytes()).await
    }

    fn answer(&self) -> (String, &'static str) {
        let mut requests = self.requests.lock().unwrap();
        requests.push(Instant::now());
        if requests.len() > self.refusals {
            return (
                "404 Not Found".to_owned(),
                r#"{"status":"ERROR","result":"no such binary"}"#,
            );
        }
        let seconds = self.retry_after;
        let status = format!("503 Busy\r\nDoyen-Error: overloaded\r\nRetry-After: {seconds}");
        (status, r#"{"status":"ERROR","result":"too much"}"#)
    }

    fn count(&self) -> usize {
        self.requests.lock().unwrap().len()
    }

    /// The requests were at least so many seconds apart.
    #[track_caller]
    fn assert_pauses(&self, seconds: &[u64]) {
        let requests = self.requests.lock().unwrap();
        assert_eq!(requests.len(), seconds.len() + 1);
        for (pair, min) in requests.windows(2).zip(seconds) {
            assert!((pair[1] - pair[0]).as_secs() >= *min, "{requests:?}");
        }
    }
}

/// `delete` deletes a binary, which takes no idempotency key, and retries for so many seconds.
async fn backs_off(delete: impl Fn(&User, u64) -> Background, unavailable: i32) {
    let run = async |refusals, retry_after, retry_for| {
        let mock = Mock::start(refusals, retry_after).await;
        let urls: Vec<_> = mock
            .servers
            .iter()
            .map(|at| format!("http://{at}"))
            .collect();
        let user = User::new(&urls);
        (delete(&user, retry_for).end().await, mock)
    };
    let doubles = async {
        let (ended, mock) = run(2, 0, 60).await;
        // A refusal has no effect, so the 404 is no sign of an earlier success.
        ended.fails(1, "no such binary");
        assert!(ended.stderr.contains("backing off"), "{ended:?}");
        mock.assert_pauses(&[1, 2]);
    };
    let obeys = async { run(1, 3, 60).await.1.assert_pauses(&[3]) };
    let gives_up = async |retry_after, requests_max| {
        let (ended, mock) = run(usize::MAX, retry_after, 2).await;
        ended.fails(unavailable, "the servers are overloaded: try again later");
        assert!(mock.count() <= requests_max);
    };
    tokio::join!(doubles, obeys, gives_up(0, 3), gives_up(u64::MAX, 1));
}

#[tokio::test]
async fn the_command_line_backs_off() {
    let delete =
        |user: &User, seconds| user.start(&format!("binaries delete x --retry-for {seconds}s"));
    backs_off(delete, 69).await;
}

#[needs(Clients)]
#[tokio::test]
async fn the_python_client_backs_off() {
    let delete = |user: &User, seconds| {
        let mut python = user.command(&Need::Clients.python());
        python.env("PYTHONPATH", root().join("server/clients/python"));
        python.arg("-c").arg(format!(
            "import doyen_client; doyen_client.Client(retry_for={seconds}).delete_binary('x')"
        ));
        Background::new(python)
    };
    backs_off(delete, 1).await;
}

#[needs(Heavy, Browser)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_console_backs_off() {
    let mock = Mock::start(usize::MAX, 8).await;
    let folder = tempfile::tempdir().unwrap();
    let browser = Browser::start(folder.path()).await.unwrap();
    browser
        .open(&format!("http://{}/console", mock.servers[0]))
        .await
        .unwrap();
    browser
        .wait_for_text("#outage", "overloaded")
        .await
        .unwrap();
    let again = async || (mock.count() > 1).then_some(()).ok_or_else(String::new);
    wait::until("another poll", SOON, again).await.unwrap();
    mock.assert_pauses(&[8]);
    browser.close().await.unwrap();
}

#[needs(HaProxy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn haproxy_stops_repeating_refused_requests() {
    let mock = Mock::start(usize::MAX, 1).await;
    let folder = tempfile::tempdir().unwrap();
    let address = (Ipv4Addr::LOCALHOST, ports::free(1).unwrap()[0]).into();
    let proxy = HaProxy::start(address, &mock.servers, folder.path(), &mut |_| ()).await;
    let client = Client::new(proxy.as_ref().unwrap().address());
    for number in 0..50 {
        let reply = client.call(Call::get("/jobs")).await.unwrap();
        assert_eq!((reply.status, reply.code()), (503, "overloaded"));
        assert_eq!(reply.headers["retry-after"], "1");
        assert_eq!(mock.count(), 4 + number);
    }
}
