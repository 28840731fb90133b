//! Clients that fall silent or hold a lock, directly and behind PgBouncer.

use super::connections::{ordinary_user, site};
use super::standby::upload;
use super::{STORE_CALL, commit, create, has, open, options, server, store, wait_for_backends};
use crate::health::{assert_gone, assert_named};
use doyen::storage::binaries::postgres::PostgresBinaries;
use doyen::store::postgres::{DriverOptions, PlainConnection, PostgresStore};
use doyen_runtime::store::conformance::{check_binaries, check_metadata};
use doyen_runtime::store::{BinaryDao, MetaDataDao};
use doyen_support::health::Cause;
use doyen_tests::fixtures::{CONTEXT, SOON, prepare_process_context, stop_clean};
use doyen_tests::running::Fault;
use doyen_tests::services::postgres::Postgres;
use doyen_tests::wait;
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_postgres::{Client, NoTls};

const MARKER: &str = "last-words";

/// The URL of a proxy that falls silent at the first Sync after [`MARKER`], and closes nothing then.
async fn losing_sync(server: &Postgres, port: u16) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = server.url(listener.local_addr().unwrap().port());
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(forward(client, port));
        }
    });
    url + "?sslmode=disable&application_name=doyen"
}

async fn forward(client: TcpStream, port: u16) -> io::Result<()> {
    let server = TcpStream::connect(("127.0.0.1", port)).await?;
    server.set_nodelay(true)?;
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
    // The first message has no type.
    let mut message = Vec::new();
    let mut is_marked = false;
    while !(is_marked && message == b"S") {
        let length = from_client.read_u32().await?;
        message.extend(length.to_be_bytes());
        let mut body = (&mut from_client).take(u64::from(length) - 4);
        body.read_to_end(&mut message).await?;
        to_server.write_all(&message).await?;
        is_marked |= String::from_utf8_lossy(&message).contains(MARKER);
        message = vec![from_client.read_u8().await?];
    }
    std::future::pending().await
}

pub(super) async fn connect(url: &str) -> Client {
    let (client, transport) = tokio_postgres::connect(url, NoTls).await.unwrap();
    tokio::spawn(transport);
    client
}

async fn check_a_lost_sync(server: &Postgres, port: u16) {
    let url = losing_sync(server, port).await;
    // With this timeout it ends no session during the test.
    let silent = open(&url, SOON);
    commit(&silent, "connected").await;
    tokio::select! {
        outcome = silent.commit(create(MARKER)) => panic!("{outcome:?}"),
        () = has(server, MARKER) => {}
    }
    let shows_values = format!("query LIKE '%{MARKER}%'");
    assert_eq!(server.backends(&shows_values).unwrap(), 0);

    // The statement of releases up to 0.4.
    let old = connect(&url).await;
    tokio::spawn(async move {
        let call = "SELECT stamp, doyen_commits() FROM doyen_commit($1, '{}', '{}', '{}', '{}', '{}') stamp";
        old.query_one(call, &[&MARKER]).await
    });
    let holds_the_lock = "backend_xid IS NOT NULL AND wait_event = 'ClientRead'";
    wait_for_backends(server, holds_the_lock, 1).await;
    commit(&store(server, port, STORE_CALL), "other").await;
}

/// A commit needs no sync.
#[needs(Postgres, PgBouncer)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_release_loses_its_lock() {
    let (direct, pooled) = tokio::join!(server(), server());
    let (_pooler, port) = pooled.pgbouncer("session").await.unwrap();
    tokio::join!(
        check_a_lost_sync(&direct, direct.port),
        check_a_lost_sync(&pooled, port)
    );
}

