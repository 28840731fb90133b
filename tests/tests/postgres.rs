//! Records in PostgreSQL, on a real server.

#[path = "postgres/batches.rs"]
mod batches;
#[path = "postgres/connections.rs"]
mod connections;
#[path = "postgres/dialling.rs"]
mod dialling;
#[path = "postgres/failover.rs"]
mod failover;
#[path = "postgres/locks.rs"]
mod locks;
#[path = "postgres/lost_commits.rs"]
mod lost_commits;
#[path = "postgres/settings.rs"]
mod settings;
#[path = "postgres/side.rs"]
mod side;
#[path = "postgres/standby.rs"]
mod standby;
#[path = "postgres/tls.rs"]
mod tls;

use doyen::store::postgres::{PostgresOptions, PostgresStore};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    CommitOutcome, Query, ReadOutcome, Transaction, TransactionId,
};
use doyen_runtime::store::MetaDataDao;
use doyen_runtime::store::conformance::{check_faults, check_metadata};
use doyen_tests::fixtures::{CONTEXT, Fixture, SOON, prepare_process_context, stop_clean};
use doyen_tests::services::postgres::Postgres;
use doyen_tests::services::proxy::{Proxy, Way};
use doyen_tests::wait;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The default timeout of a store operation.
const STORE_CALL: Duration = Duration::from_millis(800);

async fn server() -> Postgres {
    let started = Postgres::start().await;
    started.unwrap_or_else(|error| panic!("no PostgreSQL: {error:#}"))
}

fn store(server: &Postgres, port: u16, store_call: Duration) -> PostgresStore {
    open(&server.url(port), store_call)
}

fn open(url: &str, store_call: Duration) -> PostgresStore {
    PostgresStore::open(options(url, store_call))
}

fn options(url: &str, store_call: Duration) -> PostgresOptions {
    PostgresOptions {
        config: url.parse().unwrap(),
        password_file: None,
        store_call,
    }
}

fn create(name: &str) -> Transaction {
    let key = Key::new(format!("c/{name}"));
    Transaction::new(TransactionId(name.to_owned())).create(key, "{}".into())
}

/// Creates a record, trying until that is acknowledged. Refused means that an earlier try did it.
async fn commit(store: &PostgresStore, name: &str) {
    let done = wait::until("a commit", SOON, async || {
        match store.commit(create(name)).await {
            CommitOutcome::Committed { .. } | CommitOutcome::Refused { .. } => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    done.await.unwrap();
}

/// Reads until the store reports a problem with these words.
async fn reports(store: &PostgresStore, words: &str) {
    let reported = wait::until(words, SOON, async || {
        store.read(Query::default()).await;
        let trouble = store.trouble().unwrap_or_default();
        trouble.contains(words).then_some(()).ok_or(trouble)
    });
    reported.await.unwrap();
}

/// Waits until so many of Doyen's sessions meet a condition.
async fn wait_for_backends(server: &Postgres, condition: &str, count: usize) {
    let counted = wait::until(condition, SOON, async || {
        let found = server.backends(condition).unwrap();
        (found == count).then_some(()).ok_or(found)
    });
    counted.await.unwrap();
}

/// Waits until the server has this record.
async fn has(server: &Postgres, name: &str) {
    let query = format!("SELECT 1 / count(*) FROM doyen_records WHERE name = '{name}'");
    let found = async || server.sql(&query).map_err(|error| format!("{error:#}"));
    wait::until("the record is there", SOON, found)
        .await
        .unwrap();
}

#[needs(Postgres)]
#[tokio::test]
async fn it_passes_the_conformance_suite() {
    let server = server().await;
    // Promises hold on the busiest machine, so answers are waited for.
    check_metadata(|| Arc::new(store(&server, server.port, SOON))).await;
    let proxy = Proxy::start(([127, 0, 0, 1], server.port).into()).await;
    let proxy = proxy.unwrap();
    let store_timeout = Duration::from_millis(800);
    let port = proxy.address().port();
    check_faults(
        || Arc::new(store(&server, port, store_timeout)),
        proxy.disturb(),
    )
    .await;
}

/// After the server's death and restart, operations succeed again.
#[needs(Postgres)]
#[tokio::test]
async fn operations_time_out_while_it_hangs() {
    let mut server = server().await;
    let proxy = Proxy::start(([127, 0, 0, 1], server.port).into()).await;
    let proxy = proxy.unwrap();
    let store_timeout = Duration::from_millis(800);
    let store = store(&server, proxy.address().port(), store_timeout);
    commit(&store, "a").await;

    proxy.set(Way::Hangs);
    let start = Instant::now();
    assert_eq!(store.commit(create("b")).await, CommitOutcome::Unknown);
    assert!(start.elapsed() < store_timeout * 2, "{:?}", start.elapsed());
    let said = wait::until("it says what is wrong", SOON, async || {
        store.trouble().ok_or_else(|| "nothing".to_owned())
    });
    assert!(said.await.unwrap().contains("PostgreSQL is unavailable"));

    server.kill();
    server.restart().await.unwrap();
    proxy.set(Way::Open);
    commit(&store, "c").await;
    let ReadOutcome::Snapshot(found) = store.read(Query::keys([Key::new("c/a")])).await else {
        panic!("a read fails after the restart");
    };
    assert_eq!(found.records.len(), 1, "what was acknowledged is there");
    assert_eq!(store.trouble(), None, "a restart is no loss of commits");
}

/// The clock of its host was a day ahead for a moment, under an older release.
#[needs(Postgres)]
#[tokio::test]
async fn store_time_survives_a_leap() {
    let server = server().await;
    let commit = async |id: &str| {
        let store = store(&server, server.port, SOON);
        match store.commit(create(id)).await {
            CommitOutcome::Committed { stamp } => stamp.0,
            other => panic!("{other:?}"),
        }
    };
    let before = commit("a").await;
    let leap = "DROP FUNCTION doyen_time, doyen_count, doyen_commits, doyen_run CASCADE;
        DROP TABLE doyen_history; UPDATE doyen_store SET stamp = stamp + 86400000";
    server.sql(leap).unwrap();
    let after = commit("b").await;
    assert!((before..before + 3_600_000).contains(&after), "{after}");
}

#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn servers_run_jobs_with_it() {
    let server = server().await;
    let builder = Fixture::servers(2).postgres(&server.url(server.port));
    let cluster = builder.start().await;
    prepare_process_context(&cluster.api(0)).await.unwrap();
    let result = cluster
        .api(1)
        .run_job(CONTEXT, "quick", "quick", &Value::Null)
        .await;
    assert_eq!(result.unwrap(), json!({"ok": true}));
    stop_clean(cluster, &[CONTEXT]).await;
}
