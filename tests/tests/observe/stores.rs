//! Logs, events and pages on the stores of several hosts.

use super::{get, header, open_gate, start_script};
use doyen_tests::fixtures::{
    Builder, CONTEXT, Fixture, prepare_process_context, start_zookeeper, stop_clean,
};
use doyen_tests::follow::Follower;
use doyen_tests::services::postgres::Postgres;
use std::time::Duration;

async fn work_is_seen(builder: Builder) {
    let cluster = builder.start().await;
    prepare_process_context(&cluster.api(0)).await.unwrap();
    let other = cluster.api(1);
    let events = Follower::open(&other, "/events?status=FINISHED").await;
    let mut events = events.unwrap();
    assert_eq!(events.event().await.unwrap().0, "ready");
    let first = start_script(&cluster, "counts", "echo 0; gate a; seq 100000").await;
    let path = format!("/jobs/{first}/log?follow=true&from=0");
    let mut log = Follower::open(&other, &path).await.unwrap();
    log.read_until("0\n").await.unwrap();
    open_gate(&cluster, "a");
    log.read_to_end().await.unwrap();
    let lines: String = (0..=100_000).map(|line| format!("{line}\n")).collect();
    assert!(log.text() == lines);
    let second = start_script(&cluster, "quiet", "").await;
    for job in [&first, &second] {
        let mut event = events.event().await.unwrap();
        while event.0 == "missed" {
            event = events.event().await.unwrap();
        }
        assert_eq!(event.1["jobId"], *job);
    }
    let page = get(&other, "/jobs?status=FINISHED&limit=1").await;
    assert_eq!(page.json()[0]["jobId"], second);
    let cursor = header(&page, "doyen-next-cursor");
    let page = get(&other, format!("/jobs?status=FINISHED&cursor={cursor}")).await;
    assert_eq!(page.json()[0]["jobId"], first);
    live_jobs_are_listed_among_many_contexts(cluster).await;
}

/// With so many contexts, a list asks the store which of them have jobs.
async fn live_jobs_are_listed_among_many_contexts(cluster: Fixture) {
    let mut contexts: Vec<String> = (0..17).map(|number| format!("idle-{number}")).collect();
    let api = cluster.api(cluster.len() - 1);
    for name in &contexts {
        api.create_process_context(name).await.unwrap();
    }
    let running = async || {
        let jobs = get(&api, "/jobs?status=RUNNING").await.json();
        let jobs = jobs.as_array().unwrap().iter();
        jobs.map(|job| job["jobId"].clone()).collect::<Vec<_>>()
    };
    assert!(running().await.is_empty());
    let job = start_script(&cluster, "waits", "gate b").await;
    assert_eq!(running().await, [job.as_str()]);
    open_gate(&cluster, "b");
    let limit = Duration::from_secs(60);
    api.wait_job(&job, "FINISHED", limit).await.unwrap();
    assert!(running().await.is_empty());
    contexts.push(CONTEXT.to_owned());
    let contexts: Vec<&str> = contexts.iter().map(String::as_str).collect();
    stop_clean(cluster, &contexts).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn live_jobs_among_many_contexts() {
    let cluster = Fixture::servers(1).start().await;
    prepare_process_context(&cluster.api(0)).await.unwrap();
    live_jobs_are_listed_among_many_contexts(cluster).await;
}

#[needs(Heavy, Java)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_is_seen_through_zookeeper() {
    let store = start_zookeeper().await;
    let builder = Fixture::servers(2).zookeeper(&store.connection_string());
    work_is_seen(builder).await;
}

#[needs(Heavy, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_is_seen_through_postgresql() {
    let store = Postgres::start().await.unwrap();
    let builder = Fixture::servers(2).postgres(&store.url(store.port));
    work_is_seen(builder).await;
}
