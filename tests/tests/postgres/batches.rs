//! Commits that share a flush, and the statements and rows that an operation costs.

use super::connections::ordinary_user;
use super::locks::connect;
use super::{commit, create, has, open, server, store, wait_for_backends};
use doyen::store::folders::FolderList;
use doyen::store::postgres::PostgresStore;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    Change, CommitOutcome, Query, ReadOutcome, Snapshot, Transaction, TransactionId, Version,
};
use doyen_runtime::store::MetaDataDao;
use doyen_tests::fixtures::SOON;
use doyen_tests::services::delay::Delay;
use doyen_tests::services::postgres::Postgres;
use doyen_tests::services::proxy::{Proxy, Way};
use doyen_tests::wait;
use futures_util::future::{join_all, ready};
use futures_util::{FutureExt, StreamExt};
use std::time::Duration;
use tokio::task::unconstrained;
use tokio::time::{sleep, timeout};

/// Records each transaction of PostgreSQL that commits, and so flushes.
const COUNT_FLUSHES: &str = "CREATE TABLE flushes (id bigint PRIMARY KEY);
    CREATE FUNCTION flush() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        INSERT INTO flushes VALUES (txid_current()) ON CONFLICT DO NOTHING;
        RETURN NULL;
    END $$;
    CREATE TRIGGER flush AFTER UPDATE ON doyen_store EXECUTE FUNCTION flush()";

fn number(server: &Postgres, query: &str) -> usize {
    server.query(query).unwrap().trim().parse().unwrap()
}

fn take_flushes(server: &Postgres) -> usize {
    number(
        server,
        "WITH old AS (DELETE FROM flushes RETURNING id) SELECT count(*) FROM old",
    )
}

pub(super) fn is_committed(outcome: &CommitOutcome) -> bool {
    matches!(outcome, CommitOutcome::Committed { .. })
}

pub(super) async fn read(store: &PostgresStore, query: Query) -> Snapshot {
    match store.read(query).await {
        ReadOutcome::Snapshot(found) => found,
        ReadOutcome::Failed { reason } => panic!("{reason}"),
    }
}

/// On a runtime with one thread, all wait before the first is sent.
async fn together(
    store: &PostgresStore,
    all: impl IntoIterator<Item = Transaction>,
) -> Vec<CommitOutcome> {
    let start = |transaction| {
        let commit = store.commit(transaction).shared();
        unconstrained(commit.clone()).now_or_never();
        commit
    };
    join_all(all.into_iter().map(start)).await
}

/// Commits only directly after the one with the previous version.
fn put(version: u32, bytes: usize) -> Transaction {
    let transaction = Transaction::new(TransactionId(version.to_string()));
    transaction.put(
        Key::new("c/first"),
        "x".repeat(bytes).into(),
        Version(version),
    )
}

#[needs(Postgres)]
#[tokio::test]
async fn waiting_commits_share_a_flush() {
    let server = server().await;
    let store = store(&server, server.port, SOON);
    commit(&store, "first").await;
    server.sql(COUNT_FLUSHES).unwrap();
    for (versions, bytes, flushes) in [(0..63, 1, 1), (63..127, 1, 2), (127..136, 250_000, 3)] {
        let outcomes = together(&store, versions.map(|version| put(version, bytes))).await;
        assert!(outcomes.iter().all(is_committed), "{outcomes:?}");
        assert_eq!(take_flushes(&server), flushes);
    }
    let refused = together(&store, [put(0, 1), put(1, 1)]).await;
    assert_eq!(refused, vec![CommitOutcome::Refused { operation: 0 }; 2]);
    assert_eq!(take_flushes(&server), 0);
    assert_eq!(number(&server, "SELECT doyen_commits()"), 137);
}

/// Whether the WAL of this work reports to standbys a transaction with more subtransactions than
/// they keep.
async fn overflows(server: &Postgres, work: impl Future<Output = ()>) -> bool {
    let position = || server.query("SELECT pg_current_wal_flush_lsn()").unwrap();
    let start = position();
    work.await;
    let dump = server.dump_wal(start.trim(), position().trim()).unwrap();
    assert!(dump.contains("subxacts:"), "{dump}");
    dump.contains("ASSIGNMENT")
}

