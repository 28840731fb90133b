//! The verbs that look at a running server, and the one that makes it leave.

use doyen_tests::api::Api;
use doyen_tests::cluster::STOP_WITHIN;
use doyen_tests::fixtures::{CONTEXT, SOON, cluster, prepare_process_context, stop_clean};
use doyen_tests::http::Client;
use doyen_tests::program::find_doyen;
use doyen_tests::running::{Fault, Running};
use doyen_tests::{leftovers, ports, wait};
use serde_json::Value;
use std::net::Ipv4Addr;
use std::process::{Command, Output};

fn doyen(arguments: &[&str]) -> Output {
    Command::new(find_doyen()).args(arguments).output().unwrap()
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_shows_what_every_server_knows_and_leave_makes_one_leave() {
    let mut cluster = cluster(3).await;
    prepare_process_context(&cluster.api(0)).await.unwrap();
    let holder = cluster.holder().await.unwrap();
    let url = format!("http://127.0.0.1:{}", cluster.server(holder).http);

    let table = doyen(&["members", "--url", &url]);
    assert!(table.status.success(), "{table:?}");
    for index in 0..3 {
        let address = cluster.server(index).address();
        assert!(said(&table).contains(&address), "{}", said(&table));
    }
    let json = doyen(&["members", "--json", "--url", &url]);
    let view: Value = serde_json::from_str(&said(&json)).unwrap();
    let servers = view["members"].as_array().unwrap().iter();
    assert_eq!(
        servers.filter(|member| member["role"] == "server").count(),
        3
    );

    let left = doyen(&["leave", "--json", "--url", &url]);
    assert!(left.status.success(), "{left:?}");
    let answer: Value = serde_json::from_str(&said(&left)).unwrap();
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
fn a_server_that_is_not_there_is_named() {
    let port = ports::free(1).unwrap()[0];
    let asked = doyen(&["members", "--url", &format!("http://127.0.0.1:{port}")]);
    assert_eq!(asked.status.code(), Some(1));
    let error = String::from_utf8_lossy(&asked.stderr);
    assert!(error.contains(&port.to_string()), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_signal_ends_a_leaving_server_at_once_with_1() {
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
async fn without_a_file_one_server_serves_from_the_users_data_folder() {
    let home = tempfile::tempdir().unwrap();
    let free = ports::free(2).unwrap();
    let mut command = Command::new(find_doyen());
    command.env("XDG_DATA_HOME", home.path()).arg("server");
    command.arg(format!("--set=spark.jobserver.port={}", free[0]));
    command.arg(format!("--set=akka.remote.netty.tcp.port={}", free[1]));
    let mut server = Running::start(command, home.path(), "server").unwrap();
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
