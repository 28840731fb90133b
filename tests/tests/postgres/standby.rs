//! A synchronous standby that dies or falls silent.

use super::connections::{ordinary_user, site};
use super::{STORE_CALL, commit, create, has, open, options, reports, server, wait_for_backends};
use crate::health::{assert_gone, assert_named};
use bytes::Bytes;
use doyen::storage::binaries::postgres::PostgresBinaries;
use doyen_core::store::transaction::CommitOutcome;
use doyen_runtime::store::{BinaryDao, BinaryError, MetaDataDao};
use doyen_support::health::Cause;
use doyen_tests::fixtures::{SOON, stop_clean};
use doyen_tests::services::proxy::{Proxy, Way};
use doyen_tests::wait;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};

const WAITS: &str = "wait_event = 'SyncRep'";
const CAUSE: &str = "commits wait for a synchronous standby";

#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancelled_wait_acknowledges_nothing() {
    let primary = server().await;
    let url = ordinary_user(&primary);
    let replication = Proxy::start(([127, 0, 0, 1], primary.port).into())
        .await
        .unwrap();
    let standby = primary
        .synchronous_standby(replication.address().port())
        .await
        .unwrap();
    let store = open(&url, SOON);
    commit(&store, "before").await;
    replication.set(Way::Hangs);
    let cancel = async {
        wait_for_backends(&primary, WAITS, 1).await;
        let cancel = format!("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE {WAITS}");
        primary.sql(&cancel).unwrap();
    };
    let (outcome, ()) = tokio::join!(store.commit(create("cancelled")), cancel);
    assert_eq!(outcome, CommitOutcome::Unknown);

    // The primary shows the record, so the store must not read there yet.
    has(&primary, "cancelled").await;
    wait_for_backends(&primary, WAITS, 1).await;
    reports(&open(&url, STORE_CALL), CAUSE).await;
    assert!(store.trouble().unwrap().contains("unavailable"));
    replication.set(Way::Open);
    commit(&store, "after").await;
    has(&standby, "cancelled").await;
}

pub(super) async fn upload(url: &str, name: usize) -> Result<u64, BinaryError> {
    let content = stream::iter([Ok(Bytes::from("x"))]).boxed();
    let binaries = PostgresBinaries::open(options(url, STORE_CALL));
    binaries.put(&name.to_string(), content).await
}

#[needs(Heavy, Postgres, PgBouncer)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retries_leave_no_sessions() {
    let primary = server().await;
    let (_pooler, port) = primary
        .pgbouncer_with("session", "default_pool_size = 50")
        .await
        .unwrap();
    let urls = [primary.url(primary.port), primary.url(port)];
    let mut standby = primary.synchronous_standby(primary.port).await.unwrap();
    let cluster = site(&urls[0], 1).await;
    let stores: Vec<_> = (0..12)
        .map(|index| open(&urls[index % 2], STORE_CALL))
        .collect();
    join_all(stores.iter().map(|store| commit(store, "before"))).await;
    upload(&urls[0], 99).await.unwrap();
    standby.kill();
    let is_gone = "SELECT 1 / (count(*) = 0)::int FROM pg_stat_replication";
    wait::until("the standby is gone", SOON, async || primary.sql(is_gone))
        .await
        .unwrap();

    let outage = async {
        let uploads = join_all((0..8).map(|index| upload(&urls[index % 2], index)));
        let named = assert_named(&cluster, 0, Cause::StandbyMissing, CAUSE);
        for outcome in tokio::join!(uploads, named).0 {
            let error = outcome.unwrap_err().to_string();
            assert!(error.contains(CAUSE), "{error}");
        }
        reports(&stores[1], CAUSE).await;
        wait_for_backends(&primary, "wait_event_type = 'Lock'", 0).await;
        // One of the records, and at most four of the binaries.
        assert!((2..=5).contains(&primary.backends(WAITS).unwrap()));
    };
    let retries = async {
        loop {
            let commits = stores.iter().map(|store| store.commit(create("during")));
            for outcome in join_all(commits).await {
                assert!(matches!(
                    outcome,
                    CommitOutcome::Unknown | CommitOutcome::NotSent { .. }
                ));
            }
        }
    };
    tokio::select! {
        () = outage => {}
        () = retries => {}
    }
    standby.restart().await.unwrap();
    join_all(stores.iter().map(|store| commit(store, "during"))).await;
    upload(&urls[1], 0).await.unwrap();
    assert_gone(&cluster, 0, Cause::StandbyMissing).await;
    stop_clean(cluster, &[]).await;
}
