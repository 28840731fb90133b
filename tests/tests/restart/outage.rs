//! Two minutes without the store restart no context that has the default lease.

use super::{JOB, Job, assert_has, context_is};
use doyen_tests::fixtures::{
    Builder, CONTEXT, Fixture, SOON, cluster_with, start_zookeeper, stop_clean,
};
use doyen_tests::program::root;
use doyen_tests::services::postgres::Postgres;
use doyen_tests::services::proxy::{Proxy, Way};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

/// Two minutes and one renewal interval: wherever it begins, it is as bad as the worst two minutes.
const OUTAGE: Duration = Duration::from_secs(135);

/// The store is behind the proxy, which fails in this way.
async fn outlasts(builder: Builder, access: &str, proxy: &Proxy, way: Way) {
    let settings = format!(
        "doyen.driver-access = {access}\nspark.driver.supervise = true\n\
         spark.contexts.{CONTEXT}.doyen.engine = process\n"
    );
    let cluster = builder.settings(settings).start().await;
    let api = cluster.api(0);
    api.upload_executable("job", JOB).await.unwrap();
    context_is(&api, "RUNNING", 1).await;
    let short = [("doyen.engine", "process"), ("doyen.restart.lease", "60s")];
    api.create_context("short", &short).await.unwrap();
    api.wait_attempt("short", "RUNNING", 1, SOON).await.unwrap();
    let job = Job::start(&cluster, "job").await;
    job.running(1).await;

    proxy.set(way);
    tokio::time::sleep(OUTAGE).await;
    proxy.set(Way::Open);

    let restarted = api.wait_attempt("short", "RUNNING", 2, SOON).await.unwrap();
    assert_eq!(job.finish(&api).await["result"], 1, "{access}");
    assert_eq!(job.runs().len(), 1, "{access}");
    context_is(&api, "RUNNING", 1).await;
    assert_has(&restarted["restartCause"], "did not renew its lease");
    stop_clean(cluster, &[CONTEXT, "short"]).await;
}

#[tokio::main(worker_threads = 1)]
async fn on_postgres(access: &str, way: Way) {
    let store = Postgres::start().await.unwrap();
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, store.port));
    let proxy = Proxy::start(address).await.unwrap();
    let builder = Fixture::servers(2)
        .postgres(&store.url(proxy.address().port()))
        .settings("doyen.binary-store = postgres\n");
    outlasts(builder, access, &proxy, way).await;
}

#[tokio::main(worker_threads = 1)]
async fn on_zookeeper(access: &str, way: Way) {
    let store = start_zookeeper().await;
    let proxy = Proxy::start(store.servers()[0].address()).await.unwrap();
    let builder = Fixture::servers(2).zookeeper(&proxy.address().to_string());
    outlasts(builder, access, &proxy, way).await;
}

#[needs(Heavy, Postgres, Java)]
#[test]
fn only_short_lease_restarts_context() {
    // Starting a site blocks, which must not prolong the outage of another.
    std::thread::scope(|sites| {
        sites.spawn(|| on_postgres("direct", Way::Hangs));
        sites.spawn(|| on_postgres("servers", Way::Cut));
        sites.spawn(|| on_zookeeper("direct", Way::Cut));
        sites.spawn(|| on_zookeeper("servers", Way::Hangs));
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn short_lease_gets_a_warning() {
    let extra = "spark.driver.supervise = true\nspark.context-settings.doyen.restart.lease = 2m";
    let cluster = cluster_with(1, extra).await;
    assert!(cluster.logs(1_000).contains("doyen.restart.lease is 120 s"));
    let api = cluster.api(0);
    api.create_process_context("inherits").await.unwrap();
    let own = [("doyen.engine", "process"), ("doyen.restart.lease", "90s")];
    let created = api.create_context("own", &own).await.unwrap();
    let created = created.expect(&[200]).unwrap().json();
    assert_has(&created["warnings"][0], "doyen.restart.lease is 90 s");
    for (name, text) in [("inherits", "is 120 s"), ("own", "is 90 s")] {
        let config = api.get(format!("/contexts/{name}/config")).await.unwrap();
        let warnings = config.json()["warnings"].to_string();
        assert_eq!(warnings.matches(text).count(), 1, "{warnings}");
    }
    stop_clean(cluster, &["inherits", "own"]).await;
}

fn assert_sets_no_lease(path: &Path) {
    if path.is_dir() {
        for entry in path.read_dir().unwrap() {
            assert_sets_no_lease(&entry.unwrap().path());
        }
        return;
    }
    let bytes = std::fs::read(path).unwrap();
    for rest in String::from_utf8_lossy(&bytes)
        .split("restart.lease")
        .skip(1)
    {
        let is_set = rest.trim_start_matches(['"', ' ']).starts_with(['=', ':']);
        assert!(!is_set, "{} sets the lease", path.display());
    }
}

#[test]
fn every_example_keeps_the_default_lease() {
    for path in ["README.md", "docs/src", "docs/deploy"] {
        assert_sets_no_lease(&root().join(path));
    }
}
