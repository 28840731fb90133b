//! The one connection of a binary store: opened on demand, replaced when it fails, closed when idle.

use doyen_metadata::postgres::diagnosis::diagnose;
use doyen_metadata::postgres::{PlainConnection, PostgresOptions};
use doyen_support::health::Cause;
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};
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

/// Continues a `RETURNING`, and takes one of the four locks of `doyen_write`.
const TAKE_SLOT: &str = "(SELECT pg_advisory_xact_lock(5264719038180 + floor(random() * 4)::int)::text
    WHERE NOT EXISTS (
        SELECT FROM generate_series(0, 3) slot WHERE pg_try_advisory_xact_lock(5264719038180 + slot)))";

/// The value of a placeholder, with its type.
pub(super) type Parameter<'a> = (&'a (dyn ToSql + Sync), Type);

/// The values of `$1` to `$4` in a statement that writes.
#[derive(Default)]
pub(super) struct Values<'a> {
    pub(super) id: &'a str,
    pub(super) name: &'a str,
    pub(super) number: i64,
    pub(super) data: &'a [u8],
}

impl<'a> Values<'a> {
    pub(super) fn of_upload(id: &'a str) -> Self {
        Self {
            id,
            ..Self::default()
        }
    }

    pub(super) fn of_object(name: &'a str) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }
}

pub(super) struct Session {
    options: PostgresOptions,
    /// The connection, and when it was last used.
    current: Mutex<Option<(Arc<PlainConnection>, Instant)>>,
    /// Whether the latest connection can call `doyen_write`.
    has_procedure: AtomicBool,
}

impl Session {
    pub(super) fn new(options: PostgresOptions) -> Arc<Self> {
        Arc::new(Self {
            options,
            current: Mutex::default(),
            has_procedure: AtomicBool::new(false),
        })
    }

    /// Commits an idempotent statement. Returns the number in its `RETURNING`, if it changed a row.
    pub(super) async fn write(
        self: &Arc<Self>,
        statement: &str,
        values: Values<'_>,
    ) -> io::Result<Option<u64>> {
        let call = "CALL doyen_write($1, $2, $3, $4, $5, NULL)";
        let parameters: [Parameter<'_>; 5] = [
            (&statement, Type::TEXT),
            (&values.id, Type::TEXT),
            (&values.name, Type::TEXT),
            (&values.number, Type::INT8),
            (&values.data, Type::BYTEA),
        ];
        let written = async {
            match within("setting up the session", TIMEOUT, self.connection()).await {
                Err(error) if error.kind() != ErrorKind::ConnectionAborted => return Err(error),
                _ => {}
            }
            if self.has_procedure.load(Ordering::Relaxed) {
                return self.query(call, &parameters).await;
            }
            // It keeps its locks until Sync, or until a server ends the session.
            let plain = format!("{statement}, {TAKE_SLOT}");
            self.query(&plain, &parameters[1..]).await
        };
        let rows = match written.await {
            Err(error) if error.kind() == ErrorKind::TimedOut => {
                return Err(match diagnose(&self.options).await {
                    Some(problem) if problem.cause == Cause::StandbyMissing => {
                        io::Error::new(ErrorKind::TimedOut, problem)
                    }
                    _ => error,
                });
            }
            outcome => outcome?,
        };
        let number = rows.first().map(|row| super::column::<Option<i64>>(row, 0));
        Ok(number.transpose()?.flatten().map(i64::unsigned_abs))
    }

    /// Runs a statement as a transaction of its own. One that locks rows needs [`Self::write`].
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
        let statement = "SELECT FROM doyen_objects o, doyen_chunks WHERE false FOR KEY SHARE OF o";
        self.query_within(statement, &[], PING_TIMEOUT).await?;
        // The records may be in another store, and then nobody else does this.
        let connection = self.connection().await?;
        let _ = timeout(PING_TIMEOUT, connection.end_silent_sessions()).await;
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
        let connection = within("setting up the session", TIMEOUT, self.connection()).await?;
        let outcome = within("waiting for a response", limit, async {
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
        let setup = format!(
            "SET lock_timeout = {}; {SCHEMA}",
            (TIMEOUT + PING_TIMEOUT).as_millis()
        );
        let created = connection.client().batch_execute(&setup).await;
        created.map_err(|error| connection.failure(&error))?;
        let has_procedure = connection.can_call("doyen_write").await?;
        self.has_procedure.store(has_procedure, Ordering::Relaxed);
        if !has_procedure {
            // Before any write, behind which a ping would wait.
            connection.end_silent_sessions().await;
        }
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

async fn within<T>(
    step: &str,
    limit: Duration,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    timeout(limit, work).await.unwrap_or_else(|_| {
        let text = format!("PostgreSQL: {step} failed: timed out after {limit:?}");
        Err(io::Error::new(ErrorKind::TimedOut, text))
    })
}