#[needs(Postgres)]
#[tokio::test]
async fn no_batch_overflows_subtransaction_cache() {
    let server = server().await;
    let store = store(&server, server.port, SOON);
    commit(&store, "first").await;
    let commits = async {
        let outcomes = together(&store, (0..100).map(|version| put(version, 1))).await;
        assert!(outcomes.iter().all(is_committed), "{outcomes:?}");
    };
    assert!(!overflows(&server, commits).await);
    let one_more = "SAVEPOINT s; UPDATE doyen_records SET value = ''; RELEASE s;".repeat(64);
    let by_hand = async { server.sql(&format!("BEGIN; {one_more} COMMIT")).unwrap() };
    assert!(overflows(&server, by_hand).await);
}

#[needs(Postgres)]
#[tokio::test]
async fn each_transaction_has_its_own_outcome() {
    use CommitOutcome::{Committed, NotSent, Refused};
    let server = server().await;
    let store = store(&server, server.port, SOON);
    store.store_id().await.unwrap();
    server.sql(COUNT_FLUSHES).unwrap();
    let changes = store.watch().await;
    let batch = [
        create("a"),
        create("refused").check_absent(Key::new("c/a")),
        Transaction::new(TransactionId("empty".into())),
        create("long").create(Key::new("k".repeat(9_000)), "{}".into()),
        create("nul").create(Key::new("c/value"), "\0".into()),
        create("nul").check_absent(Key::new("c/\0")),
        create("z").check_absent(Key::new("c/refused")),
    ];
    let outcomes = together(&store, batch).await;
    let [
        Committed { .. },
        Refused { operation: 1 },
        Committed { .. },
        NotSent { .. },
        NotSent { .. },
        NotSent { .. },
        Committed { .. },
    ] = outcomes[..]
    else {
        panic!("{outcomes:?}");
    };
    assert_eq!(take_flushes(&server), 1);
    let stored = server.query("SELECT name, written_by FROM doyen_records ORDER BY name");
    assert_eq!(stored.unwrap().trim(), "a|a\nz|z");
    let events = changes.filter(|change| ready(*change != Change::Everything));
    let events: Vec<_> = timeout(SOON, events.take(2).collect()).await.unwrap();
    assert_eq!(events, ["c/a", "c/z"].map(Key::new).map(Change::Record));
}

#[needs(Postgres)]
#[tokio::test]
async fn a_lost_response_leaves_all_unknown() {
    let server = server().await;
    let proxy = Proxy::start(([127, 0, 0, 1], server.port).into())
        .await
        .unwrap();
    let store = store(&server, proxy.address().port(), SOON);
    commit(&store, "first").await;
    proxy.set(Way::LosesAnswers);
    let cut = async {
        has(&server, "b").await;
        proxy.set(Way::Cut);
    };
    let (outcomes, ()) = tokio::join!(together(&store, ["a", "a", "b"].map(create)), cut);
    assert_eq!(outcomes, vec![CommitOutcome::Unknown; 3]);
}

#[needs(Postgres)]
#[tokio::test]
async fn only_known_errors_prove_abort() {
    let server = server().await;
    commit(&store(&server, server.port, SOON), "first").await;
    let definition = "SELECT pg_get_functiondef('doyen_apply_batch'::regproc)";
    let definition = server.query(definition).unwrap();
    // With `exit_on_error` the error ends the session, as a failed flush does.
    for (code, exit_on_error, is_stored) in [
        ("53100", true, true),
        ("58030", false, true),
        ("XX000", false, true),
        ("53200", false, true),
        ("53100", false, false),
    ] {
        let end = if is_stored { "COMMIT;" } else { "" };
        let failure = format!(
            "{end} SET exit_on_error = {exit_on_error}; RAISE EXCEPTION USING errcode = '{code}';"
        );
        server
            .sql(&definition.replace("COMMIT;", &failure))
            .unwrap();
        let store = store(&server, server.port, SOON);
        store.store_id().await.unwrap();
        let id = format!("{code}-{is_stored}");
        let outcome = store.commit(create(&id)).await;
        let stored = format!("SELECT count(*) FROM doyen_records WHERE name = '{id}'");
        assert_eq!(number(&server, &stored), usize::from(is_stored), "{id}");
        match outcome {
            CommitOutcome::Unknown if is_stored => {}
            CommitOutcome::NotSent { .. } if !is_stored => {}
            other => panic!("{id}: {other:?}"),
        }
    }
}

