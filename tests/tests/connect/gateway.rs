//! Real servers and drivers in front of a mock of Spark's service.

use super::grpc::{Answer, Channel, framed, request, unfinished, whole};
use super::mock::{self, Service};
use super::{cluster_tls, logged_port, metric, start_servers};
use doyen_tests::api::{Api, Query};
use doyen_tests::certificates::Authority;
use doyen_tests::fixtures::{Fixture, SOON, create_spark_context, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::running::{Fault, send};
use doyen_tests::{ports, wait};
use http_body_util::BodyExt;
use serde_json::{Value, json};
use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// Requests are held for 5 s, and silent clients are given 6 s.
const SHORT_TIMES: &str = "akka.http.server { request-timeout = 5s, idle-timeout = 6s }\n";

struct MockedGateway {
    cluster: Fixture,
    gateway: SocketAddr,
    service: Arc<Service>,
    port: String,
    folder: TempDir,
}

impl MockedGateway {
    /// One server with logins and the cluster's TLS.
    async fn start(extra: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();

        let tls = cluster_tls(&Authority::new(folder.path(), "ca").unwrap());
        let builder = mock::options(folder.path(), 1).login("admin");
        let (cluster, gateways) = start_servers(builder.settings(tls).settings(extra)).await;
        let (service, port) = Service::start().await;
        Self {
            gateway: gateways[0],
            cluster,
            service,
            port,
            folder,
        }
    }

    fn user(&self, name: &str) -> String {
        self.cluster
            .tokens()
            .add(name, &["contexts", "spark-connect"])
    }

    fn api(&self, token: &str) -> Api {
        self.cluster.bearer(token)
    }

    /// A context whose service is the mock.
    async fn create(&self, token: &str, name: &str, settings: Query<'_>) {
        let settings = [settings, &[("spark.mock.port", &self.port)]].concat();
        let api = self.api(token);
        // A short request timeout may end the request first.
        api.create_context(name, &settings).await.unwrap();
        api.wait_context(name, &["RUNNING"], SOON).await.unwrap();
    }

    async fn channel(&self, token: &str, context: &str) -> Channel {
        let channel = Channel::open(self.gateway).await;
        channel.of(token).with("context", context)
    }

    /// User, method, status and outcome of the audit log's lines about Spark Connect.
    fn audited(&self) -> Value {
        let lines = self.cluster.audit().into_iter().filter_map(|line| {
            let (_, method) = line["path"].as_str()?.split_once("ConnectService/")?;
            Some(json!([
                line["user"],
                method,
                line["status"],
                line["outcome"]
            ]))
        });
        lines.collect()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_are_authorized_per_user() {
    let site = MockedGateway::start("").await;
    let al = site.user("al");
    let bo = site.user("bo");
    let without = site.cluster.tokens().add("al", &["contexts", "jobs"]);
    site.create(&al, "own", &[]).await;
    let stranger = Channel::open(site.gateway).await;
    let own = stranger.with("context", "own");

    let channel = own.of(&al).with("cookie", "c").with("doyen-token", "mine");
    let as_bo = framed(b"\x0a\x01s\x12\x04\x0a\x02bo");
    let bound = framed(b"\x0a\x01s\x12\x04\x0a\x02bo\x12\x08\x0a\x02al\x12\x02al");
    let answer = channel.send("Config", whole(as_bo.clone())).await;
    assert_eq!((answer.code, &answer.bytes), (0, &bound));
    let answer = channel.send("AddArtifacts", whole(as_bo.repeat(3))).await;
    assert_eq!(answer.bytes, bound.repeat(3));
    channel.call("ReleaseExecute", "s").await.is(0, "");
    let headers = site.service.calls.lock().unwrap()[0].clone();
    let mut names: Vec<_> = headers.keys().map(|name| name.as_str()).collect();
    names.sort_unstable();
    assert_eq!(
        names,
        [
            "content-type",
            "doyen-session",
            "doyen-token",
            "doyen-user",
            "te"
        ]
    );
    assert!(site.service.last_token().starts_with("mock-"));

    // These share the connection, and so would find its link.
    for (channel, code, words) in [
        (own.clone(), 16, "requires a login"),
        (own.of("doyen_unknown"), 16, "invalid"),
        (own.of(&without), 7, "lacks the permission spark-connect"),
        (own.of(&bo), 5, "context own not found"),
        (stranger.of(&al).with("context", "no"), 5, "no not found"),
        (stranger.of(&al), 3, ";context=NAME"),
    ] {
        channel.call("Config", "s").await.is(code, words);
    }
    channel.call("NewMethod", "s").await.is(12, "3.5 to 4.3");
    assert_eq!(site.service.calls.lock().unwrap().len(), 3);
    let expected = json!([
        ["al", "Config", 200, "ok"],
        ["al", "AddArtifacts", 200, "ok"],
        [null, "Config", 401, "refused"],
        [null, "Config", 401, "refused"],
        ["al", "Config", 403, "refused"],
        ["bo", "Config", 404, "refused"],
        ["al", "Config", 404, "failed"],
        ["al", "Config", 400, "failed"],
        ["al", "NewMethod", 501, "failed"],
    ]);
    assert_eq!(site.audited(), expected);
    for (labels, count) in [("Config\",code=\"16", 2), ("ReleaseExecute\",code=\"0", 1)] {
        let sample = format!("doyen_connect_calls_total{{method=\"{labels}\"}}");
        assert_eq!(metric(&site.cluster, 0, &sample).await, count);
    }

    let running = channel.execute("slow").await;
    site.cluster.tokens().revoke_all();
    let ended = timeout(SOON, Answer::read(running)).await.unwrap();
    assert!(ended.is_err(), "{ended:?}");
    // Tokens follow from their place in the file.
    site.cluster.tokens().add("admin", &["*"]);
    let again = site.channel(&al, "own").await;
    again.call("Config", "s").await.is(16, "invalid");
    stop_clean(site.cluster, &["own"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocation_ends_calls_and_sessions() {
    let site = MockedGateway::start("").await;
    let permissions = ["contexts", "jobs", "spark-connect"];
    let al = site.user("al");
    site.create(&al, "own", &[]).await;
    let post = async |token: &str, path: String, body: &'static str| {
        site.api(token).call(Call::post(path, body)).await.unwrap()
    };
    for (user, grantee) in [("bo", "user=bo"), ("cy", "role=team")] {
        let token = site
            .cluster
            .tokens()
            .add_with_roles(user, &permissions, &["team"]);
        let grants = format!("/contexts/own/grants?{grantee}");
        let channel = site.channel(&token, "own").await;
        channel
            .call("Config", "s")
            .await
            .is(5, "context own not found");
        assert_eq!(
            post(&al, format!("{grants}&right=see"), "").await.status,
            200
        );
        channel
            .call("Config", "s")
            .await
            .is(7, "ask al for the right to use it");
        assert_eq!(
            post(&al, format!("{grants}&right=use"), "").await.status,
            200
        );
        channel.call("Config", "s").await.is(0, "");
        let running = channel.execute("slow").await;
        let attach = r#"{"conf": {"doyen.context": "own"}}"#;
        let session = post(&token, "/sessions".into(), attach)
            .await
            .expect(&[201])
            .unwrap();
        let session = format!("/sessions/{}", session.json()["id"]);
        let idle = wait::until("the session is idle", SOON, async || {
            let state = site.api(&token).get(&session).await.unwrap().json()["state"].clone();
            (state == "idle").then_some(()).ok_or(state.to_string())
        });
        idle.await.unwrap();

        site.api(&al)
            .call(Call::delete(grants))
            .await
            .unwrap()
            .expect(&[200])
            .unwrap();
        let ended = timeout(SOON, Answer::read(running)).await.unwrap();
        assert!(ended.is_err(), "{ended:?}");
        for action in ["statements", "completion"] {
            let code = r#"{"code": "1", "kind": "sql"}"#;
            let refused = post(&token, format!("{session}/{action}"), code).await;
            assert_eq!(refused.status, 403, "{}", refused.brief());
        }
    }
    stop_clean(site.cluster, &["own"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_and_stalled_clients_are_isolated() {
    let site = MockedGateway::start(SHORT_TIMES).await;
    let al = site.user("al");
    site.create(&al, "own", &[]).await;
    let mut silent = TcpStream::connect(site.gateway).await.unwrap();
    let channel = site.channel(&al, "own").await;
    let cut_short = request("session")[..9].to_vec();
    for (body, code, words) in [
        (unfinished(vec![0, 0, 0x40, 0, 0]), 8, "limit of 4194304"),
        (whole(vec![1, 0, 0, 0, 0]), 12, "compressed"),
        (whole(framed(b"\x0a\x01s\x1a\x0a")), 3, "protobuf"),
        (whole(cut_short.clone()), 3, "ends within a message"),
        (unfinished(cut_short), 4, "stalled for 6 s"),
    ] {
        channel.send("ExecutePlan", body).await.is(code, words);
    }
    assert_eq!(site.service.calls.lock().unwrap().len(), 0);
    let closed = timeout(SOON, silent.read_to_end(&mut Vec::new())).await;
    closed.unwrap().unwrap();

    let unread = channel.execute("endless").await;
    let stopped = wait::until("the result stops", SOON, async || {
        let before = site.service.produced.load(Relaxed);
        sleep(Duration::from_millis(300)).await;
        let now = site.service.produced.load(Relaxed);
        (now == before).then_some(now).ok_or(now.to_string())
    });
    let held = stopped.await.unwrap();
    assert!(held < 8 << 20, "{held} bytes are on their way");
    let other = site.channel(&al, "own").await;
    let large = framed(&[&b"\x1a\x80\x80\xc0\x01"[..], &vec![7; 3 << 20]].concat());
    let echoed = other.send("AnalyzePlan", whole(large.clone())).await;
    assert!(echoed.bytes[5..].starts_with(&large[5..]));
    let mut body = unread.into_body();
    let mut read = 0;
    while read < 3 * held {
        let frame = body.frame().await.unwrap().unwrap();
        read += frame.into_data().unwrap().len();
    }
    drop(body);
    stop_clean(site.cluster, &["own"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn broken_driver_connection_is_retryable() {
    let site = MockedGateway::start("").await;
    let al = site.user("al");
    site.create(&al, "own", &[]).await;
    let channel = site.channel(&al, "own").await;
    let reset = channel.call("Config", "reset").await;
    reset.is(1, "Spark has reset the call");

    let between_messages = channel.execute("slow").await;
    site.service.break_connections();
    let ended = Answer::read(between_messages).await.unwrap();
    ended.is(14, "is lost");

    let within_a_message = channel.execute("half").await;
    site.service.break_connections();
    let ended = Answer::read(within_a_message).await;
    assert!(ended.is_err(), "{ended:?}");

    // The driver's own port answers nothing but a server's handshake.
    let port = logged_port(&site.cluster, "own", "for Spark Connect gateways").await;
    let mut direct = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let plain_hello = b"\x00\x1c{\"nonce\":\"\",\"tls_name\":null}";
    direct.write_all(plain_hello).await.unwrap();
    assert_eq!(direct.read(&mut [0]).await.unwrap(), 0);
    stop_clean(site.cluster, &["own"]).await;
}

/// They follow no name to another user's context.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_wait_for_restarts() {
    let port = ports::free(1).unwrap()[0];
    let one_port = format!("{SHORT_TIMES}doyen.connect.driver-ports = \"{port}-{port}\"\n");
    let site = MockedGateway::start(&one_port).await;
    let al = site.user("al");
    let bo = site.user("bo");
    let gate = site.folder.path().join("gate");
    let settings = [
        ("spark.mock.gate", gate.to_str().unwrap()),
        ("launcher.spark.driver.supervise", "true"),
    ];
    let api = site.api(&al);
    let channel = site.channel(&al, "own").await;
    tokio::join!(site.create(&al, "own", &settings), async {
        api.wait_context("own", &["STARTED"], SOON).await.unwrap();
        let held = channel.call("Config", "s").await;
        held.is(14, "context own is STARTED");
        fs::write(&gate, "").unwrap();
    });
    channel.call("Config", "s").await.is(0, "");

    let first = site.service.last_token();
    send(first["mock-".len()..].parse().unwrap(), Fault::Kill).unwrap();
    // The mock outlives the JVM, so the link breaks only when the driver exits.
    let told = wait::until("the session has ended", SOON, async || {
        let answer = channel.call("Config", "s").await;
        assert!(matches!(answer.code, 0 | 9 | 14), "{answer:?}");
        assert_eq!(site.service.last_token(), first);
        let has_ended = answer.message.contains("SESSION_CHANGED");
        has_ended.then_some(()).ok_or(answer.message)
    });
    told.await.unwrap();
    channel.call("Config", "next").await.is(0, "");
    assert_ne!(site.service.last_token(), first);

    site.create(&al, "second", &[]).await;
    let second = site.channel(&al, "second").await;
    let refused = second.call("Config", "s").await;
    refused.is(9, "no port of doyen.connect.driver-ports is free");

    api.delete_context("own").await.unwrap();
    let freed = wait::until("the driver's port is free", SOON, async || {
        let listener = std::net::TcpListener::bind(("127.0.0.1", port));
        listener.map(drop).map_err(|error| error.to_string())
    });
    freed.await.unwrap();
    api.wait_context("own", &["FINISHED"], SOON).await.unwrap();
    site.create(&bo, "own", &[]).await;
    let of_bo = site.channel(&bo, "own").await;
    of_bo.call("Config", "s").await.is(0, "");
    channel.call("Config", "s").await.is(5, "own not found");
    stop_clean(site.cluster, &["own", "second"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connected_client_prevents_idle_timeout() {
    let site = MockedGateway::start("").await;
    let al = site.user("al");
    let api = site.api(&al);
    let channel = site.channel(&al, "own").await;
    let idle = [("doyen.idle-timeout", "3s")];
    site.create(&al, "own", &idle).await;
    channel.call("Config", "s").await.is(0, "");
    sleep(Duration::from_secs(5)).await;
    assert_eq!(api.context_state("own").await.unwrap(), "RUNNING");
    drop(channel);
    api.wait_context("own", &["FINISHED"], SOON).await.unwrap();
    let connections = metric(&site.cluster, 0, "doyen_connect_connections");
    assert_eq!(connections.await, 0);

    api.create_process_context("plain").await.unwrap();
    let created = create_spark_context(&api, "no-jar", &[], SOON);
    created.await.unwrap();
    for (context, code, words) in [
        ("own", 5, "context own not found"),
        ("plain", 9, "it runs no Spark"),
        ("no-jar", 9, "run `doyen jvm install --connect`"),
    ] {
        let channel = site.channel(&al, context).await;
        channel.call("Config", "s").await.is(code, words);
    }
    stop_clean(site.cluster, &["plain", "no-jar"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_context_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = mock::options(folder.path(), 1).start().await;
    let api = cluster.api(0);
    create_spark_context(&api, "old", &[], SOON).await.unwrap();
    cluster.stop(0).await.unwrap();
    let port = ports::free(1).unwrap()[0];
    let config = &cluster.server(0).config;
    let before = fs::read_to_string(config).unwrap();
    fs::write(config, format!("{before}doyen.connect.port = {port}\n")).unwrap();
    cluster.start_server(0).unwrap();
    cluster.wait_up(&[0]).await.unwrap();
    let channel = Channel::open(([127, 0, 0, 1], port).into()).await;
    let refused = channel.with("context", "old").call("Config", "s").await;
    refused.is(9, "started without doyen.connect.port");
    stop_clean(cluster, &["old"]).await;
}

#[needs(Heavy, Hosts, Java)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn driver_on_another_host() {
    let folder = tempfile::tempdir().unwrap();
    let builder = mock::options(folder.path(), 2).settings("doyen.connect.port = 15002\n");
    let site = doyen_tests::site::Site::start(builder.into_options(), 1, false).await;
    let site = site.unwrap();
    let api = site.cluster.api(0);
    create_spark_context(&api, "far", &[], SOON).await.unwrap();
    for server in 0..2 {
        let host = site.cluster.server(server).host.address();
        let channel = Channel::open((host, 15002).into()).await;
        // These words come from the driver's JVM.
        let answer = channel.with("context", "far").call("Config", "s").await;
        answer.is(9, "lacks the service's jar");
    }
    stop_clean(site.cluster, &["far"]).await;
}
