//! Logs of jobs and contexts.

use super::{get, header, open_gate, prepared, start_script};
use doyen_tests::fixtures::{CONTEXT, SOON, cluster, drivers, stop_clean};
use doyen_tests::follow::Follower;
use doyen_tests::running::{Fault, send};
use doyen_tests::{procfs, wait};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_outlives_its_driver() {
    let cluster = prepared(2, "").await;
    let api = cluster.api(0);
    let other = cluster.api(1);
    let script = r"seq 100000; printf 'caf\351' >&2";
    let job = start_script(&cluster, "counts", script).await;
    let quiet = start_script(&cluster, "quiet", "").await;
    for job in [&job, &quiet] {
        api.wait_job(job, "FINISHED", SOON).await.unwrap();
    }
    let driver = drivers(&cluster)[0];
    api.delete_context(CONTEXT).await.unwrap();
    let followed = format!("/contexts/{CONTEXT}/log?follow=true");
    let mut context = Follower::open(&other, &followed).await.unwrap();
    context.read_to_end().await.unwrap();
    let first = format!("[doyen: the driver is process {driver} on host ");
    assert!(context.text().starts_with(&first), "{}", context.text());
    std::fs::remove_dir_all(cluster.data_dir().join("drivers")).unwrap();

    let lines: String = (1..=100_000).map(|line| format!("{line}\n")).collect();
    let all = [lines.as_bytes(), b"caf\xe9"].concat();
    let end = all.len();
    for (query, part) in [
        ("follow=true", 0..end),
        ("", 0..end),
        ("from=262140&size=10", 262_140..262_150),
        ("from=-11", end - 11..end),
        ("from=-9999999&size=4", 0..4),
        ("size=0", 0..0),
        (&format!("from={end}&follow=true"), end..end),
    ] {
        let log = get(&other, format!("/jobs/{job}/log?{query}")).await;
        assert_eq!(header(&log, "doyen-log-offset"), part.start.to_string());
        assert!(log.body == all[part], "{query}: {}", log.brief());
    }
    for (job, end) in [(&job, end), (&quiet, 0)] {
        let log = get(&other, format!("/jobs/{job}/log")).await;
        assert_eq!(header(&log, "doyen-log-end"), end.to_string());
        assert_eq!(header(&log, "doyen-log-state"), "complete");
    }
    for (path, status, text) in [
        ("/jobs/absent/log", 404, "No such job"),
        ("/contexts/absent/log", 404, "absent"),
        (&format!("/jobs/{job}/log?from=x"), 400, "'from'"),
        (&format!("/jobs/{job}/log?size=-1"), 400, "'size'"),
    ] {
        let refused = other.get(path).await.unwrap();
        assert!(
            refused.status == status && refused.text().contains(text),
            "{path}"
        );
    }
    stop_clean(cluster, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_resumes_at_another_server() {
    let mut cluster = prepared(2, "").await;
    cluster.stop(1).await.unwrap();
    let config = &cluster.server(1).config;
    let text = std::fs::read_to_string(config).unwrap();
    let limits = "akka.http.server.request-timeout = 5s\ndoyen.max-followers = 2";
    std::fs::write(config, format!("{text}\n{limits}\n")).unwrap();
    cluster.start_server(1).unwrap();
    cluster.wait_up(&[0, 1]).await.unwrap();
    let script = "echo one; gate a; echo two; gate b; echo three";
    let job = start_script(&cluster, "steps", script).await;
    let path = |from: usize| format!("/jobs/{job}/log?follow=true&from={from}");
    let mut log = Follower::open(&cluster.api(1), &path(0)).await.unwrap();
    let mut events = Follower::open(&cluster.api(1), "/events").await.unwrap();
    let refused = cluster.api(1).get(path(0)).await.unwrap();
    assert!(refused.status == 503 && refused.text().contains("doyen.max-followers"));
    assert_eq!(header(&refused, "doyen-error"), "overloaded");
    let metrics = get(&cluster.api(1), "/metrics").await.text();
    assert!(metrics.contains("doyen_overload_refusals_total{cause=\"followers\"} 1\n"));
    log.read_until("one\n").await.unwrap();
    assert_eq!(log.headers["doyen-log-state"], "open");
    tokio::time::sleep(Duration::from_secs(6)).await;
    open_gate(&cluster, "a");
    log.read_until("two\n").await.unwrap();

    assert!(cluster.stop(1).await.unwrap().success());
    let error = log.read_to_end().await.unwrap_err();
    assert!(error.to_string().starts_with("aborted"), "{error}");
    events.read_to_end().await.unwrap();
    let path = path(log.received.len());
    let mut rest = Follower::open(&cluster.api(0), &path).await.unwrap();
    open_gate(&cluster, "b");
    rest.read_to_end().await.unwrap();
    assert_eq!(log.text() + &rest.text(), "one\ntwo\nthree\n");
    stop_clean(cluster, &[CONTEXT]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn huge_output_with_stalled_follower() {
    let extra = "doyen.max-log-size = 2m\nakka.http.server.idle-timeout = 600s";
    let cluster = prepared(1, extra).await;
    let api = cluster.api(0);
    let server = cluster.server(0).pid().unwrap();
    let script = "echo first; gate a; yes 'all the same' | head -c 1073741824; echo; echo last";
    let job = start_script(&cluster, "floods", script).await;
    let path = format!("/jobs/{job}/log");
    let followed = format!("{path}?follow=true");
    let mut stalled = Follower::open(&api, &followed).await.unwrap();
    stalled.read_until("first\n").await.unwrap();
    let before = procfs::resident_bytes(server).unwrap();
    open_gate(&cluster, "a");
    api.wait_job(&job, "FINISHED", SOON * 3).await.unwrap();
    let log = wait::until("the log is complete", SOON, async || {
        let log = api.get(format!("{path}?from=0")).await;
        let log = log.map_err(|error| format!("{error:#}"))?;
        let is_complete = log.status == 200 && header(&log, "doyen-log-state") == "complete";
        is_complete.then_some(log).ok_or("it is open".to_owned())
    });
    let log = log.await.unwrap();
    let growth = procfs::resident_bytes(server)
        .unwrap()
        .saturating_sub(before);
    assert!(growth < 32 << 20, "the server grew by {growth} bytes");

    assert!((1 << 20..=2 << 20).contains(&log.body.len().saturating_sub(1024)));
    assert!(log.body.ends_with(b"\nlast\n"));
    let start = header(&log, "doyen-log-offset");
    let for_people = get(&api, path).await.text();
    let note = format!("[doyen: {start} bytes were dropped here");
    assert!(for_people.starts_with(&note), "{}", &for_people[..200]);
    stalled.read_to_end().await.unwrap();
    assert!(stalled.received.ends_with(b"\nlast\n"));
    assert!(stalled.text().contains("\n[doyen: "));
    let shards = std::fs::read_dir(cluster.data_dir().join("binaries")).unwrap();
    let objects = shards.flat_map(|shard| std::fs::read_dir(shard.unwrap().path()).unwrap());
    let sizes: Vec<u64> = objects
        .flatten()
        .flat_map(|object| object.metadata())
        .map(|object| object.len())
        .collect();
    assert!(sizes.iter().sum::<u64>() < 4 << 20, "{sizes:?}");
    stop_clean(cluster, &[CONTEXT]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_driver_marks_lost_end() {
    let cluster = prepared(1, "").await;
    let api = cluster.api(0);
    let job = start_script(&cluster, "waits", "echo stored; gate never").await;
    let path = format!("/jobs/{job}/log?follow=true");
    let mut log = Follower::open(&api, &path).await.unwrap();
    log.read_until("stored\n").await.unwrap();
    send(drivers(&cluster)[0], Fault::Kill).unwrap();
    log.read_to_end().await.unwrap();
    let note = "[doyen: the driver ended before it had stored the end of this log, \
                or a store did not take it]";
    assert_eq!(log.text(), format!("stored\n\n{note}\n"));
    let exact = get(&api, format!("{path}&from=0")).await;
    assert_eq!(exact.text(), "stored\n");
    assert_eq!(header(&exact, "doyen-log-state"), "truncated");
    stop_clean(cluster, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn end_waits_for_stored_output() {
    let cluster = prepared(1, "").await;
    let api = cluster.api(0);
    let gate = cluster.path().join("gate-a");
    let script = format!(
        "#!/bin/sh\necho begun; until [ -e {gate:?} ]; do sleep 0.1; done; seq 100000; echo null >&3"
    );
    api.upload_executable("late", script).await.unwrap();
    // The class alone makes it count as an application, so this needs no Spark.
    let input = serde_json::json!({});
    let job = api.start_job(CONTEXT, "late", "main:late", &input).await;
    let job = job.unwrap();
    let path = format!("/jobs/{job}/log");
    let followed = Follower::open(&api, &format!("{path}?follow=true")).await;
    followed.unwrap().read_until("begun\n").await.unwrap();
    let store = cluster.data_dir().join("binaries");
    let away = cluster.data_dir().join("away");
    std::fs::rename(&store, &away).unwrap();
    std::fs::write(&store, "").unwrap();
    open_gate(&cluster, "a");
    tokio::time::sleep(Duration::from_secs(4)).await;
    assert_eq!(api.job(&job).await.unwrap()["status"], "RUNNING");
    std::fs::remove_file(&store).unwrap();
    std::fs::rename(&away, &store).unwrap();
    api.wait_job(&job, "FINISHED", SOON).await.unwrap();
    assert!(get(&api, path).await.text().ends_with("\n100000\n"));
    stop_clean(cluster, &[CONTEXT]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_job_keeps_both_attempts() {
    let cluster = cluster(1).await;
    let api = cluster.api(0);
    let settings = [
        ("doyen.engine", "process"),
        ("doyen.restart.policy", "on-failure"),
    ];
    let created = api.create_context(CONTEXT, &settings).await.unwrap();
    created.expect(&[200]).unwrap();
    let job = start_script(&cluster, "twice", "echo begun; gate a; echo done").await;
    let path = format!("/jobs/{job}/log?follow=true");
    let mut log = Follower::open(&api, &path).await.unwrap();
    log.read_until("begun\n").await.unwrap();
    send(drivers(&cluster)[0], Fault::Kill).unwrap();
    log.read_until("]\nbegun\n").await.unwrap();
    open_gate(&cluster, "a");
    log.read_to_end().await.unwrap();
    let note = "a new attempt begins; the last output of the previous one may be lost";
    assert_eq!(
        log.text(),
        format!("begun\n\n[doyen: {note}]\nbegun\ndone\n")
    );
    stop_clean(cluster, &[CONTEXT]).await;
}
