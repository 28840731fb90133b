//! What requests cost a store that is distant and holds much.

use super::support::{World, context, job};
use doyen_core::records::context::ContextState;
use doyen_core::records::job::JobState;
use doyen_core::store::key::Key;
use futures_util::future::join_all;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const TRIP: Duration = Duration::from_millis(100);

fn site(contexts: usize, round_trip: Duration) -> World {
    let world = World::with(|settings| settings.read_deadline = Duration::from_secs(1));
    for number in 0..contexts {
        world.put_context(&context(&format!("site-{number}"), ContextState::Running));
    }
    *world.store.round_trip.lock().unwrap() = round_trip;
    world
}

/// How often a read of this whole folder has begun since the last call.
fn scans(world: &World, folder: &Key) -> usize {
    let mut queries = world.store.queries.lock().unwrap();
    let scans = queries.drain(..).filter(|query| {
        let page = query.pages.get(folder);
        query.folders.contains(folder)
            || page.is_some_and(|page| page.after.is_empty() && page.records > 16)
    });
    scans.count()
}

/// Sends 12 requests, 20 ms apart. Each must get this status.
async fn burst(world: &World, path: impl Fn(u32) -> String, status: u16) {
    let request = async |number| {
        sleep(Duration::from_millis(20) * number).await;
        let reply = world.get(&path(number)).await;
        assert_eq!(reply.status, status, "{}", reply.body);
        assert_eq!(reply.header("doyen-stale"), None);
    };
    join_all((0..12).map(request)).await;
}

#[tokio::test(start_paused = true)]
async fn misses_share_one_list_of_contexts() {
    let world = site(600, TRIP);
    burst(&world, |number| format!("/contexts/absent-{number}"), 404).await;
    assert_eq!(scans(&world, &world.layout.contexts()), 1);
}

#[tokio::test(start_paused = true)]
async fn a_failed_list_is_remembered() {
    let world = site(600, TRIP);
    *world.store.failing_folder.lock().unwrap() = Some(world.layout.contexts());
    burst(&world, |number| format!("/contexts/absent-{number}"), 404).await;
    let reply = world.get("/contexts/sitte-7").await;
    assert_eq!(reply.header("doyen-error"), Some("unknown-context"));
    assert_eq!(scans(&world, &world.layout.contexts()), 1);
    *world.store.failing_folder.lock().unwrap() = None;
    sleep(Duration::from_secs(2)).await;
    assert!(
        world
            .get("/contexts/sitte-7")
            .await
            .body
            .contains("mean site-7")
    );
}

#[tokio::test]
async fn misses_share_one_list_of_binaries() {
    let world = site(0, Duration::ZERO);
    for name in (0..20)
        .map(|number| format!("app-{number}"))
        .chain(["wordcount".to_owned()])
    {
        assert_eq!(
            world
                .upload(&name, "application/x-executable", "x")
                .await
                .status,
            201
        );
    }
    let suggests = async || {
        world
            .get("/binaries/wordcont")
            .await
            .body
            .contains("wordcount")
    };
    assert!(suggests().await);
    world.send("DELETE /binaries/wordcount", &[], "").await;
    assert!(!suggests().await);
    assert_eq!(scans(&world, &world.layout.binaries()), 1);
}

#[tokio::test(start_paused = true)]
async fn concurrent_lists_share_their_reads() {
    let world = site(600, TRIP);
    burst(&world, |_| "/contexts".to_owned(), 200).await;
    assert!(scans(&world, &world.layout.contexts()) <= 4);
}

#[tokio::test(start_paused = true)]
async fn list_joins_no_sent_read() {
    let world = site(0, TRIP);
    let later = async {
        sleep(TRIP / 2).await;
        world.put_context(&context("etl", ContextState::Running));
        world.get("/contexts").await
    };
    let (earlier, later) = tokio::join!(world.get("/contexts"), later);
    earlier.is("before the write", 200, "[]");
    later.is("B2", 200, r#"["etl"]"#);
}

#[tokio::test(start_paused = true)]
async fn shared_reads_meet_deadlines() {
    for path in ["/contexts", "/contexts/site-0"] {
        burst(&site(1, TRIP * 7), |_| path.to_owned(), 200).await;
    }
}

#[tokio::test(start_paused = true)]
async fn request_reads_all_contexts_once() {
    let world = site(600, TRIP);
    for line in [
        "GET /console/contexts",
        "GET /console/cluster",
        "PUT /cluster/drains/127.0.0.1",
    ] {
        let reply = world.send(line, &[], "").await;
        assert!(reply.status.is_success(), "{line}: {}", reply.body);
        assert_eq!(scans(&world, &world.layout.contexts()), 1, "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn job_list_takes_four_trips() {
    for contexts in [10, 1_000] {
        let world = site(contexts, TRIP);
        let etl = context("etl", ContextState::Running);
        world.put_context(&etl);
        world.put_job(&job(&etl, JobState::Running));
        for hours in [0, 5, 60] {
            let mut ended = job(&etl, JobState::Finished);
            ended.id = super::jobs::id_hours_ago(hours);
            world.put_job(&ended);
        }
        for _ in 0..2 {
            let begun = Instant::now();
            assert_eq!(world.get("/jobs").await.json().as_array().unwrap().len(), 4);
            assert!(begun.elapsed() < TRIP * 5, "{:?}", begun.elapsed());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn binary_used_by_last_context() {
    let world = site(999, Duration::ZERO);
    let etl = context("etl", ContextState::Running);
    world.put_context(&etl);
    world.put_job(&job(&etl, JobState::Running));
    world
        .upload("wordcount", "application/x-executable", "x")
        .await;
    world.store.queries.lock().unwrap().clear();
    let reply = world.send("DELETE /binaries/wordcount", &[], "").await;
    assert!(reply.body.contains("in use"), "{}", reply.body);
    assert!(world.store.queries.lock().unwrap().len() <= 14);
}