#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_session_under_another_role() {
    let server = server().await;
    let roles = "CREATE ROLE owner; CREATE SCHEMA AUTHORIZATION owner;
        CREATE ROLE site LOGIN NOINHERIT IN ROLE owner; ALTER ROLE site SET role = owner";
    server.sql(roles).unwrap();
    let url = server.url(server.port).replace("doyen@", "site@");
    open(&url, SOON).store_id().await.unwrap();
    let lossy = losing_sync(&server, server.port).await;
    let silent = connect(&lossy.replace("doyen@", "site@")).await;
    tokio::spawn(async move {
        let call = "SELECT doyen_commit($1, '{}', '{}', '{}', '{}', '{}')";
        silent.query_one(call, &[&MARKER]).await
    });
    let holds_the_lock = "backend_xid IS NOT NULL AND wait_event = 'ClientRead'";
    wait_for_backends(&server, holds_the_lock, 1).await;
    let observer = PlainConnection::open(&options(&url, SOON)).await.unwrap();
    assert_eq!(
        observer.blockage().await.unwrap().cause,
        Cause::CommitsBlocked
    );
    commit(&open(&url, STORE_CALL), "other").await;
    assert_eq!(
        server
            .query("SELECT name FROM owner.doyen_records")
            .unwrap()
            .trim(),
        "other"
    );
}

/// The URL of a role that has the tables of release 0.4, and no right that it did not need then.
async fn restricted_role(server: &Postgres) -> String {
    let url = ordinary_user(server);
    open(&url, SOON).store_id().await.unwrap();
    let binaries = PostgresBinaries::open(options(&url, SOON));
    binaries.list().await.unwrap();
    let revoke = "REVOKE CREATE ON SCHEMA public FROM public, site;
        REVOKE TEMPORARY ON DATABASE postgres FROM public;
        DROP PROCEDURE doyen_apply, doyen_apply_batch, doyen_write";
    server.sql(revoke).unwrap();
    url
}

/// The driver's role lacks `CREATE`.
#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocked_driver_frees_the_lock() {
    let server = server().await;
    let url = restricted_role(&server).await;
    let lossy = losing_sync(&server, server.port).await;
    let silent = open(&lossy.replace("doyen@", "site@"), SOON);
    let holds_the_lock = "backend_xid IS NOT NULL AND wait_event = 'ClientRead'";
    commit(&silent, "connected").await;
    tokio::select! {
        outcome = silent.commit(create(MARKER)) => panic!("{outcome:?}"),
        () = wait_for_backends(&server, holds_the_lock, 1) => {}
    }
    let driver = PostgresStore::open(DriverOptions(options(&url, STORE_CALL)));
    commit(&driver, "other").await;

    // As three slow writes. With or without the procedure, the others take the fourth lock.
    let slow = connect(&url).await;
    let hold = "SELECT pg_advisory_lock(5264719038180 + slot) FROM generate_series(0, 2) slot";
    slow.batch_execute(hold).await.unwrap();
    for name in 0..6 {
        if name == 3 {
            server.sql("GRANT CREATE ON SCHEMA public TO site").unwrap();
        }
        assert_eq!(upload(&url, name).await.unwrap(), 1);
    }
    let revoke = "REVOKE EXECUTE ON PROCEDURE doyen_write FROM public, site";
    server.sql(revoke).unwrap();
    slow.batch_execute(&hold.replace("0, 2", "3, 3"))
        .await
        .unwrap();
    let release = async {
        wait_for_backends(&server, "wait_event = 'advisory'", 1).await;
        drop(slow);
    };
    tokio::join!(upload(&url, 6), release).0.unwrap();
}

#[needs(Heavy, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn role_without_create_conforms() {
    let server = server().await;
    let url = restricted_role(&server).await;
    let settings = format!("doyen {{ store = postgres, postgres.url = {url:?} }}");
    let report = crate::connections::list::doctor("store", &settings, &[]).await;
    assert!(
        report.to_lowercase().starts_with("warn") && report.contains("procedures"),
        "{report}"
    );
    check_metadata(|| Arc::new(open(&url, SOON))).await;
    check_binaries(|| Arc::new(PostgresBinaries::open(options(&url, SOON)))).await;
}