#[needs(Postgres)]
#[tokio::test]
async fn older_release_overtakes_no_batch() {
    let server = server().await;
    commit(&store(&server, server.port, SOON), "first").await;
    let definition = server.query("SELECT pg_get_functiondef('doyen_commit'::regproc)");
    let definition = definition.unwrap();
    let older = definition.lines().filter(|line| !line.contains("advisory"));
    server.sql(&older.collect::<Vec<_>>().join("\n")).unwrap();
    let store = store(&server, server.port, SOON);
    store.store_id().await.unwrap();

    let busy = connect(&server.url(server.port)).await;
    let turn = "BEGIN; SELECT pg_advisory_xact_lock(526471903, 'doyen_store'::regclass::oid::int)";
    busy.batch_execute(turn).await.unwrap();
    let old = connect(&server.url(server.port)).await;
    let name = "SET application_name = doyen";
    old.batch_execute(name).await.unwrap();
    let overtake = async {
        wait_for_backends(&server, "wait_event_type = 'Lock'", 1).await;
        let call = "SELECT doyen_commit('old', '{create}', '{c/}', '{both}', '{1}', '{NULL}')";
        old.batch_execute(call).await
    };
    let finish = async {
        wait_for_backends(&server, "wait_event_type = 'Lock'", 2).await;
        busy.batch_execute("COMMIT").await.unwrap();
    };
    let (new, old, ()) = tokio::join!(store.commit(create("both")), overtake, finish);
    assert!(is_committed(&new), "{new:?}");
    assert_eq!(old.unwrap_err().code().unwrap().code(), "DY001");
}

#[needs(Postgres)]
#[tokio::test]
async fn batch_waits_for_older_release() {
    let server = server().await;
    let store = store(&server, server.port, SOON);
    commit(&store, "first").await;
    let old = connect(&server.url(server.port)).await;
    // As under a `doyen_commit` that the role may not replace: it takes only the row's lock.
    let call = "BEGIN; UPDATE doyen_store SET stamp = stamp;
        INSERT INTO doyen_records VALUES ('c/', 'old', '1', 0, 0, 0, 'old')";
    old.batch_execute(call).await.unwrap();
    let finish = async {
        wait_for_backends(&server, "wait_event_type = 'Lock'", 1).await;
        old.batch_execute("COMMIT").await.unwrap();
    };
    let guarded = create("new").check_absent(Key::new("c/old"));
    let (outcome, ()) = tokio::join!(store.commit(guarded), finish);
    assert_eq!(outcome, CommitOutcome::Refused { operation: 1 });
}

#[needs(Postgres)]
#[tokio::test]
async fn the_schema_of_each_release_works() {
    let server = server().await;
    let url = ordinary_user(&server);
    commit(&open(&url, SOON), "first").await;
    server.sql(COUNT_FLUSHES).unwrap();
    server
        .sql("GRANT ALL ON flushes TO site; REVOKE CREATE ON SCHEMA public FROM public, site")
        .unwrap();
    for (change, version, flushes) in [
        ("DROP PROCEDURE doyen_apply_batch", 0, 2),
        ("DROP PROCEDURE doyen_apply", 2, 2),
        ("GRANT CREATE ON SCHEMA public TO site", 4, 1),
    ] {
        server.sql(change).unwrap();
        let store = open(&url, SOON);
        store.store_id().await.unwrap();
        let outcomes = together(&store, [put(version, 1), put(version + 1, 1), put(0, 1)]).await;
        assert!(outcomes[..2].iter().all(is_committed), "{outcomes:?}");
        assert_eq!(outcomes[2], CommitOutcome::Refused { operation: 0 });
        assert_eq!(take_flushes(&server), flushes, "{change}");
    }
}

#[needs(Postgres)]
#[tokio::test]
async fn open_store_outlives_its_procedures() {
    let server = server().await;
    let store = open(&ordinary_user(&server), SOON);
    commit(&store, "first").await;
    for change in [
        "DROP ROUTINE doyen_apply_batch",
        "REVOKE ALL ON ROUTINE doyen_apply_batch FROM public, site",
        "DROP ROUTINE doyen_apply",
        "REVOKE ALL ON ROUTINE doyen_apply FROM public, site",
    ] {
        server.sql(change).unwrap();
        commit(&store, &change.replace([' ', ','], "-")).await;
    }
}

/// One of each kind of read; returns how many records and folders they found.
async fn read_every_way(store: &PostgresStore) -> usize {
    let keys = Query::keys(["c/first", "large/7"].map(Key::new));
    let folder = keys.clone().with_folder(Key::new("c"));
    let page = folder.clone().with_page(Key::new("large"), 3);
    let last_page = Query::default().with_last_page(Key::new("large"), 3);
    let mut found = store.subfolders(&Key::new("large")).await.unwrap().len();
    for query in [Query::default(), keys, folder, page, last_page] {
        found += read(store, query).await.records.len();
    }
    found
}

