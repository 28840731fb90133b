//! What users share at a server has a limit, and no user can take it all.

mod bodies;
mod connections;
mod readers;
mod routes;
mod store;

use doyen_tests::api::Api;
use doyen_tests::fixtures::{Builder, Fixture, SOON, TokenFile};
use doyen_tests::http::{Call, Reply};
use doyen_tests::needs::Need;
use doyen_tests::{procfs, wait};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpSocket, TcpStream};

const MIB: usize = 1 << 20;

/// A server with the budget that it takes in 256 MiB. Its peak is compared with that size: a limit of
/// the kernel would apply to its drivers too. Alice makes the load, and Bob is her neighbour.
struct SmallServer {
    server: Fixture,
    alice: Api,
    bob: Api,
    alices_token: String,
}

impl SmallServer {
    async fn start(settings: &str) -> Self {
        Self::start_with(Fixture::servers(1), settings).await
    }

    async fn with_spark(settings: &str) -> Self {
        let builder = Fixture::servers(1).spark(&Need::Spark.python());
        Self::start_with(builder, settings).await
    }

    async fn start_with(builder: Builder, settings: &str) -> Self {
        let tokens = TokenFile::new();
        let [alices_token, bobs_token] = ["alice", "bob"].map(|user| tokens.add(user, &["*"]));
        let server = builder
            .tokens(tokens)
            .settings("doyen.request-memory = 128m")
            .settings(settings)
            .start_first()
            .await;
        Self {
            alice: server.bearer(&alices_token),
            bob: server.bearer(&bobs_token),
            server,
            alices_token,
        }
    }

    fn pid(&self) -> u32 {
        self.server.server(0).pid().unwrap()
    }

    /// Sends the head of a request of Alice's, and neither sends nor reads more.
    async fn stall(&self, line: &str, length: usize) -> TcpStream {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(4096).unwrap();
        let mut stream = socket
            .connect(self.server.server(0).http_address())
            .await
            .unwrap();
        let token = &self.alices_token;
        let head = format!(
            "{line} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n\
             Content-Length: {length}\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        stream
    }

    /// Alice sends a request so many times at once, and Bob is served meanwhile. Each gets one of these
    /// statuses or is refused as overloaded, and at least one gets the first. Returns what is not so.
    async fn flood(&self, call: &Call, count: usize, statuses: &[u16]) -> Option<String> {
        let what = format!("{} {:.80}", call.method, call.path);
        let client = reqwest::Client::builder()
            .no_proxy()
            .tls_certs_only([])
            .timeout(SOON * 5)
            .build()
            .unwrap();
        let requests = join_all((0..count).map(|index| self.status_of(&client, call, index == 0)));
        let neighbour = async {
            loop {
                for path in ["/livez", "/binaries"] {
                    expect(&self.bob, Call::get(path), 200).await;
                }
                tokio::time::sleep(std::time::Duration::from_millis(200)).await;
            }
        };
        let answered = tokio::select! {
            biased;
            answered = requests => answered,
            never = neighbour => never,
        };
        let mut counts = BTreeMap::<Option<u16>, usize>::new();
        for status in answered {
            *counts.entry(status).or_default() += 1;
        }
        let peak = procfs::peak_bytes(self.pid()).unwrap() >> 20;
        let report = format!("{what}: {counts:?}, peak {peak} MiB");
        eprintln!("{report}");
        let are_expected = counts
            .keys()
            .flatten()
            .all(|status| statuses.contains(status));
        (!are_expected || !counts.contains_key(&Some(statuses[0])) || peak >= 256).then_some(report)
    }

    /// `None` if it is refused as overloaded. Unless it `reads`, it stalls over a stream, and hangs up.
    async fn status_of(&self, client: &reqwest::Client, call: &Call, reads: bool) -> Option<u16> {
        let mut request = client.request(call.method.clone(), self.alice.client().url(&call.path));
        for (name, value) in &call.headers {
            request = request.header(*name, value);
        }
        let request = request
            .bearer_auth(&self.alices_token)
            .body(call.body.clone());
        let mut response = request.send().await.unwrap();
        let status = response.status().as_u16();
        let is_overloaded = response
            .headers()
            .get("doyen-error")
            .is_some_and(|code| code == "overloaded");
        if reads && call.path != "/events" {
            while let Some(chunk) = response.chunk().await.unwrap() {
                if status >= 400 {
                    eprintln!("{:.300}", String::from_utf8_lossy(&chunk));
                }
            }
        } else if response
            .content_length()
            .is_none_or(|bytes| bytes > MIB as u64)
        {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        }
        (!is_overloaded).then_some(status)
    }

    async fn wait_for_memory(&self, is_expected: impl Fn(usize) -> bool) {
        let reached = wait::until("the memory is as expected", SOON, async || {
            let bytes = metric(&self.bob, "doyen_request_memory_bytes").await;
            is_expected(bytes).then_some(()).ok_or(bytes.to_string())
        });
        reached.await.unwrap();
    }
}

async fn expect(api: &Api, call: Call, status: u16) -> Reply {
    let reply = api.client().call_within(call, SOON).await.unwrap();
    reply.expect(&[status]).unwrap()
}

async fn metric(api: &Api, name: &str) -> usize {
    let text = expect(api, Call::get("/metrics"), 200).await.text();
    let value = |line: &str| line.strip_prefix(name)?.trim().parse().ok();
    text.lines().find_map(value).unwrap()
}

#[track_caller]
fn assert_overloaded(reply: &Reply) {
    assert_eq!(reply.status, 503, "{}", reply.brief());
    assert_eq!(reply.headers["doyen-error"], "overloaded");
    assert!(reply.headers.contains_key("retry-after"));
}

/// The template with its `@` replaced by as many repeats of `filler` as fit into `bytes`.
fn filled(template: &str, filler: &str, bytes: usize) -> String {
    template.replace(
        '@',
        &filler.repeat((bytes + 1 - template.len()) / filler.len()),
    )
}
