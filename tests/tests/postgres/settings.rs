//! Settings of PostgreSQL that differ from its defaults, and PgBouncer.

use super::locks::connect;
use super::{commit, create, open, reports, server, store};
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Change, CommitOutcome};
use doyen_runtime::store::MetaDataDao;
use doyen_tests::fixtures::SOON;
use doyen_tests::running::run;
use doyen_tests::services::debian::tool;
use futures_util::StreamExt;
use futures_util::future::{join_all, ready};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// For a store that is expected to be refused: each read waits this long for a connection.
const SHORT: Duration = Duration::from_millis(200);

#[needs(Postgres)]
#[tokio::test]
async fn database_defaults_change_no_commit() {
    let server = server().await;
    let defaults = "CREATE PUBLICATION everything FOR ALL TABLES;
        ALTER DATABASE postgres SET synchronous_commit = off;
        ALTER DATABASE postgres SET default_transaction_isolation = 'repeatable read';
        ALTER DATABASE postgres SET exit_on_error = on;
        ALTER DATABASE postgres SET lock_timeout = 1";
    server.sql(defaults).unwrap();
    let stores = [(); 3].map(|()| store(&server, server.port, SOON));
    commit(&stores[0], "first").await;
    // Fails a commit that would be acknowledged before it is durable, and makes commits overlap.
    let check = "CREATE FUNCTION durable() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            ASSERT current_setting('synchronous_commit') = 'on';
            ASSERT current_setting('exit_on_error') = 'off';
            PERFORM pg_sleep(0.01);
            RETURN NULL;
        END $$;
        SET lock_timeout = 0;
        CREATE TRIGGER durable AFTER INSERT ON doyen_records EXECUTE FUNCTION durable()";
    server.sql(check).unwrap();
    let commits = (0..30).map(|number| stores[number % 3].commit(create(&number.to_string())));
    for outcome in join_all(commits).await {
        assert!(
            matches!(outcome, CommitOutcome::Committed { .. }),
            "{outcome:?}"
        );
    }
}

#[needs(Postgres)]
#[tokio::test]
async fn unusable_settings_are_explained() {
    let server = server().await;
    for statement in [
        "CREATE DATABASE latin ENCODING LATIN1 TEMPLATE template0",
        "CREATE ROLE guest LOGIN; REVOKE CREATE ON SCHEMA public FROM public",
    ] {
        server.sql(statement).unwrap();
    }
    let at = |user: &str, database: &str| {
        let url = format!("postgres://{user}@127.0.0.1:{}/{database}", server.port);
        open(&url, SHORT)
    };
    reports(&at("doyen", "latin"), "encoding LATIN1").await;
    reports(&at("guest", "postgres"), "needs CREATE on its schema").await;

    // A reader notices a primary that has turned read-only, as a writer does.
    let store = store(&server, server.port, Duration::from_secs(1));
    commit(&store, "a").await;
    let set = |setting: &str| {
        server.sql(&format!("ALTER SYSTEM SET {setting}")).unwrap();
        server.sql("SELECT pg_reload_conf()").unwrap();
    };
    set("fsync = off");
    set("default_transaction_read_only = on");
    reports(&store, "does not allow writes").await;
    set("default_transaction_read_only = off");
    commit(&store, "b").await;
    reports(&store, "fsync = off").await;
}

#[needs(Postgres, PgBouncer)]
#[tokio::test]
async fn pgbouncer_needs_session_mode() {
    let server = server().await;
    let (_transactions, port) = server.pgbouncer("transaction").await.unwrap();
    reports(&store(&server, port, SHORT), "pool_mode = session").await;

    let (_sessions, port) = server.pgbouncer("session").await.unwrap();
    let writer = store(&server, port, SOON);
    let watcher = store(&server, port, SOON);
    commit(&watcher, "connected").await;
    let changes = watcher.watch().await;
    commit(&writer, "a").await;
    let mut wanted = changes.filter(|change| ready(*change == Change::Record(Key::new("c/a"))));
    assert!(timeout(SOON, wanted.next()).await.unwrap().is_some());
}

#[needs(Postgres)]
#[tokio::test]
async fn doctor_warns_of_unwatched_sessions() {
    let server = server().await;
    server
        .sql("ALTER ROLE doyen SET track_activities = off")
        .unwrap();
    let url = server.url(server.port);
    let settings = format!("doyen {{ store = postgres, postgres.url = {url:?} }}");
    let report = crate::connections::list::doctor("store", &settings, &[]).await;
    assert!(report.contains("track_activities = on"), "{report}");
}

#[needs(Postgres)]
#[tokio::test]
async fn doctor_fails_on_two_stores() {
    let server = server().await;
    let url = server.url(server.port);
    super::commit(&super::open(&url, super::STORE_CALL), "a").await;
    let dump = "INSERT INTO doyen_store SELECT 'dumped', format, stamp FROM doyen_store";
    server.sql(dump).unwrap();
    let settings = format!("doyen {{ store = postgres, postgres.url = {url:?} }}");
    let report = crate::connections::list::doctor("store", &settings, &[]).await;
    assert!(report.to_lowercase().starts_with("fail"), "{report}");
    assert!(report.contains("two stores"), "{report}");
}

/// Debian 12 has PgBouncer 1.18. A later one in `PATH` also gets the timeout for one user.
#[needs(Heavy, Postgres, PgBouncer)]
#[tokio::test]
async fn book_settings_spare_other_users() {
    let server = server().await;
    server.sql("CREATE DATABASE doyen").unwrap();
    server.sql("CREATE ROLE other LOGIN").unwrap();
    let pgbouncer = tool("pgbouncer", "pgbouncer", &mut |_| ()).unwrap();
    let version = run(pgbouncer.command().arg("--version")).unwrap();
    let limits_users = version.split('.').nth(1).unwrap().parse::<u32>().unwrap() >= 24;
    let page = include_str!("../../../docs/src/operations/postgresql.md");
    let blocks = page
        .split("```ini\n")
        .skip(1)
        .take(1 + usize::from(limits_users));
    let blocks = blocks.map(|rest| rest.split_once("```").unwrap().0);
    let mut sections: Vec<_> = blocks.flat_map(|block| block.split("\n\n")).collect();
    // The file ends in that section.
    sections.sort_by_key(|section| !section.starts_with("[pgbouncer]"));
    let lines = sections.join("\n").replace("[pgbouncer]", "");
    let lines = lines.replace("db1", &format!("127.0.0.1 port={}", server.port));
    let (_pooler, port) = server.pgbouncer_with("transaction", &lines).await.unwrap();

    let url = format!("postgres://doyen@127.0.0.1:{port}/doyen");
    let store = open(&url, SOON);
    commit(&store, "first").await;
    let other = connect(&server.url(port).replace("doyen@", "other@")).await;
    other.batch_execute("SELECT").await.unwrap();
    let paused = connect(&url).await;
    sleep(Duration::from_secs(23)).await;
    other.batch_execute("SELECT").await.unwrap();
    assert_eq!(paused.batch_execute("SELECT").await.is_err(), limits_users);
    commit(&store, "second").await;
}
