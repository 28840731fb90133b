//! A slow name server, and servers that fall silent at each step of a new connection.

use super::connections::site;
use super::{STORE_CALL, commit, open, options, reports, server};
use doyen::store::postgres::diagnosis::diagnose;
use doyen_tests::fixtures::{CONTEXT, SOON, prepare_process_context, stop_clean};
use doyen_tests::services::delay::Delay;
use doyen_tests::services::names::{HangingPeer, NameServer, SilentPeer};
use doyen_tests::wait;
use futures_util::future::join_all;
use serde_json::{Value, json};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::time::timeout;

/// With several hosts, `connect_timeout` also shortens the login.
fn twice(address: SocketAddr) -> String {
    format!("postgres://doyen@{address},{address}/postgres?connect_timeout=1")
}

/// Checks the message for a server that sends only these bytes, and that the client hangs up.
async fn check_step(response: &'static [u8], words: &str) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let store = open(&twice(listener.local_addr().unwrap()), STORE_CALL);
    let closed = std::sync::Arc::new(Notify::new());
    let notify = closed.clone();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let notify = notify.clone();
            tokio::spawn(async move {
                let _ = client.write_all(response).await;
                let _ = client.read_to_end(&mut Vec::new()).await;
                notify.notify_one();
            });
        }
    });
    reports(&store, words).await;
    timeout(SOON, closed.notified()).await.unwrap();
}

#[tokio::test]
async fn timeout_names_its_step() {
    let silent = SilentPeer::at((Ipv4Addr::LOCALHOST, 0).into());
    let store = open(&twice(silent.address()), STORE_CALL);
    let steps = join_all([
        check_step(b"", "the login failed: timed out after 1s"),
        check_step(b"S", "the TLS handshake failed: timed out after 1s"),
        check_step(b"N", "the login failed: timed out after 1s"),
        // No TLS, AuthenticationOk and ReadyForQuery.
        check_step(
            b"NR\0\0\0\x08\0\0\0\0Z\0\0\0\x05I",
            "logs in and then waits",
        ),
    ]);
    tokio::join!(steps, reports(&store, "connecting failed"));
}

#[needs(Heavy, Postgres)]
#[tokio::test]
async fn slow_server_is_connected() {
    let server = server().await;
    let distance = Delay::start(server.port).await.unwrap();
    // The login takes over 2 s, and the rest over 10 s.
    distance.set(Duration::from_millis(1_100));
    let url = format!(
        "postgres://doyen@127.0.0.1:{0},127.0.0.1:{0}/postgres",
        distance.port
    );
    commit(&open(&url, Duration::from_secs(3)), "a").await;
}

#[needs(Heavy)]
#[tokio::test]
async fn probe_allows_a_slow_login() {
    let peer = HangingPeer::at((Ipv4Addr::LOCALHOST, 0).into());
    let options = options(
        &format!("postgres://doyen@{}/a", peer.address()),
        STORE_CALL,
    );
    let problem = diagnose(&options).await.unwrap().to_string();
    assert!(problem.contains("timed out after 8s"), "{problem}");
}

#[needs(Heavy, Postgres, Mounts)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_name_server_is_silent() {
    let Some(names) = NameServer::isolate() else {
        return; // Not a skip: it has run in its own namespaces
    };
    let server = server().await;
    // Nothing listens at the other addresses.
    names.set(
        "db1.test",
        &[Ipv4Addr::new(127, 0, 0, 2), Ipv4Addr::LOCALHOST],
    );
    names.set("db2.test", &[Ipv4Addr::new(127, 0, 0, 3)]);
    let url = format!(
        "postgres://doyen@db1.test:{0},db2.test:{0}/postgres",
        server.port
    );
    let cluster = site(&url, 1).await;
    names.silence_first(true);
    let api = cluster.api(0);
    prepare_process_context(&api).await.unwrap();
    let disconnect = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
        WHERE application_name = 'doyen'";
    server.sql(disconnect).unwrap();
    commit(&open(&url, STORE_CALL), "a").await;
    let job = async || api.run_job(CONTEXT, "quick", "quick", &Value::Null).await;
    assert_eq!(
        wait::until("a job runs", SOON, job).await.unwrap(),
        json!({"ok": true})
    );
    let slow = doyen_support::health::Cause::SlowLookup;
    crate::health::assert_named(&cluster, 0, slow, "db1.test").await;
    let unknown = open("postgres://doyen@db3.test/postgres", STORE_CALL);
    reports(&unknown, "the look-up of db3.test failed").await;
    stop_clean(cluster, &[CONTEXT]).await;
}

#[needs(Postgres, Mounts)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_driver_needs_no_lookup() {
    let Some(names) = NameServer::isolate() else {
        return; // Not a skip: it has run in its own namespaces
    };
    let server = server().await;
    names.set("db.test", &[Ipv4Addr::LOCALHOST]);
    let cluster = site(
        &format!("postgres://doyen@db.test:{}/postgres", server.port),
        1,
    )
    .await;
    names.silence_all(true);
    prepare_process_context(&cluster.api(0)).await.unwrap();
    stop_clean(cluster, &[CONTEXT]).await;
}