#[needs(Postgres)]
#[tokio::test]
async fn an_operation_is_one_prepared_statement() {
    let server = server().await;
    server
        .sql("ALTER ROLE doyen SET log_min_duration_statement = 0")
        .unwrap();
    let store = store(&server, server.port, SOON);
    commit(&store, "first").await;
    let before = server.log().len();
    read_every_way(&store).await;
    commit(&store, "second").await;
    let log = &server.log()[before..];
    let count = |text: &str| log.matches(text).count();
    // Every round trip has a Parse, an Execute or a simple query.
    assert_eq!(
        [count("ms  parse "), count("ms  execute ")],
        [0, 7],
        "{log}"
    );
    let keep_alives = count("statement: SELECT\n") + count("; SELECT string_agg");
    assert_eq!(count("statement: "), keep_alives, "{log}");
}

#[needs(Postgres)]
#[tokio::test]
async fn plans_suit_a_grown_table() {
    let server = server().await;
    let store = store(&server, server.port, SOON);
    commit(&store, "first").await;
    server
        .sql("ALTER TABLE doyen_records SET (autovacuum_enabled = off); ANALYZE doyen_records")
        .unwrap();
    let write = async |version| {
        let key = Key::new("large/new");
        let all = put(version, 1)
            .check_absent(key.clone())
            .create(key.clone(), "1".into());
        let all = all.check(key.clone(), Version(0)).delete_any(key);
        assert!(is_committed(&store.commit(all).await));
    };
    write(0).await;
    assert_eq!(read_every_way(&store).await, 3);
    server.sql("INSERT INTO doyen_records SELECT 'large/', n, '1', 0, 0, 0, '' FROM generate_series(1, 5000) n").unwrap();
    write(1).await;
    assert_eq!(read_every_way(&store).await, 13);
    // A session reports its counts when it ends.
    drop(store);
    wait_for_backends(&server, "true", 0).await;
    let counts = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables
        WHERE relname = 'doyen_records' AND n_tup_del = 2";
    let rows = wait::until("the counts", SOON, async || {
        server.query(counts).unwrap().trim().parse::<usize>()
    });
    let rows = rows.await.unwrap();
    assert!((16..60).contains(&rows), "{rows} rows were read");
}

#[needs(Postgres)]
#[tokio::test]
async fn long_folder_list_is_complete() {
    let server = server().await;
    let store = store(&server, server.port, SOON);
    commit(&store, "first").await;
    server.sql("INSERT INTO doyen_records SELECT 'b/' || n || '/', 'x', '1', 0, 0, 0, '' FROM generate_series(1000, 5999) n").unwrap();
    let all: Vec<_> = (1000..6000)
        .map(|name| Key::new(format!("b/{name}")))
        .collect();
    assert_eq!(store.subfolders(&Key::new("b")).await.unwrap(), all);
}

#[needs(Postgres)]
#[tokio::test]
async fn commit_ignores_a_distant_response() {
    let server = server().await;
    let distance = Delay::start(server.port).await.unwrap();
    let store = store(&server, distance.port, Duration::from_secs(16));
    commit(&store, "first").await;
    distance.set(SOON);
    let second = async {
        has(&server, "a").await;
        store.commit(create("b")).await
    };
    tokio::select! {
        outcome = store.commit(create("a")) => panic!("{outcome:?}"),
        outcome = second => panic!("{outcome:?}"),
        () = has(&server, "b") => {}
    }
}

#[needs(Postgres)]
#[tokio::test]
async fn a_late_commit_keeps_the_connection() {
    let server = server().await;
    let store_call = Duration::from_secs(3);
    let store = store(&server, server.port, store_call);
    commit(&store, "first").await;
    let mut changes = store.watch().await;
    changes.next().await;
    let blocker = connect(&server.url(server.port)).await;
    blocker
        .batch_execute("BEGIN; SELECT FROM doyen_store FOR UPDATE")
        .await
        .unwrap();
    assert_eq!(store.commit(create("late")).await, CommitOutcome::Unknown);
    blocker.batch_execute("ROLLBACK").await.unwrap();
    assert_eq!(
        read(&store, Query::keys([Key::new("c/late")]))
            .await
            .records
            .len(),
        1
    );
    sleep(store_call).await;
    commit(&store, "next").await;
    let events: Vec<_> = changes.take(2).collect().await;
    assert_eq!(
        events,
        ["c/late", "c/next"].map(Key::new).map(Change::Record)
    );
}
