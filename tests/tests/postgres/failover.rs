//! A primary and its standby, both in the URL.

use super::{STORE_CALL, commit, has, open, reports, server};
use doyen::store::postgres::PostgresStore;
use doyen_runtime::store::MetaDataDao;
use doyen_tests::fixtures::{CONTEXT, Fixture, SOON, drivers, prepare_process_context, stop_clean};
use doyen_tests::services::postgres::Postgres;
use doyen_tests::services::proxy::{Proxy, Way};
use doyen_tests::{procfs, wait};
use futures_util::FutureExt;
use serde_json::{Value, json};
use std::time::Instant;

struct Pair {
    primary: Postgres,
    standby: Postgres,
    /// Clients reach each server through its proxy.
    proxies: [Proxy; 2],
    replication: Proxy,
}

impl Pair {
    async fn start() -> Self {
        let proxy = async |port| Proxy::start(([127, 0, 0, 1], port).into()).await.unwrap();
        let primary = server().await;
        let replication = proxy(primary.port).await;
        let standby = primary.standby(replication.address().port()).await.unwrap();
        Self {
            proxies: [proxy(primary.port).await, proxy(standby.port).await],
            primary,
            standby,
            replication,
        }
    }

    fn url(&self) -> String {
        let [first, second] = self.proxies.each_ref().map(Proxy::address);
        format!("postgres://doyen@{first},{second}/postgres")
    }

    fn store(&self) -> PostgresStore {
        open(&self.url(), STORE_CALL)
    }

    fn promote(&self) {
        self.standby.sql("SELECT pg_promote()").unwrap();
    }

    /// Commits a record and waits until the standby has it.
    async fn replicate(&self, store: &PostgresStore, name: &str) {
        commit(store, name).await;
        has(&self.standby, name).await;
    }
}

#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hanging_primary_is_abandoned() {
    let pair = Pair::start().await;
    let store = pair.store();
    pair.replicate(&store, "before").await;
    pair.proxies[0].set(Way::Hangs);
    pair.promote();
    let promoted = Instant::now();
    commit(&store, "after").await;
    eprintln!("first commit {:?} after the promotion", promoted.elapsed());
    has(&pair.standby, "after").await;

    // Nobody has fenced the former primary, and it is the first of the URL.
    pair.proxies[0].set(Way::Open);
    commit(&pair.store(), "newcomer").await;
    has(&pair.standby, "newcomer").await;
    pair.proxies[1].set(Way::Cut);
    reports(&store, "former primary").await;
    pair.proxies[1].set(Way::Open);
    commit(&store, "again").await;
    has(&pair.standby, "again").await;
    assert_eq!(store.rolled_back().now_or_never(), None);
}

#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_only_primary_is_left() {
    let pair = Pair::start().await;
    let store = pair.store();
    pair.replicate(&store, "before").await;
    let read_only = "ALTER SYSTEM SET default_transaction_read_only = on";
    pair.primary.sql(read_only).unwrap();
    pair.primary.sql("SELECT pg_reload_conf()").unwrap();
    pair.promote();
    let promoted = Instant::now();
    commit(&store, "after").await;
    eprintln!("first commit {:?} after the promotion", promoted.elapsed());
    has(&pair.standby, "after").await;
    assert_eq!(store.trouble(), None);
}

#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_commits_behind_newer_ones() {
    let pair = Pair::start().await;
    let witness = pair.store();
    pair.replicate(&witness, "kept").await;
    pair.replication.set(Way::Cut);
    commit(&witness, "lost").await;
    for proxy in &pair.proxies {
        proxy.set(Way::Cut);
    }
    pair.promote();
    let direct = || open(&pair.standby.url(pair.standby.port), STORE_CALL);
    let bystander = direct();
    for name in ["a", "b", "c"] {
        commit(&bystander, name).await;
    }
    assert_eq!(bystander.trouble(), None);

    pair.proxies[1].set(Way::Open);
    for store in [witness, bystander] {
        let reason = tokio::time::timeout(SOON, store.rolled_back())
            .await
            .unwrap();
        assert!(reason.contains("lost at least 1 "), "{reason}");
        let outcome = store.commit(super::create("late")).await;
        assert_eq!(outcome, super::CommitOutcome::NotSent { reason });
    }
    let restarted = direct();
    commit(&restarted, "late").await;
    reports(&restarted, "lost at least 1 ").await;
    let clear = "UPDATE doyen_history SET lost_at = NULL";
    pair.standby.sql(clear).unwrap();
    let cleared = wait::until("the report is cleared", SOON, async || {
        restarted.read(super::Query::default()).await;
        restarted.trouble().map_or(Ok(()), Err)
    });
    cleared.await.unwrap();
}

