//! Records in PostgreSQL.
//!
//! A commit is one call of a procedure in the database (`schema.sql`), which also notifies watchers.
//! Guards hold because commits are serialised; a few hundred a second are far more than a cluster
//! makes. `connect.rs` finds the primary, and `history.rs` detects a failover that lost commits.

mod connect;
#[doc(hidden)]
pub mod diagnosis;
mod history;
#[doc(hidden)]
pub mod listing;
mod login;
mod pages;
mod parameters;
mod plain;
mod problem;
mod silence;
#[doc(hidden)]
pub mod tls;

#[doc(hidden)]
pub use plain::PlainConnection;

use super::line::{Dial, Line, Session};
use anyhow::anyhow;
use async_trait::async_trait;
use connect::{Connection, setup_timed_out, text};
use doyen_core::store::content::Content;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{
    Change, CommitOutcome, Operation, Query, Snapshot, Stored, Transaction, TransactionId, Version,
};
use doyen_core::time::Stamp;
use doyen_support::named_file;
use futures_util::FutureExt;
use futures_util::future::try_join3;
use history::{History, LOSS_RECORDED, Status};
use problem::explain;
use silence::Sweeps;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{broadcast, mpsc};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Config, Error, Row};

/// For everything between the login and the first operation.
const SETUP_TIMEOUT: Duration = Duration::from_secs(10);
/// Each step has a shorter timeout of its own, but a name may have many addresses.
const DIAL_TIMEOUT: Duration = Duration::from_secs(60);
/// The SQLSTATE with which the function reports a failed operation.
const REFUSED: &str = "DY001";
const APPLY: &str = "CALL doyen_apply($1, $2, $3, $4, $5, $6, NULL, NULL)";
/// For a role without that procedure. It keeps its lock until Sync, or until [`silence::sweep`].
const PLAIN_COMMIT: &str =
    "SELECT stamp, doyen_commits() FROM doyen_commit($1, $2, $3, $4, $5, $6) stamp";
const READ_ONLY: &str = "the server has become read-only";
const NO_FSYNC: &str =
    "PostgreSQL runs with `fsync = off`: a crash of its host loses acknowledged jobs";

/// How the store is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PostgresOptions {
    /// Servers, database and user.
    pub config: Config,
    /// The file of the password, read again at each connection.
    pub password_file: Option<PathBuf>,
    /// The timeout of one store operation.
    pub store_call: Duration,
}

impl PostgresOptions {
    async fn connect(
        &self,
        changes: Option<&broadcast::Sender<Change>>,
        sweeps: Sweeps,
    ) -> anyhow::Result<Connection> {
        let config = self.with_password()?;
        // Boxed, because the future is large.
        Connection::to_primary(&config, self.store_call, changes, sweeps)
            .boxed()
            .await
    }

    fn with_password(&self) -> anyhow::Result<Config> {
        let mut config = self.config.clone();
        if let Some(file) = &self.password_file {
            let password = named_file::read_text(file);
            let password = password.map_err(|error| {
                anyhow!(
                    "{} (`doyen.postgres.password-file`): {error}",
                    file.display()
                )
            })?;
            config.password(password.trim_end());
        }
        Ok(config)
    }
}

/// The store in PostgreSQL.
pub type PostgresStore = Line<PostgresSession>;

/// A connection to it.
pub struct PostgresSession {
    client: Arc<Client>,
    store_id: String,
    history: Arc<History>,
    /// The run of the server; see [`History`].
    run: i64,
    has_fsync: bool,
    commit_statement: &'static str,
    host: String,
    close: mpsc::Sender<String>,
}

#[async_trait]
impl Dial for PostgresOptions {
    type Session = PostgresSession;
    const NAME: &'static str = "PostgreSQL";

    fn store_call(&self) -> Duration {
        self.store_call
    }

    fn dial_timeout(&self) -> Duration {
        DIAL_TIMEOUT
    }

    async fn dial(
        &self,
        changes: &broadcast::Sender<Change>,
    ) -> Result<(PostgresSession, JoinHandle<String>), String> {
        PostgresSession::open(self, None, changes, Sweeps::Regularly).await
    }

    async fn redial(
        &self,
        previous: &PostgresSession,
        changes: &broadcast::Sender<Change>,
    ) -> Result<(PostgresSession, JoinHandle<String>), String> {
        PostgresSession::open(self, Some(previous), changes, Sweeps::Regularly).await
    }
}

/// How a driver reaches the store. There may be hundreds, so regular sweeps are left to servers.
#[doc(hidden)]
pub struct DriverOptions(pub PostgresOptions);

