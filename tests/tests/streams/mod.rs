//! On every path through Doyen, every byte of a user arrives in order, within a deadline.
//!
//! Writes have one byte to several buffers, readers are slow or paused, and both may end at any
//! point. [`case::Path`] lists the paths. `DOYEN_TEST_SEEDS=A..B` chooses other seeds (B excluded).
//!
//! The writes are seeded, and go through real servers, drivers and keepers. A new path of a user's
//! bytes gets a variant of `Path`. `cargo xtask check` runs a few seeds, and the part `streams` of
//! `ci --full` runs many.

mod case;
mod plan;
mod site;
mod spark;

use case::PATHS;
use doyen_tests::spin::Spinners;
use futures_util::{StreamExt, TryStreamExt, stream};
use site::{MockedSpark, Route};
use std::ops::Range;
use std::time::Duration;
use tokio::time::timeout;

const DEADLINE: Duration = Duration::from_secs(90);
const CASES_AT_ONCE: usize = 8;

async fn bytes_arrive(route: Route, seeds: Range<u64>) {
    let seeds = std::env::var("DOYEN_TEST_SEEDS").map_or(seeds, |range| {
        let (first, end) = range.split_once("..").expect("DOYEN_TEST_SEEDS is A..B");
        first.parse().unwrap()..end.parse().unwrap()
    });
    let site = MockedSpark::start(route).await;
    let pauses = site.pause_readers(seeds.start);
    let cases = seeds.flat_map(|seed| PATHS.map(|path| (path, seed)));
    let check = async |(path, seed)| {
        let checked = timeout(DEADLINE, case::check(&site, path, seed)).await;
        let checked = checked.unwrap_or_else(|_| Err(anyhow::anyhow!("it has stalled")));
        checked.map_err(|error| format!("{path:?}, seed {seed}: {error:#}"))
    };
    let checked = stream::iter(cases)
        .map(check)
        .buffer_unordered(CASES_AT_ONCE);
    let outcome: Result<(), String> = checked.try_collect().await;
    drop(pauses);
    if let Err(failure) = outcome {
        panic!("{failure}\n{}", site.cluster.logs(20));
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_arrive_directly() {
    bytes_arrive(Route::Direct, 0..15).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_arrive_relayed() {
    bytes_arrive(Route::Relayed, 20..25).await;
}

#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_arrive_directly_on_busy_cores() {
    let _busy = Spinners::start(2).unwrap();
    bytes_arrive(Route::Direct, 100..300).await;
}

#[needs(Heavy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_arrive_relayed_on_busy_cores() {
    let _busy = Spinners::start(2).unwrap();
    bytes_arrive(Route::Relayed, 300..500).await;
}