#[needs(Heavy, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn driver_sweeps_only_on_connect() {
    let server = server().await;
    let mut cluster = site(&server.url(server.port), 1).await;
    prepare_process_context(&cluster.api(0)).await.unwrap();
    cluster.fault(0, Fault::Stop).unwrap();
    server
        .sql("ALTER SYSTEM SET log_statement = 'all'")
        .unwrap();
    server.sql("SELECT pg_reload_conf()").unwrap();
    // A server sweeps twice between seven heartbeats.
    let sweeps = wait::until("seven heartbeats of one session", SOON, async || {
        let log = server.log();
        let mut heartbeats = log
            .lines()
            .filter(|line| line.ends_with("statement: SELECT"));
        let last = heartbeats.next_back().ok_or("none")?;
        let with_pid = &last[last.find('[').unwrap()..];
        let count = |rest: &str| log.matches(&format!("{with_pid}{rest}")).count();
        let sweep = with_pid.replace("SELECT", "SET LOCAL ROLE NONE; SELECT string_agg");
        (count("\n") >= 7)
            .then(|| log.matches(&sweep).count())
            .ok_or("too few")
    });
    assert!(sweeps.await.unwrap() <= 1);
    cluster.fault(0, Fault::Continue).unwrap();
    cluster.wait_up(&[0]).await.unwrap();
    stop_clean(cluster, &[CONTEXT]).await;
}

#[needs(Heavy, Postgres, PgBouncer)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_paused_server_loses_sessions() {
    let server = server().await;
    let (_pooler, port) = server.pgbouncer("session").await.unwrap();
    let idle = store(&server, server.port, STORE_CALL * 4);
    commit(&idle, "a").await;
    wait_for_backends(&server, "true", 1).await;
    let pid = "SELECT pid FROM pg_stat_activity WHERE application_name = 'doyen'";
    let before = server.query(pid).unwrap();
    let mut cluster = site(&server.url(port), 1).await;
    cluster.fault(0, Fault::Stop).unwrap();
    wait_for_backends(&server, &format!("pid <> {before}"), 0).await;
    assert_eq!(server.query(pid).unwrap(), before);
    cluster.fault(0, Fault::Continue).unwrap();
    cluster.wait_up(&[0]).await.unwrap();
    prepare_process_context(&cluster.api(0)).await.unwrap();
    stop_clean(cluster, &[CONTEXT]).await;
}

#[needs(Heavy, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operator_transaction_is_only_named() {
    let server = server().await;
    let url = server.url(server.port);
    let cluster = site(&url, 1).await;
    let operator = connect(&url).await;
    let lock = "BEGIN; SELECT FROM doyen_store FOR UPDATE";
    operator.batch_execute(lock).await.unwrap();
    let row = operator.query_one("SELECT pg_backend_pid()", &[]).await;
    let process = format!("process {} ", row.unwrap().get::<_, i32>(0));
    assert_named(&cluster, 0, Cause::CommitsBlocked, &process).await;
    operator.batch_execute("COMMIT").await.unwrap();
    assert_gone(&cluster, 0, Cause::CommitsBlocked).await;
    stop_clean(cluster, &[]).await;
}

#[needs(Heavy, Postgres)]
#[tokio::test]
async fn locked_chunks_make_binaries_unavailable() {
    let server = server().await;
    let url = server.url(server.port);
    upload(&url, 0).await.unwrap();
    let operator = connect(&url).await;
    operator
        .batch_execute("BEGIN; LOCK doyen_chunks")
        .await
        .unwrap();
    let binaries = PostgresBinaries::open(options(&url, STORE_CALL));
    binaries.keep_probing();
    let reported = wait::until("a failed probe", SOON, async || {
        let reach = format!("{:?}", binaries.reach());
        reach.contains("timed out").then_some(()).ok_or(reach)
    });
    reported.await.unwrap();
}