#[async_trait]
impl Dial for DriverOptions {
    type Session = PostgresSession;
    const NAME: &'static str = PostgresOptions::NAME;

    fn store_call(&self) -> Duration {
        self.0.store_call
    }

    fn dial_timeout(&self) -> Duration {
        DIAL_TIMEOUT
    }

    async fn dial(
        &self,
        changes: &broadcast::Sender<Change>,
    ) -> Result<(PostgresSession, JoinHandle<String>), String> {
        PostgresSession::open(&self.0, None, changes, Sweeps::OnRequest).await
    }

    async fn redial(
        &self,
        previous: &PostgresSession,
        changes: &broadcast::Sender<Change>,
    ) -> Result<(PostgresSession, JoinHandle<String>), String> {
        PostgresSession::open(&self.0, Some(previous), changes, Sweeps::OnRequest).await
    }
}

impl PostgresSession {
    /// Connects to the primary, and creates the tables if they are missing.
    async fn open(
        options: &PostgresOptions,
        previous: Option<&Self>,
        changes: &broadcast::Sender<Change>,
        sweeps: Sweeps,
    ) -> Result<(Self, JoinHandle<String>), String> {
        let history = previous.map_or_else(Arc::default, |session| Arc::clone(&session.history));
        let connection = options.connect(Some(changes), sweeps).await;
        let connection = connection.map_err(|error| error.to_string())?;
        let host = connection.host.clone();
        timeout(SETUP_TIMEOUT, Self::set_up(connection, history))
            .await
            .unwrap_or_else(|_| Err(anyhow!(setup_timed_out(SETUP_TIMEOUT))))
            .map_err(|error| format!("{host}: {error}"))
    }

    async fn set_up(
        connection: Connection,
        history: Arc<History>,
    ) -> anyhow::Result<(Self, JoinHandle<String>)> {
        connection.prepare().await?;
        let run = history.verify(&connection).await?;
        let value = async |query| {
            let value = text(&connection.client, query).await;
            value.map_err(|error| anyhow!(explain(&error)))
        };
        let store_id = value("SELECT id FROM doyen_store").await?;
        let has_fsync = value("SHOW fsync").await? != "off";
        let commit_statement = match connection.can_call("doyen_apply").await {
            Ok(true) => APPLY,
            Ok(false) => PLAIN_COMMIT,
            Err(error) => return Err(anyhow!(explain(&error))),
        };
        let session = Self {
            client: connection.client,
            store_id,
            history,
            run,
            has_fsync,
            commit_statement,
            host: connection.host,
            close: connection.close,
        };
        Ok((session, connection.task))
    }

    /// Closes the connection, so that the primary is looked for again. Returns the reason.
    fn reconnect(&self, reason: &str) -> String {
        // An error means that it is being closed already.
        let _ = self.close.try_send(reason.to_owned());
        reason.to_owned()
    }

    async fn find(&self, query: &Query) -> Result<Snapshot, Error> {
        let now = "SELECT doyen_time(stamp) FROM doyen_store";
        let folders: Vec<String> = query
            .folders
            .iter()
            .map(|folder| format!("{folder}/"))
            .collect();
        let (of, names): (Vec<&str>, Vec<&str>) = query.keys.iter().map(super::split).unzip();
        let whole = "SELECT * FROM doyen_records WHERE folder = ANY($1) UNION ALL
            SELECT r.* FROM unnest($2::text[], $3::text[]) k (folder, name)
            JOIN doyen_records r ON r.folder = k.folder AND r.name = k.name";
        let given: [&(dyn ToSql + Sync); 3] = [&folders, &of, &names];
        let given = given.map(|texts| (texts, Type::TEXT_ARRAY));
        // The statements are pipelined, and run in this order.
        let (now, rows, mut snapshot) = try_join3(
            self.client.query_typed_one(now, &[]),
            self.client.query_typed(whole, &given),
            pages::read(&self.client, query),
        )
        .await?;
        snapshot.stamp = stamp(&now, 0)?;
        for row in rows {
            snapshot.add([record(&row)?]);
        }
        Ok(snapshot)
    }
}

#[async_trait]
impl Session for PostgresSession {
    fn store_id(&self) -> &str {
        &self.store_id
    }

    fn announce(&self) {
        tracing::info!(host = self.host, "connected to PostgreSQL");
        if self.commit_statement == PLAIN_COMMIT {
            tracing::warn!(
                "the role may not create or call doyen_apply, so a host that dies during a commit \
                 delays the others by seconds; grant it CREATE on its schema for one start"
            );
        }
        if let Some(warning) = self.warning() {
            tracing::warn!("{warning}");
        }
    }

