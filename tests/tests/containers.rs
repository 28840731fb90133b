//! Servers in containers on one kernel: one boot id, and each sees only its own processes.

use doyen_tests::api::Api;
use doyen_tests::cli::{self, Run};
use doyen_tests::fixtures::{Fixture, SOON, drivers};
use doyen_tests::load::{ORDERS, Stream};
use doyen_tests::running::{Fault as Signal, send};
use doyen_tests::site::{Fault, Site, Victim};
use serde_json::Value;
use std::time::Duration;

/// So long that no test sees it expire.
const LEASE: &str = "1h";

async fn site() -> Site {
    let builder = Fixture::servers(2)
        .in_containers()
        .settings("custom-downing.stable-after = 120s");
    Site::start(builder.into_options(), 1, false).await.unwrap()
}

/// A context with a restart policy on the singleton holder, and a job that runs for ever.
async fn stream(site: &Site) -> Stream {
    let api = site.cluster.api(0);
    let settings = [
        ("doyen.engine", "process"),
        ("doyen.restart.policy", "on-failure"),
        ("doyen.restart.lease", LEASE),
    ];
    let created = api.create_context(ORDERS, &settings).await.unwrap();
    created.expect(&[200]).unwrap();
    let stream = Stream::start_executable(&api, site.cluster.path()).await;
    let stream = stream.unwrap();
    stream.next_batch(SOON).await.unwrap();
    stream
}

async fn restart_cause(api: &Api, attempt: u32) -> String {
    let context = api.wait_attempt(ORDERS, "RUNNING", attempt, SOON).await;
    let context: Value = context.unwrap();
    context["restartCause"].as_str().unwrap().to_owned()
}

#[test]
fn image_variable_is_checked() {
    let folder = tempfile::tempdir().unwrap();
    let data_dir = format!("doyen.data-dir={}", folder.path().display());
    for (value, is_valid) in [("1", true), ("FALSE", true), ("", true), ("maybe", false)] {
        let mut check = cli::doyen("config check --skip-host-checks --set");
        let output = check.arg(&data_dir).env("DOYEN_STOP_DRIVERS", value).run();
        let said = output.text();
        assert_eq!(output.is_ok(), is_valid, "{value}: {said}");
        assert!(is_valid || said.contains("DOYEN_STOP_DRIVERS"), "{said}");
    }
}

/// The lock of an earlier attempt says nothing of a driver in another container.
#[needs(Java, Hosts, Containers)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn free_lock_proves_no_death() {
    let mut site = site().await;
    let holder = site.cluster.holder().await.unwrap();
    let api = site.cluster.api(holder);
    let stream = stream(&site).await;
    let first_host = stream.next_batch(SOON).await;
    let first_driver = drivers(&site.cluster)[0];
    // The holder is left with more drivers than the other server, which gets the second attempt.
    for name in ["there", "here"] {
        api.create_process_context(name).await.unwrap();
    }
    let deleted = api.delete_context("there").await.unwrap();
    deleted.expect(&[200]).unwrap();
    send(first_driver, Signal::Kill).unwrap();
    assert!(restart_cause(&api, 2).await.contains("ended unexpectedly"));
    assert_ne!(stream.next_batch(SOON).await.unwrap(), first_host.unwrap());

    let deleted = api.delete_context("here").await.unwrap();
    deleted.expect(&[200]).unwrap();

    // Without a connection to the driver, the holder checks it every second.
    let paused = Fault::PauseDriver(Victim::WithDriver);
    site.suffer(paused, Duration::from_secs(5)).await.unwrap();
    stream.next_batch(SOON).await.unwrap();
    assert_eq!(stream.overlaps(), [""; 0]);
    api.wait_attempt(ORDERS, "RUNNING", 2, SOON).await.unwrap();
}

#[needs(Java, Hosts, Containers)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopped_container_moves_its_drivers() {
    let mut site = site().await;
    let holder = site.cluster.holder().await.unwrap();
    let api = site.cluster.api(1 - holder);
    let stream = stream(&site).await;
    let first_host = stream.next_batch(SOON).await.unwrap();
    let settings = [("doyen.engine", "process"), ("doyen.placement", "local")];
    let created = api.create_context("no-policy", &settings).await.unwrap();
    created.expect(&[200]).unwrap();

    assert!(site.cluster.stop(holder).await.unwrap().success());
    assert!(restart_cause(&api, 2).await.contains("told to end"));
    assert_ne!(stream.next_batch(SOON).await.unwrap(), first_host);
    assert_eq!(stream.overlaps(), [""; 0]);
    let ended = api.wait_context("no-policy", &["KILLED"], SOON).await;
    ended.unwrap();
}

#[needs(Java, Hosts, Containers)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_volume_proves_drivers_gone() {
    let mut site = site().await;
    let holder = site.cluster.holder().await.unwrap();
    let api = site.cluster.api(1 - holder);
    let stream = stream(&site).await;
    // An open namespace keeps its number, so the next container cannot get the same one.
    let namespace = format!("/proc/{}/ns/pid", drivers(&site.cluster)[0]);
    let _namespace = std::fs::File::open(namespace).unwrap();
    site.cluster.kill(holder).await.unwrap();
    // The other server has taken over, and checks the driver every second.
    api.create_process_context("meanwhile").await.unwrap();
    tokio::time::sleep(Duration::from_secs(3)).await;
    api.wait_attempt(ORDERS, "RUNNING", 1, SOON).await.unwrap();

    site.cluster.start_server(holder).unwrap();
    assert!(restart_cause(&api, 2).await.contains("ended unexpectedly"));
    stream.next_batch(SOON).await.unwrap();
    assert_eq!(stream.overlaps(), [""; 0]);
}