#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_commits_exit_and_repair() {
    let mut pair = Pair::start().await;
    let mut cluster = Fixture::servers(2).postgres(&pair.url()).start().await;
    pair.replicate(&pair.store(), "marker").await;
    pair.replication.set(Way::Cut);
    prepare_process_context(&cluster.api(0)).await.unwrap();
    let driver = drivers(&cluster)[0];
    pair.primary.kill();
    pair.promote();

    for index in 0..2 {
        assert_eq!(cluster.reap(index, SOON).await.unwrap().code(), Some(75));
    }
    let log = cluster.logs(5);
    assert!(log.contains("PostgreSQL lost at least"), "{log}");
    let ended = async || {
        (!procfs::is_alive(driver))
            .then_some(())
            .ok_or(String::new())
    };
    wait::until("the driver exits", SOON, ended).await.unwrap();

    for index in 0..2 {
        cluster.start_server(index).unwrap();
    }
    cluster.come_back().await.unwrap();
    let log = cluster.logs(1_000);
    assert!(log.contains("has repaired the site"), "{log}");
    let api = cluster.api(1);
    let ready = api.get("/readyz").await.unwrap().json();
    let report = ready["store"].as_str().unwrap_or_default();
    assert!(report.contains("PostgreSQL lost at least"), "{ready}");
    let lost = doyen_support::health::Cause::CommitsLost;
    crate::health::assert_named(&cluster, 1, lost, "lost at least").await;
    prepare_process_context(&api).await.unwrap();
    let result = api.run_job(CONTEXT, "quick", "quick", &Value::Null).await;
    assert_eq!(result.unwrap(), json!({"ok": true}));
    stop_clean(cluster, &[CONTEXT]).await;
}

#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn relayed_driver_learns_of_loss() {
    let mut pair = Pair::start().await;
    let mut cluster = Fixture::servers(1)
        .postgres(&pair.url())
        .settings(crate::driver_access::THROUGH_SERVERS)
        .start()
        .await;
    let api = cluster.api(0);
    prepare_process_context(&api).await.unwrap();
    // The standby knows the driver as the owner, so no fence would end it.
    pair.replicate(&pair.store(), "marker").await;
    pair.replication.set(Way::Cut);
    api.run_job(CONTEXT, "quick", "quick", &Value::Null)
        .await
        .unwrap();
    pair.primary.kill();
    pair.promote();
    assert_eq!(cluster.reap(0, SOON).await.unwrap().code(), Some(75));

    cluster.start_server(0).unwrap();
    cluster.come_back().await.unwrap();
    let ended = async || drivers(&cluster).is_empty().then_some(()).ok_or("it runs");
    wait::until("the driver exits", SOON, ended).await.unwrap();
    let api = cluster.api(0);
    api.wait_context(CONTEXT, &["KILLED", "ERROR"], SOON)
        .await
        .unwrap();
    stop_clean(cluster, &[]).await;
}

/// No loss is counted in another store.
#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_loss_is_counted_once() {
    let database = server().await;
    let go_back = "UPDATE doyen_history SET commits = commits - 1 WHERE run = doyen_run();";
    for (losses, more) in [
        (1, ""),
        (2, ""),
        // The dump is from before the second loss.
        (3, "DELETE FROM doyen_history WHERE run < 0"),
        (3, "UPDATE doyen_store SET id = 'another'"),
    ] {
        let store = open(&database.url(database.port), STORE_CALL);
        for name in ["a", "b"] {
            commit(&store, &format!("{name}{losses}{}", more.len())).await;
        }
        database
            .sql(&format!("{go_back} {go_back} {more}"))
            .unwrap();
        let has_ended = async || {
            store.read(super::Query::default()).await;
            store.rolled_back().now_or_never().ok_or("it goes on")
        };
        wait::until("it notices", SOON, has_ended).await.unwrap();
        let counted = database.query("SELECT count(*) FROM doyen_history WHERE lost > 0");
        assert_eq!(counted.unwrap().trim(), losses.to_string());
    }
    let dump = "INSERT INTO doyen_store SELECT 'dumped', format, stamp FROM doyen_store";
    let running = open(&database.url(database.port), STORE_CALL);
    let writing = open(&database.url(database.port), STORE_CALL);
    commit(&running, "c").await;
    commit(&writing, "d").await;
    database.sql(dump).unwrap();
    writing.commit(super::create("e")).await;
    let trouble = writing.trouble().unwrap_or_default();
    assert!(!trouble.contains("more than one row"), "{trouble}");
    reports(&writing, "two stores").await;
    let read = running.read(super::Query::default()).await;
    assert!(format!("{read:?}").contains("two stores"), "{read:?}");
    reports(
        &open(&database.url(database.port), STORE_CALL),
        "two stores",
    )
    .await;
}
