//! spark-jobserver's tables in PostgreSQL, as of its release 0.11, read in a read-only session.

use super::source::{
    Error, LIVE_STATES, Metadata, Objects, OldBinary, OldContext, OldJob, Result, binary_type,
    damaged, full_hash,
};
use async_trait::async_trait;
use bytes::Bytes;
use doyen_core::records::job::{BinaryType, ClassPathEntry, JobError};
use doyen_core::time::Stamp;
use doyen_metadata::postgres::{PlainConnection, PostgresOptions};
use doyen_runtime::store::{BinaryError, Content};
use futures_util::{StreamExt, stream};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tokio_postgres::Row;
use tokio_postgres::types::{FromSql, ToSql, Type};

const TIMEOUT: Duration = Duration::from_secs(60);
/// How much of a large object is read at once.
const CHUNK_BYTES: usize = 1024 * 1024;

/// Times are stored without a zone. The cast reads them in the session's.
const NEWEST_BINARY: &str = r#"
    SELECT "BINARY_TYPE", (extract(epoch FROM "UPLOAD_TIME"::timestamptz) * 1000)::bigint,
        encode("BIN_HASH", 'hex')
    FROM "BINARIES" WHERE "APP_NAME" = $1 ORDER BY "UPLOAD_TIME" DESC, "BIN_ID" DESC LIMIT 1"#;
const JOB: &str = r#"
    SELECT "CONTEXT_ID", "CONTEXT_NAME", "CLASSPATH", "STATE", "BIN_IDS", "URIS",
        "ERROR", "ERROR_CLASS", "ERROR_STACK_TRACE",
        (extract(epoch FROM "START_TIME"::timestamptz) * 1000)::bigint AS started,
        (extract(epoch FROM "END_TIME"::timestamptz) * 1000)::bigint AS ended
    FROM "JOBS" WHERE "JOB_ID" = $1"#;
const CLASS_PATH: &str = r#"
    SELECT "APP_NAME", "BINARY_TYPE", encode("BIN_HASH", 'hex')
    FROM unnest(string_to_array($1, ',')::bigint[]) WITH ORDINALITY AS entry (id, place)
    JOIN "BINARIES" ON "BIN_ID" = entry.id ORDER BY place"#;

#[derive(Clone)]
pub(super) struct PostgresSource {
    connection: Arc<PlainConnection>,
}

impl PostgresSource {
    /// `zone` is the time zone in which spark-jobserver ran.
    pub(super) async fn open(options: &PostgresOptions, zone: &str) -> Result<Self> {
        let connection = Arc::new(PlainConnection::open(options).await?);
        let source = Self { connection };
        let read_only = "SET default_transaction_read_only = on";
        source.query(read_only, &[]).await?;
        // An import does not reconnect, so its session outlasts a lock or a short pause.
        let patience = "SELECT set_config(name, '60s', false) FROM pg_settings
            WHERE name IN ('lock_timeout', 'idle_session_timeout', 'tcp_user_timeout')";
        source.query(patience, &[]).await?;
        // Servers end the silent sessions that have their own name sooner.
        source
            .query("SET application_name = 'doyen-import'", &[])
            .await?;
        // Only names: PostgreSQL would read an offset with the opposite sign.
        let set_zone = "SELECT set_config('TimeZone', name, false)
            FROM (SELECT name FROM pg_timezone_names WHERE name = $1 OFFSET 0) known";
        if source.row(set_zone, zone).await?.is_none() {
            return Err(Error::Fatal(format!(
                "PostgreSQL knows no time zone `{zone}`; set --from-time-zone to a name such as \
                 Europe/Berlin"
            )));
        }
        Ok(source)
    }

