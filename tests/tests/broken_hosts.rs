//! Work avoids a broken host. Each server has a small disk of its own.

use crate::backup::disks::{Disk, has_own_mounts};
use crate::health::{assert_gone, assert_named};
use anyhow::ensure;
use doyen_support::health::Cause;
use doyen_tests::api::Api;
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Fixture, SOON, stop_clean};
use doyen_tests::http::{Call, Reply};
use doyen_tests::services::postgres::Postgres;
use doyen_tests::{running, wait};
use hyper::Method;
use serde_json::{Value, json};
use std::fs;
use std::process::Command;

const LOCAL: [(&str, &str); 1] = [("doyen.placement", "local")];

/// Its binary `job` has 3 MB, which a host needs twice, and adds a line to the file `runs`.
async fn site(postgres: &Postgres, servers: usize) -> (Fixture, Vec<Disk>) {
    let mut cluster = Fixture::servers(servers)
        .postgres(&postgres.url(postgres.port))
        .prepare();
    let shared = cluster.data_dir();
    let all = Vec::from_iter(0..servers);
    fs::create_dir(&shared).unwrap();
    let mut disks = Vec::new();
    for &index in &all {
        let own = cluster.path().join(format!("host-{index}"));
        disks.push(Disk::of_size(&own, 48));
        let file = &cluster.server(index).config;
        let config = format!(
            "{}doyen {{ data-dir = {}, binaries-dir = {} }}\nspark.jobserver.daorootdir = {}\n\
             spark.context-settings.doyen.engine = process\n",
            fs::read_to_string(file).unwrap(),
            json!(own),
            json!(shared),
            json!(own.join("cache")),
        );
        fs::write(file, config).unwrap();
        cluster.start_server(index).unwrap();
    }
    cluster.wait_up(&all).await.unwrap();
    let script = format!(
        "#!/bin/sh\necho >> {}/runs\necho 7 >&3\nexit\n{}",
        cluster.path().display(),
        "#".repeat(3_000_000)
    );
    cluster
        .api(0)
        .upload_executable("job", script)
        .await
        .unwrap();
    (cluster, disks)
}

async fn submit(api: &Api, binary: &str, more: &[(&str, &str)]) -> Reply {
    let query = [
        ("cp", binary),
        ("mainClass", "m"),
        ("sync", "true"),
        ("timeout", "35"),
    ];
    api.submit(&[&query[..], more].concat(), &Value::Null)
        .await
        .unwrap()
}

async fn runs_once(cluster: &Cluster) {
    let reply = submit(&cluster.api(0), "job", &[]).await;
    assert_eq!(reply.json()["result"], 7, "{}", reply.brief());
    let runs = cluster.path().join("runs");
    assert_eq!(fs::read_to_string(&runs).unwrap(), "\n");
    fs::remove_file(runs).unwrap();
}

fn full_disk(cluster: &Cluster, index: usize) -> String {
    format!("server {} has a full disk", cluster.server(index).address())
}

#[track_caller]
fn assert_blames(reply: &Reply, words: &str) {
    assert!(
        reply.status == 500 && reply.text().contains(words),
        "{}",
        reply.brief()
    );
}

#[needs(Heavy, Mounts, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_avoids_a_full_disk() {
    if !has_own_mounts() {
        return; // Not a skip: it has run in a child process.
    }
    let postgres = Postgres::start().await.unwrap();
    let (cluster, disks) = site(&postgres, 3).await;
    let api = cluster.api(0);
    let holder = cluster.holder().await.unwrap();
    disks[holder].fill(0);
    for _ in 0..5 {
        runs_once(&cluster).await;
    }
    api.create_process_context("named").await.unwrap();
    let cause = full_disk(&cluster, holder);
    disks[holder].fill(500_000);
    assert_blames(&api.create_context("local", &LOCAL).await.unwrap(), &cause);
    assert_named(&cluster, holder, Cause::HostBroken, &cause).await;

    disks[holder].make_room();
    // A fault that was too short for the host's own test lasts until a context works there.
    let created = api.create_context("local", &LOCAL).await.unwrap();
    created.expect(&[200]).unwrap();
    assert_gone(&cluster, holder, Cause::HostBroken).await;
    stop_clean(cluster, &["named", "local"]).await;
}

#[needs(Mounts, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn binary_that_does_not_fit() {
    if !has_own_mounts() {
        return; // Not a skip: it has run in a child process.
    }
    let postgres = Postgres::start().await.unwrap();
    let (cluster, disks) = site(&postgres, 2).await;
    let api = cluster.api(0);
    let holder = cluster.holder().await.unwrap();
    let created = api.create_context("local", &LOCAL).await.unwrap();
    created.expect(&[200]).unwrap();

    // It fits on neither host, also once their caches are emptied.
    let large = format!("#!/bin/sh\n{}", "#".repeat(16_000_000));
    api.upload_executable("large", large).await.unwrap();
    for disk in &disks {
        disk.fill(9_000_000);
    }
    let no_room = |index| format!("server {} has no room", cluster.server(index).address());
    let cause = no_room(holder);
    assert_blames(
        &submit(&api, "large", &[("context", "local")]).await,
        &cause,
    );
    let nowhere = submit(&api, "large", &[]).await;
    for index in 0..2 {
        assert_blames(&nowhere, &no_room(index));
    }
    assert_eq!(
        nowhere.json()["result"]["errorClass"],
        "java.io.IOException"
    );
    assert_gone(&cluster, holder, Cause::HostBroken).await;
    disks.iter().for_each(Disk::make_room);

    // That is enough for a driver. It comes last, since the host stays marked after the failure.
    disks[1 - holder].fill(5_000_000);
    for _ in 0..5 {
        runs_once(&cluster).await;
    }
    disks[1 - holder].make_room();
    stop_clean(cluster, &["local"]).await;
}

