//! The verbs that look at a running server, and the one that makes it leave.

use doyen_tests::api::Api;
use doyen_tests::cli::Run;
use doyen_tests::cluster::STOP_WITHIN;
use doyen_tests::fixtures::{CONTEXT, SOON, cluster, prepare_process_context, stop_clean};
use doyen_tests::http::Client;
use doyen_tests::running::{ChildProcess, Fault};
use doyen_tests::{cli, leftovers, ports, wait};
use serde_json::Value;
use std::net::Ipv4Addr;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_and_leave() {
    let mut cluster = cluster(3).await;
    prepare_process_context(&cluster.api(0)).await.unwrap();
    let holder = cluster.holder().await.unwrap();

    let table = cluster.doyen_at(holder, "members").run();
    for index in 0..3 {
        let address = cluster.server(index).address();
        assert!(table.ok().contains(&address), "{table:?}");
    }
    let json = cluster.doyen_at(holder, "members --json").run();
    let view: Value = serde_json::from_str(&json.stdout).unwrap();
    let servers = view["members"].as_array().unwrap().iter();
    assert_eq!(
        servers.filter(|member| member["role"] == "server").count(),
        3
    );

    let answer = cluster.doyen_at(holder, "leave --json").run().json();
    assert_eq!(answer["result"], "leaving");
    let status = cluster.reap(holder, STOP_WITHIN).await.unwrap();
    assert_eq!(status.code(), Some(0));
    let others = cluster.others(holder);
    cluster.wait_up(&others).await.unwrap();
    cluster.start_server(holder).unwrap();
    cluster.wait_up(&[0, 1, 2]).await.unwrap();
    stop_clean(cluster, &[CONTEXT]).await;
}

#[test]
fn unreachable_server_is_named() {
    let port = ports::free(1).unwrap()[0];
    let asked = cli::doyen(&format!("members --url http://127.0.0.1:{port}")).run();
    asked.fails(1, &port.to_string());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_signal_exits_1() {
    let mut cluster = cluster(2).await;
    cluster.fault(0, Fault::Terminate).unwrap();
    wait::until("it leaves", SOON, async || {
        let log = cluster.logs(50);
        if log.contains("a second signal stops at once") {
            Ok(())
        } else {
            Err(log)
        }
    })
    .await
    .unwrap();
    // It serves on for two seconds first.
    cluster.fault(0, Fault::Terminate).unwrap();
    let status = cluster.reap(0, SOON).await.unwrap();
    assert_eq!(status.code(), Some(1));
}

#[tokio::test]
async fn server_runs_without_a_file() {
    let home = tempfile::tempdir().unwrap();
    let free = ports::free(2).unwrap();
    let mut command = cli::doyen("server");
    command.env("XDG_DATA_HOME", home.path());
    command.arg(format!("--set=spark.jobserver.port={}", free[0]));
    command.arg(format!("--set=akka.remote.netty.tcp.port={}", free[1]));
    let mut server = ChildProcess::start(command, home.path(), "server").unwrap();
    let api = Api::new(Client::new((Ipv4Addr::LOCALHOST, free[0]).into()));
    wait::until("it is ready", SOON, async || api.ready().await)
        .await
        .unwrap_or_else(|error| panic!("{error:#}\n{}", server.stderr()));
    assert!(home.path().join("doyen/store/meta.sqlite").exists());
    server.send(Fault::Terminate).unwrap();
    let status = server.wait(STOP_WITHIN).await.unwrap();
    assert_eq!(status.code(), Some(0), "{}", server.stderr());
    leftovers::sweep(home.path(), SOON);
}