    /// Refuses a database in which this table lacks a column, or cannot be read.
    pub(super) async fn require(&self, table: &str, column: &str) -> Result<()> {
        let probe = format!(r#"SELECT "{column}" FROM "{table}" LIMIT 0"#);
        self.query(&probe, &[]).await.map(drop).map_err(|error| {
            Error::Fatal(format!(
                "{error}: the tables of spark-jobserver 0.11 cannot be read; check \
                 spark.jobserver.sqldao.jdbc.url, or for an older release use --from-url alone"
            ))
        })
    }

    async fn query(
        &self,
        statement: &str,
        parameters: &[(&(dyn ToSql + Sync), Type)],
    ) -> io::Result<Vec<Row>> {
        within(async {
            let rows = self.connection.client().query_typed(statement, parameters);
            rows.await.map_err(|error| self.connection.failure(&error))
        })
        .await
    }

    async fn row(&self, statement: &str, key: &str) -> Result<Option<Row>> {
        Ok(self.query(statement, &[(&key, Type::TEXT)]).await?.pop())
    }

    async fn texts(&self, statement: &str) -> Result<Vec<String>> {
        let rows = self.query(statement, &[]).await?;
        rows.iter().map(|row| column(row, 0)).collect()
    }

    /// Binaries that were deleted since are omitted, as spark-jobserver omits them.
    async fn class_path(&self, ids: &str, uris: &str) -> Result<Vec<ClassPathEntry>> {
        let mut entries = Vec::new();
        for row in self.query(CLASS_PATH, &[(&ids, Type::TEXT)]).await? {
            entries.push(ClassPathEntry {
                name: column(&row, 0)?,
                binary_type: binary_type(column(&row, 1)?)?,
                hash: full_hash(column(&row, 2)?).ok(),
            });
        }
        let uris = uris.split(',').filter(|uri| !uri.is_empty());
        entries.extend(uris.map(|uri| ClassPathEntry {
            name: uri.to_owned(),
            binary_type: BinaryType::Uri,
            hash: None,
        }));
        Ok(entries)
    }

    /// Streams the large object whose OID this statement selects.
    async fn large_object(&self, statement: &str, key: &str) -> Result<Option<Content>> {
        let Some(row) = self.row(statement, key).await? else {
            return Ok(None);
        };
        let oid: u32 = column(&row, 0)?;
        let chunks = stream::try_unfold((self.clone(), 0_usize), move |(this, start)| async move {
            let read = format!("SELECT lo_get({oid}::oid, {start}, {CHUNK_BYTES})");
            let row = this.query(&read, &[]).await?.pop();
            let chunk = row.map(|row| row.try_get::<_, Vec<u8>>(0)).transpose();
            let chunk = chunk.map_err(io::Error::other)?.unwrap_or_default();
            let next = (this, start + chunk.len());
            Ok::<_, BinaryError>((!chunk.is_empty()).then(|| (Bytes::from(chunk), next)))
        });
        Ok(Some(chunks.boxed()))
    }
}

#[async_trait(?Send)]
impl Metadata for PostgresSource {
    async fn binary_names(&self) -> Result<Vec<String>> {
        self.texts(r#"SELECT DISTINCT "APP_NAME" FROM "BINARIES""#)
            .await
    }

    async fn binary(&self, name: &str) -> Result<Option<OldBinary>> {
        let Some(row) = self.row(NEWEST_BINARY, name).await? else {
            return Ok(None);
        };
        Ok(Some(OldBinary {
            binary_type: binary_type(column(&row, 0)?)?,
            uploaded: stamp(column(&row, 1)?)?,
            hash: Some(full_hash(column(&row, 2)?)?),
        }))
    }

    async fn job_ids(&self) -> Result<Vec<String>> {
        self.texts(r#"SELECT "JOB_ID" FROM "JOBS""#).await
    }

    async fn job(&self, id: &str) -> Result<Option<OldJob>> {
        let Some(row) = self.row(JOB, id).await? else {
            return Ok(None);
        };
        let text = |name| row.try_get::<_, Option<String>>(name).map_err(damaged);
        let required = |name| Ok::<_, Error>(text(name)?.unwrap_or_default());
        let time = |name| {
            let millis = row.try_get::<_, Option<i64>>(name).map_err(damaged)?;
            millis.map(stamp).transpose()
        };
        let error = JobError {
            message: required("ERROR")?,
            error_class: required("ERROR_CLASS")?,
            stack: required("ERROR_STACK_TRACE")?,
        };
        let ids = required("BIN_IDS")?;
        let uris = required("URIS")?;
        Ok(Some(OldJob {
            context_id: required("CONTEXT_ID")?,
            context_name: required("CONTEXT_NAME")?,
            main_class: required("CLASSPATH")?,
            class_path: self.class_path(&ids, &uris).await?,
            state: required("STATE")?,
            started: time("started")?.ok_or_else(|| damaged("it has no start time"))?,
            ended: time("ended")?,
            error: (error != JobError::default()).then_some(error),
        }))
    }

    async fn job_config(&self, id: &str) -> Result<Option<String>> {
        let config = r#"SELECT "JOB_CONFIG" FROM "CONFIGS" WHERE "JOB_ID" = $1"#;
        let row = self.row(config, id).await?;
        row.map(|row| column(&row, 0)).transpose()
    }

    async fn context_ids(&self) -> Result<Vec<String>> {
        let states = LIVE_STATES.join("', '");
        let live = format!(r#"SELECT "ID" FROM "CONTEXTS" WHERE "STATE" IN ('{states}')"#);
        self.texts(&live).await
    }

    async fn live_context(&self, id: &str) -> Result<Option<OldContext>> {
        let context = r#"SELECT "NAME", "STATE", "CONFIG" FROM "CONTEXTS" WHERE "ID" = $1"#;
        let Some(row) = self.row(context, id).await? else {
            return Ok(None);
        };
        Ok(Some(OldContext {
            name: column(&row, 0)?,
            state: column(&row, 1)?,
            config: column(&row, 2)?,
        }))
    }
}

#[async_trait(?Send)]
impl Objects for PostgresSource {
    async fn binary_content(&self, storage_id: &str) -> Result<Option<Content>> {
        let blob = r#"SELECT "BINARY"::oid FROM "BLOBS" WHERE "BIN_ID" = $1"#;
        self.large_object(blob, storage_id).await
    }

    async fn stored_result(&self, job: &str) -> Result<Option<Content>> {
        // A later migration added this table.
        let has_table = "SELECT WHERE to_regclass($1) IS NOT NULL";
        if self.row(has_table, r#""JOB_RESULTS""#).await?.is_none() {
            return Ok(None);
        }
        let result = r#"SELECT "RESULT"::oid FROM "JOB_RESULTS" WHERE "JOB_ID" = $1"#;
        self.large_object(result, job).await
    }
}

fn column<'a, T: FromSql<'a>>(row: &'a Row, index: usize) -> Result<T> {
    row.try_get(index).map_err(damaged)
}

fn stamp(millis: i64) -> Result<Stamp> {
    let millis = u64::try_from(millis).map_err(|_| damaged("a time lies before 1970"))?;
    Ok(Stamp(millis))
}

async fn within<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(TIMEOUT, work).await.unwrap_or_else(|_| {
        let text =
            format!("PostgreSQL: waiting for a response failed: timed out after {TIMEOUT:?}");
        Err(io::Error::new(ErrorKind::TimedOut, text))
    })
}
