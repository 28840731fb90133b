//! Data files in both clients.

use super::support::User;
use doyen_tests::api::encode;
use doyen_tests::cli::Background;
use doyen_tests::fixtures::{cluster, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::needs::Need;
use serde_json::json;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use tokio::io::{AsyncReadExt, copy};
use tokio::net::{TcpListener, TcpStream};

/// No two parts are alike, and it is no text.
fn content() -> Vec<u8> {
    (0..300_000_u32).flat_map(u32::to_le_bytes).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upload_list_download_and_delete() {
    let cluster = cluster(1).await;
    let user = User::new(&[cluster.url(0)]);
    user.write("prices.bin", content());
    user.write("empty", "");
    let name = user.run("data upload prices.bin").await.ok().to_owned();
    assert!(name.starts_with("prices.bin-2"), "{name}");
    let odd = user.run_with("data upload empty --json --prefix", &["a ?#ü"]);
    let odd = odd.await.json()["name"].as_str().unwrap().to_owned();
    let listed = user.run("data list --json").await.json();
    assert_eq!([&listed[0]["name"], &listed[1]["name"]], [&name, &odd]);
    assert!(user.run("data").await.ok().contains(&name));

    user.run(&format!("data download {name} -o copy"))
        .await
        .ok();
    assert!(std::fs::read(user.path("copy")).unwrap() == content());
    assert_eq!(user.run_with("data download", &[&odd]).await.ok(), "");
    let missing = user.run("data download none -o copy").await;
    missing.fails(1, "No such data file none");
    assert!(std::fs::read(user.path("copy")).unwrap() == content());
    let into_folder = user.run(&format!("data download {name} -o .")).await;
    into_folder.fails(2, "regular file");
    // Both streams are redirected to files, which must not be replaced.
    let printed = user.run_with("data download -o /dev/stdout", &[&odd]).await;
    assert_eq!(printed.ok(), "");
    let into_stream = user.run_with("data download -o /dev/stderr", &[&odd]).await;
    into_stream.fails(2, "regular file");
    let with_slash = user.run("data upload empty --prefix a/b").await;
    with_slash.fails(1, "must not contain");

    for name in [&name, &odd] {
        user.run_with("data delete", &[name]).await.ok();
    }
    let again = user.run_with("data delete", &[&name]).await;
    again.fails(1, "there is no data file");
    assert_eq!(user.run("data --json").await.json(), json!([]));
    stop_clean(cluster, &[]).await;
}

/// The URL of a relay that cuts each response after 500,000 bytes, and the number of its cuts.
async fn cutting_relay(server: SocketAddr) -> (String, Arc<AtomicU32>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let cuts = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&cuts);
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = TcpStream::connect(server).await.unwrap();
            let (mut requests, mut to_client) = client.split();
            let (responses, mut to_server) = server.split();
            let mut responses = responses.take(500_000);
            tokio::select! {
                biased;
                _ = copy(&mut responses, &mut to_client) => {
                    counter.fetch_add(1, Ordering::SeqCst);
                }
                _ = copy(&mut requests, &mut to_server) => {}
            }
        }
    });
    (url, cuts)
}

#[needs(Clients)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_download_resumes_or_leaves_nothing() {
    let cluster = cluster(1).await;
    let python = Need::Clients.python();
    let (relay, cuts) = cutting_relay(cluster.server(0).http_address()).await;
    let stored = cluster.api(0).call(Call::post("/data/f", content())).await;
    let stored = stored.unwrap().json();
    let name = stored["result"]["filename"].as_str().unwrap();
    let user = User::new(&[relay.clone(), cluster.url(0)]);
    user.install_client(&python).await;
    let in_python = |arguments: &str, file: &str| {
        let mut command = user.command(&python);
        let call = format!("Client({arguments}).download_data('{name}', '{file}')");
        command.env("PYTHONPATH", "site").arg("-c");
        command.arg(format!("from doyen_client import Client; {call}"));
        Background::new(command).end()
    };
    user.run(&format!("data download {name} -o one")).await.ok();
    in_python("", "two").await.ok();
    assert_eq!(cuts.load(Ordering::SeqCst), 2);
    for file in ["one", "two"] {
        assert!(
            std::fs::read(user.path(file)).unwrap() == content(),
            "{file}"
        );
    }

    let line = format!("data download {name} -o lost --url {relay} --retry-for 0");
    user.run(&line).await.fails(69, "lost the connection");
    let ended = in_python(&format!("'{relay}', retry_for=0"), "lost").await;
    ended.fails(1, "UnavailableError");
    for entry in std::fs::read_dir(user.path("")).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        assert!(name != "lost" && !name.starts_with(".doyen"), "{name}");
    }
    stop_clean(cluster, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_one_of_concurrent_deletions_succeeds() {
    let cluster = cluster(1).await;
    let api = cluster.api(0);
    for _ in 0..10 {
        let stored = api.call(Call::post("/data/f", "x")).await.unwrap().json();
        let path = format!(
            "/data/{}",
            encode(stored["result"]["filename"].as_str().unwrap())
        );
        let delete = async || api.call(Call::delete(&*path)).await.unwrap().status;
        let mut statuses = <[u16; 3]>::from(tokio::join!(delete(), delete(), delete()));
        statuses.sort_unstable();
        assert_eq!(statuses, [200, 400, 400]);
    }
    stop_clean(cluster, &[]).await;
}
