//! Launches that wait, fail or lose their answer leave no application (rules M1 and M4).

use super::support::{
    OnStandalone, PYTHON_COUNT, SOON, counts_words, drivers, has, options, reports,
};
use doyen_tests::api::{Api, Query};
use doyen_tests::fixtures::{create_spark_context, example_wheel, start_zookeeper, stop_clean};
use doyen_tests::hosts::{Host, Network};
use doyen_tests::needs::Need;
use doyen_tests::running::Fault;
use doyen_tests::services::proxy::{Proxy, Way};
use doyen_tests::services::spark::{Master, Ports, Worker};
use doyen_tests::wait;

/// A creation answers soon, and goes on.
const IMPATIENT: &str = "spark.jobserver.context-creation-timeout = 4s\n";

async fn fails(api: &Api, name: &str, settings: Query<'_>, words: &str) {
    api.create_context(name, settings)
        .await
        .unwrap()
        .expect(&[500, 503])
        .unwrap();
    has(&reports(api, name, "state", "ERROR").await["error"], words);
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_start_has_its_reason() {
    let python = Need::Spark.python();
    let site = OnStandalone::start(&python, 1, IMPATIENT).await;
    let options = "spark.driver.extraJavaOptions";
    for (name, setting, words) in [
        ("local", ("spark.master", "local[1]"), "has no cluster mode"),
        (
            "portless",
            ("spark.master", "spark://127.0.0.1"),
            "expected spark://HOST:PORT",
        ),
        ("port", ("spark.master.rest.port", "x"), "expected a port"),
        (
            "memory",
            ("spark.driver.memory", "lots"),
            "refused the driver",
        ),
        ("never", (options, "-Xmn"), "FAILED on worker-"),
        (
            "foreign",
            (options, "-Dos.arch=riscv64"),
            "architecture is riscv64",
        ),
    ] {
        fails(&site.api(), name, &[setting], words).await;
    }
    let closed = doyen_tests::ports::free(1).unwrap()[0].to_string();
    let secured = [
        ("spark.authenticate.secret", "s"),
        ("spark.master.rest.port", &closed),
    ];
    fails(
        &site.api(),
        "secured",
        &secured,
        "cannot open its REST port",
    )
    .await;
    site.no_driver_is_left().await;
    site.stop().await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timeout_names_what_was_awaited() {
    let python = Need::Spark.python();
    let extra = "spark.context-settings.forked-jvm-init-timeout = 20s\n";
    let site = OnStandalone::start(&python, 1, extra).await;
    let api = site.api();
    let nobody = Proxy::start(site.spark.master.rest_address())
        .await
        .unwrap();
    nobody.set(Way::Cut);
    let port = nobody.address().port().to_string();
    // Long enough for the server to have built its JVM part.
    api.create_context("first", &[("spark.driver.cores", "64")])
        .await
        .unwrap();
    let large = [("spark.driver.cores", "64")];
    let no_master = [("spark.master.ui.port", port.as_str())];
    let no_rest = [("spark.master.rest.port", port.as_str())];
    tokio::join!(
        fails(&api, "large", &large, "a worker with 64 free cores"),
        fails(&api, "no-master", &no_master, "no master is active"),
        fails(&api, "no-rest", &no_rest, "rest.enabled=true"),
    );
    site.no_driver_is_left().await;
    site.stop().await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_second_application_after_faults() {
    let python = Need::Spark.python();
    let mut site = OnStandalone::start(&python, 2, IMPATIENT).await;
    let proxy = Proxy::start(site.spark.master.rest_address())
        .await
        .unwrap();
    proxy.set(Way::LosesAnswers);
    let port = proxy.address().port().to_string();
    site.create("lost", &[("spark.master.rest.port", &port)])
        .await;
    assert!(proxy.sent() > 0);
    drivers(&site.spark.master, 1).await;
    site.processes();
    site.delete("lost").await;
    assert_eq!(site.no_driver_is_left().await.len(), 1);

    let holder = site.cluster.holder().await.unwrap();
    site.server = 1 - holder;
    let api = site.api();
    let created = api
        .create_context("large", &[("spark.driver.cores", "64")])
        .await;
    let created = created.unwrap().expect(&[503]).unwrap();
    has(&created.json(), "in progress: context large");
    reports(&api, "large", "waitingFor", "a worker with 64 free cores").await;
    let first = drivers(&site.spark.master, 1).await;
    site.cluster.kill(holder).await.unwrap();
    let replaced = wait::until(
        "the new holder's application alone waits",
        SOON,
        async || {
            let now = drivers(&site.spark.master, 1).await;
            (now[0]["id"] != first[0]["id"])
                .then_some(())
                .ok_or(format!("{now:?}"))
        },
    );
    replaced.await.unwrap();
    site.delete("large").await;
    assert_eq!(site.no_driver_is_left().await.len(), 3);
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn active_master_is_replaced() {
    let python = Need::Spark.python();
    let folder = tempfile::tempdir().unwrap();
    let zookeeper = start_zookeeper().await;
    let host = Host::local();
    let ports = Ports::free().unwrap();
    let servers = zookeeper.connection_string();
    let start = async |last: u8| {
        let place = (&host, [127, 0, 0, last].into());
        let master = Master::start_at(&python, place, folder.path(), ports, Some(&servers));
        master.await.unwrap()
    };
    let mut active = start(1).await;
    drivers(&active, 0).await;
    let standby = start(2).await;
    let url = Master::url(&[&standby, &active]);
    let _worker = Worker::start(&python, &host, folder.path(), &url, 4)
        .await
        .unwrap();
    let builder = options(&python, 1, &url, ports, folder.path()).settings(IMPATIENT);
    let cluster = builder.start().await;
    let api = cluster.api(0);
    api.upload_wheel("wheel", example_wheel().unwrap())
        .await
        .unwrap();

    let alone = Master::url(&[&standby]);
    api.create_context("standby", &[("spark.master", &alone)])
        .await
        .unwrap();
    reports(&api, "standby", "waitingFor", "is STANDBY").await;
    api.delete_context("standby").await.unwrap();
    create_spark_context(&api, "before", &[], SOON)
        .await
        .unwrap();
    let large = [("spark.driver.cores", "64")];
    api.create_context("large", &large).await.unwrap();
    drivers(&active, 2).await;
    active.process.send(Fault::Kill).unwrap();
    create_spark_context(&api, "after", &[], SOON)
        .await
        .unwrap();
    // The new master has dropped the driver that waited, and it is submitted again.
    drivers(&standby, 3).await;
    reports(&api, "large", "waitingFor", "a worker with 64 free cores").await;
    api.delete_context("large").await.unwrap();
    drivers(&standby, 2).await;
    counts_words(&api, "before", "wheel", PYTHON_COUNT).await;
    stop_clean(cluster, &["before", "after"]).await;
    drivers(&standby, 0).await;
}

#[needs(Heavy, Spark, Hosts)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn remote_workers_refuse_embedded_store() {
    let python = Need::Spark.python();
    let network = Network::create(2).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let ports = Ports::free().unwrap();
    let here = network.host(0);
    let there = network.host(1);
    let master = Master::start(&python, here, folder.path(), ports, None)
        .await
        .unwrap();
    let url = Master::url(&[&master]);
    let _worker = Worker::start(&python, there, folder.path(), &url, 2)
        .await
        .unwrap();
    let builder = options(&python, 1, &url, ports, folder.path()).hosts(vec![here.clone()]);
    let cluster = builder.start().await;
    let api = cluster.api(0);
    let remote = format!("spark://{}:{}", there.address(), ports.rpc);
    fails(
        &api,
        "master",
        &[("spark.master", &remote)],
        "the workers of spark://",
    )
    .await;
    fails(&api, "worker", &[], "records are in the embedded store").await;
    drivers(&master, 0).await;
    stop_clean(cluster, &[]).await;
}
