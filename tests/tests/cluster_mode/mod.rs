//! Spark's cluster deploy mode on real standalone masters and workers.

mod applications;
mod bucket;
mod endings;
mod executors;
mod launches;
mod sessions;
mod staging;
pub(crate) mod stub;
pub(crate) mod support;

use doyen_tests::api::Api;
use doyen_tests::fixtures::example_wheel;
use doyen_tests::http::Client;
use doyen_tests::needs::Need;
use doyen_tests::{leftovers, ports, procfs};
use serde_json::{Value, json};
use support::{OnStandalone, PYTHON_COUNT, has};

#[needs(Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_runs_driver_without_secrets() {
    let python = Need::Spark.python();
    let site = OnStandalone::start(&python, 1, "").await;
    let api = site.api();
    api.upload_wheel("wheel", example_wheel().unwrap())
        .await
        .unwrap();
    let settings = [
        ("spark.ui.enabled", "true"),
        ("hadoop.fs.azure.account.key.a", "hunter2"),
        ("spark.db.url", "jdbc:pg://anna:hunter2@db/d"),
    ];
    site.create("placed", &settings).await;
    site.counts_words("placed", "wheel", PYTHON_COUNT).await;

    let processes = site.processes();
    assert_eq!(
        procfs::parent(processes.jvm).unwrap(),
        site.spark.worker.process.pid()
    );
    for process in leftovers::of_folder(site.folder.path()) {
        assert!(!process.command.contains("hunter2"), "{process}");
    }
    let report = site.context("placed").await;
    let address = report["url"]
        .as_str()
        .unwrap()
        .trim_start_matches("http://");
    let port: u16 = address.rsplit(':').next().unwrap().parse().unwrap();
    let ui = Api::new(Client::new(([127, 0, 0, 1], port).into()));
    let path = format!(
        "/api/v1/applications/{}/environment",
        report["applicationId"].as_str().unwrap()
    );
    let environment = ui.get(path).await.unwrap().expect(&[200]).unwrap().text();
    assert!(environment.contains("spark.db.url") && environment.contains("account.key.a"));
    assert!(!environment.contains("hunter2"));
    let config = api.get("/contexts/placed/config").await.unwrap().json();
    has(&config, r#""spark.submit.deployMode":"cluster""#);

    site.delete("placed").await;
    let ended = site.no_driver_is_left().await;
    assert_eq!(ended.len(), 1, "{ended:?}");
    assert_ne!(ended[0]["state"], json!("ERROR"));
    site.stop().await;
}

#[needs(Heavy, Spark)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spark_ui_through_the_server() {
    let port = ports::free(1).unwrap()[0];
    let settings = format!("doyen.spark-ui.port = {port}");
    let site = OnStandalone::start(&Need::Spark.python(), 1, &settings).await;
    site.create("placed", &[]).await;
    let context = site.context("placed").await;
    let path = format!(
        "/console/spark/{}?page=api/v1/applications",
        context["id"].as_str().unwrap()
    );
    let response = reqwest::get(site.api().client().url(&path)).await.unwrap();
    assert_eq!(response.url().port(), Some(port));
    assert_eq!(
        response.json::<Value>().await.unwrap()[0]["id"],
        context["applicationId"]
    );
    site.delete("placed").await;
    assert_eq!(site.api().get(path).await.unwrap().status, 410);
    site.stop().await;
}
