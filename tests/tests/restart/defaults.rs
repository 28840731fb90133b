//! A context keeps the defaults that it was created with, whichever server launches its driver.

use super::JOB;
use doyen_tests::api::Api;
use doyen_tests::fixtures::{Fixture, SOON, drivers, stop_clean};
use doyen_tests::running::{Fault, send};
use doyen_tests::wait;
use serde_json::json;

/// Each is created at the server of its index, with the status of a job that finds no free slot.
const CONTEXTS: [(&str, u16); 2] = [("new", 202), ("old", 503)];

async fn assert_only_new_one_queues(cluster: &Fixture, api: &Api, attempt: u32) {
    let gate = cluster.path().join(format!("gate-{attempt}"));
    let class = gate.to_str().unwrap();
    let mut jobs = Vec::new();
    for (name, status) in CONTEXTS {
        let runs = async || {
            let report = api.get(format!("/contexts/{name}")).await.unwrap().json();
            let is_running = report["state"] == "RUNNING" && report["attempt"] == attempt;
            is_running.then_some(()).ok_or(report.to_string())
        };
        wait::until("the context runs", SOON, runs).await.unwrap();
        jobs.push(api.start_job(name, "job", class, &json!({})).await.unwrap());
        let query = [("context", name), ("appName", "job"), ("classPath", class)];
        let second = api.submit(&query, &json!({})).await.unwrap();
        assert_eq!(second.status, status, "{name}: {}", second.text());
        if status == 202 {
            jobs.push(second.json()["jobId"].as_str().unwrap().to_owned());
        }
    }
    std::fs::write(gate.with_extension("go"), "").unwrap();
    for job in jobs {
        api.wait_job(&job, "FINISHED", SOON).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn context_keeps_defaults_at_other_server() {
    let one_slot = "spark.jobserver.max-jobs-per-context = 1";
    let mut cluster = Fixture::servers(2).settings(one_slot).prepare();
    cluster.configure(0, "doyen.defaults = 0.6\ndoyen.driver-access = servers");
    cluster.start_all().await;
    cluster.api(0).upload_executable("job", JOB).await.unwrap();
    let settings = [
        ("doyen.engine", "process"),
        ("doyen.placement", "local"),
        ("doyen.restart.policy", "on-failure"),
    ];
    for (index, (name, _)) in CONTEXTS.into_iter().enumerate() {
        let created = cluster.api(index).create_context(name, &settings).await;
        created.unwrap().expect(&[200]).unwrap();
    }
    let holder = cluster.holder().await.unwrap();
    let api = cluster.api(1 - holder);
    assert_only_new_one_queues(&cluster, &api, 1).await;

    let first_drivers = drivers(&cluster);
    cluster.kill(holder).await.unwrap();
    for driver in first_drivers {
        send(driver, Fault::Kill).unwrap();
    }
    assert_only_new_one_queues(&cluster, &api, 2).await;
    cluster.start_server(holder).unwrap();
    cluster.wait_up(&[0, 1]).await.unwrap();
    stop_clean(cluster, &["new", "old"]).await;
}
