//! Binaries in S3 and in PostgreSQL, on real servers.

#[path = "object_stores/postgres.rs"]
mod postgres;
#[path = "object_stores/s3.rs"]
mod s3;
#[path = "object_stores/s3_services.rs"]
mod s3_services;

use bytes::Bytes;
use doyen::config::{BinaryKind, Settings};
use doyen_runtime::store::{BinaryDao, Content};
use doyen_tests::cluster::Cluster;
use doyen_tests::fixtures::{Builder, CONTEXT, Fixture, SOON};
use doyen_tests::services::proxy::{Proxy, Way};
use doyen_tests::wait;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::json;
use std::time::Duration;

/// The binary store that this configuration selects.
pub(crate) fn selected(text: &str) -> BinaryKind {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    Settings::load(Some(file.path())).unwrap().0.binaries
}

fn content(text: &'static str) -> Content {
    stream::iter([Ok(Bytes::from(text))]).boxed()
}

async fn read(store: &dyn BinaryDao, name: &str) -> Vec<u8> {
    let pieces: Vec<Bytes> = store.get(name).await.unwrap().try_collect().await.unwrap();
    pieces.concat()
}

/// Whichever of a put and the sweep's delete comes first, the object exists after the put.
async fn check_a_put_outlives_a_concurrent_sweep(first: &dyn BinaryDao, other: &dyn BinaryDao) {
    const AGE: Duration = Duration::from_secs(5);
    let names: Vec<String> = (0..12).map(|number| format!("swept-{number}")).collect();
    for name in &names {
        first.put(name, content("x")).await.unwrap();
    }
    tokio::time::sleep(AGE + Duration::from_millis(100)).await;
    let (renewed, names) = names.split_first().unwrap();
    first.put(renewed, content("x")).await.unwrap();
    let ages = other.page(None).await.unwrap().objects;
    let age = |name: &String| ages.iter().find(|(found, _)| found == name).unwrap().1;
    assert!(age(renewed) < age(names.last().unwrap()), "{ages:?}");
    for (delay, name) in (0..).zip(names) {
        let put = async {
            tokio::time::sleep(Duration::from_millis(2 * delay)).await;
            first.put(name, content("x")).await
        };
        let (put, deleted) = tokio::join!(put, other.delete_older(name, AGE));
        assert!(put.is_ok() && deleted.is_ok(), "{put:?} {deleted:?}");
        assert_eq!(read(other, name).await, b"x");
    }
}

/// Runs a job whose binary, configuration and result pass through the binary store, between two
/// servers and a driver.
async fn run_a_job(builder: Builder) -> Fixture {
    let cluster = builder.start().await;
    let first = cluster.api(0);
    let second = cluster.api(1);
    let echo = "#!/bin/sh\ncat >&3\n";
    first.upload_executable("echo", echo).await.unwrap();
    first.create_process_context(CONTEXT).await.unwrap();
    let large = json!({"text": "ü".repeat(400_000)});
    let result = second.run_job(CONTEXT, "echo", "x", &large).await.unwrap();
    assert!(result == large, "the result differs from the configuration");
    let objects = cluster.data_dir().join("binaries");
    assert!(!objects.exists(), "{} is in use", objects.display());
    cluster
}

/// `/readyz` names the store while it is unreachable, and uploads work once it is back.
async fn check_an_outage_is_reported(cluster: &Cluster, proxy: &Proxy, name: &str) {
    let api = cluster.api(0);
    let until_named = async |wanted: bool| {
        let check = async || {
            let text = api.get("/readyz").await.unwrap().json()["binaries"].to_string();
            (text.contains(name) == wanted).then_some(()).ok_or(text)
        };
        wait::until("/readyz follows the store", SOON, check)
            .await
            .unwrap();
    };
    proxy.set(Way::Cut);
    until_named(true).await;
    proxy.set(Way::Open);
    until_named(false).await;
    api.upload_executable("late", "#!/bin/sh\n").await.unwrap();
}
