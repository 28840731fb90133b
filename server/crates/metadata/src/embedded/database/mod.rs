//! The records in SQLite. Transactions are committed in groups, with one sync before the group is
//! acknowledged.

use super::StoreError;
use super::frame::ANSWER_BYTES_MAX;
use crate::split;
use anyhow::anyhow;
use doyen_core::store::key::Key;
use doyen_core::store::model::over_bounds;
use doyen_core::store::transaction::{
    CommitOutcome, Operation, Page, PageRoom, Query, ReadOutcome, Snapshot, Stored, Transaction,
    TransactionId, Version,
};
use doyen_core::time::Stamp;
use rusqlite::{Connection, ErrorCode, OptionalExtension, Row, params};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The data format that this release writes. It also reads all earlier ones: migrations only add
/// (W7).
pub const FORMAT: i64 = 1;

/// The migrations, in order. The one at index n produces format n + 1.
const MIGRATIONS: [&str; 1] = ["
    CREATE TABLE meta (name TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;
    CREATE TABLE records (
        folder TEXT NOT NULL,       -- the key up to and with its last slash
        name TEXT NOT NULL,         -- the rest of the key
        value TEXT NOT NULL,
        version INTEGER NOT NULL,
        created INTEGER NOT NULL,   -- milliseconds since 1970
        modified INTEGER NOT NULL,
        written_by TEXT NOT NULL,
        PRIMARY KEY (folder, name)
    );
    INSERT INTO meta VALUES ('last_stamp', 0);
"];

/// How long another program that reads the file may delay a commit.
const BUSY: Duration = Duration::from_millis(300);

/// If the store's clock is further ahead of the wall clock than this, it is set back.
const JUMP_MS: u64 = 10_000;

/// The open database.
pub(super) struct Database {
    connection: Connection,
    path: PathBuf,
    store_id: String,
    last: Stamp,
}

/// The result of a group of transactions.
pub(super) struct Group {
    /// One outcome for each transaction, in order.
    pub(super) outcomes: Vec<CommitOutcome>,
    /// The records that changed.
    pub(super) changed: BTreeSet<Key>,
    /// Set if the database is no longer reliable. The process must then exit and recover.
    pub(super) broken: Option<StoreError>,
}

impl Database {
    /// Opens or creates the database, and migrates it to this release's format.
    pub(super) fn open(path: &Path) -> Result<Self, StoreError> {
        let error = |e: rusqlite::Error| StoreError::Database {
            path: path.to_owned(),
            reason: e.to_string(),
        };
        let mut connection = Connection::open(path).map_err(error)?;
        connection.busy_timeout(BUSY).map_err(error)?;
        // Checked before the first write, since a newer release may own the file.
        let found: i64 = connection
            .pragma_query_value(None, "user_version", |row| row.get(0))
            .map_err(error)?;
        if !(0..=FORMAT).contains(&found) {
            return Err(StoreError::NewerFormat {
                path: path.to_owned(),
                found,
                known: FORMAT,
            });
        }
        for (name, value) in [
            ("journal_mode", "WAL"),
            ("synchronous", "FULL"),
            ("cache_size", "-1024"),
            ("temp_store", "MEMORY"),
            ("journal_size_limit", "16777216"),
            // Reached only under steady load. Otherwise the worker checkpoints when it is idle.
            ("wal_autocheckpoint", "4000"),
        ] {
            connection.pragma_update(None, name, value).map_err(error)?;
        }
        migrate(&mut connection, found).map_err(error)?;
        let store_id = meta(&connection, "store_id").map_err(error)?;
        let last: i64 = meta(&connection, "last_stamp").map_err(error)?;
        Ok(Self {
            path: path.to_owned(),
            store_id,
            last: Stamp(u64::try_from(last).unwrap_or(0)),
            connection,
        })
    }

    pub(super) fn store_id(&self) -> &str {
        &self.store_id
    }

    /// Applies transactions in order, each atomically, and syncs once.
    pub(super) fn commit(&mut self, transactions: &[&Transaction]) -> Group {
        let stamp = self.tick();
        match self.apply_group(transactions, stamp) {
            Ok((outcomes, changed)) => match self.finish(!changed.is_empty(), stamp) {
                Ok(()) => Group {
                    outcomes,
                    changed,
                    broken: None,
                },
                Err(e) => self.failed(transactions, &e, Stage::Commit),
            },
            Err(e) => self.failed(transactions, &e, Stage::Apply),
        }
    }

    /// Reads in one snapshot of the database.
    pub(super) fn read(&mut self, query: &Query) -> ReadOutcome {
        let stamp = self.tick();
        match self.find(query, stamp) {
            Ok(Ok(snapshot)) => ReadOutcome::Snapshot(snapshot),
            Ok(Err(error)) => ReadOutcome::Failed {
                reason: error.to_string(),
            },
            Err(e) => ReadOutcome::Failed {
                reason: format!("reading `{}` failed: {e}", self.path.display()),
            },
        }
    }

    /// Moves the WAL into the database file. Called when no request waits.
    pub(super) fn checkpoint(&self) {
        // An external reader may keep it from finishing. The next checkpoint tries again.
        let _ = self
            .connection
            .query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |_| Ok(()));
    }

    /// The store's clock: the wall clock, but monotonic, also across restarts. It goes back only
    /// after a large jump was corrected, since it would otherwise stall until the wall clock caught
    /// up.
    fn tick(&mut self) -> Stamp {
        let wall = SystemTime::now().duration_since(UNIX_EPOCH);
        let millis = wall.map_or(0, |since| since.as_millis());
        let wall = Stamp(u64::try_from(millis).unwrap_or(0));
        if self.last.0 <= wall.0.saturating_add(JUMP_MS) {
            self.last = self.last.max(wall);
        } else {
            self.last = wall;
        }
        self.last
    }

    fn apply_group(
        &self,
        transactions: &[&Transaction],
        stamp: Stamp,
    ) -> rusqlite::Result<(Vec<CommitOutcome>, BTreeSet<Key>)> {
        let mut outcomes = Vec::new();
        let mut changed = BTreeSet::new();
        let run = |sql: &str| self.connection.prepare_cached(sql)?.execute([]);
        run("BEGIN IMMEDIATE")?;
        for transaction in transactions {
            if let Some(reason) = over_bounds(transaction) {
                outcomes.push(CommitOutcome::NotSent { reason });
                continue;
            }
            run("SAVEPOINT one")?;
            let mut wrote = BTreeSet::new();
            let failed = self.apply(transaction, stamp, &mut wrote)?;
            if let Some(operation) = failed {
                run("ROLLBACK TO one")?;
                outcomes.push(CommitOutcome::Refused { operation });
            } else {
                changed.append(&mut wrote);
                outcomes.push(CommitOutcome::Committed { stamp });
            }
            run("RELEASE one")?;
        }
        Ok((outcomes, changed))
    }

    /// Returns the index of the operation that failed, or `None` if all succeeded.
    fn apply(
        &self,
        transaction: &Transaction,
        stamp: Stamp,
        wrote: &mut BTreeSet<Key>,
    ) -> rusqlite::Result<Option<usize>> {
        for (index, operation) in transaction.operations.iter().enumerate() {
            if !self.apply_one(operation, &transaction.id, stamp)? {
                return Ok(Some(index));
            }
            match operation {
                Operation::Check { .. } | Operation::CheckAbsent { .. } => {}
                Operation::Create { key, .. }
                | Operation::Put { key, .. }
                | Operation::Delete { key, .. } => {
                    wrote.insert(key.clone());
                }
            }
        }
        Ok(None)
    }

    fn apply_one(
        &self,
        operation: &Operation,
        id: &TransactionId,
        stamp: Stamp,
    ) -> rusqlite::Result<bool> {
        let (folder, name) = split(operation.key());
        let stamp = number(stamp);
        let run = |sql: &str, values: &[&dyn rusqlite::ToSql]| {
            let mut sql = self.connection.prepare_cached(sql)?;
            sql.execute(values).map(|rows| rows > 0)
        };
        let version = || {
            let sql = "SELECT version FROM records WHERE folder = ?1 AND name = ?2";
            let mut sql = self.connection.prepare_cached(sql)?;
            let found = sql.query_row(params![folder, name], |row| row.get::<_, u32>(0));
            found.optional()
        };
        match operation {
            Operation::Check {
                version: wanted, ..
            } => Ok(version()? == Some(wanted.0)),
            Operation::CheckAbsent { .. } => Ok(version()?.is_none()),
            Operation::Create { value, .. } => run(
                "INSERT INTO records VALUES (?1, ?2, ?3, 0, ?4, ?4, ?5) ON CONFLICT DO NOTHING",
                params![folder, name, value.as_str(), stamp, id.0],
            ),
            Operation::Put { value, version, .. } => run(
                "UPDATE records SET value = ?3, version = (version + 1) & 4294967295,
                    modified = ?4, written_by = ?5
                 WHERE folder = ?1 AND name = ?2 AND (?6 IS NULL OR version = ?6)",
                params![
                    folder,
                    name,
                    value.as_str(),
                    stamp,
                    id.0,
                    version.map(|v| v.0)
                ],
            ),
            Operation::Delete { version, .. } => run(
                "DELETE FROM records
                 WHERE folder = ?1 AND name = ?2 AND (?3 IS NULL OR version = ?3)",
                params![folder, name, version.map(|v| v.0)],
            ),
        }
    }

    /// Ends the group; the WAL is synced when this returns.
    fn finish(&self, wrote: bool, stamp: Stamp) -> rusqlite::Result<()> {
        if wrote {
            let sql = "UPDATE meta SET value = ?1 WHERE name = 'last_stamp'";
            let mut sql = self.connection.prepare_cached(sql)?;
            sql.execute([number(stamp)])?;
        }
        self.connection.prepare_cached("COMMIT")?.execute([])?;
        Ok(())
    }

    /// The whole group was not applied, or its outcome is unknown. That includes its refusals,
    /// which may depend on a write of the same group.
    fn failed(&self, transactions: &[&Transaction], e: &rusqlite::Error, at: Stage) -> Group {
        if !self.connection.is_autocommit() {
            let _ = self.connection.execute_batch("ROLLBACK");
        }
        let reason = format!("writing `{}` failed: {e}", self.path.display());
        // After a failed sync the commit may still be in the file (W4). An incomplete write, as
        // under an exhausted quota, is not.
        let is_cut =
            |e: &rusqlite::ffi::Error| e.extended_code.get() == rusqlite::ffi::SQLITE_IOERR_WRITE;
        let unsure = at == Stage::Commit
            && !e.sqlite_error().is_some_and(is_cut)
            && !matches!(
                e.sqlite_error_code(),
                Some(ErrorCode::DiskFull | ErrorCode::DatabaseBusy | ErrorCode::ReadOnly)
            );
        let outcome = |reason: &String| match unsure {
            true => CommitOutcome::Unknown,
            false => CommitOutcome::NotSent {
                reason: reason.clone(),
            },
        };
        Group {
            outcomes: transactions.iter().map(|_| outcome(&reason)).collect(),
            changed: BTreeSet::new(),
            broken: unsure.then(|| StoreError::Database {
                path: self.path.clone(),
                reason: e.to_string(),
            }),
        }
    }

    /// The query's result, or why it would be too large.
    fn find(&self, query: &Query, stamp: Stamp) -> rusqlite::Result<anyhow::Result<Snapshot>> {
        let mut snapshot = Snapshot {
            stamp,
            ..Snapshot::default()
        };
        let whole = self.connection.unchecked_transaction()?;
        let mut bytes = 0;
        for key in &*query.keys {
            let sql = "SELECT value, version, created, modified, written_by, name
                       FROM records WHERE folder = ?1 AND name = ?2";
            let (folder, name) = split(key);
            let mut sql = whole.prepare_cached(sql)?;
            let found = sql.query_row(params![folder, name], stored).optional()?;
            if let Some((stored, _)) = found {
                bytes += stored.value.len();
                snapshot.add([(key.clone(), stored)]);
            }
        }
        for folder in &query.folders {
            let sql = "SELECT value, version, created, modified, written_by, name
                       FROM records WHERE folder = ?1 ORDER BY name";
            let mut sql = whole.prepare_cached(sql)?;
            for row in sql.query_map([format!("{folder}/")], stored)? {
                let (stored, name) = row?;
                bytes += stored.value.len() + name.len();
                if bytes > ANSWER_BYTES_MAX {
                    return Ok(Err(anyhow!(
                        "folder `{folder}` holds more than an answer of {ANSWER_BYTES_MAX} bytes"
                    )));
                }
                snapshot.add([(folder.child(&name), stored)]);
            }
        }
        let mut room = PageRoom::default();
        for (folder, page) in &query.pages {
            find_page(&whole, folder, page, &mut room, &mut snapshot)?;
        }
        Ok(Ok(snapshot))
    }
}

/// Reads a page, and one further row to learn whether another page follows.
fn find_page(
    connection: &Connection,
    folder: &Key,
    page: &Page,
    room: &mut PageRoom,
    snapshot: &mut Snapshot,
) -> rusqlite::Result<()> {
    let sql = if page.backwards {
        "SELECT value, version, created, modified, written_by, name
         FROM records WHERE folder = ?1 AND name < ?2 ORDER BY name DESC"
    } else {
        "SELECT value, version, created, modified, written_by, name
         FROM records WHERE folder = ?1 AND name > ?2 ORDER BY name"
    };
    let mut sql = connection.prepare_cached(sql)?;
    let records_max = page.records.max(1);
    let rows = sql.query_map(params![format!("{folder}/"), page.start()], stored)?;
    for (index, row) in rows.enumerate() {
        let (stored, name) = row?;
        if index == records_max || !room.takes(&name, &stored.value) {
            snapshot.more.insert(folder.clone());
            break;
        }
        snapshot.add([(folder.child(&name), stored)]);
    }
    Ok(())
}

/// How far a group was when it failed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Apply,
    Commit,
}

