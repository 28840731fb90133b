//! Lists the folders of the store in PostgreSQL.

use super::{PlainConnection, PostgresOptions};
use doyen_core::store::key::Key;
use std::io;

/// The folders with records, from `top` down. This has a connection of its own: it may take longer
/// than a store operation.
pub async fn folders(options: &PostgresOptions, top: &Key) -> io::Result<Vec<Key>> {
    folders_through(&PlainConnection::open(options).await?, top).await
}

pub(crate) async fn folders_through(
    connection: &PlainConnection,
    top: &Key,
) -> io::Result<Vec<Key>> {
    // One step in the index for each folder. `0` is the character after `/`.
    let sql = "WITH RECURSIVE found(folder) AS ( \
                 SELECT min(folder) FROM doyen_records WHERE folder >= $1 \
                 UNION ALL \
                 SELECT (SELECT min(folder) FROM doyen_records WHERE folder > found.folder) \
                 FROM found WHERE found.folder < $2) \
               SELECT folder FROM found WHERE folder < $2";
    let (from, to) = (format!("{top}/"), format!("{top}0"));
    let rows = connection.client().query(sql, &[&from, &to]).await;
    let folder = |row: &tokio_postgres::Row| {
        let folder: &str = row.try_get(0)?;
        Ok(Key::new(folder.trim_end_matches('/')))
    };
    rows.and_then(|rows| rows.iter().map(folder).collect())
        .map_err(|error| connection.failure(&error))
}