#[needs(Mounts)]
#[tokio::test]
async fn host_faults_differ_from_user_errors() {
    if !has_own_mounts() {
        return; // Not a skip: it has run in a child process.
    }
    let cluster = Fixture::servers(1)
        .settings("spark.home = /no/spark\nspark.context-settings.doyen.engine = process")
        .start()
        .await;
    let api = cluster.api(0);
    let server = cluster.server(0).address();
    let spark = ("doyen.engine", "spark");
    let no_spark = api.create_context("a", &[spark]).await.unwrap();
    assert_blames(&no_spark, &format!("server {server} has no usable Spark"));
    assert_eq!(
        no_spark.json()["result"]["errorClass"],
        "doyen.EngineFailed"
    );
    let own = api
        .create_context("b", &[spark, ("spark.home", "/mine")])
        .await
        .unwrap();
    assert_blames(&own, "doyen.EngineFailed");
    for (script, class) in [
        ("#!/no/such/shell\n", "doyen.LoadingFailed"),
        (
            "#!/bin/sh\necho No space left on device; exit 28\n",
            "doyen.ProgramFailed",
        ),
    ] {
        api.upload_executable("bad", script).await.unwrap();
        let reply = submit(&api, "bad", &[]).await;
        assert!(reply.text().contains(class), "{}", reply.brief());
    }
    let ended = wait::until("all contexts have ended", SOON, async || {
        let live = api.get("/contexts").await?;
        ensure!(live.json() == json!([]), live.text());
        Ok(())
    });
    ended.await.unwrap();
    assert!(!cluster.logs(10_000).contains("host-broken"));

    let read_only = create_on(&cluster, "ro").await;
    assert_blames(
        &read_only,
        &format!("server {server} cannot write to its disk"),
    );
    assert_eq!(
        read_only.json()["result"]["errorClass"],
        "doyen.LaunchFailed"
    );
    assert_blames(&create_on(&cluster, "noexec").await, "cannot run programs");
    api.create_process_context("c").await.unwrap();
    assert_gone(&cluster, 0, Cause::HostBroken).await;
    stop_clean(cluster, &["c"]).await;
}

/// Tries to create a context while the drivers' folder is mounted with this option.
async fn create_on(cluster: &Cluster, option: &str) -> Reply {
    let drivers = cluster.data_dir().join("drivers");
    let options = ["-t", "tmpfs", "-o", &format!("{option},mode=0700"), "tmpfs"];
    running::run(Command::new("mount").args(options).arg(&drivers)).unwrap();
    let reply = cluster.api(0).create_context(option, &[]).await.unwrap();
    running::run(Command::new("umount").arg("--lazy").arg(&drivers)).unwrap();
    reply
}

#[needs(Heavy, Mounts, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drain_avoids_a_full_disk() {
    if !has_own_mounts() {
        return; // Not a skip: it has run in a child process.
    }
    let postgres = Postgres::start().await.unwrap();
    let (cluster, disks) = site(&postgres, 2).await;
    let api = cluster.api(0);
    let holder = cluster.holder().await.unwrap();
    let settings = [LOCAL[0], ("doyen.restart.policy", "on-failure")];
    let created = api.create_context("c", &settings).await.unwrap();
    created.expect(&[200]).unwrap();
    let other = 1 - holder;
    let cause = full_disk(&cluster, 1 - holder);
    disks[other].fill(500_000);
    for index in [other, holder] {
        assert_named(&cluster, index, Cause::HostBroken, &cause).await;
    }

    let path = format!("/cluster/drains/{}", cluster.server(holder).address());
    let drain = Call::new(Method::PUT, format!("{path}?timeout=0"));
    let drained = api.client().call_within(drain, SOON).await.unwrap();
    assert_eq!(drained.json()["contexts"][0]["fate"], "blocked");
    assert_named(&cluster, other, Cause::NoUsableServer, &cause).await;
    assert_eq!(api.get("/contexts/c").await.unwrap().json()["attempt"], 1);

    let remount = |options: &str| {
        let folder = cluster.path().join(format!("host-{other}"));
        running::run(Command::new("mount").args(["-o", options]).arg(folder)).unwrap();
    };
    remount("remount,noexec");
    disks[other].make_room();
    for index in [other, holder] {
        assert_named(&cluster, index, Cause::HostBroken, "cannot run programs").await;
    }
    let report = api.get(&path).await.unwrap();
    assert_eq!(report.json()["contexts"][0]["fate"], "blocked");

    remount("remount,exec");
    let moved = wait::until("the context has moved", SOON, async || {
        let report = api.get(&path).await?;
        let is_done = report.json()["contexts"][0]["fate"] == "moved";
        ensure!(is_done, report.text());
        Ok(())
    });
    moved.await.unwrap();
    for index in [other, holder] {
        assert_gone(&cluster, index, Cause::HostBroken).await;
    }
    stop_clean(cluster, &["c"]).await;
}
