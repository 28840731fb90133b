//! Lists the folders of an embedded store.
//!
//! This reads the database beside the store process, which WAL allows. The running process may be of
//! an older release, whose protocol has no such request.

use anyhow::anyhow;
use doyen_core::store::key::Key;
use rusqlite::{Connection, OpenFlags};
use std::path::{Path, PathBuf};

/// The database of the store in a data folder.
pub fn database(data_dir: &Path) -> PathBuf {
    data_dir.join("store/meta.sqlite")
}

/// The folders with records, from `top` down. Blocks.
pub fn folders(data_dir: &Path, top: &Key) -> anyhow::Result<Vec<Key>> {
    let path = database(data_dir);
    let list = || -> rusqlite::Result<Vec<Key>> {
        let connection = Connection::open_with_flags(&path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        // One step in the index for each folder. `0` is the character after `/`.
        let sql = "WITH RECURSIVE found(folder) AS ( \
                     SELECT min(folder) FROM records WHERE folder >= ?1 || '/' \
                     UNION ALL \
                     SELECT (SELECT min(folder) FROM records WHERE folder > found.folder) \
                     FROM found WHERE found.folder < ?1 || '0') \
                   SELECT folder FROM found WHERE folder < ?1 || '0'";
        let mut sql = connection.prepare(sql)?;
        let rows = sql.query_map([top.as_str()], |row| row.get::<_, String>(0))?;
        rows.map(|folder| Ok(Key::new(folder?.trim_end_matches('/'))))
            .collect()
    };
    list().map_err(|error| anyhow!("reading `{}` failed: {error}", path.display()))
}