    async fn commit(&self, transaction: &Transaction) -> CommitOutcome {
        let all = &transaction.operations;
        let (folders, names): (Vec<&str>, Vec<&str>) = all
            .iter()
            .map(|operation| super::split(operation.key()))
            .unzip();
        let (mut kinds, mut contents, mut versions) = (Vec::new(), Vec::new(), Vec::new());
        for operation in all {
            let (kind, content, version) = match operation {
                Operation::Check { version, .. } => ("check", None, Some(*version)),
                Operation::CheckAbsent { .. } => ("absent", None, None),
                Operation::Create { value, .. } => ("create", Some(value), None),
                Operation::Put { value, version, .. } => ("put", Some(value), *version),
                Operation::Delete { version, .. } => ("delete", None, *version),
            };
            kinds.push(kind);
            contents.push(content.map(Content::as_str));
            versions.push(version.map(|version| i64::from(version.0)));
        }
        let id = &transaction.id.0;
        let call = self.commit_statement;
        let given: [(&(dyn ToSql + Sync), Type); 6] = [
            (id, Type::TEXT),
            (&kinds, Type::TEXT_ARRAY),
            (&folders, Type::TEXT_ARRAY),
            (&names, Type::TEXT_ARRAY),
            (&contents, Type::TEXT_ARRAY),
            (&versions, Type::INT8_ARRAY),
        ];
        let answer = self.client.query_typed_one(call, &given).await;
        match answer.and_then(|row| Ok((stamp(&row, 0)?, row.try_get(1)?))) {
            Ok((stamp, commits)) => {
                self.history.advance(self.run, commits);
                CommitOutcome::Committed { stamp }
            }
            Err(error) if error.code() == Some(&SqlState::READ_ONLY_SQL_TRANSACTION) => {
                let reason = self.reconnect(READ_ONLY);
                CommitOutcome::NotSent { reason }
            }
            Err(error) => outcome(&error),
        }
    }

    async fn read(&self, query: &Query) -> Result<Snapshot, String> {
        let failed = |error: Error| explain(&error);
        let commits_before = self.history.commits(self.run);
        let snapshot = self.find(query).await.map_err(failed)?;
        // Asked last, so that its count covers every commit that the snapshot shows.
        let status = Status::of(&self.client).await.map_err(failed)?;
        if status.is_read_only {
            return Err(self.reconnect(READ_ONLY));
        }
        if status.commits < commits_before {
            return Err(self.reconnect("the tables went back to an earlier state"));
        }
        if !self.history.update(self.run, status) {
            return Err(self.reconnect(LOSS_RECORDED));
        }
        Ok(snapshot)
    }

    fn warning(&self) -> Option<String> {
        let no_fsync = || (!self.has_fsync).then(|| NO_FSYNC.to_owned());
        self.history.report().or_else(no_fsync)
    }

    fn losses(&self) -> u64 {
        self.history.losses()
    }

    fn rollback(&self) -> Option<String> {
        self.history.rollback()
    }
}

/// What became of a commit that failed. The server says of most errors that nothing was done.
fn outcome(error: &Error) -> CommitOutcome {
    let Some(said) = error.as_db_error() else {
        return CommitOutcome::Unknown;
    };
    match said.code().code() {
        REFUSED => said
            .message()
            .parse()
            .map_or(CommitOutcome::Unknown, |operation| CommitOutcome::Refused {
                operation,
            }),
        // It is shutting down, perhaps behind the commit.
        code if code.starts_with("57") || code.starts_with("08") => CommitOutcome::Unknown,
        // Out of memory, or a lock timeout: these can also follow the procedure's commit.
        "53200" | "55P03" => CommitOutcome::Unknown,
        _ => CommitOutcome::NotSent {
            reason: explain(error),
        },
    }
}

fn stamp(row: &Row, column: usize) -> Result<Stamp, Error> {
    let millis: i64 = row.try_get(column)?;
    Ok(Stamp(u64::try_from(millis).unwrap_or(0)))
}

fn record(row: &Row) -> Result<(Key, Arc<Stored>), Error> {
    let (folder, name): (&str, &str) = (row.try_get(0)?, row.try_get(1)?);
    let version: i64 = row.try_get(3)?;
    let stored = Stored {
        value: row.try_get::<_, &str>(2)?.into(),
        version: Version(u32::try_from(version).unwrap_or(u32::MAX)),
        created: stamp(row, 4)?,
        modified: stamp(row, 5)?,
        written_by: TransactionId(row.try_get(6)?),
    };
    Ok((Key::new([folder, name].concat()), Arc::new(stored)))
}
