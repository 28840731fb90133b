//! Records and binaries in PostgreSQL, directly and through PgBouncer.

use super::gate::{Cut, Gate};
use super::harness::{Role, Site, check};
use super::operations::{Attempt, ObjectOperation, Objects, RecordOperation, Records};
use super::protocol::Protocol;
use doyen::store::postgres::{PostgresOptions, PostgresStore};
use doyen_stores::binaries::postgres::PostgresBinaries;
use doyen_tests::services::postgres::Postgres;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio_postgres::NoTls;
use tokio_postgres::types::Type;

/// A session may be silent for 10 s, and other clients look for such sessions every 10 s.
const CLOSES_WITHIN: Duration = Duration::from_secs(23);

struct Database<'a> {
    server: &'a Postgres,
    /// The server's or the pooler's.
    port: u16,
    observer: tokio_postgres::Client,
    /// Only writes, and only that others go on, though no timeout ends the silent session.
    is_quick: bool,
}

struct ForRecords<'a>(&'a Database<'a>);

struct ForObjects<'a>(&'a Database<'a>);

impl<'a> Database<'a> {
    async fn at(server: &'a Postgres, port: u16) -> Self {
        let url = server.url(server.port);
        let (observer, connection) = tokio_postgres::connect(&url, NoTls).await.unwrap();
        tokio::spawn(connection);
        Self {
            server,
            port,
            observer,
            is_quick: false,
        }
    }

    fn options(&self, gate: &mut Gate) -> PostgresOptions {
        let address = gate.tcp(([127, 0, 0, 1], self.port).into(), Protocol::Postgres);
        PostgresOptions {
            config: self.server.url(address.port()).parse().unwrap(),
            password_file: None,
            store_call: Duration::from_secs(if self.is_quick { 40 } else { 3 }),
        }
    }

    /// A transaction holds locks and a snapshot.
    async fn has_no_transaction_from(&self, then: Instant) -> Attempt {
        let old = "SELECT state || ': ' || left(query, 80) FROM pg_stat_activity
            WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()
            AND xact_start < now() - ($1 - 0.2) * interval '1 s'";
        let seconds = then.elapsed().as_secs_f64();
        let rows = self
            .observer
            .query_typed(old, &[(&seconds, Type::FLOAT8)])
            .await;
        let rows = rows.unwrap();
        rows.first()
            .filter(|_| !self.is_quick)
            .map_or(Ok(()), |row| Err(row.get(0)))
    }

    async fn check_all(&self, name: &str) {
        // As a server of the site, which ends the sessions that PostgreSQL has no timeout for.
        let mut gate = Gate::new();
        let _server = PostgresStore::open(self.options(&mut gate));
        check(&format!("records in {name}"), &ForRecords(self)).await;
        check(&format!("binaries in {name}"), &ForObjects(self)).await;
    }
}

impl Site for ForRecords<'_> {
    type Client = Records;

    fn open(&self, gate: &mut Gate, _: Role, subject: &str) -> Records {
        let store = Arc::new(PostgresStore::open(self.0.options(gate)));
        Records {
            folders: Some(store.clone()),
            ..Records::shared(store, subject)
        }
    }

    fn skips(&self, operation: RecordOperation) -> bool {
        self.0.is_quick && operation != RecordOperation::Commit
    }

    fn closes_within(&self, _: &Cut) -> Option<Duration> {
        (!self.0.is_quick).then_some(CLOSES_WITHIN)
    }

    async fn has_released(&self, silenced: Instant) -> Attempt {
        self.0.has_no_transaction_from(silenced).await
    }
}

impl Site for ForObjects<'_> {
    type Client = Objects;

    fn open(&self, gate: &mut Gate, _: Role, subject: &str) -> Objects {
        Objects::new(
            PostgresBinaries::open(self.0.options(gate)),
            subject,
            512 << 10,
        )
    }

    fn closes_within(&self, _: &Cut) -> Option<Duration> {
        (!self.0.is_quick).then_some(CLOSES_WITHIN)
    }

    fn skips(&self, operation: ObjectOperation) -> bool {
        self.0.is_quick && operation != ObjectOperation::PutAgain
    }

    async fn has_released(&self, silenced: Instant) -> Attempt {
        self.0.has_no_transaction_from(silenced).await
    }
}

/// With room for all clients that are silent at once.
async fn large_server() -> Postgres {
    let mut server = Postgres::start().await.unwrap();
    server
        .sql("ALTER SYSTEM SET authentication_timeout = 10")
        .unwrap();
    server.set_max_connections(320).await.unwrap();
    server
}

#[needs(Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write() {
    let server = Postgres::start().await.unwrap();
    let mut database = Database::at(&server, server.port).await;
    database.is_quick = true;
    database.check_all("PostgreSQL").await;
    database.is_quick = false;

    let other = Database::at(&server, server.port).await;
    other.observer.batch_execute("BEGIN").await.unwrap();
    let noticed = database.has_no_transaction_from(Instant::now()).await;
    assert!(noticed.is_err(), "an open transaction is not noticed");
}

#[needs(Heavy, Postgres)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
pub(super) async fn every_operation() {
    let server = large_server().await;
    let database = Database::at(&server, server.port).await;
    database.check_all("PostgreSQL").await;
}

#[needs(Heavy, Postgres, PgBouncer)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn through_pgbouncer() {
    let server = large_server().await;
    // The timeouts are for clients that have no session yet, or leave a response unread.
    let settings = "default_pool_size = 300\nmax_client_conn = 400\n\
        client_login_timeout = 10\nclient_idle_timeout = 20\ntcp_user_timeout = 20000";
    let (_pooler, port) = server.pgbouncer_with("session", settings).await.unwrap();
    Database::at(&server, port)
        .await
        .check_all("PgBouncer")
        .await;
}
