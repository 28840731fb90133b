//! The second connection, on which a busy process commits.

use super::batches::{is_committed, read};
use super::connections::ordinary_user;
use super::locks::connect;
use super::{commit, create, open, server, store, wait_for_backends};
use doyen::store::postgres::PostgresStore;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Transaction, TransactionId,
};
use doyen_runtime::store::MetaDataDao;
use doyen_tests::fixtures::SOON;
use doyen_tests::services::postgres::Postgres;
use doyen_tests::services::proxy::{Proxy, Way};
use doyen_tests::wait;
use futures_util::future::join_all;
use std::time::Duration;
use tokio::time::timeout;

const WAITS: &str = "wait_event = 'SyncRep'";

/// Reads during a commit.
async fn work(store: &PostgresStore) {
    let empty = store.commit(Transaction::new(TransactionId("busy".into())));
    let reads = join_all((0..20).map(|_| read(store, Query::default())));
    let (outcome, _) = tokio::join!(empty, reads);
    assert!(is_committed(&outcome), "{outcome:?}");
}

/// Works until a second session has prepared its statement.
async fn make_busy(server: &Postgres, store: &PostgresStore) {
    let observer = connect(&server.url(server.port)).await;
    let second = "SELECT FROM pg_stat_activity WHERE state = 'idle' AND query LIKE 'CALL doyen_apply_batch%'
        AND backend_start > (SELECT min(backend_start) FROM pg_stat_activity WHERE application_name = 'doyen')";
    let opened = wait::until("a second session", SOON, async || {
        work(store).await;
        observer.query_one(second, &[]).await.map(drop)
    });
    opened.await.unwrap();
    work(store).await;
}

#[needs(Postgres)]
#[tokio::test]
async fn reads_show_nothing_unreplicated() {
    let primary = server().await;
    let url = ordinary_user(&primary);
    let replication = Proxy::start(([127, 0, 0, 1], primary.port).into())
        .await
        .unwrap();
    let _standby = primary
        .synchronous_standby(replication.address().port())
        .await
        .unwrap();
    let operator = connect(&primary.url(primary.port)).await;
    let store = open(&url, SOON);
    make_busy(&primary, &store).await;
    replication.set(Way::Hangs);
    let query = Query::keys([Key::new("c/cancelled")]);
    let reads = async {
        while let ReadOutcome::Snapshot(found) = store.read(query.clone()).await {
            assert!(found.records.is_empty());
        }
        std::future::pending::<()>().await;
    };
    let cancel = async {
        wait_for_backends(&primary, WAITS, 1).await;
        assert!(read(&store, query.clone()).await.records.is_empty());
        let cancel = format!("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE {WAITS}");
        operator.batch_execute(&cancel).await.unwrap();
        // The barrier of the next session.
        wait_for_backends(
            &primary,
            &format!("{WAITS} AND query LIKE '%FOR UPDATE'"),
            1,
        )
        .await;
    };
    let cancelled = async { tokio::join!(store.commit(create("cancelled")), cancel).0 };
    tokio::select! {
        outcome = cancelled => assert_eq!(outcome, CommitOutcome::Unknown),
        () = reads => unreachable!(),
    }
    replication.set(Way::Open);
    commit(&store, "after").await;
    assert_eq!(read(&store, query).await.records.len(), 1);
}

#[needs(Postgres)]
#[tokio::test]
async fn closed_when_idle_or_dropped() {
    let server = server().await;
    let store = store(&server, server.port, SOON);
    make_busy(&server, &store).await;
    wait_for_backends(&server, "true", 1).await;
    make_busy(&server, &store).await;
    drop(store);
    wait_for_backends(&server, "true", 0).await;
}

#[needs(Heavy, Postgres, PgBouncer)]
#[tokio::test]
async fn it_takes_no_scarce_connection() {
    let mut server = server().await;
    let url = ordinary_user(&server);
    let stays_single = async |server: &Postgres, url: &str| {
        wait_for_backends(server, "true", 0).await;
        let store = open(url, SOON);
        commit(&store, "first").await;
        let opened = timeout(Duration::from_secs(3), make_busy(server, &store)).await;
        assert!(opened.is_err(), "{url}");
    };
    for object in ["ROLE site", "DATABASE postgres"] {
        let limit = |count: i32| {
            server
                .sql(&format!("ALTER {object} CONNECTION LIMIT {count}"))
                .unwrap();
        };
        limit(3);
        stays_single(&server, &url).await;
        limit(-1);
    }
    let (pooler, port) = server.pgbouncer("session").await.unwrap();
    stays_single(&server, &server.url(port)).await;
    drop(pooler);
    server.set_max_connections(5).await.unwrap();
    stays_single(&server, &server.url(server.port)).await;
}
