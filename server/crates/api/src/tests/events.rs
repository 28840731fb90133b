//! Streams of events and logs when a client is slow, notifications are lost, or nothing happens.

use super::support::{THEN, World, context, job};
use axum::body::Body;
use axum::http::Request;
use doyen_core::records::context::ContextState;
use doyen_core::records::job::{JobRecord, JobState};
use doyen_core::store::transaction::{Change, Transaction, TransactionId};
use doyen_core::time::Stamp;
use http_body_util::BodyExt;
use std::time::Duration;
use tower::ServiceExt;

async fn subscribe(world: &World) -> Body {
    let request = Request::get("/events").body(Body::empty()).unwrap();
    let response = world.router.clone().oneshot(request).await.unwrap();
    let mut body = response.into_body();
    assert_eq!(next(&mut body).await, "event: ready\ndata: {}\n\n");
    body
}

async fn next(body: &mut Body) -> String {
    let frame = body.frame().await.unwrap().unwrap();
    String::from_utf8(frame.into_data().unwrap().to_vec()).unwrap()
}

fn notify(world: &World, change: Change) {
    let watchers = world.store.watchers.lock().unwrap();
    watchers.last().unwrap().send(change).unwrap();
}

fn is_of(event: &str, job: &JobRecord, status: &str) -> bool {
    event.starts_with("event: job\n") && event.contains(job.id.as_str()) && event.contains(status)
}

/// It is notified of the gap, and delays no other client.
#[tokio::test(start_paused = true)]
async fn stalled_client_misses_events() {
    let world = World::new();
    let etl = context("etl", ContextState::Running);
    let mut stalled = subscribe(&world).await;
    let mut prompt = subscribe(&world).await;
    let mut jobs = Vec::new();
    for _ in 0..1_100 {
        let record = job(&etl, JobState::Running);
        world.put_job(&record);
        notify(
            &world,
            Change::Record(world.layout.job(&etl.id, &record.id)),
        );
        assert!(is_of(&next(&mut prompt).await, &record, "RUNNING"));
        jobs.push(record);
    }
    assert!(next(&mut stalled).await.starts_with("event: missed\n"));
    for record in &jobs[1_100 - 1_024..] {
        assert!(is_of(&next(&mut stalled).await, record, "RUNNING"));
    }
    assert_eq!(next(&mut stalled).await, ": keep-alive\n\n");

    drop((stalled, prompt));
    tokio::time::sleep(Duration::from_secs(5)).await;
    let watchers = world.store.watchers.lock().unwrap();
    assert!(watchers.len() == 1 && watchers[0].is_closed());
}

/// The end of a known job is reported exactly once.
#[tokio::test(start_paused = true)]
async fn job_end_despite_lost_notification() {
    let world = World::new();
    let etl = context("etl", ContextState::Running);
    world.put_context(&etl);
    let mut record = job(&etl, JobState::Running);
    world.put_job(&record);
    let mut events = subscribe(&world).await;

    let live = world.layout.job(&etl.id, &record.id);
    let delete = Transaction::new(TransactionId("end".into())).delete_any(live);
    world
        .store
        .model
        .lock()
        .unwrap()
        .commit(&delete, Stamp(THEN));
    (record.state, record.ended) = (JobState::Finished, Some(Stamp(THEN)));
    world.put_job(&record);
    notify(&world, Change::Everything);
    assert!(next(&mut events).await.starts_with("event: missed\n"));
    assert!(is_of(&next(&mut events).await, &record, "FINISHED"));
    notify(&world, Change::Record(world.layout.done(&record.id)));
    assert_eq!(next(&mut events).await, ": keep-alive\n\n");
}

#[tokio::test(start_paused = true)]
async fn followed_log_ends_with_job() {
    for (is_notified, within_ms) in [(true, 10), (false, 510)] {
        let world = World::new();
        let etl = context("etl", ContextState::Running);
        let mut followed = job(&etl, JobState::Running);
        world.put_job(&followed);
        let path = format!("/jobs/{}/log?follow=true", followed.id);
        let request = Request::get(path).body(Body::empty()).unwrap();
        let response = world.router.clone().oneshot(request).await.unwrap();
        let read = tokio::spawn(response.into_body().collect());
        tokio::time::sleep(Duration::from_millis(600)).await;
        assert!(!read.is_finished());

        let live = world.layout.job(&etl.id, &followed.id);
        let delete = Transaction::new(TransactionId("end".into())).delete_any(live);
        world
            .store
            .model
            .lock()
            .unwrap()
            .commit(&delete, Stamp(THEN));
        followed.state = JobState::Finished;
        world.put_job(&followed);
        if is_notified {
            notify(&world, Change::Record(world.layout.done(&followed.id)));
        }
        let ended = tokio::time::timeout(Duration::from_millis(within_ms), read).await;
        ended.unwrap().unwrap().unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(world.store.watchers.lock().unwrap()[0].is_closed());
    }
}