fn migrate(connection: &mut Connection, found: i64) -> rusqlite::Result<()> {
    let done = usize::try_from(found).unwrap_or(0);
    let whole = connection.transaction()?;
    for step in MIGRATIONS.iter().skip(done) {
        whole.execute_batch(step)?;
    }
    if done == 0 {
        let id = uuid::Uuid::new_v4().to_string();
        whole.execute("INSERT INTO meta VALUES ('store_id', ?1)", [id])?;
    }
    if found != FORMAT {
        whole.pragma_update(None, "user_version", FORMAT)?;
    }
    whole.commit()
}

fn meta<T: rusqlite::types::FromSql>(connection: &Connection, name: &str) -> rusqlite::Result<T> {
    let sql = "SELECT value FROM meta WHERE name = ?";
    connection.query_row(sql, [name], |row| row.get(0))
}

fn number(stamp: Stamp) -> i64 {
    i64::try_from(stamp.0).unwrap_or(i64::MAX)
}

fn stored(row: &Row<'_>) -> rusqlite::Result<(Arc<Stored>, String)> {
    let stamp = |column| {
        let millis: i64 = row.get(column)?;
        Ok::<_, rusqlite::Error>(Stamp(u64::try_from(millis).unwrap_or(0)))
    };
    let stored = Stored {
        value: row.get::<_, String>(0)?.into(),
        version: Version(row.get(1)?),
        created: stamp(2)?,
        modified: stamp(3)?,
        written_by: TransactionId(row.get(4)?),
    };
    Ok((Arc::new(stored), row.get(5)?))
}

#[cfg(test)]
mod tests;
