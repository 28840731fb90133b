//! A driver moves from server to server, and its context stays.

use super::{ECHO, THROUGH_SERVERS, echoes, has_echoed, large};
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{CONTEXT, Fixture, SOON, cluster_with, drivers, stop_clean};
use doyen_tests::running::Fault;
use doyen_tests::services::postgres::Postgres;
use doyen_tests::wait;
use std::fs;

async fn site(servers: usize, lease: &str) -> Fixture {
    with_context(cluster_with(servers, THROUGH_SERVERS).await, lease).await
}

async fn with_context(cluster: Fixture, lease: &str) -> Fixture {
    let api = cluster.api(0);
    api.upload_executable("echo", ECHO).await.unwrap();
    let settings = [
        ("doyen.engine", "process"),
        ("doyen.restart.policy", "on-failure"),
        ("doyen.restart.lease", lease),
    ];
    let created = api.create_context(CONTEXT, &settings).await.unwrap();
    created.expect(&[200]).unwrap();
    cluster
}

/// The server that the only driver has connected to last, by its log.
fn server_in_use(cluster: &Cluster) -> Option<usize> {
    let mut folders = fs::read_dir(cluster.data_dir().join("drivers")).ok()?;
    let log = fs::read_to_string(folders.next()?.ok()?.path().join("driver.log")).ok()?;
    let line = log
        .lines()
        .rfind(|line| line.contains("using the stores through"))?;
    let (used, _) = line.split_once("previous")?;
    (0..cluster.len()).find(|index| used.contains(&cluster.server(*index).address()))
}

async fn until_not_at(cluster: &Cluster, left: Option<usize>) -> usize {
    let moved = async || {
        server_in_use(cluster)
            .filter(|now| Some(*now) != left)
            .ok_or("not yet")
    };
    wait::until("the driver has another server", SOON, moved)
        .await
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_driver_leaves_failed_server() {
    let mut cluster = site(3, "60s").await;
    let driver = drivers(&cluster);
    for fault in [Fault::Kill, Fault::Terminate, Fault::Stop] {
        let used = until_not_at(&cluster, None).await;
        cluster.fault(used, fault).unwrap();
        let next = until_not_at(&cluster, Some(used)).await;
        echoes(&cluster.api(next), CONTEXT, &format!("{fault:?}")).await;
        if matches!(fault, Fault::Stop) {
            cluster.fault(used, Fault::Kill).unwrap();
        }
        cluster.reap(used, SOON).await.unwrap();
        cluster.start_server(used).unwrap();
        cluster.wait_up(&[0, 1, 2]).await.unwrap();
    }
    assert_eq!(drivers(&cluster), driver);
    stop_clean(cluster, &[CONTEXT]).await;
}

#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_idle_driver_stores_log() {
    let mut cluster = site(3, "60s").await;
    let used = until_not_at(&cluster, None).await;
    // Heartbeats and polls slow down after 10 s (E21).
    tokio::time::sleep(std::time::Duration::from_secs(16)).await;
    cluster.fault(used, Fault::Stop).unwrap();
    let api = cluster.api(until_not_at(&cluster, Some(used)).await);
    let left = format!("{}: it ", cluster.server(used).address());
    let is_logged = async || {
        let log = api
            .get(format!("/contexts/{CONTEXT}/log"))
            .await
            .unwrap()
            .text();
        log.contains(&left).then_some(()).ok_or(log)
    };
    wait::until("the log shows the move", SOON, is_logged)
        .await
        .unwrap();
    echoes(&api, CONTEXT, "first").await;
    cluster.kill(used).await.unwrap();
    // It may be server 0, through which the context is deleted.
    cluster.start_server(used).unwrap();
    cluster.wait_up(&[0, 1, 2]).await.unwrap();
    stop_clean(cluster, &[CONTEXT]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn result_waits_for_a_server() {
    let mut cluster = site(1, "10m").await;
    let driver = drivers(&cluster);
    let [go, runs] = ["go", "runs"].map(|name| cluster.path().join(name));
    let waits = format!("\nuntil [ -e {go:?} ]; do sleep 0.1; done\n");
    let script = format!("{}echo run >> {runs:?}\n", ECHO.replacen('\n', &waits, 1));
    let api = cluster.api(0);
    api.upload_executable("waits", script).await.unwrap();
    let config = large("waited");
    let job = api
        .start_job(CONTEXT, "waits", "waits", &config)
        .await
        .unwrap();
    api.wait_job(&job, "RUNNING", SOON).await.unwrap();

    cluster.kill(0).await.unwrap();
    fs::write(go, "").unwrap();
    wait::until("the job has ended", SOON, async || fs::metadata(&runs))
        .await
        .unwrap();
    cluster.start_server(0).unwrap();
    cluster.wait_up(&[0]).await.unwrap();

    has_echoed(&cluster.api(0), &job, &config).await;
    assert_eq!(fs::read_to_string(runs).unwrap(), "run\n");
    assert_eq!(drivers(&cluster), driver);
    stop_clean(cluster, &[CONTEXT]).await;
}

#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_job_during_binary_store_outage() {
    let mut store = Postgres::start().await.unwrap();
    let url = store.url(store.port);
    let site =
        format!("{THROUGH_SERVERS}doyen {{ binary-store = postgres, postgres.url = {url:?} }}\n");
    let cluster = with_context(cluster_with(1, &site).await, "10m").await;
    let api = cluster.api(0);
    store.kill();
    let query = [("cp", "echo"), ("mainClass", "echo"), ("context", CONTEXT)];
    let refused = api.submit(&query, &large("early")).await.unwrap();
    refused.expect(&[503]).unwrap();
    store.restart().await.unwrap();
    let config = large("later");
    let start = async || api.start_job(CONTEXT, "echo", "echo", &config).await;
    let job = wait::until("the job is accepted", SOON, start)
        .await
        .unwrap();
    has_echoed(&api, &job, &config).await;
    stop_clean(cluster, &[CONTEXT]).await;
}
