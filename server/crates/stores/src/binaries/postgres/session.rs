//! The one connection of a binary store: opened on demand, replaced when it fails, closed when idle.

use doyen_metadata::postgres::{PlainConnection, PostgresOptions};
use std::io::{self, ErrorKind};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_postgres::Row;
use tokio_postgres::types::{ToSql, Type};

const SCHEMA: &str = include_str!("schema.sql");
/// How long connecting, or one statement, may take.
const TIMEOUT: Duration = Duration::from_secs(30);
/// A statement that takes longer than this on a server's connection is taken for a hung primary.
const PING_TIMEOUT: Duration = Duration::from_secs(5);
/// Drivers rarely use binaries, and there may be hundreds of them.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// The value of a placeholder, with its type.
pub(super) type Parameter<'a> = (&'a (dyn ToSql + Sync), Type);

pub(super) struct Session {
    options: PostgresOptions,
    /// The connection, and when it was last used.
    current: Mutex<Option<(Arc<PlainConnection>, Instant)>>,
}

impl Session {
    pub(super) fn new(options: PostgresOptions) -> Arc<Self> {
        let current = Mutex::default();
        Arc::new(Self { options, current })
    }

    /// Runs a statement as a transaction of its own. It must be idempotent.
    pub(super) async fn query(
        self: &Arc<Self>,
        statement: &str,
        parameters: &[Parameter<'_>],
    ) -> io::Result<Vec<Row>> {
        self.query_within(statement, parameters, TIMEOUT).await
    }

    /// Checks that the tables can be read, on a server that is still the primary.
    pub(super) async fn ping(self: &Arc<Self>) -> io::Result<()> {
        // A standby refuses row locks, also if no row matches.
        let statement = "SELECT FROM doyen_objects WHERE false FOR KEY SHARE";
        self.query_within(statement, &[], PING_TIMEOUT).await?;
        Ok(())
    }

    /// If the connection is lost, runs the statement once more on a new one.
    async fn query_within(
        self: &Arc<Self>,
        statement: &str,
        parameters: &[Parameter<'_>],
        limit: Duration,
    ) -> io::Result<Vec<Row>> {
        match self.query_once(statement, parameters, limit).await {
            Err(error) if error.kind() == ErrorKind::ConnectionAborted => {
                self.query_once(statement, parameters, limit).await
            }
            outcome => outcome,
        }
    }

    async fn query_once(
        self: &Arc<Self>,
        statement: &str,
        parameters: &[Parameter<'_>],
        limit: Duration,
    ) -> io::Result<Vec<Row>> {
        let connection = within(TIMEOUT, self.connection()).await?;
        let outcome = within(limit, async {
            let rows = connection.client().query_typed(statement, parameters).await;
            rows.map_err(|error| connection.failure(&error))
        })
        .await;
        if outcome
            .as_ref()
            .is_err_and(|e| e.kind() != ErrorKind::Other)
        {
            let mut current = self.current.lock().await;
            current.take_if(|(current, _)| Arc::ptr_eq(current, &connection));
        }
        outcome
    }

    async fn connection(self: &Arc<Self>) -> io::Result<Arc<PlainConnection>> {
        let mut current = self.current.lock().await;
        if let Some((connection, used)) = &mut *current {
            *used = Instant::now();
            return Ok(Arc::clone(connection));
        }
        let connection = Arc::new(PlainConnection::open(&self.options).await?);
        let setup = format!("SET statement_timeout = {}; {SCHEMA}", TIMEOUT.as_millis());
        let created = connection.client().batch_execute(&setup).await;
        created.map_err(|error| connection.failure(&error))?;
        *current = Some((Arc::clone(&connection), Instant::now()));
        let opened = Arc::downgrade(&connection);
        tokio::spawn(close_when_idle(Arc::downgrade(self), opened));
        Ok(connection)
    }
}

/// Ends with the connection. A statement that is under way keeps it open until it is answered.
async fn close_when_idle(session: Weak<Session>, connection: Weak<PlainConnection>) {
    while connection.strong_count() > 0 {
        sleep(IDLE_TIMEOUT).await;
        if let Some(session) = session.upgrade() {
            let mut current = session.current.lock().await;
            current.take_if(|(_, used)| used.elapsed() >= IDLE_TIMEOUT);
        }
    }
}

async fn within<T>(limit: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(limit, work).await.unwrap_or_else(|_| {
        let text = format!("PostgreSQL: no answer within {limit:?}");
        Err(io::Error::new(ErrorKind::TimedOut, text))
    })
}
