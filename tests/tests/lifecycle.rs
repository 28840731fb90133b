//! Placement, configured contexts, reset and time limits of contexts.

use doyen_tests::api::Api;
use doyen_tests::fixtures::{SOON, cluster, cluster_with, drivers, executable, stop_clean};
use doyen_tests::http::Call;
use doyen_tests::running::Fault;
use doyen_tests::wait;
use hyper::Method;
use serde_json::{Value, json};
use std::collections::BTreeSet;

async fn create(api: &Api, name: &str, setting: (&str, &str)) {
    let settings = [("doyen.engine", "process"), setting];
    let reply = api.create_context(name, &settings).await.unwrap();
    reply.expect(&[200]).unwrap();
}

async fn report(api: &Api, name: &str) -> Value {
    api.get(format!("/contexts/{name}")).await.unwrap().json()
}

async fn server_of(api: &Api, name: &str) -> String {
    report(api, name).await["server"]
        .as_str()
        .unwrap()
        .to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drivers_are_spread_packed_or_local() {
    let cluster = cluster(3).await;
    let api = cluster.api(0);
    let holder = cluster.holder().await.unwrap();
    let holder = cluster.server(holder).address();
    let mut servers = BTreeSet::new();
    for name in ["a", "b", "c"] {
        api.create_process_context(name).await.unwrap();
        servers.insert(server_of(&api, name).await);
    }
    assert_eq!(servers.len(), 3, "spread is the default: {servers:?}");

    create(&api, "local", ("doyen.placement", "local")).await;
    assert_eq!(server_of(&api, "local").await, holder);
    create(&api, "packed", ("doyen.placement", "pack")).await;
    assert_eq!(server_of(&api, "packed").await, holder);

    let refused = api
        .create_context("bad", &[("doyen.placement", "anywhere")])
        .await
        .unwrap();
    assert_eq!(refused.status, 400);
    assert!(
        refused.result().contains("spread, pack, local"),
        "{}",
        refused.brief()
    );
    stop_clean(cluster, &["a", "b", "c", "local", "packed"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_launcher_is_replaced() {
    let mut cluster = cluster(2).await;
    let holder = cluster.holder().await.unwrap();
    let api = cluster.api(holder);
    api.create_process_context("first").await.unwrap();
    cluster.fault(1 - holder, Fault::Stop).unwrap();
    api.create_process_context("second").await.unwrap();
    assert_eq!(
        server_of(&api, "second").await,
        cluster.server(holder).address()
    );
    cluster.fault(1 - holder, Fault::Continue).unwrap();
    wait::until("a late driver has exited", SOON, async || {
        match drivers(&cluster).len() {
            2 => Ok(()),
            count => Err(format!("{count} drivers")),
        }
    })
    .await
    .unwrap();
    stop_clean(cluster, &["first", "second"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn configured_contexts_start_after_reset() {
    let mut cluster = cluster_with(
        3,
        "spark.contexts.shared { doyen.engine = process, colour = green }",
    )
    .await;
    let api = cluster.api(0);
    api.wait_context("shared", &["RUNNING"], SOON)
        .await
        .unwrap();
    let first = report(&api, "shared").await["id"].clone();
    let settings = api.get("/contexts/shared/config").await.unwrap();
    assert!(settings.text().contains("green"), "{}", settings.brief());

    cluster.stop(2).await.unwrap();
    cluster.start_server(2).unwrap();
    cluster.wait_up(&[0, 1, 2]).await.unwrap();
    cluster
        .api(2)
        .create_process_context("other")
        .await
        .unwrap();
    assert_eq!(report(&api, "shared").await["id"], first);
    assert_eq!(drivers(&cluster).len(), 2);

    let reset = api
        .call(Call::new(Method::PUT, "/contexts?reset=reboot"))
        .await
        .unwrap();
    assert_eq!(
        reset.json(),
        json!({"status": "SUCCESS", "result": "Context reset"})
    );
    assert_eq!(api.context_state("other").await.unwrap(), "FINISHED");
    api.wait_context("shared", &["RUNNING"], SOON)
        .await
        .unwrap();
    assert_ne!(report(&api, "shared").await["id"], first);

    let reset = api
        .call(Call::new(Method::PUT, "/contexts?reset=reboot&sync=false"))
        .await
        .unwrap();
    assert_eq!(reset.result(), "Context reset requested");
    api.wait_context("shared", &["FINISHED"], SOON)
        .await
        .unwrap();
    stop_clean(cluster, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn time_limits_wait_for_jobs() {
    let cluster = cluster(1).await;
    let api = cluster.api(0);
    api.upload_executable("long", executable("long_job").unwrap())
        .await
        .unwrap();
    let mut jobs = Vec::new();
    for (name, limit) in [("idle", "doyen.idle-timeout"), ("old", "doyen.max-age")] {
        create(&api, name, (limit, "5s")).await;
        let job = api
            .start_job(name, "long", "long", &json!({"seconds": 7}))
            .await;
        jobs.push((name, job.unwrap()));
    }
    create(&api, "kept", ("doyen.idle-timeout", "off")).await;
    for (name, job) in jobs {
        api.wait_context(name, &["FINISHED"], SOON).await.unwrap();
        assert_eq!(api.job(&job).await.unwrap()["status"], "FINISHED");
    }
    assert_eq!(api.context_state("kept").await.unwrap(), "RUNNING");
    let refused = api
        .create_context("bad", &[("doyen.max-age", "soon")])
        .await
        .unwrap();
    assert_eq!(refused.status, 400, "{}", refused.brief());
    stop_clean(cluster, &["kept"]).await;
}
