//! Reads the folders, or one record, of the store in PostgreSQL directly.

use super::problem::explain;
use super::{PlainConnection, PostgresOptions, PostgresStore};
use doyen_core::store::content::Content;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::Query;
use doyen_core::time::Stamp;
use std::io;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;
use tokio_postgres::{Error, Row};

/// The first `$3` folders in the range `$1..$2`, in order, with one step in the index for each.
pub(super) const FOLDERS: &str = "
    WITH RECURSIVE found (folder) AS (
        (SELECT folder FROM doyen_records WHERE folder >= $1 ORDER BY folder LIMIT 1)
        UNION ALL
        SELECT (SELECT folder FROM doyen_records WHERE folder > found.folder ORDER BY folder LIMIT 1)
        FROM found WHERE found.folder < $2)
    SELECT folder FROM found WHERE folder < $2 LIMIT $3";
/// The limit for one statement on the store's connection, where other operations wait behind it.
const FOLDERS_MAX: u16 = 2_048;

impl PostgresStore {
    /// The folders with records, from `top` down.
    pub(crate) async fn folders(&self, top: &Key) -> anyhow::Result<Vec<Key>> {
        let mut all: Vec<Key> = Vec::new();
        loop {
            let (first, to) = range(top);
            // Text cannot contain NUL, so this is the next possible value.
            let from = all.last().map_or(first, |last| format!("{last}/\u{1}"));
            let rows = self.read_with(Query::default(), move |session, _| {
                Box::pin(async move {
                    let rows = session.reader.folders(&from, &to, FOLDERS_MAX.into()).await;
                    rows.map_err(|error| explain(&error))
                })
            });
            let rows = rows.await.map_err(anyhow::Error::msg)?;
            all.extend(keys(&rows)?);
            if rows.len() < usize::from(FOLDERS_MAX) {
                return Ok(all);
            }
        }
    }
}

/// The folders with records, from `top` down. This has a connection of its own: it may take longer
/// than a store operation.
pub async fn folders(options: &PostgresOptions, top: &Key) -> io::Result<Vec<Key>> {
    folders_through(&PlainConnection::open(options).await?, top).await
}

pub(crate) async fn folders_through(
    connection: &PlainConnection,
    top: &Key,
) -> io::Result<Vec<Key>> {
    let (from, to) = range(top);
    let client = connection.client();
    let rows = client
        .query_typed(
            FOLDERS,
            &[
                (&from, Type::TEXT),
                (&to, Type::TEXT),
                (&i64::MAX, Type::INT8),
            ],
        )
        .await;
    let folders = rows.and_then(|rows| keys(&rows));
    folders.map_err(|error| connection.failure(&error))
}

/// `0` is the character after `/`.
fn range(top: &Key) -> (String, String) {
    (format!("{top}/"), format!("{top}0"))
}

fn keys(rows: &[Row]) -> Result<Vec<Key>, Error> {
    let key = |row: &Row| {
        let folder: &str = row.try_get(0)?;
        Ok(Key::new(folder.strip_suffix('/').unwrap_or(folder)))
    };
    rows.iter().map(key).collect()
}

/// A record and the time of its last change. Unlike the store, this creates no table.
pub async fn read_once(
    options: &PostgresOptions,
    key: &Key,
) -> anyhow::Result<Option<(Content, Stamp)>> {
    let connection = PlainConnection::open(options).await?;
    let (folder, name) = crate::split(key);
    let sql = "SELECT value, modified FROM doyen_records WHERE folder = $1 AND name = $2";
    match connection
        .client()
        .query_typed_opt(sql, &[(&folder, Type::TEXT), (&name, Type::TEXT)])
        .await
    {
        Ok(Some(row)) => {
            let value: String = row.try_get(0)?;
            let modified: i64 = row.try_get(1)?;
            Ok(Some((value.into(), Stamp(modified.unsigned_abs()))))
        }
        Err(error) if error.code() != Some(&SqlState::UNDEFINED_TABLE) => {
            Err(connection.failure(&error).into())
        }
        _ => Ok(None),
    }
}
