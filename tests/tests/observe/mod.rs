//! Work is seen from any server: logs, events, pages of jobs, progress and named objects.

mod events;
mod logs;
mod spark;
mod stores;

use doyen_tests::api::Api;
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{CONTEXT, Fixture, cluster_with, prepare_process_context};
use doyen_tests::http::Reply;
use serde_json::json;

/// Servers with the process context and the demo's jobs.
async fn prepared(servers: usize, extra: &str) -> Fixture {
    let cluster = cluster_with(servers, extra).await;
    prepare_process_context(&cluster.api(0)).await.unwrap();
    cluster
}

/// Starts a shell script as a job. Its `gate NAME` waits for [`open_gate`].
async fn start_script(cluster: &Cluster, name: &str, script: &str) -> String {
    let api = cluster.api(0);
    let gates = cluster.path().display();
    let gate = format!("gate() {{ until [ -e '{gates}'/gate-$1 ]; do sleep 0.1; done; }}");
    let script = format!("#!/bin/sh\n{gate}\n{script}\necho null >&3\n");
    api.upload_executable(name, script).await.unwrap();
    let started = api.start_job(CONTEXT, name, "main", &json!({})).await;
    started.unwrap()
}

fn open_gate(cluster: &Cluster, name: &str) {
    std::fs::write(cluster.path().join(format!("gate-{name}")), "").unwrap();
}

async fn get(api: &Api, path: impl Into<String>) -> Reply {
    api.get(path).await.unwrap().expect(&[200]).unwrap()
}

fn header<'a>(reply: &'a Reply, name: &str) -> &'a str {
    reply.headers[name].to_str().unwrap()
}
